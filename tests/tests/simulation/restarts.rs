//! Measures in simulated time how long a rolling restart delays calls.

use std::sync::Arc;
use std::time::Duration;

use casty::testkit::sim::{Client, FaultKind, Faults, Scenario, Sim};
use casty_tests::bank::*;
use parking_lot::Mutex;

const DELAY_MAX: Duration = Duration::from_millis(100);

/// The latency of the slowest message in the simulated network.
const SLOW_MESSAGE: Duration = Duration::from_millis(60);

async fn deposit(mut client: Client, longest: Arc<Mutex<Duration>>) {
    let Ok(accounts) = client.node().entities::<Account>("account").start().await else { return };
    while client.goes_on() {
        let begun = client.now();
        let result = accounts.ask(format!("user-{}", client.random(0..50)), Deposit { amount: 1 }).await;
        let took = client.now() - begun;
        if !client.node().is_serving() {
            return;
        }
        if let Err(error) = result {
            client.violates("a restart fails no call", format!("{error} after {took:?}"));
        }
        let mut longest = longest.lock();
        *longest = took.max(*longest);
    }
}

#[test]
fn a_node_that_shuts_down_delays_no_call_by_an_election() {
    let faults =
        Faults::none().with(FaultKind::Restart).every(Duration::from_secs(3)).longest(Duration::from_millis(500));
    let sim = Sim::new(3).faults(faults).lasting(Duration::from_secs(5));
    let longest_wait = |seed| {
        let longest = Arc::<Mutex<Duration>>::default();
        let scenario = |run: &mut Scenario| {
            let longest = longest.clone();
            run.client(move |client| deposit(client, longest.clone()));
        };
        let run = sim.run_one(seed, scenario).unwrap_or_else(|failure| panic!("{failure}"));
        assert!(run.lines.iter().any(|line| line.text.contains("it was shut down")), "a node has restarted");
        *longest.lock()
    };
    // An election would delay a call in each run. Two of the network's rare slow messages do so in a few.
    let waits: Vec<_> = (0..5).map(longest_wait).collect();
    assert!(waits.iter().filter(|wait| **wait > DELAY_MAX).count() <= 1, "{waits:?}");
    assert!(waits.iter().all(|wait| *wait <= DELAY_MAX + SLOW_MESSAGE), "{waits:?}");
}

#[test]
fn a_client_goes_on_only_while_its_node_accepts_requests() {
    let faults = Faults::none().with(FaultKind::Restart).every(Duration::from_secs(1)).longest(Duration::from_secs(1));
    Sim::new(3).faults(faults).lasting(Duration::from_secs(4)).run(0..1, |run| {
        run.client(|client| async move {
            let Ok(accounts) = client.node().entities::<Account>("account").start().await else { return };
            while client.goes_on() {
                // A node that stops refuses new requests while it waits for its open sends.
                if let Err(error) = accounts.entity("one").send(Deposit { amount: 1 }).await
                    && client.goes_on()
                {
                    return client.violates("the node accepts requests", error.to_string());
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
    });
}
