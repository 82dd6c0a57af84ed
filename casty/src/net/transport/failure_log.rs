//! Logs a repeated failure only once.

use std::fmt::Display;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{StableMap, label, line};
use crate::net::limits::NOTED_MAX;

/// How long connections to a peer may break without a warning. They do while the peer starts.
const PATIENCE: Duration = Duration::from_secs(3);

/// The last failure of each peer, so that the same failure is not logged as a warning again.
#[derive(Default)]
pub(crate) struct FailureLog {
    last: Mutex<StableMap<String, Failure>>,
}

struct Failure {
    since: Instant,
    /// The error of the last warning.
    reported: Option<String>,
}

impl FailureLog {
    /// Logs a failure with a peer. The level is `warn` for a new failure and `debug` for a repeated one.
    pub(crate) fn log(&self, peer: &str, what: &str, error: &impl Display) {
        self.log_after(Duration::ZERO, peer, what, error);
    }

    /// Logs a broken connection. It causes one warning if the peer has failed for a while.
    pub(crate) fn log_broken(&self, peer: &str, what: &str, error: &impl Display) {
        self.log_after(PATIENCE, peer, what, error);
    }

    fn log_after(&self, patience: Duration, peer: &str, what: &str, error: &impl Display) {
        if self.is_new(peer, error.to_string(), patience, Instant::now()) {
            tracing::warn!(
                target: "casty::net::transport::failure_log",
                peer = %label(&peer),
                error = %line(&error),
                "{what}"
            );
        } else {
            tracing::debug!(
                target: "casty::net::transport::failure_log",
                peer = %label(&peer),
                error = %line(&error),
                "{what}"
            );
        }
    }

    /// Forgets the failure of a peer that works again. Its next failure is logged as a warning.
    pub(crate) fn forget(&self, peer: &str) {
        self.last.lock().remove(peer);
    }

    fn is_new(&self, peer: &str, error: String, patience: Duration, now: Instant) -> bool {
        let mut last = self.last.lock();
        if last.len() >= NOTED_MAX && !last.contains_key(peer) {
            last.clear();
        }
        let failure = last.entry(peer.to_owned()).or_insert(Failure { since: now, reported: None });
        let is_repeated = failure.reported.as_ref().is_some_and(|reported| *reported == error || !patience.is_zero());
        let is_new = !is_repeated && now >= failure.since + patience;
        if is_new {
            failure.reported = Some(error);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_new_until_it_was_logged_and_again_after_a_success() {
        let failures = FailureLog::default();
        let is_new = |peer, error: &str| failures.is_new(peer, error.into(), Duration::ZERO, Instant::now());
        assert!(is_new("a", "refused"));
        assert!(!is_new("a", "refused"));
        assert!(is_new("a", "timed out"));
        assert!(is_new("b", "refused"));
        failures.forget("a");
        assert!(is_new("a", "timed out"));
    }

    #[test]
    fn broken_connections_cause_one_warning_when_they_have_lasted() {
        let (failures, begun) = (FailureLog::default(), Instant::now());
        let is_new = |error: &str, after| failures.is_new("a", error.into(), PATIENCE, begun + after);
        assert!(!is_new("refused", Duration::ZERO) && !is_new("closed", PATIENCE / 2));
        assert!(is_new("refused", PATIENCE));
        assert!(!is_new("closed", 2 * PATIENCE), "the peer is starting");
    }

    #[test]
    fn the_number_of_remembered_failures_is_limited() {
        let failures = FailureLog::default();
        for peer in 0..3 * NOTED_MAX {
            failures.is_new(&peer.to_string(), "refused".into(), Duration::ZERO, Instant::now());
        }
        assert!(failures.last.lock().len() <= NOTED_MAX);
    }
}
