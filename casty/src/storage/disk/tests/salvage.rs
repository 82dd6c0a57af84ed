//! Tests of inspecting the files of nodes that do not run.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use redb::{Database, TableDefinition};

#[cfg(unix)]
use super::super::file::FILE;
use super::{GROUP, open};
use crate::storage::suite::{durable, entries};
use crate::storage::{OfflineFile, StoreError, Stores};

/// Returns the contents of all files, and the times of their last changes.
fn content(folder: &Path) -> BTreeMap<PathBuf, (Vec<u8>, std::time::SystemTime)> {
    let files = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    files.map(|path| (path.clone(), (fs::read(&path).unwrap(), path.metadata().unwrap().modified().unwrap()))).collect()
}

#[test]
fn a_file_that_was_not_closed_properly_can_be_read_and_is_not_changed() {
    let (folder, copied) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let stores = open(folder.path());
    durable(|done| stores.log(GROUP).unwrap().append(entries(1, 0..300), done)).unwrap();
    for file in fs::read_dir(folder.path()).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), copied.path().join(file.file_name())).unwrap();
    }
    let before = content(copied.path());
    let salvage = OfflineFile::open(copied.path()).unwrap();
    assert_eq!(salvage.group(GROUP).unwrap().log.entries, entries(1, 0..300));
    drop(salvage);
    assert!(content(copied.path()) == before, "something was changed");
    assert!(matches!(OfflineFile::open(folder.path()), Err(StoreError::Locked { .. })));
}

#[test]
fn opening_a_file_of_another_program_fails_with_a_specific_error() {
    let folder = tempfile::tempdir().unwrap();
    let (text, database) = (folder.path().join("notes.txt"), folder.path().join("other.redb"));
    fs::write(&text, "notes").unwrap();
    let other = Database::create(&database).unwrap();
    let write = other.begin_write().unwrap();
    drop(write.open_table(TableDefinition::<u32, u32>::new("numbers")).unwrap());
    write.commit().unwrap();
    drop(other);
    for file in [text, database] {
        let refused = OfflineFile::open(&file).err().unwrap();
        assert!(matches!(refused, StoreError::Foreign { .. }), "{refused}");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn only_the_owner_can_read_the_files_of_a_node() {
    use std::os::unix::fs::PermissionsExt;

    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let above = tempfile::tempdir().unwrap();
    let folder = above.path().join("data/node-1");
    let stores = open(&folder);
    stores.back_up(above.path().join("backup")).await.unwrap();
    for folder in [above.path().join("data"), folder.clone(), above.path().join("backup")] {
        assert_eq!(mode(&folder), 0o700, "{folder:?}");
        let files = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
        files.for_each(|file| assert_eq!(mode(&file), 0o600, "{file:?}"));
    }
    drop(stores);
    fs::set_permissions(folder.join(FILE), PermissionsExt::from_mode(0o640)).unwrap();
    drop(open(&folder));
    assert_eq!(mode(&folder.join(FILE)), 0o640, "existing files keep their permissions");
}
