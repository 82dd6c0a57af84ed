//! Subscriptions as server-sent events.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use casty::cluster::Node;
use casty_http::{Api, Auth, Call, Denied};
use futures_util::future::try_join_all;
use http_body_util::BodyExt;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::bank::{self, Account, Served, routes};
use crate::client::{Connection, call, eventually, in_time, request};
use crate::http2;

async fn subscribe(bank: &Served, path: &str) -> Connection {
    let mut stream = Connection::open(bank.address).await;
    let response = stream.call(&request(&format!("GET {path}"), &[], "")).await;
    assert_eq!((response.status, &response.headers["content-type"]), (200, &"text/event-stream".parse().unwrap()));
    stream
}

#[tokio::test]
async fn a_stream_sends_errors_and_replies_until_its_server_stops() {
    let (_node, bank) = bank::open(Auth::none()).await;
    let mut stream = subscribe(&bank, "/account/ann/covers?cents=5").await;
    let event = stream.event().await.unwrap();
    assert!(
        event.starts_with("event: problem\ndata: {") && event.ends_with("\"error\":{\"missing\":5}}\n\n"),
        "{event}"
    );
    bank.post("/account/ann/deposit", &[], r#"{"cents":5}"#).await.ok();
    assert_eq!(stream.event().await.unwrap(), "data: true\n\n");

    bank.stop.cancel();
    assert_eq!(stream.event().await, None);
    drop(stream);
    in_time(bank.task).await.unwrap();
}

#[tokio::test]
async fn streams_beyond_the_limit_are_refused_until_one_closes() {
    let (_node, accounts) = bank::start(bank::config()).await;
    let bank = bank::serve(Api::new(Auth::none()).add(routes(&accounts)).streams_max(2)).await;
    let (first, _second) =
        (subscribe(&bank, "/account/ann/balances").await, subscribe(&bank, "/account/bob/balances").await);
    assert_eq!(bank.get("/account/ann/balances").await.problem(), "503 unavailable no");
    let of_browser = call(bank.address, "GET /account/ann/balances", &["accept: text/event-stream"], "").await;
    assert!(of_browser.ok().starts_with("retry: 3000\nevent: problem\ndata: {"), "{of_browser:?}");
    bank.get("/account/ann/balance").await.ok();
    drop(first);
    eventually(async || (bank.get("/account/ann/balances").await.status == 200).then_some(())).await;
}

#[tokio::test]
async fn the_default_limit_of_streams_follows_that_of_connections() {
    let (_node, accounts) = bank::start(bank::config()).await;
    let router = axum::Router::new().fallback_service(Api::new(Auth::none()).add(routes(&accounts)));
    let bank = Served::new(bank::bind().await.connections_max(400), router);
    let mut streams = Vec::new();
    for _ in 0..2 {
        let socket = TcpStream::connect(bank.address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let mut client = http2::client(socket).await;
        for _ in 0..150 {
            streams.push(http2::send(&mut client, "GET", "/account/ann/balances", "").await);
        }
    }
    assert_eq!(bank.get("/account/ann/balances").await.problem(), "503 unavailable no");
}

#[tokio::test]
async fn a_caller_with_all_streams_gives_some_up_to_another() {
    let (_node, accounts) = bank::start(bank::config()).await;
    let auth = Auth::custom(async |call: Call| Ok(call.id().to_owned()));
    let bank = bank::serve(Api::new(auth).add(routes(&accounts)).streams_max(3)).await;
    let mut of_ann = Vec::new();
    for _ in 0..3 {
        let mut stream = subscribe(&bank, "/account/ann/balances").await;
        stream.event().await.unwrap();
        of_ann.push(stream);
    }
    let _of_bob = subscribe(&bank, "/account/bob/balances").await;
    assert_eq!(of_ann[2].event().await, None);
    for id in ["ann", "bob"] {
        assert_eq!(bank.get(&format!("/account/{id}/balances")).await.status, 503);
    }
}

#[tokio::test]
async fn a_quiet_stream_has_comments_and_ends_when_its_caller_loses_access() {
    let (_node, accounts) = bank::start(bank::config()).await;
    let is_allowed = Arc::new(AtomicBool::new(true));
    let allowed = is_allowed.clone();
    let auth = Auth::custom(move |_| {
        std::future::ready(allowed.load(Ordering::Relaxed).then(String::new).ok_or(Denied::Forbidden))
    });
    // Without a socket, the clock can be paused.
    let request = http::Request::get("/account/ann/balances").body(String::new()).unwrap();
    let mut body = Api::new(auth).add(routes(&accounts)).call(request).await.unwrap().into_body();
    let mut next = async || in_time(body.frame()).await.map(|frame| frame.unwrap().into_data().unwrap());
    assert_eq!(next().await.unwrap(), "data: 0\n\n");
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(16)).await;
    assert_eq!(next().await.unwrap(), ":\n\n");
    is_allowed.store(false, Ordering::Relaxed);
    tokio::time::advance(Duration::from_secs(16)).await;
    assert!(str::from_utf8(&next().await.unwrap()).unwrap().contains("#forbidden"));
    assert_eq!(next().await, None);
}

#[tokio::test]
async fn a_stream_ends_if_the_check_of_its_caller_hangs() {
    let (_node, accounts) = bank::start(bank::config()).await;
    let has_answered = Arc::new(AtomicBool::new(false));
    let auth = Auth::custom(move |_| {
        let hangs = has_answered.swap(true, Ordering::Relaxed);
        async move { if hangs { std::future::pending().await } else { Ok(String::new()) } }
    });
    let request = http::Request::get("/account/ann/balances").body(String::new()).unwrap();
    let mut body = Api::new(auth).add(routes(&accounts)).call(request).await.unwrap().into_body();
    in_time(body.frame()).await.unwrap().unwrap();

    tokio::time::pause();
    let end = tokio::time::timeout(Duration::from_secs(31), body.frame()).await;
    assert!(matches!(end, Ok(None)), "{end:?}");
}

#[tokio::test]
async fn a_stream_and_a_key_outlive_a_hand_over() {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..3 {
        let config = bank::config().expected_size(3).seeds(nodes.first().map(Node::address));
        nodes.push(Node::start(config).await.unwrap());
    }
    in_time(try_join_all(nodes.iter().map(Node::ready))).await.unwrap();
    let accounts =
        in_time(try_join_all(nodes.iter().map(|node| node.entities::<Account>("account").start()))).await.unwrap();
    let leader = eventually(async || {
        let (_, leader) = nodes[0].leaders().into_iter().find(|(group, _)| *group == accounts[0].group_of("ann"))?;
        nodes.iter().position(|node| Some(node.id()) == leader)
    })
    .await;
    let bank = bank::serve(Api::new(Auth::none()).add(routes(&accounts[(leader + 1) % 3]))).await;
    let deposit = async |key| {
        let attempt = async || Some(bank.post("/account/ann/deposit", &[key], r#"{"cents":5}"#).await);
        eventually(async || attempt().await.filter(|response| !matches!(response.status, 503 | 504))).await
    };
    let mut stream = subscribe(&bank, "/account/ann/balances").await;
    let mut wait_for = async |event: &str| in_time(async { while stream.event().await.unwrap() != event {} }).await;
    assert_eq!(deposit("idempotency-key: a").await.ok(), "5");
    wait_for("data: 5\n\n").await;

    in_time(nodes[leader].shutdown()).await;
    assert_eq!(deposit("idempotency-key: a").await.ok(), "5");
    assert_eq!(deposit("idempotency-key: b").await.ok(), "10");
    wait_for("data: 10\n\n").await;
}
