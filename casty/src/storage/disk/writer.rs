//! The thread that writes the file.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use redb::ReadTransaction;
use tokio::sync::SetOnce;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::damage::KnownDamage;
use super::file::StoreFile;
use super::free_space::Space;
use super::lanes::{Batch, Lanes};
use super::lock::FolderLock;
use super::memory::Memory;
use super::meters::Meters;
use super::pace::Pace;
use super::read_ahead::ReadAhead;
use super::rows::{Generation, GenerationNumbers, RowsView};
use super::scrub::{Scrub, ScrubThread};
use super::separation::MovedRows;
use super::separation_planner::SeparationPlanner;
#[cfg(feature = "testkit")]
use super::simulated::SimulatedDisk;
use super::slow_disk::SlowDisk;
use super::synced_journal::{Backlog, SyncedJournal};
use super::tables::has_entry;
use super::work::{Checkpoint, Queued, Work};
use super::writer_load::WriterLoad;
use super::{StoreError, beside};
use crate::base::{GroupId, line};
use crate::storage::{DiskTrouble, DiskVitals, Flushed, LogPosition, MemoryBudget, SeparationState};

/// Collects the work of all groups and writes it in shared transactions, each with one fsync. A transaction takes only some of
/// the rows that wait, because there can be many.
///
/// The queue has no bound of its own: the groups keep their work in the queue within the memory budget.
///
/// After a failed write, the contents of the disk are unknown. So nothing more is written, and all queued and later work fails.
/// The same happens after a failed read, and when damage is found.
pub(super) struct Writer {
    pub(super) memory: Arc<Memory>,
    pub(super) damage: Arc<KnownDamage>,
    health: Arc<Health>,
    /// `None` after the store was closed.
    open: RwLock<Option<Open>>,
    thread: Mutex<Option<JoinHandle<()>>>,
    scrub: Mutex<Option<ScrubThread>>,
    pub(super) numbers: Arc<GenerationNumbers>,
    pub(super) moved: Arc<MovedRows>,
    meters: Arc<Meters>,
    pace: Arc<Pace>,
    pub(super) load: WriterLoad,
    /// Whether the log has said that the disk has trouble.
    has_warned: AtomicBool,
    /// Set when the folder is free. `None` for a file without a folder.
    released: Option<Arc<SetOnce<()>>>,
}

/// The state of the file.
#[derive(Default)]
struct Health {
    /// The first error of a write or read, or the first damage that was found.
    failed: SetOnce<StoreError>,
}

/// The interval in which a failed call looks for the error that caused its own.
const CAUSE_PERIOD: Duration = Duration::from_millis(1);

/// How often a separation that waits looks whether it can continue.
const SEPARATION_WAIT: Duration = Duration::from_millis(200);

/// The time between two steps of a simulated separation.
#[cfg(feature = "testkit")]
const SIMULATED_STEP_PERIOD: Duration = Duration::from_millis(20);

/// A store that closes continues its sweeps for this many steps. The next start does the rest.
const CLOSING_SWEEPS_MAX: usize = 64;

struct Open {
    file: Arc<StoreFile>,
    queue: UnboundedSender<Queued>,
    /// The thread of the writer. It has to be unparked after new work was queued.
    thread: Option<Thread>,
}

impl Writer {
    /// Starts the thread. `newest` is the highest generation number in the file.
    pub(super) fn start(file: StoreFile, newest: u32, meters: Meters, budget: MemoryBudget) -> Result<Self, io::Error> {
        let (writer, mut work) = Self::new(file, newest, meters, budget, Instant::now);
        // Only the file of a node has a lock. Other files live for minutes.
        let is_of_node = work.file.lock.is_some();
        work.planner = is_of_node.then(|| SeparationPlanner::new(&work.file, writer.numbers.clone(), None));
        let (meters, mut disk) = (writer.meters.clone(), SlowDisk::default());
        let run = move || {
            while let Some(mut batch) = work.wait() {
                let started = Instant::now();
                let follow_up = match batch.long_checkpoints() {
                    _ if work.should_turn(&batch) => work.write_turning(&mut batch, &meters),
                    Some(first) => work.write_long(&mut batch, first, &meters),
                    None if work.is_independent_of_frames(&batch) => work.write_independent(&mut batch, &meters),
                    None => work.write(&mut batch),
                };
                let took = started.elapsed();
                meters.synced(took);
                disk.synced(work.file.path(), batch.bytes(), took);
                work.end(batch, took, follow_up);
            }
            work.finish();
        };
        let thread = thread::Builder::new().name("casty-store".to_owned()).spawn(run)?;
        writer.open.write().iter_mut().for_each(|open| open.thread = Some(thread.thread().clone()));
        *writer.thread.lock() = Some(thread);

        let file = writer.file()?;
        if is_of_node {
            *writer.scrub.lock() = Some(ScrubThread::start(writer.new_scrub(&file))?);
        }
        Ok(writer)
    }

    /// Starts the writer as a task on the caller's runtime, because the simulator allows no other thread. A sync takes as long as
    /// `disk` says.
    #[cfg(feature = "testkit")]
    pub(super) fn simulate(file: StoreFile, newest: u32, disk: SimulatedDisk) -> Self {
        let full_disk = file.full_disk.clone();
        // Simulations write little, and should read entries from the file too.
        let budget = MemoryBudget { logs: 16 << 10, ..MemoryBudget::default() };
        let (writer, mut work) =
            Self::new(file, newest, Meters::new(""), budget, || tokio::time::Instant::now().into_std());
        if let Some(period) = disk.scrub_period() {
            tokio::spawn(writer.new_scrub(&work.file).simulate(period));
        }
        work.planner = Some(SeparationPlanner::new(&work.file, writer.numbers.clone(), disk.separation_step_bytes()));
        tokio::spawn(async move {
            let mut step_at = tokio::time::Instant::now();
            loop {
                work.drain();
                if tokio::time::Instant::now() >= step_at {
                    work.separate();
                    step_at = tokio::time::Instant::now() + SIMULATED_STEP_PERIOD;
                }
                let Some(mut batch) = work.lanes.take() else {
                    let next = if work.is_separating() {
                        let Ok(next) = tokio::time::timeout_at(step_at, work.queue.recv()).await else { continue };
                        next
                    } else {
                        work.queue.recv().await
                    };
                    let Some(next) = next else { return work.finish() };
                    work.lanes.push(next);
                    continue;
                };
                let follow_up = if work.should_turn(&batch) {
                    work.simulate_turn(&mut batch, &disk).await
                } else {
                    work.write(&mut batch)
                };
                disk.finish_syncs(&full_disk).await;
                // The real duration is not part of the simulation, so nothing may depend on it.
                work.end(batch, Duration::ZERO, follow_up);
            }
        });
        writer
    }

    fn new(
        file: StoreFile,
        newest: u32,
        meters: Meters,
        budget: MemoryBudget,
        now: fn() -> Instant,
    ) -> (Self, WriterLoop) {
        file.begin_waiting();
        let released = file.lock.as_ref().map(FolderLock::released);
        let (file, health, (sender, queue)) = (Arc::new(file), Arc::<Health>::default(), unbounded_channel());
        let pace = Arc::new(Pace::new(now));
        let memory = Arc::new(Memory::new(budget));
        let work = WriterLoop {
            memory: memory.clone(),
            file: file.clone(),
            health: health.clone(),
            pace: pace.clone(),
            queue,
            lanes: Lanes::default(),
            planner: None,
            closing_sweeps: 0,
        };
        let writer = Self {
            memory,
            damage: file.damage.clone(),
            moved: file.moments().separation.moved.clone(),
            health,
            open: RwLock::new(Some(Open { file, queue: sender, thread: None })),
            thread: Mutex::default(),
            scrub: Mutex::default(),
            numbers: Arc::new(GenerationNumbers::after(newest)),
            meters: Arc::new(meters),
            pace,
            load: WriterLoad::default(),
            has_warned: AtomicBool::new(false),
            released,
        };
        (writer, work)
    }

    /// Returns a scrub that ends when the store fails or is closed.
    pub(super) fn new_scrub(&self, file: &Arc<StoreFile>) -> Scrub {
        let health = self.health.clone();
        Scrub::new(file, self.meters.clone(), Box::new(move || health.failed.initialized()))
    }

    /// Waits until the scrubs in the background have ended.
    pub(super) fn stop_scrubs(&self) {
        let scrub = self.scrub.lock().take();
        if let Some(scrub) = scrub {
            scrub.stop();
        }
    }

    /// Returns the file, to read durable data.
    pub(super) fn file(&self) -> io::Result<Arc<StoreFile>> {
        self.check()?;
        Ok(self.open.read().as_ref().ok_or_else(closed)?.file.clone())
    }

    /// Reads durable data.
    pub(super) fn read<T>(&self, read: impl Fn(&ReadTransaction) -> Result<T, redb::Error>) -> io::Result<T> {
        self.read_file(|file| file.read(&read))
    }

    /// Reads like [`read`](Self::read), but only rows.
    pub(super) fn read_rows<T>(&self, read: impl Fn(&RowsView) -> Result<T, redb::Error>) -> io::Result<T> {
        self.read_file(|file| file.read_rows(&read))
    }

    /// Reads like [`read`](Self::read), with any method of the file.
    pub(super) fn read_file<T>(&self, read: impl Fn(&StoreFile) -> Result<T, StoreError>) -> io::Result<T> {
        loop {
            match read(&*self.file()?) {
                Err(why) if why.has_earlier_cause() && self.has_thread() => thread::sleep(CAUSE_PERIOD),
                read => return self.check_read(read),
            }
        }
    }

    /// Returns the result of a read. If the file is damaged or unreadable, the store fails.
    pub(super) fn check_read<T>(&self, read: Result<T, StoreError>) -> io::Result<T> {
        match &read {
            Err(why) if !why.has_earlier_cause() => self.health.fail(why.clone()),
            _ => {}
        }
        Ok(read?)
    }

    /// Fails the store if a read has met a bad page. A copy calls this, because its other errors may be those of its target.
    pub(super) fn check_pages(&self, file: &StoreFile) -> io::Result<()> {
        file.read_failure().map_or(Ok(()), |why| Err(self.fail(why)))
    }

    /// Lets the store fail, because a write of another thread has failed.
    pub(super) fn fail(&self, why: StoreError) -> io::Error {
        self.health.fail(why.clone());
        why.into()
    }

    /// Returns a new generation.
    pub(super) fn new_generation(&self, group: GroupId) -> Generation {
        self.numbers.next(group)
    }

    /// Returns an error if a write or read has failed, or if damage was found.
    pub(super) fn check(&self) -> io::Result<()> {
        self.health.check()
    }

    /// Waits until the store fails, and returns the reason.
    pub(super) fn failure(&self) -> impl Future<Output = io::Error> + Send + 'static {
        let health = self.health.clone();
        async move { health.failed.wait().await.clone().into() }
    }

    /// Returns how much space there is for further writes.
    pub(super) fn space(&self) -> Space {
        self.open.read().as_ref().map_or(Space::Enough, |open| open.file.space())
    }

    /// Updates the metrics of the disk, and logs when trouble begins or ends.
    pub(super) fn measure(&self) {
        self.load.sample();
        let trouble = self.trouble();
        let Some(open) = &*self.open.read() else { return };
        self.meters.set_space(open.file.bytes(), open.file.disk_bytes().map(|(_, free)| free));
        self.meters.set_memory(&self.memory);
        self.meters.set_journal_errors(open.file.journal_errors.load(Ordering::Relaxed));
        self.meters.set_unchecked_pages(self.damage.unknown_pages());
        self.meters.set_separating(open.file.moments().separation.state() != SeparationState::Finished);
        let file = open.file.path().display();
        match (self.has_warned.swap(trouble.is_some(), Ordering::Relaxed), trouble) {
            (false, Some(_)) => {
                tracing::warn!(
                    target: "casty::storage::disk::writer",
                    file = %line(&file),
                    "the disk hangs or is very slow; other nodes take over the groups of this one"
                );
            }
            (true, None) => tracing::info!(
                target: "casty::storage::disk::writer",
                file = %line(&file),
                "the disk works again"
            ),
            _ => {}
        }
    }

    /// Returns why the disk makes no progress, unless it waits for space.
    pub(super) fn trouble(&self) -> Option<DiskTrouble> {
        let trouble = self.pace.trouble()?;
        if self.space() == Space::Enough { Some(trouble) } else { None }
    }

    /// Returns whether a write should test the disk. The last space is for entries and votes.
    pub(super) fn needs_probe(&self) -> bool {
        self.pace.needs_probe() && self.space() == Space::Enough
    }

    pub(super) fn vitals(&self) -> DiskVitals {
        let space = self.open.read().as_ref().and_then(|open| open.file.disk_bytes());
        let space = space.map(|(used, free)| (used, used.saturating_add(free)));
        // A disk that hangs or is full holds up checkpoints at any load.
        let is_busy = self.load.is_busy() && self.pace.trouble().is_none() && self.space() == Space::Enough;
        let separation = self.open.read().as_ref().map(|open| open.file.moments().separation.state());
        DiskVitals {
            space,
            sync_times: self.meters.sync_times.counts(),
            is_busy,
            separation: separation.unwrap_or_default(),
        }
    }

    /// Returns an error if large work that can wait must not be queued, because it would take the space that entries and votes
    /// need.
    pub(super) fn check_space(&self) -> io::Result<()> {
        self.check()?;
        let full = || io::Error::new(io::ErrorKind::StorageFull, "there is no room on the disk of the store");
        if self.space() < Space::Enough { Err(full()) } else { Ok(()) }
    }

    /// Queues work. `done` is called when this work and all earlier work of the same [lane](super::work::Lane) are on the disk.
    pub(super) fn queue(&self, work: Work, done: Option<Flushed>) -> io::Result<()> {
        self.check()?;
        let open = self.open.read();
        let open = open.as_ref().ok_or_else(closed)?;
        open.queue.send(Queued { work, done }).map_err(|_| closed())?;
        open.thread.iter().for_each(Thread::unpark);
        Ok(())
    }

    /// Blocks the thread until all work that was queued before is on the disk.
    pub(super) fn wait(&self) -> io::Result<()> {
        if !self.has_thread() {
            return Err(io::Error::new(io::ErrorKind::WouldBlock, "the store is being written; try again"));
        }
        let (sender, receiver) = std::sync::mpsc::channel();
        self.queue(Work::Barrier, Some(Box::new(move |result| drop(sender.send(result)))))?;
        receiver.recv().map_err(io::Error::other)?
    }

    /// Returns whether another thread writes the file, so that [`close`](Self::close) blocks until that thread has ended.
    pub(super) fn has_thread(&self) -> bool {
        self.thread.lock().is_some()
    }

    /// Waits until the folder is free. After [`close`](Self::close), reads and backups that have begun still use the file.
    pub(super) fn released(&self) -> impl Future<Output = ()> + Send + 'static {
        let released = self.released.clone();
        async move {
            if let Some(released) = released {
                released.wait().await;
            }
        }
    }

    /// Writes all queued work and closes the file. If the disk is full, the rest of the work fails.
    pub(super) fn close(&self) {
        let open = self.open.write().take();
        open.iter().for_each(|open| open.file.end_waiting());
        self.stop_scrubs();

        let thread = open.and_then(|open| open.thread);
        thread.iter().for_each(Thread::unpark);
        let thread = self.thread.lock().take();
        // A callback may drop the last handle of the store, and the writer's thread cannot wait for itself.
        if let Some(thread) = thread.filter(|thread| thread.thread().id() != thread::current().id())
            && !beside::is_helper()
        {
            // The thread does not panic: panics of redb are caught, and callbacks do not panic.
            let _ = thread.join();
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close();
    }
}

/// Writes work in a transaction, and returns the follow-up work.
type Transaction<'a> = dyn Fn(&[&Work]) -> Result<Vec<Work>, StoreError> + 'a;

/// The loop of the writer. It ends when no work can be queued any more, and the file is closed then.
struct WriterLoop {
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
            if let Some(batch) = self.lanes.take() {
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
            && self.health.failed.get().is_none()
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
        if batch.queued.is_empty() || self.health.failed.get().is_some() {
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

    /// Turns the journal for the rest of a batch. Returns `None` if that is no longer possible, or if nothing is left to write.
    fn turn<'a>(&self, file: &'a StoreFile, rest: &Batch) -> Option<(&'a SyncedJournal, Backlog)> {
        let journal = file.synced_journal().filter(|_| self.health.failed.get().is_none())?;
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
        let (Some(journal), None) = (file.synced_journal(), self.health.failed.get()) else { return self.write(batch) };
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
        let (Some(journal), None) = (file.synced_journal(), self.health.failed.get()) else { return self.write(batch) };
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
        if self.health.failed.get().is_none()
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
        self.lanes.set_rows_bytes(self.file.rows_bytes());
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

impl Health {
    fn check(&self) -> io::Result<()> {
        self.failed.get().map_or(Ok(()), |why| Err(why.clone().into()))
    }

    fn fail(&self, why: StoreError) {
        // Only the first error is kept: later ones have the same cause.
        if self.failed.set(why.clone()).is_ok() {
            tracing::error!(
                target: "casty::storage::disk::writer",
                why = %line(&why),
                "the store has failed; nothing is acknowledged any more"
            );
        }
    }
}

fn closed() -> io::Error {
    io::Error::other("the store is closed")
}
