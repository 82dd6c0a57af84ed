//! The heartbeats of many groups share frames, but each group has its own fate.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, command, key, soon};
use super::recorder::Recorder;
use crate::base::GroupId;
use crate::raft::engine::BUNDLED_MAX;
use crate::raft::{Group, LeaderId, RaftSettings};
use crate::storage::MemoryLog;

/// More commits than may wait for a machine. If the machine is held, its core then hangs.
const COMMITS: u64 = 2_500;

/// Three nodes with several groups, all of which one node leads.
struct ManyGroups {
    cluster: Cluster,
    leader: usize,
    /// The replicas of each group, by node.
    groups: Vec<Vec<Arc<Group>>>,
}

impl ManyGroups {
    async fn start(count: usize) -> Self {
        let (cluster, leader, _) = Cluster::three(RaftSettings::default()).await;
        let mut groups = vec![cluster.nodes.iter().map(|node| node.group.clone()).collect()];
        let voters = [0, 1, 2].map(key);
        for id in 2..=count as u16 {
            let mut replicas = Vec::new();
            for node in &cluster.nodes {
                let machine = Box::new(Recorder::new().0);
                replicas.push(node.host.open(GroupId(id), Arc::new(MemoryLog::new()), machine, &voters).await.unwrap());
            }
            replicas[leader].campaign().await;
            leads(&replicas[leader]).await;
            groups.push(replicas);
        }

        // The first confirmations end.
        sleep(Duration::from_millis(250)).await;
        Self { cluster, leader, groups }
    }

    /// Returns the leadership of each group, as far as the first leader still reports it.
    fn leaderships(&self) -> Vec<Option<LeaderId>> {
        self.groups.iter().map(|replicas| replicas[self.leader].leadership().borrow().ours).collect()
    }

    async fn frames_of_ten_rounds(&self) -> u64 {
        let before = self.cluster.net.frames();
        sleep(10 * RaftSettings::default().heartbeat).await;
        self.cluster.net.frames() - before
    }

    /// Commits so many entries in the first group that a core whose machine is held hangs.
    async fn flood_first_group(&self) {
        let group = &self.groups[0][self.leader];
        let id = leads(group).await;
        for number in 0..COMMITS {
            group.propose(id, command(number), Box::new(drop));
            sleep(Duration::from_millis(6)).await;
        }
    }

    /// Waits until one of the first followers leads a group.
    async fn successor(&self, group: usize) -> &Group {
        let others = self.cluster.others(self.leader);
        let [one, other] = [others[0], others[1]].map(|node| &*self.groups[group][node]);
        tokio::select! {
            _ = leads(one) => one,
            _ = leads(other) => other,
        }
    }
}

async fn leads(group: &Group) -> LeaderId {
    soon("the node leads", group.leadership().wait_for(|now| now.ours.is_some())).await.unwrap().ours.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_round_takes_one_frame_to_each_peer_and_one_back_unless_the_peer_is_older() {
    let many = ManyGroups::start(20).await;
    let leaderships = many.leaderships();
    assert_eq!(many.frames_of_ten_rounds().await, 10 * (2 + 2));

    many.cluster.net.make_older(key(many.cluster.others(many.leader)[0]));
    assert_eq!(many.frames_of_ten_rounds().await, 10 * (2 + 2 * 20));
    assert_eq!(many.leaderships(), leaderships);
    many.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn the_heartbeats_that_do_not_fit_into_a_frame_take_a_second_one() {
    let many = ManyGroups::start(BUNDLED_MAX + 2).await;
    assert_eq!(many.frames_of_ten_rounds().await, 10 * 2 * (2 + 2));
    assert!(many.leaderships().iter().all(Option::is_some));
    many.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_loses_the_group_that_hangs_and_keeps_the_others() {
    let many = ManyGroups::start(4).await;
    let leaderships = many.leaderships();
    let held = many.groups[0][many.leader].hold_machine().await;
    many.flood_first_group().await;

    soon("a write", many.successor(0).await.write(command(0))).await.unwrap();
    assert_eq!(many.leaderships()[1..], leaderships[1..]);
    drop(held);
    many.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_group_that_hangs_answers_for_the_others_only() {
    let many = ManyGroups::start(3).await;
    let leaderships = many.leaderships();
    let followers = many.cluster.others(many.leader);
    let held = many.groups[0][followers[0]].hold_machine().await;
    many.flood_first_group().await;

    // The leader now depends on that follower, for more heartbeats than it serves at a time.
    many.cluster.isolate(followers[1]);
    sleep(Duration::from_secs(400)).await;
    assert_eq!(many.leaderships()[0], None);
    assert_eq!(many.leaderships()[1..], leaderships[1..]);
    drop(held);
    many.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_that_a_follower_has_closed_takes_no_answer_from_the_others() {
    let many = ManyGroups::start(3).await;
    let leaderships = many.leaderships();
    for follower in many.cluster.others(many.leader) {
        many.cluster.nodes[follower].host.close(GroupId(1)).await;
    }

    sleep(Duration::from_secs(2)).await;
    assert_eq!(many.leaderships()[0], None);
    assert_eq!(many.leaderships()[1..], leaderships[1..]);
    many.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn the_groups_of_a_silent_leader_are_replaced_after_a_lease_and_an_election() {
    let many = ManyGroups::start(20).await;
    for follower in many.cluster.others(many.leader) {
        many.cluster.net.lose(key(many.leader), key(follower), u32::MAX);
    }

    let began = Instant::now();
    for group in 0..20 {
        many.successor(group).await;
    }
    assert!(began.elapsed() <= 2 * RaftSettings::default().election_max, "{:?}", began.elapsed());
    many.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn confirmations_wait_for_no_other_group() {
    let many = ManyGroups::start(3).await;
    let followers = many.cluster.others(many.leader);
    let held = many.groups[0][followers[0]].hold_machine().await;
    many.flood_first_group().await;
    many.cluster.isolate(followers[1]);

    let group = &many.groups[1][many.leader];
    let id = leads(group).await;
    let confirm = async || assert!(group.engine().confirm(id, Duration::from_secs(1)).await);
    confirm().await;
    for _ in 0..500 {
        sleep(Duration::from_millis(1)).await;
        let began = Instant::now();
        confirm().await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
    drop(held);
    many.cluster.shutdown().await;
}
