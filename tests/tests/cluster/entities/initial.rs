//! The values that `new` draws are stored before a write shows them.

use std::sync::atomic::{AtomicU64, Ordering};

use casty::prelude::*;
use casty_tests::cluster::{Cluster, Folders};

fn draw() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

#[persistent]
struct Meeting {
    code: u64,
}

#[actor(name = "initial.Meeting")]
impl Meeting {
    fn new(_: EntityId) -> Self {
        Self { code: draw() }
    }

    #[message]
    fn create(&mut self) -> u64 {
        self.code
    }

    #[message]
    fn try_create(&mut self, succeeds: bool) -> Result<u64, String> {
        if succeeds { Ok(self.code) } else { Err("no".to_owned()) }
    }

    #[message]
    fn touch(&mut self) -> Result<(), String> {
        Ok(())
    }

    #[message]
    fn code(&self) -> u64 {
        self.code
    }
}

#[persistent(code, events = u64)]
struct Lottery {
    code: u64,
}

impl EventSourced for Lottery {
    fn apply(&mut self, code: u64) {
        self.code = code;
    }
}

#[actor(name = "initial.Lottery")]
impl Lottery {
    fn new(_: EntityId) -> Self {
        Self { code: draw() }
    }

    #[message]
    fn enter(&mut self) -> u64 {
        self.code
    }

    #[message]
    fn lot(&self) -> u64 {
        self.code
    }
}

/// Reads the codes of all entities and singletons of the test.
async fn codes(cluster: &Cluster) -> Vec<(&'static str, u64)> {
    let (meetings, mut codes) = (cluster.entities::<Meeting>("meeting").await.remove(0), Vec::new());
    for id in ["created", "succeeded", "failed", "touched", "read"] {
        codes.push((id, meetings.entity(id).code().await.unwrap()));
    }
    let node = cluster.node(0);
    codes.push(("events", cluster.entities::<Lottery>("lottery").await[0].entity("one").lot().await.unwrap()));
    codes.push(("singleton", node.singleton::<Meeting>("board").start().await.unwrap().code().await.unwrap()));
    codes.push(("with events", node.singleton::<Lottery>("draw").start().await.unwrap().lot().await.unwrap()));
    codes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_may_show_the_values_of_new_stores_them_and_so_does_a_singleton() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in(&folders).await;
    let meetings = cluster.entities::<Meeting>("meeting").await.remove(0);
    meetings.entity("created").create().await.unwrap();
    meetings.entity("succeeded").try_create(true).await.unwrap();
    meetings.entity("failed").try_create(false).await.unwrap_err();
    meetings.entity("touched").touch().await.unwrap();
    cluster.entities::<Lottery>("lottery").await[0].entity("one").enter().await.unwrap();
    let before = codes(&cluster).await;
    cluster.stop().await;
    cluster.start_again(&folders, [0]).await;
    let kept: Vec<_> =
        codes(&cluster).await.into_iter().filter(|code| before.contains(code)).map(|(id, _)| id).collect();
    assert_eq!(kept, ["created", "succeeded", "events", "singleton", "with events"]);
}
