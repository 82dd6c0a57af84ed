//! The file of a node.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::{FairMutex, Mutex, RwLock};
use redb::backends::FileBackend;
use redb::{Builder, Database, ReadTransaction, ReadableDatabase, StorageBackend};

use super::checked::PageChecks;
use super::commits::Journal;
use super::damage::KnownDamage;
use super::database::{OpenDatabase, guarded};
use super::delayed_sync::DelayedSync;
use super::device::FileDevice;
use super::frames::JOURNAL;
use super::free_space::{FreeSpace, Space};
use super::full_disk::{FullDisk, PatientFile};
use super::lazy_journal::LazyJournal;
use super::lock::FolderLock;
use super::offline::BACKUP;
use super::point_in_time::Moments;
use super::read_only::{OpenReadOnly, ReadOnlyFile};
use super::read_pace::ReadPace;
use super::redb_format::SIGNATURE;
use super::rows::RowsView;
use super::settings::COPY_CACHE_BYTES;
use super::tables::{self, FORMAT_WITH_LEVEL, Owner};
use super::unsynced::{self, GIVEN_UP, LastRun, Marker};
use super::{ClusterFile, DiskSettings, Fsync, Identity, StoreError};
use crate::base::line;
use crate::storage::private::{self, sync_folder};

pub(super) const FILE: &str = "casty.redb";

/// The name of the file while it is created or [rewritten](super::rewrite).
pub(super) const UNFINISHED: &str = "casty.redb.new";

/// The open file.
pub(super) struct StoreFile {
    path: PathBuf,
    // Dropped before the lock, so that the folder is released after the file is closed.
    database: RwLock<Arc<OpenDatabase>>,
    pub(super) cache_bytes: usize,
    /// Held while the file or its journal is written. It is fair, because a busy writer would otherwise starve a rewrite.
    pub(super) writing: FairMutex<()>,
    /// Held during a whole rewrite.
    pub(super) rewriting: Mutex<()>,
    pub(super) full_disk: Arc<FullDisk>,
    pub(super) read_pace: Arc<ReadPace>,
    /// `None` for a simulated disk.
    free_space: Option<FreeSpace>,
    moments: Moments,
    pub(super) journal: Journal,
    pub(super) journal_errors: AtomicU64,
    pub(super) damage: Arc<KnownDamage>,
    pub(super) lock: Option<FolderLock>,
}

impl StoreFile {
    /// Opens the file of a node, or creates it. `newest` is the newest level that the program can read.
    pub(super) fn open(
        folder: &Path,
        identity: &Identity,
        settings: &DiskSettings,
        newest: u16,
    ) -> Result<Self, StoreError> {
        let path = folder.join(FILE);
        let io = |why: io::Error| StoreError::Io { file: folder.to_owned(), why: why.into() };
        private::create_folder(folder).map_err(io)?;
        let lock = FolderLock::take(folder)?;
        let last_run = LastRun::of(folder).map_err(io)?;
        if last_run == LastRun::Unsynced {
            unsynced::sync_file(folder).map_err(io)?;
        }
        if last_run == LastRun::Broken
            && let Some(set_aside) = unsynced::set_aside(folder).map_err(io)?
        {
            let file = set_aside.display();
            tracing::warn!(
                target: "casty::storage::disk::file",
                file = %line(&file),
                "the file was set aside: the machine stopped before it was synced"
            );
        }
        if !path.exists() {
            // A journal without its file is useless, and the new file would seem to be behind it.
            unsynced::remove_marker(folder).map_err(io)?;
            create(folder)?;
        } else if private::is_open_to_others(&path).map_err(io)? {
            let (file, command) = (path.display(), format!("chmod -R go-rwx {folder:?}"));
            tracing::warn!(
                target: "casty::storage::disk::file",
                file = %line(&file),
                command = %line(&command),
                "other users of this machine can read the data of this node"
            );
        }
        let file = OpenOptions::new().read(true).write(true).open(&path).map_err(io)?;
        let damage = Arc::new(KnownDamage::in_folder(Box::new(folder.to_owned())));
        // redb would take it for a new file, but a new file gets its name only when it is complete.
        if file.metadata().map_err(io)?.len() == 0 {
            return Err(damage.error(&path, "it is empty".to_owned()));
        }

        let checks = PageChecks::of_node(damage, FileDevice::of(&path));
        let mut store = Self::open_on(path, identity, settings, Some(lock), checks, FileBackend::new(file))?;
        // Check this before anything is written. This release could mistake data of a later release for leftovers and remove it.
        if let Some((level, release)) = store.read(tables::read_level)?.filter(|(level, _)| *level > newest) {
            return Err(StoreError::Later { folder: folder.to_owned(), level, release });
        }
        super::rewrite::remove_copy(folder).map_err(io)?;
        let syncs_frames = settings.fsync == Fsync::EveryCommit;
        if let Some(leftovers) = store.leftovers(last_run, || unsynced::read_journal(folder))? {
            // Without a marker, an earlier release would write lazy frames in the same epoch.
            store.resume(&leftovers, syncs_frames && last_run.has_left_a_journal())?;
        }
        if !syncs_frames && last_run == LastRun::Closed {
            // After a loss of power, a journal that was left without its marker would suggest that the file is still closed.
            unsynced::remove_marker(folder).map_err(io)?;
        }
        match settings.fsync {
            Fsync::EveryCommit => {
                let has_journal = store.sync_every_write(Box::new(folder.to_owned()))?;
                if !has_journal && last_run != LastRun::Closed {
                    unsynced::remove_marker(folder).map_err(io)?;
                }
            }
            Fsync::Interval(period) => store.begin_lazy_journal(folder, Some(period))?,
            Fsync::Never => store.begin_lazy_journal(folder, None)?,
        }
        Ok(store)
    }

    /// From now on, writes the work of most transactions only to a journal, which is synced after this period.
    fn begin_lazy_journal(&mut self, folder: &Path, period: Option<Duration>) -> Result<(), StoreError> {
        let io = |why: io::Error| StoreError::Io { file: folder.to_owned(), why: why.into() };
        let (epoch, file) = (self.read(tables::read_epoch)?, private::open_file(&folder.join(JOURNAL)).map_err(io)?);
        // From now on, the file may lack writes.
        let marker = Marker::create(folder).map_err(io)?;
        let delayed = period.map(|period| DelayedSync::start(file.try_clone()?, period)).transpose().map_err(io)?;
        let file = FileBackend::new(file);
        self.journal = Journal::Lazy(LazyJournal::new(Box::new(file), epoch.number, delayed, Some(marker)));
        Ok(())
    }

    /// Opens a file of any name through a custom storage backend.
    pub(super) fn open_on(
        path: PathBuf,
        identity: &Identity,
        settings: &DiskSettings,
        lock: Option<FolderLock>,
        checks: PageChecks,
        backend: impl StorageBackend,
    ) -> Result<Self, StoreError> {
        let full_disk = Arc::<FullDisk>::default();
        let read_pace = Arc::new(ReadPace::of(identity.node.as_str()));
        let damage = checks.damage.clone();
        let file = PatientFile::new(Box::new(backend), full_disk.clone(), read_pace.clone(), settings.cache_bytes);
        file.set_current(true);
        let database = OpenDatabase::open(&path, file, checks, settings.cache_bytes)?;
        damage.forget_verdict();

        let free_space = lock.as_ref().and(path.parent()).map(|folder| FreeSpace::in_folder(folder.to_owned()));
        let moments = Moments::default();
        let store = Self {
            path,
            database: RwLock::new(Arc::new(database)),
            cache_bytes: settings.cache_bytes,
            writing: FairMutex::default(),
            rewriting: Mutex::default(),
            full_disk,
            read_pace,
            free_space,
            moments,
            journal: Journal::None,
            journal_errors: AtomicU64::new(0),
            damage,
            lock,
        };
        match store.read(tables::read_owner)? {
            Owner::OtherFormat(stored) => {
                return Err(StoreError::Format { file: store.path, stored, known: FORMAT_WITH_LEVEL });
            }
            Owner::Node(owner) if owner == *identity || !store.is_unused()? => identity.check(&owner, &store.path)?,
            // A node with a mistake in its name finds no cluster, and must be able to start once the name is right.
            Owner::Node(_) | Owner::None => store.guarded(|database| {
                let write = database.begin_write()?;
                tables::create(&write, identity)?;
                Ok(write.commit()?)
            })?,
        }
        Ok(store)
    }

    /// Returns whether a node has run on this file, and has no data of a cluster in it or in a journal.
    fn is_unused(&self) -> Result<bool, StoreError> {
        let last_run = self.path.parent().and_then(|folder| LastRun::of(folder).ok());
        if last_run != Some(LastRun::Closed) {
            return Ok(false);
        }
        self.read(|read| {
            let is_empty = tables::read_groups(read)?.is_empty() && tables::read_level(read)?.is_none();
            Ok(is_empty && tables::read_record(read)?.is_some())
        })
    }

    /// Works like [`salvage_with`](Self::salvage_with), through the cache of the operating system.
    #[cfg(any(test, feature = "testkit"))]
    pub(super) fn salvage(path: PathBuf, lock: Option<FolderLock>) -> Result<(Self, Identity), StoreError> {
        Self::salvage_with(path, lock, ReadOnlyFile::open)
    }

    /// Opens the file of any node without changing it. This checks the whole file, because it may be damaged anywhere.
    pub(super) fn salvage_with(
        path: PathBuf,
        lock: Option<FolderLock>,
        open: OpenReadOnly,
    ) -> Result<(Self, Identity), StoreError> {
        let is_redb = has_signature(&path).map_err(|why| StoreError::Io { file: path.clone(), why: why.into() })?;
        if !is_redb && has_own_name(&path) {
            return Err(StoreError::Corrupted { file: path, why: "it has no valid header".to_owned() });
        }
        if !is_redb {
            return Err(StoreError::Foreign { file: path });
        }

        let file = guarded(&path, || open(&path))?;
        Self::salvage_on(path, file, lock)
    }

    /// Opens a file like [`salvage_with`](Self::salvage_with). redb verifies every page, and rebuilds its list of free pages.
    pub(super) fn salvage_on(
        path: PathBuf,
        file: ReadOnlyFile,
        lock: Option<FolderLock>,
    ) -> Result<(Self, Identity), StoreError> {
        let cache_bytes = COPY_CACHE_BYTES;
        let checks = PageChecks { checks_whole_file: true, ..PageChecks::default() };
        let database = OpenDatabase::open(&path, PatientFile::plain(Box::new(file)), checks, cache_bytes)?;
        let store = Self {
            path,
            database: RwLock::new(Arc::new(database)),
            cache_bytes,
            writing: FairMutex::default(),
            rewriting: Mutex::default(),
            full_disk: Arc::default(),
            read_pace: Arc::default(),
            free_space: None,
            moments: Moments::default(),
            journal: Journal::None,
            journal_errors: AtomicU64::new(0),
            damage: Arc::default(),
            lock,
        };

        let is_empty = store.read(|read| Ok(read.list_tables()?.next().is_none()))?;
        match store.read(tables::read_owner)? {
            Owner::Node(identity) => Ok((store, identity)),
            Owner::OtherFormat(stored) => {
                Err(StoreError::Format { file: store.path, stored, known: FORMAT_WITH_LEVEL })
            }
            Owner::None if !is_empty => Err(StoreError::Foreign { file: store.path }),
            Owner::None => Err(StoreError::Corrupted { file: store.path, why: "it has no data".to_owned() }),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the point-in-time reads of the file that are under way.
    pub(super) fn moments(&self) -> &Moments {
        &self.moments
    }

    /// Returns the present database.
    pub(super) fn database(&self) -> Arc<OpenDatabase> {
        self.database.read().clone()
    }

    /// Continues with a copy that has the same content. Reads that have begun keep the old file.
    pub(super) fn set_database(&self, copy: OpenDatabase) {
        *self.database.write() = Arc::new(copy);
    }

    /// Returns how much space there is for further writes.
    pub(super) fn space(&self) -> Space {
        match &self.free_space {
            _ if self.full_disk.waits() => Space::Full,
            Some(free) => free.left(),
            None => Space::Enough,
        }
    }

    /// Lets further writes wait while the disk is full. Until then, they fail.
    pub(super) fn begin_waiting(&self) {
        self.full_disk.begin_waiting();
    }

    /// Lets writes fail that wait for space, and all later ones, so that the file can be closed.
    pub(super) fn end_waiting(&self) {
        self.full_disk.end_waiting();
    }

    /// Returns the size of the file.
    pub(super) fn bytes(&self) -> Option<u64> {
        std::fs::metadata(&self.path).ok().map(|file| file.len())
    }

    /// Returns the used and the free space on the disk.
    pub(super) fn disk_bytes(&self) -> Option<(u64, u64)> {
        self.free_space.as_ref()?.bytes()
    }

    /// Reads durable data.
    pub(super) fn read<T>(
        &self,
        read: impl FnOnce(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        self.guarded(|database| read(&database.begin_read()?))
    }

    /// Reads durable rows.
    pub(super) fn read_rows<T>(&self, read: impl FnOnce(&RowsView) -> Result<T, redb::Error>) -> Result<T, StoreError> {
        let open = self.database();
        open.guarded(&self.path, || read(&*open.rows.view(&open.database)?))
    }

    /// Reads the file as of one point in time: `begin` and `read` see the same data. Nothing is written while `begin` runs.
    pub(super) fn read_moment<M, T>(
        &self,
        begin: impl FnOnce(&ReadTransaction) -> Result<M, redb::Error>,
        read: impl FnOnce(&ReadTransaction, M) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        let writes = self.moments.lock_writes();
        self.read(|transaction| {
            let context = begin(transaction)?;
            drop(writes);
            read(transaction, context)
        })
    }

    /// Passes the open database to `call`, and turns panics of redb into errors.
    pub(super) fn guarded<T>(&self, call: impl FnOnce(&Database) -> Result<T, redb::Error>) -> Result<T, StoreError> {
        let open = self.database();
        open.guarded(&self.path, || call(&open.database))
    }

    /// Returns the error of a read that has met a bad page. No call can succeed after it.
    pub(super) fn read_failure(&self) -> Option<StoreError> {
        self.database().read_failure(&self.path)
    }
}

/// Returns whether casty gives this name to its files.
fn has_own_name(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    [FILE, BACKUP, ClusterFile::NAME].contains(&name) || name.starts_with(GIVEN_UP)
}

/// Returns whether a file begins with the signature of redb.
fn has_signature(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    File::open(path)?.take(SIGNATURE.len() as u64).read_to_end(&mut start)?;
    Ok(start == SIGNATURE)
}

/// Returns the settings for a file that is read or written once.
pub(super) fn builder() -> Builder {
    let mut builder = Database::builder();
    builder.set_cache_size(COPY_CACHE_BYTES);
    builder
}

/// Creates an empty file in a folder. It gets its name when it is complete, because each start would take a part of one for damage.
fn create(folder: &Path) -> Result<(), StoreError> {
    let io = |why: io::Error| StoreError::Io { file: folder.to_owned(), why: why.into() };
    super::folder::remove_notes(&folder.to_owned()).map_err(io)?;
    let unfinished = folder.join(UNFINISHED);
    let file = private::open_file(&unfinished).map_err(io)?;
    file.set_len(0).map_err(io)?;
    guarded(&unfinished, || Ok(builder().create_with_backend(FileBackend::new(file))?))?;
    std::fs::rename(&unfinished, folder.join(FILE)).and_then(|()| sync_folder(folder)).map_err(io)
}
