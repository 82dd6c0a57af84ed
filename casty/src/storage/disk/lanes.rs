//! The queues of the writer, and the order in which it serves them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::read_ahead::ReadAhead;
use super::work::{Checkpoint, Lane, Queued, Work};

/// The size in bytes after which a transaction takes no more work, so that later work does not wait too long.
const TRANSACTION_BYTES: u64 = 64 << 20;
/// The size in bytes after which a transaction takes no more bulk work, so that entries and votes do not wait too long.
const BULK_BYTES: u64 = 512 << 10;
/// Checkpoints with this many rows take much longer than a further transaction, because each row may have a page of its own.
const LONG_ROWS: usize = 1_024;
/// The longest pause of a lane. With longer pauses on a slow disk, the node that sends rows would assume that they are lost.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Returns the pause of a lane as a multiple of the duration of its last transaction. A lane pauses only if there were entries or
/// votes to write.
const fn pause_factor(lane: Lane) -> u32 {
    match lane {
        Lane::Urgent => 0,
        Lane::Snapshots => 6,
        // With a shorter pause, the other groups of a node that receives rows write noticeably less.
        Lane::Rows => 4,
    }
}

/// The queues of the writer.
///
/// Entries and votes go first, because groups wait for them. Snapshots and the rows of other nodes have one lane each, and the
/// lanes take turns, so that neither waits for all of the other. Each lane is served in order. No work overtakes entries and
/// votes that were queued before it.
pub(super) struct Lanes {
    urgent: VecDeque<Queued>,
    /// The next lane to serve is first.
    bulk: [BulkLane; 2],
}

/// A lane for work that takes long.
struct BulkLane {
    lane: Lane,
    queue: VecDeque<Queued>,
    /// The end of the pause, until which no work is taken from the lane.
    paused_until: Option<Instant>,
    /// The reads for the first work of the queue. The lane also pauses for them.
    ahead: Option<ReadAhead>,
}

/// The work of one transaction.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) queued: Vec<Queued>,
    urgent: bool,
    bulk: Option<Lane>,
    /// The reads for the bulk work.
    pub(super) ahead: Option<ReadAhead>,
}

impl Lanes {
    pub(super) fn push(&mut self, queued: Queued) {
        let lane = queued.work.lane();
        let bulk = self.bulk.iter_mut().find(|bulk| bulk.lane == lane);
        bulk.map_or(&mut self.urgent, |bulk| &mut bulk.queue).push_back(queued);
    }

    /// Returns whether the lane of the rows has work.
    pub(super) fn has_rows(&self) -> bool {
        self.bulk.iter().any(|bulk| bulk.lane == Lane::Rows && !bulk.queue.is_empty())
    }

    /// Starts the reads for the next work of each bulk lane.
    pub(super) fn read_ahead(&mut self, start: impl Fn(&Work) -> Option<ReadAhead>) {
        for bulk in &mut self.bulk {
            if bulk.ahead.is_none() {
                bulk.ahead = bulk.queue.front().and_then(|queued| start(&queued.work));
            }
        }
    }

    /// Returns the work of the next transaction, or `None` if no work is queued or all lanes with work [pause](Self::pause). It takes no
    /// more rows after `rows_bytes`.
    pub(super) fn take(&mut self, rows_bytes: usize) -> Option<Batch> {
        let mut batch = Batch::default();
        batch.urgent = batch.fill(&mut self.urgent, TRANSACTION_BYTES);
        if self.urgent.is_empty()
            && let Some(bulk) = self.bulk.iter_mut().find(|bulk| !bulk.queue.is_empty() && bulk.pause().is_zero())
        {
            batch.bulk = Some(bulk.lane);
            batch.ahead = bulk.ahead.take();
            if batch.ahead.as_ref().is_some_and(ReadAhead::is_slow) {
                // The pages of later work are not read yet.
                batch.queued.extend(bulk.queue.pop_front());
            } else if bulk.lane == Lane::Rows {
                batch.fill(&mut bulk.queue, rows_bytes as u64);
            } else {
                batch.fill(&mut bulk.queue, BULK_BYTES);
            }
        }
        (batch.urgent || batch.bulk.is_some()).then_some(batch)
    }

    /// Takes all entries and votes, to write them during the transaction of a batch.
    pub(super) fn take_beside(&mut self, batch: &mut Batch) -> Vec<Queued> {
        batch.urgent |= !self.urgent.is_empty();
        self.urgent.drain(..).collect()
    }

    /// Returns work to the front of the entries and votes.
    pub(super) fn put_back(&mut self, urgent: Vec<Queued>) {
        for queued in urgent.into_iter().rev() {
            self.urgent.push_front(queued);
        }
    }

    /// Ends the pause of the snapshots, because groups wait for them.
    pub(super) fn hurry_snapshots(&mut self) {
        if let Some(bulk) = self.bulk.iter_mut().find(|bulk| bulk.lane == Lane::Snapshots) {
            bulk.paused_until = None;
        }
    }

    /// Records that a transaction was written, and queues its follow-up work. Work that arrived in the meantime must have been
    /// pushed before.
    pub(super) fn written(&mut self, batch: &Batch, took: Duration, follow_up: Vec<Work>) {
        let has_urgent = batch.urgent || !self.urgent.is_empty();
        if let Some(at) = self.bulk.iter().position(|bulk| Some(bulk.lane) == batch.bulk) {
            let pause = (took * pause_factor(self.bulk[at].lane)).min(PAUSE_MAX);
            self.bulk[at].paused_until = has_urgent.then(|| Instant::now() + pause);
            self.bulk[at..].rotate_left(1);
        }
        follow_up.into_iter().for_each(|work| self.push(Queued { work, done: None }));
    }

    /// Returns the time until the first lane with work ends its pause, or `None` if no lane has work.
    pub(super) fn pause(&self) -> Option<Duration> {
        let waiting = self.bulk.iter().filter(|bulk| !bulk.queue.is_empty());
        waiting.map(BulkLane::pause).min()
    }

    /// Ends the pauses that leave room for entries and votes, because no new ones can arrive.
    pub(super) fn end_pauses(&mut self) {
        self.bulk.iter_mut().for_each(|bulk| bulk.paused_until = None);
    }
}

impl Default for Lanes {
    fn default() -> Self {
        let bulk = |lane| BulkLane { lane, queue: VecDeque::new(), paused_until: None, ahead: None };
        Self { urgent: VecDeque::new(), bulk: [Lane::Snapshots, Lane::Rows].map(bulk) }
    }
}

impl BulkLane {
    fn pause(&self) -> Duration {
        let until = self.paused_until.filter(|_| !self.queue.iter().any(|queued| queued.work.ends_pause()));
        let until = until.max(self.ahead.as_ref().and_then(ReadAhead::until));
        until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }
}

impl Batch {
    /// Returns a batch of work that was part of another one.
    pub(super) fn of(queued: Vec<Queued>) -> Self {
        Self { queued, ..Self::default() }
    }

    /// Returns the position of the bulk work, if it takes long and changes no log.
    pub(super) fn long_checkpoints(&self) -> Option<usize> {
        let first = self.queued.iter().position(|queued| queued.work.lane() != Lane::Urgent)?;
        let mut changed = 0;
        for queued in &self.queued[first..] {
            let Work::Checkpoint(Checkpoint { rows, child: None, .. }) = &queued.work else { return None };
            changed += rows.iter().flat_map(|rows| &rows.layers).map(|layer| layer.len()).sum::<usize>();
        }
        (changed >= LONG_ROWS).then_some(first)
    }

    /// Removes the entries from the batch, and returns them.
    pub(super) fn take_entries(&mut self) -> Vec<Queued> {
        self.queued.extract_if(.., |queued| matches!(queued.work, Work::Append(..))).collect()
    }

    /// Returns the approximate number of bytes that the batch writes.
    pub(super) fn bytes(&self) -> u64 {
        self.queued.iter().map(|queued| queued.work.bytes()).sum()
    }

    /// Takes work from a lane until the batch has `bytes_max` bytes of it. Returns whether the lane had any work.
    fn fill(&mut self, lane: &mut VecDeque<Queued>, bytes_max: u64) -> bool {
        let (mut bytes, before) = (0, self.queued.len());
        while bytes < bytes_max
            && let Some(next) = lane.pop_front()
        {
            bytes += next.work.bytes();
            self.queued.push(next);
        }
        self.queued.len() > before
    }
}
