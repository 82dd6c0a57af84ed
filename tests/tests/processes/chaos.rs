//! Short rounds of the program `chaos`.

use std::time::Duration;

use casty_tests::chaos::{Plan, Wires, round};
use casty_tests::processes::Setup;
use casty_tests::thorough::repetitions;

use super::alone;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_promise_holds_while_processes_are_killed_paused_and_partitioned() {
    let _alone = alone().await;
    let setup = Setup::new(env!("CARGO_BIN_EXE_casty-test-node"), 5);
    let plan = Plan {
        seed: 1,
        clients: 2,
        spares: 0,
        bad_disks: 0,
        faults_for: Duration::from_secs(repetitions(9, 18)),
        evidence: None,
    };
    let report = round(Wires::Bridge, setup, plan).await.unwrap();
    assert!(report.is_good(), "{report}");
    assert!(report.operations > repetitions(250, 500), "{report}");
    assert!(report.rollouts >= 2 && report.transfers > 0, "{report}");
    assert!(report.payments.repeated > 0 && report.payments.unsolvable.len() >= 5, "{report}");
    println!("{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_promise_holds_while_any_number_of_durable_processes_is_killed() {
    let _alone = alone().await;
    let setup = Setup { durable: true, ..Setup::new(env!("CARGO_BIN_EXE_casty-test-node"), 3) };
    let plan = Plan {
        seed: 2,
        clients: 2,
        spares: 2,
        bad_disks: repetitions(1, 2),
        faults_for: Duration::from_secs(repetitions(9, 18)),
        evidence: None,
    };
    let report = round(Wires::Bridge, setup, plan).await.unwrap();
    assert!(report.is_good(), "{report}");
    assert!(report.operations > repetitions(150, 300), "{report}");
    assert!(report.rollouts >= 2 && report.transfers > 0, "{report}");
    assert!(report.payments.repeated > 0 && report.payments.unsolvable.len() >= 5, "{report}");
    println!("{report}");
}
