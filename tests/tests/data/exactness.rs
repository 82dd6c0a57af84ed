//! Maps and indexes have exactly what was committed, also if release 0.1.2 has left them wrong.

#[path = "../../fixtures/8e07ee94/data.rs"]
#[expect(dead_code, reason = "its `main` has written the fixture")]
mod level_3;
#[path = "../../fixtures/3e5f8880/wrong.rs"]
#[expect(dead_code, reason = "its `main` has written the fixture")]
mod wrong;

use std::time::{Duration, UNIX_EPOCH};

use casty::durable::Key;
use casty::monitor::JsonLines;
use casty::prelude::*;
use casty::testkit::{Program, TestCluster};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, NEWEST_LEVEL, eventually, ready};
use casty_tests::fixtures::unpack;
use tokio::time::timeout;

use self::level_3::*;
use self::wrong::*;
use crate::repairs::export;

async fn assert_no_gaps(baskets: &Entities<Basket>) {
    let expected = [(0..30).collect::<Vec<_>>(), (0..30).rev().collect()];
    for id in 0..20 {
        assert_eq!(baskets.entity(id.to_string()).list().await.unwrap(), expected, "basket {id}");
    }
}

/// Starts a node on a copy of a fixture.
async fn open(fixture: &str, settings: impl Fn(NodeConfig) -> NodeConfig) -> (Folders, Cluster) {
    let folders = Folders::new(1);
    unpack(fixture, &folders.path(0).join("casty.redb"));
    let cluster = Cluster::start_in_with(&folders, settings).await;
    (folders, cluster)
}

/// Returns whether the tables of a node have a text, by itself or as a sort key.
fn stores(node: &Node, text: &str) -> bool {
    let as_sort_key: Vec<_> = text.bytes().map(|byte| byte + 1).collect();
    node.has_stored(text.as_bytes()).unwrap() || node.has_stored(&as_sort_key).unwrap()
}

#[tokio::test]
async fn a_map_with_the_id_of_a_dropped_one_with_other_keys_skips_no_entry() {
    let cluster = TestCluster::start().await;
    let baskets = cluster.entities::<Basket>("basket").await;
    for id in 0..20 {
        baskets.entity(id.to_string()).choose(30, "A".to_owned()).await.unwrap();
        baskets.entity(id.to_string()).discard().await.unwrap();
    }
    // The baskets leave memory before each of the next steps.
    cluster.advance(Duration::from_secs(300)).await;
    for id in 0..20 {
        baskets.entity(id.to_string()).record(30).await.unwrap();
    }
    cluster.advance(Duration::from_secs(300)).await;
    assert_no_gaps(&baskets).await;
}

#[tokio::test]
async fn an_index_is_right_after_two_rollbacks_of_a_version_without_it() {
    for level in [2, NEWEST_LEVEL] {
        let cluster =
            TestCluster::start().program(indexed::program()).configure(|config| config.level_max(level)).await;
        let tickets = cluster.entities::<indexed::Ticket>("ticket").await;
        let mut found = Vec::new();
        for (deploy, changes) in DEPLOYS.into_iter().enumerate() {
            cluster.deploy(if deploy % 2 == 0 { indexed::program() } else { plain::program() }).await.unwrap();
            let Some([ann, bob]) = changes else {
                found.push(timeout(DEADLINE, statuses(&tickets)).await.unwrap());
                continue;
            };
            tickets.ask("ann", SetStatus(ann.to_owned())).await.unwrap();
            tickets.ask("bob", SetStatus(bob.to_owned())).await.unwrap();
        }
        assert_eq!(found, [vec!["ann open", "bob open"], vec!["ann paid"]], "level {level}");
    }
}

#[tokio::test]
async fn a_removed_key_leaves_no_trace_once_no_earlier_release_can_lead() {
    for level in [2, NEWEST_LEVEL] {
        let cluster = TestCluster::start().configure(|config| config.level_max(level)).await;
        let basket = cluster.entities::<Basket>("basket").await.entity("ann");
        basket.choose(1, "ann@example.org".to_owned()).await.unwrap();
        basket.drop_last_option().await.unwrap();
        let lines = export(&cluster, &JsonLines::of::<Basket>("basket")).await;
        assert!(lines.contains("ann@example.org-2") && !lines.contains("ann@example.org-3"), "{lines}");
        // Release 0.1.2 reads no key of a map that lacks its highest one.
        assert_eq!(stores(cluster.node(), "ann@example.org-3"), level == 2, "level {level}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_release_0_1_2_has_left_wrong_heals_after_the_upgrade() {
    // The key in the fixture expires a day after it was written.
    let written = UNIX_EPOCH + Duration::from_secs(1_798_624_800);
    let upgraded =
        |config: NodeConfig| config.program(indexed::program()).level_after(Duration::ZERO).time_of_day(written);
    let (_folders, cluster) = open("3e5f8880/wrong.redb", upgraded).await;
    let baskets = cluster.entities::<Basket>("basket").await.remove(0);
    assert_no_gaps(&baskets).await;

    let tickets = cluster.entities::<indexed::Ticket>("ticket").await.remove(0);
    let is_healed = async { while statuses(&tickets).await != ["ann paid"] {} };
    timeout(DEADLINE, is_healed).await.expect("the index heals");
    eventually(DEADLINE, "no row has the values of the wrong index", || !stores(cluster.node(0), "open")).await;

    assert!(stores(cluster.node(0), "ann@example.org-3"));
    baskets.entity("erased").record(1).await.unwrap();
    assert!(!stores(cluster.node(0), "ann@example.org-3"));

    let repeated = baskets.keyed("keyed", Key::new("first").scope("record")).record(2).await;
    assert_eq!(repeated, Ok(2), "a key without a scope gives its first reply");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_without_the_index_also_removes_the_values_of_a_deleted_entity() {
    let (_folders, cluster) = open("3e5f8880/wrong.redb", |config| config.program(plain::program())).await;
    cluster.entities::<plain::Ticket>("ticket").await;
    eventually(DEADLINE, "no row names the deleted entity", || !stores(cluster.node(0), "bob")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_release_0_1_2_has_stopped_before_its_first_rise_takes_maps() {
    let (_folders, cluster) = open("3e5f8880/unrisen.redb", |config| config).await;
    let baskets = cluster.entities::<Basket>("basket").await.remove(0);
    assert_eq!((baskets.entity("ann").record(1).await, cluster.node(0).level()), (Ok(1), NEWEST_LEVEL));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_formats_of_level_3_are_read_from_the_log_and_the_snapshot_of_the_fixture() {
    let (_folders, cluster) = open("8e07ee94/data.redb", |config| config.program(Program::default())).await;
    let parties = cluster.entities::<Party>("party").await.remove(0);
    assert_eq!(parties.index(Party::BY_SIZE).at(2).count().await, Ok(2));
    for id in ["old", "new"] {
        assert_eq!(parties.entity(id).is_invited("zoe".to_owned()).await, Ok(true));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_level_2_takes_over_maps_indexes_and_keys_that_a_later_one_has_written() {
    let folders = Folders::new(3);
    let earlier = |config: NodeConfig| config.level_newest(2);
    let mut cluster = Cluster::start_in_with(&folders, earlier).await;
    cluster.take(0).shutdown().await;
    cluster.begin_restart_with(&folders, [0], |config| config.level_after(Duration::ZERO)).await;
    ready(cluster.node(0)).await;
    let parties = cluster.entities::<Party>("party").await;
    let mut id = None;
    eventually(DEADLINE, "the later node leads a group", || {
        let ids = (0..20).map(|number| format!("party-{number}"));
        id = ids.into_iter().find(|id| cluster.leader_now(parties[0].group_of(id), 0) == Some(0));
        id.is_some()
    })
    .await;
    let id = id.unwrap();
    let invite = async |node: usize, scope| {
        parties[node].keyed(&*id, Key::new("key").scope(scope)).invite("zoe".to_owned()).await
    };
    assert_eq!(invite(0, "one").await, Ok(1));
    cluster.take(0).shutdown().await;
    assert_eq!(cluster.node(1).level(), 2);
    assert_eq!(invite(1, "another").await, Ok(1), "no scope was stored");
    assert_eq!(parties[1].entity(&*id).is_invited("zoe".to_owned()).await, Ok(true));
    assert_eq!(parties[1].index(Party::BY_SIZE).count().await, Ok(1));
}
