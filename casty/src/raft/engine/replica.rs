//! The state of a group on this node. The state machine, compactions and transfers share it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot, watch};

use super::saved;
use super::split::Parent;
use super::transfers::Transfers;
use super::types::{Entry, LogId, SnapshotMeta, StoredMembership};
use crate::base::{BoxError, spawn_blocking_boxed};
use crate::raft::{Machine, RaftSettings};
use crate::storage::{FrozenRows, RowReader, SnapshotStore, StagedRows};

/// A shared handle to the machine's state.
#[derive(Clone)]
pub(super) struct Replica {
    state: Arc<Mutex<State>>,
    /// The store of the saved state. `None` if the state is only in memory, like the log.
    pub(super) snapshots: Option<Arc<dyn SnapshotStore>>,
    /// The snapshots that are being sent to followers.
    pub(super) transfers: Arc<Transfers>,
    /// The size of the commands since the last compaction of the log, in bytes.
    pub(super) log_bytes: watch::Sender<u64>,
    /// Set if the machine can split.
    pub(super) parent: Option<Arc<dyn Parent>>,
    threads: bool,
}

/// The machine of a group and its position in the log. Both change together, under one lock.
pub(super) struct State {
    pub(super) machine: Box<dyn Machine>,
    pub(super) applied: Option<LogId>,
    pub(super) membership: StoredMembership,
}

/// The state of the group at one moment.
pub(super) struct StateSnapshot {
    pub(super) meta: SnapshotMeta,
    pub(super) head: Bytes,
    pub(super) rows: Option<Box<dyn RowReader>>,
}

/// A snapshot that was received from another node.
pub(super) struct Received {
    pub(super) head: Bytes,
    pub(super) rows: Option<Box<dyn StagedRows>>,
}

/// Receives the result when a snapshot is durable.
pub(super) type Saving = oneshot::Receiver<io::Result<()>>;

impl Replica {
    /// Creates the replica, and restores the state that was saved last, if any.
    pub(super) async fn open(
        machine: Box<dyn Machine>,
        parent: Option<Arc<dyn Parent>>,
        settings: &RaftSettings,
        snapshots: Option<Arc<dyn SnapshotStore>>,
    ) -> Result<Self, BoxError> {
        let state = State { machine, applied: None, membership: StoredMembership::default() };
        let replica = Self {
            state: Arc::new(Mutex::new(state)),
            snapshots,
            transfers: Arc::default(),
            log_bytes: watch::Sender::new(0),
            parent,
            threads: settings.snapshot_threads,
        };
        if let Some(store) = replica.snapshots.clone()
            && let Some(StateSnapshot { meta, head, .. }) = replica.run(move || Ok(saved::load(&*store)?)).await?
        {
            let mut state = replica.lock().await;
            replica.run(move || state.restore(&meta, &head, None)).await?;
        }
        Ok(replica)
    }

    pub(super) async fn lock(&self) -> OwnedMutexGuard<State> {
        self.state.clone().lock_owned().await
    }

    /// Returns the current state. The group continues while the caller reads it.
    pub(super) async fn create_snapshot(&self) -> Result<StateSnapshot, BoxError> {
        let state = self.lock().await;
        let Some(store) = self.snapshots.clone() else {
            return self.run(move || state.snapshot()).await;
        };
        self.save(state, store.clone()).await?;
        let saved = self.run(move || Ok(saved::load(&*store)?)).await?;
        saved.ok_or_else(|| "the group has not applied any entry yet".into())
    }

    /// Saves the state and waits until it is durable. The state is only locked while the machine takes its snapshot. The
    /// group continues while the snapshot is written.
    pub(super) async fn save(
        &self,
        state: OwnedMutexGuard<State>,
        store: Arc<dyn SnapshotStore>,
    ) -> Result<(), BoxError> {
        match self.run(move || state.begin_save(&*store)).await? {
            Some(saving) => Ok(saved::done(saving).await?),
            None => Ok(()),
        }
    }

    /// Prepares to receive rows from another node. Returns `None` if the machine has no table.
    pub(super) async fn stage(&self) -> Result<Option<Box<dyn StagedRows>>, BoxError> {
        self.state.lock().await.machine.stage()
    }

    /// Replaces the state and waits until the new state is as durable as the log, because the log is purged next.
    pub(super) async fn install(&self, meta: &SnapshotMeta, received: Received) -> Result<(), BoxError> {
        let (meta, mut state) = (meta.clone(), self.lock().await);
        let state = self
            .run(move || {
                state.restore(&meta, &received.head, received.rows)?;
                Ok(state)
            })
            .await?;
        match self.snapshots.clone() {
            Some(store) => self.save(state, store).await,
            None => Ok(()),
        }
    }

    /// Runs work that may take long, on a blocking thread if the settings allow it.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        if !self.threads {
            return work();
        }
        // A panic of the machine becomes an error here.
        spawn_blocking_boxed(work).await?
    }
}

impl State {
    pub(super) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    fn snapshot(&self) -> Result<StateSnapshot, BoxError> {
        let snapshot = self.machine.snapshot()?;
        let rows = match snapshot.rows {
            None => None,
            Some(FrozenRows::Here(rows)) => Some(rows),
            Some(FrozenRows::Unsaved(_)) => {
                return Err("the machine's table is on disk, but the log of the group is in memory".into());
            }
        };
        Ok(StateSnapshot { meta: self.meta(), head: snapshot.head, rows })
    }

    /// Starts to save the state in a store. Returns `None` if no entry was applied yet.
    pub(super) fn begin_save(&self, store: &dyn SnapshotStore) -> Result<Option<Saving>, BoxError> {
        if self.applied.is_none() {
            return Ok(None);
        }
        let snapshot =
            self.machine.snapshot().map_err(|why| format!("cannot take a snapshot of the machine: {why}"))?;
        Ok(Some(saved::begin(store, &self.meta(), snapshot)?))
    }

    fn restore(&mut self, meta: &SnapshotMeta, head: &[u8], rows: Option<Box<dyn StagedRows>>) -> Result<(), BoxError> {
        self.machine.restore(head, rows)?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        Ok(())
    }

    /// Applies one entry, which must be the next one.
    pub(super) fn apply(&mut self, entry: Entry) -> io::Result<Bytes> {
        let expected = self.applied.map_or(0, |applied| applied.index + 1);
        if entry.log_id.index != expected {
            let why = format!("cannot apply entry {}: the next entry is {expected}", entry.log_id.index);
            return Err(io::Error::other(why));
        }
        let output = match entry.payload {
            EntryPayload::Blank => Bytes::new(),
            EntryPayload::Normal(command) => {
                let index = entry.log_id.index;
                let failed = |why| io::Error::other(format!("the machine failed at entry {index}: {why}"));
                self.machine.apply(index, &command.0).map_err(failed)?
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                Bytes::new()
            }
        };
        self.applied = Some(entry.log_id);
        Ok(output)
    }
}
