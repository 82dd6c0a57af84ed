//! The health and `can_stop` know which nodes can run what is stored.

use std::time::Duration;

use casty::monitor::{FindingKind, Status, Stop};
use casty::storage::MemoryEntityStore;
use casty::testkit::sim::{Faults, Scenario, Sim};
use casty::testkit::{Program, TestCluster};
use casty_tests::cluster::{DEADLINE, eventually};
use casty_tests::health::{all_is_well, finding, finding_about, health_with};
use tokio::time::Instant;

use crate::bank::*;

/// Waits until the answer of `can_stop` for a node has this text.
async fn stop(bank: &Bank, node: usize, text: &str) -> Stop {
    let until = Instant::now() + DEADLINE;
    loop {
        let stop = bank.cluster.node(1).monitor().can_stop(bank.cluster.node(node).id().as_str()).await.unwrap();
        if stop.reason.contains(text) {
            return stop;
        }
        assert!(Instant::now() < until, "{stop:?}");
    }
}

const MAY_STOP: &str = "No group loses its majority";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reversible_canary_is_a_note_and_may_stop() {
    let mut bank = Bank::start().await;
    bank.deploy(0, new::program()).await;
    let accounts = bank.accounts(0).await;
    for id in ids() {
        accounts.ask(id, SetNote("kept".to_owned())).await.unwrap();
    }
    let node = bank.cluster.node(1);
    finding_about(node, Status::Ok, FindingKind::MixedVersions, &["versions 1 and 2", "`account`", "can be undone."])
        .await;
    health_with(node, |health| (health.status, health.may_fail) == (Status::Ok, Some(1))).await;
    let report = node.monitor().cluster().await;
    let programs: Vec<_> = report.nodes.iter().map(|node| node.program.clone().unwrap()).collect();
    assert_eq!(programs.iter().map(|program| program.versions[ACCOUNT]).collect::<Vec<_>>(), [2, 1, 1]);
    assert!(programs[0].id != programs[1].id && programs[1].id == programs[2].id, "{programs:?}");
    assert!(stop(&bank, 0, MAY_STOP).await.allowed);
    bank.deploy(0, old::program()).await;
    all_is_well(bank.cluster.node(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_one_way_canary_must_stay_once_it_has_run_an_entity() {
    let mut bank = Bank::start().await;
    bank.deploy(0, migrated::program()).await;
    finding(bank.cluster.node(1), Status::Ok, FindingKind::OneWayDeploy).await;
    assert!(stop(&bank, 0, MAY_STOP).await.allowed, "it has stored nothing");
    let accounts = bank.accounts(1).await;
    for id in ids() {
        accounts.ask(id, SetNote("new".to_owned())).await.unwrap();
    }
    let at_once = bank.cluster.node(1).monitor().can_stop("node-1").await.unwrap();
    assert!(!at_once.allowed, "{at_once:?}");
    let reason =
        "Only node-1 can run the entities of `account` that are stored in version 2. Update node-2 or node-3 first.";
    assert!(!stop(&bank, 0, reason).await.allowed && stop(&bank, 2, MAY_STOP).await.allowed);
    health_with(bank.cluster.node(1), |health| (health.status, &*health.advice) == (Status::Ok, "No node may fail."))
        .await;

    let refused = bank.cluster.node(1).monitor().ask_to_leave("node-1").await.unwrap_err();
    assert!(refused.to_string().contains(reason), "{refused}");

    bank.deploy(0, old::program()).await;
    assert_ne!(bank.cluster.node(0).monitor().cluster().await.health.status, Status::Ok, "the first report");
    let details = ["24 entities of `account`", "in version 2", "have version 1"];
    finding_about(bank.cluster.node(1), Status::Unavailable, FindingKind::VersionWithoutNode, &details).await;
    assert!(accounts.ask("0", Deposit(1)).await.is_err());

    for node in [0, 2] {
        bank.deploy(node, migrated::program()).await;
    }
    assert!(stop(&bank, 0, MAY_STOP).await.allowed);
    bank.deploy(1, migrated::program()).await;
    all_is_well(bank.cluster.node(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replicas_of_a_one_way_canary_move_only_to_updated_nodes() {
    let mut bank = Bank::start().await;
    bank.deploy(0, migrated::program()).await;
    let accounts = bank.accounts(1).await;
    for id in ids() {
        accounts.ask(id, SetNote("new".to_owned())).await.unwrap();
    }
    bank.grow().await;
    let leaving = bank.cluster.take(0);
    let groups_of_canary = || {
        let placements = bank.cluster.node(1).placements();
        placements.iter().filter(|it| it.replicas.contains(&leaving.id())).count()
    };
    let is_refused = async {
        eventually(DEADLINE, "the canary has given up only the meta group", || groups_of_canary() == 3).await;
        finding_about(bank.cluster.node(1), Status::Ok, FindingKind::VersionOnOneNode, &["node-1"]).await;
        for id in ids().cycle().take(500) {
            accounts.ask(id, Deposit(1)).await.unwrap();
        }
    };
    tokio::select! {
        left = leaving.leave() => panic!("the only updated node has left: {left:?}"),
        () = is_refused => {}
    }
    assert_eq!(groups_of_canary(), 3);
    bank.deploy(2, migrated::program()).await;
    leaving.leave().await.unwrap();
    assert_eq!(accounts.ask("0", GetNote).await.unwrap(), "new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_that_has_stored_nothing_makes_no_later_deploy_one_way() {
    let mut bank = Bank::start().await;
    bank.deploy(0, one_way::program()).await;
    bank.deploy(0, far_back::program()).await;
    finding_about(
        bank.cluster.node(1),
        Status::Ok,
        FindingKind::MixedVersions,
        &["versions 1 and 3", "`account`", "can be undone."],
    )
    .await;
}

#[tokio::test]
async fn a_database_counts_the_entities_that_were_refused() {
    let start = TestCluster::start().program(old::program());
    let cluster = start.configure(|config| config.entity_store("rows", MemoryEntityStore::new())).await;
    let accounts = cluster.node().entities::<old::Account>(ACCOUNT).stored_in("rows").start().await.unwrap();
    for (program, is_ok) in [(migrated::program(), true), (old::program(), false)] {
        cluster.deploy(program).await.unwrap();
        all_is_well(cluster.node()).await;
        for id in ["ann", "bob", "ann"] {
            assert_eq!(accounts.ask(id, Deposit(1)).await.is_ok(), is_ok);
        }
    }
    finding_about(
        cluster.node(),
        Status::Unavailable,
        FindingKind::VersionWithoutNode,
        &["At least 2 entities", "`account`", "version 2"],
    )
    .await;
    cluster.deploy(migrated::program()).await.unwrap();
    all_is_well(cluster.node()).await;
}

/// Deposits during the rollouts, and reports an entity that no node can run.
fn deposits(run: &mut Scenario, programs: &[Program]) {
    run.deploys(programs.iter().cloned());
    run.client(|mut client| async move {
        let Ok(accounts) = client.node().entities::<old::Account>(ACCOUNT).start().await else { return };
        while client.goes_on() {
            let error =
                accounts.ask(client.random(0..24).to_string(), Deposit(1)).await.err().map(|error| error.to_string());
            if let Some(error) = error.filter(|error| error.contains("its program is older")) {
                client.violates("no allowed stop leaves an entity without a program", error);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
}

#[test]
fn a_one_way_rollout_ends_and_its_undo_stops_before_the_last_updated_node() {
    let sim = Sim::new(3).durable().faults(Faults::none()).lasting(Duration::from_secs(1));
    sim.run(0..2, |run| deposits(run, &[old::program(), migrated::program()]));
    let failure =
        sim.run_one(0, |run| deposits(run, &[old::program(), migrated::program(), old::program()])).unwrap_err();
    assert_eq!(failure.invariant, "each rollout ends");
    assert!(failure.explanation.contains("Only node-2 can run the entities of `account`"), "{}", failure.explanation);
}

#[test]
fn a_cluster_of_one_restarts_with_each_program() {
    let sim = Sim::new(1).durable().faults(Faults::none()).lasting(Duration::from_secs(1));
    sim.run(0..1, |run| {
        deposits(run, &[old::program(), new::program(), old::program()]);
        run.finally("the older program runs", |client| async move {
            let accounts = client.node().entities::<old::Account>(ACCOUNT).start().await.unwrap();
            assert_eq!(accounts.ask("0", Deposit(1)).await.unwrap().0, "old");
            Ok(())
        });
    });
}
