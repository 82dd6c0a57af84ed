//! Subscriptions and followed maps as server-sent events.

use std::convert::Infallible;
use std::io::Write;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use casty::data::Cursor;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, Method};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::auth::{Auth, Call};
use super::key::IDEMPOTENCY_KEY;
use super::places::{Place, Places};
use super::route::Answer;
use crate::problem::{Kind, Limit, Problem};
use crate::server::{ConnectionLimit, Stopping};

pub(crate) const EVENT_STREAM: &str = "text/event-stream";

/// The most open streams of an `Api`, by default, unless its server has room for more.
pub(super) const EVENT_STREAMS_MAX: usize = 256;

/// How often a stream checks its caller again, and sends a comment so that proxies keep it open.
const COMMENT_PERIOD: Duration = Duration::from_secs(15);

const COMMENT: &[u8] = b":\n\n";

/// The streams of an `Api`.
#[derive(Clone)]
pub(super) struct Streams {
    places: Arc<Places>,
    limit: usize,
    /// Whether the program has set the limit.
    is_fixed: bool,
    pub(super) closed: CancellationToken,
}

impl Streams {
    pub(super) fn new(limit: Option<usize>, closed: CancellationToken) -> Self {
        // Each stream may take a connection, and other callers need the rest of these.
        let default = crate::open_files::limit().map_or(EVENT_STREAMS_MAX, |files| EVENT_STREAMS_MAX.min(files / 8));
        Self { places: Arc::default(), limit: limit.unwrap_or(default), is_fixed: limit.is_some(), closed }
    }

    /// Returns the most streams on the server of this call.
    pub(super) fn limit(&self, call: &Call) -> usize {
        match call.extensions().get() {
            // This is below the server's own limit for streams, which does not share its places among callers.
            Some(ConnectionLimit(connections)) if !self.is_fixed => self.limit.max(connections / 4 * 3),
            _ => self.limit,
        }
    }

    /// Takes the place of a stream. The token is cancelled when the stream has to end.
    pub(super) fn take_place(&self, caller: Arc<str>, limit: usize) -> Option<(Place, CancellationToken)> {
        let closed = self.closed.child_token();
        Some((self.places.take(caller, closed.clone(), limit)?, closed))
    }

    /// Returns the response that sends these items.
    pub(super) fn open(
        &self,
        auth: &Auth,
        caller: Arc<str>,
        call: Call,
        items: BoxStream<'static, Event>,
    ) -> Result<Response, Problem> {
        if call.0.head.method == Method::HEAD {
            return Ok(response(Body::from_stream(stream::empty::<Result<Bytes, Infallible>>())));
        }
        let limit = self.limit(&call);
        let refusal = || Problem::at_limit("open the stream", Limit::Streams(limit));
        let (place, closed) = self.take_place(caller.clone(), limit).ok_or_else(refusal)?;

        let ended = ended(closed.clone(), call.extensions().get().cloned());
        let next_comment = Box::pin(sleep(COMMENT_PERIOD));
        let events = Events { items, auth: auth.clone(), caller, call, closed, next_comment, _place: place };
        let events =
            stream::unfold(events, async |mut events| Some((Ok::<_, Infallible>(events.next().await?), events)));
        Ok(response(Body::from_stream(events.take_until(ended))))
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
            return (limit, response(event(None, "retry: 3000\nevent: problem\n", &problem.to_json()).into()))
                .into_response();
        }
        (limit, problem).into_response()
    }
}

/// An item of a stream.
pub enum Event {
    /// A reply of a subscription, or a failed read.
    Answer(Answer),
    Entry(Cursor, Answer),
    /// A gap or a reset, by its name.
    Jump(&'static str, Cursor),
    Comment,
}

struct Events {
    items: BoxStream<'static, Event>,
    auth: Auth,
    caller: Arc<str>,
    call: Call,
    closed: CancellationToken,
    next_comment: Pin<Box<Sleep>>,
    _place: Place,
}

impl Events {
    /// Waits for the next event. A stream that ends is no error, so a browser connects again.
    async fn next(&mut self) -> Option<Bytes> {
        tokio::select! {
            biased;
            () = &mut self.next_comment => {}
            item = self.items.next() => return Some(self.encode(item?)),
        }

        self.next_comment.as_mut().reset(Instant::now() + COMMENT_PERIOD);
        // A check that hangs would leave the stream open and silent, so its browser would never reconnect.
        let admitted = timeout(COMMENT_PERIOD, self.auth.admit(&self.call)).await.ok()?;
        match admitted {
            // A session that has ended may now count as a guest, who must not keep the view of its user.
            Ok(caller) if self.call.0.route.is_per_caller && caller != self.caller => None,
            Ok(_) => Some(COMMENT.into()),
            Err(problem) => {
                self.closed.cancel();
                Some(problem_event(None, problem))
            }
        }
    }

    fn encode(&self, item: Event) -> Bytes {
        let (id, answer) = match item {
            Event::Answer(answer) => (None, answer),
            Event::Entry(cursor, answer) => (Some(cursor), answer),
            Event::Comment => return COMMENT.into(),
            // A browser ignores an event without data.
            Event::Jump(name, cursor) => {
                return event(Some(cursor), &format!("event: {name}\n"), cursor.key().to_string().as_bytes());
            }
        };
        match self.call.0.route.reply(answer) {
            Ok(json) => event(id, "", json.get().as_bytes()),
            Err(problem) => problem_event(id, problem),
        }
    }
}

/// Completes when a stream is closed, or its server stops.
async fn ended(closed: CancellationToken, stopping: Option<Stopping>) {
    match stopping {
        Some(stopping) => _ = closed.run_until_cancelled(stopping.begun()).await,
        None => closed.cancelled().await,
    }
}

fn problem_event(id: Option<Cursor>, problem: Problem) -> Bytes {
    // In a browser, an event with the name `error` could not be told from a lost connection.
    event(id, "event: problem\n", &problem.or_not_applied(false).to_json())
}

/// Returns an event. A line break in JSON is whitespace, which only a `RawValue` in a reply can have.
fn event(id: Option<Cursor>, name_line: &str, json: &[u8]) -> Bytes {
    let mut event = Vec::with_capacity(name_line.len() + json.len() + 64);
    if let Some(id) = id {
        // Writing to memory cannot fail.
        _ = writeln!(event, "id: {id}");
    }
    event.extend_from_slice(name_line.as_bytes());
    event.extend_from_slice(b"data: ");
    for part in json.split(|byte| matches!(byte, b'\r' | b'\n')) {
        event.extend_from_slice(part);
    }
    event.extend_from_slice(b"\n\n");
    event.into()
}
