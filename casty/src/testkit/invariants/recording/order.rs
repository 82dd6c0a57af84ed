//! Checks that requests of one sender are applied in order.

use std::collections::BTreeMap;

use super::lists::reads;
use crate::testkit::workload::{Recording, client_of};

/// Finds reads in which the tokens of one client are not in ascending order. Clients send their tokens in ascending order.
pub(super) fn check(recording: &Recording) -> Vec<String> {
    let mut wrong = Vec::new();
    for (id, operations) in &recording.lists {
        for (call, tokens) in reads(operations) {
            let mut last = BTreeMap::new();
            let overtaken = tokens.iter().find(|token| last.insert(client_of(**token), **token) > Some(**token));
            if let Some(token) = overtaken {
                wrong.push(format!(
                    "a read of {id} at {call:?} sees token {token:#x} after a later token of its sender"
                ));
                break;
            }
        }
    }
    wrong
}
