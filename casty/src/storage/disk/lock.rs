//! A lock that gives a folder to one process.

use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;

use tokio::sync::SetOnce;

use super::StoreError;
use crate::storage::private;

const FILE: &str = "lock";

/// The lock of a folder. The operating system releases it when the process ends for any reason.
#[derive(Debug)]
pub(super) struct FolderLock {
    file: File,
    released: Arc<SetOnce<()>>,
}

impl FolderLock {
    pub(super) fn take(folder: &Path) -> Result<Self, StoreError> {
        let path = folder.join(FILE);
        let io = |why: io::Error| StoreError::Io { file: path.clone(), why: why.into() };
        let mut file = private::open_file(&path).map_err(io)?;
        check_locked(file.try_lock(), &mut file, folder)?;
        let mut write = || {
            file.set_len(0)?;
            file.rewind()?;
            writeln!(file, "{}", std::process::id())
        };
        write().map_err(io)?;
        Ok(Self { file, released: Arc::default() })
    }

    /// Locks a folder for reading, so that no node can open it. This changes nothing in the folder. Returns `None` if no node has
    /// ever used the folder.
    pub(super) fn share(folder: &Path) -> Result<Option<Self>, StoreError> {
        let path = folder.join(FILE);
        let mut file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(why) => return Err(StoreError::Io { file: path, why: why.into() }),
        };
        check_locked(file.try_lock_shared(), &mut file, folder)?;
        Ok(Some(Self { file, released: Arc::default() }))
    }

    /// Returns a value that is set when this lock is released.
    pub(super) fn released(&self) -> Arc<SetOnce<()>> {
        self.released.clone()
    }
}

impl Drop for FolderLock {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that is being started has a copy of it. If this fails, the lock ends with
        // the last copy.
        let _ = self.file.unlock();
        let _ = self.released.set(());
    }
}

fn check_locked(locked: Result<(), TryLockError>, file: &mut File, folder: &Path) -> Result<(), StoreError> {
    match locked {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => {
            let mut holder = String::new();
            // On systems that cannot read a locked file, the error has no process number.
            let _ = file.read_to_string(&mut holder);
            Err(StoreError::Locked { folder: folder.to_owned(), holder: holder.trim().parse().ok() })
        }
        Err(TryLockError::Error(why)) => Err(StoreError::Io { file: folder.join(FILE), why: why.into() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_open_file_does_not_keep_the_folder_locked() {
        let folder = tempfile::tempdir().unwrap();
        let lock = FolderLock::take(folder.path()).unwrap();
        let _copy = lock.file.try_clone().unwrap();
        drop(lock);
        FolderLock::take(folder.path()).unwrap();
    }
}
