//! The format of log entries.
//!
//! ```text
//! 0 record*                        a batch
//! 1 origin                         an expiry
//! 2 record*                        a batch with patches or deletes
//! 3 record* step* length: u32      a batch with steps; the length is that of the steps
//! 4 first: u8, creates: u8         a split
//! 5 count request*                 sessions that have ended, each by its last recorded request
//! 6 step                           a step of a mirror
//! 7 term                           a loss of committed entries before this term
//! 8 count request*                 recorded replies that have arrived
//! ```
//!
//! A replica skips an entry that it cannot decode, unless its kind is unknown. So a new kind of change or step needs a new kind of entry,
//! or a level at which all replicas know it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::mirrors::MirrorStep;
use super::{Move, RowName};
use crate::base::{BUCKETS, NodeKey, RequestId, SessionId};
use crate::codec::fields::needs_level;
use crate::codec::own::encode_into;
use crate::codec::plain::{Cursor, put_bytes, put_number};
use crate::codec::{DecodeError, EncodeError, at_once, decode, decode_prefix};
use crate::ledger::{Number, Operation, Space};

/// The result of one handler: the change of its entity, and the answer to the request that caused it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Serialize))]
pub(crate) struct Record<'a> {
    /// The [tag](crate::codec::tag) of the entity type's name.
    pub(crate) entity_type: u32,
    /// The entity's id.
    pub(crate) entity: &'a str,
    /// The version of the entity after this record. Each record raises it by one, and after a delete it is 0 again.
    pub(crate) version: u64,
    /// The request; `None` for a change by `on_start`.
    pub(crate) request: Option<RequestId>,
    /// All lower sequences of the request's session are answered, so their replies can be dropped.
    pub(crate) floor: u64,
    /// The [change](crate::codec::fields) of the persistent fields; `None` if the handler did not change them.
    pub(crate) change: Option<&'a [u8]>,
    /// The answer.
    pub(crate) reply: Reply<'a>,
}

/// The recorded answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply<'a> {
    /// The encoded return value of the handler.
    Value(#[serde(serialize_with = "at_once")] &'a [u8]),
    /// The handler failed.
    Failed,
}

/// A change of the rows beside the states. The steps of a batch are applied after its records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// An operation of the record at this position. It is refused with its record.
    Of(u32, Operation),
    Move(Move),
    /// Says that these indexes have all entities of a type. Level 2.
    Complete {
        entity_type: u32,
        indexes: Vec<u64>,
    },
}

/// A decoded log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command<'a> {
    /// Records, in the order in which their handlers ran, and steps.
    Batch(Vec<Record<'a>>, Vec<Step>),
    /// Drops the sessions of this origin, and refuses the origin from now on.
    Expire(NodeKey),
    /// Gives up the buckets from `first` on. If it `creates` a child, that group gets them. Otherwise the child already runs elsewhere.
    Split {
        first: u8,
        creates: bool,
    },
    /// Drops the session of each request, unless it has recorded a later one.
    EndSessions(Vec<RequestId>),
    Mirror(Box<MirrorStep>),
    /// Says that the group may have lost committed entries before this term. Level 5.
    Loss(u64),
    /// Drops the replies to these requests, which still count as answered. Level 6.
    DropReplies(Vec<RequestId>),
}

const BATCH: u8 = 0;
const EXPIRE: u8 = 1;
/// A batch with patches or deletes. It has its own kind, because an earlier release would skip these records.
const BATCH_OF_LEVEL_1: u8 = 2;
const BATCH_WITH_STEPS: u8 = 3;
const SPLIT: u8 = 4;
const END_SESSIONS: u8 = 5;
const MIRROR: u8 = 6;
const LOSS: u8 = 7;
const DROP_REPLIES: u8 = 8;

/// The size of a small record or step, in bytes.
const SMALL: usize = 48;

/// Appends the header of a batch. The records [follow](Record::add_to) it.
pub(crate) fn encode_batch_header(out: &mut Vec<u8>) {
    out.push(BATCH);
}

impl Step {
    pub(crate) fn removes_post(&self) -> bool {
        matches!(self, Self::Move(Move { row, to: None, .. }) if row.space == Space::Posts)
    }

    /// Appends the step to the encoded steps of a batch.
    pub(crate) fn add_to(&self, steps: &mut Vec<u8>) {
        // A step has only numbers, texts and bytes.
        let _ = encode_into(self, steps);
    }

    /// Reads a step that puts or removes a row, as serde would. Its name and its content share the bytes of `entry`.
    /// Returns `None` for other steps.
    fn read_frequent(from: &mut Cursor<'_>, entry: &Bytes) -> Option<Self> {
        let space = |from: &mut Cursor<'_>| Space::ALL.get(from.number::<usize>()?).copied();
        let shared = |from: &mut Cursor<'_>| Some(entry.slice_ref(from.bytes()?));
        let number = |from: &mut Cursor<'_>| Some(Number { term: from.number()?, count: from.number()? });
        let is_move = from.flag()?;
        if is_move {
            let row = RowName {
                space: space(from)?,
                entity_type: from.number()?,
                entity: from.text()?.into(),
                name: shared(from)?,
            };
            let number = number(from)?;
            let has_timing = from.flag()?;
            return (!has_timing).then_some(Self::Move(Move { row, number, to: None }));
        }
        let position = from.number()?;
        let removes = from.flag()?;
        let space = space(from)?;
        let name = shared(from)?;
        let operation = if removes {
            Operation::Remove { space, name }
        } else {
            Operation::Put { space, name, number: number(from)?, due: from.number()?, content: shared(from)? }
        };
        Some(Self::Of(position, operation))
    }
}

/// Ends a batch with its encoded steps, if it has any.
pub(crate) fn add_steps(batch: &mut Vec<u8>, steps: &[u8]) {
    if !steps.is_empty() {
        batch[0] = BATCH_WITH_STEPS;
        batch.extend_from_slice(steps);
        batch.extend_from_slice(&(steps.len() as u32).to_le_bytes());
    }
}

impl<'a> Record<'a> {
    /// Appends the record to a batch that has its header. The format is the one that serde would give it.
    pub(crate) fn add_to(&self, batch: &mut Vec<u8>) {
        put_number(self.entity_type.into(), batch);
        put_bytes(self.entity.as_bytes(), batch);
        put_number(self.version, batch);
        batch.push(self.request.is_some().into());
        if let Some(RequestId { session: SessionId { origin, entity_type, shard }, sequence }) = self.request {
            [origin.0, entity_type.into(), shard.into(), sequence].into_iter().for_each(|it| put_number(it, batch));
        }
        put_number(self.floor, batch);
        batch.push(self.change.is_some().into());
        if let Some(change) = self.change {
            put_bytes(change, batch);
            if needs_level(change) {
                batch[0] = BATCH_OF_LEVEL_1;
            }
        }
        batch.push((self.reply == Reply::Failed).into());
        if let Reply::Value(reply) = self.reply {
            put_bytes(reply, batch);
        }
    }

    fn read(from: &mut Cursor<'a>) -> Option<Self> {
        let request = |from: &mut Cursor<'_>| {
            let (origin, entity_type, shard) = (NodeKey(from.number()?), from.number()?, from.number()?);
            Some(RequestId { session: SessionId { origin, entity_type, shard }, sequence: from.number()? })
        };
        Some(Self {
            entity_type: from.number()?,
            entity: from.text()?,
            version: from.number()?,
            request: if from.flag()? { Some(request(from)?) } else { None },
            floor: from.number()?,
            change: if from.flag()? { Some(from.bytes()?) } else { None },
            reply: if from.flag()? { Reply::Failed } else { Reply::Value(from.bytes()?) },
        })
    }
}

/// Encodes [`Command::Expire`].
pub(crate) fn encode_expire(origin: NodeKey) -> Result<Vec<u8>, EncodeError> {
    let mut out = vec![EXPIRE];
    encode_into(&origin, &mut out)?;
    Ok(out)
}

/// Encodes [`Command::EndSessions`].
pub(crate) fn encode_end_sessions(last: &[RequestId]) -> Bytes {
    encode_requests(END_SESSIONS, last)
}

/// Encodes [`Command::DropReplies`].
pub(crate) fn encode_drop_replies(requests: &[RequestId]) -> Bytes {
    encode_requests(DROP_REPLIES, requests)
}

fn encode_requests(kind: u8, requests: &[RequestId]) -> Bytes {
    let mut out = vec![kind];
    // Requests have only numbers.
    let _ = encode_into(&requests, &mut out);
    out.into()
}

/// Encodes [`Command::Mirror`].
pub(crate) fn encode_mirror_step(step: &MirrorStep) -> Bytes {
    let mut out = vec![MIRROR];
    // A step has only numbers, texts and bytes.
    let _ = encode_into(step, &mut out);
    out.into_boxed_slice().into()
}

/// Encodes [`Command::Loss`].
pub(crate) fn encode_loss(term: u64) -> Bytes {
    let mut out = vec![LOSS];
    put_number(term, &mut out);
    out.into()
}

/// Encodes [`Command::Split`].
pub(crate) fn encode_split(first: u8, creates: bool) -> Bytes {
    vec![SPLIT, first, creates.into()].into()
}

pub(crate) fn is_split(entry: &[u8]) -> bool {
    entry.first() == Some(&SPLIT)
}

/// Returns whether this release knows the kind of an entry. An empty entry is damaged, not unknown.
pub(crate) fn is_known(entry: &[u8]) -> bool {
    matches!(entry.first(), None | Some(BATCH..=DROP_REPLIES))
}

/// Decodes a log entry. The names and contents in its steps keep the whole entry in memory.
pub(crate) fn decode_command(bytes: &Bytes) -> Result<Command<'_>, DecodeError> {
    let malformed = |why| DecodeError::Malformed { of: "a log entry", bytes: bytes.len(), why };
    match bytes.split_first() {
        Some((&kind @ (BATCH | BATCH_OF_LEVEL_1 | BATCH_WITH_STEPS), rest)) => {
            let parts = if kind == BATCH_WITH_STEPS { split_steps(rest) } else { Some((rest, &[][..])) };
            let (rest, steps) = parts.ok_or_else(|| malformed("it has no steps".to_owned()))?;
            let steps = decode_steps(steps, bytes)?;
            let (mut rest, mut records) = (Cursor(rest), Vec::with_capacity(rest.len().div_ceil(SMALL).min(512)));
            while !rest.0.is_empty() {
                let record = Record::read(&mut rest);
                records.push(record.ok_or_else(|| malformed(format!("record {} is malformed", records.len())))?);
            }
            Ok(Command::Batch(records, steps))
        }
        Some((&EXPIRE, rest)) => Ok(Command::Expire(decode(rest)?)),
        Some((&MIRROR, rest)) => Ok(Command::Mirror(decode(rest)?)),
        Some((&LOSS, rest)) => Ok(Command::Loss(decode(rest)?)),
        Some((&DROP_REPLIES, rest)) => Ok(Command::DropReplies(decode(rest)?)),
        Some((&END_SESSIONS, rest)) => Ok(Command::EndSessions(decode(rest)?)),
        Some((&SPLIT, &[first @ 1..BUCKETS, creates @ 0..=1])) => Ok(Command::Split { first, creates: creates == 1 }),
        other => Err(malformed(format!("unknown kind {:?}", other.map(|(kind, _)| kind)))),
    }
}

fn decode_steps(mut encoded: &[u8], entry: &Bytes) -> Result<Vec<Step>, DecodeError> {
    let mut steps = Vec::with_capacity(encoded.len().div_ceil(SMALL).min(1_024));
    while !encoded.is_empty() {
        let mut rest = Cursor(encoded);
        if let Some(step) = Step::read_frequent(&mut rest, entry) {
            steps.push(step);
            encoded = rest.0;
        } else {
            let (step, used) = decode_prefix(encoded)?;
            steps.push(step);
            encoded = &encoded[used..];
        }
    }
    Ok(steps)
}

/// Returns the encoded records and steps of a batch.
fn split_steps(batch: &[u8]) -> Option<(&[u8], &[u8])> {
    let (both, length) = batch.split_last_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok().filter(|length| *length > 0)?;
    both.split_at_checked(both.len().checked_sub(length)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::encode;

    #[test]
    fn a_batch_round_trips_in_the_format_of_serde() {
        let session = SessionId { origin: NodeKey(u64::MAX), entity_type: 1 << 20, shard: 700 };
        let record = Record {
            entity_type: 1,
            entity: "alice",
            version: 3,
            request: Some(RequestId { session, sequence: 12 }),
            floor: 10,
            change: Some(b"state"),
            reply: Reply::Value(b"reply"),
        };
        let second = Record { version: 4, request: None, change: None, reply: Reply::Failed, ..record };
        let mut bytes = Vec::new();
        encode_batch_header(&mut bytes);
        record.add_to(&mut bytes);
        second.add_to(&mut bytes);
        assert_eq!(bytes, encode(&(BATCH, record, second)).unwrap());
        let patched = Record { change: Some(&[4]), ..record };
        patched.add_to(&mut bytes);
        assert_eq!(bytes[0], BATCH_OF_LEVEL_1, "earlier releases stop at this entry");
        assert_eq!(
            decode_command(&bytes.clone().into()).unwrap(),
            Command::Batch(vec![record, second, patched], Vec::new())
        );
        let (step, mut steps) = (Step::Of(1, Operation::forget("a")), Vec::new());
        step.add_to(&mut steps);
        add_steps(&mut bytes, &steps);
        assert_eq!(
            decode_command(&bytes.clone().into()).unwrap(),
            Command::Batch(vec![record, second, patched], vec![step])
        );
    }

    #[test]
    fn each_step_is_read_as_serde_has_written_it() {
        let number = Number { term: 300, count: 1 << 40 };
        let name = Bytes::from_static(b"name");
        let mut all = vec![
            Step::Of(1, Operation::MapMoved),
            Step::Of(0, Operation::amend("a", name.clone())),
            Step::Complete { entity_type: 1, indexes: vec![0, 1] },
        ];
        for space in (0..=u8::MAX).filter_map(|byte| decode::<Space>(&[byte]).ok()) {
            let row = RowName { space, entity_type: 1 << 20, entity: "änn".into(), name: name.clone() };
            all.extend([
                Step::Of(
                    300,
                    Operation::Put { space, name: name.clone(), number, due: 7, content: vec![9; 300].into() },
                ),
                Step::Of(1, Operation::Remove { space, name: Bytes::new() }),
                Step::Move(Move { row: row.clone(), number, to: None }),
                Step::Move(Move { row, number, to: Some(Default::default()) }),
            ]);
        }
        for step in all {
            let entry = Bytes::from(encode(&(&step, &step)).unwrap());
            assert_eq!(decode_steps(&entry, &entry).unwrap(), [step.clone(), step]);
            assert!((1..entry.len() / 2).all(|end| decode_steps(&entry[..end], &entry).is_err()));
        }
    }

    #[test]
    fn earlier_releases_stop_at_a_batch_with_a_delete() {
        let (change, reply) = (Some(crate::codec::fields::DELETE), Reply::Failed);
        let mut bytes = vec![BATCH];
        Record { entity_type: 1, entity: "a", version: 1, request: None, floor: 0, change, reply }.add_to(&mut bytes);
        assert_eq!(bytes[0], BATCH_OF_LEVEL_1);
    }

    #[test]
    fn an_expiry_round_trips_and_malformed_entries_are_refused() {
        assert_eq!(decode_command(&encode_expire(NodeKey(5)).unwrap().into()).unwrap(), Command::Expire(NodeKey(5)));
        assert!(decode_command(&Bytes::from_static(&[9])).is_err());
        assert!(decode_command(&Bytes::from_static(&[])).is_err());
        assert!(decode_command(&Bytes::from_static(&[BATCH, 1])).is_err());
        assert!(decode_command(&Bytes::from_static(&[EXPIRE, 5, 0])).is_err(), "a byte is left over");
    }
}
