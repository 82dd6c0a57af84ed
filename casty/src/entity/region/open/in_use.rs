//! The sessions that routers still use, as they have reported them to this region in its present epoch.

use crate::base::{NodeKey, SessionId, StableMap};

/// The latest report of each origin.
#[derive(Default)]
pub(super) struct InUse(StableMap<NodeKey, Report>);

struct Report {
    /// Openings with a lower counter are older than the report.
    counter: u64,
    /// Entity types and shards, sorted.
    sessions: Vec<(u32, u32)>,
}

impl InUse {
    /// Replaces the report of an origin, unless a later one has overtaken it. Another origin is ignored if there are `origins_max`.
    pub(super) fn report(&mut self, origin: NodeKey, counter: u64, mut sessions: Vec<(u32, u32)>, origins_max: usize) {
        let has_room = self.0.len() < origins_max || self.0.contains_key(&origin);
        if has_room && !self.is_late(origin, counter) {
            sessions.sort_unstable();
            sessions.dedup();
            sessions.shrink_to_fit();
            self.0.insert(origin, Report { counter, sessions });
        }
    }

    /// Returns whether a frame is older than the report of its origin.
    pub(super) fn is_late(&self, origin: NodeKey, counter: u64) -> bool {
        self.0.get(&origin).is_some_and(|report| counter < report.counter)
    }

    /// Returns whether a session has ended. `opened` is the counter of its last opening in this epoch, or 0.
    pub(super) fn has_ended(&self, session: SessionId, opened: u64) -> bool {
        let Some(report) = self.0.get(&session.origin) else { return false };
        opened < report.counter && report.sessions.binary_search(&(session.entity_type, session.shard)).is_err()
    }

    pub(super) fn origins(&self) -> impl Iterator<Item = NodeKey> {
        self.0.keys().copied()
    }

    pub(super) fn forget(&mut self, origin: NodeKey) {
        self.0.remove(&origin);
    }
}
