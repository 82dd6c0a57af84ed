//! Counts the calls that leave a router, as their callers see them.

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::request::NewRequest;
use crate::actor::AskFailure;
use crate::base::{EntityId, StableMap, Tally};
use crate::codec::tag;
use crate::entity::SLOTS;
use crate::entity::ranking::Ranking;
use crate::ledger::{Guard, KEYED, KeyGuard};

/// The name under which look-ups in the indexes of a type count as calls, and its tag.
pub(crate) const LOOK_UP_NAME: &str = "casty.lookup";
pub(crate) const LOOK_UP_TAG: u32 = tag(LOOK_UP_NAME);

/// Why a call has failed. The `Err` of a handler is an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    Timeout,
    Overloaded,
    Unavailable,
    Panicked,
    Unknown,
    Refused,
}

impl FailureKind {
    /// The names of the kinds, in their order.
    pub(crate) const NAMES: [&str; 6] = ["timeout", "overloaded", "unavailable", "panicked", "unknown", "refused"];

    pub(super) fn of(failure: &AskFailure) -> Self {
        match failure {
            AskFailure::Timeout { .. } => Self::Timeout,
            AskFailure::MailboxFull => Self::Overloaded,
            AskFailure::Unavailable { .. } | AskFailure::Stopped | AskFailure::StartFailed { .. } => Self::Unavailable,
            AskFailure::Failed => Self::Panicked,
            AskFailure::Unknown { .. } => Self::Unknown,
            _ => Self::Refused,
        }
    }
}

/// The calls with one message to one entity type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CallCount {
    /// How long all calls took, in the buckets of a [`Tally`]. Empty buckets at the end are left out.
    pub(crate) times: Vec<u64>,
    /// The failed ones, by their [kind](FailureKind).
    pub(crate) failures: [u64; 6],
}

impl CallCount {
    pub(crate) fn calls(&self) -> u64 {
        self.times.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failures.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.times.resize(self.times.len().max(other.times.len()), 0);
        let pairs = self.times.iter_mut().zip(&other.times).chain(self.failures.iter_mut().zip(&other.failures));
        for (sum, count) in pairs {
            *sum = sum.saturating_add(*count);
        }
    }
}

/// A call that counts.
#[derive(Clone, Copy)]
pub(super) struct CountedCall {
    entity_type: u32,
    /// The tag of the user's message.
    message: u32,
    began: Instant,
}

impl CountedCall {
    /// Returns `None` for the requests that casty makes itself. Their failures show as stuck work, or in the errors of scans.
    #[inline]
    pub(super) fn of(request: &NewRequest) -> Option<Self> {
        let began = || request.deadline - request.timeout;
        Self::new(request.entity_type, request.shard, request.tag, &request.body, began)
    }

    /// Does the same as [`of`](Self::of) for the parts of a request.
    #[inline]
    pub(super) fn new(
        entity_type: u32,
        shard: u32,
        tag: u32,
        body: &[u8],
        began: impl FnOnce() -> Instant,
    ) -> Option<Self> {
        let message = match tag {
            _ if shard >= SLOTS => return None,
            KEYED => KeyGuard::tag_in(body)?,
            tag if Guard::has_tag(tag) => return None,
            tag => tag,
        };
        Some(Self { entity_type, message, began: began() })
    }

    /// Returns a look-up in an index of a type. It counts once, however many groups it asks.
    pub(super) fn look_up(entity_type: u32, began: Instant) -> Self {
        Self { entity_type, message: LOOK_UP_TAG, began }
    }

    /// Returns the tags of the type and of the message.
    #[inline]
    pub(super) fn key(&self) -> (u32, u32) {
        (self.entity_type, self.message)
    }
}

/// The calls that have ended since they were last taken.
#[derive(Default)]
pub(crate) struct Calls {
    /// By the tags of the type and of the message. The program has a fixed number of these.
    pub(crate) counts: StableMap<(u32, u32), CallCount>,
    /// The calls that have timed out, or have found no room.
    pub(crate) overloaded: Ranking,
}

impl Calls {
    #[inline]
    pub(super) fn record(
        &mut self,
        call: Option<CountedCall>,
        entity: &EntityId,
        now: Instant,
        failure: Option<FailureKind>,
    ) {
        let Some(call) = call else { return };
        self.count(call, now, failure);
        if matches!(failure, Some(FailureKind::Timeout | FailureKind::Overloaded)) {
            self.overloaded.add(call.entity_type, entity, 1);
        }
    }

    /// Counts a call without ranking its entity.
    #[inline]
    pub(super) fn count(&mut self, call: CountedCall, now: Instant, failure: Option<FailureKind>) {
        let count = self.counts.entry(call.key()).or_default();
        let bucket = Tally::bucket_of(now.saturating_duration_since(call.began));
        if count.times.len() <= bucket {
            count.times.resize(bucket + 1, 0);
        }
        count.times[bucket] += 1;
        if let Some(failure) = failure {
            count.failures[failure as usize] += 1;
        }
    }

    /// Counts a request that has failed without a place in the window.
    #[cold]
    pub(super) fn refuse(&mut self, request: &NewRequest, now: Instant, failure: FailureKind) {
        self.record(CountedCall::of(request), &request.entity, now, Some(failure));
    }

    pub(super) fn add(&mut self, other: Self) {
        for (key, count) in other.counts {
            self.counts.entry(key).or_default().add(&count);
        }
        for ((entity_type, id), calls) in other.overloaded.top() {
            self.overloaded.add(entity_type, &id, calls);
        }
    }
}
