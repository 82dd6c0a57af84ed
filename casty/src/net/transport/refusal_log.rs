//! Limits the log lines about refused connections, because anyone who can connect can cause them.

use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{StableMap, label, line};
use crate::net::wire::HandshakeError;

/// Within this time, each address and kind of failure gets at most one line.
const PERIOD: Duration = Duration::from_secs(10);

/// The greatest number of lines within this time, for all addresses together.
const LINES_MAX: usize = 20;

/// The address and the kind of a failure.
type Failure = (String, Discriminant<HandshakeError>);

/// The refused connections that were logged in the current period, with the number of repetitions.
#[derive(Default)]
pub(crate) struct RefusalLog(Mutex<Period>);

#[derive(Default)]
struct Period {
    began: Option<Instant>,
    /// The failures that were logged in this period, with the number of repetitions since.
    logged: StableMap<Failure, u64>,
    /// The failures of the last period that were repeated without a line.
    before: StableMap<Failure, u64>,
}

impl RefusalLog {
    /// Logs that a connection from an address was refused or failed.
    pub(crate) fn log(&self, from: &str, what: &str, error: &HandshakeError) {
        match self.0.lock().count(from, error, Instant::now()) {
            Some(times) => tracing::warn!(
                target: "casty::net::transport::refusal_log",
                peer = %label(&from),
                error = %line(error),
                times,
                "{what}"
            ),
            None => tracing::debug!(
                target: "casty::net::transport::refusal_log",
                peer = %label(&from),
                error = %line(error),
                "{what}"
            ),
        }
    }
}

impl Period {
    /// Counts a failure. If it should be logged now, returns how often it has happened since its last line.
    fn count(&mut self, from: &str, error: &HandshakeError, now: Instant) -> Option<u64> {
        if self.began.is_none_or(|began| now.duration_since(began) >= PERIOD) {
            self.began = Some(now);
            self.before = std::mem::take(&mut self.logged);
            self.before.retain(|_, more| *more > 0);
        }
        let key = (from.to_owned(), discriminant(error));
        if let Some(more) = self.logged.get_mut(&key) {
            *more += 1;
            return None;
        }
        if self.logged.len() >= LINES_MAX {
            return None;
        }
        let before = self.before.remove(&key).unwrap_or_default();
        self.logged.insert(key, 0);
        Some(before + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TLS: &HandshakeError = &HandshakeError::NotTls;
    const SECRET: &HandshakeError = &HandshakeError::Unproven;

    #[test]
    fn each_address_and_kind_of_failure_gets_one_line_per_period_with_a_count() {
        let (mut period, now) = (Period::default(), Instant::now());
        assert_eq!(period.count("a", TLS, now), Some(1));
        for _ in 0..500 {
            assert_eq!(period.count("a", TLS, now + PERIOD / 2), None);
        }
        assert_eq!(period.count("a", SECRET, now), Some(1));
        assert_eq!(period.count("b", TLS, now), Some(1));
        assert_eq!(period.count("a", TLS, now + PERIOD), Some(501));
        assert_eq!(period.count("a", TLS, now + 2 * PERIOD), Some(1));
    }

    #[test]
    fn the_lines_and_the_memory_for_all_addresses_are_limited() {
        let (mut period, now) = (Period::default(), Instant::now());
        for round in 0..3 {
            let lines = (0..5_000).filter_map(|from| period.count(&from.to_string(), TLS, now + round * PERIOD));
            assert_eq!(lines.count(), LINES_MAX);
            assert!(period.logged.len() + period.before.len() <= 2 * LINES_MAX);
        }
    }
}
