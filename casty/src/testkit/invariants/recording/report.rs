//! The result of the checks of a recording.

use std::fmt;

use crate::testkit::history::{End, Operation};
use crate::testkit::workload::Recording;

/// The result of the checks of a recording. See [`judge`](super::judge).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The number of operations in the recording.
    pub operations: usize,
    /// The number of operations whose outcome is unknown.
    pub unknown: usize,
    /// The violated guarantees, each with an explanation.
    pub violations: Vec<String>,
    /// The statements that could not be proven within the limits of the checks.
    pub unproven: Vec<String>,
}

impl Report {
    /// Creates a report that counts the operations of a recording.
    pub(super) fn of(recording: &Recording) -> Self {
        let mut report = Self::default();
        recording.registers.values().for_each(|operations| report.count(operations));
        recording.counters.values().for_each(|operations| report.count(operations));
        recording.lists.values().for_each(|operations| report.count(operations));
        recording.accounts.values().for_each(|operations| report.count(operations));
        report
    }

    fn count<I, O>(&mut self, operations: &[Operation<I, O>]) {
        self.operations += operations.len();
        self.unknown += operations.iter().filter(|operation| matches!(operation.end, End::Unknown)).count();
    }

    /// Adds the violations of an invariant.
    pub(super) fn add(&mut self, invariant: &str, found: Vec<String>) {
        self.violations.extend(found.into_iter().map(|explanation| format!("{invariant}: {explanation}")));
    }

    /// Whether all guarantees are proven to hold.
    pub fn is_good(&self) -> bool {
        self.violations.is_empty() && self.unproven.is_empty()
    }

    /// Returns the report as an error unless all guarantees are proven to hold.
    pub fn into_result(self) -> Result<(), String> {
        if self.is_good() { Ok(()) } else { Err(self.to_string()) }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} operations, {} of unknown outcome", self.operations, self.unknown)?;
        for violation in &self.violations {
            write!(f, "\nviolated: {violation}")?;
        }
        for unproven in &self.unproven {
            write!(f, "\nnot proven: {unproven}")?;
        }
        Ok(())
    }
}
