//! WebSockets and streams of the program's own routes: their limits, and their end.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use axum::{Extension, Router};
use casty::monitor::{FindingKind, Status};
use casty_http::{Api, Auth, Stopping};
use futures_util::{StreamExt, stream};
use http::StatusCode;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, split};
use tokio::time::{advance, pause, resume};

use crate::bank::{self, Served, bind, routes};
use crate::client::{Connection, eventually, in_time, request};
use crate::server::{certify, connect};

const UPGRADE: [&str; 2] = ["connection: upgrade", "upgrade: websocket"];

/// Takes the connection over as axum's `WebSocketUpgrade` does, and echoes its bytes. `/polite` says goodbye, and `/flood` never reads.
async fn socket(Extension(stopping): Extension<Stopping>, request: Request) -> Response {
    let path = request.uri().path().to_owned();
    tokio::spawn(async move {
        let (mut from, mut to) = split(TokioIo::new(hyper::upgrade::on(request).await.ok()?));
        if path == "/flood" {
            return copy(&mut tokio::io::repeat(0), &mut to).await.ok().map(drop);
        }
        tokio::select! {
            _ = copy(&mut from, &mut to) => None,
            () = stopping.begun(), if path == "/polite" => to.write_all(b"bye").await.ok(),
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, [("connection", "upgrade"), ("upgrade", "websocket")]).into_response()
}

/// Sends one event, and never ends.
async fn events() -> Response {
    let events = stream::iter([Ok::<_, Infallible>("data: 1\n\n")]).chain(stream::pending());
    let headers = [("content-type", "text/event-stream; charset=utf-8"), ("access-control-allow-origin", "*")];
    (headers, Body::from_stream(events)).into_response()
}

fn router() -> Router {
    let sockets =
        ["/echo", "/polite", "/flood"].into_iter().fold(Router::new(), |router, path| router.route(path, get(socket)));
    sockets.route("/events", any(events)).route("/", get(async || "ok"))
}

async fn open(served: &Served, target: &str, headers: &[&str]) -> (u16, Connection) {
    let mut connection = Connection::open(served.address).await;
    (connection.call(&request(target, headers, "")).await.status, connection)
}

async fn assert_echoes(socket: &mut Connection<impl AsyncRead + AsyncWrite + Unpin>) {
    // That is more than the headers of a request may have.
    for _ in 0..40 {
        socket.send(&"x".repeat(1_000)).await;
        in_time(socket.0.read_exact(&mut [0; 1_000])).await.unwrap();
    }
}

async fn let_pass(seconds: u64) {
    pause();
    advance(Duration::from_secs(seconds)).await;
    resume();
}

#[tokio::test]
async fn a_socket_works_over_tls_and_outlasts_the_timeouts_of_requests() {
    let folder = tempfile::tempdir().unwrap();
    let [cert, key] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
    let client = certify(&cert, &key);
    let served = Served::new(bind().await.tls(&cert, &key).unwrap(), router());
    let mut socket = connect(&served, &client).await.unwrap();
    assert_eq!(socket.call(&request("GET /echo", &UPGRADE, "")).await.status, 101);

    assert_echoes(&mut socket).await;
    let_pass(3_600).await;
    assert_echoes(&mut socket).await;
}

#[tokio::test]
async fn sockets_and_streams_count_as_connections_and_leave_room_for_requests() {
    let (node, _) = bank::start(bank::config()).await;
    let served = Served::new(bind().await.connections_max(8).report_to(node.monitor()), router());
    let mut long = Vec::new();
    for number in 0..7 {
        let (target, headers, status) =
            if number < 4 { ("GET /echo", &UPGRADE[..], 101) } else { ("GET /events", &[][..], 200) };
        let (answered, connection) = open(&served, target, headers).await;
        assert_eq!(answered, status);
        long.push(connection);
    }
    let limit_finding = async || {
        let report = node.monitor().cluster().await;
        report.health.findings.iter().find(|finding| finding.kind == FindingKind::HttpLimitReached).cloned()
    };
    assert!(limit_finding().await.is_none());

    let (status, mut last) = open(&served, "GET /echo", &UPGRADE).await;
    assert_eq!(status, 503);
    assert_eq!(last.call(&request("GET /events", &[], "")).await.problem(), "503 unavailable no");
    assert_eq!(last.call(&request("GET /", &[], "")).await.ok(), "ok");
    let finding = eventually(limit_finding).await;
    assert!(finding.status == Status::Degraded && finding.text.contains("7 connections with streams"), "{finding:?}");

    // A socket that is silent is not idle.
    let_pass(2).await;
    served.get("/").await.ok();
    assert_echoes(&mut long[0]).await;

    drop(long.remove(0));
    eventually(async || (open(&served, "GET /echo", &UPGRADE).await.0 == 101).then_some(())).await;
}

#[tokio::test]
async fn streams_that_answer_a_post_leave_room_for_requests() {
    let served = Served::new(bind().await.connections_max(8), router());
    let mut answers = Vec::new();
    for _ in 0..7 {
        let (status, answer) = open(&served, "POST /events", &[]).await;
        assert_eq!(status, 200);
        answers.push(answer);
    }

    let mut last = Connection::open(served.address).await;
    let refused = last.call(&request("POST /events", &[], "")).await;
    assert_eq!(refused.status, 503);
    assert_eq!(refused.problem(), "503 unavailable unknown");
    assert_eq!(refused.headers["access-control-allow-origin"], "*");
    assert_eq!(last.call(&request("GET /", &[], "")).await.ok(), "ok");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_server_stays_close_to_a_slow_reader() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    let sent = Arc::new(AtomicUsize::new(0));
    let counter = sent.clone();
    let chunks = stream::repeat_with(move || {
        counter.fetch_add(4_096, Ordering::Relaxed);
        Ok::<_, Infallible>("x".repeat(4_096))
    });
    let router = Router::new().route("/", get(async move || Body::from_stream(chunks)));
    let served = Served::new(bind().await, router);

    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(128 << 10).unwrap();
    let mut socket = socket.connect(served.address).await.unwrap();
    socket.write_all(request("GET /", &[], "").as_bytes()).await.unwrap();
    for read in (0..8 << 20).step_by(1_024) {
        in_time(socket.read_exact(&mut [0; 1_024])).await.unwrap();
        let ahead = sent.load(Ordering::Relaxed).saturating_sub(read);
        assert!(ahead < 1 << 20, "the server is {ahead} bytes ahead");
    }
}

#[tokio::test]
async fn the_limit_of_streams_of_an_api_shows_in_the_status() {
    let (node, accounts) = bank::start(bank::config()).await;
    let api = Api::new(Auth::none()).add(routes(&accounts)).streams_max(1);
    let served = Served::new(bind().await.report_to(node.monitor()), Router::new().fallback_service(api));
    let _first = open(&served, "GET /account/ann/balances", &[]).await;
    let _refused = open(&served, "GET /account/ann/balances", &["accept: text/event-stream"]).await;
    eventually(async || {
        node.monitor()
            .cluster()
            .await
            .health
            .findings
            .iter()
            .any(|finding| finding.remedy.contains("`Api::streams_max`"))
            .then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_socket_whose_client_reads_nothing_makes_room_and_is_closed() {
    let served = Served::new(bind().await.connections_max(1), router());
    let (_, mut unread) = open(&served, "GET /flood", &UPGRADE).await;
    eventually(async || (served.get("/").await.status == 200).then_some(())).await;
    in_time(copy(&mut unread.0, &mut tokio::io::sink())).await.unwrap();
}

#[tokio::test]
async fn a_stop_signals_sockets_and_streams_and_ends_those_that_do_not_listen() {
    let served = Served::new(bind().await, router());
    let (_, mut polite) = open(&served, "GET /polite", &UPGRADE).await;
    let (_, mut deaf) = open(&served, "GET /echo", &UPGRADE).await;
    let (_, _unread) = open(&served, "GET /flood", &UPGRADE).await;
    let (_, mut events) = open(&served, "GET /events", &[]).await;
    let (_, mut answer) = open(&served, "POST /events", &[]).await;
    for stream in [&mut events, &mut answer] {
        assert_eq!(stream.event().await.unwrap(), "data: 1\n\n");
    }

    served.stop.cancel();
    for (socket, last_words) in [(&mut polite, "bye"), (&mut deaf, "")] {
        let mut text = String::new();
        in_time(socket.0.read_to_string(&mut text)).await.unwrap();
        assert_eq!(text, last_words);
    }
    assert_eq!(events.event().await, None);

    // Nobody would repeat a POST, so its answer gets the time of any other request.
    assert!(!served.task.is_finished());
    drop((polite, deaf, events, answer));
    tokio::time::timeout(Duration::from_secs(20), served.task).await.expect("the server waits for a socket").unwrap();
}
