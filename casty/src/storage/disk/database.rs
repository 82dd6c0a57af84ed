//! A file that redb has opened, and the errors of redb.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use redb::Database;

use super::StoreError;
use super::checked::{CheckedBackend, CheckedFile, PageChecks};
use super::checksum::ChangedValueError;
use super::current_rows::CurrentRows;
use super::full_disk::PatientFile;

/// A file that redb has opened.
pub(super) struct OpenDatabase {
    // Dropped before the database, which closes its file only without open reads.
    pub(super) rows: CurrentRows,
    pub(super) database: Arc<Database>,
    _closer: DatabaseCloser,
    pub(super) pages: Arc<CheckedFile>,
}

/// The last handle of a database. redb commits when it is dropped, and can panic then, especially after an earlier panic.
struct DatabaseCloser(Option<Arc<Database>>);

impl OpenDatabase {
    /// Opens a file, or creates a database in an empty one.
    pub(super) fn open(
        path: &Path,
        file: PatientFile,
        checks: PageChecks,
        cache_bytes: usize,
    ) -> Result<Self, StoreError> {
        let pages = Arc::new(guarded(path, || Ok(CheckedFile::open(file, checks)?))?);
        let mut builder = Database::builder();
        builder.set_cache_size(cache_bytes).set_check_integrity_on_open(pages.needs_whole_check());

        let opened = guarded(path, || Ok(builder.create_with_backend(CheckedBackend(pages.clone()))))?;
        let database = match opened.map_err(|why| explain(path.to_owned(), why.into())) {
            Ok(database) => Arc::new(database),
            Err(error) => {
                // redb has found a bad checksum, or a header that does not fit the file.
                if let StoreError::Corrupted { why, .. } = &error {
                    pages.report(why);
                }
                return Err(error);
            }
        };
        pages.set_opened();
        Ok(Self { rows: CurrentRows::default(), _closer: DatabaseCloser(Some(database.clone())), database, pages })
    }

    /// Works like [`guarded`], and reports damage.
    pub(super) fn guarded<T>(
        &self,
        path: &Path,
        call: impl FnOnce() -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        let result = guarded(path, || call().inspect_err(|why| self.report_changed_value(why)));
        result.map_err(|why| self.read_failure(path).unwrap_or(why))
    }

    fn report_changed_value(&self, why: &redb::Error) {
        if let redb::Error::Io(why) = why
            && why.get_ref().is_some_and(|why| why.is::<ChangedValueError>())
        {
            self.pages.report(&why.to_string());
        }
    }

    /// Returns the error of a read that has met a bad page. It is the cause of all later errors.
    pub(super) fn read_failure(&self, path: &Path) -> Option<StoreError> {
        Some(StoreError::Corrupted { why: self.pages.failure()?.to_owned(), file: path.to_owned() })
    }
}

impl Drop for DatabaseCloser {
    fn drop(&mut self) {
        // The next start then finds the file as after a crash.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(self.0.take())));
    }
}

/// Runs `call` and turns panics of redb into errors. A damaged file can cause a panic.
pub(super) fn guarded<T>(path: &Path, call: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, StoreError> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Ok(done)) => Ok(done),
        Ok(Err(why)) => Err(explain(path.to_owned(), why)),
        Err(_) => {
            Err(StoreError::Corrupted { file: path.to_owned(), why: "the storage library panicked on it".to_owned() })
        }
    }
}

fn explain(file: PathBuf, why: redb::Error) -> StoreError {
    match why {
        // The file is not a store, or its end is missing.
        redb::Error::Io(why) if matches!(why.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => {
            StoreError::Corrupted { file, why: why.to_string() }
        }
        redb::Error::Io(why) => StoreError::Io { file, why: why.into() },
        redb::Error::Corrupted(why) => StoreError::Corrupted { file, why },
        redb::Error::DatabaseAlreadyOpen => {
            // We hold the lock of the folder, so the other process ignores the lock.
            let folder = file.parent().unwrap_or(&file).to_owned();
            StoreError::Locked { folder, holder: None }
        }
        why @ (redb::Error::PreviousIo | redb::Error::DatabaseClosed) => {
            StoreError::Io { file, why: io::Error::new(io::ErrorKind::ResourceBusy, why).into() }
        }
        why @ (redb::Error::RepairAborted | redb::Error::UpgradeRequired(_)) => {
            StoreError::Corrupted { file, why: why.to_string() }
        }
        why => StoreError::Io { file, why: io::Error::other(why).into() },
    }
}
