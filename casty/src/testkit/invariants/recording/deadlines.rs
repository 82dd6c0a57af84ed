//! Checks that every ask ends by its deadline.

use crate::testkit::workload::Recording;

/// Finds asks that took more than 20 ms longer than their timeout.
pub(super) fn check(recording: &Recording) -> Vec<String> {
    let late = |(what, time, took): &(String, _, _)| format!("{what} took {took:?}, but its timeout is {time:?}");
    recording.notes.late.iter().map(late).collect()
}
