//! An archive in a folder, which all nodes share.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;

use super::ArchiveError;
use super::name::{Head, Kind, Name, Place};
use super::objects::{Call, Store};
use super::seal::OBJECT_BYTES_MAX;
use super::threads::Threads;
use crate::base::line;
use crate::storage::{private, used_and_free};

/// An archive leaves this much of its disk free, or a tenth of a small one. Nodes may have their data there.
const FREE_BYTES: u64 = 1 << 30;

/// Follows the name of an object while it is written.
const UNFINISHED: &str = ".unfinished-";

/// An unfinished file of this age is the remains of a crash.
const ABANDONED_AGE: Duration = Duration::from_secs(3_600);

pub(super) struct Folder {
    root: PathBuf,
    threads: Threads,
}

impl Folder {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root, threads: Threads::new() }
    }

    fn run<T: Send + 'static>(&self, call: impl FnOnce(&Path) -> io::Result<T> + Send + 'static) -> Call<'_, T> {
        let folder = self.root.clone();
        let call = move || {
            if matches!(fs::exists(&folder), Ok(false)) {
                return Err(ArchiveError::NoFolder { folder });
            }
            call(&folder).map_err(|source| match source.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => ArchiveError::NoRoom { folder },
                _ => ArchiveError::Folder { folder, source },
            })
        };
        self.threads.run(call).map(|result| result.map_err(ArchiveError::unavailable)?).boxed()
    }
}

impl Store for Folder {
    fn put(&self, path: String, object: Bytes) -> Call<'_, ()> {
        self.run(move |root| {
            if used_and_free(root).is_some_and(|(used, free)| free < FREE_BYTES.min((used + free) / 10)) {
                return Err(ErrorKind::StorageFull.into());
            }
            // An earlier call for the same object may still run.
            let unfinished = root.join(format!("{path}{UNFINISHED}{:08x}", rand::random::<u32>()));
            let written = write(&unfinished, &root.join(path), &object);
            if written.is_err() {
                // Otherwise a later listing removes it.
                let _ = fs::remove_file(unfinished);
            }
            written
        })
    }

    fn get(&self, path: String) -> Call<'_, Option<Bytes>> {
        self.run(move |root| {
            let Some(file) = if_found(File::open(root.join(&path))).map_err(naming(&path))? else { return Ok(None) };
            let mut object = Vec::new();
            file.take(OBJECT_BYTES_MAX as u64).read_to_end(&mut object).map_err(naming(&path))?;
            Ok(Some(object.into()))
        })
    }

    fn list(&self, folder: String, _: Option<String>) -> Call<'_, Vec<String>> {
        self.run(move |root| {
            let mut paths = Vec::new();
            list(root, &folder, &mut paths)?;
            let unfinished: Vec<_> = paths.extract_if(.., |path| path.contains(UNFINISHED)).collect();
            for path in unfinished.iter().filter(|path| is_abandoned(root, path, &paths)) {
                // A reader may lack the permission.
                let _ = fs::remove_file(root.join(path));
            }
            Ok(paths)
        })
    }

    fn delete(&self, path: String) -> Call<'_, ()> {
        self.run(move |root| if_found(fs::remove_file(root.join(path))).map(drop))
    }
}

fn write(unfinished: &Path, path: &Path, object: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    private::create_folder(folder)?;
    let mut file = private::open_file(unfinished)?;
    file.write_all(object)?;
    file.sync_all()?;
    fs::rename(unfinished, path)?;
    private::sync_folder(folder)
}

fn list(root: &Path, folder: &str, paths: &mut Vec<String>) -> io::Result<()> {
    let Some(entries) = if_found(fs::read_dir(root.join(folder))).map_err(naming(folder))? else { return Ok(()) };
    for entry in entries {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        let path = if folder.is_empty() { name } else { format!("{folder}/{name}") };
        if path.matches('/').count() < 3 {
            // Other folders, such as `lost+found`, may not be readable.
            if !path.contains(['+', '.']) && entry.path().is_dir() {
                list(root, &path, paths)?;
            }
        } else {
            paths.push(path);
        }
    }
    Ok(())
}

/// Returns whether an unfinished file is old, or its predecessors were dropped. It may have data that was erased with them.
fn is_abandoned(root: &Path, path: &str, objects: &[String]) -> bool {
    let Some((place, name)) = path.split_once(UNFINISHED).and_then(|(object, _)| Place::parse(object)) else {
        return false;
    };
    let age = fs::metadata(root.join(path)).and_then(|it| it.modified()).ok().and_then(|time| time.elapsed().ok());
    // A gap has no data, and can be the first object.
    let is_gap = matches!(name, Name::Head(Head { kind: Kind::Gap, .. }));
    let mut others = objects.iter().filter_map(|path| Place::parse(path)).filter(|(other, _)| *other == place);
    age > Some(ABANDONED_AGE) || !is_gap && others.all(|(_, other)| other.id().number > name.id().number)
}

/// Adds a path below the root to an error.
fn naming(path: &str) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("./{}: {error}", line(&path)))
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
