//! The storage of a simulated node, which can be slow.
//!
//! Without disks, a node keeps its logs in memory and loses them in a crash, like a node without a `data_dir`. With disks, a
//! node has the same store as in production, on a [simulated disk](crate::storage::SimulatedDisk).

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::base::{GroupId, StableMap};
use crate::node::NodeConfig;
use crate::storage::{
    Flushed, LogBounds, LogEntry, LogPosition, LogStore, MemoryLog, MemoryState, SimulatedFolder, StateStore, Stores,
    Vote,
};

/// The storage of one process.
#[derive(Clone)]
pub(super) enum Disk {
    /// Logs in memory, which are lost with the process.
    Memory(Arc<SimDisk>),
    /// The store of production on a disk that outlives the process.
    Durable(Arc<SimulatedFolder>),
}

impl Disk {
    /// Lets a node keep its state on this disk.
    pub(super) fn attach(&self, mut config: NodeConfig) -> NodeConfig {
        match self {
            Self::Memory(disk) => config.stores(disk.clone()),
            Self::Durable(folder) => {
                config.simulated_folder = Some(folder.data_folder());
                config
            }
        }
    }

    /// Sets how long each further flush takes.
    pub(super) fn set_delay(&self, delay: Duration) {
        match self {
            Self::Memory(disk) => disk.set_delay(delay),
            Self::Durable(folder) => folder.disk().set_delay(delay),
        }
    }

    /// Makes all further writes and syncs fail. Has no effect on logs in memory.
    pub(super) fn fail(&self) {
        if let Self::Durable(folder) = self {
            folder.disk().fail();
        }
    }

    /// Whether the checks may read the disk. They must not find its damage before the node does.
    pub(super) fn is_readable(&self) -> bool {
        let Self::Durable(folder) = self else { return true };
        let is_working = folder.stores().is_some_and(|stores| stores.record().is_ok());
        is_working && !folder.disk().has_failed() && !folder.disk().lies_to_readers()
    }

    /// Returns the log of a group, if the process has opened it.
    pub(super) fn log_of(&self, group: GroupId) -> Option<Arc<dyn LogStore>> {
        match self {
            Self::Memory(disk) => disk.log_of(group).map(|log| log as Arc<dyn LogStore>),
            Self::Durable(folder) => folder.stores()?.log(group).ok(),
        }
    }
}

/// The logs of one process, in memory.
#[derive(Default)]
pub(super) struct SimDisk {
    logs: Mutex<StableMap<GroupId, Arc<SimLog>>>,
    /// How long a flush takes.
    delay: Arc<Mutex<Duration>>,
}

impl SimDisk {
    /// Sets how long each further flush takes.
    fn set_delay(&self, delay: Duration) {
        *self.delay.lock() = delay;
    }

    /// Returns the log of a group, if the node has opened one. If the node left the group and joined it again, returns the latest
    /// log.
    fn log_of(&self, group: GroupId) -> Option<Arc<SimLog>> {
        self.logs.lock().get(&group).cloned()
    }
}

impl Stores for SimDisk {
    fn log(&self, group: GroupId) -> io::Result<Arc<dyn LogStore>> {
        let new = || Arc::new(SimLog { log: MemoryLog::new(), delay: self.delay.clone(), last: Mutex::default() });
        let log = new();
        self.logs.lock().insert(group, log.clone());
        Ok(log)
    }

    fn state(&self, _group: GroupId) -> io::Result<Box<dyn StateStore>> {
        Ok(Box::new(MemoryState::default()))
    }
}

/// A log whose flushes take time. Appended entries can be read immediately, as [`LogStore`] requires.
pub(super) struct SimLog {
    log: MemoryLog,
    delay: Arc<Mutex<Duration>>,
    /// When the latest flush ends. Flushes end in the order in which they began.
    last: Mutex<Option<Instant>>,
}

impl SimLog {
    fn flush(&self, done: Flushed) {
        let (now, delay, mut last) = (Instant::now(), *self.delay.lock(), self.last.lock());
        let busy = last.filter(|last| *last > now);
        if delay.is_zero() && busy.is_none() {
            drop(last);
            return done(Ok(()));
        }
        let after = busy.map_or(now, |last| last + Duration::from_millis(1));
        let due = after.max(now + delay);
        *last = Some(due);
        tokio::spawn(async move {
            sleep_until(due).await;
            done(Ok(()));
        });
    }
}

impl LogStore for SimLog {
    fn bounds(&self) -> io::Result<LogBounds> {
        self.log.bounds()
    }

    fn append(&self, entries: Vec<LogEntry>, done: Flushed) -> io::Result<()> {
        self.log.append(entries, Box::new(|_| {}))?;
        self.flush(done);
        Ok(())
    }

    fn read(&self, range: Range<u64>, bytes_max: u64) -> io::Result<Vec<LogEntry>> {
        self.log.read(range, bytes_max)
    }

    fn truncate_after(&self, index: Option<u64>) -> io::Result<()> {
        self.log.truncate_after(index)
    }

    fn purge(&self, through: LogPosition) -> io::Result<()> {
        self.log.purge(through)
    }

    fn save_vote(&self, vote: Vote, done: Flushed) -> io::Result<()> {
        self.log.save_vote(vote, Box::new(|_| {}))?;
        self.flush(done);
        Ok(())
    }

    fn vote(&self) -> io::Result<Option<Vote>> {
        self.log.vote()
    }
}
