//! Entities whose `on_stop` takes seconds, in a group that moves or stops.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use casty::cluster::Entities;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, eventually};
use casty_tests::log::Log;
use futures_util::{StreamExt, TryStreamExt, stream};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::support::Filling;

const SECOND: Duration = Duration::from_secs(1);
const UNLIMITED: usize = Semaphore::MAX_PERMITS;

/// The system to which sessions save.
struct Database {
    connections: Semaphore,
    latency: Duration,
    saved: watch::Sender<usize>,
}

#[persistent(stops)]
#[derive(Default)]
struct Session {
    stops: usize,
    database: Option<Arc<Database>>,
    /// How often `on_stop` takes a connection before the one with which it saves.
    queries: usize,
    /// The session that `on_stop` opens.
    heir: Option<EntityRef<Session>>,
    /// The session that `on_stop` asks.
    hub: Option<EntityRef<Session>>,
}

#[actor(name = "slow_stops.Session", messages = "slow_stops")]
impl Session {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn open(&mut self, ctx: &mut Ctx<Self>) {
        self.database = ctx.provided::<Arc<Database>>().map(Arc::unwrap_or_clone);
    }

    #[message]
    fn query_first(&mut self, queries: usize) {
        self.queries = queries;
    }

    #[message]
    fn bequeath(&mut self, heir: EntityRef<Session>) {
        self.heir = Some(heir);
    }

    #[message]
    fn report_to(&mut self, hub: EntityRef<Session>) {
        self.hub = Some(hub);
    }

    #[message]
    async fn work(&mut self, time: Duration) {
        sleep(time).await;
    }

    #[message]
    fn stops(&self) -> usize {
        self.stops
    }

    async fn on_stop(&mut self) {
        if let Some(heir) = &self.heir {
            sleep(SECOND).await;
            heir.open().send().await.unwrap();
        }
        if let Some(hub) = &self.hub {
            sleep(SECOND / 10).await;
            hub.open().await.unwrap();
        }
        let Some(database) = &self.database else { return };
        for _ in 0..self.queries {
            let _connection = database.connections.acquire().await.unwrap();
            sleep(database.latency).await;
        }
        let _connection = database.connections.acquire().await.unwrap();
        sleep(database.latency).await;
        database.saved.send_modify(|saved| *saved += 1);
        self.stops += 1;
    }
}

struct Stage {
    cluster: Cluster,
    disks: Vec<Arc<Filling>>,
    database: Arc<Database>,
    /// The node that leads the session `0` at first.
    leader: usize,
    /// The handle of another node, if there is one.
    sessions: Entities<Session>,
}

impl Stage {
    async fn start(nodes: usize, groups: usize, connections: usize, latency: Duration) -> Self {
        let database =
            Arc::new(Database { connections: Semaphore::new(connections), latency, saved: watch::Sender::new(0) });
        let disks = Mutex::new(Vec::new());
        let cluster = Cluster::start_paused_with_defaults(nodes, |config| {
            let disk = Arc::new(Filling::default());
            disks.lock().push(disk.clone());
            // With a set number of groups, the only group would split to spread its entities.
            let config = if groups > 1 { config.groups(groups) } else { config };
            config.stores(disk).provide(database.clone())
        })
        .await;

        let mut sessions = cluster.entities::<Session>("session").await;
        let leader = cluster.leader_of(sessions[0].group_of("0"), 0).await;
        let sessions = sessions.remove((leader + 1) % nodes);
        Self { cluster, disks: disks.into_inner(), database, leader, sessions }
    }

    async fn open(&self, count: usize) {
        let calls = stream::iter(0..count).map(async |id| self.sessions.entity(id.to_string()).open().await);
        calls.buffered(256).try_collect::<()>().await.unwrap();
    }

    /// Returns how many sessions have committed a change. Only `on_stop` makes one.
    async fn committed(&self) -> usize {
        self.sessions.ids("").try_collect::<Vec<_>>().await.unwrap().len()
    }

    /// Shuts the leader down, and returns how long that took.
    async fn stop_leader(&mut self) -> Duration {
        let began = Instant::now();
        self.cluster.take(self.leader).shutdown().await;
        began.elapsed()
    }

    fn fill_disk(&self, is_full: bool) {
        self.disks[self.leader].0.store(is_full, Ordering::Relaxed);
    }

    fn has_first_leader(&self) -> Option<bool> {
        self.cluster.leader_now(self.sessions.group_of("0"), 0).map(|leader| leader == self.leader)
    }
}

fn lost_hooks(recorder: &DebuggingRecorder) -> Option<DebugValue> {
    let mut all = recorder.snapshotter().snapshot().into_vec().into_iter();
    all.find(|(key, ..)| key.key().name() == "casty_entity_on_stop_lost_total").map(|(.., value)| value)
}

#[tokio::test(start_paused = true)]
async fn two_thousand_slow_hooks_are_committed_and_a_caller_waits_for_only_one_of_them() {
    let mut stage = Stage::start(3, 1, UNLIMITED, 4 * SECOND).await;
    stage.open(2_000).await;
    let sessions = stage.sessions.clone();
    let calls = async {
        let mut period = tokio::time::interval(SECOND / 2);
        for number in 0..24 {
            period.tick().await;
            assert_eq!(sessions.entity(format!("new-{number}")).stops().timeout(5 * SECOND).await, Ok(0));
        }
    };
    tokio::join!(stage.stop_leader(), calls);
    assert_eq!(stage.committed().await, 2_000);
}

#[tokio::test(start_paused = true)]
async fn hooks_that_only_wait_do_not_wait_for_each_other() {
    let mut stage = Stage::start(1, 1, UNLIMITED, 3 * SECOND).await;
    stage.open(20_000).await;
    let took = stage.stop_leader().await;
    assert_eq!(*stage.database.saved.borrow(), 20_000);
    assert!(took < 25 * SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_small_connection_pool_does_not_count_towards_the_time_limit() {
    for (nodes, groups, sessions) in [(3, 1, 1_000), (1, 4, 3_600)] {
        let mut stage = Stage::start(nodes, groups, 10, SECOND / 10).await;
        stage.open(sessions).await;

        stage.stop_leader().await;

        assert_eq!(*stage.database.saved.borrow(), sessions);
        if nodes > 1 {
            assert_eq!(stage.committed().await, sessions);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hooks_can_queue_several_times() {
    for every in [1, 10] {
        let mut stage = Stage::start(3, 1, 10, SECOND / 10).await;
        stage.open(1_000).await;
        for id in (0..1_000).step_by(every) {
            stage.sessions.entity(id).query_first(2).await.unwrap();
        }

        stage.stop_leader().await;

        assert_eq!(stage.committed().await, 1_000);
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_entity_keeps_answering_while_the_hooks_of_others_are_overdue() {
    let stage = Stage::start(1, 1, 1, SECOND).await;
    let mut saved = stage.database.saved.subscribe();
    stage.open(100).await;
    // This session becomes idle 20 seconds after the others.
    stage.sessions.entity("late").work(20 * SECOND).timeout(60 * SECOND).await.unwrap();
    stage.sessions.entity("late").open().await.unwrap();

    timeout(300 * SECOND, saved.wait_for(|saved| *saved == 50)).await.unwrap().unwrap();
    assert_eq!(stage.sessions.entity("late").stops().timeout(SECOND).await, Ok(0));

    timeout(300 * SECOND, saved.wait_for(|saved| *saved == 101)).await.unwrap().unwrap();
}

/// The database saves 250 sessions a second.
#[tokio::test(start_paused = true)]
async fn a_node_leaves_although_its_hooks_queue_for_more_than_a_minute() {
    let mut stage = Stage::start(3, 1, 25, SECOND / 10).await;
    stage.open(18_000).await;
    stage.cluster.take(stage.leader).leave().await.unwrap();
    assert_eq!(stage.committed().await, 18_000);
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_as_long_as_hooks_keep_finishing() {
    let mut stage = Stage::start(3, 1, 25, SECOND / 10).await;
    stage.open(13_000).await;
    stage.stop_leader().await;
    assert_eq!(stage.committed().await, 13_000);
}

#[tokio::test(start_paused = true)]
async fn a_move_away_from_a_full_disk_counts_the_hooks_that_it_cuts_off_and_the_move_back_waits() {
    let stage = Stage::start(3, 1, 25, SECOND / 10).await;
    let log = Log::default();
    let _recording = log.record_with("casty::entity=warn");
    stage.open(4_000).await;
    stage.fill_disk(true);
    eventually(10 * SECOND, "the group moves away", || stage.has_first_leader() == Some(false)).await;
    let lost = format!("entities={}", 4_000 - stage.committed().await);
    let warnings = log.lines_with("cut off the on_stop");
    assert!(matches!(&*warnings, [one] if one.contains(&lost)), "{lost}: {warnings:?}");

    // The hooks that were cut off still run, and use the connections.
    stage.database.saved.subscribe().wait_for(|_| stage.database.connections.available_permits() > 0).await.unwrap();
    stage.open(13_000).await;
    stage.fill_disk(false);
    eventually(90 * SECOND, "the group moves back", || stage.has_first_leader() == Some(true)).await;
    assert_eq!(stage.committed().await, 13_000);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_does_not_shorten_the_time_for_on_stop() {
    let mut stage = Stage::start(3, 1, UNLIMITED, 4 * SECOND).await;
    stage.open(1).await;
    for _ in 0..4 {
        stage.sessions.entity("0").work(4 * SECOND).send().await.unwrap();
    }
    stage.sessions.entity("another").stops().await.unwrap();
    stage.stop_leader().await;
    assert_eq!(stage.committed().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_alone_waits_for_an_entity_that_a_hook_starts_in_another_group() {
    let mut stage = Stage::start(1, 2, UNLIMITED, 3 * SECOND).await;
    let sessions = &stage.sessions;
    let mut ids = (1..100).map(|id| id.to_string());
    let far = ids.find(|id| sessions.group_of(id) != sessions.group_of("0")).unwrap();
    // The first group keeps the node busy until the send has been handled.
    let near = ids.find(|id| sessions.group_of(id) == sessions.group_of("0")).unwrap();
    sessions.entity(near).open().await.unwrap();
    sessions.entity("0").bequeath(sessions.entity(far)).await.unwrap();
    stage.stop_leader().await;
    assert_eq!(*stage.database.saved.borrow(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_hook_can_ask_an_entity_that_has_a_hook_too() {
    for groups in [1, 6] {
        let mut stage = Stage::start(3, groups, UNLIMITED, SECOND / 10).await;
        let ids = (0..).map(|id: u32| id.to_string());
        let is_here = |id: &String| stage.cluster.leader_now(stage.sessions.group_of(id), 0) == Some(stage.leader);
        let here: Vec<_> = ids.filter(is_here).take(20).map(|id| stage.sessions.entity(id)).collect();
        for pair in here.chunks(2) {
            pair[0].open().await.unwrap();
            pair[0].report_to(pair[1].clone()).await.unwrap();
        }

        stage.stop_leader().await;

        for pair in here.chunks(2) {
            assert_eq!(pair[0].stops().await, Ok(1), "with {groups} groups");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hooks_that_hang_do_not_keep_a_node_from_stopping() {
    let recorder = DebuggingRecorder::new();
    let _measuring = metrics::set_default_local_recorder(&recorder);
    let mut stage = Stage::start(1, 1, 0, SECOND).await;
    stage.open(8_000).await;
    let took = stage.stop_leader().await;
    assert_eq!(lost_hooks(&recorder), Some(DebugValue::Counter(8_000)));
    assert!(took < 30 * SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_alone_reports_the_hook_behind_a_handler_that_hangs() {
    let recorder = DebuggingRecorder::new();
    let _measuring = metrics::set_default_local_recorder(&recorder);
    let mut stage = Stage::start(1, 1, UNLIMITED, SECOND).await;
    let log = Log::default();
    let _recording = log.record_with("casty::entity=warn");
    stage.open(3).await;
    stage.sessions.entity("0").work(3_600 * SECOND).timeout(SECOND).await.unwrap_err();
    let took = stage.stop_leader().await;
    let warnings = log.lines_with("cut off the on_stop");
    assert!(matches!(&*warnings, [one] if one.contains("entities=1")), "{warnings:?}");
    assert_eq!(lost_hooks(&recorder), Some(DebugValue::Counter(1)));
    assert!(took < 25 * SECOND, "{took:?}");
}
