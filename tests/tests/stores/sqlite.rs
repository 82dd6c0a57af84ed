//! Tests a SQLite file that other processes use too.

use std::fs::OpenOptions;
use std::process::Command;

use casty::storage::SqliteStore;
use rustix::fs::{FlockOperation, fcntl_lock};
use tempfile::TempDir;

/// The variable that makes the test play the other process. Its value is the file.
const FILE: &str = "CASTY_TEST_SQLITE_FILE";

/// Without the locks, another process that closes the file would delete the write-ahead log that this process still writes.
#[tokio::test]
async fn a_second_store_keeps_the_locks_of_the_first() {
    if let Some(path) = std::env::var_os(FILE) {
        let file = OpenOptions::new().write(true).open(path).unwrap();
        assert!(fcntl_lock(file, FlockOperation::NonBlockingLockExclusive).is_err(), "the file has no lock");
        return;
    }
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("entities.sqlite");
    let _stores = [SqliteStore::open(&path).await.unwrap(), SqliteStore::open(&path).await.unwrap()];
    let mut other = Command::new(std::env::current_exe().unwrap());
    let output = other.arg("a_second_store_keeps_the_locks_of_the_first").env(FILE, &path).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains("1 passed"), "{printed}");
}
