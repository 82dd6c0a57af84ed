//! How often and how fast an actor may restart.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::Actor;
use crate::actor::life::constructor::Constructor;
use crate::base::{Backoff, ThreadRng};

/// Limits how often an actor may restart, and sets the delay before each restart.
///
/// The delay before the n-th restart within the window is `first * 2^(n-1)`, at most `longest`, minus a random part of up to
/// half. Messages that arrive during the delay wait in the mailbox. An actor that fails after it has reached its limit
/// stops, and its parent fails too, as with [`Directive::Escalate`](super::Directive::Escalate). The parent of an actor that has
/// never started keeps running, and can [watch](crate::Ctx::watch) it to find out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restarts {
    max: u32,
    within: Duration,
    first: Duration,
    longest: Duration,
}

impl Restarts {
    /// Allows at most `max` restarts within any period of length `within`.
    pub const fn at_most(max: u32, within: Duration) -> Self {
        Self { max, within, ..Self::DEFAULT }
    }

    /// Sets the delay before the first restart, and the longest delay. The defaults are 10 milliseconds and 10 seconds.
    pub const fn backoff(mut self, first: Duration, longest: Duration) -> Self {
        (self.first, self.longest) = (first, longest);
        self
    }

    const DEFAULT: Self = Self {
        max: 10,
        within: Duration::from_secs(60),
        first: Duration::from_millis(10),
        longest: Duration::from_secs(10),
    };
}

impl fmt::Display for Restarts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at most {} restarts in {:?}", self.max, self.within)
    }
}

/// Allows at most 10 restarts within 60 seconds.
impl Default for Restarts {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// Creates the instances of an actor that can restart.
pub(in crate::actor) struct Factory<A: Actor> {
    pub(in crate::actor) constructor: Constructor<A>,
    pub(in crate::actor) attempts: Attempts,
}

/// The recent restarts of an actor, and their limit.
pub(in crate::actor) struct Attempts {
    restarts: Restarts,
    /// Whether the spawn has set the limit.
    has_policy: bool,
    /// How often the first start was retried. `None` if it must not be.
    start_retries: Option<u32>,
    /// The times of the restarts within the window. There are at most `max`.
    recent: VecDeque<Instant>,
}

impl<A: Actor> Factory<A> {
    pub(in crate::actor) fn new(constructor: Constructor<A>) -> Self {
        let attempts =
            Attempts { restarts: Restarts::default(), has_policy: false, start_retries: None, recent: VecDeque::new() };
        Self { constructor, attempts }
    }

    pub(in crate::actor) fn set_restarts(&mut self, restarts: Restarts) {
        self.attempts.restarts = restarts;
        self.attempts.has_policy = true;
        self.attempts.start_retries = Some(0);
    }

    pub(in crate::actor) fn forbid_start_retries(&mut self) {
        self.attempts.start_retries = None;
    }
}

impl Attempts {
    /// Returns the delay before the restart that is due now, or `None` if the limit is reached.
    pub(in crate::actor) fn next(&mut self, now: Instant) -> Option<Duration> {
        let Restarts { max, within, first, longest } = self.restarts;
        while self.recent.front().is_some_and(|&at| now.duration_since(at) > within) {
            self.recent.pop_front();
        }
        if self.recent.len() >= max as usize {
            return None;
        }
        let delay = Backoff::nth(first, longest, self.recent.len() as u32).next_delay(&mut ThreadRng);
        self.recent.push_back(now);
        Some(delay)
    }

    /// Returns the delay before the first start is tried again, or `None` if it must not be. The limit has no window here, so that an
    /// actor that can never start ends even if its delays are long.
    pub(in crate::actor) fn next_start(&mut self) -> Option<Duration> {
        let Restarts { max, first, longest, .. } = self.restarts;
        let retries = self.start_retries.as_mut()?;
        if *retries >= max {
            return None;
        }
        let delay = Backoff::nth(first, longest, *retries).next_delay(&mut ThreadRng);
        *retries += 1;
        Some(delay)
    }

    pub(in crate::actor) fn has_policy(&self) -> bool {
        self.has_policy
    }

    pub(in crate::actor) fn restarts(&self) -> Restarts {
        self.restarts
    }
}
