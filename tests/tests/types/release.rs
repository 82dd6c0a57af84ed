//! The folders, the database and the contract that the commits cf606ee and 4af1526e wrote.

#[path = "../../fixtures/4af1526e/added.rs"]
#[allow(dead_code, missing_docs, unreachable_pub, reason = "it is compiled as it was written")]
mod added;
#[path = "../../fixtures/cf606ee/program.rs"]
#[allow(missing_docs, unreachable_pub, reason = "it is compiled as it was written")]
mod program;

use std::fs;
use std::time::Duration;

use casty::contract::Contract;
use casty::prelude::*;
use casty::storage::SqliteStore;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, NEWEST_LEVEL, eventually};
use casty_tests::fixtures::{text, unpack};
use program::Program;

/// Unpacks the folders of a fixture. The database is in the first folder.
fn folders(fixture: &str) -> Folders {
    let folders = Folders::new(3);
    for number in 0..3 {
        unpack(&format!("{fixture}/node-{}.redb", number + 1), &folders.path(number).join("casty.redb"));
    }
    unpack(&format!("{fixture}/node-3.journal"), &folders.path(2).join("casty.journal"));
    fs::write(folders.path(2).join("unsynced"), "journal an earlier start of the machine").unwrap();
    unpack(&format!("{fixture}/entities.sqlite"), &folders.path(0).join("entities.sqlite"));
    folders
}

async fn start(folders: &Folders, settings: impl Fn(NodeConfig) -> NodeConfig) -> (Cluster, Program) {
    let store = SqliteStore::open(folders.path(0).join("entities.sqlite")).await.unwrap();
    let cluster = Cluster::start_in_with(folders, |config| settings(config.entity_store("store", store.clone()))).await;
    let program = Program::start(cluster.node(2)).await.unwrap();
    (cluster, program)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_program_has_all_its_values_before_and_after_the_level_rises_and_groups_split() {
    let folders = folders("cf606ee");
    let (mut cluster, program) = start(&folders, |config| config).await;
    assert_eq!(program.read().await.unwrap(), text("cf606ee/values.txt"));
    program.write(3).await.unwrap();
    let changed = program.read().await.unwrap();
    assert_eq!(cluster.node(0).level(), 0, "the nodes can still return to cf606ee");
    cluster.stop().await;
    drop((cluster, program));
    for family in 1..=2 {
        let (mut cluster, program) = start(&folders, |config| config.level_after(Duration::ZERO)).await;
        eventually(DEADLINE, "the level rises", || cluster.live().all(|(_, node)| node.level() == NEWEST_LEVEL)).await;
        cluster.split(family, 64).await;
        assert_eq!(program.read().await.unwrap(), changed);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_folders_of_level_1_open_with_all_values() {
    let folders = folders("4af1526e");
    let (cluster, program) = start(&folders, |config| config).await;
    assert_eq!(cluster.node(2).level(), 1);
    assert_eq!(program.read().await.unwrap(), text("cf606ee/values.txt"));
    assert_eq!(added::read(cluster.node(2)).await.unwrap(), text("4af1526e/added.txt"));
    let readers = added::readers(cluster.node(0)).await.unwrap();
    let planner = added::has_notes(&readers, "planner", &["reminded", "reminder idle", "reminder rare"]);
    let friend = added::has_notes(&readers, "friend", &["handled", "waiting", "posted later"]);
    tokio::time::timeout(casty_tests::cluster::DEADLINE, async { tokio::join!(planner, friend) }).await.unwrap();
}

#[test]
fn the_fingerprints_are_unchanged() {
    assert_eq!(program::shapes(), text("cf606ee/shapes.txt"));
}

#[test]
fn the_contracts_still_fit() {
    for (fixture, is_outdated) in [("cf606ee", true), ("4af1526e", false)] {
        let stored: Contract = text(&format!("{fixture}/casty.contract")).parse().unwrap();
        let changes = stored.changes_to(&Contract::of_this_program().unwrap());
        assert!(changes.iter().all(|change| change.what == "is new"), "{changes:?}");
        assert_eq!(stored.is_outdated(), is_outdated);
    }
}
