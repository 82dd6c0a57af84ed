//! A disk for one node, which a test can fill or make read-only.

use std::ffi::CString;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use rustix::mount::{MountFlags, UnmountFlags, mount, mount_remount, unmount};

use super::HarnessError;

/// The file that fills the disk.
const BALLAST: &str = "ballast";

/// The data that is written at once to fill a disk. It is one page, and the size of a disk is a multiple of the page size.
const BLOCK: [u8; 4096] = [0; 4096];

/// A small file system in memory (tmpfs) for one node. It is unmounted when this value is dropped.
///
/// Mount it before a process that uses it starts in a namespace. Otherwise that process does not see it.
#[derive(Debug)]
pub struct Disk {
    path: PathBuf,
}

impl Disk {
    /// Creates a folder, and mounts a disk of `bytes` bytes there.
    pub fn mount(path: PathBuf, bytes: u64) -> Result<Self, HarnessError> {
        let failed = |action, source| HarnessError::File { action, path: path.clone(), source };
        fs::create_dir_all(&path).map_err(|source| failed("make", source))?;
        let options = CString::new(format!("size={bytes},mode=0700")).map_err(|wrong| failed("mount", wrong.into()))?;
        mount("tmpfs", &path, "tmpfs", MountFlags::NODEV | MountFlags::NOSUID, Some(options.as_c_str()))
            .map_err(|source| failed("mount", source.into()))?;
        Ok(Self { path })
    }

    /// Returns the folder at which the disk is mounted.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fills the disk.
    pub fn fill(&self) -> Result<(), HarnessError> {
        let failed = |source| HarnessError::File { action: "fill", path: self.path.clone(), source };
        let mut ballast = fs::File::options().create(true).append(true).open(self.ballast()).map_err(failed)?;
        loop {
            match ballast.write_all(&BLOCK) {
                Ok(()) => {}
                Err(full) if full.kind() == ErrorKind::StorageFull => return Ok(()),
                Err(source) => return Err(failed(source)),
            }
        }
    }

    /// Frees the space that [`fill`](Self::fill) has used.
    pub fn free(&self) -> Result<(), HarnessError> {
        // A process that another thread is starting may still hold the file open, and then removing it frees nothing.
        let emptied = fs::File::options().write(true).truncate(true).open(self.ballast());
        match emptied.and_then(|_| fs::remove_file(self.ballast())) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(HarnessError::File { action: "free", path: self.path.clone(), source })
            }
            _ => Ok(()),
        }
    }

    /// Makes the disk read-only or writable. This fails while a process has a file open for writing.
    pub fn set_read_only(&self, read_only: bool) -> Result<(), HarnessError> {
        let flags = if read_only { MountFlags::RDONLY } else { MountFlags::empty() };
        let failed = |source: rustix::io::Errno| HarnessError::File {
            action: "remount",
            path: self.path.clone(),
            source: source.into(),
        };
        mount_remount(&self.path, flags | MountFlags::NODEV | MountFlags::NOSUID, c"").map_err(failed)
    }

    fn ballast(&self) -> PathBuf {
        self.path.join(BALLAST)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A process may still use the disk. It is detached now, and freed when that process ends.
        let _ = unmount(&self.path, UnmountFlags::DETACH);
    }
}
