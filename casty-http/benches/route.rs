//! Compares the rate of a route of `Api` with that of a bare axum route that makes the same ask.
//!
//! `cargo bench -p casty-http --bench route`. A node in memory, the servers and the clients share one process. The cases take turns, and
//! each figure is the median of the rounds.

#![allow(clippy::print_stdout, missing_docs)]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::serve::ListenerExt;
use bytes::Bytes;
use casty::prelude::*;
use casty_http::{Api, Auth, Routes, Server};
use futures_util::future::try_join_all;
use http::StatusCode;
use schemars::JsonSchema;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const CONNECTIONS: usize = 64;
const ROUNDS: usize = 5;
const TOKEN: &str = "0123456789abcdef0123456789abcdef";

#[persistent]
struct Account {
    cents: u64,
}

#[actor]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self { cents: 0 }
    }

    #[message(derive(JsonSchema))]
    fn deposit(&mut self, cents: u64) -> u64 {
        self.cents += cents;
        self.cents
    }

    #[message(derive(JsonSchema))]
    fn balance(&self) -> u64 {
        self.cents
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    // `cargo test` runs a bench without `--bench`, only to see that it works.
    let is_measured = std::env::args().any(|argument| argument == "--bench");
    let time = Duration::from_millis(if is_measured { 2_000 } else { 20 });
    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    let accounts = node.entities::<Account>("account").start().await?;
    let tokens = tempfile::NamedTempFile::new()?;
    std::fs::write(&tokens, format!("bench {TOKEN}"))?;
    let servers = [serve_api(&accounts, Auth::token_file(tokens.path())?).await?, serve_bare(&accounts).await?];

    println!("{CONNECTIONS} connections, requests a second\n{:<8} {:>9} {:>9} {:>6}", "", "Api", "axum", "ratio");
    for (method, name, body) in [("POST", "deposit", r#"{"cents":1}"#), ("GET", "balance", "")] {
        let headers = format!("host: localhost\r\nauthorization: Bearer {TOKEN}\r\ncontent-type: application/json");
        let request = |id| {
            format!(
                "{method} /account/{id}/{name} HTTP/1.1\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )
        };
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            for (address, rates) in servers.iter().zip(&mut rates) {
                let started = Instant::now();
                let clients = (0..CONNECTIONS).map(|id| tokio::spawn(repeat(*address, request(id), started + time)));
                let answered = try_join_all(clients).await?.into_iter().sum::<Result<u32, _>>()?;
                rates.push(f64::from(answered) / started.elapsed().as_secs_f64());
            }
        }
        let [api, bare] = rates.map(|mut rates| *rates.select_nth_unstable_by(ROUNDS / 2, f64::total_cmp).1);
        println!("{name:<8} {api:>9.0} {bare:>9.0} {:>6.2}", api / bare);
    }
    Ok(())
}

async fn serve_api(accounts: &Entities<Account>, auth: Auth) -> Result<SocketAddr, BoxError> {
    let api = Api::new(auth).add(Routes::new(accounts).post::<Deposit>("deposit").get::<Balance>("balance"));
    let server = Server::bind("127.0.0.1:0").await?;
    let address = server.local_addr();
    tokio::spawn(server.serve(api, std::future::pending()));
    Ok(address)
}

/// Serves the same asks without tokens, limits or spans.
async fn serve_bare(accounts: &Entities<Account>) -> Result<SocketAddr, BoxError> {
    type Accounts = State<Entities<Account>>;
    fn reply(reply: Result<u64, AskError>) -> Result<String, StatusCode> {
        reply.map(|cents| cents.to_string()).map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
    }
    let deposit = async |State(accounts): Accounts, Path(id): Path<String>, body: Bytes| {
        let deposit: Deposit = serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
        reply(accounts.entity(id).ask(deposit).await)
    };
    let balance = async |State(accounts): Accounts, Path(id): Path<String>| reply(accounts.entity(id).balance().await);
    let router =
        axum::Router::new().route("/account/{id}/deposit", post(deposit)).route("/account/{id}/balance", get(balance));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let listener = listener.tap_io(|socket| drop(socket.set_nodelay(true)));
    tokio::spawn(axum::serve(listener, router.with_state(accounts.clone())).into_future());
    Ok(address)
}

/// Repeats a request on one connection, and returns the number of replies.
async fn repeat(address: SocketAddr, request: String, until: Instant) -> Result<u32, BoxError> {
    let mut socket = BufReader::new(TcpStream::connect(address).await?);
    let (mut answered, mut head, mut body) = (0, String::new(), [0; 32]);
    while answered == 0 || Instant::now() < until {
        socket.write_all(request.as_bytes()).await?;
        head.clear();
        while socket.read_line(&mut head).await? > "\r\n".len() {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let length =
            length.filter(|_| head.starts_with("HTTP/1.1 200")).ok_or_else(|| format!("a request failed: {head}"))?;
        socket.read_exact(&mut body[..length.parse()?]).await?;
        answered += 1;
    }
    Ok(answered)
}
