//! Tests that a cluster keeps serving on a bad network, and that each acknowledged write counts once.
//!
//! These tests need root and take minutes, so they run only if `CASTY_NETWORKS` names the systems to test, as in `.ci/nightly networks`.
//! With `casty,etcd`, they print the figures of docs/internals/benchmarks.md. No test has a goal for a time.

mod cluster;
mod writers;

use std::time::Duration;

use casty_tests::processes::Partition;
use casty_tests::processes::node::LARGE_BYTES;
use casty_tests::skips::skipped;
use tokio::time::{Instant, MissedTickBehavior, interval};

use self::cluster::{CALLER_HOST, HOSTS, LoadedCluster, NAME_SERVER_HOST, TestedSystem};
use self::writers::{SMALL_WRITERS, WriteTroubles};
use super::alone;

const NODES: usize = 3;

/// How long a test waits for progress.
const DEADLINE: Duration = Duration::from_secs(180);

/// A fault lasts until each writer has got this many acknowledgements, which takes at least ten seconds.
const FAULT_WRITES: u64 = 100;

/// The large writes that a node misses.
const BACKLOG_WRITES: usize = 40;

/// A narrow link must cause no election. But a stall of the machine can cause one in each of the four groups.
const STRAY_ELECTIONS_MAX: u64 = 4;

/// How long a node gets to return while the resolver is dead. A system that needs the resolver for that never does.
const RETURN_LIMIT: Duration = Duration::from_secs(30);

/// The measurements of one system under one fault.
struct FaultFigures {
    troubles: WriteTroubles,
    elections: u64,
    remark: String,
}

/// Runs a test for each system in `CASTY_NETWORKS`, and prints its figures.
async fn for_each_system(fault: &str, test: impl AsyncFn(TestedSystem) -> FaultFigures) {
    let Ok(systems) = std::env::var("CASTY_NETWORKS") else {
        return skipped(fault, "it is part of `.ci/nightly networks`");
    };
    let _alone = alone().await;

    for name in systems.split(',') {
        let system = match name {
            "casty" => TestedSystem::Casty,
            "etcd" => TestedSystem::Etcd,
            _ => panic!("CASTY_NETWORKS names {name:?}; set it to `casty` or `casty,etcd`"),
        };
        let FaultFigures { troubles, elections, remark } = test(system).await;
        let WriteTroubles { longest_pause, failed_attempts } = troubles;
        let pause = longest_pause.as_secs_f64();
        println!(
            "{fault}, {name}: longest pause {pause:.1} s, {failed_attempts} failed, {elections} elections; {remark}"
        );
    }
}

/// Returns whether a condition becomes true within the limit.
async fn holds_within(limit: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    let began = Instant::now();
    let mut checks = interval(Duration::from_millis(100));
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    while began.elapsed() < limit {
        checks.tick().await;
        if condition().await {
            return true;
        }
    }
    false
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_count_once_without_a_fault() {
    for_each_system("no fault", async |system| {
        let mut cluster = LoadedCluster::start(system, None).await;
        let terms = cluster.terms().await;
        cluster.load.advance(FAULT_WRITES).await;

        let elections = cluster.elections_since(&terms).await;
        let remark = format!("the nodes send {:.0} kB/s", cluster.calm_rate / 1e3);
        FaultFigures { troubles: cluster.finish().await, elections, remark }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_go_on_while_every_link_loses_packets() {
    for_each_system("5 % loss", async |system| {
        let mut cluster = LoadedCluster::start(system, None).await;
        let terms = cluster.terms().await;
        for host in 0..=CALLER_HOST {
            cluster.network().lose(host, 5).unwrap();
        }
        cluster.load.advance(FAULT_WRITES).await;
        assert!(cluster.catches_up_within(DEADLINE).await, "a replica stays behind during the loss");

        let elections = cluster.elections_since(&terms).await;
        let mut lost = 0;
        for host in 0..=CALLER_HOST {
            lost += cluster.network().packets_lost(host).unwrap();
            cluster.network().lose(host, 0).unwrap();
        }
        assert!(lost > 0, "no packet was lost");
        FaultFigures { troubles: cluster.finish().await, elections, remark: format!("{lost} packets were lost") }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_take_over_from_a_leader_that_can_send_but_not_receive() {
    for_each_system("one-way cut", async |system| {
        let mut cluster = LoadedCluster::start(system, None).await;
        let terms = cluster.terms().await;
        let leader = cluster.leader().await;
        // The caller still reaches the old leader, and has to leave it.
        cluster.network().set(&Partition::deaf(leader, NODES)).unwrap();
        cluster.load.advance(FAULT_WRITES).await;

        let elections = cluster.elections_since(&terms).await;
        assert!(elections > 0, "the cut had no effect");
        cluster.network().heal().unwrap();
        let remark = await_return(&cluster).await;
        FaultFigures { troubles: cluster.finish().await, elections, remark }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_take_over_from_a_leader_whose_host_vanishes() {
    for_each_system("vanished host", async |system| {
        let mut cluster = LoadedCluster::start(system, None).await;
        let terms = cluster.terms().await;
        let leader = cluster.leader().await;
        // The cut comes first, so that nobody learns that the connections are closed.
        cluster.network().set(&Partition::isolated(leader, HOSTS)).unwrap();
        cluster.kill(leader).await;
        cluster.load.advance(FAULT_WRITES).await;

        let elections = cluster.elections_since(&terms).await;
        assert!(elections > 0, "the host was not that of a leader");
        cluster.network().heal().unwrap();
        cluster.restart(leader);
        let remark = await_return(&cluster).await;
        FaultFigures { troubles: cluster.finish().await, elections, remark }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reconnects_while_the_resolver_is_dead() {
    for_each_system("dead resolver", async |system| {
        let mut cluster = LoadedCluster::start(system, None).await;
        let terms = cluster.terms().await;
        let leader = cluster.leader().await;
        // A resolver is only needed for new connections, so the leader loses those that it has.
        let dead_resolver = Partition::isolated(NAME_SERVER_HOST, HOSTS);
        cluster.network().set(&Partition::isolated(leader, NODES).and(&dead_resolver)).unwrap();
        cluster.load.advance(FAULT_WRITES).await;

        let elections = cluster.elections_since(&terms).await;
        assert!(elections > 0, "the cut had no effect");
        cluster.network().set(&dead_resolver).unwrap();
        let began = Instant::now();
        let remark = if cluster.catches_up_within(RETURN_LIMIT).await {
            returned_after(began)
        } else {
            assert_ne!(system, TestedSystem::Casty, "the node does not return without the resolver");
            format!("the node is not back after {RETURN_LIMIT:?}")
        };

        cluster.network().heal().unwrap();
        FaultFigures { troubles: cluster.finish().await, elections, remark }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_write_crosses_a_narrow_link_once_and_costs_no_leader() {
    for megabits in [20, 5] {
        for_each_system(&format!("1 MB at {megabits} Mbit/s"), async |system| large_write(system, megabits).await)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_crosses_a_narrow_link_once_and_costs_no_leader() {
    for megabits in [20, 5] {
        for_each_system(&format!("40 MB at {megabits} Mbit/s"), async |system| backlog(system, megabits).await).await;
    }
}

async fn large_write(system: TestedSystem, megabits: u64) -> FaultFigures {
    let mut cluster = LoadedCluster::start(system, None).await;
    let mut writer = cluster.load.large_writer(0, cluster.leader().await);
    let terms = cluster.terms().await;
    let transfer = NarrowTransfer::begin(&mut cluster, megabits);

    writer.write().await;
    let took = transfer.began.elapsed();
    assert!(cluster.catches_up_within(DEADLINE).await, "a follower does not get the write");

    let elections = cluster.elections_since(&terms).await;
    let remark = transfer.check(&cluster, (NODES - 1) * LARGE_BYTES, took, elections);
    let troubles = cluster.finish().await;
    writer.audit().await;
    FaultFigures { troubles, elections, remark }
}

async fn backlog(system: TestedSystem, megabits: u64) -> FaultFigures {
    // Otherwise casty would hand groups to the node when it has caught up, and that would count as elections.
    let follower = NODES - 1;
    let mut cluster = LoadedCluster::start(system, Some(follower)).await;
    let leader = cluster.leader().await;
    let absent = if leader == follower { 0 } else { follower };
    cluster.network().set(&Partition::isolated(absent, HOSTS)).unwrap();

    let mut writers: Vec<_> = (0..SMALL_WRITERS).map(|number| cluster.load.large_writer(number, leader)).collect();
    for write in 0..BACKLOG_WRITES {
        writers[write % SMALL_WRITERS].write().await;
    }
    // The connections of the absent node time out, and with them the data that waits in their buffers.
    cluster.load.advance(FAULT_WRITES).await;
    let terms = cluster.terms().await;
    cluster.load.take_troubles();

    let transfer = NarrowTransfer::begin(&mut cluster, megabits);
    cluster.network().heal().unwrap();
    let has_caught_up = cluster.catches_up_within(DEADLINE).await;
    let took = transfer.began.elapsed();
    assert!(has_caught_up || system == TestedSystem::Etcd, "the node does not catch up");

    let elections = cluster.elections_since(&terms).await;
    let mut remark = transfer.check(&cluster, BACKLOG_WRITES * LARGE_BYTES, took, elections);
    if !has_caught_up {
        remark += ", but the node is still behind";
    }

    for node in 0..NODES {
        cluster.network().widen(node).unwrap();
    }
    let troubles = cluster.finish().await;
    for writer in writers {
        writer.audit().await;
    }
    FaultFigures { troubles, elections, remark }
}

/// Waits until a node has caught up after a fault, and returns a remark with the time.
async fn await_return(cluster: &LoadedCluster) -> String {
    let began = Instant::now();
    assert!(cluster.catches_up_within(DEADLINE).await, "the node does not return");
    returned_after(began)
}

fn returned_after(began: Instant) -> String {
    format!("the node is back after {:.1} s", began.elapsed().as_secs_f64())
}

/// The start of a transfer between nodes whose links are narrow.
struct NarrowTransfer {
    megabits: u64,
    began: Instant,
    sent_before: u64,
}

impl NarrowTransfer {
    fn begin(cluster: &mut LoadedCluster, megabits: u64) -> Self {
        for node in 0..NODES {
            cluster.network().narrow(node, megabits).unwrap();
        }
        Self { megabits, sent_before: cluster.bytes_sent(), began: Instant::now() }
    }

    /// Checks the cost of copying `bytes` between the nodes, and returns a remark with the figures.
    fn check(&self, cluster: &LoadedCluster, bytes: usize, took: Duration, elections: u64) -> String {
        let sent = (cluster.bytes_sent() - self.sent_before) as f64;
        let seconds = self.began.elapsed().as_secs_f64();
        let remark = format!("it takes {:.1} s, and the nodes send {:.1} MB", took.as_secs_f64(), sent / 1e6);

        let bytes = bytes as f64;
        assert!(sent >= bytes, "the data was not copied: {remark}");
        assert!(seconds >= bytes * 8.0 / (self.megabits as f64 * 1e6), "the links are not narrow: {remark}");

        if cluster.system == TestedSystem::Casty {
            assert!(elections <= STRAY_ELECTIONS_MAX, "there were {elections} elections: {remark}");
            assert!(sent <= 1.3 * bytes + cluster.calm_rate * seconds, "data was sent again: {remark}");
        }
        remark
    }
}
