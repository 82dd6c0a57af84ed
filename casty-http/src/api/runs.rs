//! The runs of a `#[flow]` over HTTP: a caller begins, reads and cancels one, and may wait for its end with each of these.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use casty::AskError;
use casty::durable::{CancelCause, Cancelled, Key, OutcomeError};
use futures_util::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::{sleep, timeout};

use super::Call;
use super::events::Streams;
use super::route::{MakeSchema, Message, Route};
use crate::body::json_response;
use crate::problem::{Applied, Kind, Problem};
use crate::server::{ConnectionLimit, Stopping};

pub(crate) const PREFER: HeaderName = HeaderName::from_static("prefer");

/// The longest wait of one request. Proxies commonly end a request after a minute.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(55);

/// How long a group may take to say whether a run has ended.
const LOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// The action of a route on a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Begin,
    Read,
    Cancel,
}

/// One flow of an entity type, without its types. Each method takes the id of an entity.
pub(super) trait Flow: Send + Sync {
    /// Parses a message, and returns the id of the run that it begins.
    fn begin(&self, id: &str, key: Option<Key>, message: Message<'_>) -> Result<Asked<String>, Problem>;

    /// Reads the outcome of a run, or `waits` for it. Returns `None` if the text is no id of a run.
    fn outcome(&self, id: &str, run: &str, waits: bool) -> Option<BoxFuture<'static, Looked>>;

    fn cancel(&self, id: &str, run: &str) -> Option<Asked<()>>;

    /// Returns the schemas of its `Ok` and its `Err`, unless it returns `()`.
    fn schemas(&self) -> Option<[MakeSchema; 2]>;
}

pub(super) type Asked<T> = BoxFuture<'static, Result<T, AskError>>;

/// The end of a run, if it has ended.
pub(super) type Looked = Result<Option<Ended>, OutcomeError>;

/// The outcome of a run, with its values as JSON.
pub enum Ended {
    Succeeded(Option<serde_json::Result<Box<RawValue>>>),
    Failed(serde_json::Result<Box<RawValue>>),
    Cancelled(Cancelled),
}

/// The body of each response.
#[derive(Serialize)]
struct Shown<'a> {
    run: &'a str,
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    /// The steps themselves name other entities, so a caller gets only their number.
    #[serde(skip_serializing_if = "Option::is_none")]
    left: Option<usize>,
}

impl Verb {
    pub(super) fn method(self) -> Method {
        match self {
            Self::Begin => Method::POST,
            Self::Read => Method::GET,
            Self::Cancel => Method::DELETE,
        }
    }
}

/// A request to the route of a flow.
pub(super) struct RunCall<'a> {
    pub(super) flow: &'a dyn Flow,
    pub(super) call: &'a Call,
    pub(super) caller: Arc<str>,
    pub(super) streams: &'a Streams,
}

impl RunCall<'_> {
    fn route(&self) -> &Route {
        &self.call.0.route
    }

    /// Answers a request that has begun a run.
    pub(super) async fn begun(self, run: Asked<String>) -> Result<Response, Problem> {
        let run = run.await.map_err(|failure| self.route().problem(&failure))?;
        match self.show(&run).await {
            // The caller must learn the id, and can read the run with it.
            Err(problem) if problem.kind == Kind::Unavailable => self.respond(&run, None),
            shown => shown.map_err(|problem| problem.applied(Applied::Yes)),
        }
    }

    pub(super) async fn cancel(self, run: &str) -> Result<Response, Problem> {
        let cancel = self.flow.cancel(self.call.id(), run).ok_or_else(unknown)?;
        cancel.await.map_err(|failure| self.route().problem(&failure))?;
        // A cancel of an unknown run has changed nothing.
        let applied =
            |problem: Problem| if problem.kind == Kind::NotFound { problem } else { problem.applied(Applied::Yes) };
        self.show(run).await.map_err(applied)
    }

    /// Reads a run, and waits for its end if the caller prefers that.
    pub(super) async fn show(&self, run: &str) -> Result<Response, Problem> {
        let id = self.call.id();
        let look = self.flow.outcome(id, run, false).ok_or_else(unknown)?;
        let looked = timeout(LOOK_TIMEOUT, look).await.map_err(|late| self.unavailable(&late))?;
        let ended = looked.map_err(|error| self.problem(&error))?;
        let (None, Some(patience)) = (&ended, preferred_wait(self.call.headers())) else {
            return self.respond(run, ended);
        };
        // Each wait may take a connection, and the other callers need the rest of these.
        let limit = self.call.extensions().get().map_or(usize::MAX, |ConnectionLimit(limit)| limit / 2);
        let limit = limit.min(self.streams.limit(self.call));
        let Some((_place, displaced)) = self.streams.take_place(self.caller.clone(), limit) else {
            return self.respond_early(run);
        };
        let stopped = async {
            match self.call.extensions().get() {
                Some(Stopping(stopping)) => stopping.cancelled().await,
                None => pending().await,
            }
        };
        tokio::select! {
            looked = self.flow.outcome(id, run, true).ok_or_else(unknown)? => {
                self.respond(run, looked.map_err(|error| self.problem(&error))?)
            }
            () = sleep(patience) => self.respond(run, None),
            () = displaced.cancelled() => self.respond_early(run),
            () = stopped => self.respond_early(run),
        }
    }

    /// Answers a caller who cannot wait for as long as it prefers. It should not ask again at once.
    fn respond_early(&self, run: &str) -> Result<Response, Problem> {
        let mut response = self.respond(run, None)?;
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        Ok(response)
    }

    fn respond(&self, run: &str, ended: Option<Ended>) -> Result<Response, Problem> {
        let unwritable = |cause| self.route().unwritable(&cause, Applied::No);
        let running = Shown { run, state: "running", value: None, error: None, cause: None, left: None };
        let shown = match ended {
            None => running,
            Some(Ended::Succeeded(value)) => {
                Shown { state: "succeeded", value: value.transpose().map_err(unwritable)?, ..running }
            }
            Some(Ended::Failed(error)) => Shown { state: "failed", error: Some(error.map_err(unwritable)?), ..running },
            Some(Ended::Cancelled(cancelled)) => {
                let left = cancelled.left.len() + cancelled.more_left as usize;
                Shown { state: "cancelled", cause: Some(name_of(&cancelled.cause)), left: Some(left), ..running }
            }
        };
        Ok(json_response(StatusCode::OK, serde_json::to_vec(&shown).map_err(unwritable)?))
    }

    fn problem(&self, error: &OutcomeError) -> Problem {
        match error {
            OutcomeError::Unknown { was_dropped: true, .. } => Problem::new(
                Kind::NotFound,
                "cannot find the run: it is no longer kept, because the server ran short of space",
            ),
            OutcomeError::Unknown { .. } => unknown(),
            OutcomeError::Unreadable { .. } => {
                self.route().log(error);
                Problem::new(Kind::Failed, "cannot send the outcome: its type has changed; see the log of the server")
            }
            _ => self.unavailable(error),
        }
    }

    fn unavailable(&self, cause: &impl std::fmt::Display) -> Problem {
        // The cause names nodes, so only the log has it.
        self.route().log(cause);
        Problem::new(Kind::Unavailable, "cannot read the run: its entity is unavailable; try again later")
    }
}

fn unknown() -> Problem {
    Problem::new(Kind::NotFound, "cannot find the run: its id is wrong, or it has ended and is no longer kept")
}

/// The causes of a cancel, as callers get them.
pub(super) const CAUSES: [&str; 6] = ["program", "operator", "deadline", "deleted", "refused", "parent"];

fn name_of(cause: &CancelCause) -> &'static str {
    let [program, operator, deadline, deleted, refused, parent] = CAUSES;
    match cause {
        CancelCause::Operator => operator,
        CancelCause::Deadline => deadline,
        CancelCause::Deleted => deleted,
        CancelCause::Refused(_) => refused,
        CancelCause::Parent => parent,
        _ => program,
    }
}

/// Returns the time in `Prefer: wait=SECONDS` (RFC 7240). A preference that cannot be read is ignored, as that standard says.
fn preferred_wait(headers: &HeaderMap) -> Option<Duration> {
    let lines = headers.get_all(PREFER).iter().filter_map(|line| line.to_str().ok());
    let mut preferences = lines.flat_map(|line| line.split(',')).filter_map(|it| it.split(';').next()?.split_once('='));
    let (_, seconds) = preferences.find(|(name, _)| name.trim().eq_ignore_ascii_case("wait"))?;
    let seconds = seconds.trim().trim_matches('"').parse().ok().filter(|seconds| *seconds > 0)?;
    Some(Duration::from_secs(seconds).min(WAIT_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_found_among_other_preferences_and_has_a_limit() {
        let seconds = |line| {
            preferred_wait(&HeaderMap::from_iter([(PREFER, HeaderValue::from_static(line))])).map(|it| it.as_secs())
        };
        let right = ["wait=5", "respond-async, WAIT = \"5\"; why=not", "wait=5, wait=9", "wait=3600"];
        assert_eq!(right.map(seconds), [5, 5, 5, 55].map(Some));
        assert_eq!(["wait=0", "wait=-1", "wait=soon", "wait", "await=5"].map(seconds), [None; 5]);
    }
}
