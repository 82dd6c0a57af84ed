//! Runs the mixed workload under all faults.

use std::io::{Write, stderr};
use std::thread;
use std::time::Duration;

use casty::testkit::sim::{Faults, Sim};
use casty_tests::thorough::repetitions;

/// How many seeds begin between two lines of progress.
const PROGRESS_PERIOD: u64 = 20;

/// Runs the mixed workload with this many seeds.
fn run_mixed(sim: &Sim, seeds: u64) {
    let test = thread::current().name().unwrap_or_default().to_owned();
    sim.run(0..seeds, |run| {
        let begun = run.seed() + 1;
        if begun.is_multiple_of(PROGRESS_PERIOD) {
            // The test harness would hold back the output of `eprintln!`.
            writeln!(stderr(), "{test}: {begun} of {seeds} seeds have begun").unwrap();
        }
        run.mixed();
    });
}

#[test]
fn every_promise_holds_under_all_faults() {
    run_mixed(&Sim::mixed(), repetitions(6, 200));
}

#[test]
fn every_promise_holds_with_disks_when_any_number_of_nodes_crash() {
    run_mixed(&Sim::mixed_durable(), repetitions(10, 100));
}

#[test]
fn every_promise_holds_and_no_early_answer_is_lost_without_faults() {
    run_mixed(&Sim::mixed().faults(Faults::none()).lasting(Duration::from_secs(3)), repetitions(1, 20));
}

#[test]
fn every_promise_holds_when_zones_of_several_nodes_are_lost() {
    run_mixed(&Sim::mixed().nodes(5), repetitions(3, 100));
}

#[test]
fn every_promise_holds_in_clusters_of_five_nodes_with_long_faults() {
    let sim = Sim::mixed().nodes(5).replicas(5).lasting(Duration::from_secs(repetitions(12, 30)));
    run_mixed(&sim, repetitions(1, 100));
}

#[test]
fn groups_split_among_the_faults() {
    let splits = |seed| {
        let run = Sim::mixed().run_one(seed, |_| {}).unwrap_or_else(|failure| panic!("{failure}"));
        run.lines.iter().any(|line| line.text.contains("the group has split"))
    };
    assert!((0..5).any(splits));
}
