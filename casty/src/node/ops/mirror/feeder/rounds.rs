//! Decides which rows a feeder sends next. Time is an argument.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::entity::table::mirrors::{Head, List, Walk};

/// The delay before refused rows are tried again. It doubles with each round.
const REFUSED_DELAY_MIN: Duration = Duration::from_secs(1);

/// The longest such delay.
const REFUSED_DELAY_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Changes,
    Copy,
    Retry,
}

/// One pass over the waiting marks, over all rows, or over the refused ones. A busy entity always has a mark, so only the end of a round
/// says how far the sink has got.
pub(super) struct Round {
    pub(super) kind: Kind,
    pub(super) walk: Walk,
    /// The counter of the table and the time of the cluster when the round began.
    pub(super) counter: u64,
    pub(super) began_ms: u64,
}

/// The open rounds. They take turns, with one batch each.
pub(super) struct Rounds {
    open: VecDeque<Round>,
    /// The time between the beginnings of two rounds over the waiting marks.
    period: Duration,
    changes_at: Instant,
    retry_at: Instant,
    retry_delay: Duration,
    /// The first kind of batch that has failed, and when it is tried again. The other kinds continue meanwhile.
    failing: Option<(Kind, Instant)>,
}

impl Rounds {
    pub(super) fn new(period: Duration, now: Instant) -> Self {
        Self {
            open: VecDeque::new(),
            period,
            changes_at: now,
            retry_at: now,
            retry_delay: REFUSED_DELAY_MIN,
            failing: None,
        }
    }

    /// Begins the rounds that are due, and returns when the next one is.
    pub(super) fn begin(&mut self, head: &Head, counter: u64, now: Instant, now_ms: u64) -> Option<Instant> {
        let round = |kind, walk| Round { kind, walk, counter, began_ms: now_ms };
        if head.waiting.rows() > 0 && self.changes_at <= now && !self.has(Kind::Changes) {
            self.open.push_back(round(Kind::Changes, Walk::of_changes(head, counter)));
            self.changes_at = now + self.period;
        }
        if !head.is_marking {
            // Another copy follows.
            self.cancel(Kind::Copy);
        } else if let Some(cursor) = &head.cursor
            && !self.has(Kind::Copy)
        {
            self.open.push_back(round(Kind::Copy, Walk::of_copy(cursor.clone())));
        }
        if head.refused.rows() == 0 {
            self.retry_delay = REFUSED_DELAY_MIN;
            self.retry_at = now + REFUSED_DELAY_MIN;
        } else if self.retry_at <= now && !self.has(Kind::Retry) {
            self.open.push_back(round(Kind::Retry, Walk::over(List::Refused)));
        }
        let changes = (head.waiting.rows() > 0 && !self.has(Kind::Changes)).then_some(self.changes_at);
        let retry = (head.refused.rows() > 0 && !self.has(Kind::Retry)).then_some(self.retry_at);
        if self.failing.is_some_and(|(kind, _)| !self.has(kind)) {
            self.failing = None;
        }
        [changes, retry, self.failing.map(|(_, due)| due)].into_iter().flatten().min()
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.open.iter().any(|round| round.kind == kind)
    }

    pub(super) fn take(&mut self, now: Instant) -> Option<Round> {
        let is_due = |round: &Round| self.failing.is_none_or(|(kind, due)| kind != round.kind || due <= now);
        self.open.remove(self.open.iter().position(is_due)?)
    }

    /// Delays the batches of a kind. Returns `false` if another kind fails too, so that all have to wait.
    pub(super) fn fail(&mut self, kind: Kind, due: Instant) -> bool {
        let is_alone = self.failing.is_none_or(|(failing, _)| failing == kind);
        if is_alone {
            self.failing = Some((kind, due));
        }
        is_alone
    }

    pub(super) fn succeed(&mut self, kind: Kind) {
        self.failing.take_if(|(failing, _)| *failing == kind);
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failing.is_some()
    }

    /// Takes back a round that has not ended.
    pub(super) fn resume(&mut self, round: Round) {
        self.open.push_back(round);
    }

    pub(super) fn end(&mut self, kind: Kind, now: Instant) {
        if kind == Kind::Retry {
            self.retry_delay = (2 * self.retry_delay).min(REFUSED_DELAY_MAX);
            self.retry_at = now + self.retry_delay;
        }
    }

    pub(super) fn cancel(&mut self, kind: Kind) {
        self.open.retain(|round| round.kind != kind);
    }

    pub(super) fn cancel_all(&mut self) {
        self.open.clear();
    }

    /// Makes all waiting and refused rows due.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.cancel(Kind::Retry);
        self.changes_at = now;
        self.retry_at = now;
        if let Some((_, due)) = &mut self.failing {
            *due = now;
        }
    }
}
