//! Long attempts whose leader loses its majority without a crash.

use std::time::Duration;

use casty::cluster::NodeConfig;
use casty_tests::assistant::*;
use casty_tests::cluster::{DEADLINE, eventually};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use crate::handovers::{GROUP, Service, prompt};
use crate::stage::SECOND;

impl Service {
    /// Cuts the leader off, and waits until the other nodes have elected one of them.
    async fn depose_leader(&self) {
        let leader = self.cluster.leader_of(GROUP, self.caller).await;
        let other = self.cluster.other_than(&[leader]);
        self.cluster.tear_off(leader);

        let has_moved = || self.cluster.leader_now(GROUP, other).is_some_and(|now| now != leader);
        eventually(DEADLINE, "another node leads", has_moved).await;
    }

    /// Ends all faults, and waits until each node knows the same leader.
    async fn heal(&self) {
        self.cluster.network.heal();
        let leader = |node| self.cluster.leader_now(GROUP, node);
        let agree = || leader(0).is_some() && (1..3).all(|node| leader(node) == leader(0));
        eventually(DEADLINE, "all nodes know the leader", agree).await;
    }

    async fn wait_for_tries(&self, id: u64, tries: usize) {
        eventually(3 * DEADLINE, "the attempt is tried again", || self.model.tries(id).len() >= tries).await;
    }

    /// Cuts all links until the running try is dropped. Returns the number of tries until then.
    async fn outage(&self, id: u64) -> usize {
        for node in 0..3 {
            self.cluster.isolate(node);
        }
        eventually(DEADLINE, "the try is dropped", || self.model.tries(id).iter().all(|it| it.ended.is_some())).await;
        let tries = self.model.tries(id).len();
        self.heal().await;
        tries
    }

    /// Returns whether the next try begins within `patience` after an outage.
    async fn retries_after_outage(&self, id: u64, patience: Duration) -> bool {
        let tries = self.outage(id).await;
        timeout(patience, self.wait_for_tries(id, tries + 1)).await.is_ok()
    }

    /// Waits for this number of tries, and returns for how long the last leader has led meanwhile.
    async fn wait_under_one_leader(&self, id: u64, tries: usize) -> Duration {
        let mut leader = self.cluster.leader_now(GROUP, self.caller);
        let mut since = Instant::now();
        eventually(3 * DEADLINE, "the attempt is tried again", || {
            let now = self.cluster.leader_now(GROUP, self.caller);
            if now != leader {
                (leader, since) = (now, Instant::now());
            }
            self.model.tries(id).len() >= tries
        })
        .await;
        since.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn attempts_continue_if_their_node_leads_again_after_a_pause() {
    let service = Service::start(3).await;
    let leader = service.cluster.leader_of(GROUP, service.caller).await;
    // Half of them end during the pause.
    let runs = join_all((0..20).map(|id| service.ask(prompt(id, if id < 10 { 1 } else { 8 })))).await;
    let older = service.assistants.entity("older");
    older.consult(prompt(20, 8)).await.unwrap();
    service.wait_for_tries(20, 1).await;

    // No node reaches another, so nobody is elected.
    for node in 0..3 {
        service.cluster.isolate(node);
    }
    let has_paused =
        || service.cluster.leader_now(GROUP, leader).is_none() && service.model.tries(0)[0].ended.is_some();
    eventually(DEADLINE, "the leader has lost its majority", has_paused).await;
    service.heal().await;
    assert_eq!(service.cluster.leader_now(GROUP, leader), Some(leader));

    for (id, run) in (0..).zip(runs) {
        assert_eq!(service.outcome(id, run).await, Ok(Ok(Text::Whole)));
    }
    let mut answers = service.assistants.subscribe("older", Answers);
    while answers.next().await.unwrap().unwrap().is_empty() {}
    assert!((0..=20).all(|id| service.model.tries(id).len() == 1));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stays_cut_off_drops_its_attempt_after_five_seconds() {
    assert_eq!(seconds_until_a_cut_off_try_ends(|config| config).await, 5);
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_no_attempt_while_older_nodes_may_return() {
    assert_eq!(seconds_until_a_cut_off_try_ends(|config| config.level_max(4)).await, 0);
}

async fn seconds_until_a_cut_off_try_ends(settings: fn(NodeConfig) -> NodeConfig) -> u64 {
    let service = Service::start_with(3, settings).await;
    service.ask(prompt(1, 60)).await;

    let began = Instant::now();
    service.depose_leader().await;
    service.wait_for_tries(1, 2).await;
    assert!(began.elapsed() < 2 * SECOND, "the retry has waited for the old leader");

    eventually(DEADLINE, "the first try ends", || service.model.tries(1)[0].ended.is_some()).await;
    (service.model.tries(1)[0].ended.unwrap() - began).as_secs()
}

#[tokio::test(start_paused = true)]
async fn leaders_that_are_cut_off_without_a_crash_do_not_delay_a_run() {
    let service = Service::start(3).await;
    let run = service.ask(prompt(1, 30)).await;

    for outage in 0..8 {
        let tries = service.outage(1).await;
        // Each leader waits ten seconds for a try that was carried, and the group may move back when the links are steady again.
        let waited = service.wait_under_one_leader(1, tries + 1).await;
        assert!(waited < 12 * SECOND, "outage {outage} has delayed the run by {waited:?}");
    }
    assert_eq!(service.outcome(1, run).await, Ok(Ok(Text::Whole)));
}

#[tokio::test(start_paused = true)]
async fn a_cancel_does_not_wait_for_the_delay_after_lost_tries() {
    // At this level, nobody reports that a try has crashed no process.
    let service = Service::start_with(3, |config| config.level_max(4)).await;
    let run = service.ask(prompt(1, 500)).await;
    while service.retries_after_outage(1, 30 * SECOND).await {
        assert!(service.model.tries(1).len() < 8, "lost tries delay the run");
    }

    let began = Instant::now();
    service.assistants.cancel("1", run).await.unwrap();
    service.outcome(1, run).await.unwrap_err();
    // The delay would last another 25 s or more. A leader that has just begun holds the undo back for six.
    assert!(began.elapsed() < 7 * SECOND, "{:?}", began.elapsed());
    assert_eq!(service.model.undone(1), Some(None));
}

#[tokio::test(start_paused = true)]
async fn an_undo_does_not_overtake_the_try_on_a_leader_that_is_cut_off() {
    let service = Service::start(3).await;
    let run = service.ask(prompt(1, 60)).await;
    service.depose_leader().await;
    service.wait_for_tries(1, 2).await;

    service.assistants.cancel("1", run).await.unwrap();
    eventually(8 * SECOND, "the attempt is undone", || service.model.undone(1).is_some()).await;
    assert!(service.model.tries(1).iter().all(|it| it.ended.is_some()), "{:?}", service.model.tries(1));
}
