//! Imports that overwrite only the values of their undo point. The clock is paused.

use std::sync::Arc;

use casty::archive::{Condition, MemoryStore};
use casty::data::Map;
use casty::monitor::{JsonLines, UndoPoint};
use casty::prelude::*;
use tokio::time::sleep;

use super::*;

const FIELDS: &str = r#"{"type":"jar","id":"a","version":1,"fields":{"coins":100},"maps":{"labels":{}}}"#;

#[persistent(maps(labels))]
#[derive(Default)]
struct Jar {
    coins: i64,
    labels: Map<u8, u8>,
}

#[actor(name = "archive.Jar", messages = "archive.jar")]
impl Jar {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    async fn add_after(&mut self, coins: i64, millis: u64) -> i64 {
        sleep(Duration::from_millis(millis)).await;
        self.coins += coins;
        self.coins
    }

    #[message]
    fn label(&mut self, key: u8, value: u8) {
        self.labels.insert(key, value);
    }

    #[message]
    fn smash(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }
}

struct Test {
    cluster: Cluster,
    store: Arc<MemoryStore>,
    jar: EntityRef<Jar>,
}

impl Test {
    async fn start() -> Self {
        let store = Arc::<MemoryStore>::default();
        let cluster = Cluster::start_paused(3, |config| config.archive(store.archive(1 << 30))).await;
        let jar = cluster.entities::<Jar>("jar").await[0].entity("a");
        Self { cluster, store, jar }
    }

    async fn undo(&self) -> UndoPoint {
        self.cluster.node(0).monitor().undo_point("jar", vec!["a".into()]).await.unwrap()
    }

    /// Imports a line, and returns whether its entity is skipped.
    async fn skips(&self, undo: &UndoPoint, line: &str) -> bool {
        let types = [JsonLines::of::<Jar>("jar").in_parts().unless_changed_since(undo.clone())];
        let report = self.cluster.node(0).monitor().import(&types, line.to_owned().into(), 1).await.unwrap();
        assert!(report.error.is_none() && report.written.len() + report.skipped.len() == 1, "{report:?}");
        report.written.is_empty()
    }

    async fn add(&self, coins: i64) -> i64 {
        self.jar.add_after(coins, 0).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn an_entity_that_was_created_deleted_or_replaced_since_is_skipped() {
    let test = Test::start().await;
    let undo = test.undo().await;
    test.jar.label(1, 1).await.unwrap();
    assert!(test.skips(&undo, FIELDS).await);

    let undo = test.undo().await;
    test.jar.smash().await.unwrap();
    assert!(test.skips(&undo, FIELDS).await);
    // In a new cell, the entity gets the same number of records again, and the same field for its map.
    sleep(Duration::from_secs(600)).await;
    test.jar.label(1, 2).await.unwrap();
    assert!(test.skips(&undo, FIELDS).await);

    let undo = test.undo().await;
    assert_eq!(test.add(0).await, 0);
    assert!(!test.skips(&undo, FIELDS).await, "a record without a change counts");
    assert_eq!(test.add(0).await, 100);
}

#[tokio::test(start_paused = true)]
async fn a_write_between_the_comparison_and_the_import_stays() {
    let test = Test::start().await;
    test.add(1).await;
    let undo = test.undo().await;
    // The request for the stamp waits behind this handler, and the write arrives behind that request.
    test.jar.send(AddAfter { coins: 0, millis: 200 }).await.unwrap();
    let write = async {
        sleep(Duration::from_millis(100)).await;
        test.jar.add_after(10, 500).await.unwrap();
    };
    let (is_skipped, ()) = tokio::join!(test.skips(&undo, FIELDS), write);
    assert_eq!((test.add(0).await, is_skipped), (11, true));
}

#[tokio::test(start_paused = true)]
async fn a_value_that_returns_after_the_undo_point_stays() {
    let test = Test::start().await;
    test.add(1).await;
    point(test.cluster.node(0)).await;
    test.store.set(Condition::Slow(Duration::from_millis(200)));
    for millis in (0..1_000).step_by(100) {
        let (undo, added) = tokio::join!(test.undo(), test.jar.add_after(10, millis));
        assert_eq!((added, test.add(-10).await), (Ok(11), 1));
        let later = handle(test.cluster.node(0)).written("jar", undo.point().into(), At::Latest).await.unwrap();
        if later.entities[0].writes == 1 {
            assert!(test.skips(&undo, FIELDS).await, "after {millis} ms, the undo point has 11 coins");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_part_overwrites_no_entry() {
    let test = Test::start().await;
    let undo = test.undo().await;
    assert!(!test.skips(&undo, FIELDS).await);
    test.jar.label(2, 7).await.unwrap();
    let entry = |key| format!(r#"{{"type":"jar","id":"a","map":"labels","key":{key},"value":1}}"#);
    assert!(!test.skips(&undo, &entry(1)).await);
    assert!(test.skips(&undo, &entry(2)).await);
}
