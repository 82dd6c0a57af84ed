//! Runs the mixed workload and the rush, in each kind of run.

use std::io::{Write, stderr};
use std::thread;
use std::time::Duration;

use casty::testkit::sim::{FaultKind, Faults, Scenario, Sim};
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
fn calls_succeed_while_links_stay_slow() {
    Sim::mixed().lasting(Duration::from_secs(1)).run(0..repetitions(2, 60), |run| {
        run.mixed();
        run.slow_links();
    });
}

#[test]
fn a_narrow_link_or_a_dead_resolver_stays_a_small_fault() {
    for sim in [Sim::mixed(), Sim::mixed_durable().nodes(5).replicas(5)] {
        sim.faults(Faults::none()).lasting(Duration::ZERO).run(0..repetitions(4, 60), Scenario::bad_network);
    }
}

#[test]
fn a_subscription_catches_up_on_a_node_whose_reads_take_seconds() {
    // With this seed, the last item arrives while the subscriber waits for a read of its own.
    let seed = 1_701_338;
    Sim::mixed_durable().run(seed..seed + 1, |run| {
        run.mixed();
        run.slow_links();
    });
}

#[test]
fn every_promise_holds_after_a_fault_of_minutes() {
    run_mixed(&Sim::mixed().lasting(Duration::from_secs(2)).long_fault(), repetitions(2, 40));
}

#[test]
fn every_promise_holds_with_disks_after_a_fault_of_minutes() {
    run_mixed(&Sim::mixed_durable().lasting(Duration::from_secs(2)).long_fault(), repetitions(1, 20));
}

#[test]
fn every_promise_holds_and_no_handler_runs_twice_among_orderly_events() {
    run_mixed(&Sim::mixed().faults(Faults::orderly()), repetitions(2, 60));
}

#[test]
fn every_promise_holds_and_no_handler_runs_twice_among_orderly_events_with_disks() {
    run_mixed(&Sim::mixed().faults(Faults::orderly()).durable(), repetitions(1, 40));
}

#[test]
fn every_promise_holds_after_a_restore_from_an_archive() {
    run_mixed(&Sim::mixed_durable().lasting(Duration::from_secs(4)).restore_from_archive(), repetitions(3, 60));
}

#[test]
fn every_promise_holds_after_a_restore() {
    run_mixed(&Sim::mixed().faults(Faults::with_disks()).lasting(Duration::from_secs(4)).restore(), repetitions(2, 60));
}

#[test]
fn every_promise_holds_in_a_rush_under_all_faults() {
    Sim::mixed().lasting(Duration::from_secs(4)).run(0..repetitions(2, 60), Scenario::rush);
}

#[test]
fn every_promise_holds_in_a_rush_among_orderly_events() {
    Sim::mixed().faults(Faults::orderly()).lasting(Duration::from_secs(4)).run(0..repetitions(2, 60), Scenario::rush);
}

#[test]
fn a_rush_reaches_the_limit_of_waiting_posts() {
    let sim = Sim::new(3).lasting(Duration::from_secs(1));
    let run = sim.run_one(0, Scenario::rush).unwrap_or_else(|failure| panic!("{failure}"));
    assert!(run.lines.iter().any(|line| line.text.contains("a wave of orders was refused")));
}

#[test]
fn each_kind_of_orderly_event_occurs() {
    let mut missing = vec!["the group has split", "hands a group over", "it was shut down", "it has left the cluster"];
    for seed in 0..5 {
        let run = Sim::mixed().faults(Faults::orderly()).run_one(seed, |_| {});
        let lines = run.unwrap_or_else(|failure| panic!("{failure}")).lines;
        missing.retain(|event| !lines.iter().any(|line| line.text.contains(event)));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no run has {missing:?}");
}

#[test]
fn groups_split_among_the_faults() {
    let splits = |seed| {
        let run = Sim::mixed().run_one(seed, |_| {}).unwrap_or_else(|failure| panic!("{failure}"));
        run.lines.iter().any(|line| line.text.contains("the group has split"))
    };
    assert!((0..5).any(splits));
}

/// Returns a short run with only these faults, which follow each other so quickly that they meet the splits.
fn splits_among(kinds: &[FaultKind]) -> Sim {
    let faults = kinds.iter().copied().fold(Faults::none().with(FaultKind::Split), Faults::with);
    let faults = faults.every(Duration::from_millis(200)).longest(Duration::from_millis(400));
    Sim::mixed().faults(faults).lasting(Duration::from_secs(2))
}

#[test]
fn every_promise_holds_when_answers_are_lost_at_a_split() {
    splits_among(&[FaultKind::BrokenConnections, FaultKind::Deaf]).run(0..repetitions(2, 50), |run| run.mixed());
}

#[test]
fn every_promise_holds_and_no_early_answer_is_lost_at_a_split() {
    splits_among(&[]).run(0..repetitions(1, 50), |run| run.mixed());
}

#[test]
fn a_cluster_that_is_stopped_before_its_first_rise_starts_again_and_takes_maps() {
    let faults = Faults::none().with(FaultKind::EarlyStop);
    for nodes in [1, 3] {
        // Only these seeds have an early stop.
        for seed in (0..repetitions(5, 100)).map(|number| 4 * number + 2) {
            let sim = Sim::new(nodes).durable().faults(faults.clone()).lasting(Duration::from_millis(300));
            sim.run(seed..seed + 1, |run| run.maps_and_indexes(false));
        }
    }
}

#[test]
fn each_field_survives_a_deploy_and_its_undo_under_all_faults() {
    let lasting = Duration::from_secs(20);
    Sim::mixed().lasting(lasting).run(0..repetitions(1, 40), Scenario::rollbacks);
    Sim::mixed_durable().lasting(lasting).run(0..repetitions(2, 40), Scenario::rollbacks);
}

#[test]
fn maps_and_indexes_stay_right_under_all_faults_and_deploys() {
    Sim::mixed().run(0..repetitions(1, 40), |scenario| scenario.maps_and_indexes(false));
    let sim = Sim::mixed_durable().lasting(Duration::from_secs(20));
    sim.run(0..repetitions(1, 40), |scenario| scenario.maps_and_indexes(true));
}

#[test]
fn flows_stand_whole_or_not_at_all_under_all_faults_a_restore_and_a_rollback() {
    Sim::mixed_durable().restore().run(0..repetitions(1, 40), |scenario| scenario.flows(false));
    Sim::mixed_durable().lasting(Duration::from_secs(12)).run(0..repetitions(1, 40), |scenario| scenario.flows(true));
}

#[test]
fn an_orderly_rollout_and_its_undo_stall_no_call_and_no_post() {
    Sim::mixed().faults(Faults::orderly()).run(0..repetitions(2, 40), Scenario::rollbacks);
}
