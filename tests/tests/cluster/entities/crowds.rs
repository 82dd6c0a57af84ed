//! A group that has thousands of entities in memory splits, moves or stops.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use casty::cluster::Entities;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::{Semaphore, watch};

const ENTITIES: usize = 4_096;

/// The time for which an `on_stop` takes one of the connections. All entities together need more time than one `on_stop` has.
const SAVING: Duration = Duration::from_millis(150);
const CONNECTIONS: usize = 100;

/// The world outside the entities of one test.
struct Outside {
    connections: Semaphore,
    saved: watch::Sender<usize>,
    dropped: watch::Sender<usize>,
    woken: AtomicUsize,
}

/// Saves to another system when it stops, and then counts that in its state.
#[persistent(stops)]
struct Saver {
    stops: u64,
    outside: Option<Arc<Outside>>,
}

#[actor(name = "crowds.Saver")]
impl Saver {
    fn new(_: EntityId) -> Self {
        Self { stops: 0, outside: None }
    }

    #[message]
    fn connect(&mut self, ctx: &mut Ctx<Self>) {
        self.outside = ctx.provided::<Arc<Outside>>().map(Arc::unwrap_or_clone);
    }

    #[message]
    fn stops(&self) -> u64 {
        self.stops
    }

    async fn on_stop(&mut self) {
        let Some(outside) = &self.outside else { return };
        let _connection = outside.connections.acquire().await.unwrap();
        tokio::time::sleep(SAVING).await;
        outside.saved.send_modify(|saved| *saved += 1);
        self.stops += 1;
    }
}

/// Has no `on_stop`, and tells the test when it is dropped.
#[persistent(wakes)]
struct Sleeper {
    wakes: u64,
    outside: Option<Arc<Outside>>,
}

#[actor(name = "crowds.Sleeper")]
impl Sleeper {
    fn new(_: EntityId) -> Self {
        Self { wakes: 0, outside: None }
    }

    #[message]
    fn sleep(&mut self, until_a_drop: bool, ctx: &mut Ctx<Self>) {
        let outside = self.outside.insert(Arc::unwrap_or_clone(ctx.provided::<Arc<Outside>>().unwrap()));
        if until_a_drop {
            let mut dropped = outside.dropped.subscribe();
            let outside = outside.clone();
            let wakes = async move {
                dropped.changed().await.unwrap();
                outside.woken.fetch_add(1, SeqCst);
            };
            ctx.pipe_to_self(wakes, |()| Wake);
        }
    }

    #[message]
    fn wake(&mut self) {
        self.wakes += 1;
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        if let Some(outside) = &self.outside {
            outside.dropped.send_modify(|dropped| *dropped += 1);
        }
    }
}

async fn start(size: usize) -> (Cluster, Arc<Outside>) {
    let outside = Arc::new(Outside {
        connections: Semaphore::new(CONNECTIONS),
        saved: watch::Sender::new(0),
        dropped: watch::Sender::new(0),
        woken: AtomicUsize::new(0),
    });
    (Cluster::start_paused(size, |config| config.groups(1).provide(outside.clone())).await, outside)
}

/// Calls all entities, and returns their replies.
async fn call_all<T>(call: impl AsyncFn(String) -> Result<T, AskError>) -> Vec<T> {
    stream::iter(0..ENTITIES).map(|number| call(number.to_string())).buffered(256).try_collect().await.unwrap()
}

async fn start_savers(cluster: &Cluster) -> Vec<Entities<Saver>> {
    let savers = cluster.entities::<Saver>("saver").await;
    call_all(async |id| savers[0].entity(id).connect().await).await;
    savers
}

async fn assert_one_stop_each(savers: &Entities<Saver>) {
    let stops = call_all(async |id| savers.entity(id).stops().await).await;
    assert_eq!(stops.iter().filter(|stops| **stops == 1).count(), ENTITIES);
}

#[tokio::test(start_paused = true)]
async fn a_split_commits_every_on_stop_and_serves_while_most_of_them_run() {
    let (cluster, outside) = start(3).await;
    let savers = start_savers(&cluster).await.remove(0);
    let call = async {
        outside.saved.subscribe().changed().await.unwrap();
        assert_eq!(savers.entity("another").stops().await, Ok(0));
        *outside.saved.borrow()
    };
    let (_, saved_at_the_reply) = tokio::join!(cluster.split(1, 64), call);
    assert!(saved_at_the_reply < ENTITIES / 4, "the call has waited for {saved_at_the_reply} entities");
    assert_one_stop_each(&savers).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_shuts_down_commits_every_on_stop() {
    let (mut cluster, _) = start(3).await;
    let savers = start_savers(&cluster).await;
    let leader = cluster.leader_of(savers[0].group_of("0"), 0).await;
    cluster.take(leader).shutdown().await;
    assert_one_stop_each(&savers[cluster.other_than(&[leader])]).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_alone_runs_every_on_stop_before_it_stops() {
    let (mut cluster, outside) = start(1).await;
    start_savers(&cluster).await;
    cluster.take(0).shutdown().await;
    assert_eq!(*outside.saved.borrow(), ENTITIES);
}

#[tokio::test(start_paused = true)]
async fn other_tasks_do_not_wait_until_all_entities_of_a_group_that_splits_are_dropped() {
    let (cluster, outside) = start(3).await;
    let sleepers = cluster.entities::<Sleeper>("sleeper").await.remove(0);
    call_all(async |id| sleepers.entity(id).sleep(false).await).await;
    // The first drop wakes this task, which then runs after all tasks that were woken before it.
    let mut dropped = outside.dropped.subscribe();
    let other_task = tokio::spawn(async move { *dropped.wait_for(|dropped| *dropped > 0).await.unwrap() });
    cluster.split(1, 64).await;
    let dropped_before = other_task.await.unwrap();
    assert!(dropped_before < ENTITIES / 4, "the task has waited for {dropped_before} entities");
    eventually(DEADLINE, "all entities are dropped", || *outside.dropped.borrow() == ENTITIES).await;
}

#[tokio::test(start_paused = true)]
async fn an_entity_that_waits_to_be_dropped_after_a_split_does_not_run_when_it_is_woken() {
    let (cluster, outside) = start(3).await;
    let sleepers = cluster.entities::<Sleeper>("sleeper").await.remove(0);
    call_all(async |id| sleepers.entity(id).sleep(true).await).await;
    cluster.split(1, 64).await;
    eventually(DEADLINE, "all entities are dropped", || *outside.dropped.borrow() == ENTITIES).await;
    assert_eq!(outside.woken.load(SeqCst), 0);
}
