//! Lets a page of another origin read the server's own refusals (CORS). Only the service knows which pages may.

use std::time::Duration;

use axum::response::Response;
use http::header::{ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, HOST, ORIGIN, VARY};
use http::{HeaderMap, HeaderValue, Method, Request};
use tokio::time::timeout;

use super::Handler;
use crate::body::Body;

/// How long a refusal waits for the permission of the service.
const PERMISSION_WAIT: Duration = Duration::from_secs(1);

/// Returns the refusal of a request, with the permission that the service gives to its page.
///
/// The service does not see the request. It gets the question that a browser would ask before it, which has no body and no credentials.
pub(super) async fn readable_refusal(service: &Handler, request: Request<Body>, refusal: Response) -> Response {
    let (mut head, _) = request.into_parts();
    if !head.headers.contains_key(ORIGIN) {
        return refusal;
    }

    let is_preflight = head.method == Method::OPTIONS && head.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    let mut headers = HeaderMap::new();
    for name in [HOST, ORIGIN, ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_REQUEST_HEADERS] {
        if let Some(value) = head.headers.remove(&name) {
            headers.insert(name, value);
        }
    }
    if !is_preflight && let Ok(method) = HeaderValue::from_str(head.method.as_str()) {
        headers.insert(ACCESS_CONTROL_REQUEST_METHOD, method);
    }
    head.method = Method::OPTIONS;
    head.headers = headers;

    let preflight = Request::from_parts(head, Body(axum::body::Body::empty()));
    match timeout(PERMISSION_WAIT, service(preflight)).await {
        // After a refused preflight, the page would only learn that the network has failed.
        Ok(permission) if is_preflight => permission,
        Ok(permission) => with_cors_of(&permission, refusal),
        Err(_) => refusal,
    }
}

/// Lets the pages that could have read a response read the refusal that replaces it.
pub(super) fn with_cors_of(replaced: &Response, mut refusal: Response) -> Response {
    for (name, value) in replaced.headers() {
        if name == VARY || name.as_str().starts_with("access-control-") {
            refusal.headers_mut().append(name, value.clone());
        }
    }
    refusal
}
