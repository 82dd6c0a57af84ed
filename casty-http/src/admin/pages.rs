//! The routes outside of the JSON interface: probes, metrics, and the files of the console.

use axum::extract::OriginalUri;
use axum::response::{IntoResponse, Redirect, Response};
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;

/// The page loads only its own files, and no other page may frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(super) fn probe(passes: bool, otherwise: &str) -> Response {
    let (status, text) = if passes { (StatusCode::OK, "ok") } else { (StatusCode::SERVICE_UNAVAILABLE, otherwise) };
    (status, [(CACHE_CONTROL, "no-store")], format!("{text}\n")).into_response()
}

pub(super) fn file(content_type: &'static str, text: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (CACHE_CONTROL, "no-cache"),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, text).into_response()
}

/// Redirects `/admin` to `/admin/` in a router that nests the service, because the page has relative links.
pub(super) fn add_slash(head: &Parts) -> Option<Response> {
    let OriginalUri(uri) = head.extensions.get()?;
    let last = uri.path().rsplit('/').next().filter(|last| !last.is_empty())?;
    Some(Redirect::temporary(&format!("./{last}/")).into_response())
}
