//! Counts the bytes that are written to the logs, and can delay their syncs.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use casty::GroupId;
use casty::storage::{
    Flushed, LogBounds, LogEntry, LogPosition, LogStore, MemoryLog, MemoryStores, Payload, StateStore, Stores, Vote,
};
use futures_util::FutureExt;

/// Stores in memory that count the bytes of all commands in the logs of data groups.
#[derive(Clone, Default)]
pub(crate) struct Counted {
    logged: Arc<AtomicUsize>,
    sync_time: Arc<OnceLock<Duration>>,
}

impl Counted {
    /// Returns the number of bytes so far.
    pub(crate) fn bytes(&self) -> usize {
        self.logged.load(Ordering::Relaxed)
    }

    /// Lets each append to these logs take this time from now on, like that of a slow disk.
    pub(crate) fn slow_down(&self, sync_time: Duration) {
        self.sync_time.set(sync_time).unwrap();
    }
}

struct CountedLog {
    log: MemoryLog,
    stores: Counted,
}

impl Stores for Counted {
    fn log(&self, group: GroupId) -> io::Result<Arc<dyn LogStore>> {
        match group {
            GroupId::META => MemoryStores.log(group),
            _ => Ok(Arc::new(CountedLog { log: MemoryLog::new(), stores: self.clone() })),
        }
    }

    fn state(&self, group: GroupId) -> io::Result<Box<dyn StateStore>> {
        MemoryStores.state(group)
    }
}

impl LogStore for CountedLog {
    fn bounds(&self) -> io::Result<LogBounds> {
        self.log.bounds()
    }

    fn append(&self, entries: Vec<LogEntry>, done: Flushed) -> io::Result<()> {
        let bytes = |entry: &LogEntry| match &entry.payload {
            Payload::Command(bytes) => bytes.len(),
            Payload::Blank | Payload::Membership(_) => 0,
        };
        self.stores.logged.fetch_add(entries.iter().map(bytes).sum(), Ordering::Relaxed);
        let Some(&sync_time) = self.stores.sync_time.get() else { return self.log.append(entries, done) };
        let sync = tokio::time::sleep(sync_time);
        self.log.append(entries, Box::new(|result| drop(tokio::spawn(sync.map(|()| done(result))))))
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
        self.log.save_vote(vote, done)
    }

    fn vote(&self) -> io::Result<Option<Vote>> {
        self.log.vote()
    }
}
