//! New variants in the folders of nodes: in the fixture, in a backup, and in a cluster that still has a node of an earlier release.

#[path = "../../../fixtures/8e07ee94/variants.rs"]
#[expect(dead_code, reason = "its `main` has written the fixture")]
mod fixture;

use std::time::Duration;

use casty::admin::recover;
use casty::monitor::{ExportSummary, FindingKind, JsonLines, Status as Health};
use casty::prelude::*;
use casty::testkit::Program;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, NEWEST_LEVEL, eventually, ready};
use casty_tests::fixtures::unpack;
use casty_tests::health::{finding, finding_about};

use self::fixture::{PLACES, Put, Show, first, second};
use super::assert_waits;

async fn orders(cluster: &Cluster, number: usize) -> Entities<first::Order> {
    cluster.node(number).entities("order").start().await.unwrap()
}

/// Restarts a node with another program.
async fn restart(cluster: &mut Cluster, folders: &Folders, number: usize, program: fn() -> Program) {
    cluster.take(number).shutdown().await;
    cluster.begin_restart_with(folders, [number], |config| config.program(program()).level_after(Duration::ZERO)).await;
    orders(cluster, number).await;
    ready(cluster.node(number)).await;
}

/// Runs the older program on the data of the fixture, and then the newer one.
async fn check_both_programs(folders: &Folders) {
    let mut cluster = Cluster::start_in_with(folders, |config| config.program(first::program())).await;
    let older = orders(&cluster, 0).await;
    for place in PLACES {
        assert_waits(older.ask(place, Show).await, 2);
    }
    older.ask("plain", Put("key".to_owned())).await.unwrap();
    assert_eq!(older.ask("plain", Show).await.unwrap(), "(Paid, Some((Paid, 1)), Some(Paid))");
    // The index has kept its id. This program could not build it, because it cannot store all entities.
    assert_eq!(older.index(first::Order::BY_STATUS).count().await, Ok(4));
    finding_about(cluster.node(0), Health::Unavailable, FindingKind::NewVariantUsed, &["3 entities", "`order`"]).await;

    restart(&mut cluster, folders, 0, second::program).await;
    let newer = cluster.entities::<second::Order>("order").await.remove(0);
    let shown = ["(Held, None, None)", "(Open, Some((Held, 1)), None)", "(Open, None, Some(Held))"];
    for (place, shown) in PLACES.into_iter().zip(shown) {
        assert_eq!(newer.ask(place, Show).await.unwrap(), shown);
    }
    assert_eq!(newer.index(second::Order::BY_STATUS).at(second::Status::Held).count().await, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_programs_open_the_fixture() {
    let folders = Folders::new(1);
    unpack("8e07ee94/variants.redb", &folders.path(0).join("casty.redb"));
    check_both_programs(&folders).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_keeps_the_variants_for_its_export_and_its_restore() {
    let [original, backup, restored] = [(); 3].map(|()| Folders::new(1));
    let mut cluster = fixture::deploy(&original).await;
    restart(&mut cluster, &original, 0, first::program).await;
    cluster.node(0).backup_cluster(backup.path(0)).await.unwrap();

    let export = cluster.node(0).monitor().export(JsonLines::of::<first::Order>("order")).of_backup(backup.path(0));
    let mut summary = ExportSummary::default();
    let written = tokio::task::spawn_blocking(move || export.write_to(&mut Vec::new(), &mut summary).map(|()| summary));
    assert_eq!(written.await.unwrap().unwrap().errors.len(), PLACES.len());
    cluster.stop().await;

    recover([backup.path(0).to_owned()], restored.path(0)).await.unwrap();
    check_both_programs(&restored).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deploy_beside_a_released_node_becomes_reversible_when_the_level_rises() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.program(first::program()).level_max(2)).await;
    cluster.entities::<first::Order>("order").await;
    for number in [0, 1] {
        restart(&mut cluster, &folders, number, second::program).await;
    }
    // The released node would run new entities of its own groups with the older program. It gets no further group.
    let updated = orders(&cluster, 0).await;
    let mut ids = Vec::new();
    eventually(DEADLINE, "an updated node leads a group", || {
        ids = cluster.ids_led_by(0, &updated, "order").take(4).collect();
        ids.len() == 4
    })
    .await;
    let [field, key, tag, plain] = std::array::from_fn(|number| ids[number].as_str());
    for (id, place) in [(field, "field"), (key, "key"), (tag, "tag"), (plain, "plain")] {
        updated.ask(id, Put(place.to_owned())).await.unwrap();
    }
    let shown = orders(&cluster, 2).await.ask(tag, Show).await.unwrap();
    assert_eq!(shown, "(Open, None, Some(Held))");
    assert_eq!(cluster.node(0).level(), 2);
    finding(cluster.node(0), Health::Ok, FindingKind::OneWayDeploy).await;

    restart(&mut cluster, &folders, 2, second::program).await;
    eventually(DEADLINE, "the level rises", || cluster.live().all(|(_, node)| node.level() == NEWEST_LEVEL)).await;
    // No node runs the type at this level before the cluster has its `back_to`.
    assert_eq!(orders(&cluster, 2).await.ask(tag, Show).await.unwrap(), shown);
    for number in 0..3 {
        restart(&mut cluster, &folders, number, first::program).await;
    }
    let older = orders(&cluster, 0).await;
    assert_eq!(older.ask(plain, Show).await.unwrap(), "(Open, Some((Open, 1)), None)");
    assert_waits(older.ask(field, Show).await, 2);
}
