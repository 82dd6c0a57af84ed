//! Collects records into batches that share a log entry.

use std::collections::VecDeque;

use bytes::Bytes;

use super::sends::HeldSends;
use super::{Change, Completion};
use crate::cell::SNAPSHOT_BYTES_MAX;
use crate::codec::EncodeError;
use crate::entity::table::{BatchOutcome, Move, Step, add_steps, encode_batch_header, post_name};
use crate::ledger::EFFECT_BYTES_MAX;
use crate::ledger::{Number, Operation, Space};
use crate::raft::COMMAND_BYTES_MAX;

/// A batch of at least this many bytes takes no more records.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// That bound is at most this part of the memory limit. Each copy of a batch can leave free memory in the arena of another thread.
const BATCH_SHARE: u64 = 256;

/// The largest record that shares a log entry with others, in bytes.
const RECORD_BYTES_MAX: usize = EFFECT_BYTES_MAX + HEADERS_BYTES_MAX;

/// The most bytes that a record and its log entry take in addition to state, reply and id.
const HEADERS_BYTES_MAX: usize = 64 << 10;

/// The largest buffer that is prepared for a batch, in bytes.
const SPARE_BYTES: usize = 64 << 10;

/// More steps than this are worth a log entry of their own.
const DEFERRED_STEPS: usize = 32;

// A batch fits into one log entry, even if its last record begins just below the limit.
const _: () = assert!(BATCH_BYTES_MAX + RECORD_BYTES_MAX < COMMAND_BYTES_MAX);
const _: () = assert!(SNAPSHOT_BYTES_MAX + HEADERS_BYTES_MAX <= COMMAND_BYTES_MAX);

/// The batches that are not proposed yet. They collect records while an earlier one is being committed, so under load they get larger
/// instead of more frequent.
pub(super) struct Log {
    /// New records go into the last batch. The others are full.
    batches: VecDeque<Batch>,
    /// The number of the last batch that was begun.
    begun: u64,
    /// The number of the last committed batch.
    committed: u64,
    /// The capacity of a new batch: a little more than the size of the last one.
    usual_bytes: usize,
    /// The size from which a new batch is full.
    batch_bytes_max: usize,
    /// The empty list of a committed batch, for the next one.
    spare: Vec<Completion>,
    /// The number of the last row that was put.
    number: Number,
    /// Steps that join the next batch. Their order among the others does not matter, and neither does their loss.
    deferred: Vec<Step>,
}

/// The records of one log entry.
pub(crate) struct Batch {
    /// The first batch after the region has opened is number 1.
    number: u64,
    bytes: Vec<u8>,
    bytes_max: usize,
    /// The encoded steps.
    steps: Vec<u8>,
    command: Option<Bytes>,
    /// One for each record.
    completions: Vec<Completion>,
}

impl Log {
    /// Creates a log whose rows get the numbers after this one.
    pub(super) fn after(number: Number) -> Self {
        Self {
            batches: VecDeque::new(),
            begun: 0,
            committed: 0,
            usual_bytes: 0,
            batch_bytes_max: BATCH_BYTES_MAX,
            spare: Vec::new(),
            number,
            deferred: Vec::new(),
        }
    }

    pub(super) fn set_memory_limit(&mut self, limit: u64) {
        self.batch_bytes_max = (limit / BATCH_SHARE).min(BATCH_BYTES_MAX as u64) as usize;
    }

    /// Returns the size of all its batches.
    pub(super) fn bytes(&self) -> usize {
        self.batches.iter().map(Batch::bytes).sum()
    }

    /// Returns the count in the last number.
    pub(super) fn numbered(&self) -> u64 {
        self.number.count
    }

    /// Adds a record with its operations, and returns the number of its batch. Nothing is added if this fails.
    pub(super) fn push(
        &mut self,
        change: &Change<'_>,
        operations: Vec<Operation>,
        completion: Completion,
    ) -> Result<u64, EncodeError> {
        // A large snapshot gets a batch of its own.
        let bytes: usize = operations.iter().map(Operation::bytes).sum();
        let is_small = change.change.map_or(0, <[u8]>::len) + bytes <= EFFECT_BYTES_MAX;
        if let Some(batch) = self.batches.back_mut().filter(|batch| is_small && batch.has_room()) {
            batch.push(change, completion, RECORD_BYTES_MAX.saturating_sub(bytes))?;
        } else {
            let mut batch = self.new_batch();
            batch.push(change, completion, (COMMAND_BYTES_MAX - batch.bytes.len()).saturating_sub(bytes))?;
            self.add(batch);
        }
        for mut operation in operations {
            if let Operation::Put { space, name, number, .. } = &mut operation {
                self.number.count += 1;
                *number = self.number;
                if *space == Space::Posts {
                    *name = post_name(self.number);
                }
            }
            let Some(batch) = self.batches.back_mut() else { break };
            Step::Of(batch.len() as u32 - 1, operation).add_to(&mut batch.steps);
        }
        Ok(self.begun)
    }

    /// Adds a move, and returns the number of its batch.
    pub(super) fn push_move(&mut self, step: Move) -> u64 {
        self.push_step(&Step::Move(step))
    }

    /// Adds a step that belongs to no record, and returns the number of its batch.
    pub(super) fn push_step(&mut self, step: &Step) -> u64 {
        if !self.batches.back().is_some_and(Batch::has_room) {
            let batch = self.new_batch();
            self.add(batch);
        }
        if let Some(batch) = self.batches.back_mut() {
            step.add_to(&mut batch.steps);
        }
        self.begun
    }

    /// Lets steps wait for the next batch. If they are the first ones, this returns the number for [`end_deferral`](Self::end_deferral).
    pub(super) fn defer(&mut self, steps: Vec<Step>) -> Option<u64> {
        let are_first = self.deferred.is_empty();
        self.deferred.extend(steps);
        if self.has_next() || self.deferred.len() > DEFERRED_STEPS {
            self.push_deferred();
            return None;
        }
        are_first.then_some(self.begun)
    }

    /// Gives the deferred steps a batch, unless one has begun after the batch with this number.
    pub(super) fn end_deferral(&mut self, batch: u64) {
        if self.begun == batch {
            self.push_deferred();
        }
    }

    pub(super) fn push_deferred(&mut self) {
        for step in std::mem::take(&mut self.deferred) {
            self.push_step(&step);
        }
    }

    fn new_batch(&mut self) -> Batch {
        let (bytes, completions) = (Vec::with_capacity(self.usual_bytes), std::mem::take(&mut self.spare));
        let number = self.begun + 1;
        let bytes_max = self.batch_bytes_max;
        let mut batch = Batch { number, bytes, bytes_max, steps: Vec::new(), command: None, completions };
        encode_batch_header(&mut batch.bytes);
        batch
    }

    fn add(&mut self, batch: Batch) {
        self.begun = batch.number;
        self.batches.push_back(batch);
    }

    pub(super) fn has_next(&self) -> bool {
        !self.batches.is_empty()
    }

    /// Returns the number of records in the next batch. A full batch counts as having any number.
    pub(super) fn next_records(&self) -> usize {
        match self.batches.front() {
            Some(batch) if self.batches.len() == 1 && batch.has_room() => batch.len(),
            Some(_) => usize::MAX,
            None => 0,
        }
    }

    /// Returns the batch to propose next.
    pub(super) fn next(&mut self) -> Option<Batch> {
        if self.has_next() && !self.deferred.is_empty() {
            self.push_deferred();
        }
        self.batches.pop_front().inspect(|batch| self.usual_bytes = (batch.bytes.len() * 5 / 4).min(SPARE_BYTES))
    }

    /// Records that a batch is committed, and returns its completions.
    pub(super) fn commit(&mut self, batch: Batch) -> Vec<Completion> {
        self.committed = batch.number;
        batch.completions
    }

    /// Keeps the empty list of a committed batch, unless it is large.
    pub(super) fn reuse(&mut self, completions: Vec<Completion>) {
        if completions.capacity() * size_of::<Completion>() <= SPARE_BYTES {
            self.spare = completions;
        }
    }

    /// Returns whether all records are committed.
    pub(super) fn is_committed(&self) -> bool {
        self.committed == self.begun
    }

    /// Returns the number of the last batch that was proposed.
    pub(super) fn proposed(&self) -> u64 {
        self.begun - self.batches.len() as u64
    }

    /// Returns the number of the last committed batch.
    pub(super) fn committed(&self) -> u64 {
        self.committed
    }

    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn completions<'a>(&'a self, proposed: Option<&'a Batch>) -> impl Iterator<Item = &'a Completion> {
        proposed.into_iter().chain(&self.batches).flat_map(|batch| &batch.completions)
    }
}

impl Batch {
    fn has_room(&self) -> bool {
        self.bytes.len() + self.steps.len() < self.bytes_max
    }

    /// Returns the size of the log entry.
    pub(crate) fn bytes(&self) -> usize {
        self.command.as_ref().map_or(self.bytes.len() + self.steps.len(), Bytes::len)
    }

    fn push(&mut self, change: &Change<'_>, completion: Completion, max: usize) -> Result<(), EncodeError> {
        let before = self.bytes.len();
        completion.record(change).add_to(&mut self.bytes);
        let bytes = self.bytes.len() - before;
        if bytes > max {
            self.bytes.truncate(before);
            let why =
                format!("its state and reply take {bytes} bytes, and {max} are allowed; keep less state in one entity");
            return Err(EncodeError::new("record of an entity", why));
        }
        self.completions.push(completion);
        Ok(())
    }

    /// Returns the number of records.
    pub(crate) fn len(&self) -> usize {
        self.completions.len()
    }

    /// Returns the log entry.
    pub(crate) fn command(&mut self) -> Bytes {
        let finish = || {
            add_steps(&mut self.bytes, &self.steps);
            // Logs keep the entry for a long time, and count only its length.
            std::mem::take(&mut self.bytes).into_boxed_slice().into()
        };
        self.command.get_or_insert_with(finish).clone()
    }

    pub(crate) fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Returns the sends of the records that were applied.
    pub(crate) fn sends_of_applied(self, outcome: &BatchOutcome) -> impl Iterator<Item = HeldSends> {
        (0..)
            .zip(self.completions)
            .filter(|(position, _)| outcome.has_applied(*position))
            .filter_map(|(_, it)| it.sends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step() -> Step {
        Step::Complete { entity_type: 1, indexes: Vec::new() }
    }

    fn steps_of_next(log: &mut Log) -> Option<usize> {
        let mut one = Vec::new();
        step().add_to(&mut one);
        log.next().map(|batch| batch.steps.len() / one.len())
    }

    #[test]
    fn deferred_steps_join_the_next_batch_or_get_one_when_their_time_has_passed() {
        let mut log = Log::after(Number::default());
        let first = log.defer(vec![step()]).unwrap();
        assert_eq!((log.defer(vec![step()]), steps_of_next(&mut log)), (None, None));
        log.push_step(&step());
        assert_eq!(steps_of_next(&mut log), Some(3));

        let second = log.defer(vec![step()]).unwrap();
        log.end_deferral(first);
        assert_eq!(steps_of_next(&mut log), None, "that was the time of earlier steps");
        log.end_deferral(second);
        assert_eq!(steps_of_next(&mut log), Some(1));
    }
}
