//! The loop of the [writer](super::writer). It takes batches from the lanes, and chooses how each one reaches the disk.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::UnboundedReceiver;

use super::file::StoreFile;
use super::health::Health;
use super::lanes::{Batch, Lanes};
use super::memory::Memory;
use super::meters::Meters;
use super::pace::Pace;
use super::read_ahead::ReadAhead;
use super::rows::GenerationNumbers;
use super::separation_planner::SeparationPlanner;
#[cfg(feature = "testkit")]
use super::simulated::SimulatedDisk;
use super::slow_disk::SlowDisk;
use super::synced_journal::{Backlog, SyncedJournal};
use super::tables::has_entry;
use super::work::{Checkpoint, Queued, Work};
use super::{StoreError, beside};
use crate::base::{GroupId, line};
use crate::storage::{LogPosition, SeparationState};

/// How often a separation that waits looks whether it can continue.
const SEPARATION_WAIT: Duration = Duration::from_millis(200);

/// The time between two steps of a simulated separation.
#[cfg(feature = "testkit")]
const SIMULATED_STEP_PERIOD: Duration = Duration::from_millis(20);

/// A store that closes continues its sweeps for this many steps. The next start does the rest.
const CLOSING_SWEEPS_MAX: usize = 64;

/// Writes work in a transaction, and returns the follow-up work.
type Transaction<'a> = dyn Fn(&[&Work]) -> Result<Vec<Work>, StoreError> + 'a;

/// The loop of the writer. It ends when no work can be queued any more, and the file is closed then.
pub(super) struct WriterLoop {
    memory: Arc<Memory>,
    file: Arc<StoreFile>,
    health: Arc<Health>,
    pace: Arc<Pace>,
    queue: UnboundedReceiver<Queued>,
    lanes: Lanes,
    /// `None` if the rows of the file are not separated.
    planner: Option<SeparationPlanner>,
    /// The steps of sweeps since the store began to close.
    closing_sweeps: usize,
}

impl WriterLoop {
    pub(super) fn new(
        file: Arc<StoreFile>,
        memory: Arc<Memory>,
        health: Arc<Health>,
        pace: Arc<Pace>,
        queue: UnboundedReceiver<Queued>,
    ) -> Self {
        Self { memory, file, health, pace, queue, lanes: Lanes::default(), planner: None, closing_sweeps: 0 }
    }

    #[cfg(feature = "testkit")]
    pub(super) fn file(&self) -> &Arc<StoreFile> {
        &self.file
    }

    /// Lets the loop also separate the rows of groups that have split.
    pub(super) fn separate_rows(&mut self, numbers: Arc<GenerationNumbers>, fixed_step_bytes: Option<usize>) {
        self.planner = Some(SeparationPlanner::new(&self.file, numbers, fixed_step_bytes));
    }

    /// Writes on this thread until the store is closed.
    pub(super) fn run(mut self, meters: &Meters) {
        let mut disk = SlowDisk::default();
        while let Some(mut batch) = self.wait() {
            let started = Instant::now();
            let follow_up = match batch.long_checkpoints() {
                _ if self.should_turn(&batch) => self.write_turning(&mut batch, meters),
                Some(first) => self.write_long(&mut batch, first, meters),
                None if self.is_independent_of_frames(&batch) => self.write_independent(&mut batch, meters),
                None => self.write(&mut batch),
            };

            let took = started.elapsed();
            meters.synced(took);
            disk.synced(self.file.path(), batch.bytes(), took);
            self.end(batch, took, follow_up);
        }
        self.finish();
    }

    /// Writes like [`run`](Self::run), without blocking the thread. A sync takes as long as `disk` says.
    #[cfg(feature = "testkit")]
    pub(super) async fn simulate(mut self, disk: SimulatedDisk) {
        let mut step_at = tokio::time::Instant::now();
        loop {
            self.drain();
            if tokio::time::Instant::now() >= step_at {
                self.separate();
                step_at = tokio::time::Instant::now() + SIMULATED_STEP_PERIOD;
            }
            let Some(mut batch) = self.lanes.take(self.file.rows_bytes()) else {
                let next = if self.is_separating() {
                    let Ok(next) = tokio::time::timeout_at(step_at, self.queue.recv()).await else { continue };
                    next
                } else {
                    self.queue.recv().await
                };
                let Some(next) = next else { return self.finish() };
                self.lanes.push(next);
                continue;
            };

            let follow_up = if self.should_turn(&batch) {
                self.simulate_turn(&mut batch, &disk).await
            } else {
                self.write(&mut batch)
            };
            disk.finish_syncs(&self.file.full_disk).await;
            // The real duration is not part of the simulation, so nothing may depend on it.
            self.end(batch, Duration::ZERO, follow_up);
        }
    }

    /// Waits for the next batch. Returns `None` if no work is left and none can be queued any more.
    fn wait(&mut self) -> Option<Batch> {
        loop {
            self.drain();
            if self.queue.is_closed() {
                self.lanes.end_pauses();
            }
            if self.memory.has_too_many_rows() {
                self.lanes.hurry_snapshots();
            }
            self.separate();
            self.lanes.read_ahead(|work| ReadAhead::start(&self.file, work));
            if let Some(batch) = self.lanes.take(self.file.rows_bytes()) {
                return Some(batch);
            }
            match self.lanes.pause() {
                Some(pause) => thread::park_timeout(pause),
                None if self.is_separating() => thread::park_timeout(SEPARATION_WAIT),
                None => {
                    let next = self.queue.blocking_recv()?;
                    self.lanes.push(next);
                }
            }
        }
    }

    /// Returns whether a separation has work left. It ends with the store, and the next start resumes it.
    fn is_separating(&self) -> bool {
        self.planner.is_some()
            && self.file.moments().separation.state() != SeparationState::Finished
            && !self.queue.is_closed()
            && !self.health.has_failed()
    }

    /// Queues the next step of the separation. All other rows go first, because groups wait for them, or their removal frees space.
    fn separate(&mut self) {
        if !self.is_separating() || self.lanes.has_rows() {
            return;
        }
        let Some(planner) = &mut self.planner else { return };
        match planner.next_step(&self.file, &|| self.file.disk_bytes()) {
            Ok(Some(step)) => self.lanes.push(Queued { work: Work::Separate(step), done: None }),
            Ok(None) => {}
            // The read that has met the cause reports it.
            Err(why) if why.has_earlier_cause() => {}
            Err(why) => self.health.fail(why),
        }
    }

    /// Moves all queued work to the lanes.
    fn drain(&mut self) {
        while let Ok(queued) = self.queue.try_recv() {
            self.lanes.push(queued);
        }
    }

    /// Writes a batch and returns the follow-up work. If the write fails, the store fails and there is no follow-up work.
    fn write(&self, batch: &mut Batch) -> Vec<Work> {
        if batch.queued.is_empty() || self.health.has_failed() {
            return Vec::new();
        }
        self.pace.begin(self.bytes_of(batch));
        // This waits for a read that hangs, which then counts as trouble of the disk.
        drop(batch.ahead.take());
        self.follow_up_of(self.file.write(batch.queued.iter().map(|queued| &queued.work)))
    }

    /// Returns the approximate size of a write. Work that is no frame also takes the backlog, which can be large.
    fn bytes_of(&self, batch: &Batch) -> u64 {
        if batch.queued.iter().all(|queued| matches!(queued.work, Work::Append(..))) {
            return batch.bytes();
        }
        batch.bytes() + self.file.synced_journal().and_then(SyncedJournal::bytes_to_turn).unwrap_or(0)
    }

    /// Returns whether the journal should turn for a batch: a transaction is due, and later frames do not rely on it.
    fn should_turn(&self, batch: &Batch) -> bool {
        let Some(journal) = self.file.synced_journal() else { return false };
        let Some(used) = journal.bytes_to_turn() else { return false };

        // The last quarter is for the next batch, which would otherwise wait for the transaction.
        let mut is_due = used + batch.bytes() > journal.epoch_bytes() / 4 * 3;
        for queued in &batch.queued {
            match queued.work {
                Work::Append(..) if !queued.work.is_promise() => {}
                Work::Barrier => is_due = true,
                Work::Checkpoint(Checkpoint { child: None, .. }) | Work::Stage(..) | Work::Sweep(_) => is_due = true,
                Work::Separate(_) => is_due = true,
                Work::Purge(group, through) if self.only_trims(group, through) => is_due = true,
                _ => return false,
            }
        }
        is_due && !self.file.has_outgrown(journal)
    }

    /// Writes a batch for which the journal [should turn](Self::should_turn). Its entries go first, and later ones go to the journal
    /// during the transaction.
    fn write_turning(&mut self, batch: &mut Batch, meters: &Meters) -> Vec<Work> {
        let mut entries = Batch::of(batch.take_entries());
        self.write(&mut entries);
        self.complete(entries.queued);

        let file = self.file.clone();
        self.pace.begin(batch.bytes() + file.worthwhile_bytes());
        drop(batch.ahead.take());
        let writing = file.writing.lock();
        let Some((journal, backlog)) = self.turn(&file, batch) else {
            drop(writing);
            return self.write(batch);
        };
        let written = self.write_beside(journal, batch, meters, &|work| file.write_after_turn(journal, &backlog, work));
        self.follow_up_of(written)
    }

    /// Returns the journal, if it takes synced frames and the store has not failed.
    fn usable_journal<'a>(&self, file: &'a StoreFile) -> Option<&'a SyncedJournal> {
        if self.health.has_failed() { None } else { file.synced_journal() }
    }

    /// Turns the journal for the rest of a batch. Returns `None` if that is no longer possible, or if nothing is left to write.
    fn turn<'a>(&self, file: &'a StoreFile, rest: &Batch) -> Option<(&'a SyncedJournal, Backlog)> {
        let journal = self.usable_journal(file)?;
        // Entries that did not fit have had a transaction, which took the backlog.
        if rest.queued.is_empty() && journal.bytes_to_turn()? == 0 {
            return None;
        }
        Some((journal, journal.turn()?))
    }

    /// Writes like [`write_turning`](Self::write_turning), without a second thread. One frame follows the turn, and may be durable
    /// before the transaction.
    #[cfg(feature = "testkit")]
    async fn simulate_turn(&mut self, batch: &mut Batch, disk: &SimulatedDisk) -> Vec<Work> {
        let file = self.file.clone();
        let mut entries = Batch::of(batch.take_entries());
        self.write(&mut entries);
        disk.finish_syncs(&file.full_disk).await;
        self.complete(entries.queued);

        self.pace.begin(batch.bytes());
        let Some((journal, backlog)) = self.turn(&file, batch) else { return self.write(batch) };
        self.drain();
        let mut urgent = self.lanes.take_beside(batch);
        if !urgent.is_empty() && !file.is_added(journal.add(urgent.iter().map(|queued| &queued.work))) {
            self.lanes.put_back(std::mem::take(&mut urgent));
        }
        let work: Vec<_> = batch.queued.iter().map(|queued| &queued.work).collect();
        let follow_up = self.follow_up_of(file.write_after_turn(journal, &backlog, &work));

        disk.finish_journal_syncs().await;
        self.complete(urgent);
        follow_up
    }

    /// Writes like [`write`](Self::write). While the checkpoints from position `first` on are written, later entries go to the journal.
    fn write_long(&mut self, batch: &mut Batch, first: usize, meters: &Meters) -> Vec<Work> {
        let file = self.file.clone();
        let Some(journal) = self.usable_journal(&file) else { return self.write(batch) };
        self.pace.begin(self.bytes_of(batch));
        drop(batch.ahead.take());
        let _writing = file.writing.lock();
        // A checkpoint must not be ahead of the log in the file. This also empties the journal.
        let earlier = file.write_with_backlog(journal, batch.queued[..first].iter().map(|queued| &queued.work), true);
        let written = earlier.and_then(|follow_up| {
            debug_assert!(follow_up.is_empty(), "only bulk work has follow-up work");
            let checkpoints = batch.queued.split_off(first);
            self.complete(std::mem::take(&mut batch.queued));
            batch.queued = checkpoints;
            self.write_beside(journal, batch, meters, &|work| file.write_within_epoch(work))
        });
        self.follow_up_of(written)
    }

    /// Returns whether a batch has purges or a step of the separation, and none of its other work or of the journal's frames depends on
    /// them.
    fn is_independent_of_frames(&self, batch: &Batch) -> bool {
        let is_long = |queued: &Queued| matches!(queued.work, Work::Purge(..) | Work::Separate(_));
        batch.queued.iter().any(is_long)
            && batch.queued.iter().all(|queued| match queued.work {
                Work::Append(..) | Work::Separate(_) => true,
                Work::Purge(group, through) => self.only_trims(group, through),
                _ => false,
            })
    }

    /// Returns whether a purge ends with an entry of the file, so that it concerns no frame.
    fn only_trims(&self, group: GroupId, through: LogPosition) -> bool {
        // The journal has only later entries than the file. If the read fails, the write fails too.
        self.file.read(|read| has_entry(read, group, through)).unwrap_or(false)
    }

    /// Writes a batch that [is independent of the frames](Self::is_independent_of_frames). Its entries and later ones go to the journal meanwhile.
    fn write_independent(&mut self, batch: &mut Batch, meters: &Meters) -> Vec<Work> {
        let file = self.file.clone();
        let Some(journal) = self.usable_journal(&file) else { return self.write(batch) };
        self.lanes.put_back(batch.take_entries());

        self.pace.begin(batch.bytes());
        drop(batch.ahead.take());
        let _writing = file.writing.lock();
        let written = self.write_beside(journal, batch, meters, &|work| file.write_within_epoch(work));
        self.follow_up_of(written)
    }

    /// Passes a batch to `transact`, while the journal takes later entries. The caller holds the lock `writing`.
    fn write_beside(
        &mut self,
        journal: &SyncedJournal,
        batch: &mut Batch,
        meters: &Meters,
        transact: &Transaction<'_>,
    ) -> Result<Vec<Work>, StoreError> {
        let queued = std::mem::take(&mut batch.queued);
        let work: Vec<_> = queued.iter().map(|queued| &queued.work).collect();
        let written = beside::run(|| transact(&work), &mut |cx| self.poll_frame(cx, journal, batch, meters));
        batch.queued = queued;
        written
    }

    /// Returns the follow-up work of a write, or fails the store.
    fn follow_up_of(&self, written: Result<Vec<Work>, StoreError>) -> Vec<Work> {
        written.unwrap_or_else(|why| {
            self.health.fail(why);
            Vec::new()
        })
    }

    /// Adds the queued entries to the journal during the transaction of a batch. Returns `false` if the queued work needs a
    /// transaction itself, or if the store closes.
    fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
        journal: &SyncedJournal,
        batch: &mut Batch,
        meters: &Meters,
    ) -> Poll<bool> {
        self.drain();
        let urgent = self.lanes.take_beside(batch);
        if urgent.is_empty() {
            let Some(next) = ready!(self.queue.poll_recv(cx)) else { return Poll::Ready(false) };
            self.lanes.push(next);
            return Poll::Ready(true);
        }
        let started = Instant::now();
        if self.health.check().is_err() || !self.file.is_added(journal.add(urgent.iter().map(|queued| &queued.work))) {
            self.lanes.put_back(urgent);
            return Poll::Ready(false);
        }
        meters.synced(started.elapsed());
        self.complete(urgent);
        Poll::Ready(true)
    }

    /// Syncs the file before it is closed. If this fails, the next start reads the journal.
    fn finish(&self) {
        if !self.health.has_failed()
            && let Err(why) = self.file.finish()
        {
            tracing::warn!(
                target: "casty::storage::disk::writer",
                why = %line(&why),
                "cannot sync the store; its journal has the latest writes"
            );
        }
    }

    /// Completes a batch: adds its follow-up work and calls the callbacks.
    fn end(&mut self, batch: Batch, took: Duration, mut follow_up: Vec<Work>) {
        self.pace.end();
        self.drain();
        if self.queue.is_closed() {
            // All follow-up work is sweeps, and one can take minutes.
            follow_up.truncate(CLOSING_SWEEPS_MAX.saturating_sub(self.closing_sweeps));
            self.closing_sweeps += follow_up.len();
        }
        self.lanes.written(&batch, took, follow_up);
        self.complete(batch.queued);
    }

    fn complete(&self, written: Vec<Queued>) {
        for queued in written {
            if let Some(done) = queued.done {
                done(self.health.check());
            }
        }
    }
}
