//! Tests of groups whose state survives a restart.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::cluster::{Cluster, GROUP, command, host, soon};
use super::recorder::Recorder;
use super::snapshots::{bytes_after_purge, compacting};
use crate::raft::RaftSettings;
use crate::storage::{
    DiskStores, Flushed, FrozenRows, Identity, LogBounds, LogEntry, LogPosition, LogStore, MemoryLog, RowReader,
    SnapshotStore, StoreError, StoredSnapshot, Stores, Vote,
};

/// Opens the stores in a node's folder, as soon as the last task of the previous run has closed them.
pub(super) async fn stores(folder: &Path, n: usize) -> DiskStores {
    let identity = Identity { node: format!("node-{n}").as_str().into(), cluster: "test".to_owned() };
    let opened = async {
        loop {
            match DiskStores::open(folder.join(n.to_string()), &identity) {
                Err(StoreError::Locked { .. }) => tokio::task::yield_now().await,
                opened => return opened.unwrap(),
            }
        }
    };
    soon("the folder is free", opened).await
}

async fn log(folder: &Path, n: usize) -> Arc<dyn LogStore> {
    stores(folder, n).await.log(GROUP).unwrap()
}

/// Starts three nodes with the logs in their folders, and waits for a leader.
async fn start(folder: &TempDir, settings: &RaftSettings) -> (Cluster, usize) {
    let logs = join_all((0..3).map(|n| log(folder.path(), n))).await;
    let cluster = Cluster::on(logs, settings.clone(), |_, _| {}).await;
    cluster.nodes[0].group.campaign().await;
    let (leader, _) = cluster.leader().await;
    (cluster, leader)
}

/// Returns settings with election timeouts that are long enough for a busy machine. Tests that wait for a disk cannot
/// pause the clock.
pub(super) fn with_long_timeouts(settings: RaftSettings) -> RaftSettings {
    RaftSettings { election_min: Duration::from_secs(1), election_max: Duration::from_secs(2), ..settings }
}

#[tokio::test]
async fn written_commands_survive_a_restart_of_all_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let mut terms = 0;
    for run in 1..=3 {
        let (cluster, leader) = start(&folder, &with_long_timeouts(RaftSettings::default())).await;
        let term = cluster.nodes[leader].group.status().term;
        assert!(term > terms, "terms grow across restarts");
        terms = term;
        cluster.write(leader, (run - 1) * 30..run * 30).await;
        for node in &cluster.nodes {
            node.record.reached(run as usize * 30).await;
            assert_eq!(node.record.commands(), (0..run * 30).map(command).collect::<Vec<_>>());
            assert_eq!(node.record.all(), cluster.nodes[leader].record.all(), "the indexes are the same");
        }
        cluster.shutdown().await;
    }
}

#[tokio::test]
async fn a_start_drops_the_entries_that_are_far_before_the_saved_state() {
    let folder = tempfile::tempdir().unwrap();
    let alone = async |settings| Cluster::on(vec![log(folder.path(), 0).await], settings, |_, _| {}).await;
    let cluster = alone(RaftSettings::default()).await;
    cluster.leader().await;
    cluster.write(0, 0..40).await;
    let (group, mut looks) = (cluster.nodes[0].group.clone(), tokio::time::interval(Duration::from_millis(1)));
    group.engine().compact().await.unwrap();
    let is_saved = async {
        while group.status().snapshot_index.is_none() {
            looks.tick().await;
        }
    };
    soon("the state is saved", is_saved).await;
    assert_eq!(group.status().purged, None);
    drop(group);
    cluster.shutdown().await;
    let cluster = alone(compacting()).await;
    bytes_after_purge(&*cluster.nodes[0].log).await;
    cluster.leader().await;
    cluster.write(0, 40..41).await;
    assert_eq!(cluster.nodes[0].record.commands(), (0..41).map(command).collect::<Vec<_>>());
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_compacted_log_is_restored_with_its_state() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, leader) = start(&folder, &with_long_timeouts(compacting())).await;
    cluster.write(leader, 0..200).await;
    join_all(cluster.nodes.iter().map(|node| async move {
        node.record.reached(200).await;
        // Heartbeats announce commits, and the log is only purged after that.
        while node.group.status().purged.is_none() {
            tokio::task::yield_now().await;
        }
    }))
    .await;
    cluster.shutdown().await;
    let (cluster, leader) = start(&folder, &with_long_timeouts(compacting())).await;
    for node in &cluster.nodes {
        assert_eq!(node.record.restored(), 1, "the state is loaded from disk");
        assert!(node.log.bounds().unwrap().purged.is_some());
        node.record.reached(200).await;
    }
    cluster.write(leader, 200..220).await;
    for node in &cluster.nodes {
        node.record.reached(220).await;
        assert_eq!(node.record.commands(), (0..220).map(command).collect::<Vec<_>>());
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_snapshot_from_the_leader_survives_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, leader) = start(&folder, &with_long_timeouts(compacting())).await;
    let disconnected = cluster.others(leader)[0];
    cluster.isolate(disconnected);
    cluster.write(leader, 0..300).await;
    while cluster.nodes[leader].group.status().purged.is_none_or(|purged| purged < 100) {
        cluster.write(leader, 300..301).await;
    }
    cluster.rejoin(disconnected);
    cluster.nodes[disconnected].record.reached(300).await;
    assert_eq!(cluster.nodes[disconnected].record.restored(), 1, "the follower restored a snapshot");
    // The group purges its log once the snapshot is installed.
    while cluster.nodes[disconnected].group.status().purged.is_none() {
        tokio::task::yield_now().await;
    }
    let before = cluster.nodes[disconnected].record.all();
    cluster.shutdown().await;
    // The node is alone and learns of no commits, so its state can only come from its disk.
    let alone = host(&Arc::default(), disconnected, &compacting());
    let (machine, record) = Recorder::new();
    alone.open(GROUP, log(folder.path(), disconnected).await, Box::new(machine), &[]).await.unwrap();
    let all = record.all();
    assert!(all.len() >= 300 && all == before[..all.len()], "{} of {}", all.len(), before.len());
    alone.shutdown().await;
}

/// An in-memory log whose snapshots become durable when the test decides.
struct HeldLog {
    log: MemoryLog,
    snapshots: Arc<HeldSnapshots>,
}

struct HeldSnapshots {
    saved: mpsc::UnboundedSender<(StoredSnapshot, Flushed)>,
    lacks_memory: AtomicBool,
}

impl HeldLog {
    fn new() -> (Arc<Self>, mpsc::UnboundedReceiver<(StoredSnapshot, Flushed)>) {
        let (saved, saves) = mpsc::unbounded_channel();
        (
            Arc::new(Self {
                log: MemoryLog::new(),
                snapshots: Arc::new(HeldSnapshots { saved, lacks_memory: false.into() }),
            }),
            saves,
        )
    }
}

impl SnapshotStore for HeldSnapshots {
    fn load(&self) -> io::Result<Option<(StoredSnapshot, Box<dyn RowReader>)>> {
        Ok(None)
    }

    fn save(&self, snapshot: StoredSnapshot, _: Option<FrozenRows>, done: Flushed) -> io::Result<()> {
        self.saved.send((snapshot, done)).map_err(|_| io::Error::other("the test has ended"))
    }

    fn wants_save(&self, _: u64) -> bool {
        self.is_out_of_memory()
    }

    fn is_out_of_memory(&self) -> bool {
        self.lacks_memory.load(Ordering::Relaxed)
    }
}

impl LogStore for HeldLog {
    fn bounds(&self) -> io::Result<LogBounds> {
        self.log.bounds()
    }

    fn append(&self, entries: Vec<LogEntry>, done: Flushed) -> io::Result<()> {
        self.log.append(entries, done)
    }

    fn read(&self, range: Range<u64>, bytes_max: u64) -> io::Result<Vec<LogEntry>> {
        self.log.read(range, bytes_max)
    }

    fn is_in_memory(&self, _: u64) -> bool {
        !self.snapshots.is_out_of_memory()
    }

    fn truncate_after(&self, index: Option<u64>) -> io::Result<()> {
        self.log.truncate_after(index)
    }

    fn purge(&self, through: LogPosition) -> io::Result<()> {
        self.log.purge(through)
    }

    fn save_vote(&self, vote: Vote, done: Flushed) -> io::Result<()> {
        self.log.save_vote(vote, done)
    }

    fn vote(&self) -> io::Result<Option<Vote>> {
        self.log.vote()
    }

    fn snapshots(&self) -> Option<Arc<dyn SnapshotStore>> {
        Some(self.snapshots.clone())
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_is_not_purged_before_the_state_is_saved() {
    let (log, mut saves) = HeldLog::new();
    let cluster = Cluster::on(vec![log.clone()], compacting(), |_, _| {}).await;
    cluster.leader().await;
    cluster.write(0, 0..100).await;
    let (snapshot, done) = soon("a snapshot is saved", saves.recv()).await.unwrap();
    cluster.write(0, 100..300).await;
    assert_eq!(log.bounds().unwrap().purged, None, "the group continues, and its log is not purged");
    done(Ok(()));
    soon("the log is purged", async {
        while log.bounds().unwrap().purged.is_none() {
            cluster.write(0, 300..301).await;
        }
    })
    .await;
    assert!(log.bounds().unwrap().purged.unwrap().index < snapshot.through.index);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_from_the_leader_is_used_only_after_it_is_saved() {
    let (log, mut saves) = HeldLog::new();
    let logs: Vec<Arc<dyn LogStore>> = vec![Arc::new(MemoryLog::new()), Arc::new(MemoryLog::new()), log.clone()];
    let cluster = Cluster::on(logs, compacting(), |_, _| {}).await;
    cluster.isolate(2);
    let (leader, _) = cluster.leader_among(&[0, 1]).await;
    cluster.write(leader, 0..200).await;
    cluster.rejoin(2);
    let (snapshot, done) = soon("a snapshot is saved", saves.recv()).await.unwrap();
    cluster.write(leader, 200..230).await;
    let status = cluster.nodes[2].group.status();
    assert_eq!((status.purged, log.bounds().unwrap().purged), (None, None), "the log is not purged yet");
    done(Ok(()));
    cluster.nodes[2].record.reached(230).await;
    assert_eq!(log.bounds().unwrap().purged, Some(snapshot.through));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_snapshot_cannot_be_saved_stops_with_the_reason() {
    let (log, mut saves) = HeldLog::new();
    let cluster = Cluster::on(vec![log.clone()], compacting(), |_, _| {}).await;
    cluster.leader().await;
    cluster.write(0, 0..100).await;
    let (_, done) = soon("a snapshot is saved", saves.recv()).await.unwrap();
    done(Err(io::Error::other("the disk is full")));
    let mut leadership = cluster.nodes[0].group.leadership();
    assert!(soon("the group stops", leadership.wait_for(|_| false)).await.is_err());
    let why = cluster.nodes[0].group.failure().unwrap().to_string();
    assert!(why.contains("the disk is full"), "{why}");
    assert_eq!(log.bounds().unwrap().purged, None);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_waits_for_its_save_only_as_long_as_the_store_wants_that() {
    let (log, _saves) = HeldLog::new();
    let cluster = Cluster::on(vec![log.clone()], RaftSettings::default(), |_, _| {}).await;
    cluster.leader().await;
    cluster.write(0, 0..1).await;
    log.snapshots.lacks_memory.store(true, Ordering::Relaxed);
    cluster.write(0, 1..2).await;
    assert!(timeout(Duration::from_secs(1), cluster.write(0, 2..3)).await.is_err());
    log.snapshots.lacks_memory.store(false, Ordering::Relaxed);
    cluster.nodes[0].record.reached(3).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_machine_waits_for_memory_stops_taking_entries() {
    let (log, _saves) = HeldLog::new();
    let logs: Vec<Arc<dyn LogStore>> = vec![Arc::new(MemoryLog::new()), Arc::new(MemoryLog::new()), log.clone()];
    let cluster = Cluster::on(logs, RaftSettings::default(), |_, _| {}).await;
    cluster.isolate(2);
    let (leader, _) = cluster.leader_among(&[0, 1]).await;
    cluster.rejoin(2);
    cluster.write(leader, 0..1).await;
    cluster.nodes[2].record.reached(1).await;
    log.snapshots.lacks_memory.store(true, Ordering::Relaxed);
    for number in 1..400 {
        cluster.write(leader, number..number + 1).await;
    }
    let last = log.bounds().unwrap().last.unwrap().index;
    assert!(last < 200, "it has taken {last} entries");
    log.snapshots.lacks_memory.store(false, Ordering::Relaxed);
    cluster.nodes[2].record.reached(400).await;
    cluster.shutdown().await;
}
