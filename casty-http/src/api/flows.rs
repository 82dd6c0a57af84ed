//! The generic part of the routes of a `#[flow]`.

use std::convert::Infallible;
use std::marker::PhantomData;

use casty::actor::{Handles, Registered, WireMessage};
use casty::cluster::Entities;
use casty::durable::{HandlesFlow, Key, Outcome, RunId};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::finite::to_json;
use super::route::{MakeSchema, Message};
use super::runs::{Asked, Ended, Flow, Looked};
use crate::problem::Problem;

/// The return type of a flow that can be called over HTTP: `()`, or a `Result<T, E>` where both implement `Serialize` and
/// [`JsonSchema`]. This trait is sealed.
#[diagnostic::on_unimplemented(
    message = "the outcome `{Self}` cannot be sent as JSON",
    note = "return `()` or a `Result`, and put `#[message]` and `#[derive(schemars::JsonSchema)]` on each of your types in it"
)]
pub trait JsonOutcome: Output {}

impl JsonOutcome for () {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + JsonSchema + 'static, E: Serialize + JsonSchema + 'static> JsonOutcome for Result<T, E> {}

/// The private part of [`JsonOutcome`].
pub trait Output: 'static {
    const SCHEMAS: Option<[MakeSchema; 2]>;

    fn ended(self) -> Ended;
}

impl Output for () {
    const SCHEMAS: Option<[MakeSchema; 2]> = None;

    fn ended(self) -> Ended {
        Ended::Succeeded(None)
    }
}

impl<T: Serialize + JsonSchema + 'static, E: Serialize + JsonSchema + 'static> Output for Result<T, E> {
    const SCHEMAS: Option<[MakeSchema; 2]> =
        Some([|generator| generator.subschema_for::<T>(), |generator| generator.subschema_for::<E>()]);

    fn ended(self) -> Ended {
        match self {
            Ok(value) => Ended::Succeeded(Some(to_json(&value))),
            Err(error) => Ended::Failed(to_json(&error)),
        }
    }
}

/// The flow of the message `M` in these entities.
pub(super) struct FlowOf<A: Registered, M>(pub(super) Entities<A>, pub(super) PhantomData<fn(M)>);

fn ended<R: Output>(outcome: Outcome<R>) -> Ended {
    outcome.map_or_else(Ended::Cancelled, R::ended)
}

impl<A, M> Flow for FlowOf<A, M>
where
    M: WireMessage + DeserializeOwned,
    A: Registered + HandlesFlow<M, Output: JsonOutcome>,
    A: Handles<M, Reply = RunId<M>, Ok = RunId<M>, Error = Infallible>,
{
    fn begin(&self, id: &str, key: Option<Key>, message: Message<'_>) -> Result<Asked<String>, Problem> {
        let message = message.parse::<M>()?;
        let entity = match key {
            Some(key) => self.0.keyed(id, key),
            None => self.0.entity(id),
        };
        Ok(Box::pin(async move { Ok(entity.ask::<M>(message).await?.to_string()) }))
    }

    fn outcome(&self, id: &str, run: &str, waits: bool) -> Option<BoxFuture<'static, Looked>> {
        let run: RunId<M> = run.parse().ok()?;
        Some(if waits {
            self.0.outcome(id.to_owned(), run).map_ok(|outcome| Some(ended(outcome))).boxed()
        } else {
            self.0.try_outcome(id.to_owned(), run).map_ok(|outcome| outcome.map(ended)).boxed()
        })
    }

    fn cancel(&self, id: &str, run: &str) -> Option<Asked<()>> {
        Some(self.0.cancel::<M, _>(id.to_owned(), run.parse().ok()?).boxed())
    }

    fn schemas(&self) -> Option<[MakeSchema; 2]> {
        A::Output::SCHEMAS
    }
}
