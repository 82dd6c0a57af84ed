//! Runs a mirror whose sink has faults.

use std::time::Duration;

use casty::testkit::Program;
use casty::testkit::sim::{Faults, Scenario, Sim};
use casty_tests::thorough::repetitions;

/// Runs seeds until the traces have had all these events.
fn run_until_seen(sim: &Sim, scenario: fn(&mut Scenario), events: &[&str]) {
    let mut missing = events.to_vec();
    for seed in 0..60 {
        let lines = sim.run_one(seed, scenario).unwrap_or_else(|failure| panic!("{failure}")).lines;
        missing.retain(|event| !lines.iter().any(|line| line.text.contains(event)));
        if missing.is_empty() && seed + 1 >= repetitions(1, 40) {
            return;
        }
    }
    panic!("no run has {missing:?}");
}

#[test]
fn a_mirror_survives_each_fault_of_its_sink() {
    let events = [
        "the sink of the mirror: Fails",
        "the sink of the mirror: Hangs",
        "the sink applies a late batch",
        "the sink rejects a late batch: another batch has reached the sink first",
        "the sink applies a batch whose leader is gone",
        "the sink applies a batch and loses the answer",
        "the sink refuses",
        "the sink goes back to its backup",
        "the sink is emptied",
        "the backlog of a mirror is full",
        "the group has split",
        "a copy because the sink has gone back",
        "a copy because an operator has retired it",
        "a copy without need",
        "the mirror has caught up",
        "is_whole=true",
    ];
    run_until_seen(&Sim::mixed(), Scenario::mirror, &events);
}

#[test]
fn a_restored_cluster_overwrites_its_sink_only_after_the_copy_of_an_operator() {
    let sim = Sim::mixed_durable().lasting(Duration::from_secs(3));
    for sim in [sim.clone().restore(), sim.restore_from_archive()] {
        run_until_seen(&sim, Scenario::mirror, &["a copy because the cluster is restored", "the sink resets"]);
    }
}

#[test]
fn a_mirror_follows_a_deploy_and_its_undo_and_delays_no_write() {
    let scenario = |scenario: &mut Scenario| {
        scenario.deploys(vec![Program::default(); 3]);
        scenario.mirror();
    };
    run_until_seen(&Sim::mixed().faults(Faults::orderly()), scenario, &[r#""pin":"#, r#""note":"#]);
}

#[test]
fn a_seed_determines_a_run_with_a_mirror() {
    let sim = Sim::mixed().lasting(Duration::from_secs(3));
    let run = || sim.run_one(0, Scenario::mirror).unwrap_or_else(|failure| panic!("{failure}")).fingerprint;
    assert_eq!(run(), run());
}
