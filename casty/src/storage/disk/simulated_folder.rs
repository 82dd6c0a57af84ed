//! The data directory of a simulated process.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::damage::NoteFolder;
use super::file::FILE;
use super::folder::{DataFolder, FolderDisk, OUTDATED, remove_notes};
use super::{DiskStores, Identity, SimulatedDisk, StoreError, Stores};
use crate::base::NodeKey;

/// The name of a note that stands for the files that were set aside. It has the key of each incarnation on a line.
const SET_ASIDE: &str = "set-aside";

/// A simulated disk, and the store that a process has opened on it.
pub(crate) struct SimulatedFolder {
    disk: SimulatedDisk,
    identity: Identity,
    stores: Mutex<Option<Arc<DiskStores>>>,
}

impl SimulatedFolder {
    /// Returns the directory of a process that is about to start.
    ///
    /// It opens the store at once, and fails if that is impossible without any sign of damage.
    pub(crate) fn open(disk: SimulatedDisk, identity: &Identity) -> Result<Arc<Self>, StoreError> {
        let folder = Arc::new(Self { disk, identity: identity.clone(), stores: Mutex::default() });
        let data = folder.data_folder();
        if !data.is_suspect()
            && let Err(error) = data.open()
            && !data.is_suspect()
        {
            return Err(error);
        }
        Ok(folder)
    }

    /// Returns the directory as a node uses it.
    pub(crate) fn data_folder(self: &Arc<Self>) -> DataFolder {
        DataFolder { identity: self.identity.clone(), disk: self.clone() }
    }

    pub(crate) fn disk(&self) -> &SimulatedDisk {
        &self.disk
    }

    /// Returns the store, once the node has opened it.
    pub(crate) fn stores(&self) -> Option<Arc<DiskStores>> {
        self.stores.lock().clone()
    }

    fn io_error(why: io::Error) -> StoreError {
        StoreError::Io { file: "simulated".into(), why: why.into() }
    }
}

impl SimulatedDisk {
    /// Returns the keys of the incarnations whose files are set aside on this disk.
    pub(crate) fn set_aside_keys(&self) -> Vec<String> {
        let note = self.notes().read(SET_ASIDE).ok().flatten().unwrap_or_default();
        note.lines().map(str::to_owned).collect()
    }

    pub(crate) fn has_old_file(&self) -> bool {
        !self.set_aside_keys().is_empty()
    }

    /// Returns the note that says why the file is damaged or outdated.
    pub(crate) fn alarm(&self) -> Option<String> {
        self.damage_note().or_else(|| self.notes().read(OUTDATED).ok().flatten())
    }
}

impl FolderDisk for SimulatedFolder {
    fn notes(&self) -> &dyn NoteFolder {
        self.disk.notes()
    }

    fn file(&self) -> Option<PathBuf> {
        self.disk.has_file().then(|| Path::new("simulated").join(FILE))
    }

    fn open(&self, identity: &Identity) -> Result<Arc<DiskStores>, StoreError> {
        if let Some(stores) = self.stores() {
            return Ok(stores);
        }
        if !self.disk.has_file() {
            remove_notes(self.notes()).map_err(Self::io_error)?;
        }
        let stores = self.disk.open(identity)?;
        let lost = matches!(stores.record(), Ok(None)) && !self.disk.set_aside_keys().is_empty();
        let stores = Arc::new(DiskStores { lost, ..stores });
        *self.stores.lock() = Some(stores.clone());
        Ok(stores)
    }

    fn clear_if_sound(&self) -> Result<bool, StoreError> {
        self.disk.clear_if_sound()
    }

    fn has_room_for_copy(&self) -> bool {
        !self.disk.is_full()
    }

    fn set_aside(&self, replaced: NodeKey) -> Result<(), StoreError> {
        let mut keys = self.disk.set_aside_keys();
        keys.push(replaced.to_string());
        self.notes().write(SET_ASIDE, &keys.join("\n")).map_err(Self::io_error)?;
        *self.stores.lock() = None;
        self.disk.remove_files();
        Ok(())
    }

    fn delete_set_aside(&self, replaced: NodeKey) -> io::Result<bool> {
        let mut keys = self.disk.set_aside_keys();
        let before = keys.len();
        keys.retain(|key| *key != replaced.to_string());
        self.notes().write(SET_ASIDE, &keys.join("\n"))?;
        Ok(keys.len() < before)
    }
}
