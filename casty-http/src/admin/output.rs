//! A response whose body is sent while it is made.

use std::convert::Infallible;
use std::io::{self, BufWriter, Write};

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use casty::text::line;
use futures_util::{Stream, StreamExt, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::spawn_blocking;

use crate::body::JSON_LINES;
use crate::problem::Problem;
use crate::server::Stopping;

/// The size of the parts of a body. At most four wait for the client.
const OUTPUT_PART_BYTES: usize = 64 << 10;

/// Passes bytes to the client. It blocks while the client is behind, and fails when the client has gone.
pub(super) struct Output(mpsc::Sender<Bytes>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(OUTPUT_PART_BYTES)];
        self.0.blocking_send(Bytes::copy_from_slice(part)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns a response with the JSON lines that `write` writes. The last one has its result, as `end` or `error`.
pub(super) fn lines(
    head: &Parts,
    permit: Option<OwnedSemaphorePermit>,
    write: impl FnOnce(&mut dyn Write) -> Result<Value, Problem> + Send + 'static,
) -> Response {
    streamed(head, JSON_LINES, move |out| {
        let _permit = permit;
        let last = last_line(write(out));
        writeln!(out, "{last}")
    })
}

/// Returns the JSON line that ends an answer.
pub(super) fn last_line(result: Result<Value, Problem>) -> Value {
    match result {
        Ok(end) => json!({ "end": end }),
        Err(problem) => json!({ "error": { "status": problem.status.as_u16(), "detail": problem.detail } }),
    }
}

/// Returns a response with all that `write` writes. Its body is cut off if the server stops, so its last bytes must show that it is complete.
pub(super) fn streamed(
    head: &Parts,
    content_type: &'static str,
    write: impl FnOnce(&mut BufWriter<Output>) -> io::Result<()> + Send + 'static,
) -> Response {
    let (sender, mut parts) = mpsc::channel(4);
    spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(OUTPUT_PART_BYTES, Output(sender));
        if let Err(error) = write(&mut out).and_then(|()| out.flush()) {
            tracing::warn!(
                target: "casty_http::admin::output",
                error = %line(&error),
                "cannot finish an answer to an operator"
            );
        }
    });
    of_parts(head, content_type, stream::poll_fn(move |cx| parts.poll_recv(cx)))
}

/// Returns a response with the parts of a stream. Its body is cut off if the server stops.
pub(super) fn of_parts(
    head: &Parts,
    content_type: &'static str,
    parts: impl Stream<Item = Bytes> + Send + 'static,
) -> Response {
    let stopping = head.extensions.get::<Stopping>().cloned();
    let stopped = async move {
        match stopping {
            Some(Stopping(token)) => token.cancelled().await,
            None => std::future::pending().await,
        }
    };
    let parts = parts.take_until(stopped).map(Ok::<_, Infallible>);
    let headers = [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    (headers, axum::body::Body::from_stream(parts)).into_response()
}
