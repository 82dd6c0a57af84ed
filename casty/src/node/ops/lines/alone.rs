//! Imports and exports lines without a cluster, so that a fuzzer can try many of them.

use bytes::Bytes;

use super::plan::{PANICKED, Plan, Planned};
use super::resolve::{Found, Resolved, Setting};
use super::{ImportError, JsonLines};
use crate::base::{EntityId, Level};
use crate::ledger::{Put, Replacement};

impl JsonLines {
    /// Returns the writes that the lines of an import ask for, or `None` if a line is wrong.
    pub(crate) fn writes_of(&self, text: &[u8]) -> Option<Vec<(EntityId, Vec<Replacement>)>> {
        let plan = Plan::of(std::slice::from_ref(self), text, 1);
        let setting = Setting { level: Level::NEWEST, map_bytes_max: u64::MAX, lists: true };
        let writes = |planned: &Planned| {
            let Resolved { writes, .. } = planned.resolve(self, &Found::Missing, setting)?;
            let replacements = writes.into_iter().filter_map(|(_, write)| match write {
                Put::Change(replacement) | Put::Amend(replacement, _) | Put::IfStamp(_, replacement, _) => {
                    Some(replacement)
                }
                Put::Delete | Put::Steer(_) | Put::Stamp => None,
            });
            Ok((planned.id.clone(), replacements.collect()))
        };
        let written: Result<_, ImportError> =
            plan.report.error.map_or_else(|| plan.entities.iter().map(writes).collect(), Err);
        if let Err(error) = &written {
            assert!(error.cause != PANICKED, "reading line {} has panicked", error.line);
            assert!(!error.cause.contains(char::is_control), "the error is not one line of text: {error:?}");
        }
        written.ok()
    }

    /// Appends the lines of a state that has the entries of its maps in itself. Returns whether the state can be exported.
    pub(crate) fn export_state(&self, id: &EntityId, state: Bytes, out: &mut Vec<u8>) -> bool {
        (self.write)(self, id, &(state, Vec::new()), out).is_ok()
    }
}
