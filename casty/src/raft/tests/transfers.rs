//! Tests of the transfer of a table to a node that lacks it.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::watch;

use super::cluster::{GROUP, command, host, key, soon};
use super::durable::{stores, with_long_timeouts};
use super::net::Net;
use super::snapshots::compacting;
use super::table::{FailingStores, ROW_BYTES, TableMachine, TableView};
use crate::base::ThreadRng;
use crate::raft::{Group, Host, RaftSettings, RosterChange};
use crate::storage::{MemoryStores, Stores};

/// The number of rows. They make about 24 chunks.
const ROWS: u64 = 300;

struct Node {
    host: Arc<Host>,
    group: Arc<Group>,
    view: TableView,
}

/// Two nodes with a table, and a third node that can be disconnected.
struct Cluster {
    net: Arc<Net>,
    nodes: Vec<Node>,
    leader: usize,
}

/// Starts a node. The first three vote, and a later one waits until a leader adds it.
async fn open(net: &Arc<Net>, n: usize, stores: &dyn Stores, settings: &RaftSettings) -> Node {
    let host = host(net, n, settings);
    let (machine, view) = TableMachine::new(stores.state(GROUP).unwrap());
    let voters: Vec<_> = (0..3).map(key).filter(|_| n < 3).collect();
    let group = host.open(GROUP, stores.log(GROUP).unwrap(), Box::new(machine), &voters).await.unwrap();
    Node { host, group, view }
}

impl Cluster {
    async fn start(all: [&dyn Stores; 3], settings: RaftSettings) -> Self {
        ThreadRng::seed(1);
        let net = Arc::new(Net::default());
        let mut nodes = Vec::new();
        for (n, stores) in all.into_iter().enumerate() {
            nodes.push(open(&net, n, stores, &settings).await);
        }
        let mut cluster = Self { net, nodes, leader: 0 };
        cluster.isolate();
        cluster.nodes[0].group.campaign().await;
        let mut leadership = cluster.nodes[0].group.leadership();
        soon("a node leads", leadership.wait_for(|now| now.leader.is_some())).await.unwrap();
        cluster.leader = usize::from(leadership.borrow().leader.unwrap().node != key(0));
        cluster
    }

    fn isolate(&self) {
        (0..2).for_each(|other| self.net.cut(key(2), key(other)));
    }

    fn rejoin(&self) {
        (0..2).for_each(|other| self.net.join(key(2), key(other)));
    }

    /// Begins to send a snapshot to the third node, and disconnects the node at the fifth chunk.
    async fn interrupt(&self) {
        let mut sent = self.net.chunks();
        self.net.break_at(5);
        self.rejoin();
        drop(soon("chunks are sent", sent.wait_for(|sent| *sent >= 5)).await.unwrap());
        self.isolate();
    }

    /// Writes rows until the third node can only get them in a snapshot.
    async fn fill(&self) {
        self.write(0..ROWS).await;
        let group = &self.nodes[self.leader].group;
        while group.status().purged.is_none_or(|purged| purged < 100) {
            soon("a write", group.write(command(0))).await.unwrap();
        }
    }

    async fn write(&self, numbers: std::ops::Range<u64>) {
        for number in numbers {
            let mut leadership = self.nodes[self.leader].group.leadership();
            soon("the node leads", leadership.wait_for(|now| now.ours.is_some())).await.unwrap();
            soon("a write", self.nodes[self.leader].group.write(command(number))).await.unwrap();
        }
    }

    /// Waits until the third node has all rows, and checks that it receives new ones.
    async fn caught_up(&self) {
        self.nodes[2].view.reached(ROWS).await;
        self.write(ROWS..ROWS + 5).await;
        self.nodes[2].view.reached(self.nodes[self.leader].view.count()).await;
        assert!(self.nodes[2].view.has(keys(0..ROWS + 5)));
    }

    async fn shutdown(self) {
        for node in &self.nodes {
            soon("a host shuts down", node.host.shutdown()).await;
        }
    }
}

fn keys(numbers: std::ops::Range<u64>) -> impl Iterator<Item = Bytes> {
    numbers.map(command)
}

/// Returns how many chunks all rows make.
fn chunks() -> u32 {
    (ROWS as usize).div_ceil((512 << 10) / ROW_BYTES + 1) as u32
}

const MEMORY: [&dyn Stores; 3] = [&MemoryStores, &MemoryStores, &MemoryStores];

#[tokio::test(start_paused = true)]
async fn an_interrupted_transfer_is_resumed() {
    // A break loses what is under way. That is one chunk for an older node, and up to six when six have been sent.
    for (is_older, lost) in [(true, 1), (false, 6)] {
        let cluster = Cluster::start(MEMORY, compacting()).await;
        if is_older {
            cluster.net.make_older(key(2));
        }
        cluster.fill().await;
        let mut sent = cluster.net.chunks();
        let breaks = 3;
        for chunk in (1..=breaks).map(|nth| nth * chunks() / 4) {
            cluster.net.break_at(chunk);
            cluster.rejoin();
            drop(soon("chunks are sent", sent.wait_for(|sent| *sent >= chunk)).await.unwrap());
            cluster.isolate();
        }
        cluster.rejoin();
        cluster.caught_up().await;
        let sent = *sent.borrow();
        assert!(sent >= chunks() && sent < chunks() + breaks * lost + u32::from(is_older), "{sent} for {}", chunks());
        cluster.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_chunks_behind_a_damaged_one_are_sent_again_and_the_earlier_ones_are_not() {
    // If a thread read ahead, its timing would decide how many chunks follow the damaged one.
    let cluster = Cluster::start(MEMORY, RaftSettings { snapshot_threads: false, ..compacting() }).await;
    cluster.fill().await;
    let sent = cluster.net.chunks();
    let intact = chunks() / 2;
    cluster.net.damage_at(intact + 1);
    cluster.rejoin();
    cluster.caught_up().await;

    let repeated = *sent.borrow() - chunks();
    assert!((2..=chunks() - intact).contains(&repeated), "{repeated} chunks are repeated after {intact} intact ones");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_chunk_is_refused_and_sent_again() {
    let cluster = Cluster::start(MEMORY, compacting()).await;
    // It gets one chunk at a time. Otherwise the timing of a thread would decide how many follow a damaged one.
    cluster.net.make_older(key(2));
    cluster.fill().await;
    cluster.net.damage(key(cluster.leader), key(2), 2);
    cluster.rejoin();
    cluster.caught_up().await;
    let sent = *cluster.net.chunks().borrow();
    assert_eq!(sent, chunks() + 2, "only the two damaged chunks were sent again");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_log_keeps_the_entries_that_a_follower_needs_after_its_snapshot() {
    let cluster = Cluster::start(MEMORY, compacting()).await;
    // The interruption then loses exactly one chunk.
    cluster.net.make_older(key(2));
    cluster.fill().await;
    cluster.interrupt().await;
    let sent = cluster.net.chunks();
    for _ in 0..300 {
        cluster.write(0..1).await;
    }
    cluster.rejoin();
    cluster.caught_up().await;
    let sent = *sent.borrow();
    assert!(sent <= chunks() + 1, "{sent} chunks for {}: the state was sent once", chunks());
    // No follower needs the entries now, so the log is compacted.
    let group = &cluster.nodes[cluster.leader].group;
    let purged = group.status().purged;
    while group.status().purged == purged {
        cluster.write(0..1).await;
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn other_followers_catch_up_while_an_interrupted_transfer_could_still_be_resumed() {
    let settings = RaftSettings { snapshot_log_bytes: 2 << 10, ..compacting() };
    let mut cluster = Cluster::start(MEMORY, settings.clone()).await;
    cluster.fill().await;
    cluster.interrupt().await;
    let mut sent = cluster.net.chunks();
    let leader = cluster.nodes[cluster.leader].group.clone();
    let interrupted = leader.status().last_index;
    while leader.status().purged <= interrupted {
        cluster.write(0..1).await;
    }
    let added = open(&cluster.net, 3, &MemoryStores, &settings).await;
    // The leader waits here until the node has caught up.
    let learned = leader.change(RosterChange::Learn(key(3)));
    let enough = *sent.borrow() + 2 * chunks();
    tokio::select! {
        learned = learned => learned.unwrap(),
        _ = sent.wait_for(|sent| *sent > enough) => panic!("the leader sends the same state again and again"),
    }
    added.view.reached(ROWS).await;
    cluster.nodes.push(added);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_transfer_does_not_reuse_the_chunks_of_an_earlier_one() {
    let failed = watch::Sender::new(0);
    let stores = FailingStores(failed.clone());
    let cluster = Cluster::start([&stores, &stores, &MemoryStores], compacting()).await;
    cluster.fill().await;
    cluster.rejoin();
    // The leader fails to read the table after the follower has received a part. It starts again with a newer state.
    drop(soon("a read fails", failed.subscribe().wait_for(|failed| *failed > 0)).await.unwrap());
    cluster.write(0..30).await;
    cluster.caught_up().await;
    assert_eq!(cluster.nodes[2].view.count(), cluster.nodes[cluster.leader].view.count());
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_larger_than_the_memory_limit_is_refused() {
    let settings = RaftSettings { snapshot_bytes_max: ROWS * ROW_BYTES as u64 / 2, ..compacting() };
    let cluster = Cluster::start(MEMORY, settings).await;
    cluster.fill().await;
    let mut sent = cluster.net.chunks();
    cluster.rejoin();
    // The follower refuses the snapshot halfway, and the leader starts again.
    drop(soon("chunks are sent", sent.wait_for(|sent| *sent > chunks())).await.unwrap());
    assert!(!cluster.nodes[2].view.has(keys(0..1)));
    cluster.shutdown().await;
}

/// Creates the stores of three nodes, in memory or in a folder.
async fn mixed_stores(folder: &Path, on_disk: [bool; 3]) -> Vec<Box<dyn Stores>> {
    let mut all: Vec<Box<dyn Stores>> = Vec::new();
    for (n, on_disk) in on_disk.into_iter().enumerate() {
        all.push(if on_disk { Box::new(stores(folder, n).await) } else { Box::new(MemoryStores) });
    }
    all
}

async fn transfer_between(on_disk: [bool; 3]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    // The limit does not apply to a table on disk.
    let limit = if on_disk[2] { ROW_BYTES as u64 } else { 1 << 30 };
    let settings = RaftSettings { snapshot_bytes_max: limit, ..with_long_timeouts(compacting()) };
    let all = mixed_stores(folder.path(), on_disk).await;
    let cluster = Cluster::start([&*all[0], &*all[1], &*all[2]], settings).await;
    cluster.fill().await;
    cluster.rejoin();
    cluster.caught_up().await;
    assert!(*cluster.net.chunks().borrow() >= chunks());
    cluster.shutdown().await;
    folder
}

#[tokio::test]
async fn a_table_on_disk_is_transferred_to_a_node_in_memory() {
    transfer_between([true, true, false]).await;
}

#[tokio::test]
async fn a_table_is_transferred_to_a_node_on_disk_and_survives_a_restart() {
    let folder = transfer_between([false, false, true]).await;
    let stores = stores(folder.path(), 2).await;
    // The node is alone and learns of no commits, so its rows can only come from its disk.
    let node = open(&Arc::default(), 2, &stores, &compacting()).await;
    node.view.reached(ROWS).await;
    assert!(node.view.has(keys(0..ROWS)));
    node.host.shutdown().await;
}

#[tokio::test]
async fn many_changed_rows_are_saved_even_if_the_log_is_short() {
    let folder = tempfile::tempdir().unwrap();
    let settings = with_long_timeouts(RaftSettings { snapshot_entries: u64::MAX, ..RaftSettings::default() });
    let all = mixed_stores(folder.path(), [true; 3]).await;
    let cluster = Cluster::start([&*all[0], &*all[1], &*all[2]], settings.clone()).await;
    cluster.write(0..ROWS).await;
    let status = cluster.nodes[cluster.leader].group.status();
    assert_eq!((status.purged, status.snapshot_index), (None, None), "the log was not compacted");
    let leader = cluster.leader;
    cluster.shutdown().await;
    drop(all);
    let stores = stores(folder.path(), leader).await;
    let node = open(&Arc::default(), leader, &stores, &settings).await;
    // At most 8 MiB of the 12 MB are only in memory.
    assert!(node.view.has(keys(0..ROWS / 4)), "the saved rows are loaded from disk");
    node.host.shutdown().await;
}
