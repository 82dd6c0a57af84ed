//! The metrics of consensus groups.

use std::time::Duration;

use crate::base::Tally;
use crate::base::meters::{Counter, Gauge, Histogram, describe_counter, describe_gauge, describe_seconds};

const LEADER_CHANGES: &str = "casty_leader_changes_total";
const COMMIT: &str = "casty_commit_seconds";
const PENDING: &str = "casty_proposals_pending";
const FAILED: &str = "casty_proposals_failed_total";

/// The metrics of all groups of a host. They have the label `system`.
pub(super) struct Meters {
    /// New leaders of the groups.
    pub(super) leader_changes: Counter,
    commit: Histogram,
    pub(super) commit_times: Tally,
    pending: Gauge,
    failed: Counter,
}

impl Meters {
    pub(super) fn new(system: &str) -> Self {
        describe_counter(LEADER_CHANGES, "New leaders of the consensus groups that this node follows.");
        describe_seconds(COMMIT, "How long it takes to commit and apply what this node proposes as a leader.");
        describe_gauge(PENDING, "Proposals of this node that are not committed yet.");
        describe_counter(FAILED, "Proposals of this node that failed, or whose outcome it does not know.");
        let labels = [("system", system.to_owned().into())];
        Self {
            leader_changes: Counter::new(LEADER_CHANGES, &labels),
            commit: Histogram::new(COMMIT, &labels),
            commit_times: Tally::default(),
            pending: Gauge::new(PENDING, &labels),
            failed: Counter::new(FAILED, &labels),
        }
    }

    /// Counts a proposal that has just been made.
    pub(super) fn proposed(&self) {
        self.pending.increment(1.0);
    }

    /// Records the end of a proposal.
    pub(super) fn ended(&self, committed: bool, took: Duration) {
        self.pending.decrement(1.0);
        if committed {
            self.commit.record(took.as_secs_f64());
            self.commit_times.record(took);
        } else {
            self.failed.increment(1);
        }
    }
}
