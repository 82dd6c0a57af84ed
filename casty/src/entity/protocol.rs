//! The messages between routers and regions.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::table::Recorded;
use crate::actor::Access;
use crate::base::{CallContext, Caller, EntityId, GroupId, Lineage, NodeKey, SessionId, SmallBytes, TraceContext};
use crate::codec::own::encode_into;
use crate::codec::{DecodeError, at_once, decode_prefix};
use crate::ledger::Refusal;
use crate::raft::LeaderId;

/// Replies of at least this many bytes are large: the router confirms when they have arrived. Smaller replies are
/// bounded by the window of requests.
pub(crate) const LARGE_REPLY_BYTES: usize = 16 << 10;

/// The counter of a [`Call::Skip`] that confirms an answer: the answer has arrived, or the caller does not need it any
/// more.
///
/// No opening of a session has this counter. Older releases therefore ignore the confirmation, and they never send it.
pub(crate) const ARRIVED: u64 = 0;

/// The counter of a [`Call::Skip`] that says that a write has ended with its large reply, so that the group can drop that reply.
/// [`ARRIVED`] doesn't say that, because the caller of a withdrawn request still waits.
///
/// No opening has this counter either, so releases before 0.1.6 ignore the frame.
pub(crate) const RECEIVED: u64 = u64::MAX;

/// The sequence of a [`Call::Skip`] that announces confirmations: from now on, the router confirms each large reply.
/// The counter is [`ARRIVED`]. No request has this sequence.
///
/// An [answer](RouterMessage::Answer) with it says that the opening under its counter is refused, because the origin has expired. No request
/// of that opening has run. Releases before 0.1.2 ignore this answer, and never send it.
pub(crate) const NO_REQUEST: u64 = u64::MAX;

/// A message from a router to the region of a group.
#[derive(Clone, Debug)]
pub(crate) struct RegionMessage {
    pub(crate) group: GroupId,
    pub(crate) session: SessionId,
    /// The opening of the session that the message belongs to. A later opening has a higher counter.
    pub(crate) counter: u64,
    pub(crate) what: Call,
}

/// The request of a [`RegionMessage`].
#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// Opens the session, or opens it again. The next sequence is `first`. Sequences from `fresh` on were never sent
    /// before.
    Open { leader: LeaderId, epoch: u64, first: u64, fresh: u64 },
    /// Handles a message.
    Request(Request),
    /// Never runs the request with this sequence, because it is answered or the router has given it up.
    Skip { sequence: u64 },
    /// The origin of the message has only these sessions, each an entity type and a shard. It repeats no request of the others that
    /// it has opened under a lower counter. Only peers that [end sessions](super::FrameTransport::ends_sessions) get it.
    InUse { leader: LeaderId, epoch: u64, sessions: Vec<(u32, u32)> },
}

/// A message to an entity.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) sequence: u64,
    /// All lower sequences are answered.
    pub(crate) floor: u64,
    pub(crate) entity: EntityId,
    pub(crate) tag: u32,
    pub(crate) access: Access,
    pub(crate) body: SmallBytes,
    pub(crate) lineage: Lineage,
    /// Whether it is a read whose sender takes an [unconfirmed](Outcome::Unconfirmed) reply.
    pub(crate) offers_witness: bool,
}

#[derive(Serialize, Deserialize)]
struct RegionHeader<'a> {
    group: GroupId,
    session: SessionId,
    counter: u64,
    #[serde(borrow)]
    what: CallHeader<'a>,
}

#[derive(Serialize, Deserialize)]
enum CallHeader<'a> {
    Open {
        leader: LeaderId,
        epoch: u64,
        first: u64,
        fresh: u64,
    },
    Request {
        sequence: u64,
        floor: u64,
        entity: &'a str,
        tag: u32,
        read: bool,
    },
    Skip {
        sequence: u64,
    },
    /// A request of an entity's handler. Only [later releases](super::FrameTransport::is_later) get it.
    Nested {
        sequence: u64,
        floor: u64,
        entity: &'a str,
        tag: u32,
        read: bool,
        callers: Vec<Caller>,
    },
    /// A request that is part of a trace. Only peers that [read traces](super::FrameTransport::reads_traces) get it.
    Traced {
        sequence: u64,
        floor: u64,
        entity: &'a str,
        tag: u32,
        read: bool,
        callers: Vec<Caller>,
        traceparent: &'a str,
        tracestate: &'a str,
    },
    InUse {
        leader: LeaderId,
        epoch: u64,
        sessions: Vec<(u32, u32)>,
    },
    /// A request whose caller has a name. Only peers that [read it](super::FrameTransport::reads_caller_names) get this.
    Named {
        sequence: u64,
        floor: u64,
        entity: &'a str,
        tag: u32,
        read: bool,
        callers: Vec<Caller>,
        name: &'a str,
        /// The `traceparent` and the `tracestate`.
        trace: Option<(&'a str, &'a str)>,
    },
    /// Like `Named`, for a request whose reply nobody reads. The name may be empty. Only peers that
    /// [read it](super::FrameTransport::reads_sends) get this.
    Sent {
        sequence: u64,
        floor: u64,
        entity: &'a str,
        tag: u32,
        read: bool,
        callers: Vec<Caller>,
        name: &'a str,
        trace: Option<(&'a str, &'a str)>,
    },
    /// A read that [offers a witness](Request::offers_witness). The name may be empty. Only peers that
    /// [read it](super::FrameTransport::can_witness) get this.
    Witnessed {
        sequence: u64,
        floor: u64,
        entity: &'a str,
        tag: u32,
        callers: Vec<Caller>,
        name: &'a str,
        trace: Option<(&'a str, &'a str)>,
    },
}

impl RegionMessage {
    /// Appends the body of the frame to `out`. If it is a request, the message of the request follows at the end,
    /// unchanged.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let (what, body) = match &self.what {
            &Call::Open { leader, epoch, first, fresh } => (CallHeader::Open { leader, epoch, first, fresh }, None),
            &Call::Skip { sequence } => (CallHeader::Skip { sequence }, None),
            Call::InUse { leader, epoch, sessions } => {
                (CallHeader::InUse { leader: *leader, epoch: *epoch, sessions: sessions.clone() }, None)
            }
            Call::Request(Request { sequence, floor, entity, tag, access, body, lineage, offers_witness }) => {
                let (sequence, floor, tag, read) = (*sequence, *floor, *tag, *access == Access::Read);
                let entity = entity.as_str();
                let header = match (lineage.callers(), lineage.context().trace(), lineage.context().caller()) {
                    (callers, trace, name) if *offers_witness => {
                        let name = name.map_or("", |name| name);
                        let trace = trace.map(|trace| (trace.traceparent(), trace.tracestate()));
                        CallHeader::Witnessed { sequence, floor, entity, tag, callers: callers.to_vec(), name, trace }
                    }
                    (callers, trace, name) if lineage.is_send() => {
                        let name = name.map_or("", |name| name);
                        let trace = trace.map(|trace| (trace.traceparent(), trace.tracestate()));
                        CallHeader::Sent { sequence, floor, entity, tag, read, callers: callers.to_vec(), name, trace }
                    }
                    ([], None, None) => CallHeader::Request { sequence, floor, entity, tag, read },
                    (callers, None, None) => {
                        CallHeader::Nested { sequence, floor, entity, tag, read, callers: callers.to_vec() }
                    }
                    (callers, trace, Some(name)) => {
                        let trace = trace.map(|trace| (trace.traceparent(), trace.tracestate()));
                        CallHeader::Named { sequence, floor, entity, tag, read, callers: callers.to_vec(), name, trace }
                    }
                    (callers, Some(context), None) => {
                        let (callers, traceparent, tracestate) =
                            (callers.to_vec(), context.traceparent(), context.tracestate());
                        CallHeader::Traced { sequence, floor, entity, tag, read, callers, traceparent, tracestate }
                    }
                };
                (header, Some(body))
            }
        };
        let header = RegionHeader { group: self.group, session: self.session, counter: self.counter, what };
        append(&header, out);
        out.extend_from_slice(body.map_or(&[], |body| body));
    }
}

/// Decodes the output of [`RegionMessage::encode`].
pub(crate) fn decode_to_region(bytes: &Bytes) -> Result<RegionMessage, DecodeError> {
    let (header, used): (RegionHeader<'_>, usize) = decode_prefix(bytes)?;
    if used != bytes.len()
        && matches!(header.what, CallHeader::Open { .. } | CallHeader::Skip { .. } | CallHeader::InUse { .. })
    {
        return Err(DecodeError::Trailing { of: "a message to a region", used, bytes: bytes.len() });
    }
    let offers_witness = matches!(header.what, CallHeader::Witnessed { .. });
    let request = |sequence, floor, entity: &str, tag, read, lineage| {
        let access = if read { Access::Read } else { Access::Write };
        Call::Request(Request {
            sequence,
            floor,
            entity: entity.into(),
            tag,
            access,
            body: SmallBytes::part_of(bytes, &bytes[used..]),
            lineage,
            offers_witness,
        })
    };
    let what = match header.what {
        CallHeader::Open { leader, epoch, first, fresh } => Call::Open { leader, epoch, first, fresh },
        CallHeader::Skip { sequence } => Call::Skip { sequence },
        CallHeader::InUse { leader, epoch, sessions } => Call::InUse { leader, epoch, sessions },
        CallHeader::Request { sequence, floor, entity, tag, read } => {
            request(sequence, floor, entity, tag, read, Lineage::default())
        }
        CallHeader::Nested { sequence, floor, entity, tag, read, callers } => {
            request(sequence, floor, entity, tag, read, Some(callers.into()).into())
        }
        CallHeader::Traced { sequence, floor, entity, tag, read, callers, traceparent, tracestate } => {
            request(sequence, floor, entity, tag, read, lineage_of(callers, "", (traceparent, tracestate)))
        }
        CallHeader::Named { sequence, floor, entity, tag, read, callers, name, trace } => {
            request(sequence, floor, entity, tag, read, lineage_of(callers, name, trace.unwrap_or_default()))
        }
        CallHeader::Sent { sequence, floor, entity, tag, read, callers, name, trace } => {
            let lineage = lineage_of(callers, name, trace.unwrap_or_default());
            request(sequence, floor, entity, tag, read, lineage.sent(true))
        }
        CallHeader::Witnessed { sequence, floor, entity, tag, callers, name, trace } => {
            request(sequence, floor, entity, tag, true, lineage_of(callers, name, trace.unwrap_or_default()))
        }
    };
    Ok(RegionMessage { group: header.group, session: header.session, counter: header.counter, what })
}

/// Returns the lineage of a request from another process, without the parts that are empty or exceed their limits.
fn lineage_of(callers: Vec<Caller>, name: &str, (traceparent, tracestate): (&str, &str)) -> Lineage {
    let context = CallContext::NONE.called_by(name).traced(TraceContext::new(traceparent, tracestate), 0);
    Lineage::new((!callers.is_empty()).then(|| callers.into()), context, None)
}

/// The most bytes of messages in one frame, by [`RouterMessage::bytes`]. A longer message gets a frame of its own.
pub(crate) const WORDS_BYTES_MAX: usize = 1 << 20;

/// The bytes that each message counts for, in addition to its value or reason.
const MESSAGE_OVERHEAD_BYTES: usize = 48;

/// The most messages in one frame. Without this limit, the shortest messages would take about thirty times as much
/// memory as they had bytes on the wire.
const WORDS_MAX: usize = WORDS_BYTES_MAX / MESSAGE_OVERHEAD_BYTES;

/// A message from a region to a router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RouterMessage {
    /// The result of a request that was sent under `counter`.
    Answer { session: SessionId, counter: u64, sequence: u64, outcome: Outcome },
    /// The session is not open here under this counter. The router has to open it again.
    Reopen { session: SessionId, counter: u64 },
    /// The region of the group is closed on this node. It has opened `epoch` times.
    Closed { epoch: u64 },
    /// The cluster has expired this origin. The router has to continue under a new one.
    Expired { origin: NodeKey },
    /// This leader hands the group over, because handlers hold all its threads. This request is one of them. It has a frame of
    /// its own, because release 0.1.0 drops the whole frame, and a region does not know the release of a client.
    HoldsThread { session: SessionId, sequence: u64, leader: LeaderId },
    /// The entity that this feed [watches](super::orders::Watch) has changed. Routers of release 0.1.0 watch nothing.
    Changed { feed: u64 },
    /// The run that this feed watches has ended, and this is the answer to its scan. Only routers that ask for it get this.
    Ended { feed: u64, answer: Bytes },
}

impl RouterMessage {
    /// Returns the approximate size in a frame, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Answer { outcome: Outcome::Value(value) | Outcome::Unconfirmed { value, .. }, .. } => {
                MESSAGE_OVERHEAD_BYTES + value.len()
            }
            Self::Answer { outcome: Outcome::Refused(why), .. } => MESSAGE_OVERHEAD_BYTES + why.to_string().len(),
            Self::Answer { outcome: Outcome::Unknown(reason), .. } => MESSAGE_OVERHEAD_BYTES + reason.len(),
            Self::Ended { answer, .. } => MESSAGE_OVERHEAD_BYTES + answer.len(),
            _ => MESSAGE_OVERHEAD_BYTES,
        }
    }
}

/// How a request ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The encoded return value of the handler.
    Value(SmallBytes),
    /// The handler failed.
    Failed,
    /// The entity's mailbox is full. Nothing was applied.
    Full,
    /// Nothing was applied, for this reason. It travels as its sentence.
    Refused(Refusal),
    /// The change may or may not be committed, for this reason.
    Unknown(String),
    /// The encoded reply to a read that [offers a witness](Request::offers_witness). The leader of this term has asked no voter, so
    /// the reply is valid only if the receiver [still votes for that leader](confirm_replies).
    Unconfirmed { term: u64, value: SmallBytes },
}

/// Turns the unconfirmed replies in a frame that has arrived into values, if this node still `follows` their sender in their term.
/// A router passes no other one to its caller.
pub(crate) fn confirm_replies(messages: &mut [RouterMessage], follows: &dyn Fn(u64) -> bool) {
    let mut confirmed = None;
    for message in messages {
        if let RouterMessage::Answer { outcome, .. } = message
            && let Outcome::Unconfirmed { term, value } = outcome
            && (confirmed == Some(*term) || follows(*term))
        {
            // All replies of the frame were made before this check.
            confirmed = Some(*term);
            *outcome = Outcome::Value(value.clone());
        }
    }
}

impl From<&Recorded> for Outcome {
    fn from(recorded: &Recorded) -> Self {
        match recorded {
            Recorded::Value(bytes) => Self::Value(bytes.clone()),
            Recorded::Failed => Self::Failed,
        }
    }
}

impl Outcome {
    /// Returns the outcome for a request that may have been applied although it is refused now. The refusal alone
    /// would say that nothing was applied.
    pub(crate) fn in_doubt(self) -> Self {
        let why = match self {
            Self::Full => "the mailbox of the entity is full".to_owned(),
            Self::Refused(why) => why.to_string(),
            Self::Value(_) | Self::Failed | Self::Unknown(_) | Self::Unconfirmed { .. } => return self,
        };
        Self::Unknown(format!("the request may have been applied earlier, and is refused now: {why}"))
    }
}

#[derive(Serialize, Deserialize)]
enum RouterItem<'a> {
    Answer {
        session: SessionId,
        counter: u64,
        sequence: u64,
        #[serde(borrow)]
        outcome: OutcomeItem<'a>,
    },
    Reopen {
        session: SessionId,
        counter: u64,
    },
    Closed {
        epoch: u64,
    },
    Expired {
        origin: NodeKey,
    },
    HoldsThread {
        session: SessionId,
        sequence: u64,
        leader: LeaderId,
    },
    Changed {
        feed: u64,
    },
    Ended {
        feed: u64,
        #[serde(serialize_with = "at_once")]
        answer: &'a [u8],
    },
}

#[derive(Serialize, Deserialize)]
enum OutcomeItem<'a> {
    Value(#[serde(serialize_with = "at_once")] &'a [u8]),
    Failed,
    Full,
    Unavailable(&'a str),
    Unknown(&'a str),
    Unconfirmed {
        term: u64,
        #[serde(serialize_with = "at_once")]
        value: &'a [u8],
    },
}

/// Appends the body of a frame with several messages of one group's region.
pub(crate) fn encode_to_router(group: GroupId, messages: &[RouterMessage], out: &mut Vec<u8>) {
    append(&group, out);
    for message in messages {
        let sentence;
        let item = match message {
            &RouterMessage::Reopen { session, counter } => RouterItem::Reopen { session, counter },
            &RouterMessage::Closed { epoch } => RouterItem::Closed { epoch },
            &RouterMessage::Changed { feed } => RouterItem::Changed { feed },
            RouterMessage::Ended { feed, answer } => RouterItem::Ended { feed: *feed, answer },
            &RouterMessage::Expired { origin } => RouterItem::Expired { origin },
            &RouterMessage::HoldsThread { session, sequence, leader } => {
                RouterItem::HoldsThread { session, sequence, leader }
            }
            RouterMessage::Answer { session, counter, sequence, outcome } => {
                let outcome = match outcome {
                    Outcome::Value(bytes) => OutcomeItem::Value(bytes),
                    Outcome::Failed => OutcomeItem::Failed,
                    Outcome::Full => OutcomeItem::Full,
                    Outcome::Refused(why) => {
                        sentence = why.to_string();
                        OutcomeItem::Unavailable(&sentence)
                    }
                    Outcome::Unknown(reason) => OutcomeItem::Unknown(reason),
                    Outcome::Unconfirmed { term, value } => OutcomeItem::Unconfirmed { term: *term, value },
                };
                RouterItem::Answer { session: *session, counter: *counter, sequence: *sequence, outcome }
            }
        };
        append(&item, out);
    }
}

/// Decodes the output of [`encode_to_router`].
pub(crate) fn decode_to_router(bytes: &Bytes) -> Result<(GroupId, Vec<RouterMessage>), DecodeError> {
    let (group, mut at): (GroupId, usize) = decode_prefix(bytes)?;
    let mut messages = Vec::new();
    while at < bytes.len() {
        if messages.len() == WORDS_MAX {
            return Err(DecodeError::Trailing { of: "a message to a router", used: at, bytes: bytes.len() });
        }
        let (item, used): (RouterItem<'_>, usize) = decode_prefix(&bytes[at..])?;
        at += used;
        messages.push(match item {
            RouterItem::Reopen { session, counter } => RouterMessage::Reopen { session, counter },
            RouterItem::Closed { epoch } => RouterMessage::Closed { epoch },
            RouterItem::Changed { feed } => RouterMessage::Changed { feed },
            RouterItem::Ended { feed, answer } => RouterMessage::Ended { feed, answer: Bytes::copy_from_slice(answer) },
            RouterItem::Expired { origin } => RouterMessage::Expired { origin },
            RouterItem::HoldsThread { session, sequence, leader } => {
                RouterMessage::HoldsThread { session, sequence, leader }
            }
            RouterItem::Answer { session, counter, sequence, outcome } => {
                let outcome = match outcome {
                    OutcomeItem::Value(value) => Outcome::Value(SmallBytes::part_of(bytes, value)),
                    OutcomeItem::Failed => Outcome::Failed,
                    OutcomeItem::Full => Outcome::Full,
                    OutcomeItem::Unavailable(reason) => Outcome::Refused(Refusal::from_sentence(reason)),
                    OutcomeItem::Unknown(reason) => Outcome::Unknown(reason.to_owned()),
                    OutcomeItem::Unconfirmed { term, value } => {
                        Outcome::Unconfirmed { term, value: SmallBytes::part_of(bytes, value) }
                    }
                };
                RouterMessage::Answer { session, counter, sequence, outcome }
            }
        });
    }
    Ok((group, messages))
}

/// A region's announcement that it has opened or closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Leading {
    pub(crate) group: GroupId,
    pub(crate) leader: LeaderId,
    /// How many times the region of this group has opened on that node.
    pub(crate) epoch: u64,
    pub(crate) open: bool,
}

impl Leading {
    /// Returns the announcement that a group exists. It is older than that of any region.
    pub(crate) fn unknown(group: GroupId) -> Self {
        Self { group, leader: LeaderId { term: 0, node: NodeKey(0) }, epoch: 0, open: false }
    }
}

/// An announcement of a node, so that other nodes can route requests to it. A node sends it when something changes, when
/// a link comes up, and once a second.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announcement {
    /// The cluster that the sender belongs to.
    pub(crate) cluster_id: Option<u64>,
    pub(crate) origin: Option<NodeKey>,
    pub(crate) leading: Vec<Leading>,
    /// Whether other nodes should lead instead of the sender, because its program does not have an entity type of the
    /// cluster, or because its disk is full.
    pub(crate) unfit: bool,
    /// The origins of the clients that are connected to the sender.
    pub(crate) clients: Vec<NodeKey>,
}

/// Appends a value of this crate's own types. They are plain data, which the codec always accepts.
pub(crate) fn append<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    let written = encode_into(value, out);
    assert!(written.is_ok(), "the codec refused a frame of the framework: {written:?}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::RequestId;

    fn session() -> SessionId {
        SessionId { origin: NodeKey(1), entity_type: 2, shard: 3 }
    }

    #[test]
    fn a_request_round_trips() {
        let caller = Caller { entity: "bob".into(), request: RequestId { session: session(), sequence: 7 } };
        for callers in [None, Some([caller].into())] {
            let request = Request {
                sequence: 5,
                floor: 4,
                entity: "alice".into(),
                tag: 6,
                access: Access::Write,
                body: b"message".to_vec().into(),
                lineage: callers.clone().into(),
                offers_witness: false,
            };
            let what = Call::Request(request);
            let mut out = Vec::new();
            RegionMessage { group: GroupId(3), session: session(), counter: 9, what }.encode(&mut out);
            let read = decode_to_region(&out.into()).unwrap();
            let Call::Request(request) = read.what else { panic!("not a request") };
            assert_eq!((read.group, read.session, read.counter), (GroupId(3), session(), 9));
            assert_eq!((request.entity.as_str(), &request.body[..]), ("alice", &b"message"[..]));
            assert_eq!((request.access, request.lineage.to_callers()), (Access::Write, callers));
        }
    }

    #[test]
    fn messages_to_a_router_round_trip() {
        let messages = vec![
            RouterMessage::Answer {
                session: session(),
                counter: 3,
                sequence: 1,
                outcome: Outcome::Value(b"v".to_vec().into()),
            },
            RouterMessage::Answer {
                session: session(),
                counter: 3,
                sequence: 2,
                outcome: Outcome::Refused(Refusal::TooMuchWork),
            },
            RouterMessage::Answer {
                session: session(),
                counter: 3,
                sequence: 3,
                outcome: Outcome::Unknown("why".into()),
            },
            RouterMessage::Reopen { session: session(), counter: 3 },
            RouterMessage::Closed { epoch: 4 },
        ];
        let mut out = Vec::new();
        encode_to_router(GroupId(7), &messages, &mut out);
        assert_eq!(decode_to_router(&out.into()).unwrap(), (GroupId(7), messages));
    }

    #[test]
    fn malformed_frames_are_refused() {
        assert!(decode_to_region(&Bytes::from_static(b"\xff\xff")).is_err());
        assert!(decode_to_router(&Bytes::from_static(b"\x01\x09")).is_err());
    }

    #[test]
    fn a_frame_with_too_many_messages_is_refused() {
        let frame = |messages: usize| {
            let mut out = Vec::new();
            encode_to_router(GroupId(7), &vec![RouterMessage::Closed { epoch: 4 }; messages], &mut out);
            decode_to_router(&out.into()).map(|(_, messages)| messages.len())
        };
        assert_eq!(frame(WORDS_MAX), Ok(WORDS_MAX));
        assert!(frame(WORDS_MAX + 1).is_err());
    }

    #[test]
    fn only_a_request_may_have_bytes_after_its_header() {
        let leader = LeaderId { term: 1, node: NodeKey(2) };
        for what in [Call::Skip { sequence: 5 }, Call::Open { leader, epoch: 1, first: 2, fresh: 3 }] {
            let frame = RegionMessage { group: GroupId(3), session: session(), counter: 9, what };
            let mut out = Vec::new();
            frame.encode(&mut out);
            assert!(decode_to_region(&out.clone().into()).is_ok());
            out.push(0);
            assert!(matches!(decode_to_region(&out.into()), Err(DecodeError::Trailing { .. })));
        }
    }
}
