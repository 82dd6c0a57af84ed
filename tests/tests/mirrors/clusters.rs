//! Mirrors of several nodes, through failovers, splits and rollouts.

use casty::cluster::GroupId;
use casty::cluster::Kind;
use casty::mirror::{Change, MirrorState};
use casty::monitor::{FindingKind, Status};
use casty_tests::cluster::{Cluster, eventually};
use casty_tests::health::{finding, finding_about};

use crate::*;

const GROUP: GroupId = GroupId(1);

/// Three nodes with one group, whose mirror has caught up.
struct Trio {
    cluster: Cluster,
    leader: usize,
    follower: usize,
    /// The handle of the follower.
    accounts: Entities<Account>,
    mirrors: Vec<Mirror>,
    sink: Scripted,
}

impl Trio {
    async fn start() -> Self {
        let cluster = Cluster::start_paused_with_defaults(3, |config| config.groups(1)).await;
        let sink = Scripted::default();
        let mut mirrors = Vec::new();
        for (_, node) in cluster.live() {
            mirrors.push(start(node, sink.clone()).await.1);
        }
        caught_up(&mirrors[0]).await.unwrap();
        let leader = cluster.leader_of(GROUP, 0).await;
        let follower = cluster.other_than(&[leader]);
        let accounts = cluster.entities("account").await.remove(follower);
        Self { cluster, leader, follower, accounts, mirrors, sink }
    }

    async fn book_all(&self, times: u32) {
        for id in 0..20 {
            self.accounts.entity(id.to_string()).book(1, times).await.unwrap();
        }
    }

    async fn assert_rows(&self, rows: usize) {
        caught_up(&self.mirrors[self.follower]).await.unwrap();
        assert_eq!(self.sink.rows.rows(), rows);
        report_with(self.cluster.node(self.follower), |it| it.state == MirrorState::Following && it.waiting == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn both_halves_of_a_split_know_a_batch_that_lands_late() {
    let trio = Trio::start().await;
    let caught = trio.sink.catch();
    trio.book_all(1).await;
    let late = caught.await.fail();
    trio.sink.set_down(true);
    trio.cluster.split(1, 64).await;
    report_with(trio.cluster.node(0), |report| report.waiting == 40).await;
    trio.sink.rows.write(&late).await.unwrap();
    trio.sink.set_down(false);
    trio.assert_rows(40).await;
}

#[tokio::test(start_paused = true)]
async fn a_split_during_a_copy_deletes_no_entity_of_the_other_half() {
    let trio = Trio::start().await;
    trio.book_all(1).await;
    trio.assert_rows(40).await;
    let caught = trio.sink.catch();
    trio.mirrors[0].copy().await.unwrap();
    caught.await.fail();
    trio.sink.set_down(true);
    trio.cluster.split(1, 64).await;
    trio.sink.set_down(false);
    trio.assert_rows(40).await;
    assert!(trio.sink.take_written().iter().flat_map(|batch| batch.rows()).all(|row| row.change != Change::Deleted));
}

#[tokio::test(start_paused = true)]
async fn a_caller_waits_through_a_failover() {
    let mut trio = Trio::start().await;
    let caught = trio.sink.catch();
    trio.book_all(1).await;
    let _hanging = caught.await;
    let mirror = trio.mirrors[trio.follower].clone();
    let mut waiting = Box::pin(caught_up(&mirror));
    assert!(timeout(Duration::from_secs(1), &mut waiting).await.is_err());
    trio.cluster.crash(trio.leader);
    waiting.await.unwrap();
    assert_eq!(trio.sink.rows.rows(), 40);
}

#[tokio::test(start_paused = true)]
async fn a_batch_has_no_write_that_follows_its_announcement_in_the_log() {
    let trio = Trio::start().await;
    let ann = trio.cluster.entities::<Account>("account").await[trio.leader].entity("ann");
    let caught = trio.sink.catch();
    ann.set(1).await.unwrap();
    caught.await.pass();
    // The next round begins 200 ms after that one.
    ann.set(2).await.unwrap();
    let status = || trio.cluster.status(trio.leader, GROUP);
    eventually(DEADLINE, "the confirmation", || status().applied == status().last_index).await;
    let caught = trio.sink.catch();
    for follower in 0..3 {
        trio.cluster.hold(trio.leader, follower, Kind::RAFT);
    }
    let last = status().last_index.unwrap();
    eventually(DEADLINE, "the announcement", || status().last_index == Some(last + 1)).await;
    let later = tokio::spawn(async move { ann.set(3).await });
    eventually(DEADLINE, "the later write", || status().last_index == Some(last + 2)).await;
    trio.cluster.network.heal();
    trio.sink.rows.write(&caught.await.batch).await.unwrap();
    assert_eq!(trio.sink.cents("ann"), Some(2));
    later.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_idle_mirror_notices_a_restored_sink_within_a_minute() {
    let trio = Trio::start().await;
    let backup = trio.sink.rows.backup();
    trio.book_all(1).await;
    trio.assert_rows(40).await;
    trio.sink.rows.restore(&backup);
    finding(trio.cluster.node(trio.follower), Status::Degraded, FindingKind::MirrorStopped).await;
}

#[tokio::test(start_paused = true)]
async fn changes_wait_for_a_program_with_the_mirror_and_a_hidden_field_leaves_after_the_rollout() {
    let trio = Trio::start().await;
    let node = trio.cluster.node(trio.follower);
    trio.book_all(1).await;
    trio.assert_rows(40).await;
    trio.mirrors[trio.leader].stop();
    trio.accounts.entity("ann").set(1).await.unwrap();
    report_with(node, |report| report.lag_ms > 60_000).await;
    finding_about(node, Status::Degraded, FindingKind::MirrorBehind, &["the program of a leader"]).await;

    let deploy = async |number: usize| {
        trio.mirrors[number].stop();
        let only_cents = lines().only(|field| field == "cents");
        trio.cluster.node(number).mirror("reports", trio.sink.clone()).add(only_cents).start().await.unwrap();
    };
    trio.cluster.node(trio.leader).mirror("reports", trio.sink.clone()).add(lines()).start().await.unwrap();
    deploy(trio.follower).await;
    assert!(timeout(DEADLINE, trio.mirrors[trio.follower].caught_up()).await.is_err(), "the leader sends other rows");
    deploy(trio.leader).await;
    finding_about(node, Status::Ok, FindingKind::MirrorCopying, &["new copy"]).await;
    assert!(timeout(DEADLINE, trio.mirrors[0].caught_up()).await.is_err());
    assert_eq!(trio.sink.rows.rows(), 41);
    for number in (0..3).filter(|number| *number != trio.leader) {
        deploy(number).await;
    }
    trio.assert_rows(21).await;
    assert_eq!(trio.sink.rows.fields("account", "0"), Some(serde_json::json!({"cents": 1})));
}

#[tokio::test(start_paused = true)]
async fn a_mirror_writes_no_log_entry_below_its_level() {
    let cluster = Cluster::start_paused(1, |config| config.level_max(2)).await;
    let (accounts, mirror) = start(cluster.node(0), MemorySink::new()).await;
    accounts.entity("ann").set(1).await.unwrap();
    let before = cluster.status(0, GROUP).last_index;
    finding_about(cluster.node(0), Status::Ok, FindingKind::MirrorWaiting, &["level"]).await;
    assert!(mirror.retire().await.unwrap_err().to_string().contains("the level"));
    assert_eq!(cluster.status(0, GROUP).last_index, before);
    assert!(!report_with(cluster.node(0), |report| report.state == MirrorState::Waiting).await.is_complete);
}
