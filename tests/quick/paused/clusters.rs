//! Takes three nodes through a failover, a flow, a split and a restore.

use std::time::Duration;

use casty::admin::recover;
use casty::durable::{Run, When};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, insecure, node, ready};
use tempfile::TempDir;

const WALLETS: u64 = 16;

#[persistent(cents)]
struct Wallet {
    cents: u64,
}

#[actor(name = "paused.Wallet")]
impl Wallet {
    fn new(_: EntityId) -> Self {
        Self { cents: 0 }
    }

    #[message]
    fn deposit(&mut self, cents: u64) {
        self.cents += cents;
    }

    #[message]
    fn withdraw(&mut self, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_sub(cents).ok_or("too little money")?;
        Ok(())
    }

    #[message]
    fn balance(&self) -> u64 {
        self.cents
    }

    #[flow]
    async fn transfer_slowly(flow: &mut Run<'_, Self>, to: EntityRef<Self>, cents: u64) -> Result<(), String> {
        let from = flow.entity::<Self>("wallet", flow.id());
        flow.call(&from, Withdraw { cents }).undo(Deposit { cents }).await?;
        flow.sleep("clearing", When::after(Duration::from_secs(3))).await;
        flow.call(&to, Deposit { cents }).await;
        Ok(())
    }
}

async fn start_cluster() -> (Cluster, Vec<Entities<Wallet>>) {
    let cluster = Cluster::start_paused(3, |config| config.groups(1).ask_timeout(DEADLINE)).await;
    let wallets = cluster.entities("wallet").await;
    (cluster, wallets)
}

/// Deposits one more cent into each wallet than into the one before.
async fn deposit_into_each(wallets: &Entities<Wallet>) {
    for number in 1..=WALLETS {
        wallets.entity(number.to_string()).deposit(number).await.unwrap();
    }
}

async fn assert_deposits(wallets: &Entities<Wallet>, count: u64) {
    for number in 1..=WALLETS {
        assert_eq!(wallets.entity(number.to_string()).balance().await, Ok(count * number));
    }
}

#[tokio::test(start_paused = true)]
async fn acknowledged_writes_survive_the_crash_of_their_leader() {
    let (mut cluster, wallets) = start_cluster().await;
    let leader = cluster.leader_of(wallets[0].group_of("1"), 0).await;
    deposit_into_each(&wallets[leader]).await;

    cluster.crash(leader);

    let survivor = &wallets[cluster.other_than(&[leader])];
    deposit_into_each(survivor).await;
    assert_deposits(survivor, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_flow_resumes_on_another_node_and_each_call_takes_effect_once() {
    let (mut cluster, wallets) = start_cluster().await;
    let leader = cluster.leader_of(wallets[0].group_of("ann"), 0).await;
    let survivor = &wallets[cluster.other_than(&[leader])];
    let ann = survivor.entity("ann");
    let bob = survivor.entity("bob");
    ann.deposit(100).await.unwrap();

    let mut balances = survivor.subscribe("ann", Balance);
    let run = ann.transfer_slowly(bob.clone(), 30).await.unwrap();
    while balances.next().await.unwrap().unwrap() != 70 {}
    assert_eq!(bob.balance().await, Ok(0), "the money is still under way");
    cluster.crash(leader);

    survivor.outcome("ann", run).await.unwrap().unwrap().unwrap();
    assert_eq!(ann.balance().await, Ok(70));
    assert_eq!(bob.balance().await, Ok(30));
}

#[tokio::test(start_paused = true)]
async fn entities_keep_their_state_when_their_group_splits() {
    let (cluster, wallets) = start_cluster().await;
    deposit_into_each(&wallets[0]).await;

    let child = cluster.split(1, 64).await;

    deposit_into_each(&wallets[1]).await;
    assert_deposits(&wallets[2], 2).await;
    let moved = (1..=WALLETS).filter(|number| wallets[2].group_of(&number.to_string()) == child).count();
    assert!((1..WALLETS as usize).contains(&moved), "{moved} wallets are in the new group");
}

#[tokio::test(start_paused = true)]
async fn a_restored_backup_has_the_earlier_writes_and_none_of_the_later_ones() {
    let (cluster, wallets) = start_cluster().await;
    let backup = TempDir::new().unwrap();
    deposit_into_each(&wallets[0]).await;
    cluster.node(0).backup_cluster(backup.path()).await.unwrap();
    deposit_into_each(&wallets[0]).await;
    drop(cluster);

    // A paused clock wouldn't wait for the threads of a real disk. A single node has no timeout that a busy machine could miss.
    tokio::time::resume();
    let directory = TempDir::new().unwrap();
    let recovery = recover([backup.path().to_owned()], directory.path()).await.unwrap();
    let config = insecure("127.0.0.1:0").cluster_name(recovery.cluster).node_id(recovery.node);
    let restored = node(config.data_dir(directory.path()).ask_timeout(DEADLINE)).await;
    ready(&restored).await;

    assert_deposits(&restored.entities("wallet").start().await.unwrap(), 1).await;
    restored.shutdown().await;
}
