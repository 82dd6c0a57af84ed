//! Checks that no request is applied twice.

use std::collections::BTreeSet;

use super::lists::reads;
use crate::testkit::workload::Recording;

/// Finds reads that see a token twice. Each token is appended by only one request.
pub(super) fn check(recording: &Recording) -> Vec<String> {
    let mut duplicates = Vec::new();
    for (id, operations) in &recording.lists {
        for (call, tokens) in reads(operations) {
            let mut seen = BTreeSet::new();
            if let Some(token) = tokens.iter().find(|token| !seen.insert(**token)) {
                duplicates.push(format!("a read of {id} at {call:?} sees token {token:#x} twice"));
                break;
            }
        }
    }
    duplicates
}
