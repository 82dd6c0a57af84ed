//! Decides which entries stay in the log before its snapshot. The library would only count them, whatever their size, and knows no archive.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::sleep;

use super::Engine;
use super::machine::ENTRY_BYTES;
use crate::base::spawn_blocking_boxed;
use crate::raft::RaftError;
use crate::raft::retention::Surplus;
use crate::storage::LogStore;

/// The largest size of the entries that stay before a snapshot, in bytes.
const KEPT_BYTES_MAX: u64 = 16 << 20;

/// How long a group waits after its start until it reads its earlier entries. The node serves by then.
const MEASURE_AFTER: Duration = Duration::from_secs(10);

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
        // A start skips most entries before the snapshot, and trimming needs their sizes.
        let is_unmeasured = !log.is_in_memory(0);
        let may_trim = async {
            if is_unmeasured {
                sleep(MEASURE_AFTER).await;
            }
            // Each later snapshot has waited for this itself, as long as the log had room.
            if let Some(parent) = &self.parent {
                parent.may_purge().await;
            }
        };
        tokio::select! {
            biased;
            () = may_trim => {}
            changed = snapshots.changed() => if changed.is_err() { return },
        }
        if is_unmeasured {
            let log = log.clone();
            // A store that fails stops the group in another place.
            drop(spawn_blocking_boxed(move || log.sizes(0..u64::MAX)).await);
        }

        loop {
            let snapshot = *snapshots.borrow_and_update();
            // A store that fails stops the group in another place.
            if let Some(snapshot) = snapshot
                && let Ok(Some(through)) = last_to_purge(&*log, snapshot, kept)
            {
                let sum = |sizes: Vec<u64>| sizes.iter().map(|bytes| bytes + ENTRY_BYTES).sum();
                surplus.add(through, |first| log.sizes(first..through + 1).map_or(0, sum));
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
    // A log may end before a snapshot that has come from the leader.
    let end = log.bounds()?.last.map_or(0, |last| last.index.min(snapshot) + 1);
    for (index, size) in (0..end).rev().zip(log.sizes(first..end)?.into_iter().rev()) {
        bytes += size;
        if bytes > KEPT_BYTES_MAX {
            return Ok(Some(index));
        }
    }
    Ok(first.checked_sub(1))
}
