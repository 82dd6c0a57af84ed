//! The file that one attempt writes.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::ClusterBackupError;
use crate::node::core::Core;
use crate::storage::{ClusterFile, Identity, check_backup_room, private};

/// The data file, which is only used on blocking threads. Dropping this removes an unfinished file in the background.
pub(super) struct Output<'a> {
    core: &'a Core,
    folder: &'a Path,
    /// `None` after the file was finished or removed.
    file: Arc<Mutex<Option<ClusterFile>>>,
}

impl<'a> Output<'a> {
    pub(super) async fn create(core: &'a Core, folder: &'a Path) -> Result<Self, ClusterBackupError> {
        let output = Self { core, folder, file: Arc::default() };
        let path = folder.to_owned();
        let identity = Identity { node: core.id().clone(), cluster: core.system().name().to_owned() };
        let create = move |file: &mut Option<ClusterFile>| {
            private::create_folder(&path)?;
            check_backup_room(&path, 0)?;
            *file = ClusterFile::create(&path, &identity)?;
            Ok(file.is_some())
        };
        let is_created = output.with(create).await?;
        is_created.then_some(output).ok_or_else(|| ClusterBackupError::Occupied { folder: folder.to_owned() })
    }

    /// Adds this many bytes of state, if the disk has room for them.
    pub(super) async fn write(
        &self,
        bytes: usize,
        write: impl FnOnce(&ClusterFile) -> io::Result<()> + Send + 'static,
    ) -> Result<(), ClusterBackupError> {
        let folder = self.folder.to_owned();
        self.with(move |file| {
            // The pages of the file may be half empty.
            check_backup_room(&folder, 2 * bytes as u64)?;
            write(file.as_ref().ok_or_else(closed)?)
        })
        .await
    }

    /// Passes the file to `finish`, after the writes that are running.
    pub(super) async fn close<T: Send + 'static>(
        &self,
        finish: impl FnOnce(ClusterFile) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ClusterBackupError> {
        self.with(|file| finish(file.take().ok_or_else(closed)?)).await
    }

    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Option<ClusterFile>) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ClusterBackupError> {
        let file = self.file.clone();
        let done = self.core.on_disk(move || work(&mut file.lock())).await;
        done.map_err(|source| ClusterBackupError::Write { folder: self.folder.to_owned(), source })
    }
}

impl Drop for Output<'_> {
    fn drop(&mut self) {
        // Removing a large file takes long.
        if Handle::try_current().is_ok() {
            let file = std::mem::take(&mut self.file);
            drop(self.core.on_disk(move || Ok(file.lock().take().is_some())));
        }
    }
}

fn closed() -> io::Error {
    io::Error::other("the file is closed")
}
