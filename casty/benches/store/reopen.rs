//! Measures how long a node takes to open a file with many entities.

use std::env;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use casty::GroupId;
use casty::storage::{Change, LogStore, StateStore, Stores};
use casty_launcher::{Process, exit_with_parent};

use super::{open, save, wait};

const ROWS: u64 = 1_000_000;

fn key(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

/// Writes all rows, and saves them in between.
fn put(log: &dyn LogStore, state: &dyn StateStore) {
    let started = Instant::now();
    for number in 0..ROWS {
        state.write(&[Change::Put(&key(number), &[number as u8; 100])]).unwrap();
        if state.unsaved_bytes() >= 2 << 20 || number + 1 == ROWS {
            wait(|done| save(log, state, number, done));
        }
    }
    println!("{ROWS} rows of 100 bytes written in {:.1?}", started.elapsed());
}

/// Writes all rows, and then waits until the process is killed. This is the other process of the bench.
pub(super) fn fill(folder: &Path) {
    exit_with_parent();
    let stores = open(folder, "node");
    put(&*stores.log(GroupId(1)).unwrap(), &*stores.state(GroupId(1)).unwrap());
    println!("done");
    loop {
        thread::sleep(Duration::from_secs(1));
    }
}

pub(super) fn run() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env::current_exe().unwrap());
    let mut process = Process::start(command.arg("fill").arg(folder.path())).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    while runtime.block_on(process.stdout.next_line()).unwrap() != "done" {}
    // Dropping the process kills it.
    drop(process);

    let bytes = std::fs::metadata(folder.path().join("casty.redb")).unwrap().len();
    for after in ["a kill", "an orderly stop"] {
        let started = Instant::now();
        let stores = open(folder.path(), "node");
        let (log, state) = (stores.log(GroupId(1)).unwrap(), stores.state(GroupId(1)).unwrap());
        assert!(log.snapshots().unwrap().load().unwrap().is_some());
        assert!(state.get(&key(ROWS / 2)).unwrap().is_some());
        println!("{ROWS} rows, a file of {} MB, opened after {after} in {:.1?}", bytes >> 20, started.elapsed());
    }
}
