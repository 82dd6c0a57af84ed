//! Serves one connection.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use casty::BoxError;
use casty::text::line;
use futures_util::FutureExt;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::Stopping;
use super::activity::{CutOff, HEAD_BYTES_MAX, HEAD_TIMEOUT, Io, ObservedIo, OpenRequest, Shared};
use super::requests::Requests;
use super::streams::Executor;
use crate::problem::{Applied, Kind, PROBLEM_JSON, Problem};

/// How long the server discards input before it closes a connection. A close with unread input resets the connection, and the client can
/// then lose the response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// The most bytes that a connection buffers of its requests, in each version of HTTP.
const READ_BUFFER_BYTES_MAX: u32 = 128 << 10;

/// The most requests and streams on one connection with HTTP/2. Clients queue further ones.
const HTTP2_STREAMS_MAX: u32 = 256;

/// When the system begins to probe a silent connection. A WebSocket may have no traffic that would show that its client is gone.
const PROBES: TcpKeepalive = TcpKeepalive::new().with_time(Duration::from_secs(60));

/// The most unsent bytes in a socket. Linux would queue megabytes, and report no progress while a slow client reads them.
#[cfg(target_os = "linux")]
const UNSENT_BYTES: u32 = 16 << 10;

/// Serves a socket until the connection ends.
pub(super) async fn serve(
    socket: TcpStream,
    tls: Option<TlsAcceptor>,
    activity: Shared,
    requests: Arc<Requests>,
    stop: CancellationToken,
) {
    let _ = socket.set_nodelay(true);
    let _ = SockRef::from(&socket).set_tcp_keepalive(&PROBES);
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES);
    let io: Box<dyn Io> = match tls {
        None => Box::new(socket),
        Some(tls) => match timeout(HEAD_TIMEOUT, tls.accept(socket)).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(stream) => Box::new(stream),
            Err(error) => {
                return tracing::debug!(
                    target: "casty_http::server::connection",
                    error = %line(&error),
                    "a TLS handshake failed"
                );
            }
        },
    };
    serve_io(io, activity, requests, Stopping(Arc::new(stop))).await;
}

async fn serve_io(io: Box<dyn Io>, activity: Shared, requests: Arc<Requests>, stopping: Stopping) {
    let _cut_off = CutOff(activity.clone());
    let (lent, mut returned) = ObservedIo::lend(io, activity.clone());
    let mut io = None;
    let connection = async {
        let ended = exchange(lent, &activity, &requests, &stopping).await;
        // After an upgrade, the connection counts for as long as its route has it.
        io = (&mut returned).await.ok();
        ended
    };
    let has_ended = until_deadline(connection, &activity, &stopping.0).await;
    let Some(mut io) = io.or_else(|| returned.try_recv().ok()) else { return };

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
            tokio::io::copy(&mut io, &mut tokio::io::sink()).await?;
        }
        std::io::Result::Ok(())
    };
    let _ = timeout(LINGER_TIMEOUT, close).await;
}

/// Answers requests until the connection ends.
async fn exchange(
    mut io: ObservedIo,
    activity: &Shared,
    requests: &Arc<Requests>,
    stopping: &Stopping,
) -> Result<(), BoxError> {
    let service = service_fn(|request| {
        requests.clone().answer(request, OpenRequest::new(activity.clone()), stopping.clone()).map(Ok::<_, Infallible>)
    });
    // A client begins HTTP/2 with the same bytes, whether it has agreed on it in TLS or knows the server.
    if !io.begins_http2().await? {
        let mut builder = http1::Builder::new();
        builder.header_read_timeout(None).max_buf_size(READ_BUFFER_BYTES_MAX as usize);
        return Ok(builder.serve_connection(TokioIo::new(io), service).with_upgrades().await?);
    }
    let mut builder = http2::Builder::new(Executor);
    builder
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX as u32)
        .initial_connection_window_size(READ_BUFFER_BYTES_MAX)
        .initial_stream_window_size(READ_BUFFER_BYTES_MAX);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(io), service));
    tokio::select! {
        ended = &mut connection => return Ok(ended?),
        () = stopping.0.cancelled() => connection.as_mut().graceful_shutdown(),
    }
    Ok(connection.await?)
}

/// Runs a connection. Returns `true` when it has ended, and `false` at its deadline.
async fn until_deadline(
    connection: impl Future<Output = Result<(), BoxError>>,
    activity: &Shared,
    stop: &CancellationToken,
) -> bool {
    let mut connection = pin!(connection);
    let mut stopped = pin!(stop.cancelled());
    let mut stopped_at = None;
    let mut timer = pin!(sleep(HEAD_TIMEOUT));
    poll_fn(|cx| {
        if let Poll::Ready(ended) = connection.as_mut().poll(cx) {
            ended.unwrap_or_else(|error| {
                tracing::debug!(
                    target: "casty_http::server::connection",
                    error = %line(&error),
                    "an HTTP connection failed"
                )
            });
            return Poll::Ready(true);
        }
        if stopped_at.is_none() && stopped.as_mut().poll(cx).is_ready() {
            stopped_at = Some(Instant::now());
        }
        let Some(deadline) = activity.lock().deadline(stopped_at, cx.waker()) else { return Poll::Pending };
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
    use axum::body::Body;
    use axum::response::{IntoResponse, Response};
    use futures_util::stream;
    use http_body_util::BodyExt;
    use hyper::client::conn::http2::SendRequest;
    use hyper_util::rt::TokioExecutor;
    use tokio::io::{AsyncReadExt, DuplexStream};
    use tokio::task::JoinHandle;

    use super::*;
    use crate::body::{Budget, read_json};
    use crate::meters::ServerMeters;
    use crate::server::Handler;
    use crate::server::activity::Activity;

    const GET: &str = "GET / HTTP/1.1\r\n\r\n";

    /// Serves a connection in memory, so that the tests can use a paused clock. A POST is echoed, the body of a PUT is ignored,
    /// that of a PATCH is read without a limit, a DELETE gets 200 kB, `/events` has no end, and another GET gets 4 KiB.
    fn connect(stop: &CancellationToken) -> DuplexStream {
        let handler: Handler = Arc::new(|request| {
            let (head, body) = request.into_parts();
            async move {
                match head.method {
                    http::Method::POST => read_json(&head.headers, body.0, &Budget::default()).await.into_response(),
                    http::Method::PUT => sleep(Duration::from_millis(1)).map(|()| Response::default()).await,
                    http::Method::PATCH => format!("{:?}", body.0.collect().await.map(drop)).into_response(),
                    http::Method::DELETE => "x".repeat(200_000).into_response(),
                    _ if head.uri.path() == "/events" => {
                        let events = stream::repeat(Ok::<_, Infallible>("x".repeat(4_096)));
                        ([("content-type", "text/event-stream")], Body::from_stream(events)).into_response()
                    }
                    _ => "x".repeat(4_096).into_response(),
                }
            }
            .boxed()
        });
        let ((client, server), stopping) = (tokio::io::duplex(1_024), Stopping(Arc::new(stop.clone())));
        let requests = Requests::served(handler, Arc::new(ServerMeters::new(0, None)), 1);
        tokio::spawn(serve_io(Box::new(server), Activity::new(), requests, stopping));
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
            ("PATCH / HTTP/1.1\r\ncontent-length: 9\r\n\r\n{", "has sent nothing", 30),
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

    /// Connects with HTTP/2. The task ends with the connection.
    async fn connect_http2(stop: &CancellationToken) -> (SendRequest<String>, JoinHandle<hyper::Result<()>>) {
        let mut builder = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
        builder.initial_stream_window_size(32 << 10);
        let (client, connection) = builder.handshake(TokioIo::new(connect(stop))).await.unwrap();
        (client, tokio::spawn(connection))
    }

    #[tokio::test(start_paused = true)]
    async fn http2_closes_an_idle_connection() {
        let (mut client, connection) = connect_http2(&CancellationToken::new()).await;
        let started = Instant::now();
        let request = http::Request::get("http://localhost/").body(String::new()).unwrap();
        let _response = client.send_request(request).await.unwrap();
        let _ = timeout(Duration::from_secs(1_000), connection).await.unwrap();
        assert_eq!(started.elapsed().as_secs(), 75);
    }

    #[tokio::test(start_paused = true)]
    async fn http2_resets_a_response_that_is_not_read_and_keeps_a_slow_one() {
        let (mut client, _connection) = connect_http2(&CancellationToken::new()).await;
        let request = || http::Request::delete("http://localhost/").body(String::new()).unwrap();
        let unread = client.send_request(request()).await.unwrap().into_body();
        let mut slow = client.send_request(request()).await.unwrap().into_body();
        let mut bytes = 0;
        while let Some(frame) = slow.frame().await {
            let length = frame.unwrap().into_data().unwrap().len();
            bytes += length;
            sleep(Duration::from_secs(length as u64) / 2_000).await;
        }
        assert_eq!(bytes, 200_000);
        assert!(unread.collect().await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_does_not_wait_for_an_unread_stream_but_for_a_response_beside_it() {
        for has_response in [false, true] {
            let stop = CancellationToken::new();
            let (mut client, connection) = connect_http2(&stop).await;
            let mut send = async |method| {
                let request = http::Request::builder().method(method).uri("http://localhost/events");
                client.send_request(request.body(String::new()).unwrap()).await.unwrap()
            };
            let _unread = send("GET").await;
            let response = if has_response { Some(send("DELETE").await) } else { None };

            stop.cancel();
            if let Some(response) = response {
                sleep(Duration::from_secs(10)).await;
                assert_eq!(response.collect().await.unwrap().to_bytes().len(), 200_000);
            }
            assert!(timeout(Duration::from_secs(3), connection).await.is_ok(), "the server waits for the stream");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_waits_for_events_that_do_not_answer_a_get() {
        let stop = CancellationToken::new();
        let (mut client, connection) = connect_http2(&stop).await;
        let request = http::Request::options("http://localhost/events").body(String::new()).unwrap();
        let _answer = client.send_request(request).await.unwrap();

        stop.cancel();
        assert!(timeout(Duration::from_secs(10), connection).await.is_err(), "the server has cut the answer off");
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
