//! All processes are killed at once (SIGKILL), under load.

use std::fs::OpenOptions;
use std::path::Path;
use std::time::Duration;

use casty::testkit::invariants::judge;
use casty::testkit::workload::Notes;
use casty_tests::chaos::gather;
use casty_tests::processes::node::{Answer, Order};
use casty_tests::processes::{Network, Processes, Setup};
use casty_tests::thorough::repetitions;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// The number of clients of each node.
const CLIENTS: u64 = 3;

/// The minimum number of operations of all clients between two kills.
const OPERATIONS: usize = 40;

/// How many bytes of its journal a node loses.
const LOST_BYTES: u64 = 2_000;

/// How long a test waits for an expected event before it fails.
const DEADLINE: Duration = Duration::from_secs(20);

/// Waits until all histories together have at least `lines` lines, and returns their number.
async fn written(processes: &Processes, lines: usize) -> usize {
    let begun = Instant::now();
    let mut looks = interval(Duration::from_millis(10));
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let files = processes.histories().unwrap();
        let now: usize =
            files.iter().map(|file| std::fs::read(file).unwrap().split(|byte| *byte == b'\n').count()).sum();
        if now >= lines {
            return now;
        }
        assert!(begun.elapsed() < DEADLINE, "{now} of {lines} expected lines were written");
    }
}

async fn begin(processes: &Processes) {
    for node in 0..3 {
        assert_eq!(processes.tell(node, Order::Begin { clients: CLIENTS }).await.unwrap(), Answer::Done);
    }
}

/// Changes the folder of a killed node as if its machine had stopped before the last writes were synced.
fn lose_last_writes(folder: &Path) {
    std::fs::write(folder.join("unsynced"), "journal an earlier start of the machine").unwrap();
    let journal = OpenOptions::new().write(true).open(folder.join("casty.journal")).unwrap();
    // These are the last log entries. The clients begin after all votes are synced.
    journal.set_len(journal.metadata().unwrap().len().saturating_sub(LOST_BYTES)).unwrap();
}

/// Kills all processes `kills` times, and checks that no answered write was lost. If they are `unsynced` and the power `fails`, another
/// machine also loses its last writes each time.
async fn nothing_is_lost(unsynced: bool, fails: bool, kills: usize) {
    let program = env!("CARGO_BIN_EXE_casty-test-node");
    let setup = Setup { durable: true, unsynced, ..Setup::new(program, 3) };
    let mut processes = Processes::start(Network::loopback(), setup).await.unwrap();
    let mut lines = 0;
    for kill in 0..kills {
        begin(&processes).await;
        lines = written(&processes, lines + OPERATIONS).await;
        processes.kill_all().await.unwrap();
        if fails {
            lose_last_writes(&processes.data_dir(kill % 3));
        }
        // Each time, another node is the first to restart.
        for node in 0..3 {
            processes.begin((node + kill) % 3).unwrap();
        }
        processes.all_ready(DEADLINE).await.unwrap();
    }
    for node in 0..3 {
        assert_eq!(processes.tell(node, Order::LastLook).await.unwrap(), Answer::Silent(Vec::new()));
    }
    let mut recording = gather(processes.histories().unwrap()).unwrap();
    recording.notes = Notes::default();
    let judgement = judge(&recording);
    assert_eq!(judgement.violations, Vec::<String>::new());
    assert!(judgement.operations > kills * OPERATIONS / 4, "{}", judgement.operations);
    processes.end().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_answered_write_is_lost_when_all_processes_are_killed_repeatedly() {
    nothing_is_lost(false, false, repetitions(5, 50)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsynced_writes_survive_when_all_processes_are_killed_repeatedly() {
    nothing_is_lost(true, false, repetitions(3, 10)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsynced_writes_of_one_machine_are_still_on_the_others() {
    nothing_is_lost(true, true, repetitions(3, 10)).await;
}
