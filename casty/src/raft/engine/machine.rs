//! A [`Machine`](crate::raft::Machine) as the consensus library's state machine.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedMutexGuard, watch};
use tokio::time::{Instant, timeout};

use super::log::SPACE_PERIOD;
use super::quiet::aloud;
use super::replica::{Received, Replica, Saving, State};
use super::types::{LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use super::{saved, split};
use crate::base::{BoxError, ReusableTimeout, disk_wait, try_join_all};
use crate::raft::{RaftSettings, Read};
use crate::storage::SnapshotStore;

/// When the size of the changed rows reaches this many times `checkpoint_bytes`, the group applies no more entries
/// until the state is saved.
const UNSAVED_CHECKPOINTS_MAX: u64 = 4;
/// The memory that an entry uses besides its command, in bytes.
pub(super) const ENTRY_BYTES: u64 = 64;
/// Compaction waits until followers have received the state that they are being sent. It stops waiting when the log has
/// this many times the size at which compaction is due.
const OVERDUE_LOG_FACTOR: u64 = 4;
/// Other tasks run after commands of this size have been applied, in bytes. They answer heartbeats and pings.
const TURN_BYTES: u64 = 128 << 10;
/// They also run after this time, because a small command may change a large row.
const TURN_TIME: Duration = Duration::from_millis(5);
/// The most entries whose rows are read ahead together. Fewer are if they have this many bytes, so that the cache keeps their rows.
const AHEAD_ENTRIES: usize = 64;
const AHEAD_BYTES: usize = 256 << 10;

/// The machine of a group, as the library drives it.
pub(super) struct MachineAdapter {
    replica: Replica,
    log_bytes_max: u64,
    checkpoint_bytes: u64,
    /// Notified when the log is large enough to be compacted.
    snapshot_due: Arc<Notify>,
    /// Receives the last index of each snapshot.
    compacted: watch::Sender<Option<u64>>,
    /// The save that is running because many rows have changed.
    saving: Option<Saving>,
    /// The size of the commands that were applied since the last save began.
    applied_bytes: u64,
    /// The size of the commands that were applied since other tasks have last had a turn, and the time that they took.
    turn: (u64, Duration),
}

/// A snapshot to send or to install. The leader creates the data only when it is about to send them. So no snapshot is
/// created when the log of an in-memory group is compacted, or when a follower is unreachable.
pub(super) enum SnapshotData {
    Local(Replica),
    Received(Received),
}

impl MachineAdapter {
    pub(super) fn new(
        replica: Replica,
        settings: &RaftSettings,
        snapshot_due: Arc<Notify>,
        compacted: watch::Sender<Option<u64>>,
    ) -> Self {
        let RaftSettings { snapshot_log_bytes: log_bytes_max, checkpoint_bytes, .. } = *settings;
        Self {
            replica,
            log_bytes_max,
            checkpoint_bytes,
            snapshot_due,
            compacted,
            saving: None,
            applied_bytes: 0,
            turn: Default::default(),
        }
    }

    async fn apply_all<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let (mut state, mut log_bytes) = (self.replica.lock().await, 0);
        let mut entries = entries.fuse();
        // The entries whose rows have been read ahead.
        let mut prepared = VecDeque::new();
        if state.machine.wants_read_ahead() {
            self.read_ahead(&state, &mut entries, &mut prepared).boxed().await?;
        }
        loop {
            let next = if prepared.is_empty() { entries.try_next().await? } else { prepared.pop_front() };
            let Some((entry, responder)) = next else { break };
            if let EntryPayload::Normal(command) = &entry.payload {
                let bytes = command.0.len() as u64 + ENTRY_BYTES;
                log_bytes += bytes;
                self.applied_bytes += bytes;
                self.turn.0 += bytes;
            }
            let (parent, begun) = (self.replica.splits_at(&entry), Instant::now());
            let output = state.apply(entry)?;
            self.turn.1 += begun.elapsed();
            if let Some(parent) = parent {
                split::complete(&*parent, &state).await?;
            }
            if let Some(responder) = responder {
                responder.send(output);
            }
            if let Some(store) = &self.replica.snapshots
                && (self.has_enough_changes(&**store, &state) || store.wants_save(self.applied_bytes))
            {
                self.checkpoint(&*store.clone(), &state).await?;
            }
            if self.turn.0 >= TURN_BYTES || self.turn.1 >= TURN_TIME {
                self.turn = Default::default();
                ReusableTimeout::default().yield_now().boxed().await;
            }
            // The reads of this entry may have shown that the disk is slow.
            if prepared.is_empty() && !entries.is_done() && state.machine.wants_read_ahead() {
                self.read_ahead(&state, &mut entries, &mut prepared).boxed().await?;
            }
        }
        self.replica.log_bytes.send_modify(|bytes| *bytes += log_bytes);
        if *self.replica.log_bytes.borrow() >= self.log_bytes_max {
            self.snapshot_due.notify_one();
        }
        Ok(())
    }

    /// Takes the next entries, and reads their rows on other threads. So applying them holds neither a worker nor the table for long.
    async fn read_ahead(
        &self,
        state: &State,
        entries: &mut (dyn Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send),
        prepared: &mut VecDeque<EntryResponder<TypeConfig>>,
    ) -> io::Result<()> {
        let mut commands = Vec::new();
        let mut bytes = 0;
        while prepared.len() < AHEAD_ENTRIES && bytes < AHEAD_BYTES {
            let Some(next) = entries.try_next().await? else { break };
            if let EntryPayload::Normal(command) = &next.0.payload {
                bytes += command.0.len();
                commands.push(command.0.clone());
            }
            prepared.push_back(next);
        }
        let reads = state.machine.read_ahead(&commands);
        let readers = reads.len().min(disk_wait::DISK_READS_MAX);
        let reads = Arc::new(Mutex::new(reads));
        let readers = (0..readers).map(|_| {
            let reads = reads.clone();
            self.replica.run(move || {
                while let Some(read) = next_read(&reads) {
                    read();
                }
                Ok(())
            })
        });
        try_join_all(readers).await.map_err(io::Error::other)?;
        Ok(())
    }

    /// Returns whether so many rows have changed that they should be saved.
    fn has_enough_changes(&self, store: &dyn SnapshotStore, state: &State) -> bool {
        let unsaved = state.machine.unsaved_bytes();
        if unsaved < self.checkpoint_bytes {
            return false;
        }

        // Only the default follows the store, and leaves room to apply entries during the save.
        let is_default = self.checkpoint_bytes == RaftSettings::default().checkpoint_bytes;
        let may_wait = is_default && unsaved < self.checkpoint_bytes * (UNSAVED_CHECKPOINTS_MAX - 1);
        !(may_wait && store.prefers_larger_save())
    }

    /// Starts to save the changed rows in the background. Does nothing if a save is already running, unless too many
    /// changes are waiting for it: then it first waits until that save is done. If the node is out of memory, it waits for the new save too.
    async fn checkpoint(&mut self, store: &dyn SnapshotStore, state: &State) -> io::Result<()> {
        self.wait_for_memory(store).await?;
        if let Some(saving) = self.saving.take() {
            let has_room = state.machine.unsaved_bytes() < self.checkpoint_bytes * UNSAVED_CHECKPOINTS_MAX;
            if saving.is_empty() && has_room {
                self.saving = Some(saving);
                return Ok(());
            }
            saved::done(saving).await?;
        }
        self.saving = state.begin_save(store).map_err(io::Error::other)?;
        self.applied_bytes = 0;
        self.wait_for_memory(store).await
    }

    /// Waits for the running save as long as the store wants that. It no longer does when its disk fills, because reads must continue.
    async fn wait_for_memory(&mut self, store: &dyn SnapshotStore) -> io::Result<()> {
        while let Some(saving) = &mut self.saving
            && store.is_out_of_memory()
        {
            if let Ok(saved) = timeout(SPACE_PERIOD, saved::done(saving)).await {
                self.saving = None;
                return saved;
            }
        }
        Ok(())
    }
}

/// Takes a read. The lock is free again while that read runs.
fn next_read(reads: &Mutex<Vec<Read>>) -> Option<Read> {
    reads.lock().pop()
}

impl Drop for MachineAdapter {
    fn drop(&mut self) {
        // Wakes the task that compacts the log, so that it notices that the group has stopped.
        self.snapshot_due.notify_one();
    }
}

impl RaftStateMachine<TypeConfig> for MachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = LogCompaction;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.replica.lock().await;
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        aloud(self.apply_all(entries)).await
    }

    async fn get_snapshot_builder(&mut self) -> LogCompaction {
        self.replica.log_bytes.send_replace(0);
        self.applied_bytes = 0;
        let state = self.replica.lock().await;
        let meta = state.meta();
        let save = self.replica.snapshots.clone().map(|store| (store, state));
        LogCompaction {
            meta,
            replica: self.replica.clone(),
            save,
            log_bytes_max: self.log_bytes_max * OVERDUE_LOG_FACTOR,
            compacted: self.compacted.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let SnapshotData::Received(received) = snapshot else {
            return Err(io::Error::other("cannot install a snapshot of this replica in the same replica"));
        };
        let failed = |why: BoxError| io::Error::other(format!("cannot install a snapshot of the leader: {why}"));
        aloud(self.replica.install(meta, received)).await.map_err(failed)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        // After the library has sent a snapshot, it assumes that the follower has everything in `meta`. An interrupted
        // transfer is resumed with its older snapshot, so return the metadata of the oldest one.
        let now = self.replica.lock().await.meta();
        let meta = self.replica.transfers.oldest().unwrap_or(now);
        let snapshot = || Snapshot { meta: meta.clone(), snapshot: SnapshotData::Local(self.replica.clone()) };
        Ok(meta.last_log_id.is_some().then(snapshot))
    }
}

/// A compaction of the log up to the current state.
pub(super) struct LogCompaction {
    meta: SnapshotMeta,
    replica: Replica,
    /// The store in which the state must be saved first, and the locked state. The lock is held until the machine has
    /// taken its snapshot, so that no entry after `meta` gets into it.
    save: Option<(Arc<dyn SnapshotStore>, OwnedMutexGuard<State>)>,
    /// The size of the log at which it is compacted even if followers still need it.
    log_bytes_max: u64,
    compacted: watch::Sender<Option<u64>>,
}

impl RaftSnapshotBuilder<TypeConfig> for LogCompaction {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        if let Some((store, state)) = self.save.take() {
            aloud(self.replica.save(state, store)).await.map_err(io::Error::other)?;
        }
        // A follower that has received the state needs the entries after it next.
        let mut log_bytes = self.replica.log_bytes.subscribe();
        let is_free = async {
            if let Some(parent) = &self.replica.parent {
                parent.may_purge().await;
            }
            self.replica.transfers.ended().await;
        };
        tokio::select! {
            () = is_free => {}
            _ = log_bytes.wait_for(|bytes| *bytes >= self.log_bytes_max) => {}
        }
        self.compacted.send_replace(self.meta.last_log_id.map(|last| last.index));
        Ok(Snapshot { meta: self.meta.clone(), snapshot: SnapshotData::Local(self.replica.clone()) })
    }
}
