//! Long attempts whose group moves or splits, or whose node stops.

use std::time::Duration;

use casty::cluster::{Durability, GroupId, Kind};
use casty::durable::{GaveUp, Outcome, RunId};
use casty::prelude::*;
use casty_tests::assistant::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually};
use casty_tests::fixtures::unpack;
use futures_util::future::join_all;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::stage::SECOND;

const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
pub(crate) const GROUP: GroupId = GroupId(1);

/// A cluster with one group. Each prompt goes to an entity of its own.
pub(crate) struct Service {
    pub(crate) cluster: Cluster,
    pub(crate) model: Model,
    /// They belong to the node `caller`, which does not lead at first unless it is alone.
    pub(crate) assistants: Entities<Assistant>,
    pub(crate) caller: usize,
}

pub(crate) fn prompt(id: u64, seconds: u32) -> Prompt {
    Prompt { id, takes: seconds * SECOND, listens: true, fails_once: false }
}

impl Service {
    pub(crate) async fn start(nodes: usize) -> Self {
        Self::start_with(nodes, |config| config).await
    }

    pub(crate) async fn start_with(nodes: usize, settings: fn(NodeConfig) -> NodeConfig) -> Self {
        let model = Model::default();
        let config =
            |config: NodeConfig| settings(config.groups(1).drain_timeout(DRAIN_TIMEOUT).provide(model.clone()));
        let cluster = Cluster::start_paused(nodes, config).await;
        let mut assistants = cluster.entities::<Assistant>("assistant").await;

        let caller = (cluster.leader_of(GROUP, 0).await + nodes - 1) % nodes;
        Self { assistants: assistants.remove(caller), cluster, model, caller }
    }

    /// Starts a run, and waits until its attempt runs.
    pub(crate) async fn ask(&self, prompt: Prompt) -> RunId<Answer> {
        let run = self.assistants.entity(prompt.id.to_string()).answer(prompt).await.unwrap();
        eventually(DEADLINE, "the attempt starts", || !self.model.tries(prompt.id).is_empty()).await;
        run
    }

    pub(crate) async fn outcome(&self, id: u64, run: RunId<Answer>) -> Outcome<Result<Text, GaveUp>> {
        timeout(300 * SECOND, self.assistants.outcome(id.to_string(), run)).await.expect("the run finishes").unwrap()
    }

    /// Begins to stop the leader, and waits until another node leads. Aborting the task crashes the stopping node.
    async fn stop_leader(&mut self, leaves: bool) -> JoinHandle<()> {
        let leader = self.cluster.leader_of(GROUP, self.caller).await;
        let node = self.cluster.take(leader);
        let stopping = tokio::spawn(async move {
            if leaves {
                node.leave().await.unwrap();
            } else {
                node.shutdown().await;
            }
        });
        let has_moved = || self.cluster.leader_now(GROUP, self.caller).is_some_and(|now| now != leader);
        eventually(DEADLINE, "another node leads", has_moved).await;
        stopping
    }

    /// Asserts that a prompt was tried again without a failure, and returns the time between the two tries.
    #[track_caller]
    fn pause_before_retry(&self, id: u64) -> Duration {
        let [first, second] = &self.model.tries(id)[..] else { panic!("{:?}", self.model.tries(id)) };
        assert_eq!((second.key, second.failures, second.overlaps), (first.key, 0, false));
        second.started - first.ended.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_or_a_leave_neither_delays_new_runs_nor_repeats_a_running_attempt() {
    // With one replica, the group moves only after the node has asked to leave.
    let one_replica: fn(NodeConfig) -> NodeConfig = |config| config.durability(Durability::development().replicas(1));
    for (leaves, settings) in [(false, one_replica), (false, |config| config), (true, |config| config)] {
        let mut service = Service::start_with(3, settings).await;
        let long = service.ask(prompt(1, 15)).await;

        let began = Instant::now();
        let stopping = service.stop_leader(leaves).await;
        service.ask(prompt(2, 0)).await;
        assert!(began.elapsed() < SECOND, "a new run has waited for {:?}", began.elapsed());

        assert_eq!(service.outcome(1, long).await, Ok(Ok(Text::Whole)));
        assert_eq!(service.model.tries(1).len(), 1);
        timeout(2 * SECOND, stopping).await.expect("the node stops after its last attempt").unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_outlasts_the_drain_timeout_of_a_stop_is_retried_at_once() {
    let mut service = Service::start(3).await;
    let run = service.ask(prompt(1, 25)).await;

    let began = Instant::now();
    service.stop_leader(false).await.await.unwrap();
    assert!((DRAIN_TIMEOUT..DRAIN_TIMEOUT + 2 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());

    assert_eq!(service.outcome(1, run).await, Ok(Ok(Text::Whole)));
    assert!(service.pause_before_retry(1) < SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_leader_hands_over_to_a_successor_that_returns() {
    for shutdowns in [1, 2] {
        let mut service = Service::start_with(3, |config| config.election_timeout(5 * SECOND)).await;
        let long = service.ask(prompt(1, 15)).await;
        let leader = service.cluster.leader_of(GROUP, service.caller).await;

        service.cluster.tear_off(leader);
        let node = service.cluster.take(leader);
        let mut stopping = join_all((0..shutdowns).map(|_| node.shutdown()));
        assert!(timeout(SECOND / 2, &mut stopping).await.is_err());
        service.cluster.network.heal();

        let asking = async {
            let began = Instant::now();
            service.ask(prompt(2, 0)).await;
            began.elapsed()
        };
        let (waited, _) = tokio::join!(asking, stopping);
        assert!(waited < 4 * SECOND, "a new run has waited for {waited:?}");
        assert_eq!(service.outcome(1, long).await, Ok(Ok(Text::Whole)));
        assert_eq!(service.model.tries(1).len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopping_leader_hands_over_to_a_successor_that_returns_late() {
    let mut service = Service::start_with(3, |config| config.election_timeout(15 * SECOND)).await;
    let long = service.ask(prompt(1, 19)).await;
    let leader = service.cluster.leader_of(GROUP, service.caller).await;

    service.cluster.tear_off(leader);
    let node = service.cluster.take(leader);
    let mut stopping = node.shutdown();
    assert!(timeout(DRAIN_TIMEOUT / 2 + SECOND, &mut stopping).await.is_err());
    service.cluster.network.heal();

    let (started, _) = tokio::join!(timeout(4 * SECOND, service.ask(prompt(2, 0))), stopping);
    assert!(started.is_ok(), "a new run waits for the attempt of the stopping node");
    assert_eq!(service.outcome(1, long).await, Ok(Ok(Text::Whole)));
    assert_eq!(service.model.tries(1).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_leader_leaves_its_waiting_runs_to_a_successor_that_returns() {
    let mut service = Service::start_with(3, |config| config.election_timeout(5 * SECOND)).await;
    service.ask(prompt(1, 15)).await;
    let leader = service.cluster.leader_of(GROUP, service.caller).await;
    let on_leader = service.cluster.node(leader).entities::<Assistant>("assistant").start().await.unwrap();

    service.cluster.tear_off(leader);
    let node = service.cluster.take(leader);
    let mut stopping = node.shutdown();
    assert!(timeout(SECOND / 2, &mut stopping).await.is_err());

    // These attempts end within `drain_timeout`, but not within the time that the stopping node has left.
    let late = |id| Prompt { takes: DRAIN_TIMEOUT - SECOND / 4, ..prompt(id, 0) };
    let asking =
        join_all((2..6).map(async |id| (id, on_leader.entity(id.to_string()).answer(late(id)).await.unwrap())));
    service.cluster.network.heal();
    let (runs, _) = tokio::join!(asking, stopping);
    for (id, run) in runs {
        assert_eq!(service.outcome(id, run).await, Ok(Ok(Text::Whole)));
        assert_eq!(service.model.tries(id).len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopping_node_hands_over_the_groups_that_it_wins_during_its_handover() {
    let mut service = Service::start_with(3, |config| config.groups(12)).await;
    service.cluster.quiet().await;
    let [stops, silent] = [1, 2].map(|step| (service.caller + step) % 3);
    // The caller's node misses these entries, so it cannot win the groups of the silent node.
    service.cluster.hold(silent, service.caller, Kind::RAFT);
    join_all((0..60).map(|id| service.ask(prompt(id, 15)))).await;

    // The handovers to the silent node take longer than the elections for its groups.
    service.cluster.isolate(silent);
    let node = service.cluster.take(stops);
    let mut stopping = node.shutdown();
    assert!(timeout(4 * SECOND, &mut stopping).await.is_err());

    let asking = timeout(SECOND, join_all((60..120).map(|id| service.ask(prompt(id, 0)))));
    let (started, _) = tokio::join!(asking, stopping);
    assert!(started.is_ok(), "new runs wait for the attempts of the stopping node");
}

#[tokio::test(start_paused = true)]
async fn a_rush_of_attempts_outlasts_the_drain_timeout_of_two_splits() {
    for nodes in [1, 3] {
        let service = Service::start(nodes).await;
        let runs = join_all((0..300).map(|id| service.ask(prompt(id, 25)))).await;

        service.cluster.split(1, 64).await;
        service.cluster.split(1, 32).await;
        assert!((0..300).all(|id| service.model.tries(id)[0].ended.is_none()), "a split has waited for an attempt");

        for (id, run) in (0..).zip(runs) {
            assert_eq!(service.outcome(id, run).await, Ok(Ok(Text::Whole)));
            assert_eq!(service.model.tries(id).len(), 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn large_results_take_turns_and_none_is_repeated() {
    let mut service = Service::start(3).await;
    let draw = async |id: u64| service.assistants.entity(id.to_string()).draw(prompt(id, 5), 1_000_000).await.unwrap();
    let runs = join_all((0..20).map(draw)).await;
    service.ask(prompt(20, 0)).await;
    let _stopping = service.stop_leader(false).await;

    let finish = async |(id, run): (u64, RunId<Draw>)| {
        assert_eq!(service.assistants.outcome(id.to_string(), run).await, Ok(Ok(Ok(1_000_000))));
        assert_eq!(service.model.tries(id).len(), 1);
        service.model.tries(id)[0].ended.unwrap().elapsed()
    };
    let delays = timeout(DEADLINE, join_all((0..).zip(runs).map(finish))).await.unwrap();
    // The carrier learns of the first commits after 50 ms.
    assert_eq!(delays.iter().filter(|delay| delay.as_millis() < 45).count(), 8, "{delays:?}");
}

#[tokio::test(start_paused = true)]
async fn a_single_node_that_stops_after_a_split_waits_once_for_its_attempts() {
    let mut service = Service::start(1).await;
    service.ask(prompt(1, 60)).await;
    service.cluster.split(1, 64).await;

    let began = Instant::now();
    service.cluster.take(0).shutdown().await;
    assert!((DRAIN_TIMEOUT..DRAIN_TIMEOUT + 2 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
    assert_eq!(service.model.tries(1).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_attempt_of_a_carrier_that_crashes_or_is_cut_off_is_retried_without_an_overlap() {
    for crashes in [true, false] {
        let mut service = Service::start(3).await;
        let run = service.ask(prompt(1, 15)).await;
        let carrier = service.cluster.leader_of(GROUP, service.caller).await;
        let stopping = service.stop_leader(false).await;

        if crashes {
            stopping.abort();
        } else {
            service.cluster.isolate(carrier);
        }
        assert_eq!(service.outcome(1, run).await, Ok(Ok(Text::Whole)));
        assert!(service.pause_before_retry(1) < 12 * SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn a_carried_attempt_gets_interruptions_cancels_and_deletes() {
    let mut service = Service::start(3).await;
    let interrupted = service.ask(prompt(1, 15)).await;
    let cancelled = service.ask(prompt(2, 15)).await;
    let deaf = service.ask(Prompt { listens: false, ..prompt(3, 15) }).await;
    let _stopping = service.stop_leader(false).await;

    let began = Instant::now();
    service.assistants.entity("1").hush().await.unwrap();
    service.assistants.cancel("2", cancelled).await.unwrap();
    service.assistants.entity("3").retire().await.unwrap();

    assert_eq!(service.outcome(1, interrupted).await, Ok(Ok(Text::Partial)));
    service.outcome(2, cancelled).await.unwrap_err();
    assert!(began.elapsed() < SECOND);
    service.outcome(3, deaf).await.unwrap_err();
    assert_eq!(began.elapsed().as_secs(), 10);
    assert_eq!([2, 3].map(|id| service.model.undone(id)), [Some(Some(Text::Partial)), Some(None)]);
    assert_eq!([1, 2, 3].map(|id| service.model.tries(id).len()), [1; 3]);
}

#[tokio::test(start_paused = true)]
async fn the_failure_of_a_carried_attempt_counts_once_in_both_forms_of_flows() {
    let mut service = Service::start(3).await;
    let older = service.assistants.entity("older");
    older.consult(Prompt { fails_once: true, ..prompt(1, 5) }).await.unwrap();
    let run = service.ask(Prompt { fails_once: true, ..prompt(2, 8) }).await;
    let _stopping = service.stop_leader(false).await;
    assert_eq!([1, 2].map(|id| service.model.tries(id)[0].ended), [None; 2]);

    assert_eq!(service.outcome(2, run).await, Ok(Ok(Text::Whole)));
    assert_eq!(older.answers().await.unwrap(), [(1, Text::Whole)]);
    for id in [1, 2] {
        assert!(service.model.tries(id).iter().map(|it| it.failures).eq([0, 1]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_operators_retry_does_not_cut_a_carried_attempt_off() {
    let service = Service::start(1).await;
    let ann = service.assistants.entity("ann");
    ann.consult(Prompt { fails_once: true, ..prompt(1, 80) }).await.unwrap();
    let is_listed = || service.model.tries(1).get(1).is_some_and(|second| second.started.elapsed() > 62 * SECOND);
    eventually(200 * SECOND, "the second try has taken a minute", is_listed).await;
    service.cluster.split(1, 64).await;

    service.assistants.stuck().await.unwrap()[0].retry().await.unwrap();

    let mut answers = service.assistants.subscribe("ann", Answers);
    while timeout(200 * SECOND, answers.next()).await.unwrap().unwrap().unwrap().is_empty() {}
    assert_eq!(service.model.tries(1).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_group_waits_for_its_attempts_while_older_nodes_may_return() {
    let mut service = Service::start_with(3, |config| config.level_max(3)).await;
    let run = service.ask(prompt(1, 5)).await;

    let _stopping = service.stop_leader(false).await;
    assert!(service.model.tries(1)[0].ended.is_some());
    assert_eq!(service.outcome(1, run).await, Ok(Ok(Text::Whole)));
    assert_eq!(service.model.tries(1).len(), 1);
}

/// With `CASTY_FIXTURE=FILE`, this also writes a new fixture.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_carried_attempt_in_the_fixture_is_awaited_and_its_retry_is_interrupted() {
    let folders = Folders::new(1);
    let file = folders.path(0).join("casty.redb");
    if let Some(fixture) = std::env::var_os("CASTY_FIXTURE") {
        write_fixture(&folders).await;
        std::fs::copy(file, fixture).unwrap();
    } else {
        unpack("084210dc/carried.redb", &file);
    }

    let model = Model::default();
    let began = Instant::now();
    let cluster = Cluster::start_in_with(&folders, |config| config.groups(1).provide(model.clone())).await;
    let assistants = cluster.entities::<Assistant>("assistant").await.remove(0);
    let run = assistants.runs::<Discuss>().all().await.unwrap()[0].id;

    assert_eq!(timeout(DEADLINE, assistants.outcome("ann", run)).await.unwrap(), Ok(Ok(Ok(()))));
    assert_eq!(assistants.entity("ann").answers().await.unwrap(), [(1, Text::Partial); 2]);
    assert!(model.tries(1)[0].started >= began + 10 * SECOND, "the mark of the handover was not read");
}

/// Stores a run whose attempt was carried through a split and lost with its process, and interrupts that run.
async fn write_fixture(folders: &Folders) {
    let model = Model::default();
    let mut cluster = Cluster::start_in_with(folders, |config| config.groups(1).provide(model.clone())).await;
    let ann = cluster.entities::<Assistant>("assistant").await[0].entity("ann");
    ann.discuss(prompt(1, 600), 1, false).await.unwrap();
    eventually(DEADLINE, "the attempt starts", || !model.tries(1).is_empty()).await;
    cluster.split(1, 64).await;
    drop(cluster.take(0));

    let mut cluster = Cluster::start_in_with(folders, |config| config.groups(1).hold_reminders()).await;
    cluster.entities::<Assistant>("assistant").await[0].entity("ann").hush().await.unwrap();
    cluster.stop().await;
}
