//! A map commits with its handler, is undone with it, and goes with its entity.

use casty::actor::Payload;
use casty::cluster::EntityTypeError;
use casty::prelude::*;
use casty::state::ShowFields;
use casty::storage::MemoryEntityStore;
use casty::testkit::TestCluster;
use futures_util::future::join_all;
use serde::Serialize;
use serde_json::{Value, json};

use crate::library::*;

async fn start() -> (TestCluster, EntityRef<Ledger>) {
    let cluster = TestCluster::start().await;
    let ledger = cluster.entities("ledger").await.entity("ann");
    (cluster, ledger)
}

#[derive(Default)]
struct Shown(Value);

impl ShowFields for Shown {
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) {
        self.0[name] = json!(value);
    }
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[tokio::test]
async fn a_history_outgrows_a_state_and_is_read_in_pages_after_a_restart() {
    let (cluster, ledger) = start().await;
    for name in ["a/1", "a/2", "a/3", "b/1", "b/2"] {
        ledger.file(names(&[name]), 1_000_000).await.unwrap();
    }
    assert_eq!(ledger.book(0..1_000, End::Well).await, Ok(999));
    cluster.restart().await;
    assert_eq!(ledger.names("a/".to_owned()).await.unwrap(), ["a/1", "a/2", "a/3"]);
    assert_eq!(ledger.statement(500, 2).await.unwrap(), [(499, 499), (498, 498)]);
    assert_eq!(ledger.totals().await, Ok((499_505, 1_000, 499_500)));
}

#[tokio::test]
async fn an_error_and_a_panic_undo_the_entries_of_their_handler_alone() {
    let (cluster, ledger) = start().await;
    let ends = [End::Error, End::Well, End::Panic, End::Well, End::Error, End::Well];
    let replies = join_all(ends.map(|end| ledger.book(1..3, end).into_future())).await;
    let keys: Vec<_> = replies.into_iter().map(Result::ok).collect();
    assert_eq!(keys, [None, Some(1), None, Some(3), None, Some(5)]);
    assert_eq!(ledger.totals().await, Ok((9, 6, 9)));
    cluster.restart().await;
    assert_eq!(ledger.totals().await, Ok((9, 6, 9)));
}

#[tokio::test]
async fn a_queue_that_was_emptied_uses_no_key_again() {
    let (cluster, ledger) = start().await;
    ledger.book(0..3, End::Well).await.unwrap();
    assert_eq!(ledger.take_first(5).await.unwrap(), [0, 1, 2]);
    cluster.restart().await;
    assert_eq!(ledger.book(7..8, End::Well).await, Ok(3));
    assert_eq!(ledger.take_first(5).await.unwrap(), [7]);
    swept(cluster.node(), 0).await;
}

#[tokio::test]
async fn a_new_map_never_meets_the_rows_of_a_cleared_or_deleted_one() {
    let (cluster, ledger) = start().await;
    for deletes in [false, true, false] {
        ledger.book(0..2_000, End::Well).await.unwrap();
        if deletes {
            ledger.close().await.unwrap()
        } else {
            ledger.forget_lines().await.unwrap()
        }
        assert_eq!(ledger.book(5..7, End::Well).await, Ok(1));
        assert_eq!(ledger.statement(u64::MAX, 9).await.unwrap(), [(1, 6), (0, 5)]);
        cluster.restart().await;
        swept(cluster.node(), 2).await;
    }
    ledger.close().await.unwrap();
    swept(cluster.node(), 0).await;
}

#[tokio::test]
async fn a_handler_beyond_a_limit_is_undone() {
    let cluster = TestCluster::start().await;
    let ledgers = cluster.node().entities::<Ledger>("ledger").map_bytes_max(4_500_000).start().await.unwrap();
    let ledger = ledgers.entity("ann");
    let refused = async |ledger: &EntityRef<Ledger>, names, bytes| match ledger.file(names, bytes).await {
        Err(AskError::TooLarge { what, .. }) => what,
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(&ledger, vec!["k".repeat(513)], 1).await, Payload::MapKey);
    assert_eq!(refused(&ledger, names(&["a"]), (1 << 20) + 1).await, Payload::MapValue);
    assert_eq!(refused(&ledger, names(&["a", "b", "c", "d"]), 1_000_000).await, Payload::MapChanges);
    assert_eq!(refused(&ledgers.entity("i".repeat(1_025)), names(&["a"]), 1).await, Payload::EntityId);
    ledger.file(names(&["a", "b"]), 1_000_000).await.unwrap();
    ledger.file(names(&["c", "d"]), 1_000_000).await.unwrap();
    assert_eq!(refused(&ledger, names(&["e"]), 1_000_000).await, Payload::Maps);
    assert_eq!((ledger.totals().await.unwrap().0, ledger.names(String::new()).await.unwrap().len()), (2, 4));

    // An entity above a lowered limit can still shrink.
    cluster.node().entities::<Ledger>("ledger").map_bytes_max(1_000).start().await.unwrap();
    assert_eq!(ledger.unfile("a".to_owned()).await, Ok(true));
    assert_eq!(refused(&ledger, names(&["e"]), 1).await, Payload::Maps);
}

#[tokio::test]
async fn a_type_is_refused_where_its_entries_have_no_room() {
    let why = |started: Result<Entities<Ledger>, _>| match started {
        Err(EntityTypeError::Data { why, .. }) => why,
        other => panic!("{other:?}"),
    };
    let cluster = TestCluster::start().configure(|config| config.entity_store("rows", MemoryEntityStore::new())).await;
    assert!(why(cluster.node().entities("ledger").stored_in("rows").start().await).contains("remove `stored_in`"));
    assert!(why(cluster.node().entities("ledger").map_bytes_max(2 << 30).start().await).contains("`map_bytes_max`"));
}

#[tokio::test(start_paused = true)]
async fn a_type_is_refused_until_the_cluster_has_its_level() {
    let cluster = casty_tests::cluster::Cluster::start_paused(1, |config| config.level_max(1)).await;
    let error = cluster.node(0).entities::<Ledger>("ledger").start().await.unwrap_err();
    assert!(error.to_string().contains("upgrade all nodes first"), "{error}");
}

#[tokio::test]
async fn an_operator_sees_the_size_and_both_ends_of_a_map() {
    let (cluster, ledger) = start().await;
    ledger.book(100..200, End::Well).await.unwrap();
    ledger.take_first(5).await.unwrap();
    let report = cluster.node().monitor().entity("ledger", "ann").await.unwrap();
    let mut shown = Shown::default();
    report.show::<Ledger>(&mut shown).unwrap();
    let lines = &shown.0["lines"];
    assert_eq!(
        [&lines["len"], &lines["first"][0], &lines["last"][9]],
        [&json!(95), &json!([5, 105]), &json!([99, 199])]
    );
}

#[tokio::test]
async fn an_actor_that_is_no_entity_has_maps_too() {
    let system = ActorSystem::new("test");
    let ledger = system.spawn(Ledger::default()).await.unwrap();
    ledger.book(1..4, End::Well).await.unwrap();
    assert!(ledger.book(1..4, End::Error).await.is_err());
    assert_eq!(ledger.take_first(1).await.unwrap(), [1]);
    assert_eq!(ledger.totals().await, Ok((6, 2, 5)));
}
