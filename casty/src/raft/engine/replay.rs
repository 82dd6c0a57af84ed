//! Applies entries to the machine of a group that does not run. All of them count as committed.

use std::io;
use std::sync::Arc;

use tokio::sync::OwnedMutexGuard;

use super::log::library_entry;
use super::replica::{Replica, State};
use super::saved;
use super::split::{Parent, complete};
use super::types::position;
use crate::base::BoxError;
use crate::raft::{Machine, RaftSettings};
use crate::storage::{LogEntry, LogPosition, LogStore, Payload};

/// The machine of a closed group.
pub(crate) struct Replayed {
    replica: Replica,
    state: OwnedMutexGuard<State>,
}

impl Replayed {
    /// Restores the machine from the snapshot that precedes the log.
    pub(crate) async fn open(
        log: &dyn LogStore,
        machine: Box<dyn Machine>,
        parent: Option<Arc<dyn Parent>>,
    ) -> Result<Self, BoxError> {
        let settings = RaftSettings { snapshot_threads: false, ..RaftSettings::default() };
        let replica = Replica::open(machine, parent, &settings, log.snapshots()).await?;
        Ok(Self { state: replica.lock().await, replica })
    }

    pub(crate) fn applied(&self) -> Option<LogPosition> {
        self.state.applied.as_ref().map(position)
    }

    pub(crate) fn machine(&self) -> &dyn Machine {
        &*self.state.machine
    }

    /// Applies the next entry.
    pub(crate) async fn apply(&mut self, entry: LogEntry) -> io::Result<()> {
        let entry = library_entry(entry)?;
        let parent = self.replica.splits_at(&entry);
        self.state.apply(entry)?;
        match parent {
            Some(parent) => complete(&*parent, &self.state).await,
            None => Ok(()),
        }
    }

    /// Saves the state, and lets the log begin after it.
    pub(crate) async fn save(&self, log: &dyn LogStore) -> io::Result<()> {
        let Some((store, applied)) = log.snapshots().zip(self.applied()) else { return Ok(()) };
        if let Some(saving) = self.state.begin_save(&*store).map_err(io::Error::other)? {
            saved::done(saving).await?;
        }
        log.purge(applied)
    }
}

/// Restores the machine of a closed group, and applies its log up to the last split.
pub(crate) async fn apply_splits(
    log: &dyn LogStore,
    machine: Box<dyn Machine>,
    parent: Arc<dyn Parent>,
) -> Result<(), BoxError> {
    let mut replayed = Replayed::open(log, machine, Some(parent.clone())).await?;
    let entries = log.read(replayed.applied().map_or(0, |applied| applied.index + 1)..u64::MAX, u64::MAX)?;
    let last = entries.iter().rposition(|entry| matches!(&entry.payload, Payload::Command(it) if parent.is_split(it)));
    for entry in entries.into_iter().take(last.map_or(0, |last| last + 1)) {
        replayed.apply(entry).await?;
    }
    Ok(())
}
