//! The metrics of the calls that a node makes.

use std::borrow::Cow;

use crate::base::meters::{Counter, describe_counter};
use crate::entity::{CallCount, FailureKind};

const CALLS: &str = "casty_calls_total";

/// Adds the calls of one message in one period.
pub(super) fn count_calls(system: &str, (entity_type, message): &(String, &'static str), count: &CallCount) {
    describe_counter(CALLS, "Calls of this node to entities, by the outcome that their callers have seen.");
    let answered = ("answered", count.calls() - count.failed());
    for (outcome, calls) in FailureKind::NAMES.into_iter().zip(count.failures).chain([answered]) {
        let labels = [
            ("system", Cow::from(system.to_owned())),
            ("type", entity_type.clone().into()),
            ("message", (*message).into()),
            ("outcome", outcome.into()),
        ];
        // A series that begins at zero has a rate at its first failure.
        Counter::new(CALLS, &labels).increment(calls);
    }
}
