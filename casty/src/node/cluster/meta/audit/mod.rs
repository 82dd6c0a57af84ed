//! The audit record: the changes that operators have made. It is no part of the topology, so an entry wakes no planner. Level 3.
//!
//! An entry begins before its change, with the entities that the change may reach. So a node that crashes leaves an entry without an
//! outcome, and never a change without an entry.

mod targets;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use self::targets::NUMBER_BYTES;
pub(crate) use self::targets::{OfType, Targets, hash_of};
use super::Verdict;
use crate::base::NodeId;

/// The largest size of all entries. Each snapshot of the meta group has them, and so does each backup.
const AUDIT_BYTES_MAX: usize = 4 << 20;

/// The number of requests whose repeated proposals are recognized.
const RECENT_REQUESTS: usize = 256;

/// A part of a change joins the entry of the part before it, if that has ended within this time.
const CONTINUES_WITHIN_MS: u64 = 60_000;

/// Publishes the record on this node.
pub(crate) type Published = watch::Sender<Arc<Record>>;

/// The end of an operator's change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum AuditOutcome {
    /// The request was carried out.
    Done,
    /// The request was refused, or has stopped early. It has changed only the listed entities.
    Failed,
    /// The request still runs, has got no answer, or its node has stopped.
    Unknown,
    /// A part of the request was carried out: some of its items were refused, or an erased entity has remains.
    Partial,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The oldest first.
    pub(crate) entries: VecDeque<Arc<Entry>>,
    last_number: u64,
    /// The time of the newest change that was dropped for lack of room.
    pub(crate) dropped_until_ms: Option<u64>,
    /// The last requests, each with the number of its entry.
    recent: VecDeque<(u64, u64)>,
}

/// The author and the kind of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Act {
    /// `None` for a recovery, which needs no token, and may set any entity back.
    pub(crate) by: Option<String>,
    pub(crate) node: NodeId,
    pub(crate) action: String,
    pub(crate) detail: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) number: u64,
    pub(crate) act: Act,
    pub(crate) time_ms: u64,
    pub(crate) until_ms: u64,
    pub(crate) outcome: AuditOutcome,
    /// The request that has not ended, and the entities that it may reach.
    open: Option<u64>,
    pub(crate) intended: Targets,
    pub(crate) changed: Targets,
    /// The entities whose writes have got no answer.
    pub(crate) in_doubt: Targets,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Begins an entry. `request` is random. A request that `continues` joins the last entry with the same act.
    Begin {
        request: u64,
        time_ms: u64,
        act: Box<Act>,
        continues: bool,
        intended: Targets,
    },
    End {
        request: u64,
        time_ms: u64,
        outcome: AuditOutcome,
        changed: Targets,
        in_doubt: Targets,
    },
    /// Adds the entry of a recovery. It comes afterwards, because the meta group may have had no majority before.
    Recovered {
        request: u64,
        time_ms: u64,
        act: Box<Act>,
    },
    /// Removes an entity from all entries. It has only the hash, so that the log of the meta group does not get the id again.
    Forget {
        hash: u64,
    },
    /// Removes the entries that have ended before this time.
    Expire {
        before_ms: u64,
    },
}

impl Change {
    /// Returns the entry of a cluster that was rebuilt from folders, a backup or the archive.
    pub(super) fn restored(node: NodeId, incarnation: u64) -> Self {
        let act = Act { by: None, node, action: "restore".to_owned(), detail: String::new() };
        // An incarnation is the time of its beginning, in microseconds.
        Self::Recovered { request: incarnation, time_ms: incarnation / 1_000, act: act.into() }
    }
}

impl Entry {
    /// Returns whether the entry has the id or the hash of an entity.
    pub(crate) fn knows(&self, hash: u64) -> bool {
        self.intended.knows(hash) || self.changed.knows(hash) || self.in_doubt.knows(hash)
    }

    /// Returns whether the request has failed before it changed anything.
    pub(crate) fn is_refusal(&self) -> bool {
        self.outcome == AuditOutcome::Failed && self.changed.0.is_empty() && self.in_doubt.0.is_empty()
    }

    /// Returns an upper bound of the encoded size.
    fn bytes(&self) -> usize {
        let Act { by, node, action, detail } = &self.act;
        let texts = by.as_ref().map_or(0, String::len) + node.as_str().len() + action.len() + detail.len();
        texts + 7 * NUMBER_BYTES + self.intended.bytes() + self.changed.bytes() + self.in_doubt.bytes()
    }
}

impl Record {
    pub(super) fn apply(&mut self, change: Change) -> Verdict {
        let mut verdict = Verdict::Agreed;
        match change {
            Change::Begin { request, time_ms, act, continues, intended } => {
                verdict = Verdict::Recorded(self.begin(request, time_ms, *act, continues, intended));
            }
            Change::End { request, time_ms, outcome, changed, in_doubt } => {
                self.end(request, time_ms, outcome, changed, in_doubt);
            }
            Change::Recovered { request, time_ms, act } => {
                self.begin(request, time_ms, *act, false, Targets::default());
                self.end(request, time_ms, AuditOutcome::Done, Targets::default(), Targets::default());
            }
            Change::Forget { hash } => {
                for entry in self.entries.iter_mut().filter(|entry| entry.knows(hash)).map(Arc::make_mut) {
                    entry.intended.forget(hash);
                    entry.changed.forget(hash);
                    entry.in_doubt.forget(hash);
                }
            }
            Change::Expire { before_ms } => {
                self.entries.retain(|entry| entry.until_ms >= before_ms);
                self.dropped_until_ms.take_if(|until_ms| *until_ms < before_ms);
            }
        }
        self.shrink_to(AUDIT_BYTES_MAX);
        verdict
    }

    fn begin(&mut self, request: u64, time_ms: u64, act: Act, continues: bool, intended: Targets) -> u64 {
        // A node repeats a proposal that has got no answer.
        if let Some((_, number)) = self.recent.iter().find(|(known, _)| *known == request) {
            return *number;
        }
        let can_continue = |entry: &Entry| {
            entry.outcome == AuditOutcome::Done && time_ms.abs_diff(entry.until_ms) <= CONTINUES_WITHIN_MS
        };
        let number = match self.entries.iter_mut().rfind(|entry| entry.act == act) {
            Some(entry) if continues && can_continue(entry) => {
                let entry = Arc::make_mut(entry);
                entry.outcome = AuditOutcome::Unknown;
                entry.until_ms = entry.until_ms.max(time_ms);
                entry.open = Some(request);
                entry.intended = intended;
                entry.number
            }
            _ => {
                self.last_number = self.last_number.saturating_add(1);
                self.entries.push_back(Arc::new(Entry {
                    number: self.last_number,
                    act,
                    time_ms,
                    until_ms: time_ms,
                    outcome: AuditOutcome::Unknown,
                    open: Some(request),
                    intended,
                    changed: Targets::default(),
                    in_doubt: Targets::default(),
                }));
                self.last_number
            }
        };
        self.recent.truncate(RECENT_REQUESTS - 1);
        self.recent.push_front((request, number));
        number
    }

    fn end(&mut self, request: u64, time_ms: u64, outcome: AuditOutcome, changed: Targets, in_doubt: Targets) {
        // Without an open entry, the proposal is a repetition.
        let Some(entry) = self.entries.iter_mut().rfind(|entry| entry.open == Some(request)) else { return };
        let entry = Arc::make_mut(entry);
        let intended = std::mem::take(&mut entry.intended);
        // A request that cannot say where it has stopped may have reached all its entities.
        let is_lost = outcome == AuditOutcome::Unknown && in_doubt.0.is_empty();
        entry.in_doubt.merge(if is_lost { intended } else { in_doubt });
        entry.changed.merge(changed);
        entry.open = None;
        entry.outcome = outcome;
        entry.until_ms = entry.until_ms.max(time_ms);
    }

    /// Makes room, the oldest first: by refusals, then by the hashes of large changes, and only then by whole changes.
    fn shrink_to(&mut self, bytes_max: usize) {
        let mut bytes: usize = self.entries.iter().map(|entry| entry.bytes()).sum();
        let has_hashes = |entry: &Entry| entry.changed.has_hashes() || entry.in_doubt.has_hashes();
        while bytes > bytes_max {
            if let Some(position) = self.entries.iter().position(|entry| entry.is_refusal()) {
                bytes -= self.entries.remove(position).map_or(0, |entry| entry.bytes());
            } else if let Some(entry) = self.entries.iter_mut().find(|entry| has_hashes(entry)) {
                let entry = Arc::make_mut(entry);
                bytes -= entry.bytes();
                entry.changed.drop_hashes();
                entry.in_doubt.drop_hashes();
                bytes += entry.bytes();
            } else if let Some(entry) = self.entries.pop_front() {
                bytes -= entry.bytes();
                self.dropped_until_ms = self.dropped_until_ms.max(Some(entry.until_ms));
            }
        }
    }
}

#[cfg(any(test, feature = "sim"))]
impl Change {
    /// Returns a value of each variant, for the tests that pin their formats.
    pub(crate) fn samples() -> [Self; 5] {
        let act = Act { by: Some("o".to_owned()), node: "a".into(), action: "i".to_owned(), detail: "d".to_owned() };
        let mut changed = Targets::default();
        changed.add("t", Some("e"), ["f".to_owned()].into());
        let in_doubt = Targets([("t".to_owned(), OfType { count: 1, hashed: [9].into(), ..OfType::default() })].into());
        [
            Self::Begin { request: 7, time_ms: 3, act: act.into(), continues: true, intended: changed.clone() },
            Self::End { request: 7, time_ms: 4, outcome: AuditOutcome::Failed, changed, in_doubt },
            Self::restored("a".into(), 8),
            Self::Forget { hash: 300 },
            Self::Expire { before_ms: 1 },
        ]
    }
}
