//! The calls of all nodes, and the findings about them. Pure.

use std::cmp::Reverse;

use super::survey::Survey;
use crate::base::{CollectTree, SharedSort, SmallMap, Tally, label};
use crate::entity::{CallCount, FailureKind};
use crate::node::ops::monitor::view::CallReport;
use crate::node::ops::report::{Finding, FindingKind, Status};

/// Failures are lasting if they have this share of the calls in each of the latest spans, in percent.
pub(crate) const FAILING_SHARE: u64 = 5;

/// Fewer failures in these spans together are no finding.
const FAILURES_MIN: u64 = 10;

/// The most findings about failing calls.
const FAILING_FINDINGS_MAX: usize = 3;

#[derive(Default)]
struct Sum {
    count: CallCount,
    per_second: f64,
    latest: [(u64, u64); 3],
}

impl Sum {
    fn is_failing(&self) -> bool {
        let has_share = |(calls, failed): &(u64, u64)| {
            *failed > 0 && failed.saturating_mul(100) >= calls.saturating_mul(FAILING_SHARE)
        };
        self.latest.iter().all(has_share) && self.latest_sum().1 >= FAILURES_MIN
    }

    /// Returns all calls and the failed ones of the latest spans.
    fn latest_sum(&self) -> (u64, u64) {
        self.latest.iter().fold((0, 0), |sum, span| added(sum, *span))
    }

    fn causes(&self) -> impl Iterator<Item = (&'static str, u64)> {
        FailureKind::NAMES.into_iter().zip(self.count.failures).filter(|(_, calls)| *calls > 0)
    }
}

fn added(one: (u64, u64), other: (u64, u64)) -> (u64, u64) {
    (one.0.saturating_add(other.0), one.1.saturating_add(other.1))
}

impl Survey<'_> {
    fn sums(&self) -> SmallMap<(&str, &str), Sum> {
        let mut sums = SmallMap::<_, Sum>::new();
        for concerns in self.vitals.values().filter_map(|vitals| vitals.concerns.as_ref()) {
            for calls in &concerns.calls {
                let sum = sums.entry((&*calls.entity_type, &*calls.message)).or_default();
                sum.count.add(&calls.count);
                sum.per_second += calls.count.calls() as f64 * 1e3 / concerns.calls_span_ms.max(1) as f64;
                for (sum, span) in sum.latest.iter_mut().zip(calls.latest) {
                    *sum = added(*sum, span);
                }
            }
        }
        sums
    }

    /// Returns the calls of the last minute, by type and message.
    pub(crate) fn calls(&self) -> Vec<CallReport> {
        let report = |((entity_type, message), sum): ((&str, &str), Sum)| CallReport {
            entity_type: entity_type.to_owned(),
            message: message.to_owned(),
            calls: sum.count.calls(),
            per_second: sum.per_second,
            failed: sum.count.failed(),
            causes: sum.causes().collect_tree(),
            is_failing: sum.is_failing(),
            p50_us: Tally::percentile(&sum.count.times, 50).unwrap_or(0),
            p99_us: Tally::percentile(&sum.count.times, 99).unwrap_or(0),
        };
        self.sums().into_iter().map(report).collect()
    }

    /// Returns a finding for each of the messages whose calls fail most.
    pub(super) fn failing_calls(&self) -> Vec<Finding> {
        let mut failing: Vec<_> = self.sums().into_iter().filter(|(_, sum)| sum.is_failing()).collect();
        failing.shared_sort_by_key(|(_, sum)| Reverse(sum.latest_sum().1));
        let finding = |((entity_type, message), sum): &((&str, &str), Sum)| {
            let (calls, failed) = sum.latest_sum();
            let percent = failed.saturating_mul(100) / calls.max(1);
            let cause = sum.causes().max_by_key(|(_, calls)| *calls).map_or("", |(cause, _)| cause);
            Finding::new(
                FindingKind::CallsFailing,
                Status::Degraded,
                format!("{percent} % of the calls of `{}` to `{}` fail.", label(message), label(entity_type)),
                remedy(cause),
            )
        };
        failing.iter().take(FAILING_FINDINGS_MAX).map(finding).collect()
    }
}

fn remedy(cause: &str) -> &'static str {
    match cause {
        "timeout" | "overloaded" => {
            "Most time out or find no room. `casty top` names the overloaded entities. Send them less, make their \
             handlers faster, or spread their work over several entities."
        }
        "panicked" => {
            "The handler panics. `casty top` names the entities, and the logs of their nodes have the cause. Roll \
             back or mend the program."
        }
        "refused" => {
            "Most are refused, for example because a state is at its limit. `casty top` names the largest entities."
        }
        _ => {
            "Most find their entity unavailable, or get no answer. Follow the other findings. Without any, the error \
             that the callers get has the cause, such as a state that cannot be loaded."
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_share_of_failures_that_lasts_until_now_is_failing() {
        let is_failing = |latest| Sum { latest, ..Sum::default() }.is_failing();
        assert!(is_failing([(100, 5), (100, 90), (10, 1)]));
        assert!(!is_failing([(100, 4), (100, 90), (100, 90)]), "it has ended");
        assert!(!is_failing([(100, 90), (100, 90), (0, 0)]), "it has just begun");
        assert!(!is_failing([(3, 3), (3, 3), (3, 3)]), "there are too few calls");
    }
}
