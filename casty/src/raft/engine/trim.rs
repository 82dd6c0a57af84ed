//! Decides which entries stay in the log before its snapshot. The library would only count them, whatever their size, and knows no archive.

use std::io;
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use super::Engine;
use super::machine::ENTRY_BYTES;
use crate::raft::RaftError;
use crate::raft::retention::Surplus;
use crate::storage::{LogEntry, LogStore};

/// The largest size of the entries that stay before a snapshot, in bytes.
const KEPT_BYTES_MAX: u64 = 16 << 20;

impl Engine {
    /// Trims the log after each snapshot, until the group stops. `snapshots` has the last index of the latest one. At the start,
    /// that is the saved state, so restarts do not let the log grow.
    pub(super) async fn trim_after(
        self,
        mut snapshots: watch::Receiver<Option<u64>>,
        log: Arc<dyn LogStore>,
        kept: u64,
        mut surplus: Surplus,
    ) {
        // Each later snapshot has waited for this itself, as long as the log had room.
        if let Some(parent) = &self.parent {
            tokio::select! {
                biased;
                () = parent.may_purge() => {}
                _ = snapshots.changed() => {}
            }
        }
        loop {
            let snapshot = *snapshots.borrow_and_update();
            // A store that fails stops the group in another place.
            if let Some(snapshot) = snapshot
                && let Ok(Some(through)) = last_to_purge(&*log, snapshot, kept)
            {
                let size = |entries: Vec<LogEntry>| entries.iter().map(|entry| entry.bytes() + ENTRY_BYTES).sum();
                surplus.add(through, |first| log.read(first..through + 1, u64::MAX).map_or(0, size));
            }
            if let Some((through, snapshot)) = surplus.release().zip(snapshot) {
                self.core.unless_closed(self.purge(through, snapshot)).await;
            }
            tokio::select! {
                biased;
                changed = snapshots.changed() => if changed.is_err() { return },
                () = surplus.changed() => {}
            }
        }
    }

    /// Asks the library to purge the log up to an entry that its snapshot includes.
    pub(in crate::raft) async fn purge_now(&self, through: u64) -> Result<(), RaftError> {
        if let Some(parent) = &self.parent {
            self.core.unless_closed(parent.may_purge()).await;
        }
        self.unless_stopped(self.core.raft.trigger().purge_log(through)).await
    }

    /// Purges the log up to an entry, as soon as the library knows the snapshot.
    async fn purge(&self, through: u64, snapshot: u64) {
        let mut metrics = self.core.raft.data_metrics();
        while metrics.borrow_watched().snapshot.is_none_or(|known| known.index < snapshot) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        // This fails only if the group has stopped.
        drop(self.core.raft.trigger().purge_log(through).await);
    }
}

/// Returns the last entry that has to go, so that at most `kept` entries and [`KEPT_BYTES_MAX`] stay up to a snapshot.
fn last_to_purge(log: &dyn LogStore, snapshot: u64, kept: u64) -> io::Result<Option<u64>> {
    let first = (snapshot + 1).saturating_sub(kept);
    let mut bytes = 0;
    let too_large = log.read(first..snapshot + 1, u64::MAX)?.into_iter().rev().find(|entry| {
        bytes += entry.bytes();
        bytes > KEPT_BYTES_MAX
    });
    Ok(too_large.map(|entry| entry.at.index).or(first.checked_sub(1)))
}
