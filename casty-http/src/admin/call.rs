//! What the handlers of all routes share.

use axum::response::Response;
use casty::monitor::MonitorError;
use futures_util::FutureExt;
use http::StatusCode;
use serde::Serialize;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::{JoinError, spawn_blocking};

use crate::body::json_response;
use crate::problem::{Kind, Problem};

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

pub(super) fn ok(value: &impl Serialize) -> Result<Response, Problem> {
    answer(StatusCode::OK, value)
}

pub(super) fn answer(status: StatusCode, value: &impl Serialize) -> Result<Response, Problem> {
    let json = serde_json::to_vec(value)
        .map_err(|error| Problem::new(Kind::Failed, format!("cannot write the answer: {error}")))?;
    Ok(json_response(status, json))
}
