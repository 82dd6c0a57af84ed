//! Bodies: their public type, and JSON in requests and responses.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::response::Response;
use bytes::Bytes;
use casty::BoxError;
use casty::text::line;
use http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderMap, HeaderValue, StatusCode};
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::problem::{Kind, Problem};

/// The largest body of a request, in bytes.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The largest body with lines of an import, in bytes.
pub(crate) const IMPORT_BYTES_MAX: usize = 30 << 20;

/// The largest body with a list of ids, in bytes. A million UUIDs fit.
pub(crate) const IDS_BYTES_MAX: usize = 60 << 20;

/// The content type of JSON lines.
pub(crate) const JSON_LINES: &str = "application/x-ndjson";

/// The most bytes that the unfinished bodies of a service have together, beyond their own shares.
const BODIES_BYTES_MAX: usize = 64 << 20;

/// The bytes of a body that do not count for that limit, so that usual calls pass while large ones wait.
const BODY_SHARE_BYTES: usize = 16 << 10;

/// How long a client may take to send a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Some editors and shells of Windows put this before UTF-8.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The body of a response of [`Api`](crate::Api), or of a request that [`Server`](crate::Server) passes on.
#[derive(Debug, Default)]
pub struct Body(pub(crate) axum::body::Body);

impl HttpBody for Body {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Pin::new(&mut self.0).poll_frame(cx).map_err(axum::Error::into_inner)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

/// The memory for the unfinished bodies of a service. Each permit is a byte.
#[derive(Clone)]
pub(crate) struct Budget(Arc<Semaphore>);

impl Default for Budget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BODIES_BYTES_MAX)))
    }
}

impl Budget {
    /// Lets a body grow to this size. `taken` has its earlier permits.
    fn grow<'a>(&'a self, taken: &mut Vec<SemaphorePermit<'a>>, from: usize, to: usize) -> Result<(), Problem> {
        let more = to.saturating_sub(from.max(BODY_SHARE_BYTES));
        if more > 0 {
            let permit = u32::try_from(more).ok().and_then(|more| self.0.try_acquire_many(more).ok());
            let detail = "cannot read the body: too many large bodies arrive at the same time; try again later";
            taken.push(permit.ok_or_else(|| Problem::new(Kind::Unavailable, detail))?);
        }
        Ok(())
    }
}

/// Reads a body that is declared as JSON, within the limits of size and time.
///
/// An empty body needs the content type too, because browsers let any page post other types to any server.
pub(crate) async fn read_json(
    headers: &HeaderMap,
    body: axum::body::Body,
    budget: &Budget,
) -> Result<Vec<u8>, Problem> {
    if !is_json(headers) {
        let detail = "cannot read the body: it is not declared as JSON; send `Content-Type: application/json`";
        return Err(Problem::new(Kind::UnsupportedMediaType, detail));
    }
    read(headers, body, budget, BODY_BYTES_MAX).await
}

/// Reads a body that is declared as JSON lines.
pub(crate) async fn read_lines(
    headers: &HeaderMap,
    body: axum::body::Body,
    budget: &Budget,
    bytes_max: usize,
) -> Result<Vec<u8>, Problem> {
    let declared = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    if !declared.is_some_and(|declared| declared.trim().eq_ignore_ascii_case(JSON_LINES)) {
        let detail =
            format!("cannot read the body: it is not declared as JSON lines; send `Content-Type: {JSON_LINES}`");
        return Err(Problem::new(Kind::UnsupportedMediaType, detail));
    }
    read(headers, body, budget, bytes_max).await
}

async fn read(
    headers: &HeaderMap,
    mut body: axum::body::Body,
    budget: &Budget,
    bytes_max: usize,
) -> Result<Vec<u8>, Problem> {
    let is_plain = |coding: &HeaderValue| coding.is_empty() || coding.as_bytes().eq_ignore_ascii_case(b"identity");
    if !headers.get_all(CONTENT_ENCODING).iter().all(is_plain) {
        let detail = "cannot read the body: it is compressed; send it without `Content-Encoding`";
        return Err(Problem::new(Kind::UnsupportedMediaType, detail).with_header("accept-encoding", "identity"));
    }
    let read = async {
        let mut json = Vec::new();
        let mut taken = Vec::new();
        // The size hint has the rest of a declared length, so a large body is refused before it is sent.
        while (json.len() as u64).saturating_add(body.size_hint().lower()) <= bytes_max as u64 {
            let Some(frame) = body.frame().await else { return Ok(json) };
            let frame = frame.map_err(|error| invalid("the body", error, "send it again"))?;
            let data: &[u8] = frame.data_ref().map_or(&[], |data| data);
            let before = json.capacity();
            let needed = json.len() + data.len();
            if needed > before {
                // A large body would exceed the budget by doubling its buffer.
                json.reserve_exact(needed.max(bytes_max.min(2 * before)) - json.len());
            }
            budget.grow(&mut taken, before, json.capacity())?;
            json.extend_from_slice(data);
        }
        let detail = format!("cannot read the body: it has more than {bytes_max} bytes; send less");
        Err(Problem::new(Kind::TooLarge, detail))
    };
    let mut json = tokio::time::timeout(BODY_TIMEOUT, read).await.map_err(|_| {
        let detail = format!("cannot read the body: it did not arrive within {BODY_TIMEOUT:?}; send it again");
        Problem::new(Kind::RequestTimeout, detail)
    })??;
    // JSON begins with an ASCII character, which has a zero byte in these encodings.
    if matches!(json[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..]) {
        let detail = "cannot read the body: it is in UTF-16 or UTF-32; send it in UTF-8";
        return Err(Problem::new(Kind::UnsupportedMediaType, detail));
    }
    if json.starts_with(BYTE_ORDER_MARK) {
        json.drain(..BYTE_ORDER_MARK.len());
    }
    Ok(json)
}

fn is_json(headers: &HeaderMap) -> bool {
    let media_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    media_type.is_some_and(|media_type| media_type.trim().eq_ignore_ascii_case("application/json"))
}

/// Parses a body. The problem names the path of the wrong value.
pub(crate) fn parse_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, Problem> {
    let mut reader = serde_json::Deserializer::from_slice(json);
    let value =
        serde_path_to_error::deserialize(&mut reader).map_err(|error| invalid("the body", error, "correct it"))?;
    reader.end().map_err(|error| invalid("the body", error, "send one JSON value"))?;
    Ok(value)
}

/// Parses a query string. The problem names the wrong parameter.
pub(crate) fn parse_query<T: DeserializeOwned>(query: &str) -> Result<T, Problem> {
    // The parser would replace such bytes.
    if percent_decode_str(query).decode_utf8().is_err() {
        return Err(invalid("the query", "it is not UTF-8", "percent-encode its UTF-8 bytes"));
    }
    serde_path_to_error::deserialize(serde_html_form::Deserializer::from_bytes(query.as_bytes()))
        .map_err(|error| invalid("the query", error, "correct it"))
}

/// Returns the problem for a part of a request that cannot be read.
pub(crate) fn invalid(part: &str, cause: impl Display, remedy: &str) -> Problem {
    Problem::new(Kind::BadRequest, format!("cannot read {part}: {}; {remedy}", line(&cause)))
}

/// Returns a response with JSON, which no cache stores.
pub(crate) fn json_response(status: StatusCode, json: impl Into<Bytes>) -> Response {
    let mut response = Response::new(json.into().into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, StreamExt, stream};

    use super::*;

    #[tokio::test]
    async fn unfinished_bodies_share_a_budget_that_small_ones_do_not_need() {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        let budget = Budget(Arc::new(Semaphore::new(100_000 - BODY_SHARE_BYTES)));
        let whole = async |bytes| read_json(&headers, vec![b' '; bytes].into(), &budget).await.map(|json| json.len());
        let begun = stream::iter([Ok::<_, BoxError>(vec![b' '; 100_000])]).chain(stream::pending());
        let mut unfinished = read_json(&headers, axum::body::Body::from_stream(begun), &budget).boxed();
        assert!((&mut unfinished).now_or_never().is_none());
        assert_eq!(whole(BODY_SHARE_BYTES).await.unwrap(), BODY_SHARE_BYTES);
        assert_eq!(whole(50_000).await.unwrap_err().kind, Kind::Unavailable);
        drop(unfinished);
        assert_eq!(whole(50_000).await.unwrap(), 50_000);
    }
}
