//! Tests of which stores can be opened, and by whom.

use std::fs::{self, OpenOptions};

use futures_util::FutureExt;

use super::super::file::{FILE, UNFINISHED};
use super::{GROUP, identity, open};
use crate::storage::suite::{durable, entries};
use crate::storage::{DiskStores, Identity, StoreError, Stores};

#[test]
fn opening_a_folder_that_is_in_use_fails_and_the_error_names_the_process() {
    let folder = tempfile::tempdir().unwrap();
    let first = open(folder.path());
    let Err(refused) = DiskStores::open(folder.path(), &identity()) else { panic!("opened twice") };
    assert!(
        matches!(refused, StoreError::Locked { holder: Some(pid), .. } if pid == std::process::id()),
        "{refused:?}"
    );
    assert!(refused.to_string().contains(&std::process::id().to_string()), "{refused}");
    // A log keeps the store open.
    let log = first.log(GROUP).unwrap();
    drop(first);
    assert!(DiskStores::open(folder.path(), &identity()).is_err());
    drop(log);
    open(folder.path());
}

#[tokio::test]
async fn closing_waits_for_a_read_that_has_begun_so_that_the_folder_is_free_afterwards() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open(folder.path());
    let read = stores.writer.file().unwrap();
    stores.writer.close();
    let mut closed = stores.close();
    assert!((&mut closed).now_or_never().is_none());
    drop(read);
    closed.await;
    open(folder.path());
}

#[test]
fn opening_the_store_of_another_node_fails_and_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    durable(|done| open(folder.path()).log(GROUP).unwrap().append(entries(1, 0..3), done)).unwrap();
    let other = Identity { node: "node-2".into(), ..identity() };
    let Err(refused) = DiskStores::open(folder.path(), &other) else { panic!("opened") };
    assert!(matches!(refused, StoreError::OtherNode { .. }), "{refused:?}");
    assert!(refused.to_string().contains("node-1") && refused.to_string().contains("node-2"), "{refused}");
    let other = Identity { cluster: "bank".to_owned(), ..identity() };
    let Err(refused) = DiskStores::open(folder.path(), &other) else { panic!("opened") };
    assert!(matches!(refused, StoreError::OtherCluster { .. }), "{refused:?}");
    assert!(refused.to_string().contains("shop") && refused.to_string().contains("bank"), "{refused}");
    let log = open(folder.path()).log(GROUP).unwrap();
    assert_eq!(log.read(0..9, u64::MAX).unwrap(), entries(1, 0..3));
}

#[test]
fn opening_a_file_that_is_not_a_store_fails_and_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join(FILE);
    for bytes in [b"not a store".repeat(1_000), vec![0; 100_000], b"short".to_vec()] {
        fs::write(&file, &bytes).unwrap();
        let Err(refused) = DiskStores::open(folder.path(), &identity()) else { panic!("opened") };
        assert!(matches!(refused, StoreError::Corrupted { .. }), "{refused:?}");
        assert!(refused.to_string().contains(FILE), "{refused}");
        assert_eq!(fs::read(&file).unwrap(), bytes);
    }
}

#[test]
fn opening_a_truncated_file_fails() {
    let folder = tempfile::tempdir().unwrap();
    durable(|done| open(folder.path()).log(GROUP).unwrap().append(entries(1, 0..5_000), done)).unwrap();
    let file = folder.path().join(FILE);
    let whole = fs::metadata(&file).unwrap().len();
    OpenOptions::new().write(true).open(&file).unwrap().set_len(whole / 3).unwrap();
    let opened = DiskStores::open(folder.path(), &identity()).map(|stores| stores.log(GROUP).map(drop));
    assert!(matches!(opened, Err(StoreError::Corrupted { .. })), "{opened:?}");
}

#[test]
fn a_file_whose_creation_was_interrupted_does_not_hold_up_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    // redb writes the first bytes of its file last.
    std::fs::write(folder.path().join(UNFINISHED), [0; 73_728]).unwrap();
    assert_eq!(open(folder.path()).groups().unwrap(), []);
    assert!(!folder.path().join(UNFINISHED).exists());
}

#[test]
fn a_node_that_has_never_had_a_cluster_may_correct_its_names() {
    let folder = tempfile::tempdir().unwrap();
    let mistyped = Identity { node: "nod-1".into(), cluster: "shpo".to_owned() };
    durable(|done| DiskStores::open(folder.path(), &mistyped).unwrap().save_record("searching".into(), done)).unwrap();
    durable(|done| open(folder.path()).log(GROUP)?.append(entries(1, 0..1), done)).unwrap();
    assert!(matches!(DiskStores::open(folder.path(), &mistyped), Err(StoreError::OtherCluster { .. })));
}
