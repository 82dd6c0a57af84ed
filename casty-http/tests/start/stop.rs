//! The stop of `run` during a long response.

use std::env;
use std::process::{Command, ExitCode};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::get;
use casty::prelude::*;
use futures_util::stream;
use rustix::process::{Signal, getpid, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, interval};
use tokio_util::sync::CancellationToken;

use crate::log::Log;
use crate::{Floor, Scan};

/// Waits for less time than a server waits for its requests.
async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(25);
    let mut attempts = interval(Duration::from_millis(20));
    while !condition() {
        assert!(attempts.tick().await < deadline, "waited in vain until {what}");
    }
}

#[tokio::test]
async fn a_node_hands_over_during_a_long_response_which_can_still_call_entities() -> Result<(), BoxError> {
    // The test repeats itself in a child process, which has its own settings and signals.
    if env::var_os("CASTY_HTTP_API").is_none() {
        let child = Command::new(env::current_exe()?).arg("stop::").env("CASTY_HTTP_API", "127.0.0.1:0").output()?;
        let output = String::from_utf8_lossy(&child.stdout);
        assert!(output.contains("ok. 1 passed"), "{output}");
        return Ok(());
    }

    let log = Log::get();
    let config = |id| NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).expected_size(3).node_id(id);
    let second = Node::start(config("b")).await?;
    let third = Node::start(config("c").seeds([second.address()])).await?;
    let finish = CancellationToken::new();
    let program = casty_http::run(config("a").seeds([second.address()]), async |app| {
        let [own, second, third] = [app.node(), &second, &third].map(|node| node.entities::<Scan>("scan").start());
        let (scans, ..) = tokio::try_join!(own, second, third)?;
        let finish = finish.clone();
        let respond = async move || {
            Body::from_stream(stream::once(async move {
                finish.cancelled().await;
                scans.ask("a", Floor).await.map(|floor| format!("floor {floor}"))
            }))
        };
        app.serve(Router::new().route("/", get(respond)));
        Ok(())
    });

    let caller = async {
        eventually("it is ready", || log.text().contains("casty_http::run: ready")).await;
        let text = log.text();
        let address = text.lines().find_map(|line| line.split("listening for calls address=").nth(1));
        let mut socket = TcpStream::connect(address.ok_or("the log has no address")?).await?;
        socket.write_all(b"GET / HTTP/1.1\r\nconnection: close\r\n\r\n").await?;
        socket.read_u8().await?;

        let leads = || second.leaders().into_iter().any(|(_, leader)| leader.is_none_or(|id| id.as_str() == "a"));
        eventually("it leads a group", leads).await;
        kill_process(getpid(), Signal::TERM)?;
        eventually("it leads no group", || !leads()).await;

        finish.cancel();
        let mut response = String::new();
        socket.read_to_string(&mut response).await?;
        Ok::<_, BoxError>(response)
    };
    let (code, response) = tokio::try_join!(async { Ok(program.await) }, caller)?;
    assert!(code == ExitCode::SUCCESS && response.contains("floor 0"), "{response}");
    Ok(())
}
