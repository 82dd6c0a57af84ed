//! Subscriptions as server-sent events.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, Method};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::auth::{Auth, Call};
use super::key::IDEMPOTENCY_KEY;
use super::places::{Place, Places};
use super::route::Answer;
use crate::problem::{Kind, Limit, Problem};
use crate::server::Stopping;

pub(crate) const EVENT_STREAM: &str = "text/event-stream";

/// The most open streams of an `Api`, by default.
pub(super) const EVENT_STREAMS_MAX: usize = 256;

/// How often a stream checks its caller again, and sends a comment so that proxies keep it open.
const COMMENT_PERIOD: Duration = Duration::from_secs(15);

/// The streams of an `Api`.
#[derive(Clone)]
pub(super) struct Streams {
    places: Arc<Places>,
    pub(super) closed: CancellationToken,
}

impl Streams {
    pub(super) fn new(limit: usize, closed: CancellationToken) -> Self {
        Self { places: Places::new(limit), closed }
    }

    /// Takes the place of a stream. The token is cancelled when the stream has to end.
    pub(super) fn take_place(&self, caller: Arc<str>, limit: usize) -> Option<(Place, CancellationToken)> {
        let closed = self.closed.child_token();
        Some((self.places.take(caller, closed.clone(), limit)?, closed))
    }

    /// Returns the response that sends the answers of a subscription.
    pub(super) fn open(
        &self,
        auth: &Auth,
        caller: Arc<str>,
        call: Call,
        answers: BoxStream<'static, Answer>,
    ) -> Result<Response, Problem> {
        if call.0.head.method == Method::HEAD {
            return Ok(response(Body::from_stream(stream::empty::<Result<Bytes, Infallible>>())));
        }
        let refusal = || Problem::at_limit("open the stream", Limit::Streams(self.places.limit));
        let (place, closed) = self.take_place(caller, usize::MAX).ok_or_else(refusal)?;
        let comment_at = Instant::now() + COMMENT_PERIOD;
        let events = Events { answers, auth: auth.clone(), call, closed, comment_at, _place: place };
        let events =
            stream::unfold(events, async |mut events| Some((Ok::<_, Infallible>(events.next().await?), events)));
        Ok(response(Body::from_stream(events)))
    }
}

fn response(events: Body) -> Response {
    // The last header stops nginx from collecting events in a buffer.
    let headers =
        [(CONTENT_TYPE.as_str(), EVENT_STREAM), (CACHE_CONTROL.as_str(), "no-store"), ("x-accel-buffering", "no")];
    (headers, events).into_response()
}

/// The form in which a caller gets a problem.
#[derive(Clone, Copy)]
pub(crate) struct Refusal {
    has_key: bool,
    takes_only_events: bool,
}

impl Refusal {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        Self {
            has_key: headers.contains_key(IDEMPOTENCY_KEY),
            takes_only_events: headers.get(ACCEPT).is_some_and(|accepted| accepted == EVENT_STREAM),
        }
    }

    pub(crate) fn respond(self, problem: Problem) -> Response {
        let problem = problem.or_not_applied(self.has_key);
        let limit = problem.limit.map(Extension);
        // An `EventSource` gives up for good at any status but 200. It connects again after a stream that has ended.
        if self.takes_only_events && problem.kind == Kind::Unavailable {
            return (limit, response(event("retry: 3000\nevent: problem\n", &problem.to_json()).into()))
                .into_response();
        }
        (limit, problem).into_response()
    }
}

struct Events {
    answers: BoxStream<'static, Answer>,
    auth: Auth,
    call: Call,
    closed: CancellationToken,
    comment_at: Instant,
    _place: Place,
}

impl Events {
    /// Waits for the next event. A stream that ends is no error, so a browser connects again.
    async fn next(&mut self) -> Option<Bytes> {
        let stopped = async {
            match self.call.extensions().get() {
                Some(Stopping(stopping)) => stopping.cancelled().await,
                None => pending().await,
            }
        };
        let reply = tokio::select! {
            biased;
            () = self.closed.cancelled() => return None,
            () = stopped => return None,
            () = sleep_until(self.comment_at) => None,
            answer = self.answers.next() => Some(self.call.0.route.reply(answer?)),
        };
        let problem = match reply {
            Some(Ok(json)) => return Some(event("", json.get().as_bytes())),
            Some(Err(problem)) => problem,
            None => {
                self.comment_at = Instant::now() + COMMENT_PERIOD;
                let Err(problem) = self.auth.admit(&self.call).await else { return Some(Bytes::from_static(b":\n\n")) };
                self.closed.cancel();
                problem
            }
        };
        // In a browser, an event with the name `error` could not be told from a lost connection.
        Some(event("event: problem\n", &problem.or_not_applied(false).to_json()))
    }
}

/// Returns an event. A line break in JSON is whitespace, which only a `RawValue` in a reply can have.
fn event(name_line: &str, json: &[u8]) -> Bytes {
    let data = json.iter().copied().filter(|byte| !matches!(byte, b'\r' | b'\n'));
    name_line.bytes().chain(*b"data: ").chain(data).chain(*b"\n\n").collect()
}
