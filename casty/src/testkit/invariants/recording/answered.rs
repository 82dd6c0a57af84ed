//! Checks that an acknowledged write is never lost.

use super::lists::{answered, reads};
use crate::testkit::workload::Recording;

/// Finds reads that began after the reply to an append and do not see its token at the position that the reply named.
pub(super) fn check(recording: &Recording) -> Vec<String> {
    let mut lost = Vec::new();
    for (id, operations) in &recording.lists {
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
