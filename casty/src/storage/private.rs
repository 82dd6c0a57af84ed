//! Folders and files that only their owner can use, regardless of the umask.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::Path;

/// Creates a folder and its parents, so that they survive a loss of power. Existing folders keep their permissions.
pub(crate) fn create_folder(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let parent = folder.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.map(create_folder).transpose()?;
    let builder = &mut fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(builder, 0o700);
    match builder.create(folder) {
        Ok(()) => restrict(folder, 0o700)?,
        Err(_) if folder.is_dir() => {}
        Err(error) => return Err(error),
    }
    match sync_folder(parent.unwrap_or(Path::new("."))) {
        // A folder that may be written but not read cannot be synced.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced,
    }
}

/// Makes the names in a folder durable, if the operating system supports this.
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(folder)?.sync_all() } else { Ok(()) }
}

/// Opens a file for reading and writing, and creates it if it does not exist. An existing file keeps its permissions.
pub(crate) fn open_file(path: &Path) -> io::Result<File> {
    create_file(path)?.map_or_else(|| OpenOptions::new().read(true).write(true).open(path), Ok)
}

/// Creates a file for reading and writing. Returns `None` if it exists, and does not open it then.
pub(crate) fn create_file(path: &Path) -> io::Result<Option<File>> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    match options.read(true).write(true).create_new(true).open(path) {
        Ok(file) => restrict(path, 0o600).map(|()| Some(file)),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns whether other users of the machine can read a file.
#[cfg(unix)]
pub(crate) fn is_open_to_others(file: &Path) -> io::Result<bool> {
    use std::os::unix::fs::PermissionsExt;

    let mode = |path: &Path| fs::metadata(path).map(|metadata| metadata.permissions().mode());
    let folder = file.parent().map(mode).transpose()?;
    Ok(mode(file)? & 0o044 != 0 && folder.is_none_or(|folder| folder & 0o011 != 0))
}

#[cfg(not(unix))]
pub(crate) fn is_open_to_others(_: &Path) -> io::Result<bool> {
    Ok(false)
}

/// Sets the permissions that a strict umask may have reduced.
#[cfg(unix)]
fn restrict(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode))
}

#[cfg(not(unix))]
fn restrict(_: &Path, _: u32) -> io::Result<()> {
    Ok(())
}
