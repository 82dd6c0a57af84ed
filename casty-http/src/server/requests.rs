//! Passes the requests of both versions of HTTP to the service, and counts them.

use std::sync::Arc;

use axum::response::Response;
use futures_util::FutureExt;
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST};
use http::{HeaderValue, Method, Request, StatusCode, Version};
use http_body::Body as _;
use hyper::body::Incoming;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::activity::{ObservedBody, OpenRequest, TimedBody};
use super::refusals::{readable_refusal, with_cors_of};
use super::{Handler, Stopping};
use crate::api::{EVENT_STREAM, Refusal};
use crate::body::Body;
use crate::meters::ServerMeters;
use crate::problem::{Applied, Limit, Problem};

/// The most requests over HTTP/2 that wait for their responses. With HTTP/1.1, each connection has only one.
const HTTP2_REQUESTS_MAX: usize = 4_096;

/// One in this many connections is kept free of streams and sockets, so that ordinary requests still pass.
const RESERVED_SHARE: usize = 8;

/// The part of a server that its connections share.
pub(super) struct Requests {
    handler: Handler,
    meters: Arc<ServerMeters>,
    http2_places: Semaphore,
    /// The places of the connections that have a stream or a socket.
    stream_places: Arc<Semaphore>,
    streams_max: usize,
    /// The limit of connections, if these requests arrive beyond it.
    exceeded: Option<usize>,
}

impl Requests {
    pub(super) fn served(handler: Handler, meters: Arc<ServerMeters>, connections_max: usize) -> Arc<Self> {
        Self::new(handler, meters, connections_max - connections_max / RESERVED_SHARE, None)
    }

    pub(super) fn refused(handler: Handler, meters: Arc<ServerMeters>, limit: usize) -> Arc<Self> {
        Self::new(handler, meters, 0, Some(limit))
    }

    fn new(handler: Handler, meters: Arc<ServerMeters>, streams_max: usize, exceeded: Option<usize>) -> Arc<Self> {
        let http2_places = Semaphore::new(HTTP2_REQUESTS_MAX);
        let stream_places = Arc::new(Semaphore::new(streams_max.min(Semaphore::MAX_PERMITS)));
        Arc::new(Self { handler, meters, http2_places, stream_places, streams_max, exceeded })
    }

    pub(super) async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
        mut open: OpenRequest,
        stopping: Stopping,
    ) -> http::Response<ObservedBody> {
        let begun = Instant::now();
        let is_http2 = request.version() == Version::HTTP_2;
        let method = request.method().clone();
        let refusal = Refusal::of(request.headers());
        let mut request = request.map(|body| Body(axum::body::Body::new(TimedBody::new(body))));
        request.extensions_mut().insert(stopping.clone());
        let mut place = None;
        if is_http2 {
            spell_as_http1(&mut request);
            place = Some(self.http2_places.try_acquire());
        }
        // A failed probe would have the node restarted, although only its callers are too many. A router may nest the probes.
        let is_probe = matches!(request.uri().path().rsplit('/').next(), Some("livez" | "readyz"));
        let problem = match (self.exceeded, &place) {
            _ if is_probe => None,
            (Some(limit), _) => Some(Problem::at_limit("accept the connection", Limit::Connections(limit))),
            (_, Some(Err(_))) => Some(Problem::at_limit("accept the request", Limit::Requests(HTTP2_REQUESTS_MAX))),
            _ => None,
        };
        let mut response = match problem {
            Some(problem) => readable_refusal(&self.handler, request, refusal.respond(problem)).boxed().await,
            None => (self.handler)(request).await,
        };

        let mut length = Length::of(&method, &response);
        if length != Length::Ordinary && !open.take_stream_place(&self.stream_places) {
            let mut problem = Problem::at_limit("open the stream", Limit::StreamConnections(self.streams_max));
            if length == Length::Answer {
                // The route has already run.
                problem = problem.applied(Applied::Unknown);
            }
            response = with_cors_of(&response, refusal.respond(problem));
            length = Length::Ordinary;
        }
        if length == Length::Stream {
            open.stream();
        }
        if length == Length::Socket {
            open.upgrade();
        } else if is_http2 && method == Method::HEAD {
            drop_body(&mut response);
        } else if !is_http2 && (stopping.0.is_cancelled() || self.exceeded.is_some()) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }

        self.meters.answered(&response, begun.elapsed());
        let response = response.map(|body| ObservedBody::new(body, open, is_http2));
        if length == Length::Stream { response.map(|body| body.until(stopping)) } else { response }
    }
}

/// How long a response keeps its connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Length {
    Ordinary,
    /// Events without an end. A stop ends them, because their client connects again.
    Stream,
    /// Events that answer a POST or the like. Their client would not ask again, so a stop waits for them.
    Answer,
    /// The route takes the connection over.
    Socket,
}

impl Length {
    fn of(method: &Method, response: &Response) -> Self {
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return Self::Socket;
        }
        let content_type = response.headers().get(CONTENT_TYPE);
        let has_events = content_type.is_some_and(|value| value.as_bytes().starts_with(EVENT_STREAM.as_bytes()));
        let is_endless = has_events && response.body().size_hint().exact().is_none();
        match *method {
            _ if !is_endless => Self::Ordinary,
            Method::HEAD => Self::Ordinary,
            Method::GET => Self::Stream,
            _ => Self::Answer,
        }
    }
}

/// Gives a request one header `Host` and one header `Cookie`, as services expect them (RFC 9113, 8.2.3 and 8.3.1).
fn spell_as_http1(request: &mut Request<Body>) {
    if let Some(host) = request.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok()) {
        request.headers_mut().insert(HOST, host);
    }
    let cookies: Vec<_> = request.headers().get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        request.headers_mut().insert(COOKIE, joined);
    }
}

/// Turns the response to a GET into that to a HEAD. hyper does so only for HTTP/1.1.
fn drop_body(response: &mut Response) {
    if let Some(length) = std::mem::take(response.body_mut()).size_hint().exact() {
        response.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
    }
}
