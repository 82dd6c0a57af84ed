//! The list of the messages that can be called. Only this, [`flows`](super::flows) and [`follow`](super::follow) are
//! generic, and so compiled with a user's crate.

use std::any::Any;
use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use casty::AskError;
use casty::actor::{Access, Handles, Registered, WireMessage, WireReply};
use casty::cluster::Entities;
use casty::data::{Cursor, Index, LookUp, Page, Prefixed, SortKey};
use casty::durable::{HandlesFlow, RunId};
use futures_util::StreamExt;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Callers;
use super::events::Event;
use super::find::{Find, Paging};
use super::finite::to_json;
use super::flows::{FlowOf, JsonOutcome};
use super::follow::{JsonEntries, JsonPage};
use super::path_value::PathValue;
use super::route::{Action, Answer, Ask, MakeSchema, Message, Route, Schemas};
use super::runs::{Flow, Verb};

/// The messages of one entity type that an [`Api`](super::Api) accepts. No other message can be reached.
///
/// Each route has the path `/{type}/{id}/{name}`. Its message and its reply must implement [`JsonSchema`]. For the messages of methods,
/// write `#[actor("name", derive(JsonSchema))]`, or `#[message(derive(JsonSchema))]` on a single one.
///
/// `Last` is the message of the last route, to which [`allow`](Self::allow), [`require_key`](Self::require_key) and
/// [`error_status`](Self::error_status) apply.
///
/// ```
/// # use casty::prelude::*;
/// # use casty_http::Routes;
/// # #[persistent] pub struct Account { cents: u64 }
/// # #[actor] impl Account {
/// #     fn new(_id: EntityId) -> Self { Self { cents: 0 } }
/// #     #[message(derive(schemars::JsonSchema))] fn withdraw(&mut self, cents: u64) -> Result<u64, String> { Ok(cents) }
/// #     #[message(derive(schemars::JsonSchema))] fn balance(&self) -> u64 { self.cents }
/// # }
/// # async fn example(accounts: Entities<Account>) {
/// let routes = Routes::new(&accounts)
///     .post::<Withdraw>("withdraw").require_key().error_status(|_| http::StatusCode::CONFLICT)
///     .get::<Balance>("balance")
///     .subscribe::<Balance>("balances");
/// # }
/// # fn main() {}
/// ```
#[must_use = "routes are served only after `Api::add`"]
pub struct Routes<A: Registered, Last = ()> {
    entities: Entities<A>,
    routes: Vec<Route>,
    /// The callers of all routes.
    callers: Vec<Callers>,
    /// The position of the first route that the last call has added. A flow has several.
    added_at: usize,
    last: PhantomData<fn() -> Last>,
}

impl<A: Registered> Routes<A> {
    /// Starts an empty list for the entities of a node or of a client.
    pub fn new(entities: &Entities<A>) -> Self {
        Self { entities: entities.clone(), routes: Vec::new(), callers: Vec::new(), added_at: 0, last: PhantomData }
    }
}

// The compiler prints the line of a bound that fails, so the comments on these lines are the remedies.
impl<A: Registered, Last> Routes<A, Last> {
    /// Lets these callers call all routes of this list, also later ones. [`allow`](Self::allow) adds further callers to one route.
    ///
    /// Put a route that must have fewer callers into another list.
    pub fn allow_on_all(mut self, callers: Callers) -> Self {
        self.callers.push(callers);
        self
    }

    pub(super) fn into_routes(mut self) -> Vec<Route> {
        for route in &mut self.routes {
            route.callers.extend_from_slice(&self.callers);
        }
        self.routes
    }

    /// Adds `POST /{type}/{id}/{name}`, which takes the message as JSON and returns the reply.
    pub fn post<M>(self, name: &str) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema, // A method needs `#[message(derive(JsonSchema))]`.
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        let action = Action::Post(self.ask::<M>());
        self.with(name, action)
    }

    /// Adds `GET /{type}/{id}/{name}`, which takes the fields of the message as a query string and returns the reply.
    ///
    /// Browsers and proxies repeat a GET freely, so this compiles only for a handler that takes `&self`:
    ///
    /// ```compile_fail,E0080
    /// # use casty::prelude::*;
    /// # #[persistent] pub struct Account { cents: u64 }
    /// #[actor]
    /// impl Account {
    /// #   fn new(_id: EntityId) -> Self { Self { cents: 0 } }
    ///     #[message(derive(schemars::JsonSchema))]
    ///     fn close(&mut self) {}
    /// }
    ///
    /// # fn example(accounts: Entities<Account>) {
    /// let routes = casty_http::Routes::new(&accounts).get::<Close>("close");
    /// # }
    /// # fn main() { std::hint::black_box(example as fn(_)); }
    /// ```
    pub fn get<M>(self, name: &str) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema, // A method needs `#[message(derive(JsonSchema))]`.
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        const { assert!(matches!(A::ACCESS, Access::Read), "`get` needs a handler that takes `&self`; use `post`") };
        let action = Action::Get(self.ask::<M>());
        self.with(name, action)
    }

    /// Adds `GET /{type}/{id}/{name}`, which takes the fields of the message as a query string, and returns the items of
    /// [`Entities::subscribe`] as server-sent events. The handler must take `&self`, and sees no caller without
    /// [`per_caller`](Self::per_caller).
    pub fn subscribe<M>(self, name: &str) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema, // A method needs `#[message(derive(JsonSchema))]`.
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        let entities = self.entities.clone();
        let subscribe = move |id: &str, message: Message<'_>, caller: Option<&str>| {
            let mut replies = entities.subscribe::<M>(id, message.parse::<M>()?);
            if let Some(caller) = caller {
                replies = replies.for_caller(caller);
            }
            Ok(replies.map(|reply| Event::Answer(<A::Reply as Json<_, _>>::answer(reply))).boxed())
        };
        self.with(name, Action::Subscribe(Box::new(subscribe)))
    }

    /// Adds `GET /{type}/{id}/{name}`, which returns the items of [`Entities::follow`] as server-sent events.
    ///
    /// The id of each event is its cursor, so a browser that reconnects to any node gets each entry once. The stream
    /// starts at the header `Last-Event-ID`, or else at `?from=`, or else at the start of the map.
    /// [The manual](crate::manual#following-a-map) has an example.
    pub fn follow<M: WireMessage, V: Send + 'static>(
        self,
        name: &str,
        message: impl Fn(u64) -> M + Send + Sync + 'static,
    ) -> Routes<A, M>
    where
        A: Handles<M, Ok = Page<V>, Reply: JsonPage<V, <A as Handles<M>>::Error>>,
    {
        let entities = self.entities.clone();
        let message = Arc::new(message);
        let follow = move |id: &str, from: Cursor, caller: Option<&str>| {
            let message = message.clone();
            let mut entries = entities.follow(id, from, move |key| message(key));
            if let Some(caller) = caller {
                entries = entries.for_caller(caller);
            }
            entries.map(<A::Reply as JsonEntries<_, _>>::event).boxed()
        };
        self.with_schemas(name, <A::Reply as JsonEntries<_, _>>::schemas(), Action::Follow(Box::new(follow)))
    }

    /// Adds the routes of a [`#[flow]`](casty::flow). `POST /{type}/{id}/{name}` takes its message as JSON, and begins a run. `GET` and
    /// `DELETE` of `/{type}/{id}/{name}/{run}` read and cancel that run.
    ///
    /// Each of them returns the id and the state of the run, and waits for its end with the header `Prefer: wait=SECONDS`.
    /// [The manual](crate::manual#flows) has an example.
    pub fn flow<M>(self, name: &str) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema, // A method needs `#[flow(derive(JsonSchema))]`.
        A: HandlesFlow<M, Output: JsonOutcome> + Handles<M, Reply = RunId<M>, Ok = RunId<M>, Error = Infallible>,
    {
        let Self { entities, mut routes, callers, .. } = self;
        let added_at = routes.len();
        let flow: Arc<dyn Flow> = Arc::new(FlowOf::<A, M>(entities.clone(), PhantomData));
        // The route that may require a key comes last.
        for verb in [Verb::Read, Verb::Cancel, Verb::Begin] {
            let schemas = if verb == Verb::Begin { Schemas::of::<M, ()>() } else { Schemas::of::<(), ()>() };
            routes.push(Route {
                message_type: Some(M::NAME),
                is_write: verb == Verb::Begin,
                is_in_database: entities.is_in_database(),
                ..Route::new(entities.name(), name, schemas, Action::Flow(verb, flow.clone()))
            });
        }
        Routes { entities, routes, callers, added_at, last: PhantomData }
    }

    /// Adds `GET /{type}/{value}/{name}`, which returns a page of the entities that have this value in an index, each with its reply to the
    /// message. The handler must take `&self`. [The manual](crate::manual#pagination) describes the pages.
    ///
    /// The value takes the place of the id, also for [`Auth::custom`](super::Auth::custom). It has to be a text, a number, a boolean, bytes, or an
    /// enum without fields. Otherwise [`Api::add`](super::Api::add) refuses the route, and [`Api::check`](super::Api::check) fails.
    /// For a tuple, use [`find_prefix`](Self::find_prefix).
    pub fn find<M>(
        self,
        name: &str,
        index: Index<A, impl SortKey + DeserializeOwned + JsonSchema + 'static>,
    ) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema, // A method needs `#[message(derive(JsonSchema))]`.
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        self.search(name, index, at, schema_of_value(index))
    }

    /// Works like [`find`](Self::find), but the path has the first part of a tuple, or the beginning of a text. On a text, `ann`
    /// also finds `anna`, so do not combine that with [`Callers::owner`].
    pub fn find_prefix<M>(
        self,
        name: &str,
        index: Index<A, impl Prefixed<Prefix: SortKey + DeserializeOwned + JsonSchema> + 'static>,
    ) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema, // A method needs `#[message(derive(JsonSchema))]`.
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        self.search(name, index, prefix, schema_of_prefix(index))
    }

    /// Works like [`find`](Self::find) for a value that serde reads from a text, and that has no [`JsonSchema`], such as a date of `time`
    /// or `jiff`. If such a route cannot work, an `Api` that is passed to [`App::serve`](crate::App::serve) ends the start with a
    /// [`RouteError`](super::RouteError).
    pub fn find_text<M>(self, name: &str, index: Index<A, impl SortKey + DeserializeOwned + 'static>) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema, // A method needs `#[message(derive(JsonSchema))]`.
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        self.search(name, index, at, String::json_schema).strict()
    }

    /// Works like [`find_prefix`](Self::find_prefix) for a tuple whose first part needs [`find_text`](Self::find_text).
    pub fn find_prefix_text<M>(
        self,
        name: &str,
        index: Index<A, impl Prefixed<Prefix: SortKey + DeserializeOwned> + 'static>,
    ) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema, // A method needs `#[message(derive(JsonSchema))]`.
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        self.search(name, index, prefix, String::json_schema).strict()
    }

    /// Lets a fault of the last look-up end the start.
    fn strict(mut self) -> Self {
        if let Some(Route { action: Action::Find(find), .. }) = self.routes.last_mut() {
            find.is_strict = true;
        }
        self
    }

    /// Adds a look-up. `select` applies the value in its path.
    fn search<M, T, V>(
        self,
        name: &str,
        index: Index<A, T>,
        select: fn(LookUp<A, T>, V) -> LookUp<A, T>,
        schema: MakeSchema,
    ) -> Routes<A, M>
    where
        M: WireMessage + DeserializeOwned + JsonSchema,
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
        T: SortKey + 'static,
        V: DeserializeOwned + 'static,
    {
        const { assert!(matches!(A::ACCESS, Access::Read), "a look-up needs a handler that takes `&self`") };
        let entities = self.entities.clone();
        let value = PathValue::of::<V>(schema);
        let search =
            move |text: &str, paging: &Paging| paging.look_up(select(entities.index(index), value.parse(text)?));
        let action = Action::Find(Find::new(Box::new(search), self.ask::<M>(), value, M::json_schema));
        self.with(name, action)
    }

    fn ask<M>(&self) -> Box<Ask>
    where
        M: WireMessage + DeserializeOwned,
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        let entities = self.entities.clone();
        Box::new(move |id, key, message| {
            let message = message.parse::<M>()?;
            let entity = match key {
                Some(key) => entities.keyed(id, key),
                None => entities.entity(id),
            };
            Ok(Box::pin(async move { <A::Reply as Json<_, _>>::answer(entity.ask::<M>(message).await) }))
        })
    }

    fn with<M>(self, name: &str, action: Action) -> Routes<A, M>
    where
        M: WireMessage + JsonSchema,
        A: Handles<M, Reply: JsonReply<<A as Handles<M>>::Ok, <A as Handles<M>>::Error>>,
    {
        self.with_schemas(name, <A::Reply as Json<_, _>>::schemas::<M>(), action)
    }

    fn with_schemas<M: WireMessage>(self, name: &str, schemas: Schemas, action: Action) -> Routes<A, M>
    where
        A: Handles<M>,
    {
        let Self { entities, mut routes, callers, .. } = self;
        let added_at = routes.len();
        routes.push(Route {
            message_type: Some(M::NAME),
            is_write: A::ACCESS == Access::Write,
            undoes_on_err: A::UNDOES_ON_ERR,
            reads_caller: A::READS_CALLER,
            is_in_database: entities.is_in_database(),
            ..Route::new(entities.name(), name, schemas, action)
        });
        Routes { entities, routes, callers, added_at, last: PhantomData }
    }
}

fn at<A, T: SortKey>(look_up: LookUp<A, T>, value: T) -> LookUp<A, T> {
    look_up.at(value)
}

fn prefix<A, T: Prefixed<Prefix: SortKey>>(look_up: LookUp<A, T>, prefix: T::Prefix) -> LookUp<A, T> {
    look_up.prefix(prefix)
}

fn schema_of_value<A, T: JsonSchema>(_: Index<A, T>) -> MakeSchema {
    T::json_schema
}

fn schema_of_prefix<A, T: Prefixed<Prefix: JsonSchema>>(_: Index<A, T>) -> MakeSchema {
    T::Prefix::json_schema
}

impl<A: Registered + Handles<M>, M> Routes<A, M> {
    /// Lets these callers call the last route, or the three routes of a [flow](Self::flow), beside those that it has already.
    pub fn allow(mut self, callers: Callers) -> Self {
        for route in &mut self.routes[self.added_at..] {
            route.callers.push(callers.clone());
        }
        self
    }

    /// Makes the look-up of the last route [partial](LookUp::partial), so that it answers although entities are left out of its index. It
    /// has no effect on another kind of route.
    pub fn partial(mut self) -> Self {
        if let Some(Route { action: Action::Find(find), .. }) = self.routes.last_mut() {
            find.is_partial = true;
        }
        self
    }

    /// Lets the handler of the last [`subscribe`](Self::subscribe) or [`follow`](Self::follow) get the name of its caller from
    /// [`Ctx::caller`](casty::Ctx::caller). Each change then costs one read for each caller, instead of one for all.
    /// Other kinds of routes always pass the caller.
    pub fn per_caller(mut self) -> Self {
        if let Some(route) = self.routes.last_mut() {
            route.is_per_caller = true;
        }
        self
    }

    /// Makes the last route refuse a request without the header `Idempotency-Key`. Its handler must take `&mut self`.
    pub fn require_key(mut self) -> Self {
        const { assert!(matches!(A::ACCESS, Access::Write), "only a handler that takes `&mut self` uses a key") };
        if let Some(route) = self.routes.last_mut() {
            route.requires_key = true;
        }
        self
    }

    /// Sets the status for each `Err` of the last route's handler. The default is that of [`Api::error_status`](super::Api::error_status),
    /// or else 422, which also replaces a status below 400.
    pub fn error_status(mut self, status: fn(&A::Error) -> StatusCode) -> Self
    where
        A::Error: 'static,
    {
        if let Some(route) = self.routes.last_mut() {
            route.error_status = Some(Arc::new(move |error: &dyn Any| error.downcast_ref().map(status)));
        }
        self
    }
}

impl<A: Registered, Last> fmt::Debug for Routes<A, Last> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.routes).finish()
    }
}

/// The return type of a handler that can be called over HTTP: a `T` or a `Result<T, E>`, where both implement `Serialize` and
/// [`JsonSchema`]. This trait is sealed.
#[diagnostic::on_unimplemented(
    message = "the reply type `{Self}` cannot be sent as JSON",
    note = "put `#[message]` and `#[derive(schemars::JsonSchema)]` on each of your types in it"
)]
pub trait JsonReply<T, E>: WireReply + Json<T, E> {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + JsonSchema + WireReply> JsonReply<T, Infallible> for T {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + JsonSchema, E: Serialize + JsonSchema + Send + 'static> JsonReply<T, E> for Result<T, E> where
    Self: WireReply
{
}

/// The private part of [`JsonReply`].
pub trait Json<T, E> {
    fn answer(outcome: Result<T, AskError<E>>) -> Answer;

    fn schemas<M: JsonSchema>() -> Schemas;
}

impl<T: Serialize + JsonSchema> Json<T, Infallible> for T {
    fn answer(outcome: Result<T, AskError>) -> Answer {
        outcome.map_or_else(Answer::Failure, |reply| Answer::Reply(to_json(&reply)))
    }

    fn schemas<M: JsonSchema>() -> Schemas {
        Schemas::of::<M, T>()
    }
}

impl<T: Serialize + JsonSchema, E: Serialize + JsonSchema + Send + 'static> Json<T, E> for Result<T, E> {
    fn answer(outcome: Result<T, AskError<E>>) -> Answer {
        match outcome.map_err(AskError::into_handler_error) {
            Ok(reply) => Answer::Reply(to_json(&reply)),
            Err(Ok(error)) => Answer::Error(to_json(&error), Box::new(error)),
            Err(Err(failure)) => Answer::Failure(failure),
        }
    }

    fn schemas<M: JsonSchema>() -> Schemas {
        Schemas::of::<M, T>().with_error::<E>()
    }
}
