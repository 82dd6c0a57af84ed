//! The policy of an attempt.

use std::sync::Once;
use std::time::Duration;

use crate::base::line;

/// The longest delay between two attempts. A list of stuck work reads no rows that are due much later.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(3_600);

/// How often and how long [`Run::attempt`](crate::durable::Run::attempt) tries a call to another system.
///
/// ```
/// # use std::time::Duration;
/// # use casty::durable::Retry;
/// const CARD: Retry = Retry::times(5).timeout(Duration::from_secs(3));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    attempts: Option<u32>,
    timeout: Duration,
    first_delay: Duration,
    longest_delay: Duration,
}

impl Retry {
    /// Makes up to this many attempts, and at least one. The step then [gives up](GaveUp).
    ///
    /// An attempt that a crash or a restart of its node cuts off is made again, and does not count.
    pub const fn times(attempts: u32) -> Self {
        Self { attempts: Some(attempts), ..Self::forever() }
    }

    /// Makes attempts until one succeeds. A cancel stops them only if the run is not past the
    /// [point of no return](crate::guide::flows#the-point-of-no-return), which a step without an undo passes when it starts.
    pub const fn forever() -> Self {
        Self {
            attempts: None,
            timeout: Duration::from_secs(60),
            first_delay: Duration::from_secs(1),
            longest_delay: Duration::from_secs(600),
        }
    }

    /// Sets how long one attempt may take. The default is one minute.
    #[must_use]
    pub const fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sets the delay after the first failure, which doubles with each further one up to `longest`. The defaults are one second and ten
    /// minutes. A delay has at least a millisecond, and at most an hour. A longer one is shortened with a warning in the
    /// log, so use [`sleep`](crate::durable::Run::sleep) between two steps to retry after days.
    #[must_use]
    pub const fn delays(self, first: Duration, longest: Duration) -> Self {
        Self { first_delay: first, longest_delay: longest, ..self }
    }

    pub(crate) fn time_of_attempt(self) -> Duration {
        self.timeout
    }

    /// Returns the policy for the undo of a step with this one. An undo is never dropped.
    pub(crate) fn of_undo(self) -> Self {
        Self { attempts: None, ..self }
    }

    /// Returns the milliseconds until the next attempt after this number of failures, unless the step gives up.
    pub(crate) fn delay_after(self, failures: u32) -> Option<u64> {
        if self.attempts.is_some_and(|attempts| failures >= attempts) {
            return None;
        }
        let doubled = self.first_delay.max(Duration::from_millis(1)).saturating_mul(1 << (failures.clamp(1, 32) - 1));
        let delay = doubled.min(self.longest_delay);
        if delay > RETRY_DELAY_MAX {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| {
                tracing::warn!(
                    target: "casty::ledger::flows::runs::retry",
                    pause = ?delay,
                    allowed = ?RETRY_DELAY_MAX,
                    "a delay of `Retry::delays` is too long, so its step retries earlier; use `sleep` between two steps instead; this is logged once"
                );
            });
        }
        Some(delay.clamp(Duration::from_millis(1), RETRY_DELAY_MAX).as_millis() as u64)
    }
}

/// The error of an [`attempt`](crate::durable::Run::attempt) that has used up its [`Retry`].
///
/// The other system may have acted all the same. So the undo of the step is made when the run ends, whatever the flow returns.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemars", schemars(description = "A step has failed in all its attempts."))]
#[error("the step `{}` has given up after attempt {attempts}: {}", line(.step), line(.error))]
#[non_exhaustive]
pub struct GaveUp {
    /// The name of the step.
    pub step: String,
    /// The number of attempts that have failed.
    pub attempts: u32,
    /// The error of the last attempt.
    pub error: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_longest_one_and_end_with_the_attempts() {
        let retry = Retry::times(5).delays(Duration::from_millis(100), Duration::from_millis(500));
        let delays = [1, 2, 3, 4, 5].map(|failures| retry.delay_after(failures));
        assert_eq!(delays, [Some(100), Some(200), Some(400), Some(500), None]);
        assert_eq!(retry.of_undo().delay_after(u32::MAX), Some(500));
        assert_eq!(Retry::times(0).delay_after(1), None);
        assert_eq!(Retry::forever().delays(Duration::ZERO, Duration::ZERO).delay_after(1), Some(1));
        assert_eq!(Retry::forever().delays(Duration::MAX, Duration::MAX).delay_after(9), Some(3_600_000));
    }
}
