//! A node whose machine has not applied the log yet.

use std::sync::Arc;
use std::time::Duration;

use casty::base::BoxError;
use casty::machine::StateMachine;
use casty_tests::cluster::{Cluster, DEADLINE};
use futures_util::future::try_join_all;
use tokio::sync::Semaphore;
use tokio::task::block_in_place;
use tokio::time::timeout;

/// How long a node that has got the leadership may take to confirm it.
const CONFIRMATION: Duration = Duration::from_secs(3);

/// A machine that applies nothing until its gate is closed for good.
struct Gated(Arc<Semaphore>);

impl StateMachine for Gated {
    type Command = ();
    type Output = ();

    fn apply(&mut self, (): ()) {
        block_in_place(|| drop(tokio::runtime::Handle::current().block_on(timeout(DEADLINE, self.0.acquire()))));
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(Vec::new())
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), BoxError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_shuts_down_hands_over_to_a_node_that_has_applied_the_log() {
    let mut cluster = Cluster::start_with(3, casty_tests::cluster::steady).await;
    let gates = [(); 3].map(|()| Arc::new(Semaphore::new(0)));
    let start = async |number: usize| cluster.node(number).replicate("gated", Gated(gates[number].clone())).await;
    let machines = try_join_all([0, 1, 2].map(start)).await.unwrap();
    cluster.replicated(3).await;
    let voters = cluster.node(0).placements().pop().unwrap().replicas;
    let [first, slow, quick] = [0, 1, 2].map(|at| cluster.live().find(|(_, node)| node.id() == voters[at]).unwrap().0);
    let leads = async |number: usize| machines[number].leadership().wait_for(|now| now.ours.is_some()).await.is_ok();
    assert_eq!(timeout(DEADLINE, leads(first)).await, Ok(true));
    gates[first].close();
    gates[quick].close();
    machines[first].apply(()).await.unwrap();
    cluster.take(first).shutdown().await;
    assert_eq!(timeout(CONFIRMATION, leads(quick)).await, Ok(true));
    gates[slow].close();
}
