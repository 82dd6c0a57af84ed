//! A reader that returns each new log entry of a cluster's replicas once.

use crate::base::{StableMap, stable_hash};
use crate::storage::{LogEntry, LogPosition, LogStore, Payload};
use crate::testkit::sim::{ClusterGroup, Replica};

/// The position up to which each replica was read. The key is the node, its incarnation, the group and its losses.
#[derive(Default)]
pub(super) struct Reader {
    read: StableMap<(usize, u64, ClusterGroup, usize), LogPosition>,
}

impl Reader {
    /// Returns the entries of a replica up to index `end` that were not returned before. With another number of `losses`, it
    /// starts from the beginning.
    pub(super) fn new_entries(
        &mut self,
        replica: &Replica,
        end: Option<u64>,
        losses: usize,
    ) -> Result<Vec<LogEntry>, String> {
        let (Some(log), Some(end)) = (&replica.log, end) else { return Ok(Vec::new()) };
        let key = (replica.node, replica.incarnation, replica.group, losses);
        let from = match self.read.get(&key) {
            Some(last) if last.index >= end => return Ok(Vec::new()),
            Some(last) => last.index + 1,
            None => 0,
        };
        let entries = log.read(from..end + 1, u64::MAX).map_err(|error| format!("cannot read a log: {error}"))?;
        if let Some(last) = entries.last() {
            self.read.insert(key, last.at);
        }
        Ok(entries)
    }

    /// Starts reading the log of a replica from the beginning if the log was truncated before the last returned entry.
    pub(super) fn rewind(&mut self, replica: &Replica, log: &dyn LogStore) {
        let key = (replica.node, replica.incarnation, replica.group, 0);
        let Some(last) = self.read.get(&key).copied() else { return };
        let current = log.read(last.index..last.index + 1, u64::MAX).unwrap_or_default();
        let same = current.first().is_some_and(|entry| entry.at == last);
        let purged = log.bounds().is_ok_and(|bounds| bounds.purged.is_some_and(|purged| purged >= last));
        if !same && !purged {
            self.read.remove(&key);
        }
    }
}

/// Returns a hash of the content of an entry.
pub(super) fn hash_of(entry: &LogEntry) -> u64 {
    match &entry.payload {
        Payload::Blank => 0,
        Payload::Command(bytes) | Payload::Membership(bytes) => stable_hash(bytes),
    }
}
