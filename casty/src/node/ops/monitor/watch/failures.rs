//! The events that say which calls have failed, from when to when. Pure.
//!
//! Each node watches its own calls, and keeps the events that it learns from others. They travel and are saved among
//! other events, whose format has no kind, so they are recognized by their first words.

use std::cmp::Reverse;

use crate::base::{NodeId, SharedSort, SmallMap, label};
use crate::entity::{CallCount, FailureKind};
use crate::node::ops::monitor::health::calls::FAILING_SHARE;
use crate::node::ops::monitor::view::Event;
use crate::node::ops::report::Status;

/// The most events about failing calls.
const FAILURE_EVENTS_MAX: usize = 20;

/// Failures with a shorter gap belong to one series.
const GAP_MS: u64 = 60_000;

const FIRST_WORDS: &str = "Calls from ";

#[derive(Default)]
pub(super) struct Failures {
    /// The newest first.
    events: Vec<Event>,
    /// The series that have not ended, by the subject of their events.
    open: SmallMap<String, Series>,
}

#[derive(Default)]
struct Series {
    until_ms: u64,
    failed: u64,
}

fn is_about_failures(event: &Event) -> bool {
    event.text.starts_with(FIRST_WORDS)
}

fn words_of(node: &NodeId) -> String {
    format!("{FIRST_WORDS}{} with ", label(node))
}

impl Failures {
    pub(super) fn events(&self) -> impl Iterator<Item = Event> {
        self.events.iter().cloned()
    }

    pub(super) fn events_of(&self, node: &NodeId) -> impl Iterator<Item = Event> {
        let words = words_of(node);
        self.events().filter(move |event| event.text.starts_with(&words))
    }

    /// Moves the events about failing calls out of a list, and keeps them.
    pub(super) fn take_from(&mut self, events: &mut Vec<Event>) {
        for event in events.extract_if(.., |event| is_about_failures(event)) {
            self.keep(event);
        }
    }

    fn keep(&mut self, event: Event) {
        if !self.events.contains(&event) {
            self.events.push(event);
            self.events.shared_sort_by_key(|event| Reverse(event.time_ms));
            self.events.truncate(FAILURE_EVENTS_MAX);
        }
    }

    /// Takes the calls of this node in one period, by the names of the type and of the message.
    pub(super) fn see(
        &mut self,
        me: &NodeId,
        since_ms: u64,
        until_ms: u64,
        calls: &SmallMap<(String, &str), CallCount>,
    ) {
        for ((entity_type, message), count) in calls.iter().filter(|(_, count)| count.failed() > 0) {
            let causes = || FailureKind::NAMES.into_iter().zip(count.failures);
            let has_panics = count.failures[FailureKind::Panicked as usize] > 0;
            if !has_panics && count.failed().saturating_mul(100) < count.calls().saturating_mul(FAILING_SHARE) {
                continue;
            }
            let subject = format!("{}`{}` to `{}`", words_of(me), label(message), label(entity_type));
            if !self.open.contains_key(&subject) {
                let cause = causes().max_by_key(|(_, calls)| *calls).map_or("", |(cause, _)| cause);
                let text = format!("{subject} began to fail (cause: {cause})");
                self.keep(Event { time_ms: since_ms, status: Status::Degraded, text });
            }
            let series = self.open.entry(subject).or_default();
            series.until_ms = until_ms;
            series.failed += count.failed();
        }
        self.end_until(until_ms.saturating_sub(GAP_MS));
    }

    /// Ends each series that has had no failures after this time.
    pub(super) fn end_until(&mut self, time_ms: u64) {
        for (subject, series) in std::mem::take(&mut self.open) {
            if series.until_ms > time_ms {
                self.open.insert(subject, series);
                continue;
            }
            let text = format!("{subject} failed until this time (failures: {})", series.failed);
            self.keep(Event { time_ms: series.until_ms, status: Status::Ok, text });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_of_failures_has_one_event_at_each_end() {
        let mut failures = Failures::default();
        for (since_ms, failed) in [(0, 4), (5_000, 5), (10_000, 0), (30_000, 50), (90_000, 0)] {
            let count = CallCount { times: vec![100], failures: [failed, 0, 0, 0, 0, 0] };
            let calls = crate::base::small_map_of([(("bank".to_owned(), "Pay"), count)]);
            failures.see(&"a".into(), since_ms, since_ms + 5_000, &calls);
        }
        let mut repeated = failures.events().collect();
        failures.take_from(&mut repeated);
        let events: Vec<_> = failures.events().map(|event| format!("{} {}", event.time_ms, event.text)).collect();
        let end = "35000 Calls from a with `Pay` to `bank` failed until this time (failures: 55)";
        assert_eq!(events, [end, "5000 Calls from a with `Pay` to `bank` began to fail (cause: timeout)"]);
    }
}
