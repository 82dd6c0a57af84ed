//! Tests that a seed always produces the same run.

use std::process::Command;
use std::time::Duration;

use casty::testkit::sim::{Client, Faults, Passed, Scenario, Sim};
use casty_tests::bank::*;

fn sim() -> Sim {
    Sim::new(3).observers(1).faults(Faults::all()).lasting(Duration::from_secs(5))
}

fn scenario(run: &mut Scenario) {
    run.client(|mut client: Client| async move {
        let Ok(accounts) = client.node().entities::<Account>("account").start().await else { return };
        while client.goes_on() {
            let user = accounts.entity(format!("user-{}", client.random(0..5)));
            let _ = user.deposit(Deposit { amount: 1 }).timeout(Duration::from_secs(1)).await;
            // A low rate of asks keeps the run short.
            tokio::time::sleep(Duration::from_millis(client.random(1..5))).await;
        }
    });
}

fn run(seed: u64) -> Passed {
    sim().run_one(seed, scenario).unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn equal_seeds_give_equal_runs_and_other_seeds_give_others() {
    let (first, second) = (run(1), run(1));
    let differs = first.lines.iter().zip(&second.lines).find(|(a, b)| a != b);
    assert_eq!(first.fingerprint, second.fingerprint, "the runs differ at {differs:?}");
    assert!(first.fingerprint.events > 1_000, "{}", first.fingerprint);
    assert_ne!(first.fingerprint, run(2).fingerprint);
}

#[test]
fn equal_seeds_give_equal_runs_with_disks() {
    let run = || Sim::mixed_durable().run_one(3, |run| run.mixed()).unwrap_or_else(|failure| panic!("{failure}"));
    let (first, second) = (run(), run());
    assert_eq!(first.fingerprint, second.fingerprint);
    assert!(
        first.lines.iter().any(|line| line.text.contains("continues with its stored state")),
        "a node has restarted"
    );
}

/// A restore uses real files and threads, and a folder whose name differs.
#[test]
fn equal_seeds_give_equal_runs_with_a_restore() {
    let sim = sim().lasting(Duration::from_secs(1)).restore();
    let run = || sim.run_one(0, scenario).unwrap_or_else(|failure| panic!("{failure}"));
    let first = run();
    let second = run();
    let differs = first.lines.iter().zip(&second.lines).find(|(a, b)| a != b);
    assert_eq!(first.fingerprint, second.fingerprint, "the runs differ at {differs:?}");
    assert!(first.lines.iter().any(|line| line.text.contains("is recovered from the backup")));
}

/// tokio numbers its tasks for the whole process. These numbers decide in which order a runtime drops its tasks.
#[test]
fn earlier_tasks_in_the_process_do_not_change_a_run() {
    let first = run(4);
    for tasks in 1..4 {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        (0..tasks).for_each(|_| drop(runtime.spawn(async {})));
        let again = run(4);
        let differs = first.lines.iter().zip(&again.lines).find(|(a, b)| a != b);
        assert_eq!(first.fingerprint, again.fingerprint, "the runs differ at {differs:?}");
    }
}

/// If this variable is set, the test only prints the fingerprint of its run. The test sets it for a second process of
/// itself.
const PRINT_VARIABLE: &str = "CASTY_PRINT_FINGERPRINT";

/// Checks that the test with this name has the same run in another process.
fn assert_same_in_another_process(test: &str, run: &Passed) {
    let mine = run.fingerprint.to_string();
    if std::env::var_os(PRINT_VARIABLE).is_some() {
        println!("{mine}");
        return;
    }
    let program = std::env::current_exe().unwrap();
    let other = Command::new(program).args(["--exact", test, "--nocapture"]).env(PRINT_VARIABLE, "1").output().unwrap();
    let output = String::from_utf8_lossy(&other.stdout);
    assert!(output.lines().any(|line| line == mine), "here: {mine}; there: {output}");
}

#[test]
fn two_processes_produce_the_same_run() {
    assert_same_in_another_process("determinism::two_processes_produce_the_same_run", &run(3));
}

/// During a deploy, nodes send each other the figures of their handlers, which they keep by addresses.
#[test]
fn two_processes_produce_the_same_deploy() {
    let sim = Sim::mixed().faults(Faults::orderly()).lasting(Duration::from_secs(3));
    let run = sim.run_one(6, Scenario::rollbacks).unwrap_or_else(|failure| panic!("{failure}"));
    assert_same_in_another_process("determinism::two_processes_produce_the_same_deploy", &run);
}
