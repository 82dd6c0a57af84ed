//! Counts and logs the errors of handlers that have no caller, such as those of sent messages and timers.

use std::time::Duration;

use parking_lot::Mutex;

use super::meters;
use crate::base::{LogThrottle, StableMap, label, line};

/// Such errors are often ordinary, so each type of actor logs only one in this period.
const LOG_PERIOD: Duration = Duration::from_secs(60);

/// The state of the log for each type of actor.
#[derive(Default)]
pub(in crate::actor) struct DroppedErrors(Mutex<StableMap<&'static str, LogThrottle>>);

/// The handler that has returned an error.
#[derive(Clone, Copy, Debug)]
pub(in crate::actor) struct ErrorSource<'a> {
    /// The wire name of the actor's type.
    pub(in crate::actor) actor: &'static str,
    /// The name of the actor, or the id of the entity.
    pub(in crate::actor) name: Option<&'a str>,
    pub(in crate::actor) message: &'static str,
}

impl DroppedErrors {
    /// Counts an error. `text` is only called for the log.
    #[cold]
    pub(in crate::actor) fn record(&self, system: &str, source: ErrorSource<'_>, text: &dyn Fn() -> String) {
        meters::dropped_errors(system, source.actor).increment(1);

        let admitted = self.0.lock().entry(source.actor).or_default().admit_each(LOG_PERIOD, 1);
        let Some(not_logged) = admitted else { return };
        tracing::warn!(
            target: "casty::actor::dropped_errors",
            actor = %label(&source.actor),
            name = %label(&source.name.unwrap_or_default()),
            message_type = %label(&source.message),
            error = %line(&text()),
            not_logged,
            "a handler has returned an error that no caller receives; ask instead of sending, or handle the error in the actor"
        );
    }
}
