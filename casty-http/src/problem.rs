//! Errors as problem details (RFC 9457).

use axum::response::{IntoResponse, Response};
use http::header::{ALLOW, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::body::json_response;
use crate::tokens::bearer;

/// The media type of a problem.
pub(crate) const PROBLEM_JSON: &str = "application/problem+json";

/// The page that has a heading for each kind of problem. Clients compare the links, so they must not change.
const MANUAL: &str = "https://docs.rs/casty-http/latest/casty_http/manual/index.html";

/// The kind of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    BadRequest,
    Unauthorized,
    Forbidden,
    NotFound,
    MethodNotAllowed,
    RequestTimeout,
    Refused,
    TooLarge,
    UnsupportedMediaType,
    HandlerError,
    KeyReused,
    InvalidCall,
    HeadersTooLarge,
    Failed,
    Unavailable,
    UnknownOutcome,
}

impl Kind {
    /// Returns the status, the heading in the manual, and the title.
    const fn describe(self) -> (StatusCode, &'static str, &'static str) {
        use StatusCode as S;
        match self {
            Self::BadRequest => (S::BAD_REQUEST, "bad-request", "The request is invalid"),
            Self::Unauthorized => (S::UNAUTHORIZED, "unauthorized", "The caller is unknown"),
            Self::Forbidden => (S::FORBIDDEN, "forbidden", "The caller may not do this"),
            Self::NotFound => (S::NOT_FOUND, "not-found", "Nothing was found"),
            Self::MethodNotAllowed => (S::METHOD_NOT_ALLOWED, "method-not-allowed", "The path has no such method"),
            Self::RequestTimeout => (S::REQUEST_TIMEOUT, "request-timeout", "The request arrived too slowly"),
            Self::Refused => (S::CONFLICT, "refused", "The request was refused"),
            Self::TooLarge => (S::PAYLOAD_TOO_LARGE, "too-large", "The request is too large"),
            Self::UnsupportedMediaType => (S::UNSUPPORTED_MEDIA_TYPE, "unsupported-media-type", "The body is not JSON"),
            Self::HandlerError => (S::UNPROCESSABLE_ENTITY, "handler-error", "The handler returned an error"),
            Self::KeyReused => (S::UNPROCESSABLE_ENTITY, "key-reused", "The key belongs to another request"),
            Self::InvalidCall => (S::UNPROCESSABLE_ENTITY, "invalid-call", "The call can never succeed"),
            Self::HeadersTooLarge => {
                (S::REQUEST_HEADER_FIELDS_TOO_LARGE, "headers-too-large", "The headers are too large")
            }
            Self::Failed => (S::INTERNAL_SERVER_ERROR, "failed", "The request failed"),
            Self::Unavailable => (S::SERVICE_UNAVAILABLE, "unavailable", "The service is unavailable"),
            Self::UnknownOutcome => (S::GATEWAY_TIMEOUT, "unknown-outcome", "The outcome is unknown"),
        }
    }
}

/// Whether an entity has applied a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Applied {
    Yes,
    No,
    Unknown,
}

/// A limit that has turned a caller away, with its value. It is an extension of the response, from which the status learns of it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Limit {
    #[error("{0} connections")]
    Connections(usize),
    #[error("{0} connections with streams or sockets")]
    StreamConnections(usize),
    #[error("{0} open requests with HTTP/2")]
    Requests(usize),
    #[error("{0} streams")]
    Streams(usize),
}

impl Limit {
    pub(crate) fn remedy(self) -> &'static str {
        match self {
            Self::Connections(_) | Self::StreamConnections(_) => "Raise `http.connections_max`, or add nodes.",
            Self::Requests(_) => "Find the calls that are slow, or add nodes.",
            Self::Streams(_) => "Raise `Api::streams_max`, or add nodes.",
        }
    }
}

/// An error that is sent to the caller.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) kind: Kind,
    pub(crate) status: StatusCode,
    /// "cannot X: cause; do Y".
    pub(crate) detail: String,
    pub(crate) applied: Option<Applied>,
    /// The `Err` of a handler.
    pub(crate) error: Option<Box<RawValue>>,
    /// The name and the value of a header that says how to correct the request.
    pub(crate) header: Option<(&'static str, &'static str)>,
    pub(crate) limit: Option<Limit>,
}

impl Problem {
    pub(crate) fn new(kind: Kind, detail: impl Into<String>) -> Self {
        let status = kind.describe().0;
        Self { kind, status, detail: detail.into(), applied: None, error: None, header: None, limit: None }
    }

    pub(crate) fn at_limit(action: &str, limit: Limit) -> Self {
        let detail = format!("cannot {action}: the server has its limit of {limit}; try again later");
        Self { limit: Some(limit), ..Self::new(Kind::Unavailable, detail) }
    }

    pub(crate) fn with_header(self, name: &'static str, value: &'static str) -> Self {
        Self { header: Some((name, value)), ..self }
    }

    /// Says why the bearer token of a request is refused (RFC 6750). A request without a token gets no such code.
    pub(crate) fn with_challenge(self, request: &HeaderMap) -> Self {
        let challenge = match self.kind {
            Kind::Unauthorized => r#"Bearer error="invalid_token""#,
            Kind::Forbidden => r#"Bearer error="insufficient_scope""#,
            _ => return self,
        };
        if bearer(request).is_some() { self.with_header("www-authenticate", challenge) } else { self }
    }

    /// Returns the response with the methods of its path in the header `Allow`. Each path with GET also has HEAD.
    pub(crate) fn allowing(self, methods: &[Method]) -> Response {
        let names: Vec<_> =
            methods.iter().map(|method| if method == Method::GET { "GET, HEAD" } else { method.as_str() }).collect();
        ([(ALLOW, names.join(", "))], self).into_response()
    }

    pub(crate) fn applied(self, applied: Applied) -> Self {
        Self { applied: Some(applied), ..self }
    }

    /// Marks a problem that does not say whether its request was applied as not applied. A 503 says nothing about earlier attempts with the
    /// same key, so their outcome stays unknown.
    pub(crate) fn or_not_applied(self, has_key: bool) -> Self {
        let is_unknown = has_key && self.kind == Kind::Unavailable;
        let applied = self.applied.unwrap_or(if is_unknown { Applied::Unknown } else { Applied::No });
        self.applied(applied)
    }

    pub(crate) fn to_json(&self) -> Vec<u8> {
        #[derive(Serialize)]
        struct Members<'a> {
            r#type: String,
            title: &'a str,
            status: u16,
            detail: &'a str,
            #[serde(skip_serializing_if = "Option::is_none")]
            applied: Option<Applied>,
            #[serde(skip_serializing_if = "Option::is_none")]
            error: Option<&'a RawValue>,
        }
        let (Self { detail, applied, .. }, (_, name, title)) = (self, self.kind.describe());
        let (r#type, status, error) = (format!("{MANUAL}#{name}"), self.status.as_u16(), self.error.as_deref());
        serde_json::to_vec(&Members { r#type, title, status, detail, applied: *applied, error }).unwrap_or_default()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = json_response(self.status, self.to_json());
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
        match self.kind {
            Kind::Unauthorized => headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")),
            Kind::Unavailable => headers.insert(RETRY_AFTER, HeaderValue::from_static("1")),
            _ => None,
        };
        if let Some((name, value)) = self.header {
            headers.insert(name, HeaderValue::from_static(value));
        }
        response
    }
}
