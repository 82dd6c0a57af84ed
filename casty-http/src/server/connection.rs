//! Serves one connection.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::response::Response;
use casty::text::line;
use futures_util::future::BoxFuture;
use http::header::CONNECTION;
use http::{HeaderValue, Request};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::activity::{Activity, HEAD_BYTES_MAX, HEAD_TIMEOUT, Io, ObservedBody, ObservedIo, OpenRequest, Shared};
use crate::body::Body;
use crate::problem::{Applied, Kind, PROBLEM_JSON, Problem};

/// How long the server discards input before it closes a connection. A close with unread input resets the connection, and the client can
/// then lose the response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// A service whose type is erased.
pub(super) type Handler = Arc<dyn Fn(Request<Body>) -> BoxFuture<'static, Response> + Send + Sync>;

/// An extension of each request. It is cancelled when the server stops, so that a stream can end.
#[derive(Clone)]
pub(crate) struct Stopping(pub(crate) Arc<CancellationToken>);

/// Serves a socket until the connection ends.
pub(super) async fn serve(socket: TcpStream, tls: Option<TlsAcceptor>, handler: Handler, stop: CancellationToken) {
    let _ = socket.set_nodelay(true);
    let mut io: Box<dyn Io> = match tls {
        None => Box::new(socket),
        Some(tls) => match timeout(HEAD_TIMEOUT, tls.accept(socket)).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(stream) => Box::new(stream),
            Err(error) => return tracing::debug!(error = %line(&error), "a TLS handshake failed"),
        },
    };
    serve_io(&mut *io, handler, Stopping(Arc::new(stop))).await;
}

async fn serve_io(io: &mut dyn Io, handler: Handler, stopping: Stopping) {
    let activity = Activity::new();
    let has_ended = exchange(io, &activity, handler, stopping).await;
    let problem = match &*activity.lock() {
        activity if activity.is_head_too_large => {
            let detail = format!("cannot read the headers: they have more than {HEAD_BYTES_MAX} bytes; send less");
            Some(Problem::new(Kind::HeadersTooLarge, detail))
        }
        _ if has_ended => None,
        activity if activity.is_in_head() => {
            let detail =
                format!("cannot read the headers: they did not arrive within {HEAD_TIMEOUT:?}; send them again");
            Some(Problem::new(Kind::RequestTimeout, detail))
        }
        _ => None,
    };
    let may_have_input = has_ended || problem.is_some();
    let close = async {
        if let Some(problem) = problem {
            io.write_all(&last_response(problem)).await?;
        }
        io.shutdown().await?;
        if may_have_input {
            tokio::io::copy(io, &mut tokio::io::sink()).await?;
        }
        std::io::Result::Ok(())
    };
    let _ = timeout(LINGER_TIMEOUT, close).await;
}

/// Answers requests. Returns `true` when the connection has ended, and `false` at its deadline.
async fn exchange(io: &mut dyn Io, activity: &Shared, handler: Handler, stopping: Stopping) -> bool {
    let stop = &stopping.0;
    let service = service_fn(|mut request: Request<Incoming>| {
        let open = OpenRequest::new(activity.clone());
        request.extensions_mut().insert(stopping.clone());
        let response = handler(request.map(|body| Body(axum::body::Body::new(body))));
        async move {
            let mut response = response.await;
            if stop.is_cancelled() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response.map(|body| ObservedBody { body, _request: open }))
        }
    });
    let io = TokioIo::new(ObservedIo { io, activity });
    let mut connection = pin!(http1::Builder::new().header_read_timeout(None).serve_connection(io, service));
    let (mut stopped, mut stopped_at, mut timer) = (pin!(stop.cancelled()), None, pin!(sleep(HEAD_TIMEOUT)));
    // The activity changes only while the connection is polled.
    poll_fn(|cx| {
        if let Poll::Ready(ended) = connection.as_mut().poll(cx) {
            ended.unwrap_or_else(|error| tracing::debug!(error = %line(&error), "an HTTP connection failed"));
            return Poll::Ready(true);
        }
        if stopped_at.is_none() && stopped.as_mut().poll(cx).is_ready() {
            stopped_at = Some(Instant::now());
        }
        let Some(deadline) = activity.lock().deadline(stopped_at) else { return Poll::Pending };
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }
        timer.as_mut().poll(cx).map(|()| false)
    })
    .await
}

/// Returns the response to a request that hyper has not parsed.
fn last_response(problem: Problem) -> Vec<u8> {
    let (status, json) = (problem.status, problem.applied(Applied::No).to_json());
    let length = json.len();
    let head = format!(
        "HTTP/1.1 {status}\r\ncontent-type: {PROBLEM_JSON}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n"
    );
    [head.into_bytes(), json].concat()
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, DuplexStream};

    use super::*;
    use crate::body::read_json;

    const GET: &str = "GET / HTTP/1.1\r\n\r\n";

    /// Serves a connection in memory, so that the tests can use a paused clock. A POST is echoed, the body of a PUT is ignored, and
    /// a GET gets 4 KiB.
    fn connect(stop: &CancellationToken) -> DuplexStream {
        let handler: Handler = Arc::new(|request| {
            let (head, body) = request.into_parts();
            async move {
                match head.method {
                    http::Method::POST => read_json(&head.headers, body.0).await.into_response(),
                    http::Method::PUT => sleep(Duration::from_millis(1)).map(|()| Response::default()).await,
                    _ => "x".repeat(4_096).into_response(),
                }
            }
            .boxed()
        });
        let ((client, mut server), stopping) = (tokio::io::duplex(1_024), Stopping(Arc::new(stop.clone())));
        tokio::spawn(async move { serve_io(&mut server, handler, stopping).await });
        client
    }

    /// Reads until the server closes the connection. Returns the text, and the seconds that this took on the paused clock.
    async fn rest(mut client: DuplexStream) -> (String, u64) {
        let (mut text, started) = (String::new(), Instant::now());
        timeout(Duration::from_secs(1_000), client.read_to_string(&mut text)).await.unwrap().unwrap();
        (text, started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn each_wait_for_a_client_has_its_limit() {
        let post = "POST / HTTP/1.1\r\ncontent-type: application/json\r\ncontent-length: 9\r\n\r\n{";
        let put = format!("PUT / HTTP/1.1\r\ncontent-length: 1500\r\n\r\n{}", "x".repeat(1_500));
        for (sent, answer, seconds) in [
            ("", "", 10),
            (&put, "200 OK", 75),
            ("GET / HT", "#request-timeout", 10),
            (post, "#request-timeout", 10),
            (GET, "200 OK", 75),
        ] {
            let mut client = connect(&CancellationToken::new());
            client.write_all(sent.as_bytes()).await.unwrap();
            let (text, took) = rest(client).await;
            assert!(text.contains(answer) && text.is_empty() == answer.is_empty(), "{sent:?}: {text}");
            assert_eq!(took, seconds, "{sent:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_read_is_disconnected() {
        for (pause, is_complete) in [(29, true), (31, false)] {
            let stop = CancellationToken::new();
            let mut client = connect(&stop);
            client.write_all(GET.as_bytes()).await.unwrap();
            stop.cancel();
            sleep(Duration::from_secs(pause)).await;
            assert_eq!(rest(client).await.0.len() > 4_096, is_complete);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_waits_for_headers_that_have_begun_and_briefly_for_idle_connections() {
        let stop = CancellationToken::new();
        let (idle, mut slow) = (connect(&stop), connect(&stop));
        slow.write_all(&GET.as_bytes()[..5]).await.unwrap();
        stop.cancel();
        assert_eq!(rest(idle).await, (String::new(), 1));
        sleep(Duration::from_secs(5)).await;
        slow.write_all(&GET.as_bytes()[5..]).await.unwrap();
        let (text, took) = rest(slow).await;
        assert!(text.starts_with("HTTP/1.1 200 OK") && text.contains("connection: close") && took == 0, "{text}");
    }
}
