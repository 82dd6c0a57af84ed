//! A new build leads only when an operator tries it, and one check finds a bad release on its first node.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::time::Duration;

use casty::monitor::{CanaryGoal, CanaryReport, CanaryVerdict, FindingKind, Monitor, MonitorError, Status};
use casty::prelude::*;
use casty::testkit::Program;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, insecure, node, ready};
use casty_tests::health::assert_is_about;
use tokio::time::sleep;

use crate::bank::*;

/// The clock is paused, so this takes no time. Leaderships are balanced much sooner.
const A_WHILE: Duration = Duration::from_secs(15);

const ONE: NonZeroUsize = NonZeroUsize::MIN;

/// Three nodes in memory, on a paused clock.
struct Rollout {
    cluster: Cluster,
}

impl Rollout {
    async fn start(groups: usize) -> Self {
        let cluster =
            Cluster::start_paused(3, |config| config.groups(groups).program(old::program()).build("v1")).await;
        cluster.entities::<old::Account>(ACCOUNT).await;
        cluster.replicated(3).await;
        for (_, node) in cluster.live() {
            // Only nodes with a monitor share their failed calls.
            drop(node.monitor());
        }
        sleep(A_WHILE).await;
        Self { cluster }
    }

    /// Replaces a node by one with this build. Returns the name of the new one.
    async fn replace(&mut self, old: usize, build: &str, program: Program) -> String {
        let stopping = self.cluster.take(old);
        let number = self.cluster.size();
        let name = format!("node-{}", number + 1);
        let address = stopping.address().replace(stopping.id().as_str(), &name);
        stopping.shutdown().await;
        let config =
            insecure(&address).node_id(&*name).seeds([self.oldest().address()]).net(self.cluster.network.of(number));
        self.cluster.add(node(config.program(program).build(build)).await);
        ready(self.cluster.node(number)).await;
        self.cluster.entities::<new::Account>(ACCOUNT).await;
        sleep(A_WHILE).await;
        name
    }

    fn oldest(&self) -> &Node {
        self.cluster.live().next().unwrap().1
    }

    fn monitor(&self) -> Monitor {
        self.oldest().monitor()
    }

    async fn accounts(&self) -> Entities<new::Account> {
        self.oldest().entities(ACCOUNT).start().await.unwrap()
    }

    /// Makes deposits in all groups, and returns the programs that have run them.
    async fn programs(&self) -> Vec<String> {
        let accounts = self.accounts().await;
        let mut programs = BTreeSet::new();
        for id in ids() {
            programs.insert(accounts.entity(id).ask(Deposit(1)).await.map_or("failed".to_owned(), |reply| reply.0));
        }
        programs.into_iter().collect()
    }

    async fn check(&self) -> CanaryReport {
        self.monitor().check_canary(&CanaryGoal::default()).await.unwrap()
    }
}

fn led_by(node: &Node, name: &str) -> usize {
    node.leaders().into_iter().filter(|(_, leader)| leader.as_ref().is_some_and(|it| it.as_str() == name)).count()
}

#[tokio::test(start_paused = true)]
async fn a_release_in_which_each_write_panics_is_found_on_its_first_node() {
    let mut rollout = Rollout::start(1).await;
    let canary = rollout.replace(0, "v2", broken::program()).await;
    assert_eq!(rollout.programs().await, ["old"]);
    let report = rollout.monitor().cluster().await;
    assert_eq!(report.nodes.iter().map(|node| node.build.as_deref().unwrap()).collect::<Vec<_>>(), ["v1", "v1", "v2"]);
    assert_eq!(report.health.status, Status::Ok);
    assert_is_about(&report.health.findings[0], FindingKind::NewBuild, &["node-4", "build v2"]);
    assert!(matches!(rollout.monitor().check_canary(&CanaryGoal::default()).await, Err(MonitorError::Refused(_))));

    assert_eq!(rollout.monitor().start_canary(&canary, ONE).await.unwrap().leads, 1);
    sleep(3 * A_WHILE).await;
    assert_eq!(rollout.check().await.verdict, CanaryVerdict::Undecided, "it has had no work");
    assert_eq!(rollout.programs().await, ["failed"]);
    let report = rollout.check().await;
    assert_eq!((report.verdict, &*report.reason), (CanaryVerdict::Failed, "24 handlers have panicked."));

    assert_eq!(rollout.monitor().stop_canary().await.unwrap(), []);
    assert_eq!(rollout.programs().await, ["old"]);
    assert!(matches!(rollout.monitor().accept_canary().await, Err(MonitorError::Refused(_))));

    rollout.replace(3, "v1", old::program()).await;
    rollout.replace(4, "v2", broken::program()).await;
    assert_is_about(
        &rollout.monitor().cluster().await.health.findings[0],
        FindingKind::StoppedBuild,
        &["node-6", "build v2"],
    );
}

#[tokio::test(start_paused = true)]
async fn a_canary_is_blamed_only_for_work_that_was_not_stuck_before() {
    let mut rollout = Rollout::start(1).await;
    rollout.accounts().await.entity("ann").ask(Jam(false)).await.unwrap();
    let canary = rollout.replace(0, "v2", old::program()).await;
    let wrong_node = rollout.monitor().start_canary("node-2", ONE).await.unwrap_err();
    assert!(wrong_node.to_string().contains("its build v1 is not new"), "{wrong_node}");
    rollout.monitor().start_canary(&canary, NonZeroUsize::MAX).await.unwrap();
    rollout.programs().await;
    sleep(3 * A_WHILE).await;
    let report = rollout.check().await;
    assert!(report.panics > 0 && report.verdict == CanaryVerdict::Passed, "{report:?}");
    rollout.accounts().await.entity("bob").ask(Jam(false)).await.unwrap();
    sleep(Duration::from_millis(500)).await;
    assert_eq!(rollout.check().await.reason, "1 reminder, post or run has failed.");
}

#[tokio::test(start_paused = true)]
async fn a_canary_passes_only_after_writes_and_time_and_a_failed_call_counts() {
    let mut rollout = Rollout::start(1).await;
    rollout.programs().await;
    let canary = rollout.replace(0, "v2", handlers::program()).await;
    rollout.monitor().start_canary(&canary, ONE).await.unwrap();
    let accounts = rollout.accounts().await;
    for id in ids() {
        accounts.entity(id).ask(Fill(1, false)).await.unwrap_err();
    }
    assert!(rollout.check().await.reason.starts_with("The canary has made 0 of 20 writes"));
    assert_eq!(rollout.programs().await, ["handlers"]);
    assert_eq!(rollout.check().await.verdict, CanaryVerdict::Undecided);
    sleep(2 * A_WHILE).await;
    assert_eq!(rollout.check().await.verdict, CanaryVerdict::Passed);
    accounts.entity("large").ask(Fill(32 << 20, true)).await.unwrap_err();
    sleep(A_WHILE).await;
    assert_eq!(rollout.check().await.reason, "1 call has failed in the cluster.");
}

#[tokio::test(start_paused = true)]
async fn a_new_version_gets_one_group_then_its_share_and_loses_all_when_it_is_stopped() {
    let mut rollout = Rollout::start(3).await;
    let canary = rollout.replace(0, "v2", new::program()).await;
    assert_eq!(rollout.programs().await, ["old"]);
    rollout.monitor().start_canary(&canary, ONE).await.unwrap();
    assert_eq!(rollout.programs().await, ["new", "old"]);
    sleep(A_WHILE).await;
    assert_eq!(led_by(rollout.oldest(), &canary), 1);
    assert_eq!(rollout.monitor().accept_canary().await.unwrap(), "v2");
    let second = rollout.replace(1, "v2", new::program()).await;
    assert!(led_by(rollout.oldest(), &second) > 0);

    assert_eq!(rollout.monitor().stop_canary().await.unwrap(), []);
    // Neither the entities of the new version nor its messages bring a group back.
    assert_eq!(rollout.programs().await, ["old"]);
    rollout.accounts().await.entity("0").ask(GetNote).await.unwrap_err();
    sleep(A_WHILE).await;
    assert_eq!(rollout.programs().await, ["old"]);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_needs_a_new_handler_moves_once() {
    let mut rollout = Rollout::start(3).await;
    let new = rollout.replace(0, "v2", handlers::program()).await;
    assert_eq!(led_by(rollout.oldest(), &new), 0);
    rollout.accounts().await.entity("ann").ask(GetNote).await.unwrap();
    sleep(A_WHILE).await;
    assert_eq!(led_by(rollout.oldest(), &new), 1);
}

#[tokio::test(start_paused = true)]
async fn the_groups_of_a_node_that_stops_or_crashes_go_to_the_earlier_build() {
    for (gone, crashes) in [(1, false), (2, false), (1, true), (2, true)] {
        let mut rollout = Rollout::start(6).await;
        rollout.replace(0, "v2", broken::program()).await;
        let mut stopping = None;
        if crashes {
            rollout.cluster.crash(gone);
        } else {
            // The deposits run beside the hand-over.
            let node = rollout.cluster.take(gone);
            stopping = Some(tokio::spawn(async move { node.shutdown().await }));
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(rollout.programs().await, ["old"], "{gone} {crashes}");

        // The nodes of the next round have the same names and addresses.
        if let Some(stopping) = stopping {
            stopping.await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollout_without_a_canary_ends_balanced_and_its_rollback_can_take_all_groups_at_once() {
    let mut rollout = Rollout::start(3).await;
    for node in 0..3 {
        rollout.replace(node, "v2", handlers::program()).await;
    }
    assert_eq!(rollout.monitor().cluster().await.health.findings, []);
    assert!(rollout.cluster.live().all(|(_, node)| led_by(node, node.id().as_str()) > 0));
    let back = rollout.replace(3, "v1", old::program()).await;
    rollout.monitor().start_canary(&back, NonZeroUsize::MAX).await.unwrap();
    assert_eq!(rollout.programs().await, ["old"]);

    // The other nodes still send the messages of the bad release.
    let note = rollout.accounts().await.entity("0").ask(GetNote).await;
    sleep(A_WHILE).await;
    assert_eq!(rollout.programs().await, ["old"]);
    assert!(matches!(note, Err(AskError::Unavailable { .. })), "{note:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_canary_that_restarts_has_failed_and_is_no_canary_any_more() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.program(old::program())).await;
    cluster.entities::<old::Account>(ACCOUNT).await;
    eventually(DEADLINE, "level 3", || cluster.live().all(|(_, node)| node.level() >= 3)).await;
    let monitor = cluster.node(1).monitor();
    let mut restart = async || {
        cluster.take(0).shutdown().await;
        cluster.begin_restart_with(&folders, [0], |config| config.program(old::program()).build("v2")).await;
        ready(cluster.node(0)).await;
    };
    restart().await;
    monitor.start_canary("node-1", ONE).await.unwrap();
    let nodes = monitor.cluster().await.nodes.clone();
    assert!(nodes[0].is_canary);
    assert_eq!(nodes[1].build.as_ref().unwrap().len(), 8, "the label is a hash of the executable file");
    restart().await;
    assert!(matches!(monitor.accept_canary().await, Err(MonitorError::Refused(_))));
    assert_eq!(monitor.check_canary(&CanaryGoal::default()).await.unwrap().verdict, CanaryVerdict::Failed);
    assert!(!monitor.cluster().await.nodes[0].is_canary);
}
