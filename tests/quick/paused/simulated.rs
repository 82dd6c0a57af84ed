//! Runs a few short seeds of the mixed workload, with all its checks.

use std::time::Duration;

use casty::testkit::sim::{Scenario, Sim};

const FAULTS_LAST: Duration = Duration::from_secs(2);

#[test]
fn every_promise_holds_under_faults() {
    // An odd seed also upgrades the cluster.
    Sim::mixed().lasting(FAULTS_LAST).run(0..2, Scenario::mixed);
}

#[test]
fn every_promise_holds_under_faults_of_disks() {
    Sim::mixed_durable().lasting(FAULTS_LAST).run(0..1, Scenario::mixed);
}
