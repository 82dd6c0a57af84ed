//! The request type and the helpers that all handlers share.

use std::sync::Arc;

use axum::response::Response;
use bytes::Bytes;
use casty::monitor::{Monitor, MonitorError};
use futures_util::FutureExt;
use http::StatusCode;
use http::request::Parts;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, spawn_blocking};

use super::Config;
use super::audit::Audit;
use crate::body::{json_response, parse_json, parse_query};
use crate::problem::{Kind, Problem};
use crate::tokens::Role;

pub(super) type Answer = Result<Response, Problem>;

/// A request that has passed the checks of its route.
pub(super) struct Call {
    pub(super) head: Parts,
    pub(super) body: Bytes,
    /// The name of the caller. It is empty if the route needs no token.
    pub(super) operator: Arc<str>,
    pub(super) role: Option<Role>,
    pub(super) audit: Audit,
    /// Counts the request towards the limit of concurrent ones. Work that outlives the handler takes it along.
    pub(super) permit: Option<OwnedSemaphorePermit>,
    pub(super) monitor: Monitor,
    pub(super) config: Arc<Config>,
    pub(super) mirror_waits: Arc<Semaphore>,
}

impl Call {
    pub(super) fn query<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        parse_query(self.head.uri.query().unwrap_or_default())
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        parse_json(&self.body)
    }

    /// Fails unless the body is empty or `{}`.
    pub(super) fn refuse_arguments(&self) -> Result<(), Problem> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Nothing {}

        if !self.body.is_empty() {
            let Nothing {} = self.json()?;
        }
        Ok(())
    }
}

impl From<MonitorError> for Problem {
    fn from(error: MonitorError) -> Self {
        let kind = match error {
            MonitorError::NotFound(_) => Kind::NotFound,
            MonitorError::Refused(_) => Kind::Refused,
            MonitorError::Unknown(_) => Kind::UnknownOutcome,
            _ => Kind::Unavailable,
        };
        Self::new(kind, error.to_string())
    }
}

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    spawn_blocking(work).await.map_err(panicked)
}

/// Runs a change of data also if its caller goes away, so that the log has all that was changed.
pub(super) async fn to_the_end<T: Send + 'static>(
    permit: Option<OwnedSemaphorePermit>,
    change: impl Future<Output = Result<T, Problem>> + Send + 'static,
) -> Result<T, Problem> {
    tokio::spawn(change.inspect(move |_| drop(permit))).await.map_err(panicked)?
}

fn panicked(_: JoinError) -> Problem {
    Problem::new(Kind::Failed, "cannot answer: the program has panicked; see its log")
}

pub(super) fn ok(value: &impl Serialize) -> Answer {
    answer(StatusCode::OK, value)
}

pub(super) fn accepted(value: &impl Serialize) -> Answer {
    answer(StatusCode::ACCEPTED, value)
}

fn answer(status: StatusCode, value: &impl Serialize) -> Answer {
    let json = serde_json::to_vec(value)
        .map_err(|error| Problem::new(Kind::Failed, format!("cannot write the answer: {error}")))?;
    Ok(json_response(status, json))
}
