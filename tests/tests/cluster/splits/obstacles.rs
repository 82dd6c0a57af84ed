//! Splits that meet a slow voter or a shutdown.

use std::sync::Arc;
use std::time::Duration;

use casty::GroupId;
use casty::prelude::*;
use casty_tests::bank::Deposit;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, steady};
use casty_tests::gates::Gate;
use parking_lot::Mutex;
use tokio::time::{interval, timeout};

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
    shut_down_during_a_split("last-tenant", false).await;
    assert_eq!(Gate::of("start of last-tenant").entered(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_during_a_split_and_one_after_it_do_not_wait_for_each_other() {
    shut_down_during_a_split("late-tenant", true).await;
}

/// Splits the group of the singleton `name`. The split ends while the shutdown waits for an entity of another group.
async fn shut_down_during_a_split(name: &'static str, again: bool) {
    let cluster = Cluster::start_with(1, |config| config.groups(2)).await;
    let node = cluster.node(0);
    node.singleton::<Tenant>(name).start().await.unwrap().wake().await.unwrap();
    let home = GroupId(1 + (casty::cluster::slot_of(name, 0) % 2) as u16);
    let tenants = cluster.entities::<Tenant>("tenant").await.remove(0);
    let other = (0..).map(|number| format!("{name}-{number}")).find(|id| tenants.group_of(id) != home).unwrap();
    tenants.entity(&*other).wake().await.unwrap();
    eventually(DEADLINE, "the split ends the singleton", || {
        node.split_group(home, 1);
        Gate::of(name).entered() == 1
    })
    .await;
    let split = async {
        eventually(DEADLINE, "the shutdown ends the other entity", || Gate::of(&other).entered() == 1).await;
        Gate::of(name).open(2);
        let has_split = || node.leaders().iter().filter(|(_, leader)| leader.is_some()).count() == 3;
        eventually(DEADLINE, "both halves have a leader", has_split).await;
        let mut second = node.shutdown();
        if again {
            timeout(Duration::from_millis(500), &mut second).await.expect_err("an `on_stop` still runs");
        }
        Gate::of(&other).open(1);
        if again {
            second.await;
        }
    };
    timeout(DEADLINE, async { tokio::join!(node.shutdown(), split) }).await.unwrap();
}
