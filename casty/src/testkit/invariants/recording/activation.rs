//! Checks that only one instance of an entity changes its state at a time.

use std::collections::BTreeMap;

use super::lists::{answered, durable};
use crate::testkit::workload::Recording;

/// Finds appends to one list that got the same position. Two instances that change the state at the same time would append at the
/// same position, and return it to two callers.
pub(super) fn check(recording: &Recording) -> Vec<String> {
    let mut duplicates = Vec::new();
    for (id, operations) in durable(recording) {
        let mut positions = BTreeMap::new();
        for (token, at, length) in answered(operations) {
            if let Some(other) = positions.insert(length, token) {
                duplicates.push(format!(
                    "at {at:?}, {id} returned position {length} for token {token:#x}, but token {other:#x} has it too"
                ));
            }
        }
    }
    duplicates
}
