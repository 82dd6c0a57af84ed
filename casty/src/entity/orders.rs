//! Requests that a region handles itself, at once. They travel in the session of [scans](super::scan), with tags of their own.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::protocol::{Call, RegionMessage};
use super::scan::{is_scan, reveals_state};
use super::table::Timing;
use crate::codec::{DecodeError, decode, tag};
use crate::ledger::{Guard, Number, RunKey, Space, StoredMessage};

pub(super) const WATCH: u32 = tag("casty.watch");
/// A [`Watch`], followed by the key of the run whose end it waits for. Level 3.
pub(super) const WATCH_RUN: u32 = tag("casty.watch-run");
/// The same, from a router that reads [`Ended`](super::protocol::RouterMessage::Ended). Level 4.
pub(super) const WATCH_OUTCOME: u32 = tag("casty.watch-outcome");
pub(super) const ACTIVITY: u32 = tag("casty.activity");
pub(super) const REPAIR: u32 = tag("casty.repair");
/// Level 4.
pub(super) const REPORT_CALL: u32 = tag("casty.report-call");
/// Level 5.
pub(super) const SURVIVED_TRY: u32 = tag("casty.survived-try");

/// Replaces the tag of a request that its sender may not make.
pub(super) const FORBIDDEN: u32 = tag("casty.forbidden");

/// Asks for one [`Changed`](super::protocol::RouterMessage::Changed) after the next record of the request's entity. The reply says whether
/// the region still has the note of the `last` round, so that nothing has changed since. Otherwise it makes a note of the `next` one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watch {
    pub(crate) feed: u64,
    pub(crate) last: u64,
    pub(crate) next: u64,
}

/// Makes a reminder or a post of the request's entity due now, or else discards it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Repair {
    pub(crate) is_post: bool,
    pub(crate) name: Bytes,
    pub(crate) number: Number,
    pub(crate) discards: bool,
}

impl Repair {
    pub(super) fn space(&self) -> Space {
        if self.is_post { Space::Posts } else { Space::Reminders }
    }
}

/// The work of an entity in memory. The reply to [`ACTIVITY`] is an `Option` of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Activity {
    /// The tag of the oldest request that the entity has, and for how many milliseconds the entity has not finished one.
    pub(crate) running: Option<(u32, u64)>,
    /// The number of its other requests.
    pub(crate) waiting: u64,
}

/// Says that the sender still carries an attempt of the request's entity, or how it has ended. The reply is an [`Advice`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CallReport {
    /// The name and the number of the run's row.
    pub(crate) name: Bytes,
    pub(crate) number: Number,
    pub(crate) mark: Mark,
    pub(crate) end: Option<CallEnd>,
}

/// Says that a try of a reminder or a post of the request's entity was cut off by a change of leader, and has crashed no process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SurvivedTry {
    pub(crate) is_post: bool,
    pub(crate) name: Bytes,
    pub(crate) number: Number,
    /// The timing that counts the try as lost.
    pub(crate) marked: Timing,
    /// The timing that the row had before.
    pub(crate) unmarked: Timing,
}

/// Tells the handover of an attempt from earlier ones of the same row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark(pub(crate) u64);

/// How a call to another system has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CallEnd {
    /// This message completes the firing.
    Answered(StoredMessage),
    Failed(String),
    /// It has succeeded with a value that cannot be stored.
    Unstorable(String),
    /// Its future was dropped, because its run is cancelled or its node stops.
    CutOff,
}

/// What the carrier should do with an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Advice {
    Continue,
    Interrupt,
    Cancel,
    /// Its end is committed, or the run no longer waits for it.
    Drop,
}

pub(super) enum Order {
    Activity,
    ReportCall(CallReport),
    SurvivedTry(SurvivedTry),
    Watch(Watch, Awaited),
    Repair(Repair),
}

/// The news for which a feed waits.
#[derive(Clone, Copy)]
pub(super) enum Awaited {
    Change,
    /// That this run has ended.
    End(RunKey),
    /// How this run has ended.
    Outcome(RunKey),
}

impl Order {
    /// Decodes a request in the session of scans, unless it is a scan.
    pub(super) fn decode(tag: u32, body: &[u8]) -> Option<Result<Self, DecodeError>> {
        match tag {
            ACTIVITY => Some(Ok(Self::Activity)),
            WATCH => Some(decode(body).map(|watch| Self::Watch(watch, Awaited::Change))),
            WATCH_RUN => Some(decode(body).map(|(watch, run)| Self::Watch(watch, Awaited::End(run)))),
            WATCH_OUTCOME => Some(decode(body).map(|(watch, run)| Self::Watch(watch, Awaited::Outcome(run)))),
            REPAIR => Some(decode(body).map(Self::Repair)),
            REPORT_CALL => Some(decode(body).map(Self::ReportCall)),
            SURVIVED_TRY => Some(decode(body).map(Self::SurvivedTry)),
            _ => None,
        }
    }
}

impl RegionMessage {
    /// Has the region refuse a request that only nodes may make.
    #[inline]
    pub(crate) fn restrict(&mut self, is_client: impl FnOnce() -> bool) {
        if let Call::Request(request) = &mut self.what
            && (Guard::is_of_runner(request.tag)
                || matches!(request.tag, REPAIR | ACTIVITY | REPORT_CALL | SURVIVED_TRY)
                || is_scan(self.session) && reveals_state(&request.body))
            && is_client()
        {
            request.tag = FORBIDDEN;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actor::Access;
    use crate::base::{GroupId, NodeKey, SessionId};
    use crate::entity::protocol::Request;
    use crate::ledger::{FOLLOW_UP, KEYED, POST, REMINDER};

    #[test]
    fn a_client_may_use_a_key_but_no_request_of_a_runner() {
        let is_forbidden = |tag| {
            let (entity, body, lineage) = ("a".into(), Vec::new().into(), Default::default());
            let what = Call::Request(Request {
                sequence: 0,
                floor: 0,
                entity,
                tag,
                access: Access::Write,
                body,
                lineage,
                offers_witness: false,
            });
            let session = SessionId { origin: NodeKey(1), entity_type: 1, shard: 0 };
            let mut frame = RegionMessage { group: GroupId(1), session, counter: 1, what };
            frame.restrict(|| true);
            matches!(frame.what, Call::Request(request) if request.tag == FORBIDDEN)
        };
        assert!(!is_forbidden(KEYED));
        assert_eq!([REMINDER, POST, FOLLOW_UP, REPORT_CALL, SURVIVED_TRY].map(is_forbidden), [true; 5]);
    }
}
