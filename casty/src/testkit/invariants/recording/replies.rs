//! Checks that every reply belongs to its ask.

use crate::testkit::workload::Recording;

/// Finds replies that do not have the number of their ask.
pub(super) fn check(recording: &Recording) -> Vec<String> {
    recording.notes.strange_replies.clone()
}
