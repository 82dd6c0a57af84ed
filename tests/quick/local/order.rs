//! Tests that children stop in an order on which `on_stop` can rely: the type that was spawned last stops first.

use std::sync::Arc;
use std::time::Duration;

use casty::Shutdown;
use casty::prelude::*;
use tokio::sync::{Barrier, oneshot};

use crate::support::{Diary, diary, soon};

const SESSIONS: usize = 3;

struct Store(Diary);

#[actor(local)]
impl Store {
    #[message]
    fn save(&mut self) {
        self.0.note("saves");
    }

    fn on_stop(&mut self) {
        self.0.note("store stops");
    }
}

struct Session {
    store: ActorRef<Store>,
    /// Holds back each session until all of them are stopping.
    together: Arc<Barrier>,
}

#[actor(local)]
impl Session {
    async fn on_stop(&mut self) {
        self.together.wait().await;
        self.store.save().await.unwrap();
    }
}

struct Parent {
    notes: Diary,
    stores: Vec<ActorRef<Store>>,
    sessions: Vec<ActorRef<Session>>,
}

#[actor(local)]
impl Parent {
    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        let store = ctx.spawn(Store(self.notes.clone())).await?;
        let together = Arc::new(Barrier::new(SESSIONS));
        for _ in 0..SESSIONS {
            self.sessions.push(ctx.spawn(Session { store: store.clone(), together: together.clone() }).await?);
        }
        // This store is the newest child, but not of the newest type.
        self.stores = vec![store, ctx.spawn(Store(self.notes.clone())).await?];
        Ok(())
    }

    #[message]
    fn ready(&self) {}

    #[message]
    fn fail(&self) {
        std::panic::resume_unwind(Box::new("the parent was told to fail"));
    }

    #[message]
    async fn wait(&mut self, gate: oneshot::Receiver<()>) {
        self.notes.note("parent waits");
        let _ = gate.await;
    }

    fn on_stop(&mut self) {
        self.notes.note("parent stops");
    }
}

/// Ends a parent with `end`, and checks the order in which its children end.
async fn check_order(end: impl AsyncFnOnce(&ActorSystem, ActorRef<Parent>)) {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let make = move || Parent { notes: notes.clone(), stores: Vec::new(), sessions: Vec::new() };
    let parent = system.spawn_with(make).await.unwrap();
    soon(parent.ready()).await.unwrap();
    soon(end(&system, parent)).await;
    read.expect(&["saves", "saves", "saves", "store stops", "store stops", "parent stops"]).await;
}

#[tokio::test(start_paused = true)]
async fn children_stop_type_by_type_when_their_parent_stops() {
    check_order(async |_, parent| parent.stop()).await;
}

#[tokio::test(start_paused = true)]
async fn children_stop_type_by_type_when_their_parent_drains() {
    check_order(async |_, parent| parent.drain()).await;
}

#[tokio::test(start_paused = true)]
async fn children_stop_type_by_type_when_the_last_reference_to_their_parent_is_dropped() {
    check_order(async |_, parent| drop(parent)).await;
}

#[tokio::test(start_paused = true)]
async fn children_stop_type_by_type_when_their_parent_restarts() {
    check_order(async |_, parent| assert_eq!(parent.fail().await, Err(AskError::Failed))).await;
}

#[tokio::test(start_paused = true)]
async fn children_stop_type_by_type_when_their_system_shuts_down() {
    check_order(async |system, _parent| assert!(system.shutdown().await.is_clean())).await;
    check_order(async |system, _parent| assert!(system.shutdown_with(&Shutdown::new().reject()).await.is_clean()))
        .await;
}

#[tokio::test(start_paused = true)]
async fn children_stop_type_by_type_if_a_shutdown_does_not_wait_for_their_parent() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let parent = system.spawn(Parent { notes, stores: Vec::new(), sessions: Vec::new() }).await.unwrap();
    let (_open, gate) = oneshot::channel();
    parent.wait(gate).send().await.unwrap();
    let shutdown = Shutdown::new().drain_within(Duration::from_secs(1));
    assert_eq!(soon(system.shutdown_with(&shutdown)).await.aborted, 1);
    read.expect(&["parent waits", "saves", "saves", "saves", "store stops", "store stops"]).await;
}
