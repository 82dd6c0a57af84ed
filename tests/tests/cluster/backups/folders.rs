//! Folders that can take no backup, and those that have no complete one.

use std::fs;
use std::path::Path;
use std::time::Duration;

use casty::admin::{ClusterBackup, ClusterBackupError, RecoverError, inspect, recover};
use casty_tests::cluster::{Folders, config};
use casty_tests::fixtures::unpack;
use tempfile::TempDir;

use super::{accounts, balance, config_in, restored, started};

const DATA: &str = "cluster.redb";
const MANIFEST: &str = "cluster.manifest";

/// Returns a backup in the first format.
fn fixture() -> TempDir {
    let folder = TempDir::new().unwrap();
    [DATA, MANIFEST].iter().for_each(|name| unpack(&format!("4af1526e/{name}"), &folder.path().join(name)));
    folder
}

fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).unwrap();
    change(&mut bytes);
    fs::write(file, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_in_the_first_format_is_restored() {
    let folder = fixture();
    let ClusterBackup { cluster, groups, pause, types_in_databases, .. } = ClusterBackup::read(folder.path()).unwrap();
    assert_eq!((&*cluster, groups, &*types_in_databases), ("casty", 5, &["letter".to_owned()][..]));
    assert!(pause > Duration::ZERO);
    let (node, _folder) = restored(folder.path()).await;
    assert_eq!(balance(&accounts(&node).await, "alice").await, 5);
}

#[tokio::test]
async fn a_backup_that_lacks_a_part_is_not_taken_for_a_complete_one() {
    type Damage = fn(&Path);
    let damages: [(Damage, &str); 4] = [
        (|folder| fs::remove_file(folder.join(MANIFEST)).unwrap(), "it has no file cluster.manifest"),
        (|folder| change(&folder.join(MANIFEST), |bytes| bytes.truncate(40)), "cluster.manifest is damaged"),
        (|folder| change(&folder.join(MANIFEST), |bytes| bytes[33] ^= 1), "cluster.manifest is damaged"),
        (|folder| change(&folder.join(DATA), |bytes| bytes.truncate(8_192)), "cluster.redb has 8192 bytes instead of"),
    ];
    for (damage, why) in damages {
        let (folder, into) = (fixture(), TempDir::new().unwrap());
        damage(folder.path());
        let errors = [
            ClusterBackup::read(folder.path()).unwrap_err(),
            inspect(folder.path()).unwrap_err(),
            recover([folder.path().to_owned()], into.path()).await.unwrap_err(),
            recover([folder.path().join(DATA)], into.path()).await.unwrap_err(),
        ];
        for error in errors {
            assert!(matches!(error, RecoverError::Incomplete { .. }) && error.to_string().contains(why), "{error}");
        }
    }
}

#[test]
fn a_backup_in_a_later_format_is_refused() {
    let folder = fixture();
    change(&folder.path().join(MANIFEST), |bytes| {
        *bytes = b"casty cluster backup, format 2\nanything".to_vec();
    });
    let error = ClusterBackup::read(folder.path()).unwrap_err();
    assert!(matches!(error, RecoverError::LaterBackup { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_replaces_nothing_and_is_not_mixed_with_other_files() {
    let folders = Folders::new(4);
    let node = started(config_in("node-1", folders.path(0))).await;
    let backup = node.backup_cluster(folders.path(1)).await.unwrap();
    node.backup(folders.path(2)).await.unwrap();
    for occupied in 0..3 {
        let error = node.backup_cluster(folders.path(occupied)).await.unwrap_err();
        assert!(matches!(error, ClusterBackupError::Occupied { .. }), "{error}");
    }
    let error = node.backup_cluster(folders.path(1).join(MANIFEST).join("below a file")).await.unwrap_err();
    assert!(matches!(error, ClusterBackupError::Write { .. }), "{error}");
    assert_eq!(ClusterBackup::read(folders.path(1)).unwrap(), backup);
    let error = recover([1, 2].map(|number| folders.path(number).to_owned()), folders.path(3)).await.unwrap_err();
    assert!(matches!(error, RecoverError::NotAlone { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_running_cluster_leaves_the_folder_empty() {
    let folder = TempDir::new().unwrap();
    let node = casty_tests::cluster::node(config(1, 3)).await;
    let error = node.backup_cluster(folder.path()).await.unwrap_err();
    assert!(matches!(error, ClusterBackupError::NoCluster), "{error}");
    node.shutdown().await;
    let error = node.backup_cluster(folder.path()).await.unwrap_err();
    assert!(matches!(error, ClusterBackupError::Stopped), "{error}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}
