//! The cluster events that nodes publish.

use std::sync::{Arc, Mutex};

use casty::GroupId;
use casty::cluster::ClusterEvent;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, REMOVE_AFTER, config, eventually, node, ready};
use tokio::time::timeout;

/// Records each event of a node as a line of text.
struct Reporter(Lines);

type Lines = Arc<Mutex<Vec<String>>>;

#[actor(local)]
impl Reporter {
    #[handler]
    fn hear(&mut self, event: ClusterEvent) {
        let line = match event {
            ClusterEvent::MemberUp(member) => format!("{} is up", member.id),
            ClusterEvent::MemberUnreachable(member) => format!("{} is unreachable", member.id),
            ClusterEvent::MemberLeft(member) => format!("{} has left", member.id),
            ClusterEvent::LeaderChanged { leader: Some(leader) } => format!("{leader} leads"),
            _ => return,
        };
        self.0.lock().unwrap().push(line);
    }
}

/// A cluster with a record of all events of each node.
struct Recorded {
    cluster: Cluster,
    nodes: Vec<(ActorRef<Reporter>, Lines)>,
}

impl Recorded {
    async fn start(size: usize, settings: impl Fn(NodeConfig) -> NodeConfig) -> Self {
        let mut recorded = Self { cluster: Cluster::empty().await, nodes: Vec::new() };
        for number in 0..size {
            let seed = recorded.cluster.live().next().map_or("127.0.0.1:1".to_owned(), |(_, node)| node.address());
            recorded.add(settings(config(number + 1, size).seeds([seed]))).await;
        }
        for (_, node) in recorded.cluster.live() {
            ready(node).await;
        }
        recorded
    }

    /// Starts a node, and subscribes to its events before it finds the cluster.
    async fn add(&mut self, config: NodeConfig) {
        let node = node(config.net(self.cluster.network.of(self.nodes.len()))).await;
        let lines = Lines::default();
        let reporter = node.spawn(Reporter(lines.clone())).await.unwrap();
        assert!(node.events().subscribe(&reporter));
        self.nodes.push((reporter, lines));
        self.cluster.add(node);
    }

    fn lines(&self, number: usize) -> Vec<String> {
        self.nodes[number].1.lock().unwrap().clone()
    }

    /// Skips the first `before` events of a node, and waits until `line` is among its later ones. Returns all later events.
    async fn next(&self, number: usize, before: usize, line: &str) -> Vec<String> {
        let since = || self.lines(number).split_off(before);
        eventually(DEADLINE, line, || since().iter().any(|event| event == line)).await;
        since()
    }
}

/// Returns the events about the node with this id, without changes of the leader.
fn of(lines: &[String], id: &str) -> Vec<String> {
    lines.iter().filter(|line| line.starts_with(id) && !line.ends_with("leads")).cloned().collect()
}

#[tokio::test(start_paused = true)]
async fn every_node_reports_once_that_each_member_is_up_and_who_leads() {
    let recorded = Recorded::start(3, |config| config).await;
    let leader = recorded.cluster.node(recorded.cluster.leader_of(GroupId::META, 0).await).id();
    for number in 0..3 {
        recorded.next(number, 0, &format!("{leader} leads")).await;
        let mut up: Vec<_> = recorded.lines(number).into_iter().filter(|line| !line.ends_with("leads")).collect();
        eventually(DEADLINE, "all three are up", || {
            up = recorded.lines(number).into_iter().filter(|line| !line.ends_with("leads")).collect();
            up.len() >= 3
        })
        .await;
        up.sort();
        assert_eq!(up, ["node-1 is up", "node-2 is up", "node-3 is up"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_node_and_the_others_report_each_other_as_unreachable_and_later_as_up() {
    let recorded = Recorded::start(3, |config| config).await;
    let before: Vec<_> = (0..3).map(|number| recorded.lines(number).len()).collect();
    recorded.cluster.tear_off(2);
    let seen_by = |number: usize| if number == 2 { &["node-1", "node-2"][..] } else { &["node-3"] };
    for (number, before) in before.iter().enumerate() {
        for other in seen_by(number) {
            recorded.next(number, *before, &format!("{other} is unreachable")).await;
        }
    }
    recorded.cluster.network.heal();
    for (number, before) in before.iter().enumerate() {
        for other in seen_by(number) {
            let since = recorded.next(number, *before, &format!("{other} is up")).await;
            let lines = of(&since, other);
            assert_eq!(lines[0], format!("{other} is unreachable"));
            assert!(lines.windows(2).all(|two| two[0] != two[1]), "no event is reported twice: {lines:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_is_reported_as_left_and_never_as_unreachable() {
    let mut recorded = Recorded::start(4, |config| config).await;
    let leaver = recorded.cluster.take(3);
    timeout(DEADLINE, leaver.leave()).await.unwrap().unwrap();
    drop(leaver);
    for number in 0..3 {
        recorded.next(number, 0, "node-4 has left").await;
        assert_eq!(of(&recorded.lines(number), "node-4"), ["node-4 is up", "node-4 has left"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crashed_node_is_reported_as_unreachable_then_as_left_and_its_replacement_as_up() {
    let mut recorded = Recorded::start(4, |config| config.remove_after(REMOVE_AFTER)).await;
    recorded.cluster.crash(3);
    for number in 0..3 {
        recorded.next(number, 0, "node-4 has left").await;
    }
    recorded.cluster.settled_on(&[0, 1, 2]).await;
    let seed = recorded.cluster.node(0).address();
    recorded.add(config(4, 4).seeds([seed]).remove_after(REMOVE_AFTER)).await;
    for number in 0..3 {
        let before = recorded.lines(number).iter().position(|line| line == "node-4 has left").unwrap();
        recorded.next(number, before, "node-4 is up").await;
        let all = ["node-4 is up", "node-4 is unreachable", "node-4 has left", "node-4 is up"];
        assert_eq!(of(&recorded.lines(number), "node-4"), all);
    }
    // The new node reads the earlier history of the cluster, but reports only the current state.
    recorded.next(4, 0, "node-4 is up").await;
    for id in ["node-1", "node-2", "node-3", "node-4"] {
        recorded.next(4, 0, &format!("{id} is up")).await;
        assert_eq!(of(&recorded.lines(4), id), [format!("{id} is up")]);
    }
}

#[tokio::test(start_paused = true)]
async fn when_the_leader_crashes_the_other_nodes_report_the_new_leader() {
    let mut recorded = Recorded::start(3, |config| config).await;
    let old = recorded.cluster.leader_of(GroupId::META, 0).await;
    let before: Vec<_> = (0..3).map(|number| recorded.lines(number).len()).collect();
    let survivors: Vec<_> = (0..3).filter(|number| *number != old).collect();
    let lost = recorded.cluster.node(old).id();
    recorded.cluster.crash(old);
    for number in &survivors {
        eventually(DEADLINE, "another node leads", || recorded.cluster.leader_now(GroupId::META, *number).is_some())
            .await;
    }
    let new = recorded.cluster.node(recorded.cluster.leader_of(GroupId::META, survivors[0]).await).id();
    for number in survivors {
        let since = recorded.next(number, before[number], &format!("{new} leads")).await;
        assert!(since.iter().all(|line| !line.starts_with(lost.as_str()) || !line.ends_with("leads")), "{since:?}");
    }
}
