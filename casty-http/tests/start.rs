//! The routes with which `run` starts, and its stop. It takes over the signals of its process, so this is a test
//! program of its own.

#![allow(clippy::expect_used, missing_docs, unreachable_pub)]

#[path = "api/log.rs"]
mod log;
#[cfg(unix)]
#[path = "start/stop.rs"]
mod stop;

use std::future::poll_fn;
use std::pin::pin;
use std::process::ExitCode;
use std::task::Poll;
use std::time::Duration;

use casty::prelude::*;
use casty_http::{Api, Auth, Routes};

use self::log::Log;

#[persistent(index(place, gate))]
#[derive(Default)]
struct Scan {
    place: (String, u8),
    gate: String,
}

#[actor]
impl Scan {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message(derive(schemars::JsonSchema))]
    fn floor(&self) -> u8 {
        self.place.1
    }
}

/// Returns the exit code of a program with these routes, or `None` if it gets ready.
async fn start_with(routes: fn(Routes<Scan>) -> Routes<Scan, Floor>) -> Option<ExitCode> {
    let log = Log::get();
    let starts = || log.text().matches("casty_http::run: ready").count();
    let before = starts();
    let mut program = pin!(casty_http::run(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()), async |app| {
        let scans = app.node().entities::<Scan>("scan").start().await?;
        app.serve(Api::new(Auth::none()).add(routes(Routes::new(&scans))));
        Ok(())
    }));
    // Only a poll of the program writes that line.
    let outcome = poll_fn(|context| match program.as_mut().poll(context) {
        Poll::Ready(code) => Poll::Ready(Some(code)),
        Poll::Pending if starts() > before => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
    });
    tokio::time::timeout(Duration::from_secs(60), outcome).await.expect("waited for a minute")
}

#[tokio::test]
async fn a_refused_route_ends_the_start_unless_a_release_starts_with_it() {
    assert_eq!(start_with(|routes| routes.find_text("place", Scan::BY_PLACE)).await, Some(ExitCode::FAILURE));
    assert_eq!(start_with(|routes| routes.find_text("gate", Scan::BY_GATE)).await, None);
    assert_eq!(start_with(|routes| routes.find("place", Scan::BY_PLACE)).await, None);
}
