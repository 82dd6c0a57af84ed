//! The span of a request, by OpenTelemetry's conventions for HTTP servers. It leaves out the path, whose id can be personal.

use std::cell::LazyCell;

use casty::text::label;
use http::{Method, StatusCode};
use tracing::Span;
use tracing::field::Empty;

use super::route::Route;

/// Callers could invent any number of other methods, and so of names for spans.
const KNOWN_METHODS: [&str; 9] = ["GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"];

pub(super) fn of_request(method: &Method, route: Option<&Route>) -> Span {
    let known_method = || KNOWN_METHODS.into_iter().find(|known| method == *known);
    // A disabled span formats nothing.
    let template = LazyCell::new(|| route.map(Route::template));
    let name = || match &*template {
        Some(template) => format!("{method} {template}"),
        None => known_method().unwrap_or("HTTP").to_owned(),
    };
    tracing::info_span!(
        target: "casty_http::api",
        "request",
        otel.kind = "server",
        method = %label(&method),
        entity_type = route.map(|route| display(label(&route.entity_type))),
        message_type = route.and_then(|route| route.message_type),
        status = Empty,
        otel.name = %name(),
        otel.status_code = Empty,
        http.request.method = known_method().unwrap_or("_OTHER"),
        http.route = template.as_ref().map(display),
        http.response.status_code = Empty,
        "error.type" = Empty,
    )
}

pub(super) fn record_status(span: &Span, status: StatusCode) {
    span.record("status", status.as_u16());
    // An unsigned number would be exported as a text.
    span.record("http.response.status_code", i64::from(status.as_u16()));

    // A 4xx is the failure of the caller.
    if status.is_server_error() {
        span.record("otel.status_code", "error");
        span.record("error.type", status.as_str());
    }
}
