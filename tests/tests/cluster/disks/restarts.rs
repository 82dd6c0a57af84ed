//! Nodes that stop and restart in their folders.

use casty::base::BoxError;
use casty::machine::StateMachine;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually};
use casty_tests::load::Load;
use futures_util::future::try_join_all;

use crate::support::accounts;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answered_writes_survive_a_restart_of_all_nodes() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    let before = accounts(cluster.node(0)).await;
    for user in 0..100 {
        assert_eq!(before.ask(format!("user-{user}"), Deposit { amount: user }).await, Ok(user));
    }
    let keys: Vec<_> = cluster.live().map(|(_, node)| node.me().key).collect();
    for round in 1..=3 {
        cluster.stop().await;
        // The nodes start in another order each time.
        cluster.start_again(&folders, (0..3).map(|number| (number + round) % 3)).await;
        let again: Vec<_> = cluster.live().map(|(_, node)| node.me().key).collect();
        assert_eq!(again, keys, "the nodes keep their identities");
        let accounts = accounts(cluster.node(round % 3)).await;
        for user in 0..100 {
            let expected = user + round as u64 - 1;
            let account = accounts.entity(format!("user-{user}"));
            assert_eq!(account.balance(GetBalance).timeout(DEADLINE).await, Ok(expected));
            assert_eq!(account.deposit(Deposit { amount: 1 }).await, Ok(expected + 1));
        }
    }
    cluster.quiet().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_loses_nothing_and_no_request_fails() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    for number in 0..3 {
        let caller = cluster.other_than(&[number]);
        let load = Load::start(&accounts(cluster.node(caller)).await, 8);
        cluster.take(number).shutdown().await;
        let written = load.written();
        eventually(DEADLINE, "the others answer writes", || load.written() > written + 100).await;
        cluster.start_again(&folders, [number]).await;
        let restarted = accounts(cluster.node(number)).await;
        for (id, balance) in load.finish().await {
            assert_eq!(restarted.entity(id.as_str()).balance(GetBalance).await, Ok(balance));
            assert_eq!(restarted.entity(id).withdraw(Withdraw { amount: balance }).await, Ok(0));
        }
    }
    cluster.quiet().await;
}

/// A counter.
#[derive(Default)]
pub(crate) struct Tally(u64);

impl StateMachine for Tally {
    type Command = u64;
    type Output = u64;

    fn apply(&mut self, more: u64) -> u64 {
        self.0 += more;
        self.0
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(self.0.to_le_bytes().to_vec())
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = u64::from_le_bytes(snapshot.try_into()?);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_machine_keeps_its_state_when_all_nodes_restart() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    for round in 0..3 {
        let starts = cluster.live().map(|(_, node)| async { node.replicate("tally", Tally::default()).await });
        let tallies = try_join_all(starts).await.unwrap();
        assert_eq!(tallies[round].read(|tally| tally.0).await, Ok(round as u64 * 10));
        for n in 1..=10 {
            assert_eq!(tallies[n % 3].apply(1_u64).await, Ok((round * 10 + n) as u64));
        }
        tallies[round].compact().await.unwrap();
        drop(tallies);
        cluster.stop().await;
        cluster.start_again(&folders, 0..3).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_missed_many_decisions_is_ready_only_when_it_has_applied_them() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    cluster.entities::<Account>("account").await;
    cluster.take(2).shutdown().await;
    let start = |number| cluster.node(0).entities::<Account>(format!("type-{number}")).start();
    try_join_all((0..60).map(start)).await.unwrap();
    let decided = cluster.status(0, casty::base::GroupId::META).applied;
    // The node hears of a leader long before it has its entries.
    cluster.network.slow_down(50_000);
    cluster.start_again(&folders, [2]).await;
    assert!(cluster.status(2, casty::base::GroupId::META).applied >= decided);
}
