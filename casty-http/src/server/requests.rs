//! Passes the requests of both versions of HTTP to the service, and counts them.

use std::sync::Arc;

use axum::response::Response;
use futures_util::future::BoxFuture;
use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST};
use http::{HeaderValue, Method, Request, Version};
use http_body::Body as _;
use hyper::body::Incoming;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::activity::{ObservedBody, OpenRequest, TimedBody};
use crate::api::Refusal;
use crate::body::Body;
use crate::meters::ServerMeters;
use crate::problem::{Kind, Problem};

/// The most requests over HTTP/2 that wait for their responses. With HTTP/1.1, each connection has only one.
const HTTP2_REQUESTS_MAX: usize = 4_096;

/// A service whose type is erased.
pub(super) type Handler = Arc<dyn Fn(Request<Body>) -> BoxFuture<'static, Response> + Send + Sync>;

/// An extension of each request. It is cancelled when the server stops, so that a stream can end.
#[derive(Clone)]
pub(crate) struct Stopping(pub(crate) Arc<CancellationToken>);

/// The part of a server that its connections share.
pub(super) struct Requests {
    handler: Handler,
    meters: Arc<ServerMeters>,
    http2_places: Semaphore,
    /// The limit of connections, if these requests arrive beyond it.
    exceeded: Option<usize>,
}

impl Requests {
    pub(super) fn served(handler: Handler, meters: Arc<ServerMeters>) -> Arc<Self> {
        Arc::new(Self { handler, meters, http2_places: Semaphore::new(HTTP2_REQUESTS_MAX), exceeded: None })
    }

    pub(super) fn refused(handler: Handler, meters: Arc<ServerMeters>, limit: usize) -> Arc<Self> {
        Arc::new(Self { handler, meters, http2_places: Semaphore::new(HTTP2_REQUESTS_MAX), exceeded: Some(limit) })
    }

    pub(super) async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
        open: OpenRequest,
        stopping: Stopping,
    ) -> http::Response<ObservedBody> {
        let begun = Instant::now();
        let is_http2 = request.version() == Version::HTTP_2;
        let is_head = request.method() == Method::HEAD;
        let mut request = request.map(|body| Body(axum::body::Body::new(TimedBody::new(body))));
        request.extensions_mut().insert(stopping.clone());
        let mut place = None;
        if is_http2 {
            spell_as_http1(&mut request);
            place = Some(self.http2_places.try_acquire());
        }
        // A failed probe would have the node restarted, although only its callers are too many. A router may nest the probes.
        let is_probe = matches!(request.uri().path().rsplit('/').next(), Some("livez" | "readyz"));
        let mut response = match (self.exceeded, &place) {
            (Some(limit), _) if !is_probe => refuse(&request, "connection", limit),
            (_, Some(Err(_))) if !is_probe => refuse(&request, "request", HTTP2_REQUESTS_MAX),
            _ => (self.handler)(request).await,
        };
        if is_http2 && is_head {
            drop_body(&mut response);
        } else if !is_http2 && (stopping.0.is_cancelled() || self.exceeded.is_some()) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        self.meters.answered(response.status(), begun.elapsed());
        response.map(|body| ObservedBody::new(body, open, is_http2))
    }
}

fn refuse(request: &Request<Body>, what: &str, limit: usize) -> Response {
    let detail = format!("cannot accept the {what}: the server has its limit of {limit}; try again later");
    Refusal::of(request.headers()).respond(Problem::new(Kind::Unavailable, detail))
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
