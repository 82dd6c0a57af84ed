//! Identifies the callers of an `Api`, and admits or refuses them.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use casty::text::label;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::HOST;
use http::request::Parts;
use http::uri::Authority;
use http::{Extensions, HeaderMap, Method};
use serde_json::{Value, json};

use super::route::Route;
use crate::problem::{Kind, Problem};
use crate::tokens::Tokens;
use crate::watched::FileError;

/// Decides who may call an [`Api`](super::Api), and names the caller. Each name has its own idempotency keys, and
/// handlers get it from [`Ctx::caller`](casty::Ctx::caller).
///
/// An open stream is checked again every 15 seconds, so it ends after its token is revoked. It also ends if that check
/// takes another 15 seconds.
#[derive(Clone)]
pub struct Auth(Check);

type Decide = dyn Fn(Call) -> BoxFuture<'static, Result<String, Denied>> + Send + Sync;

#[derive(Clone)]
enum Check {
    Hosts(Arc<[String]>),
    Tokens(Arc<Tokens<()>>),
    Custom(Arc<Decide>),
}

/// A request, as [`Auth::custom`] sees it. Its body is read only after it is admitted.
#[derive(Clone)]
pub struct Call(pub(super) Arc<CallParts>);

pub(super) struct CallParts {
    pub(super) head: Parts,
    pub(super) route: Arc<Route>,
    pub(super) id: String,
}

/// Why [`Auth::custom`] refuses a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Denied {
    /// The caller is unknown: 401.
    Unauthorized,
    /// The caller may not make this call: 403.
    Forbidden,
    /// The decision is not possible now, for example because a login service does not answer: 503.
    Unavailable,
}

impl Auth {
    /// Admits the holders of the bearer tokens in a file to all routes.
    ///
    /// Each line has a name and a token of at least 16 characters, and `#` starts a comment. A change of the file applies within a second.
    /// If the changed file is invalid, the earlier tokens stay valid, and the log has an error.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read, or has an invalid line.
    pub fn token_file(path: impl Into<PathBuf>) -> Result<Self, FileError> {
        Ok(Self(Check::Tokens(Arc::new(Tokens::open(path.into())?))))
    }

    /// Admits all who can reach the port, as one caller.
    ///
    /// The header `Host` must be an IP address or `localhost`. Otherwise a web page could reach the port through a name of its own.
    pub fn none() -> Self {
        Self(Check::Hosts(Arc::new([])))
    }

    /// Works like [`none`](Self::none), and also accepts these names, without a port, as `Host`.
    pub fn none_for_hosts<S: Into<String>>(names: impl IntoIterator<Item = S>) -> Self {
        Self(Check::Hosts(names.into_iter().map(Into::into).collect()))
    }

    /// Lets a function decide. It returns the name of the caller.
    ///
    /// ```
    /// use casty_http::{Auth, Call, Denied};
    /// # async fn user_of_session(_: &http::HeaderMap) -> Option<String> { None }
    ///
    /// // Users call only the entities that have their name as id.
    /// let auth = Auth::custom(async |call: Call| {
    ///     let user = user_of_session(call.headers()).await.ok_or(Denied::Unauthorized)?;
    ///     if call.id() == user { Ok(user) } else { Err(Denied::Forbidden) }
    /// });
    /// ```
    ///
    /// An `async` closure cannot use what it captures here, because its future would borrow from it. Write a plain
    /// closure that clones the value into an `async move` block, as [the manual](crate::manual#sessions-and-custom-logins)
    /// shows.
    pub fn custom<F>(decide: impl Fn(Call) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, Denied>> + Send + 'static,
    {
        Self(Check::Custom(Arc::new(move |call| decide(call).boxed())))
    }

    /// Returns the name of the caller, unless the route names others.
    pub(super) async fn admit(&self, call: &Call) -> Result<Arc<str>, Problem> {
        let caller = self.identify(call).await?;
        let allowed = &call.0.route.callers;
        if allowed.is_empty() || allowed.iter().any(|callers| callers.include(&caller, call)) {
            Ok(caller)
        } else {
            Err(Denied::Forbidden.problem().with_challenge(call.headers()))
        }
    }

    async fn identify(&self, call: &Call) -> Result<Arc<str>, Problem> {
        let caller = match &self.0 {
            // No token would help, so there is no challenge.
            Check::Hosts(_) => return self.check_host(&call.0.head).map(|()| Arc::default()),
            Check::Tokens(tokens) => tokens.authenticate(call.headers()).map(|holder| holder.name),
            Check::Custom(decide) => decide(call.clone()).await.map(Arc::from).map_err(Denied::problem),
        };
        caller.map_err(|problem| problem.with_challenge(call.headers()))
    }

    /// Refuses a request for an unknown host, unless callers have to prove who they are.
    pub(super) fn check_host(&self, head: &Parts) -> Result<(), Problem> {
        let Check::Hosts(names) = &self.0 else { return Ok(()) };
        let authority = match (head.uri.authority(), head.headers.get(HOST)) {
            (Some(authority), _) => Some(authority.clone()),
            (None, Some(host)) => Authority::try_from(host.as_bytes()).ok(),
            // A browser always sends a host.
            (None, None) => return Ok(()),
        };
        let host = authority.as_ref().map_or("", Authority::host);
        let is_listed =
            names.iter().map(String::as_str).chain(["localhost"]).any(|name| name.eq_ignore_ascii_case(host));
        if is_listed || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() {
            return Ok(());
        }
        let remedy = "use an IP address, or list the name in `Auth::none_for_hosts`";
        Err(Problem::new(
            Kind::Forbidden,
            format!("cannot serve the host `{}`: it is not listed; {remedy}", label(&host)),
        ))
    }

    /// Returns the security requirements of the OpenAPI document, in which `token` is a bearer token.
    pub(super) fn security(&self) -> Option<Value> {
        match self.0 {
            Check::Hosts(_) => None,
            Check::Tokens(_) => Some(json!([{ "token": [] }])),
            // The function may also read a cookie or another header.
            Check::Custom(_) => Some(json!([{ "token": [] }, {}])),
        }
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Check::Hosts(_) => "Auth::none",
            Check::Tokens(_) => "Auth::token_file",
            Check::Custom(_) => "Auth::custom",
        })
    }
}

impl Call {
    /// Returns the headers of the request.
    pub fn headers(&self) -> &HeaderMap {
        &self.0.head.headers
    }

    /// Returns the method of the request. It tells the three routes of a flow apart.
    pub fn method(&self) -> &Method {
        &self.0.head.method
    }

    /// Returns the extensions of the request, in which a `tower` layer may have left its user.
    pub fn extensions(&self) -> &Extensions {
        &self.0.head.extensions
    }

    /// Returns the name of the entity type.
    pub fn entity_type(&self) -> &str {
        &self.0.route.entity_type
    }

    /// Returns the id of the entity, or the value of a look-up.
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Returns the name of the route, which follows the id in its path.
    pub fn name(&self) -> &str {
        &self.0.route.name
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut call = f.debug_struct("Call");
        call.field("entity_type", &self.entity_type()).field("id", &self.id()).field("name", &self.name());
        call.finish_non_exhaustive()
    }
}

impl Denied {
    fn problem(self) -> Problem {
        let (kind, detail) = match self {
            Self::Unauthorized => {
                (Kind::Unauthorized, "cannot identify the caller: the credentials are missing or invalid; log in")
            }
            Self::Forbidden => (Kind::Forbidden, "cannot make the call: the caller has no right to it; ask for access"),
            Self::Unavailable => {
                (Kind::Unavailable, "cannot check the caller: the check is unavailable; try again later")
            }
        };
        Problem::new(kind, detail)
    }
}
