//! Divides a group's room for sessions and recorded replies among its callers.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::base::{CollectTree, NodeKey, SharedSort, StableMap};

/// The number of sessions with which a group is full. A session holds the requests of one node to one shard.
pub(super) const SESSIONS_MAX: usize = 65_536;

/// The bytes of recorded replies with which a group is full.
const SESSION_BYTES_MAX: u64 = 256 << 20;

/// That bound is at most this part of the memory limit of the process. A checkpoint copies the replies several times.
const SESSIONS_SHARE: u64 = 16;

/// A full group exceeds its limits by this part, for origins that have less than an equal share.
const RESERVE_PART: u64 = 2;

/// A group forgets the sessions that have ended when it has used this part of a limit. Below, that is not worth a log entry. Origins
/// that are gone may keep as much.
const CROWDED_PART: u64 = 16;

/// How long an origin must be gone before a crowded group evicts it. A caller that has only lost its connection is back by then.
const EVICTION_AFTER: Duration = Duration::from_secs(5);

/// The same for a group that is half full, and would soon make other callers wait.
const URGENT_EVICTION_AFTER: Duration = Duration::from_millis(500);

/// The sessions that a group keeps for one origin, or for several.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SessionUsage {
    pub(super) sessions: usize,
    /// The size of the recorded replies.
    pub(super) bytes: usize,
}

/// The room of a group for sessions and their replies.
#[derive(Clone, Copy, Debug)]
pub(super) struct SessionRoom {
    bytes_max: u64,
}

impl SessionRoom {
    /// Returns the room in a process with this memory limit.
    pub(super) fn within(memory_limit: u64) -> Self {
        Self { bytes_max: (memory_limit / SESSIONS_SHARE).min(SESSION_BYTES_MAX) }
    }

    pub(super) fn is_crowded(self, usage: SessionUsage) -> bool {
        self.weight(usage) >= self.bytes_max / CROWDED_PART
    }

    pub(super) fn is_full(self, usage: SessionUsage) -> bool {
        self.weight(usage) >= self.bytes_max
    }

    /// Returns whether there is room for origins that have less than an equal share.
    pub(super) fn has_reserve(self, usage: SessionUsage) -> bool {
        self.weight(usage) < self.bytes_max + self.bytes_max / RESERVE_PART
    }

    /// Returns how many of these bytes of replies don't fit.
    pub(super) fn excess(self, bytes: usize) -> usize {
        bytes.saturating_sub(self.bytes_max as usize)
    }

    /// Returns how long an origin must be gone before a group with this usage evicts it.
    pub(super) fn eviction_delay(self, usage: SessionUsage) -> Duration {
        if self.weight(usage) >= self.bytes_max / 2 { URGENT_EVICTION_AFTER } else { EVICTION_AFTER }
    }

    /// Returns the origins that have at least an equal share of a limit that the group has reached.
    pub(super) fn heavy_origins(
        self,
        total: SessionUsage,
        origins: &StableMap<NodeKey, SessionUsage>,
    ) -> BTreeSet<NodeKey> {
        let is_heavy = |usage: &SessionUsage| {
            (total.sessions >= SESSIONS_MAX && usage.sessions >= SESSIONS_MAX / origins.len())
                || (total.bytes as u64 >= self.bytes_max && usage.bytes as u64 >= self.bytes_max / origins.len() as u64)
        };
        origins.iter().filter(|(_, usage)| is_heavy(usage)).map(|(origin, _)| *origin).collect_tree()
    }

    /// Returns which of the origins that are gone have to lose their sessions, so that the rest don't crowd the group.
    ///
    /// The largest go first. That takes the fewest log entries, and spares a small caller that is about to return.
    pub(super) fn evictions(self, mut gone: Vec<(NodeKey, SessionUsage)>) -> Vec<NodeKey> {
        gone.shared_sort_by_key(|(origin, usage)| (Reverse(self.weight(*usage)), *origin));

        let mut kept = SessionUsage::default();
        while let Some((_, smallest)) = gone.last() {
            kept.sessions += smallest.sessions;
            kept.bytes += smallest.bytes;
            if self.is_crowded(kept) {
                break;
            }
            gone.pop();
        }

        gone.into_iter().map(|(origin, _)| origin).collect()
    }

    /// Returns the larger of the usage's parts of the two limits, in bytes.
    fn weight(self, usage: SessionUsage) -> u64 {
        (usage.bytes as u64).max(usage.sessions as u64 * self.bytes_max / SESSIONS_MAX as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(number: u64, sessions: usize, mebibytes: usize) -> (NodeKey, SessionUsage) {
        (NodeKey(number), SessionUsage { sessions, bytes: mebibytes << 20 })
    }

    #[test]
    fn the_largest_origins_are_evicted_until_the_rest_is_small() {
        let evictions = |gone| SessionRoom::within(u64::MAX).evictions(gone);
        assert_eq!(evictions(vec![origin(1, 1, 7), origin(2, 1, 8)]), []);
        assert_eq!(evictions(vec![origin(1, 1, 7), origin(2, 1, 9), origin(3, 1, 0)]), [NodeKey(2)]);
        assert_eq!(evictions(vec![origin(1, 5_000, 0), origin(2, 1, 90), origin(3, 9, 1)]), [2, 1].map(NodeKey));
    }

    #[test]
    fn only_a_limit_that_is_reached_makes_an_origin_heavy() {
        let room = SessionRoom::within(u64::MAX);
        let origins = [origin(1, 10, 250), origin(2, 40_000, 5), origin(3, 100, 1)].into_iter().collect();
        let heavy =
            |sessions, mebibytes| Vec::from_iter(room.heavy_origins(origin(0, sessions, mebibytes).1, &origins));
        assert_eq!(heavy(40_110, 255), []);
        assert_eq!(heavy(40_110, 256), [NodeKey(1)]);
        assert_eq!(heavy(SESSIONS_MAX, 255), [NodeKey(2)]);
    }

    #[test]
    fn a_small_process_has_room_for_fewer_bytes_but_as_many_sessions() {
        let room = SessionRoom::within(256 << 20);
        let is_full = |sessions, mebibytes| room.is_full(origin(0, sessions, mebibytes).1);
        assert_eq!([is_full(SESSIONS_MAX - 1, 15), is_full(SESSIONS_MAX, 0), is_full(1, 16)], [false, true, true]);
        assert_eq!(room.evictions(vec![origin(1, 1, 0), origin(2, 1, 1)]), [NodeKey(2)]);
    }
}
