//! Splits that meet a slow voter or a shutdown.

use std::sync::Arc;
use std::time::Duration;

use casty::GroupId;
use casty::prelude::*;
use casty_tests::bank::Deposit;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, steady};
use casty_tests::gates::Gate;
use parking_lot::Mutex;
use tokio::time::interval;

use super::{accounts, one_group};
use crate::state::counted::Counted;

#[tokio::test(start_paused = true)]
async fn a_group_with_steady_writes_splits_although_one_voter_syncs_slowly() {
    let disks = Mutex::new(Vec::new());
    let cluster = Cluster::start_with(3, |config| {
        let disk = Counted::default();
        disks.lock().push(disk.clone());
        steady(one_group(config)).stores(Arc::new(disk))
    })
    .await;
    let accounts = accounts(cluster.node(0)).await;
    let follower = cluster.other_than(&[cluster.leader_of(GroupId(1), 0).await]);
    disks.lock()[follower].slow_down(Duration::from_millis(300));
    let writes = async {
        let mut pace = interval(Duration::from_millis(20));
        for balance in 1.. {
            assert_eq!(accounts.ask("alice", Deposit { amount: 1 }).await, Ok(balance));
            pace.tick().await;
        }
    };
    tokio::select! {
        () = writes => {}
        _ = cluster.split(1, 64) => {}
    }
}

/// One gate counts its starts. Its `on_stop` waits at the gate with its id.
#[persistent]
struct Tenant {}

#[actor(name = "obstacles.Tenant", messages = "obstacles")]
impl Tenant {
    fn new(_: EntityId) -> Self {
        Self {}
    }

    #[message]
    fn wake(&self) {}

    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        Gate::of(&format!("start of {}", ctx.id())).enter();
        Ok(())
    }

    async fn on_stop(&mut self, ctx: &mut Ctx<Self>) {
        let gate = Gate::of(ctx.id().as_str());
        gate.enter();
        gate.pass().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_split_off_during_a_shutdown_starts_no_singleton() {
    const NAME: &str = "last-tenant";
    let cluster = Cluster::start_with(1, |config| config.groups(2)).await;
    let node = cluster.node(0);
    node.singleton::<Tenant>(NAME).start().await.unwrap().wake().await.unwrap();
    let home = GroupId(1 + (casty::sharding::slot_of(NAME, 0) % 2) as u16);
    let tenants = cluster.entities::<Tenant>("tenant").await.remove(0);
    let other = (0..).map(|number| format!("tenant-{number}")).find(|id| tenants.group_of(id) != home).unwrap();
    tenants.entity(&*other).wake().await.unwrap();
    eventually(DEADLINE, "the split ends the singleton", || {
        node.split_group(home, 1);
        Gate::of(NAME).entered() == 1
    })
    .await;
    let split = async {
        eventually(DEADLINE, "the shutdown ends the other entity", || Gate::of(&other).entered() == 1).await;
        Gate::of(NAME).open(2);
        let has_split = || node.leaders().iter().filter(|(_, leader)| leader.is_some()).count() == 3;
        eventually(DEADLINE, "both halves have a leader", has_split).await;
        Gate::of(&other).open(1);
    };
    tokio::join!(node.shutdown(), split);
    assert_eq!(Gate::of(&format!("start of {NAME}")).entered(), 1);
}
