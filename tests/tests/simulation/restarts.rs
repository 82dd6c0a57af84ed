//! Measures in simulated time how long a rolling restart delays calls.

use std::time::Duration;

use casty::testkit::sim::{Client, FaultKind, Faults, Sim};
use casty_tests::bank::*;

const DELAY_MAX: Duration = Duration::from_millis(100);

async fn deposit(mut client: Client) {
    let Ok(accounts) = client.node().entities::<Account>("account").start().await else { return };
    while client.goes_on() {
        let begun = client.now();
        let result = accounts.ask(format!("user-{}", client.random(0..50)), Deposit { amount: 1 }).await;
        let took = client.now() - begun;
        if !client.node().is_serving() {
            return;
        }
        if result.is_err() || took > DELAY_MAX {
            client.violates("a restart delays no call", format!("{result:?} after {took:?}"));
        }
    }
}

#[test]
fn a_node_that_shuts_down_delays_no_call_by_an_election() {
    let faults =
        Faults::none().with(FaultKind::Restart).every(Duration::from_secs(3)).longest(Duration::from_millis(500));
    let sim = Sim::new(3).faults(faults).lasting(Duration::from_secs(5));
    let run = sim.run_one(0, |run| run.client(deposit)).unwrap_or_else(|failure| panic!("{failure}"));
    assert!(run.lines.iter().any(|line| line.text.contains("it was shut down")), "a node has restarted");
}
