//! The metrics of actors. The recorder must be installed before the system is created.

use std::borrow::Cow;
use std::time::Duration;

use crate::base::meters::{
    Counter, Gauge, Histogram, describe_counter, describe_gauge, describe_histogram, describe_seconds,
};

const ACTORS: &str = "casty_actors";
const HANDLED: &str = "casty_messages_handled_total";
const DEPTH: &str = "casty_mailbox_depth";
const FAILURES: &str = "casty_actor_failures_total";
const RESTARTS: &str = "casty_actor_restarts_total";
const DROPPED_ERRORS: &str = "casty_actor_dropped_errors_total";
const DEAD_LETTERS: &str = "casty_dead_letters_total";
const ASK: &str = "casty_ask_seconds";

/// The metrics of the actors of one type in one system. They have the labels `system` and `actor`.
pub(in crate::actor) struct Meters {
    /// Running actors.
    pub(in crate::actor) actors: Gauge,
    /// Handled messages.
    handled: Counter,
    /// The number of messages that an actor found each time it checked its mailbox.
    pub(in crate::actor) depth: Histogram,
    /// Failures that were passed to `on_error`.
    pub(in crate::actor) failures: Counter,
    /// Restarts.
    pub(in crate::actor) restarts: Counter,
}

impl Meters {
    #[cold]
    pub(in crate::actor) fn new(system: &str, actor: &'static str) -> Self {
        describe();
        let labels = [("system", Cow::from(system.to_owned())), ("actor", actor.into())];
        Self {
            actors: Gauge::new(ACTORS, &labels),
            handled: Counter::new(HANDLED, &labels),
            depth: Histogram::new(DEPTH, &labels),
            failures: Counter::new(FAILURES, &labels),
            restarts: Counter::new(RESTARTS, &labels),
        }
    }

    /// Adds to the number of handled messages.
    #[inline(never)]
    pub(in crate::actor) fn count_handled(&self, messages: u32) {
        if messages > 0 {
            self.handled.increment(u64::from(messages));
        }
    }
}

/// Returns the counter of messages that were not handled for this reason.
pub(in crate::actor) fn dead_letters(system: &str, reason: &'static str) -> Counter {
    // A system that runs only entities has this counter too, but no `Meters`.
    describe_counter(DEAD_LETTERS, "Messages that were not handled, by reason.");
    Counter::new(DEAD_LETTERS, &[("system", system.to_owned().into()), ("reason", reason.into())])
}

/// Returns the counter of the errors of one actor type that no caller receives.
pub(super) fn dropped_errors(system: &str, actor: &'static str) -> Counter {
    describe_counter(DROPPED_ERRORS, "Errors of handlers that no caller receives.");
    Counter::new(DROPPED_ERRORS, &[("system", system.to_owned().into()), ("actor", actor.into())])
}

/// Records the duration of an ask, from its first poll to its end.
pub(in crate::actor) fn ask(system: &str, actor: &'static str, outcome: &'static str, took: Duration) {
    let labels = [("system", system.to_owned().into()), ("actor", actor.into()), ("outcome", outcome.into())];
    Histogram::new(ASK, &labels).record(took.as_secs_f64());
}

fn describe() {
    describe_gauge(ACTORS, "Running actors of this type.");
    describe_counter(HANDLED, "Messages that actors of this type handled, or failed on.");
    describe_histogram(DEPTH, "Messages that an actor found when it checked its mailbox.");
    describe_counter(FAILURES, "Failures of actors of this type, including those of their children.");
    describe_counter(RESTARTS, "Restarts of actors of this type.");
    describe_seconds(ASK, "Duration of asks from the first poll to the end, by outcome.");
}
