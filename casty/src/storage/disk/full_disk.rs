//! Lets commits wait while the disk is full.
//!
//! After a failed write, redb has to open the file again and to check all of it. Therefore, redb does not learn that the disk is
//! full. Writes that have no space are kept in memory, and the commit waits until they are in the file. The file can be read
//! meanwhile.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, FairMutex, Mutex};
use redb::StorageBackend;

use super::read_pace::ReadPace;
use crate::base::line;

/// The interval between two attempts to write to a full disk.
pub(super) const PERIOD: Duration = Duration::from_millis(250);

/// A buffer for unsynced writes that is larger than this is freed after the sync.
const REUSED_BYTES: usize = 1 << 20;

/// A commit may leave half the size of the cache unsynced, or this much if that is more.
const UNSYNCED_BYTES_MIN: usize = 4 << 20;

/// Tells whether writes to a file wait because the disk is full.
#[derive(Debug, Default)]
pub(super) struct FullDisk {
    /// Whether writes may wait. If not, they fail: the file is being opened or closed.
    may_wait: Mutex<bool>,
    closing: Condvar,
    waits: AtomicBool,
    is_committing: AtomicBool,
}

impl FullDisk {
    /// Lets all further writes wait for space.
    pub(super) fn begin_waiting(&self) {
        *self.may_wait.lock() = true;
    }

    /// Lets waiting and further writes fail if the disk is full.
    pub(super) fn end_waiting(&self) {
        *self.may_wait.lock() = false;
        self.closing.notify_all();
    }

    /// Runs a commit, which may wait for space. redb holds locks during all other writes, so that reads would wait too.
    pub(super) fn while_committing<T>(&self, commit: impl FnOnce() -> T) -> T {
        self.is_committing.store(true, Ordering::Relaxed);
        let committed = commit();
        self.is_committing.store(false, Ordering::Relaxed);
        committed
    }

    /// Returns whether a write waits for space.
    pub(super) fn waits(&self) -> bool {
        self.waits.load(Ordering::Relaxed)
    }

    /// Sets whether a write to a simulated disk waits for space. The simulator cannot block a thread.
    #[cfg(feature = "testkit")]
    pub(super) fn set_waits(&self, waits: bool) {
        self.waits.store(waits, Ordering::Relaxed);
    }

    /// Waits until the next attempt. Returns `false` if there is none, because writes may not wait.
    fn wait(&self, why: &io::Error) -> bool {
        let mut may_wait = self.may_wait.lock();
        if *may_wait && !self.waits.swap(true, Ordering::Relaxed) {
            tracing::error!(
                target: "casty::storage::disk::full_disk",
                why = %line(why),
                "there is no room on the disk of the store; writes wait until there is"
            );
        }
        self.closing.wait_while_for(&mut may_wait, |may_wait| *may_wait, PERIOD);
        *may_wait
    }

    fn may_wait(&self) -> bool {
        *self.may_wait.lock()
    }

    fn end_wait(&self) {
        if self.waits.swap(false, Ordering::Relaxed) {
            tracing::info!(target: "casty::storage::disk::full_disk", "there is room on the disk of the store again");
        }
    }
}

/// A file whose commits wait while the disk is full.
pub(super) struct PatientFile {
    pace: Arc<ReadPace>,
    file: Box<dyn StorageBackend>,
    disk: Arc<FullDisk>,
    /// Held during each write and sync. It is fair, because a busy writer would otherwise starve a read.
    unsynced: FairMutex<Unsynced>,
    unsynced_bytes_max: usize,
    /// Whether some of these writes may not be in the file, because the disk was full.
    is_incomplete: AtomicBool,
    /// Only the file of the node waits. An unfinished copy and a replaced file fail, because their removal frees space.
    is_current: AtomicBool,
}

/// The writes since the last sync. If the disk is full, they are written again before the next one: a sync that fails may drop
/// writes, and later ones do not notice it.
#[derive(Debug, Default)]
struct Unsynced {
    /// The place of each write in the file, and its length.
    places: Vec<(u64, usize)>,
    bytes: Vec<u8>,
}

impl PatientFile {
    /// Returns a file that is not the [current](Self::set_current) one yet.
    pub(super) fn new(
        file: Box<dyn StorageBackend>,
        disk: Arc<FullDisk>,
        pace: Arc<ReadPace>,
        cache_bytes: usize,
    ) -> Self {
        Self {
            pace,
            file,
            disk,
            unsynced: FairMutex::default(),
            unsynced_bytes_max: UNSYNCED_BYTES_MIN.max(cache_bytes / 2),
            is_incomplete: false.into(),
            is_current: false.into(),
        }
    }

    /// Returns a file that no node uses, and that never waits.
    pub(super) fn plain(file: Box<dyn StorageBackend>) -> Self {
        Self::new(file, Arc::default(), Arc::default(), 0)
    }

    /// Sets whether it is the file of the node, and neither an unfinished copy nor a replaced file.
    pub(super) fn set_current(&self, is_current: bool) {
        self.is_current.store(is_current, Ordering::Release);
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Acquire)
    }

    pub(super) fn backend(&self) -> &dyn StorageBackend {
        &*self.file
    }

    /// Fills `out` with `read`, and adds all writes since the last sync. This waits for a sync that is under way.
    pub(super) fn read_with_unsynced(
        &self,
        offset: u64,
        out: &mut [u8],
        read: &dyn Fn(&mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let unsynced = self.unsynced.lock();
        read(out)?;
        unsynced.writes().for_each(|(at, data)| overlay(offset, out, at, data));
        Ok(())
    }

    /// Syncs the file. If the disk was full and this is a `commit`, all writes since the last sync are repeated first.
    fn sync(&self, commit: bool) -> io::Result<()> {
        let mut unsynced = self.unsynced.lock();
        let was_incomplete = self.is_incomplete.load(Ordering::Acquire);
        if was_incomplete && commit {
            unsynced.writes().try_for_each(|(offset, data)| self.file.write(offset, data))?;
        }
        if let Err(why) = self.file.sync_data().map_err(io::Error::from) {
            self.is_incomplete.store(true, Ordering::Release);
            if !is_full(&why) || !self.disk.may_wait() {
                // No attempt follows, and the cache now takes these writes for stored. Once they are repeated, the first sync of the
                // next process covers them, even on a system where it cannot read past the cache.
                let _ = unsynced.writes().try_for_each(|(offset, data)| self.file.write(offset, data));
            }
            return Err(why);
        }
        if commit || !was_incomplete {
            unsynced.clear();
            self.is_incomplete.store(false, Ordering::Release);
        }
        Ok(())
    }

    pub(super) fn len(&self) -> io::Result<u64> {
        Ok(self.file.len()?)
    }

    pub(super) fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.pace.read(out.len(), &mut || Ok(self.file.read(offset, out)?))?;
        if self.is_incomplete.load(Ordering::Acquire) {
            self.unsynced.lock().writes().for_each(|(at, data)| overlay(offset, out, at, data));
        }
        Ok(())
    }

    pub(super) fn set_len(&self, length: u64) -> io::Result<()> {
        if !self.is_current() {
            return Ok(self.file.set_len(length)?);
        }
        // Most file systems need no space for this. On others, reads wait too.
        while let Err(why) = self.file.set_len(length).map_err(io::Error::from) {
            if !is_full(&why) || !self.disk.wait(&why) {
                return Err(why);
            }
        }
        self.unsynced.lock().cut(length);
        Ok(())
    }

    pub(super) fn sync_data(&self) -> io::Result<()> {
        if !self.is_current() {
            return Ok(self.file.sync_data()?);
        }
        let commit = self.disk.is_committing.load(Ordering::Relaxed);
        loop {
            match self.sync(commit) {
                Err(why) if is_full(&why) && self.disk.wait(&why) => {}
                synced => {
                    if commit {
                        self.disk.end_wait();
                    }
                    return synced;
                }
            }
        }
    }

    pub(super) fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        if !self.is_current() {
            return Ok(self.file.write(offset, data)?);
        }
        self.make_room(data.len())?;

        let mut unsynced = self.unsynced.lock();
        match self.file.write(offset, data).map_err(io::Error::from) {
            Err(why) if is_full(&why) && self.disk.may_wait() => {
                self.is_incomplete.store(true, Ordering::Release);
            }
            written => written?,
        }
        unsynced.push(offset, data);
        Ok(())
    }

    /// Syncs in the middle of a large commit, so that its writes don't all stay in memory.
    fn make_room(&self, bytes: usize) -> io::Result<()> {
        let fits = self.unsynced.lock().bytes.len() + bytes <= self.unsynced_bytes_max;
        // On a full disk, only the commit may wait, and it needs all these writes.
        if fits || self.is_incomplete.load(Ordering::Acquire) {
            return Ok(());
        }

        match self.sync(false) {
            Err(why) if is_full(&why) && self.disk.may_wait() => Ok(()),
            synced => synced,
        }
    }
}

impl Unsynced {
    fn push(&mut self, offset: u64, data: &[u8]) {
        self.places.push((offset, data.len()));
        self.bytes.extend_from_slice(data);
    }

    /// Returns the writes in their order.
    fn writes(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.places.iter().scan(&*self.bytes, |rest, (offset, length)| {
            let (data, later) = rest.split_at(*length);
            *rest = later;
            Some((*offset, data))
        })
    }

    /// Forgets what was written after this length, because the file was cut there.
    fn cut(&mut self, length: u64) {
        if self.places.iter().any(|(offset, bytes)| offset + *bytes as u64 > length) {
            let mut kept = Self::default();
            for (offset, data) in self.writes().filter(|(offset, _)| *offset < length) {
                let left = data.len().min((length - offset) as usize);
                kept.push(offset, &data[..left]);
            }
            *self = kept;
        }
    }

    fn clear(&mut self) {
        self.places.clear();
        self.bytes.clear();
        self.bytes.shrink_to(REUSED_BYTES);
    }
}

/// Copies the part of a write that lies in `out`, which begins at `offset` of the file.
fn overlay(offset: u64, out: &mut [u8], at: u64, data: &[u8]) {
    let (start, end) = (offset.max(at), (offset + out.len() as u64).min(at + data.len() as u64));
    if start < end {
        let range = |from: u64| (start - from) as usize..(end - from) as usize;
        out[range(offset)].copy_from_slice(&data[range(at)]);
    }
}

/// Returns whether the cause of an error is a full disk.
fn is_full(why: &io::Error) -> bool {
    matches!(why.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use redb::BackendError;
    use redb::backends::InMemoryBackend;

    use super::*;

    const PAGE_BYTES: usize = 1 << 20;
    const PAGES: usize = 12;

    /// A file that loses all its content if a sync finds the disk full.
    #[derive(Debug)]
    struct DelayedAllocation {
        content: InMemoryBackend,
        is_full: Arc<AtomicBool>,
    }

    impl StorageBackend for DelayedAllocation {
        fn len(&self) -> Result<u64, BackendError> {
            self.content.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            self.content.read(offset, out)
        }

        fn set_len(&self, length: u64) -> Result<(), BackendError> {
            self.content.set_len(length)
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            if self.is_full.load(Ordering::Relaxed) {
                self.content.write(0, &vec![0; PAGES * PAGE_BYTES])?;
                return Err(io::Error::from(ErrorKind::StorageFull).into());
            }
            Ok(())
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            self.content.write(offset, data)
        }
    }

    /// Returns a file in the middle of a large commit.
    fn with_pages(is_full: Arc<AtomicBool>) -> PatientFile {
        let file = PatientFile::plain(Box::new(DelayedAllocation { content: InMemoryBackend::new(), is_full }));
        file.set_current(true);
        file.disk.begin_waiting();
        file.set_len((PAGES * PAGE_BYTES) as u64).unwrap();

        for page in 0..PAGES {
            file.write((page * PAGE_BYTES) as u64, &vec![7; PAGE_BYTES]).unwrap();
        }
        file
    }

    #[test]
    fn a_large_commit_keeps_only_its_last_writes_in_memory() {
        let file = with_pages(Arc::default());
        assert!(file.unsynced.lock().bytes.capacity() <= UNSYNCED_BYTES_MIN);
    }

    #[test]
    fn a_commit_repeats_the_writes_that_an_early_sync_has_lost_on_a_full_disk() {
        let is_full = Arc::new(AtomicBool::new(true));
        let file = with_pages(is_full.clone());

        is_full.store(false, Ordering::Relaxed);
        file.disk.while_committing(|| file.sync_data()).unwrap();
        let mut stored = vec![0; PAGES * PAGE_BYTES];
        file.backend().read(0, &mut stored).unwrap();
        assert!(stored.iter().all(|byte| *byte == 7));
    }
}
