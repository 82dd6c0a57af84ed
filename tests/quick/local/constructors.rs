//! Tests actors that are spawned from an async constructor.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use casty::SpawnError;
use casty::prelude::*;
use futures_util::stream;
use tokio::time::sleep;

use crate::support::{Worker, diary, soon};

/// Numbers its connections from 1, and refuses some of them.
#[derive(Clone, Default)]
struct Server {
    attempts: Arc<AtomicU32>,
    refused: &'static [u32],
}

struct Client {
    connection: u32,
    heard: Vec<u32>,
}

impl Client {
    async fn connect(server: Server, ctx: &mut Ctx<Self>) -> Result<Self, BoxError> {
        let connection = server.attempts.fetch_add(1, Ordering::Relaxed) + 1;
        sleep(Duration::from_millis(10)).await;
        ctx.attach_stream(stream::iter([connection]), |line| Hear { line });
        if server.refused.contains(&connection) {
            return Err("connection refused".into());
        }
        Ok(Self { connection, heard: Vec::new() })
    }
}

#[actor(local)]
impl Client {
    #[message]
    fn hear(&mut self, line: u32) {
        self.heard.push(line);
    }

    #[message]
    fn connection(&self) -> u32 {
        self.connection
    }

    #[message]
    fn heard(&self) -> Vec<u32> {
        self.heard.clone()
    }

    #[message]
    fn disconnect(&mut self, ctx: &mut Ctx<Self>) {
        ctx.fail("connection reset");
    }
}

#[tokio::test(start_paused = true)]
async fn the_constructor_is_retried_at_the_first_start_and_at_a_restart() {
    let system = ActorSystem::new("test");
    let server = Server { refused: &[1, 2, 4], ..Server::default() };
    let spawn = system.spawn_async(async move |ctx| Client::connect(server, ctx).await);
    let client = spawn.restarts(Restarts::default()).await.unwrap();
    assert_eq!(client.connection().await, Ok(3));

    client.disconnect().await.unwrap();
    assert_eq!(client.connection().await, Ok(5));

    // The streams of the failed attempts have ended with them.
    assert_eq!(client.heard().await, Ok(vec![5]));
}

#[tokio::test(start_paused = true)]
async fn without_a_restart_policy_the_first_error_or_panic_is_final() {
    let system = ActorSystem::new("test");
    let server = Server { refused: &[1], ..Server::default() };
    let client = system.spawn_async(async move |ctx| Client::connect(server, ctx).await).await.unwrap();
    assert_eq!(client.connection().await, Err(AskError::StartFailed { reason: "connection refused".to_owned() }));

    let panics = system.spawn_async::<Client, _>(async |_| resume_unwind(Box::new("no address")));
    assert_eq!(panics.started().await.unwrap_err(), SpawnError::StartFailed { reason: "no address".to_owned() });
}

#[tokio::test(start_paused = true)]
async fn on_start_follows_the_constructor_and_its_children_end_with_the_actor() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let make = async move |ctx: &mut Ctx<Worker>| {
        let for_child = notes.clone();
        let _ = ctx.spawn_async(async move |_| Ok(Worker::new("child", &for_child))).keep_running().started().await?;
        Ok(Worker::new("parent", &notes))
    };
    let parent = system.spawn_async(make).started().await.unwrap();
    assert_eq!(read.rest(), ["child made", "child starts", "parent made", "parent starts"]);

    parent.stop();
    soon(parent.stopped()).await;
    assert_eq!(read.rest(), ["child stops", "child dropped", "parent stops", "parent dropped"]);
}
