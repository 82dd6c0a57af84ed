//! All states that the handlers of lockers have made, committed or not.
//!
//! Each state has a *stamp*, which grows with the time, and names the state from which it was made. So the states form trees. A branch
//! begins where a proposal was lost, or where the cluster has gone back.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::prelude::*;

/// The values of a locker. One that does not exist has the stamp 0.
#[message]
#[derive(Clone, Debug, Default)]
pub(in crate::testkit::workload) struct Content {
    pub(in crate::testkit::workload) stamp: u64,
    pub(in crate::testkit::workload) note: u64,
    pub(in crate::testkit::workload) left: BTreeMap<u64, u64>,
    pub(in crate::testkit::workload) right: BTreeMap<u64, u64>,
    pub(in crate::testkit::workload) extra: BTreeMap<u64, u64>,
}

#[derive(Default)]
pub(in crate::testkit::workload) struct Journal {
    last_stamp: u64,
    states: BTreeMap<u64, State>,
    /// The committed successor of each state, as far as it is known.
    successors: BTreeMap<u64, u64>,
    /// The stamp of the last answered write of each locker.
    pub(super) answered: BTreeMap<u64, u64>,
    /// Whether the cluster was restored, or may have lost writes.
    pub(super) has_gone_back: bool,
}

struct State {
    locker: u64,
    parent: u64,
    /// It is `None` after a delete.
    content: Option<Content>,
}

impl Content {
    /// Returns the fields that the mirror of this version has to send.
    pub(super) fn fields(&self, version: u32) -> Value {
        match version {
            1 => json!({ "stamp": self.stamp, "lock": { "code": "hidden" }, "pin": self.stamp }),
            _ => json!({ "stamp": self.stamp, "lock": { "code": "hidden" }, "note": self.note }),
        }
    }

    pub(super) fn map(&self, name: &str) -> &BTreeMap<u64, u64> {
        match name {
            "left" => &self.left,
            "right" => &self.right,
            _ => &self.extra,
        }
    }
}

impl Journal {
    /// Returns a new stamp, and the content of the state `parent`.
    pub(in crate::testkit::workload) fn begin(&mut self, parent: u64) -> (u64, Content) {
        self.last_stamp += 1;
        (self.last_stamp, self.states.get(&parent).and_then(|state| state.content.clone()).unwrap_or_default())
    }

    /// Records the result of a handler that is not undone.
    pub(in crate::testkit::workload) fn record(
        &mut self,
        locker: u64,
        parent: u64,
        stamp: u64,
        content: Option<Content>,
    ) {
        tracing::debug!(
            target: "casty::testkit::workload::lockers::journal",
            "locker {locker} goes from {parent} to {stamp}: {content:?}"
        );
        self.states.insert(stamp, State { locker, parent, content });
    }

    pub(super) fn content(&self, locker: u64, stamp: u64) -> Result<&Content, String> {
        let state = self.states.get(&stamp).filter(|state| state.locker == locker);
        state
            .and_then(|state| state.content.as_ref())
            .ok_or_else(|| format!("locker {locker} never had the state {stamp}"))
    }

    /// Notes that a client or the sink has got a state. Fails if one of them has also got a state of another branch.
    pub(super) fn commit(&mut self, mut stamp: u64) -> Result<(), String> {
        while let Some(&State { locker, parent, .. }) = self.states.get(&stamp)
            && parent != 0
            && !self.has_gone_back
        {
            match self.successors.insert(parent, stamp) {
                None => stamp = parent,
                Some(other) if other == stamp => break,
                Some(other) => {
                    return Err(format!("only one of the states {other} and {stamp} of locker {locker} is committed"));
                }
            }
        }
        Ok(())
    }

    /// Returns whether one history can have the state `earlier`, and then the state `later`.
    pub(super) fn leads_to(&self, earlier: u64, later: u64) -> bool {
        self.stems_from(later, earlier) || self.delete_after(earlier).is_some_and(|delete| delete < later)
    }

    /// Returns the first delete that stems from a state, which may be that delete itself.
    pub(super) fn delete_after(&self, earlier: u64) -> Option<u64> {
        let deletes = self.states.range(earlier..).filter(|(_, state)| state.content.is_none());
        deletes.map(|(stamp, _)| *stamp).find(|stamp| self.stems_from(*stamp, earlier))
    }

    /// Returns whether no handler has changed a locker after this state.
    pub(super) fn is_last(&self, locker: u64, stamp: u64) -> bool {
        self.states.range(stamp + 1..).all(|(_, state)| state.locker != locker)
    }

    fn stems_from(&self, mut stamp: u64, ancestor: u64) -> bool {
        while stamp > ancestor {
            stamp = self.states.get(&stamp).map_or(0, |state| state.parent);
        }
        stamp == ancestor
    }
}
