//! Replaces the file of a running node by a copy. The free pages of a file have deleted values, and its inner pages have deleted keys.
//!
//! The rows are copied while the node writes, and those that change meanwhile are copied again. Writes wait only for the last step, which
//! empties the journal, copies the other tables, and renames the copy. At that moment both files have the same content, and need no
//! frame of the journal. So after a crash, the node can start with whichever has the name.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use bytes::Bytes;
use redb::backends::FileBackend;
use redb::{Database, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata, StorageBackend};

use super::checked::PageChecks;
use super::commits::make_recoverable;
use super::database::{OpenDatabase, guarded};
use super::device::FileDevice;
use super::file::{StoreFile, UNFINISHED};
use super::full_disk::PatientFile;
use super::rows::{self, AddressedRow, Generation, ROWS, RowAddress};
use super::unsynced::{self, GIVEN_UP};
use super::writer::Writer;
use super::{StoreError, copies, tables};
use crate::storage::private;

/// The size of the rows that one transaction copies.
const BYTES_AT_ONCE: usize = if cfg!(test) { 16 << 10 } else { 2 << 20 };

/// A copy is abandoned if less space than this is free, so that it does not take the reserve of the node.
const SPARED_BYTES: u64 = 64 << 20;

/// How long a rewrite waits until rows without an owner are removed.
const SWEEP_WAIT_MAX: Duration = Duration::from_secs(300);

/// How often a rewrite looks whether it can continue.
const PERIOD: Duration = Duration::from_millis(20);

/// A point between two steps of a rewrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Waiting,
    Copying,
    /// Writes wait at this point, and at the next one.
    JournalEmptied,
    Complete,
    Replaced,
}

/// Ends a rewrite by returning an error.
pub(super) type Check<'a> = &'a mut dyn FnMut(Stage) -> io::Result<()>;

/// Rewrites the file. Afterwards the folder has nothing that earlier work has removed. This blocks.
pub(super) fn rewrite(writer: &Writer, check: Check<'_>) -> io::Result<()> {
    rewrite_on(writer, FileBackend::new, check)
}

/// Rewrites the file, and writes the copy through a custom storage backend.
pub(super) fn rewrite_on<B: StorageBackend>(
    writer: &Writer,
    backend: impl FnOnce(fs::File) -> B,
    check: Check<'_>,
) -> io::Result<()> {
    let file = writer.file()?;
    let busy = || io::Error::other("its file is being rewritten already; try again later");
    let _alone = file.rewriting.try_lock().ok_or_else(busy)?;
    let folder = file.path().parent().ok_or(io::ErrorKind::NotFound)?;
    check_folder(&file, folder)?;
    check_space(&file)?;
    writer.wait()?;
    wait_for_sweeps(writer, &file, check)?;

    let rewrite = Rewrite::begin(writer, &file, folder);
    let copy = rewrite.open_copy(backend(rewrite.create_file()?))?;
    rewrite.copy_rows(&copy.database, check)?;
    let old = rewrite.replace_file(copy, check)?;
    drop(rewrite);
    // The blocks of the old file are free when its last reader has ended. Closing it takes long, so this thread does that.
    loop {
        check(Stage::Replaced)?;
        if Arc::strong_count(&old) == 1 {
            return Ok(());
        }
        thread::sleep(PERIOD);
    }
}

/// Removes the copy that a rewrite has left in a folder.
pub(super) fn remove_copy(folder: &Path) -> io::Result<()> {
    match fs::remove_file(folder.join(UNFINISHED)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Fails if deleted data would stay in a file that a rewrite does not replace.
fn check_folder(file: &StoreFile, folder: &Path) -> io::Result<()> {
    if unsynced::has_set_aside_file(folder)? {
        let files = folder.join(GIVEN_UP);
        return Err(io::Error::other(format!("the files {}-* have earlier data; delete them", files.display())));
    }
    if file.path().is_symlink() {
        return Err(io::Error::other(format!("{} is a link; link its folder instead", file.path().display())));
    }
    Ok(())
}

fn check_space(file: &StoreFile) -> io::Result<()> {
    if file.full_disk.waits() || file.disk_bytes().is_some_and(|(_, free)| free < SPARED_BYTES) {
        let why = "its disk has no room for a copy of its data; free some space";
        return Err(io::Error::new(io::ErrorKind::StorageFull, why));
    }
    Ok(())
}

/// Waits until the rows are gone that have no owner now. They are earlier copies of rows, which a delete does not reach.
fn wait_for_sweeps(writer: &Writer, file: &StoreFile, check: Check<'_>) -> io::Result<()> {
    let deadline = Instant::now() + SWEEP_WAIT_MAX;
    let mut awaited = writer.read(unswept)?;
    // Deletes do reach the copies of a separation, which waits for the rewrite.
    awaited.retain(|generation| !file.moments().separation.is_copy(*generation));
    while !awaited.is_empty() {
        if Instant::now() >= deadline {
            return Err(io::Error::other("a backup or a new replica still uses earlier rows; try again later"));
        }
        check(Stage::Waiting)?;
        thread::sleep(PERIOD);
        let left = writer.read(unswept)?;
        awaited.retain(|generation| left.contains(generation));
    }
    Ok(())
}

/// Returns the generations that have rows without an owner.
fn unswept(read: &ReadTransaction) -> Result<Vec<Generation>, redb::Error> {
    let places = tables::snapshot_places(read)?;
    let node = read.open_table(tables::NODE)?;
    let mut unswept = Vec::new();
    for generation in rows::generations(&read.open_table(ROWS)?, rows::ALL)? {
        let is_owned = places.iter().any(|(_, place)| place.generation == generation);
        if !is_owned || node.get(&*tables::sweep_key(generation))?.is_some() {
            unswept.push(generation);
        }
    }
    Ok(unswept)
}

/// A rewrite that is under way. Dropping it removes an unfinished copy.
struct Rewrite<'a> {
    writer: &'a Writer,
    file: &'a StoreFile,
    folder: &'a Path,
    /// The path of the copy.
    path: PathBuf,
}

impl<'a> Rewrite<'a> {
    fn begin(writer: &'a Writer, file: &'a StoreFile, folder: &'a Path) -> Self {
        Self { writer, file, folder, path: folder.join(UNFINISHED) }
    }

    fn create_file(&self) -> io::Result<fs::File> {
        remove_copy(self.folder)?;
        let created = private::open_file(&self.path)?;
        created.set_permissions(fs::metadata(self.file.path())?.permissions())?;
        Ok(created)
    }

    fn open_copy(&self, backend: impl StorageBackend) -> io::Result<OpenDatabase> {
        let file = PatientFile::new(
            Box::new(backend),
            self.file.full_disk.clone(),
            self.file.read_pace.clone(),
            self.file.cache_bytes,
        );
        let checks = PageChecks {
            damage: self.file.damage.clone(),
            device: FileDevice::of(&self.path),
            ..PageChecks::default()
        };
        Ok(OpenDatabase::open(&self.path, file, checks, self.file.cache_bytes)?)
    }

    /// Takes a lock of the writer. Fails if the writer waits for space meanwhile, because the copy may have taken that space.
    fn lock<T>(&self, attempt: impl Fn(Duration) -> Option<T>) -> io::Result<T> {
        loop {
            check_space(self.file)?;
            if let Some(locked) = attempt(PERIOD) {
                return Ok(locked);
            }
        }
    }

    /// Copies all rows. Each read is short, because the file reuses no page while a read is open.
    fn copy_rows(&self, copy: &Database, check: Check<'_>) -> io::Result<()> {
        let mut after = None;
        loop {
            // This comes first, because changes are noted only after its first call.
            self.copy_changes(copy)?;
            let mut rows = self.writer.read(|read| rows::of_all_groups(read, after.as_ref(), BYTES_AT_ONCE))?;
            self.write(copy, &rows)?;
            check(Stage::Copying)?;
            let bytes: usize = rows.iter().map(rows::size_of_row).sum();
            // The table may grow all the time. Rows behind its present end are copied as changes.
            if bytes < BYTES_AT_ONCE {
                return Ok(());
            }
            after = rows.pop().map(|(last, _)| last);
        }
    }

    /// Copies the rows that have changed since the last call.
    fn copy_changes(&self, copy: &Database) -> io::Result<()> {
        let mut changed = self.lock(|wait| self.file.moments().take_changes(wait))?;
        while !changed.is_empty() {
            let rows = self.writer.read(|read| read_first(read, &changed))?;
            self.write(copy, &rows)?;
            for (address, _) in &rows {
                changed.remove(address);
            }
        }
        Ok(())
    }

    fn write(&self, copy: &Database, rows: &[AddressedRow]) -> io::Result<()> {
        check_space(self.file)?;
        Ok(guarded(&self.path, || {
            let write = copy.begin_write()?;
            let mut table = write.open_table(ROWS)?;
            for ((generation, key), value) in rows {
                rows::change(&mut table, *generation, key, value.as_deref())?;
            }
            drop(table);
            Ok(write.commit()?)
        })?)
    }

    /// Completes the copy while writes wait, and makes it the file of the node. Returns the old file.
    fn replace_file(&self, copy: OpenDatabase, check: Check<'_>) -> io::Result<Arc<OpenDatabase>> {
        let _writing = self.lock(|wait| self.file.writing.try_lock_for(wait))?;
        // A store that has failed or is closed must not be written again.
        self.writer.file()?;
        self.file.outdate_journal().map_err(|why| self.writer.fail(why))?;
        self.file.wipe_journal()?;
        check(Stage::JournalEmptied)?;
        self.copy_changes(&copy.database)?;
        let old = self.file.database();
        let completed = guarded(&self.path, || complete(&old.database.begin_read()?, &copy.database));
        self.writer.check_pages(self.file)?;
        completed?;
        check(Stage::Complete)?;

        fs::rename(&self.path, self.file.path())?;
        old.pages.file.set_current(false);
        copy.pages.file.set_current(true);
        self.file.set_database(copy);
        if let Err(why) = private::sync_folder(self.folder) {
            // A loss of power could bring the old file back, so no further write may be acknowledged.
            return Err(self.writer.fail(StoreError::Io { file: self.folder.to_owned(), why: why.into() }));
        }
        Ok(old)
    }
}

impl Drop for Rewrite<'_> {
    fn drop(&mut self) {
        self.file.moments().ignore_changes();
        // If this fails, the next start or the next rewrite removes the copy.
        let _ = remove_copy(self.folder);
    }
}

/// Reads as many of these rows as one transaction copies.
fn read_first(read: &ReadTransaction, addresses: &BTreeSet<RowAddress>) -> Result<Vec<AddressedRow>, redb::Error> {
    let view = read.open_table(ROWS)?;
    let mut rows = Vec::new();
    let mut bytes = 0;
    for (generation, key) in addresses {
        let value = rows::get(&view, *generation, key)?;
        bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        rows.push(((*generation, key.clone()), value));
        if bytes >= BYTES_AT_ONCE {
            break;
        }
    }
    Ok(rows)
}

/// Adds the other tables to a copy that has all rows.
fn complete(read: &ReadTransaction, copy: &Database) -> Result<(), redb::Error> {
    copies::all_but_rows(read, copy)?;
    let mut write = copy.begin_write()?;
    if write.open_table(ROWS)?.len()? != read.open_table(ROWS)?.len()? {
        return Err(io::Error::other("it has another number of rows than the file").into());
    }
    // This also keeps redb from returning to a transaction in which the copy was incomplete.
    make_recoverable(&mut write);
    Ok(write.commit()?)
}
