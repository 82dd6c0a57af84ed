//! Nodes that leave the cluster gracefully.

use std::time::Duration;

use casty::GroupId;
use casty::cluster::{Durability, LeaveError, NotReady};
use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, REMOVE_AFTER, config, eventually, node};
use casty_tests::gates::Gate;
use casty_tests::load::Load;
use tokio::time::{Instant, timeout};

use super::joining::{check_balances, fill};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaving_node_first_hands_over_its_groups_and_no_request_fails() {
    let mut cluster = Cluster::start_with(4, |config| config.groups(16)).await;
    let accounts = cluster.entities::<Account>("account").await;
    fill(&accounts[0], 24).await;
    let load = Load::start(&accounts[0], 8);
    let leaver = cluster.leader_of(GroupId::META, 0).await;
    let survivors: Vec<_> = (0..4).filter(|number| *number != leaver).collect();
    // The clients run on node 0, so another node must leave.
    let (leaver, survivors) = if leaver == 0 { (1, vec![0, 2, 3]) } else { (leaver, survivors) };
    timeout(DEADLINE, cluster.node(leaver).leave()).await.unwrap().unwrap();
    let before = load.written();
    eventually(DEADLINE, "the clients are still served", || load.written() > before + 100).await;
    cluster.crash(leaver);
    cluster.settled_on(&survivors).await;
    for (id, balance) in load.finish().await {
        assert_eq!(accounts[0].ask(id, GetBalance).await, Ok(balance));
    }
    check_balances(&accounts[0], 24).await;
    assert!(survivors.iter().all(|number| cluster.held(*number) == 16), "sixteen groups on three nodes");
}

#[tokio::test(start_paused = true)]
async fn a_node_can_leave_although_another_one_has_failed_again_before_it_was_up_to_date() {
    let mut cluster = Cluster::start_with(5, |config| {
        config.durability(Durability::balanced().replicas(5)).remove_after(Duration::from_secs(600))
    })
    .await;
    let accounts = cluster.entities::<Account>("account").await;
    fill(&accounts[0], 24).await;
    cluster.crash(4);
    let again = config(5, 5).seeds([cluster.node(0).address()]).durability(Durability::balanced().replicas(5));
    let again = node(again).await;
    let key = again.me().key;
    eventually(DEADLINE, "the node is admitted", || cluster.node(0).placements().iter().any(|at| !at.settled)).await;
    drop(again);
    eventually(DEADLINE, "the node is down", || !cluster.node(0).members().iter().any(|member| member.key == key))
        .await;
    timeout(DEADLINE, cluster.node(1).leave()).await.expect("the node leaves").unwrap();
    check_balances(&accounts[0], 24).await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_shrinks_to_one_node_and_keeps_all_state() {
    let mut cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    fill(&accounts[2], 12).await;
    for (leaver, rest) in [(0, &[1, 2][..]), (1, &[2])] {
        let node = cluster.take(leaver);
        timeout(DEADLINE, node.leave()).await.unwrap().unwrap();
        drop(node);
        cluster.settled_on(rest).await;
        check_balances(&accounts[2], 12).await;
    }
    timeout(DEADLINE, cluster.node(2).leave()).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_unreachable_for_too_long_stops_when_it_returns() {
    let mut cluster = Cluster::start_with(4, |config| config.remove_after(REMOVE_AFTER)).await;
    let accounts = cluster.entities::<Account>("account").await;
    fill(&accounts[0], 12).await;
    cluster.isolate(3);
    cluster.settled_on(&[0, 1, 2]).await;
    cluster.network.heal();
    let ended = timeout(DEADLINE, cluster.node(3).ended()).await;
    assert_eq!(ended, Ok(NotReady::Removed));
    cluster.crash(3);
    let again = cluster.join(3, 4).await;
    cluster.settled_on(&[0, 1, 2, again]).await;
    check_balances(&accounts[0], 12).await;
}

#[tokio::test]
async fn a_node_without_a_leader_of_the_meta_group_cannot_leave() {
    let mut cluster = Cluster::start(3).await;
    cluster.crash(1);
    cluster.crash(2);
    eventually(DEADLINE, "the node has noticed the crashes", || cluster.node(0).members().len() == 1).await;
    // From now on, time passes as soon as all tasks wait.
    tokio::time::pause();
    let left = cluster.node(0).leave().await;
    assert!(matches!(left, Err(LeaveError::Unavailable { .. })), "{left:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_caller_stopped_waiting_for_the_leave_is_removed_and_stops() {
    let cluster = Cluster::start(4).await;
    let id = cluster.node(3).id();
    let is_planned = || cluster.node(0).placements().iter().any(|at| !at.settled && !at.replicas.contains(&id));
    tokio::select! {
        left = cluster.node(3).leave() => panic!("the node has left before the test stopped waiting: {left:?}"),
        () = eventually(DEADLINE, "the other nodes begin to take over", is_planned) => {}
    }
    assert_eq!(timeout(DEADLINE, cluster.node(3).ended()).await, Ok(NotReady::Removed));
    timeout(DEADLINE, cluster.node(3).leave()).await.unwrap().unwrap();
}

#[persistent]
struct Notifier {
    sent: u64,
}

#[actor]
impl Notifier {
    fn new(_: EntityId) -> Self {
        Self { sent: 0 }
    }

    /// Sends a message when the gate of this entity has opened.
    #[message]
    async fn notify(&mut self, to: EntityRef<Account>, ctx: &mut Ctx<Self>) {
        let gate = Gate::of(ctx.id().as_str());
        gate.enter();
        gate.pass().await;
        self.sent += 1;
        to.send(GetBalance).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_cut_off_and_removed_while_it_left_does_not_wait_for_its_last_write() {
    let cluster = Cluster::start_paused(4, |config| config).await;
    let account = cluster.entities::<Account>("account").await[0].entity("ann");
    let notifiers = cluster.entities::<Notifier>("notifier").await.remove(0);
    let id = cluster.ids_led_by(3, &notifiers, "leaving-notifier").next().unwrap();
    let gate = Gate::of(&id);
    notifiers.entity(id).send(Notify { to: account }).await.unwrap();
    eventually(DEADLINE, "the handler runs", || gate.entered() > 0).await;

    let leaver = cluster.node(3).id();
    let is_planned = || cluster.node(0).placements().iter().any(|at| !at.settled && !at.replicas.contains(&leaver));
    let (left, healed) = tokio::join!(cluster.node(3).leave(), async {
        eventually(DEADLINE, "the other nodes begin to take over", is_planned).await;
        cluster.isolate(3);
        gate.open(100);
        cluster.settled_on(&[0, 1, 2]).await;
        cluster.network.heal();
        Instant::now()
    });
    left.unwrap();
    assert!(healed.elapsed() < Duration::from_secs(5), "{:?}", healed.elapsed());
}
