//! Tests replacing processes while clients write, for several cluster sizes, and for one process or all of them in
//! turn.

use casty::GroupId;
use casty::cluster::{Entities, Node};
use casty_tests::bank::*;
use casty_tests::cluster::{DEADLINE, config, eventually, node, ready};
use casty_tests::load::Load;
use casty_tests::processes::{Network, Processes};

use super::{alone, setup};

/// The number of accounts that are written once, before the first fault.
const ACCOUNTS: u64 = 48;

/// The number of clients that write continuously.
const CLIENTS: usize = 8;

/// A cluster of processes, with this process as an observer that stores nothing.
struct Watched {
    processes: Processes,
    observer: Node,
    accounts: Entities<Account>,
}

impl Watched {
    async fn start(founders: usize) -> Self {
        let processes = Processes::start(Network::loopback(), setup(founders)).await.unwrap();
        let seeds = (0..founders).map(|node| processes.network.address(node));
        let observer = node(config(founders + 1, founders).observer().seeds(seeds)).await;
        ready(&observer).await;
        let accounts = observer.entities::<Account>("account").start().await.unwrap();
        for amount in 0..ACCOUNTS {
            assert_eq!(accounts.ask(format!("user-{amount}"), Deposit { amount }).await, Ok(amount));
        }
        Self { processes, observer, accounts }
    }

    /// Waits until every data group has this many replicas and is led by the first of them, as seen by the observer.
    async fn wait_for_replicas(&self, replicas: usize) {
        eventually(DEADLINE, "every group has its replicas and its leader", || {
            let (placements, leaders) = (self.observer.placements(), self.observer.leaders());
            let data = placements.iter().filter(|at| at.group != GroupId::META);
            placements.iter().all(|at| at.settled)
                && data.zip(leaders).all(|(at, (group, leader))| {
                    at.group == group && at.replicas.len() == replicas && at.replicas.first() == leader.as_ref()
                })
        })
        .await;
    }

    /// Checks that exactly the acknowledged writes are present.
    async fn check_balances(&self, written: Vec<(String, u64)>) {
        assert!(written.iter().all(|(_, balance)| *balance > 0), "{written:?}");
        let filled = (0..ACCOUNTS).map(|amount| (format!("user-{amount}"), amount));
        for (id, balance) in filled.chain(written) {
            let found = self.accounts.entity(id.as_str()).balance(GetBalance).timeout(DEADLINE).await;
            assert_eq!(found, Ok(balance), "{id}");
        }
    }
}

/// Kills one of the processes, checks that the others continue, and replaces it.
async fn kill_and_replace_one(founders: usize) {
    let _alone = alone().await;
    let mut cluster = Watched::start(founders).await;
    let load = Load::start(&cluster.accounts, CLIENTS);
    let last = founders - 1;
    cluster.processes.kill(last).await.unwrap();
    let before = load.written();
    eventually(DEADLINE, "the others continue to serve", || load.written() > before + 100).await;
    cluster.processes.restart(last).await.unwrap();
    cluster.wait_for_replicas(3).await;
    // With another process killed, the cluster needs the replacement for its majority.
    cluster.processes.kill(0).await.unwrap();
    let before = load.written();
    eventually(DEADLINE, "the others continue to serve with the replacement", || load.written() > before + 100).await;
    let written = load.finish().await;
    cluster.check_balances(written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_three_processes_is_killed_and_replaced_without_lost_writes() {
    kill_and_replace_one(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_seven_processes_is_killed_and_replaced_without_lost_writes() {
    kill_and_replace_one(7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_under_load_fails_no_request() {
    let _alone = alone().await;
    let mut cluster = Watched::start(3).await;
    let load = Load::start(&cluster.accounts, CLIENTS);
    for node in 0..3 {
        cluster.processes.leave(node).await.unwrap();
        cluster.wait_for_replicas(2).await;
        cluster.processes.restart(node).await.unwrap();
        cluster.wait_for_replicas(3).await;
    }
    let written = load.finish().await;
    cluster.check_balances(written).await;
}
