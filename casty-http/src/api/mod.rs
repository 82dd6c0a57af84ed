//! Calls to entities over HTTP and JSON.

mod auth;
mod callers;
mod cors;
mod endpoint;
mod events;
mod fault;
mod find;
mod finite;
mod flows;
mod follow;
mod integers;
mod key;
mod openapi;
mod path_value;
mod places;
mod route;
mod routes;
mod runs;
mod span;
mod wanted;

use std::any::{Any, TypeId};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use axum::response::Response;
use bytes::Bytes;
use casty::actor::Registered;
use casty::cluster::{Propagator, TraceContext, with_caller};
use casty::durable::Key;
use casty::text::line;
use casty::{AskError, BoxError};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use http::request::Parts;
use http::{HeaderMap, Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use tokio_util::sync::CancellationToken;
use tower_service::Service;
use tracing::Instrument;

use self::auth::CallParts;
pub use self::auth::{Auth, Call, Denied};
pub use self::callers::Callers;
use self::cors::Origins;
pub use self::endpoint::{Admitted, Endpoint, EndpointError, Never};
pub(crate) use self::events::{EVENT_STREAM, Refusal};
use self::events::{Event, Streams};
use self::fault::Fault;
pub use self::fault::RouteError;
pub use self::flows::JsonOutcome;
pub use self::follow::JsonPage;
use self::route::{Action, Answer, ErrorStatus, Message, Route};
pub use self::routes::{JsonReply, Routes};
pub(crate) use self::runs::PREFER;
use self::runs::{RunCall, Verb};
use crate::body::{Body, Budget, invalid, json_response, read_json};
use crate::problem::{Kind, Problem};

/// The longest id of an entity in a path, in bytes.
const PATH_ID_BYTES_MAX: usize = 1 << 10;

/// A service through which programs in any language call entities. `GET /openapi.json` describes its [`Routes`].
///
/// It is a `tower` service, and cheap to clone. Serve it with a [`Server`](crate::Server), or pass it to axum's `Router::nest_service`.
/// [The manual](crate::manual) has examples.
#[derive(Clone)]
pub struct Api(Arc<Config>);

#[derive(Clone)]
struct Config {
    auth: Auth,
    /// The routes of each entity type.
    routes: BTreeMap<String, Vec<Arc<Route>>>,
    /// The mistakes in the routes that were added.
    errors: Vec<RouteError>,
    /// Whether a route names its callers, so that all have to.
    names_callers: bool,
    /// The statuses of error types, for the routes that are added from now on.
    statuses: BTreeMap<TypeId, Arc<ErrorStatus>>,
    streams: Streams,
    budget: Budget,
    origins: Origins,
    propagator: Option<Arc<dyn Propagator>>,
    title: String,
    version: String,
    /// The OpenAPI document, once it was requested.
    document: OnceLock<Bytes>,
}

impl Api {
    /// Creates a service without routes.
    pub fn new(auth: Auth) -> Self {
        let streams = Streams::new(None, CancellationToken::new());
        let (title, version) = ("Entities".to_owned(), "1".to_owned());
        Self(Arc::new(Config {
            auth,
            routes: BTreeMap::new(),
            errors: Vec::new(),
            names_callers: false,
            statuses: BTreeMap::new(),
            streams,
            budget: Budget::default(),
            origins: Origins::default(),
            propagator: None,
            title,
            version,
            document: OnceLock::new(),
        }))
    }

    /// Adds routes. A route replaces an earlier one with the same method and path, and the log has a warning.
    ///
    /// The log has an error for each route that cannot work, and [`check`](Self::check) fails. A look-up whose value no path can spell is
    /// left out.
    #[must_use]
    #[allow(clippy::should_implement_trait, reason = "this is a builder")]
    pub fn add<A: Registered, Last>(self, routes: Routes<A, Last>) -> Self {
        routes.into_routes().into_iter().fold(self, Self::add_route)
    }

    /// Adds a route that runs a function of the program. It replaces a route like [`add`](Self::add).
    #[must_use]
    pub fn endpoint(self, endpoint: Endpoint) -> Self {
        self.add_route(endpoint.0)
    }

    /// Sets the status of an error type for all routes and endpoints that are added after this call, unless a route
    /// [has its own](Routes::error_status). The default is 422, which also replaces a status below 400.
    #[must_use]
    pub fn error_status<E: 'static>(mut self, status: fn(&E) -> StatusCode) -> Self {
        let has_type = |route: &&Arc<Route>| route.schemas.error.is_some_and(|(id, _)| id == TypeId::of::<E>());
        if let Some(route) =
            self.0.routes.values().flatten().filter(has_type).find(|route| route.error_status.is_none())
        {
            tracing::warn!(
                target: "casty_http::api",
                route = %line(&format_args!("{route:?}")),
                "a route was added before the status of its error; call `error_status` first"
            );
        }
        let status = move |error: &dyn Any| error.downcast_ref().map(status);
        self.change().statuses.insert(TypeId::of::<E>(), Arc::new(status));
        self
    }

    fn add_route(mut self, mut route: Route) -> Self {
        let of_type = route.schemas.error.and_then(|(id, _)| self.0.statuses.get(&id));
        route.error_status = route.error_status.or(of_type.cloned());
        self.change().names_callers |= !route.callers.is_empty();
        let errors = RouteError::all(&route);
        for error in &errors {
            tracing::error!(
                target: "casty_http::api",
                route = %line(&format_args!("{route:?}")),
                "{}",
                line(&error.fault)
            );
        }
        // This is no error, because a stream may be meant to show everybody the view of a spectator.
        if route.hides_caller() {
            tracing::warn!(
                target: "casty_http::api",
                route = %line(&format_args!("{route:?}")),
                "the handler of a shared stream reads the caller and gets `None`; add `per_caller` to the route"
            );
        }
        // With any other fault, some requests may work, so the route stays.
        let is_refused = errors.iter().any(|error| error.fault == Fault::Value);
        self.change().errors.extend(errors);
        if is_refused {
            return self;
        }
        let routes = self.change().routes.entry(route.entity_type.clone()).or_default();
        let has_path = |other: &Route| other.name == route.name && other.has_run() == route.has_run();
        if let Some(at) = routes.iter().position(|other| has_path(other) && other.method() == route.method()) {
            tracing::warn!(
                target: "casty_http::api",
                route = %line(&format_args!("{route:?}")),
                "a route has replaced an earlier one; give each its own name"
            );
            routes.remove(at);
        }
        routes.push(Arc::new(route));
        self
    }

    /// Returns the service if all routes that were added can work. Call it after the last one, so that a mistake ends the start of the
    /// program: `app.serve(api.check()?)`.
    ///
    /// # Errors
    ///
    /// Fails for the first route with one of these mistakes. The log has all of them.
    ///
    /// - No path can spell the value of a look-up, or its message has a field named `limit`, `reverse` or `after`.
    /// - No query can spell the message of a GET.
    /// - It requires a key, and its entities are in a database.
    /// - Its handler returns an alias of `Result`, so that an `Err` would get the status 200.
    pub fn check(self) -> Result<Self, RouteError> {
        match self.0.errors.first() {
            Some(error) => Err(error.clone()),
            None => Ok(self),
        }
    }

    /// Returns the first mistake that ends the start of a program which does not call [`check`](Self::check).
    pub(crate) fn fatal_error(&self) -> Option<RouteError> {
        self.0.errors.iter().find(|error| !error.is_tolerated).cloned()
    }

    /// Sets the title and the version of the OpenAPI document.
    #[must_use]
    pub fn info(mut self, title: impl Into<String>, version: impl Into<String>) -> Self {
        let config = self.change();
        (config.title, config.version) = (title.into(), version.into());
        self
    }

    /// Lets the pages of these origins call the service from a browser (CORS), also with cookies. An origin has the form
    /// `https://shop.example.org`, without a path or a wildcard. Default: only pages of the service's own origin can call it.
    #[must_use]
    pub fn allow_origins<S: AsRef<str>>(mut self, origins: impl IntoIterator<Item = S>) -> Self {
        for origin in origins {
            self.change().origins.add(origin.as_ref());
        }
        self
    }

    /// Sets the most open streams, with the requests that wait for a run. With HTTP/1.1, each also takes one of the
    /// server's connections.
    ///
    /// Default: three quarters of the [connections](crate::Server::connections_max) of its `Server`, so usually 12,288.
    /// The lowest default, and that on other servers, is 256, or an eighth of the limit of open files if that is less.
    ///
    /// At the limit, a new stream ends the newest one of a caller who has at least two more. Otherwise it is refused.
    #[must_use]
    pub fn streams_max(mut self, streams: usize) -> Self {
        self.change().streams = Streams::new(Some(streams), self.0.streams.closed.clone());
        self
    }

    /// Continues the trace of a request that has the header `traceparent`. Default: each request begins a new trace, because the header
    /// lets a caller decide what is sampled.
    #[must_use]
    pub fn propagator(mut self, propagator: impl Propagator) -> Self {
        self.change().propagator = Some(Arc::new(propagator));
        self
    }

    /// Ends all streams of this service and its clones, also later ones.
    ///
    /// A [`Server`](crate::Server) ends its streams by itself. Call this before the graceful shutdown of another server, which would wait
    /// for them.
    pub fn close_streams(&self) {
        self.0.streams.closed.cancel();
    }

    fn change(&mut self) -> &mut Config {
        let config = Arc::make_mut(&mut self.0);
        config.document.take();
        config
    }
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let routes: Vec<_> = self.0.routes.values().flatten().collect();
        f.debug_struct("Api").field("auth", &self.0.auth).field("routes", &routes).finish_non_exhaustive()
    }
}

impl<B> Service<Request<B>> for Api
where
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        self.0.clone().respond(request.map(axum::body::Body::new))
    }
}

/// The target that the method and the path of a request name.
enum Target {
    Entity {
        route: Arc<Route>,
        id: String,
        /// It is empty unless the route [has a run](Route::has_run).
        run: String,
    },
    Document,
    /// The path exists, with these methods.
    OtherMethod(Vec<Method>),
}

impl Config {
    fn respond(
        self: Arc<Self>,
        request: Request<axum::body::Body>,
    ) -> BoxFuture<'static, Result<http::Response<Body>, Infallible>> {
        let (head, body) = request.into_parts();
        let target = self.find(&head);
        let refusal = Refusal::of(&head.headers);
        let origin = self.origins.find(&head.headers);
        let span = match &target {
            Ok(Target::Entity { route, .. }) => span::of_request(&head.method, Some(route)),
            _ => span::of_request(&head.method, None),
        };
        if let Some(propagator) = &self.propagator
            && let Some(parent) = trace_context(&head.headers)
        {
            propagator.set_parent(&span, &parent);
        }
        let own_span = span.clone();
        async move {
            let response = match target {
                Ok(Target::Entity { route, id, run }) => {
                    self.call(Call(Arc::new(CallParts { head, route, id })), &run, body).await
                }
                Ok(Target::Document) => self.auth.check_host(&head).map(|()| self.document()),
                Ok(Target::OtherMethod(methods)) => {
                    self.origins.preflight(&head, &methods).unwrap_or_else(|| Ok(method_not_allowed(&methods)))
                }
                Err(problem) => Err(problem),
            };
            let mut response = response.unwrap_or_else(|problem| refusal.respond(problem));
            self.origins.permit(origin, response.headers_mut());
            span::record_status(&own_span, response.status());
            Ok(response.map(Body))
        }
        .instrument(span)
        .boxed()
    }

    fn find(&self, head: &Parts) -> Result<Target, Problem> {
        let not_found =
            || Problem::new(Kind::NotFound, "cannot find the route: the path is unknown; see `openapi.json`");
        // The server drops the body of the response to a HEAD.
        let method = if head.method == Method::HEAD { &Method::GET } else { &head.method };
        let mut parts = head.uri.path().split('/').skip(1);
        let (entity_type, id, name, run) = match [(); 5].map(|()| parts.next()) {
            [Some("openapi.json"), None, ..] if method == Method::GET => return Ok(Target::Document),
            [Some("openapi.json"), None, ..] => return Ok(Target::OtherMethod(vec![Method::GET])),
            [Some(entity_type), Some(id), Some(name), run, None] if !id.is_empty() => (entity_type, id, name, run),
            _ => return Err(not_found()),
        };
        let (entity_type, name) = decode(entity_type).zip(decode(name)).ok_or_else(not_found)?;
        let routes = self.routes.get(&*entity_type).into_iter().flatten();
        let routes = routes.filter(|route| route.name == name && route.has_run() == run.is_some());
        let Some(route) = routes.clone().find(|route| route.method() == method) else {
            let methods: Vec<_> = routes.map(|route| route.method()).collect();
            return if methods.is_empty() { Err(not_found()) } else { Ok(Target::OtherMethod(methods)) };
        };
        let id = decode(id).ok_or_else(|| invalid("the id", "it is not UTF-8", "percent-encode its UTF-8 bytes"))?;
        if id.len() > PATH_ID_BYTES_MAX {
            return Err(invalid("the id", format_args!("it has more than {PATH_ID_BYTES_MAX} bytes"), "shorten it"));
        }
        Ok(Target::Entity { route: route.clone(), id: id.into_owned(), run: run.unwrap_or_default().to_owned() })
    }

    async fn call(&self, call: Call, run: &str, body: axum::body::Body) -> Result<Response, Problem> {
        let caller = self.auth.admit(&call).await?;
        with_caller(&caller, self.call_as(caller.clone(), call, run, body)).await
    }

    async fn call_as(
        &self,
        caller: Arc<str>,
        call: Call,
        run: &str,
        body: axum::body::Body,
    ) -> Result<Response, Problem> {
        let CallParts { head, route, id } = &*call.0;
        if self.names_callers && route.callers.is_empty() {
            let detail =
                "cannot make the call: other routes name their callers, and this one has none; add `allow` to it";
            return Err(Problem::new(Kind::Forbidden, detail));
        }
        let is_post = route.method() == Method::POST;
        let body = if is_post { Some(read_json(&head.headers, body, &self.budget).await?) } else { None };
        let (key, message) = match &body {
            Some(body) => {
                let header = key::header(route, &head.headers)?;
                let json = route.form.json(body)?;
                let scope = || key::scope(&route.entity_type, id, &route.name);
                (header.map(|header| key::key(&caller, header, json).scope(scope())), Message::Json(json))
            }
            None => (None, route.form.query(head.uri.query())),
        };
        let reader = route.is_per_caller.then_some(&*caller);
        let answer = match &route.action {
            Action::Post(ask) | Action::Get(ask) => ask(id, key, message)?,
            Action::Subscribe(subscribe) => {
                let items = subscribe(id, message, reader)?;
                return self.streams.open(&self.auth, caller, call.clone(), items);
            }
            Action::Follow(follow) => {
                // There may be no entry to send, and some browsers report a stream as open only after its first byte.
                let items = stream::iter([Event::Comment]).chain(follow(id, follow::cursor(head)?, reader));
                return self.streams.open(&self.auth, caller, call.clone(), items.boxed());
            }
            Action::Find(find) => {
                let query = head.uri.query().unwrap_or_default();
                ready(find::page(route, find, id, query).await?).boxed()
            }
            Action::Flow(verb, flow) => {
                let request = RunCall { flow: &**flow, call: &call, caller, streams: &self.streams };
                return match verb {
                    Verb::Begin => {
                        let run = flow.begin(id, key, message)?;
                        // The caller may wait for long, and the body counts towards the budget of the service.
                        drop(body);
                        request.begun(run).await
                    }
                    Verb::Read => request.show(run).await,
                    Verb::Cancel => request.cancel(run).await,
                };
            }
            Action::Run(run) => {
                // The function chooses its messages, so the body does not tell two of them apart.
                let key = key.map(Key::for_one_message);
                let running = run(Admitted { call: call.clone(), caller: caller.to_string(), key }, message)?;
                // The panic has been printed. Without this, the caller would only lose the connection.
                let failed = |_| Answer::Failure(AskError::Failed);
                AssertUnwindSafe(running).catch_unwind().map(move |answer| answer.unwrap_or_else(failed)).boxed()
            }
        };
        // The body counts towards the budget of the service, and the message is parsed.
        drop(body);
        let reply = route.reply(answer.await)?;
        Ok(json_response(StatusCode::OK, Box::<str>::from(reply).into_boxed_bytes()))
    }

    fn document(&self) -> Response {
        json_response(StatusCode::OK, self.document.get_or_init(|| openapi::document(self).to_string().into()).clone())
    }
}

fn trace_context(headers: &HeaderMap) -> Option<TraceContext> {
    // Several headers of one name are one list. Two parents are therefore invalid.
    let list =
        |name| headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect::<Vec<_>>().join(",");
    TraceContext::new(&list("traceparent"), &list("tracestate"))
}

fn decode(part: &str) -> Option<Cow<'_, str>> {
    percent_decode_str(part).decode_utf8().ok()
}

fn method_not_allowed(methods: &[Method]) -> Response {
    let names: Vec<_> = methods.iter().map(Method::as_str).collect();
    let detail = format!("cannot find the route: its path has another method; use {}", names.join(" or "));
    Problem::new(Kind::MethodNotAllowed, detail).or_not_applied(false).allowing(methods)
}
