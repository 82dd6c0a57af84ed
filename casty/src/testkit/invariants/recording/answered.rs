//! Checks that an acknowledged write is never lost.

use super::lists::{answered, durable, reads};
use crate::testkit::workload::{Objects, Recording};

/// Finds reads that began after the reply to an append and do not see its token at the position that the reply named.
pub(super) fn check(recording: &Recording) -> Vec<String> {
    let mut lost = Vec::new();
    for (id, operations) in durable(recording) {
        let reads: Vec<_> = reads(operations).collect();
        for (token, at, length) in answered(operations) {
            let sees_token = |tokens: &[u64]| tokens.get(length as usize - 1) == Some(&token);
            if let Some((call, _)) = reads.iter().find(|(call, tokens)| *call > at && !sees_token(tokens)) {
                lost.push(format!(
                    "at {at:?}, {id} returned position {length} for token {token:#x}, but a read at {call:?} does not see \
                     the token there"
                ));
            }
        }
    }
    lost
}

/// Finds appends that were answered early, and that the last read of their list does not see. Earlier reads may miss them while the
/// leader changes.
pub(super) fn check_early(recording: &Recording) -> Vec<String> {
    let mut lost = Vec::new();
    for (id, operations) in recording.lists.iter().filter(|(id, _)| id.starts_with(Objects::EARLY)) {
        let Some((call, tokens)) = reads(operations).max_by_key(|(call, _)| *call) else { continue };
        let missing = answered(operations).filter(|(token, at, _)| *at < call && !tokens.contains(token));
        lost.extend(
            missing.map(|(token, at, _)| format!("at {at:?}, {id} answered for token {token:#x}, but it is gone")),
        );
    }
    lost
}
