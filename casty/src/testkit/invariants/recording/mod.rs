//! The guarantees of entities, as checks of the recorded history of the mixed workload.

mod activation;
mod answered;
mod deadlines;
mod ending;
mod linearizable;
mod lists;
mod money;
mod once;
mod order;
mod replies;
mod report;
mod restored;

use crate::testkit::workload::Recording;

pub use report::Report;
pub(crate) use restored::rewind;

/// Checks the recorded history of a run's clients. The recording must end with a read of every object, see
/// [`read_all`](crate::testkit::workload::read_all).
pub fn judge(recording: &Recording) -> Report {
    let mut report = judge_despite_losses(recording);
    report.add("an acknowledged write is never lost", answered::check(recording));
    report.add("only one instance of an entity changes its state at a time", activation::check(recording));
    report.add("no money is created or lost", money::check(recording));
    linearizable::check(recording, &mut report);
    report
}

/// Checks a run in which no node has failed and no leader was cut off. In addition to the guarantees of [`judge`], entities with
/// [`Acknowledge::Leader`](crate::cluster::Acknowledge::Leader) must have kept every answered write.
pub fn judge_without_failures(recording: &Recording) -> Report {
    let mut report = judge(recording);
    report.add("a write that was answered early is lost only in a failure", answered::check_early(recording));
    report
}

/// Checks the guarantees that also hold after an allowed loss of answered writes.
pub(crate) fn judge_despite_losses(recording: &Recording) -> Report {
    let mut report = Report::of(recording);
    report.add("no request is applied twice", once::check(recording));
    report.add("requests of one sender are applied in order", order::check(recording));
    report.add("every reply belongs to its ask", replies::check(recording));
    report.add("every ask ends by its deadline", deadlines::check(recording));
    report
}
