//! Slow links make calls slower or move leaderships, but never stop a well-connected majority.

use std::time::Duration;

use casty::GroupId;
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, insecure, node, ready};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::delays::{Delays, address};

/// The meta group and the only data group.
const GROUPS: [GroupId; 2] = [GroupId::META, GroupId(1)];

struct Setup {
    cluster: Cluster,
    delays: Delays,
    accounts: Vec<Entities<Account>>,
}

impl Setup {
    /// Starts nodes that are this many milliseconds apart.
    async fn start(size: usize, round_trip: u64, settings: impl Fn(NodeConfig) -> NodeConfig) -> Self {
        let delays = Delays::new(round_trip);
        let mut cluster = Cluster::empty().await;
        let start = |number| {
            let config = insecure(&address(number)).node_id(format!("node-{number}")).expected_size(size).groups(1);
            let config = config.seeds((0..size).map(address)).remove_after(Duration::from_secs(600));
            node(settings(config.net(delays.of(number))))
        };
        for node in join_all((0..size).map(start)).await {
            ready(&node).await;
            cluster.add(node);
        }
        let accounts = cluster.entities("account").await;
        Self { cluster, delays, accounts }
    }

    /// Starts nodes with fast links, of which node 0 leads all groups.
    async fn fast(size: usize) -> Self {
        let setup = Self::start(size, 2, |config| config).await;
        eventually(DEADLINE, "node 0 leads", || setup.leaders() == [Some(0); 2]).await;
        setup
    }

    fn leaders(&self) -> [Option<usize>; 2] {
        GROUPS.map(|group| self.cluster.leader_now(group, 1))
    }

    fn terms(&self) -> [u64; 2] {
        GROUPS.map(|group| self.cluster.status(1, group).term)
    }

    /// Writes and reads through node 1 for this many seconds. No call may fail.
    async fn call_for(&self, seconds: u64) {
        let account = self.accounts[1].entity("alice");
        let end = Instant::now() + Duration::from_secs(seconds);
        while Instant::now() < end {
            account.deposit(Deposit { amount: 1 }).await.unwrap();
            account.ask(GetBalance).await.unwrap();
            sleep(Duration::from_millis(350)).await;
        }
    }

    /// Checks that the groups keep their leaders, and that both of them commit.
    async fn assert_stable(&self) {
        let terms = self.terms();
        self.call_for(10).await;
        self.cluster.node(1).entities::<Account>("savings").start().await.unwrap();
        assert_eq!(self.terms(), terms);
    }

    /// Returns the findings of node 1 about slow links.
    async fn findings(&self) -> Vec<(Status, String)> {
        let report = self.cluster.node(1).monitor().cluster().await;
        let findings = report.health.findings.iter().filter(|finding| finding.kind == FindingKind::LinkSlow);
        findings.map(|finding| (finding.status, finding.text.clone())).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_moderately_slow_links_keeps_serving() {
    let setup = Setup::fast(3).await;
    let terms = setup.terms();
    for round_trip in [104, 198, 150, 120] {
        setup.delays.set(round_trip, |node, _| node == 0);
        setup.call_for(6).await;
    }
    assert_eq!(setup.terms(), terms);
    let text = "node-0 has slow links to node-1 and node-2.";
    assert_eq!(setup.findings().await, [(Status::Ok, text.to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn a_very_slow_leader_is_replaced_until_its_links_recover() {
    for round_trip in [220, 290, 400, 1_000, 2_400, 10_000] {
        println!("{round_trip} ms");
        let setup = Setup::fast(3).await;
        setup.delays.set(round_trip, |node, _| node == 0);
        setup.call_for(10).await;
        assert!(!setup.leaders().contains(&Some(0)));
        setup.assert_stable().await;

        setup.delays.set(2, |_, _| true);
        setup.cluster.entities::<Account>("savings").await;
        eventually(DEADLINE, "node 0 leads again", || setup.leaders() == [Some(0); 2]).await;
    }
}

/// Such a leader stays confirmed, but its lease is nearly over when an answer renews it.
#[tokio::test(start_paused = true)]
async fn a_leader_whose_round_trips_take_nearly_a_whole_lease_is_replaced() {
    for round_trip in (270..=300).step_by(2) {
        println!("{round_trip} ms");
        let setup = Setup::fast(3).await;
        for round_trip in [100, 190, round_trip] {
            setup.delays.set(round_trip, |node, _| node == 0);
            setup.call_for(2).await;
        }
        setup.call_for(8).await;
        assert!(!setup.leaders().contains(&Some(0)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_slows_down_gradually_disturbs_neither_calls_nor_gossip() {
    for slow in [0, 2] {
        let setup = Setup::fast(3).await;
        let slow_down = async {
            let mut round_trip = 80;
            while round_trip < 6_000 {
                setup.delays.set(round_trip, move |node, _| node == slow);
                setup.call_for(1).await;
                round_trip += round_trip / 6;
            }
            setup.assert_stable().await;
        };
        let healthy = setup.cluster.node(2 - slow).id();
        let is_missed = || !setup.cluster.node(1).members().iter().any(|member| member.id == healthy);
        tokio::select! {
            () = slow_down => {}
            () = eventually(Duration::from_secs(600), "the test ends", is_missed) => panic!("{healthy} is declared down"),
        }
        let members = setup.cluster.node(1).members();
        assert!(members.iter().all(|member| member.bump == 0), "a node has rejoined: {members:?}");
        let findings = setup.findings().await;
        assert!(
            matches!(&findings[..], [(Status::Degraded, text)] if text.contains(&format!("node-{slow}"))),
            "{findings:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_follower_causes_no_election() {
    for round_trip in [250, 700, 2_400] {
        let setup = Setup::fast(3).await;
        let terms = setup.terms();
        setup.delays.set(round_trip, |node, _| node == 2);
        setup.assert_stable().await;
        assert_eq!(setup.terms(), terms, "{round_trip} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_close_only_to_the_leader_does_not_get_the_leadership_back() {
    let setup = Setup::fast(5).await;
    setup.delays.set(400, |node, _| node == 0);
    setup.call_for(6).await;
    let leader = setup.cluster.leader_of(GroupId::META, 1).await;
    setup.delays.set(400, move |node, other| node == 0 && other != leader);
    setup.assert_stable().await;
}

#[tokio::test(start_paused = true)]
async fn the_status_names_a_slow_link_between_two_other_nodes_until_it_recovers() {
    let setup = Setup::fast(3).await;
    setup.delays.set(200, |node, other| (node, other) == (0, 2));
    setup.call_for(6).await;
    let text = "node-0 has a slow link to node-2.";
    assert_eq!(setup.findings().await, [(Status::Degraded, text.to_owned())]);

    setup.delays.set(2, |_, _| true);
    setup.call_for(6).await;
    assert_eq!(setup.findings().await, []);
}

#[tokio::test(start_paused = true)]
async fn distant_nodes_form_a_cluster_with_the_advised_timeouts() {
    for millis in [100, 150, 400, 1_000] {
        println!("{millis} ms");
        let round_trip = Duration::from_millis(millis);
        let advised = |config: NodeConfig| config.election_timeout(3 * round_trip).link_timeout(10 * round_trip);
        let setup = Setup::start(3, millis, advised).await;
        setup.call_for(15).await;
        setup.assert_stable().await;
        assert_eq!(setup.findings().await, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_whose_links_are_all_slow_forms_and_replaces_a_leader() {
    for round_trip in [104, 180] {
        println!("{round_trip} ms");
        let mut setup = Setup::start(3, round_trip, |config| config).await;
        setup.call_for(5).await;
        setup.assert_stable().await;

        let crashed = if setup.leaders()[1] == Some(2) { 2 } else { 0 };
        setup.cluster.crash(crashed);
        eventually(DEADLINE, "the others lead", || !setup.leaders().contains(&None)).await;
        setup.call_for(2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_can_still_propose_stays_if_no_other_node_is_nearer() {
    for round_trip in [216, 226, 236, 246] {
        println!("{round_trip} ms");
        let setup = Setup::fast(3).await;
        for step in 1..=8 {
            setup.delays.set(round_trip * step / 8, |_, _| true);
            setup.call_for(1).await;
        }
        setup.call_for(60).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_a_well_connected_majority_says_why_and_recovers() {
    let setup = Setup::fast(3).await;
    setup.delays.set(400, |_, _| true);
    let end = Instant::now() + DEADLINE;
    while setup.findings().await.is_empty() {
        assert!(Instant::now() < end, "the status names no slow link");
        sleep(Duration::from_secs(1)).await;
    }

    setup.delays.set(2, |_, _| true);
    eventually(DEADLINE, "the groups have leaders", || !setup.leaders().contains(&None)).await;
    setup.call_for(2).await;
}
