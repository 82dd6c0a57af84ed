//! The placement of groups in several zones.

use std::collections::BTreeSet;

use casty::monitor::{FindingKind, Health, Status};
use casty_tests::bank::{Account, Deposit};
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready};
use casty_tests::health::{finding_about, has, health_with};

#[tokio::test(start_paused = true)]
async fn a_cluster_survives_the_loss_of_its_largest_zone() {
    let zones = ["a", "a", "a", "b", "c"];
    let mut cluster = Cluster::empty().await;
    for (number, zone) in zones.iter().enumerate() {
        let seed = cluster.live().next().map_or("127.0.0.1:1".to_owned(), |(_, node)| node.address());
        cluster.add(node(config(number + 1, zones.len()).seeds([seed]).zone(*zone)).await);
    }
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    let last = cluster.node(4);
    eventually(DEADLINE, "every group has a replica in each zone", || {
        let members = last.members();
        let zone = |id| members.iter().find(|member| member.id == id)?.zone();
        last.placements().into_iter().all(|placement| {
            let zones: BTreeSet<_> = placement.replicas.into_iter().filter_map(zone).collect();
            placement.settled && zones.len() == 3
        })
    })
    .await;
    assert_eq!(last.placements()[0].replicas.len(), 3, "with five votes, zone a would have the majority");
    let accounts = cluster.entities::<Account>("account").await;
    let of = |number: u64| accounts[4].entity(format!("user-{number}"));
    for number in 0..40 {
        assert_eq!(of(number).deposit(Deposit { amount: number }).await, Ok(number));
    }
    (0..3).for_each(|number| cluster.crash(number));
    for number in 0..40 {
        assert_eq!(of(number).deposit(Deposit { amount: 1 }).await, Ok(number + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_names_a_zone_whose_loss_would_stop_a_group_until_a_third_zone_has_a_node() {
    let mut cluster = Cluster::empty().await;
    let add = async |cluster: &mut Cluster, number, zone| {
        let seed = cluster.live().next().map_or("127.0.0.1:1".to_owned(), |(_, node)| node.address());
        cluster.add(node(config(number, 3).seeds([seed]).zone(zone)).await);
    };
    for (number, zone) in [(1, "a"), (2, "a"), (3, "b")] {
        add(&mut cluster, number, zone).await;
    }
    let first = cluster.node(0);
    ready(first).await;

    finding_about(first, Status::Ok, FindingKind::ZoneHasMajority, &["zone `a`"]).await;
    let health = first.monitor().cluster().await.health.clone();
    assert_eq!(health.findings.iter().filter(|finding| finding.kind == FindingKind::ZoneHasMajority).count(), 1);

    add(&mut cluster, 4, "c").await;
    let is_safe = |health: &Health| health.status == Status::Ok && !has(health, FindingKind::ZoneHasMajority);
    health_with(cluster.node(0), is_safe).await;
}
