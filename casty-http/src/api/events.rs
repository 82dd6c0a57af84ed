//! Subscriptions as server-sent events.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::auth::{Auth, Call};
use super::route::Answer;
use crate::problem::{Kind, Problem};
use crate::server::Stopping;

pub(super) const EVENT_STREAM: &str = "text/event-stream";

/// The most open streams of an `Api`, by default.
pub(super) const EVENT_STREAMS_MAX: usize = 256;

/// How often a stream checks its caller again, and sends a comment so that proxies keep it open.
const COMMENT_PERIOD: Duration = Duration::from_secs(15);

/// The streams of an `Api`.
#[derive(Clone)]
pub(super) struct Streams {
    limit: usize,
    room: Arc<Semaphore>,
    pub(super) closed: CancellationToken,
}

impl Streams {
    pub(super) fn new(limit: usize, closed: CancellationToken) -> Self {
        Self { limit, room: Arc::new(Semaphore::new(limit.min(Semaphore::MAX_PERMITS))), closed }
    }

    /// Returns the response that sends the answers of a subscription.
    pub(super) fn open(
        &self,
        auth: &Auth,
        call: Call,
        answers: BoxStream<'static, Answer>,
    ) -> Result<Response, Problem> {
        let place = self.room.clone().try_acquire_owned().map_err(|_| {
            let detail = format!("cannot open the stream: the server has its limit of {}; try again later", self.limit);
            Problem::new(Kind::Unavailable, detail)
        })?;
        let (auth, closed, comment_at) = (auth.clone(), self.closed.child_token(), Instant::now() + COMMENT_PERIOD);
        let events = Events { answers, auth, call, closed, comment_at, _place: place };
        let events =
            stream::unfold(events, async |mut events| Some((Ok::<_, Infallible>(events.next().await?), events)));
        // The last header stops nginx from collecting events in a buffer.
        let headers =
            [(CONTENT_TYPE.as_str(), EVENT_STREAM), (CACHE_CONTROL.as_str(), "no-store"), ("x-accel-buffering", "no")];
        Ok((headers, axum::body::Body::from_stream(events)).into_response())
    }
}

struct Events {
    answers: BoxStream<'static, Answer>,
    auth: Auth,
    call: Call,
    closed: CancellationToken,
    comment_at: Instant,
    _place: OwnedSemaphorePermit,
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
