//! Two nodes are close to each other, and the third is in another region. They have the settings of `docs/deploy.md`.

use std::time::Duration;

use casty::GroupId;
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty_tests::bank::{Account, Deposit, GetBalance};
use casty_tests::cluster::{Cluster, DEADLINE, eventually, insecure, node, ready};
use casty_tests::health::{has, health_with};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::delays::{Delays, address};

/// The distant node. Without its setting, it would lead the meta group and the first data group.
const FAR: usize = 0;

const NEAR_MS: u64 = 2;
const FAR_MS: u64 = 80;

fn config(number: usize, groups: usize, delays: &Delays) -> NodeConfig {
    let config = insecure(&address(number)).node_id(format!("node-{number}")).expected_size(3).groups(groups);
    let config = config.seeds((0..3).map(address)).remove_after(Duration::from_secs(600)).net(delays.of(number));

    let config = config.election_timeout(Duration::from_millis(500)).link_timeout(Duration::from_secs(3));
    match number {
        FAR => config.zone("west-a").avoid_leading(),
        1 => config.zone("east-a"),
        _ => config.zone("east-b"),
    }
}

async fn start(groups: usize) -> (Cluster, Delays) {
    let delays = Delays::new(NEAR_MS);
    delays.set(FAR_MS, |node, _| node == FAR);
    let mut cluster = Cluster::empty().await;
    for node in join_all((0..3).map(|number| node(config(number, groups, &delays)))).await {
        ready(&node).await;
        cluster.add(node);
    }
    (cluster, delays)
}

/// Waits until near nodes lead all groups. Then checks for a minute that no call crosses the distance.
async fn assert_near(cluster: &Cluster, accounts: &Entities<Account>) {
    let groups: Vec<GroupId> = cluster.node(1).groups().into_iter().map(|(group, _)| group).collect();
    let is_near = |group: &GroupId| cluster.leader_now(*group, 1).is_some_and(|leader| leader != FAR);
    eventually(DEADLINE, "near nodes lead", || groups.iter().all(is_near)).await;
    health_with(cluster.node(1), |health| health.status == Status::Ok).await;

    let mut slow = 0;
    for number in 0..120 {
        let account = accounts.entity(format!("user-{number}"));
        let began = Instant::now();
        account.deposit(Deposit { amount: 1 }).await.unwrap();
        account.ask(GetBalance).await.unwrap();
        slow += u32::from(began.elapsed() >= Duration::from_millis(FAR_MS));
        assert!(groups.iter().all(|group| cluster.leader_now(*group, 1) != Some(FAR)));
        sleep(Duration::from_millis(500)).await;
    }
    // A call may meet a hand-over between the near nodes.
    assert!(slow <= 2, "{slow} calls have crossed the distance");
}

#[tokio::test(start_paused = true)]
async fn a_distant_node_leads_no_group_and_keeps_a_majority_when_a_near_one_fails() {
    for groups in [1, 6] {
        let (mut cluster, delays) = start(groups).await;
        let accounts = cluster.entities::<Account>("account").await.remove(1);
        assert_near(&cluster, &accounts).await;
        assert!(!has(&cluster.node(1).monitor().cluster().await.health, FindingKind::ZoneHasMajority));

        cluster.crash(2);
        for number in 0..20 {
            assert_eq!(accounts.entity(format!("user-{number}")).deposit(Deposit { amount: 1 }).await, Ok(2));
        }
        let all_near = || cluster.node(1).groups().iter().all(|(group, _)| cluster.leader_now(*group, 1) == Some(1));
        eventually(DEADLINE, "the near node leads", all_near).await;

        let again = node(config(2, groups, &delays)).await;
        ready(&again).await;
        again.entities::<Account>("account").start().await.unwrap();
        cluster.add(again);
        assert_near(&cluster, &accounts).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_node_leads_while_only_it_has_the_last_write_and_then_hands_over() {
    let (mut cluster, delays) = start(1).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_near(&cluster, &accounts[1]).await;

    delays.set(600_000, |node, _| node == 2);
    assert_eq!(accounts[1].entity("alice").deposit(Deposit { amount: 1 }).await, Ok(1));
    cluster.crash(1);
    delays.set(FAR_MS, |node, _| node == FAR);

    eventually(DEADLINE, "the distant node leads", || cluster.leader_now(GroupId(1), FAR) == Some(FAR)).await;
    eventually(DEADLINE, "the near node leads", || cluster.leader_now(GroupId(1), FAR) == Some(2)).await;
    assert_eq!(accounts[2].entity("alice").deposit(Deposit { amount: 1 }).await, Ok(2));
}
