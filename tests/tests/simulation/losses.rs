//! A majority loses its latest writes, and an observer has applied them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use casty::base::BoxError;
use casty::machine::{Replicated, StateMachine};
use casty::testkit::sim::{Client, FaultKind, Faults, Scenario, Sim};
use casty_tests::thorough::repetitions;
use tokio::time::sleep;

/// A number that depends on all commands and their order.
#[derive(Default)]
struct Digest(u64);

impl StateMachine for Digest {
    type Command = u64;
    type Output = ();

    fn apply(&mut self, command: u64) {
        self.0 = self.0.wrapping_mul(31).wrapping_add(command);
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(self.0.to_le_bytes().to_vec())
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = u64::from_le_bytes(snapshot.try_into()?);
        Ok(())
    }
}

/// Applies commands during the faults. Returns the state after the last command of all nodes.
async fn digest(mut client: Client) -> Option<u64> {
    let machine = client.program::<Replicated<Digest>>();
    while client.goes_on() {
        drop(machine.apply(client.random(0..1_000)).await);
        sleep(Duration::from_millis(20)).await;
    }
    sleep(Duration::from_secs(4)).await;
    machine.read(|digest| digest.0).await.ok()
}

fn all_agree(run: &mut Scenario) {
    // A voter that returns after the last fault gets no client. The others need its replica.
    run.setup(|client| async move { Ok(client.node().replicate("digest", Digest::default()).await?) });
    let first = Arc::new(Mutex::new(None));
    run.client(move |client| {
        let first = first.clone();
        async move {
            let Some(ours) = digest(client).await else { return };
            assert_eq!(ours, *first.lock().unwrap().get_or_insert(ours), "two nodes read different histories");
        }
    });
}

#[test]
fn all_nodes_have_one_history_after_a_majority_has_lost_its_latest_writes() {
    let faults =
        Faults::none().with(FaultKind::LostWrites).every(Duration::from_secs(2)).longest(Duration::from_secs(1));
    // The search begins at a seed that is known to have such a node, to save time.
    for (voters, first) in [(1, 0), (3, 12)] {
        let sim = Sim::new(voters).observers(1).durable().faults(faults.clone()).lasting(Duration::from_secs(5));
        let sim = sim.ask_timeout(Duration::from_secs(2));
        let starts_over = |seed: &u64| {
            let run = sim.run_one(*seed, all_agree).unwrap_or_else(|failure| panic!("{failure}"));
            run.lines.iter().any(|line| line.text.contains("the node drops its copy"))
        };
        // In half of the runs, most disks sync every write.
        let wanted = repetitions(1, 20);
        let found = (first..first + 20 * wanted as u64).filter(starts_over).take(wanted).count();
        assert_eq!(found, wanted, "a node is too rarely ahead of {voters} voters");
    }
}
