//! Batches of records that share a log entry.

use bytes::Bytes;

use super::cells::CellKey;
use super::sends::HeldSends;
use crate::actor::entity::{EFFECT_BYTES_MAX, SNAPSHOT_BYTES_MAX};
use crate::base::{EntityId, RequestId};
use crate::codec::EncodeError;
use crate::entity::protocol::Outcome;
use crate::entity::table::{Record, encode_batch_header};
use crate::raft::COMMAND_BYTES_MAX;

/// The largest record that shares a log entry with others, in bytes.
const RECORD_BYTES_MAX: usize = EFFECT_BYTES_MAX + HEADERS_BYTES_MAX;

/// The most bytes that a record and its log entry take in addition to state, reply and id.
const HEADERS_BYTES_MAX: usize = 64 << 10;

// A batch fits into one log entry, even if its last record begins just below the limit.
const _: () = assert!(super::BATCH_BYTES_MAX + RECORD_BYTES_MAX < COMMAND_BYTES_MAX);
const _: () = assert!(SNAPSHOT_BYTES_MAX + HEADERS_BYTES_MAX <= COMMAND_BYTES_MAX);

/// A batch that collects records while the previous batch is being committed. Under load, batches get larger instead
/// of more frequent.
pub(super) struct Batch {
    /// The number of the batch. The first batch after the region has opened is number 1.
    pub(super) number: u64,
    bytes: Vec<u8>,
    command: Option<Bytes>,
    /// The replies and messages that each record releases once the batch is committed.
    pub(super) effects: Vec<BatchEffect>,
}

/// The answer and the messages that a record releases once it is committed.
pub(super) struct BatchEffect {
    pub(super) cell: CellKey,
    pub(super) version: u64,
    pub(super) answer: Option<Answer>,
    pub(super) held_sends: Option<HeldSends>,
}

/// The answer to the request that caused a record.
pub(super) struct Answer {
    pub(super) id: RequestId,
    pub(super) outcome: Outcome,
    /// The counter of the session's opening, if the answer was sent before the commit.
    pub(super) early_counter: Option<u64>,
}

/// The content of a record.
pub(super) struct Entry<'a> {
    pub(super) entity_type: u32,
    pub(super) entity: &'a EntityId,
    pub(super) floor: u64,
    pub(super) change: Option<&'a [u8]>,
    pub(super) reply: crate::entity::table::Reply<'a>,
}

impl Batch {
    /// Creates an empty batch.
    pub(super) fn new(number: u64) -> Self {
        let mut bytes = Vec::new();
        encode_batch_header(&mut bytes);
        Self { number, bytes, command: None, effects: Vec::new() }
    }

    /// Returns whether the batch has no records.
    pub(super) fn is_empty(&self) -> bool {
        self.effects.is_empty()
    }

    /// Returns the size of the log entry, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether a record with a change of this size may follow. A large snapshot gets a batch of its own.
    pub(super) fn has_room_for(&self, bytes: usize) -> bool {
        self.is_empty() || (self.bytes() < super::BATCH_BYTES_MAX && bytes <= EFFECT_BYTES_MAX)
    }

    /// Adds a record, and what it releases. The batch is unchanged if this fails.
    pub(super) fn push(&mut self, entry: &Entry<'_>, effect: BatchEffect) -> Result<(), EncodeError> {
        let record = Record {
            entity_type: entry.entity_type,
            entity: entry.entity.as_str(),
            version: effect.version,
            request: effect.answer.as_ref().map(|answer| answer.id),
            floor: entry.floor,
            change: entry.change,
            reply: entry.reply,
        };
        let before = self.bytes.len();
        let mut written = crate::codec::encode_into(&record, &mut self.bytes);
        let bytes = self.bytes.len() - before;
        let max = if self.is_empty() { COMMAND_BYTES_MAX - before } else { RECORD_BYTES_MAX };
        if written.is_ok() && bytes > max {
            let why =
                format!("its state and reply take {bytes} bytes, and {max} are allowed; keep less state in one entity");
            written = Err(EncodeError::new("record of an entity", why));
        }
        written.inspect_err(|_| self.bytes.truncate(before))?;
        self.effects.push(effect);
        Ok(())
    }

    /// Returns the sends of the records that were applied. `rejected` is the output of the log entry: it lists the
    /// positions of the other records.
    pub(super) fn sends_of_applied(self, rejected: &[u8]) -> impl Iterator<Item = HeldSends> {
        let (positions, rest) = rejected.as_chunks::<4>();
        let unreadable = !rest.is_empty();
        let rejected: Vec<u32> = positions.iter().map(|position| u32::from_le_bytes(*position)).collect();
        let applied = move |position: u32| !unreadable && !rejected.contains(&position);
        (0..)
            .zip(self.effects)
            .filter(move |(position, _)| applied(*position))
            .filter_map(|(_, effect)| effect.held_sends)
    }

    /// Returns the log entry. No records may be added afterwards.
    pub(super) fn command(&mut self) -> Bytes {
        self.command.get_or_insert_with(|| std::mem::take(&mut self.bytes).into()).clone()
    }
}
