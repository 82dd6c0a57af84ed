//! The log entries that a node keeps for an archive, within one budget for all its groups.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::base::GroupId;
use crate::storage::archive::content::Positions;

/// How long former replicas wait for the next point of the archive.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(60);

/// The entries that the archive still needs. By default, there is no room for anything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand {
    /// The last archived entry of each group. Of any other group, all entries are needed.
    pub(crate) archived: Positions,
    pub(crate) bytes_max: u64,
}

#[derive(Default)]
pub(crate) struct Retention {
    demand: watch::Sender<Demand>,
    bytes: AtomicU64,
    /// Since when a move has waited for the next point.
    awaited_since: Mutex<Option<Instant>>,
    point_wanted: Notify,
}

impl Retention {
    pub(crate) fn set(&self, demand: Demand) {
        let mut awaited_since = self.awaited_since.lock();
        if self.demand.borrow().archived != demand.archived {
            *awaited_since = None;
        }
        if *self.demand.borrow() != demand {
            self.demand.send_replace(demand);
        }
    }

    /// Returns whether a move should wait until the archive has this entry of a group, and asks for a point if so.
    ///
    /// All moves of a node share one wait for each point, so a store that is down delays only the first of them.
    pub(crate) fn should_wait_for(&self, group: GroupId, index: u64) -> bool {
        let mut awaited_since = self.awaited_since.lock();
        let demand = self.demand.borrow();
        if demand.bytes_max == 0 || demand.archived.get(&group).is_some_and(|position| position.index >= index) {
            return false;
        }

        if awaited_since.is_none() {
            self.point_wanted.notify_one();
        }
        awaited_since.get_or_insert_with(Instant::now).elapsed() < MOVE_WAIT_MAX
    }

    /// Waits until a move needs a point.
    pub(crate) async fn point_wanted(&self) {
        self.point_wanted.notified().await;
    }

    /// Returns the size of the entries that the logs have only for the archive.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// The entries of one log that consensus no longer needs.
pub(super) struct Surplus {
    group: GroupId,
    retention: Arc<Retention>,
    demand: watch::Receiver<Demand>,
    /// The last index and the size of each stretch of entries.
    stretches: VecDeque<(u64, u64)>,
}

impl Surplus {
    pub(super) fn new(group: GroupId, retention: Arc<Retention>) -> Self {
        Self { group, demand: retention.demand.subscribe(), retention, stretches: VecDeque::new() }
    }

    /// Adds the entries up to an index. `bytes_from` returns their size from another index on.
    pub(super) fn add(&mut self, through: u64, bytes_from: impl FnOnce(u64) -> u64) {
        let first = self.stretches.back().map_or(0, |(last, _)| last + 1);
        if first <= through {
            // Without an archive, the entries need not be read.
            let has_room = self.demand.borrow().bytes_max > 0;
            let bytes = if has_room { bytes_from(first) } else { 0 };
            self.retention.bytes.fetch_add(bytes, Ordering::Relaxed);
            self.stretches.push_back((through, bytes));
        }
    }

    /// Returns the last entry that may go now, because it is archived or there is no room for it.
    pub(super) fn release(&mut self) -> Option<u64> {
        let demand = self.demand.borrow_and_update();
        let archived = demand.archived.get(&self.group).map(|position| position.index);
        let mut released = None;
        while let Some(&(through, bytes)) = self.stretches.front()
            && (Some(through) <= archived || self.retention.bytes() >= demand.bytes_max)
        {
            self.stretches.pop_front();
            self.retention.bytes.fetch_sub(bytes, Ordering::Relaxed);
            released = Some(through);
        }
        released
    }

    /// Waits until [`release`](Self::release) may return something.
    pub(super) async fn changed(&mut self) {
        if self.stretches.is_empty() || self.demand.changed().await.is_err() {
            std::future::pending().await
        }
    }
}

impl Drop for Surplus {
    fn drop(&mut self) {
        self.retention.bytes.fetch_sub(self.stretches.iter().map(|(_, bytes)| bytes).sum(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::LogPosition;

    #[test]
    fn entries_wait_for_the_archive_until_all_groups_together_lack_the_room() {
        let retention = Arc::<Retention>::default();
        let [mut one, mut other] = [1, 2].map(|group| Surplus::new(GroupId(group), retention.clone()));
        let add = |surplus: &mut Surplus, through| {
            surplus.add(through, |_| 30);
            surplus.release()
        };
        assert_eq!(add(&mut one, 5), Some(5), "there is no archive");
        let archive = |index| {
            retention.set(Demand { archived: [(GroupId(1), LogPosition { term: 1, index })].into(), bytes_max: 100 })
        };
        archive(9);
        assert_eq!([add(&mut one, 10), add(&mut one, 20), add(&mut other, 10)], [None; 3]);
        assert_eq!((add(&mut other, 20), retention.bytes()), (Some(10), 90));
        archive(19);
        assert_eq!(one.release(), Some(10));
        drop(other);
        assert_eq!(retention.bytes(), 30);
    }
}
