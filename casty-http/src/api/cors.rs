//! Lets the pages of listed origins call an `Api` (CORS).

use axum::response::{IntoResponse, Response};
use casty::text::label;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};

use crate::problem::{Kind, Problem};

/// The listed origins, as browsers write them. Without any, the service knows no CORS, so a layer around it can.
#[derive(Clone, Default)]
pub(super) struct Origins(Vec<String>);

impl Origins {
    pub(super) fn add(&mut self, origin: &str) {
        match spelled_by_browsers(origin) {
            Some(origin) => self.0.push(origin),
            None => {
                tracing::error!(
                    target: "casty_http::api::cors",
                    origin = %label(&origin),
                    "an origin is invalid and admits no page; write it like `https://shop.example.org`"
                )
            }
        }
    }

    /// Returns the origin of a request, if it is listed.
    pub(super) fn find(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        headers.get(ORIGIN).filter(|origin| self.0.iter().any(|listed| *origin == listed)).cloned()
    }

    /// Returns the answer to a request with which a browser asks for permission. It has no credentials.
    pub(super) fn preflight(&self, head: &Parts, methods: &[Method]) -> Option<Result<Response, Problem>> {
        if self.0.is_empty()
            || head.method != Method::OPTIONS
            || !head.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
        {
            return None;
        }
        if self.find(&head.headers).is_none() {
            let detail = "cannot serve the page: its origin is not listed; add it to `Api::allow_origins`";
            return Some(Err(Problem::new(Kind::Forbidden, detail)));
        }
        let methods = if methods.contains(&Method::DELETE) { "GET, HEAD, DELETE" } else { "GET, HEAD, POST" };
        let headers = [(ACCESS_CONTROL_ALLOW_METHODS, methods), (ACCESS_CONTROL_MAX_AGE, "600")];
        let mut response = (StatusCode::NO_CONTENT, headers).into_response();
        if let Some(names) = head.headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
            response.headers_mut().insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
        }
        Some(Ok(response))
    }

    /// Lets the page read a response. `origin` is the result of [`find`](Self::find).
    pub(super) fn permit(&self, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
        if !self.0.is_empty() {
            headers.append(VARY, HeaderValue::from_static("origin"));
        }
        if let Some(origin) = origin {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("retry-after, www-authenticate"));
        }
    }
}

/// Returns an origin in lower case, without a slash at its end and without the usual port of its scheme.
fn spelled_by_browsers(origin: &str) -> Option<String> {
    let uri: Uri = origin.trim().to_ascii_lowercase().parse().ok()?;
    let scheme = uri.scheme_str()?;
    let host = uri.host().filter(|host| !host.contains('*') && uri.path() == "/" && uri.query().is_none())?;
    Some(match (scheme, uri.port_u16()) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => format!("{scheme}://{host}"),
        (_, Some(port)) => format!("{scheme}://{host}:{port}"),
    })
}
