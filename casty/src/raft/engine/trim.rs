//! Limits the entries that stay in the log before its snapshot. The library only counts them, whatever their size, and forgets
//! them at a restart.

use std::io;
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use super::Engine;
use crate::raft::RaftError;
use crate::storage::LogStore;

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
    ) {
        loop {
            let snapshot = *snapshots.borrow_and_update();
            // A store that fails stops the group in another place.
            if let Some(snapshot) = snapshot
                && let Ok(Some(through)) = last_to_purge(&*log, snapshot, kept)
            {
                self.core.unless_closed(self.purge(through, snapshot)).await;
            }
            if snapshots.changed().await.is_err() {
                return;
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
        drop(self.purge_now(through).await);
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
