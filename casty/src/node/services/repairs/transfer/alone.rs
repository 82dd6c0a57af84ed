//! Imports and exports lines without a cluster, so that a fuzzer can try many of them.

use bytes::Bytes;

use super::JsonLines;
use super::plan::{PANICKED, Plan};
use crate::base::EntityId;
use crate::ledger::Replacement;

impl JsonLines {
    /// Returns the writes that the lines of an import ask for, or `None` if a line is wrong.
    pub(crate) fn writes_of(&self, text: &[u8]) -> Option<Vec<(EntityId, Vec<Replacement>)>> {
        let plan = Plan::of(std::slice::from_ref(self), text, 1);
        if let Some(error) = plan.report.error {
            assert!(error.cause != PANICKED, "reading line {} has panicked", error.line);
            assert!(!error.cause.contains(char::is_control), "the error is not one line of text: {error:?}");
            return None;
        }
        let replacements = |writes: Vec<(u64, Replacement)>| writes.into_iter().map(|(_, write)| write).collect();
        Some(plan.entities.into_iter().map(|planned| (planned.id, replacements(planned.writes))).collect())
    }

    /// Appends the lines of a state that has the entries of its maps in itself. Returns whether the state can be exported.
    pub(crate) fn export_state(&self, id: &EntityId, state: Bytes, out: &mut Vec<u8>) -> bool {
        (self.write)(self, id, &(state, Vec::new()), out).is_ok()
    }
}
