//! Tells a later start whether the file of a node may lack writes.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use super::file::FILE;
use super::frames::JOURNAL;
use crate::base::line;
use crate::storage::private::{self, sync_folder};

/// The name of a marker that exists while the file of a node may lack writes. It holds the boot ID of the machine that makes them.
pub(super) const MARK: &str = "unsynced";

/// The name of a marker that is being written.
const NEW_MARK: &str = "unsynced.new";

/// Precedes the boot ID if the unsynced writes are in the journal. The file itself is then whole. Releases without a journal take the
/// whole text for another boot ID, and do not use the file.
const JOURNALED: &str = "journal ";

/// The name under which an unusable file is set aside, followed by a number.
pub(super) const GIVEN_UP: &str = "casty.redb.given-up";

/// How the last process that wrote a folder has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastRun {
    /// The file is synced.
    Closed,
    /// The operating system has all writes. The latest are in the journal.
    Killed,
    /// The machine has stopped since, so the end of a lazy journal may be missing.
    Stopped,
    /// A release without a journal was killed. The operating system has all writes.
    Unsynced,
    /// A release without a journal has written the file, and the machine has stopped since. Any part of the file may be missing.
    Broken,
}

impl LastRun {
    /// Finds out how the last process has ended.
    pub(super) fn of(folder: &Path) -> io::Result<Self> {
        let has_journal = folder.join(JOURNAL).exists();
        let marked = match fs::read(folder.join(MARK)) {
            Ok(marked) => String::from_utf8_lossy(&marked).into_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::Closed),
            Err(error) if has_journal && error.kind() != io::ErrorKind::PermissionDenied => return Ok(Self::Stopped),
            Err(error) => return Err(error),
        };
        // Without boot IDs, each end of a process counts as one of the machine.
        let is_running = |marked: &str| boot_id().is_some_and(|boot| boot == marked);
        Ok(match marked.strip_prefix(JOURNALED) {
            Some(boot) if is_running(boot) && has_journal => Self::Killed,
            Some(_) => Self::Stopped,
            None if is_running(&marked) => Self::Unsynced,
            // A release without a journal has left none, so the marker is damaged.
            None if has_journal => Self::Stopped,
            None => Self::Broken,
        })
    }

    /// Returns whether the latest writes may be only in the journal.
    pub(super) fn has_left_a_journal(self) -> bool {
        matches!(self, Self::Killed | Self::Stopped)
    }
}

/// The marker in the folder of an open file with a journal. If the file was [synced](Self::set_synced), the journal and the marker are
/// removed after the file is closed.
#[derive(Debug)]
pub(super) struct Marker {
    folder: PathBuf,
    synced: AtomicBool,
}

impl Marker {
    pub(super) fn create(folder: &Path) -> io::Result<Self> {
        let new = folder.join(NEW_MARK);
        let mut marker = private::open_file(&new)?;
        marker.set_len(0)?;
        write!(marker, "{JOURNALED}{}", boot_id().unwrap_or_default())?;
        marker.sync_all()?;
        fs::rename(new, folder.join(MARK))?;
        sync_folder(folder)?;
        Ok(Self { folder: folder.to_owned(), synced: AtomicBool::new(false) })
    }

    /// Records that the file needs no journal.
    pub(super) fn set_synced(&self) {
        self.synced.store(true, Ordering::Relaxed);
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        if self.synced.load(Ordering::Relaxed)
            && let Err(error) = remove_marker(&self.folder)
        {
            let folder = self.folder.display();
            tracing::warn!(
                target: "casty::storage::disk::unsynced",
                folder = %line(&folder),
                error = %line(&error),
                "cannot remove the journal of the store; the next start reads it again"
            );
        }
    }
}

/// Returns the contents of the journal in a folder.
pub(super) fn read_journal(folder: &Path) -> io::Result<Vec<u8>> {
    match fs::read(folder.join(JOURNAL)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        journal => journal,
    }
}

/// Removes the marker and the journal of a folder whose file is synced.
pub(super) fn remove_marker(folder: &Path) -> io::Result<()> {
    for name in [MARK, JOURNAL] {
        match fs::remove_file(folder.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => sync_folder(folder)?,
        }
    }
    Ok(())
}

/// Syncs the file of a folder, if it exists.
pub(super) fn sync_file(folder: &Path) -> io::Result<()> {
    match OpenOptions::new().write(true).open(folder.join(FILE)) {
        Ok(file) => file.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Renames the file of a folder, if it exists, and returns its new name.
pub(super) fn set_aside(folder: &Path) -> io::Result<Option<PathBuf>> {
    let file = folder.join(FILE);
    if !file.exists() {
        return Ok(None);
    }
    let to = (1_u32..).map(|number| folder.join(format!("{GIVEN_UP}-{number}"))).find(|to| !to.exists());
    let to = to.ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(&file, &to)?;
    sync_folder(folder)?;
    Ok(Some(to))
}

/// Returns whether a file was ever set aside in this folder.
pub(super) fn has_set_aside_file(folder: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(folder)? {
        if entry?.file_name().to_string_lossy().starts_with(GIVEN_UP) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the ID of the machine's current boot, if the operating system has one.
fn boot_id() -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(boot.trim().to_owned())
}
