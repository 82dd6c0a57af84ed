//! A route that runs a function of the program.

use std::any::TypeId;
use std::fmt;

use casty::AskError;
use casty::durable::{Key, OutcomeError, ScanError};
use futures_util::FutureExt;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::finite::to_json;
use super::route::{Action, Answer, Message, Route, Schemas};
use super::{Call, Callers};

/// A route that runs your own async function, for example a view over several entities. Add it with [`Api::endpoint`](super::Api::endpoint).
///
/// It has the path `/{kind}/{id}/{name}`, and the access control, the problems and the OpenAPI of other routes. `kind` may be any name, also
/// that of an entity type. The input is read like a message, so use `()` for none. [The manual](crate::manual#your-own-functions) has an
/// example.
#[must_use = "it is served only after `Api::endpoint`"]
pub struct Endpoint(pub(super) Route);

/// A request that has reached the function of an [`Endpoint`].
#[derive(Clone, Debug)]
pub struct Admitted {
    pub(super) call: Call,
    pub(super) caller: String,
    pub(super) key: Option<Key>,
}

/// Why the function of an [`Endpoint`] has no reply. `?` converts a [`ScanError`], an [`OutcomeError`], and the [`AskError`] of a handler that cannot fail.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EndpointError<E = Never> {
    /// The function refuses the request. The caller gets this like the `Err` of a handler.
    #[error("{0}")]
    Refused(E),
    /// An entity has not replied.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// A look-up or a listing has failed.
    #[error(transparent)]
    Scan(#[from] ScanError),
}

impl<E> EndpointError<E> {
    /// Converts the error of a handler that can fail. Its `Err` becomes [`Refused`](Self::Refused).
    pub fn of<F: Into<E>>(error: AskError<F>) -> Self {
        error.into_handler_error().map_or_else(Self::Ask, |error| Self::Refused(error.into()))
    }
}

impl<E> From<OutcomeError> for EndpointError<E> {
    /// The run may have had its effects, so the caller learns that the outcome is unknown.
    fn from(error: OutcomeError) -> Self {
        Self::Ask(AskError::Unknown { reason: error.to_string() })
    }
}

/// The error type of an [`Endpoint`] that never refuses a request. Unlike `Infallible`, it has a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema, thiserror::Error)]
pub enum Never {}

impl Endpoint {
    /// Creates `GET /{kind}/{id}/{name}`, which takes the fields of the input as a query string. The function must change nothing, because
    /// browsers and proxies repeat a GET freely.
    pub fn get<I, O, E, F>(kind: &str, name: &str, function: impl Fn(Admitted, I) -> F + Send + Sync + 'static) -> Self
    where
        I: DeserializeOwned + JsonSchema,
        O: Serialize + JsonSchema + 'static,
        E: Serialize + JsonSchema + Send + 'static,
        F: Future<Output = Result<O, EndpointError<E>>> + Send + 'static,
    {
        let run = move |request, input: Message<'_>| Ok(function(request, input.parse()?).map(answer).boxed());
        let mut schemas = Schemas::of::<I, O>();
        if TypeId::of::<E>() != TypeId::of::<Never>() {
            schemas = schemas.with_error::<E>();
        }
        Self(Route::new(kind, name, schemas, Action::Run(Box::new(run))))
    }

    /// Creates `POST /{kind}/{id}/{name}`, which takes the input as JSON.
    ///
    /// The function is no transaction, and it is dropped if its caller disconnects. So a problem has `applied: unknown`. Make each of its
    /// writes with [`Admitted::key`] or [`Admitted::key_for`], so that the caller can repeat the request.
    pub fn post<I, O, E, F>(kind: &str, name: &str, function: impl Fn(Admitted, I) -> F + Send + Sync + 'static) -> Self
    where
        I: DeserializeOwned + JsonSchema,
        O: Serialize + JsonSchema + 'static,
        E: Serialize + JsonSchema + Send + 'static,
        F: Future<Output = Result<O, EndpointError<E>>> + Send + 'static,
    {
        Self(Route { is_write: true, ..Self::get(kind, name, function).0 })
    }

    /// Lets these callers call it, beside those that it has already.
    pub fn allow(mut self, callers: Callers) -> Self {
        self.0.callers.push(callers);
        self
    }

    /// Makes a POST refuse a request without the header `Idempotency-Key`. It has no effect on a GET.
    pub fn require_key(mut self) -> Self {
        self.0.requires_key = self.0.is_write;
        self
    }
}

fn answer<O: Serialize, E: Serialize + Send + 'static>(result: Result<O, EndpointError<E>>) -> Answer {
    match result {
        Ok(reply) => Answer::Reply(to_json(&reply)),
        Err(EndpointError::Refused(error)) => Answer::Error(to_json(&error), Box::new(error)),
        Err(EndpointError::Ask(failure)) => Answer::Failure(failure),
        Err(EndpointError::Scan(failure)) => Answer::NotScanned(failure),
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Admitted {
    /// Returns the id in the path.
    pub fn id(&self) -> &str {
        self.call.id()
    }

    /// Returns the name that [`Auth`](super::Auth) has given the caller.
    pub fn caller(&self) -> &str {
        &self.caller
    }

    /// Returns the key of a POST with the header `Idempotency-Key`, for [`Entities::keyed`](casty::cluster::Entities::keyed). Each call returns
    /// the same key.
    ///
    /// One entity takes it for one write. The same message to that entity again counts as a repetition, and gets the first reply. Another
    /// message gets [`AskError::KeyReused`]. So use [`key_for`](Self::key_for) if several writes can go to one entity.
    pub fn key(&self) -> Option<Key> {
        self.key.clone()
    }

    /// Returns the key for one of several writes of the request. `part` tells them apart, and must be the same when the request is
    /// repeated. Use the position of an item in the input, or the name of a step.
    pub fn key_for(&self, part: impl fmt::Display) -> Option<Key> {
        self.key.as_ref().map(|key| key.part(part))
    }

    /// Returns the request, with its headers.
    pub fn call(&self) -> &Call {
        &self.call
    }
}
