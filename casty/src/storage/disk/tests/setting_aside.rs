//! The files that a repair sets aside.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::identity;
use crate::base::{Level, NodeKey};
use crate::storage::{
    DataFolder, DiskSettings, FolderMember, Identity, MemoryBudget, OfflineFile, StoreError, Stores, SupersededBy,
    durably,
};

const OLD: NodeKey = NodeKey(7);

fn folder_of(path: &Path, identity: Identity) -> DataFolder {
    DataFolder::at(path.to_owned(), identity, DiskSettings::default(), MemoryBudget::default(), Level::NEWEST)
}

async fn store_record(folder: &DataFolder, record: &'static str) {
    let stores = folder.open().unwrap();
    durably(|done| stores.save_record(Bytes::from(record), done)).await.unwrap();
    stores.close().await;
}

fn set_aside_path(path: &Path, number: u32) -> PathBuf {
    path.join(format!("casty.redb.given-up-repair-{OLD}-{number}"))
}

fn record_in(path: &Path) -> Bytes {
    OfflineFile::open(path).unwrap().record().unwrap().unwrap()
}

#[tokio::test]
async fn a_kill_at_each_step_leaves_either_the_old_files_closed_or_a_store_that_has_lost_them() {
    let names = ["casty.journal", "unsynced", "casty.redb"];
    for moved in 0..=names.len() {
        let path = tempfile::tempdir().unwrap();
        let (path, folder) = (path.path(), folder_of(path.path(), identity()));
        store_record(&folder, "old").await;
        fs::write(path.join("casty.journal"), "").unwrap();
        fs::write(path.join("unsynced"), "journal of another boot").unwrap();

        folder.note_outdated().unwrap();
        fs::create_dir(set_aside_path(path, 1)).unwrap();
        for name in &names[..moved] {
            fs::rename(path.join(name), set_aside_path(path, 1).join(name)).unwrap();
        }

        assert_eq!(folder.confirm_damage().unwrap().is_some(), moved < names.len());
        if moved < names.len() {
            assert!(matches!(folder.open(), Err(StoreError::Corrupted { .. })));
            folder.set_aside(OLD).unwrap();
        }
        let stores = folder.open().unwrap();
        assert!(stores.has_lost() && stores.record().unwrap().is_none());
        stores.close().await;
        assert_eq!(folder.confirm_damage().unwrap(), None);
        assert!(names.iter().all(|name| set_aside_path(path, 1).join(name).exists()), "after {moved} steps");
        assert_eq!(record_in(&set_aside_path(path, 1)), "old");
    }
}

#[tokio::test]
async fn an_interrupted_move_closes_only_a_file_that_has_a_journal() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let folder = folder_of(path, identity());
    store_record(&folder, "old").await;
    // The move fails when it creates this directory.
    fs::write(set_aside_path(path, 1), "").unwrap();

    assert!(folder.set_aside(OLD).is_err());
    let stores = folder.open().unwrap();
    assert_eq!(stores.record().unwrap().unwrap(), "old");
    stores.close().await;

    fs::write(path.join("casty.journal"), "").unwrap();
    assert!(folder.set_aside(OLD).is_err());
    assert!(matches!(folder.open(), Err(StoreError::Corrupted { .. })));
}

#[tokio::test]
async fn a_second_repair_keeps_the_first_files_and_only_its_own_are_deleted() {
    let path = tempfile::tempdir().unwrap();
    let (path, folder) = (path.path(), folder_of(path.path(), identity()));
    for record in ["first", "second"] {
        store_record(&folder, record).await;
        folder.set_aside(OLD).unwrap();
    }
    assert_eq!([1, 2].map(|number| record_in(&set_aside_path(path, number))), ["first", "second"]);

    fs::write(path.join("casty.redb.given-up-1"), "of a loss of power").unwrap();
    assert!(!folder.delete_set_aside(NodeKey(8)).unwrap());
    assert!(folder.delete_set_aside(OLD).unwrap());
    assert!(!set_aside_path(path, 1).exists() && !set_aside_path(path, 2).exists());
    assert!(path.join("casty.redb.given-up-1").exists());
}

#[cfg(target_os = "linux")]
#[test]
fn the_unwritten_part_of_a_file_needs_no_room_in_a_copy() {
    let path = tempfile::tempdir().unwrap();
    let (_, free) = crate::storage::used_and_free(path.path()).unwrap();
    fs::File::create(path.path().join("casty.redb")).unwrap().set_len(free + (1 << 30)).unwrap();

    assert!(folder_of(path.path(), identity()).has_room_for_copy());
}

#[test]
fn the_files_of_a_running_node_are_not_set_aside() {
    let path = tempfile::tempdir().unwrap();
    let folder = folder_of(path.path(), identity());
    let _running = folder.open().unwrap();
    assert!(matches!(folder.set_aside(OLD), Err(StoreError::Locked { .. })));
}

#[test]
fn only_the_node_that_has_written_the_member_reads_it() {
    let path = tempfile::tempdir().unwrap();
    let (folder, member) = (folder_of(path.path(), identity()), FolderMember { cluster_id: 255, incarnation: 300 });
    folder.set_member(member).unwrap();
    let key = NodeKey::new(&"node-1".into(), 300);
    assert_eq!(fs::read_to_string(path.path().join("member")).unwrap(), format!("00000000000000ff 300 {key}\n"));
    assert_eq!(folder.member(), Some(member));
    assert_eq!(folder_of(path.path(), Identity { node: "node-2".into(), ..identity() }).member(), None);
}

#[cfg(feature = "sim-core")]
#[tokio::test(start_paused = true)]
async fn the_writer_of_a_closed_simulated_store_leaves_the_next_file_alone() {
    use crate::storage::{SimulatedDisk, SimulatedFolder};

    let disk = SimulatedDisk::default();
    let folder = SimulatedFolder::open(disk.clone(), &identity()).unwrap().data_folder();
    store_record(&folder, "old").await;

    folder.set_aside(OLD).unwrap();
    store_record(&folder, "new").await;

    assert_eq!(disk.alarm(), None);
}

#[test]
fn the_note_of_a_removal_keeps_its_format() {
    const NOTE: &str = include_str!("../../../../../tests/fixtures/level-6/superseded");
    const INCARNATION: u64 = 1_799_565_787_000;
    let path = tempfile::tempdir().unwrap();
    let folder = folder_of(path.path(), identity());

    folder.note_superseded(INCARNATION, SupersededBy::Removal).unwrap();
    assert_eq!(fs::read_to_string(path.path().join("superseded")).unwrap(), NOTE);
    assert_eq!(folder.superseded(), Some((INCARNATION, SupersededBy::Removal)));
}
