//! An operator's lines meet hooks, singletons and entities that cannot start.

use std::time::Duration;

use casty::data::Map;
use casty::monitor::{ExportSummary, ImportReport, JsonLines, MonitorError};
use casty::prelude::*;
use casty::testkit::TestCluster;
use tokio::time::sleep;

#[persistent(except(total), maps(lines), after_restore = Self::add_up)]
#[derive(Default)]
struct Ledger {
    owner: String,
    bookings: u64,
    lines: Map<u64, i64>,
    total: i64,
}

#[actor(name = "repairs.Ledger", messages = "ledgers")]
impl Ledger {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    fn add_up(&mut self) {
        self.total = self.lines.iter().map(|(_, cents)| cents).sum();
    }

    #[message]
    async fn book(&mut self, cents: i64, seconds: u64) -> (String, u64, i64) {
        sleep(Duration::from_secs(seconds)).await;
        self.lines.push(cents);
        self.bookings += 1;
        self.total += cents;
        (self.owner.clone(), self.bookings, self.total)
    }
}

/// It cannot start while its period is 0.
#[persistent]
struct Timer {
    period: u64,
}

#[actor(name = "repairs.Timer", messages = "timers")]
impl Timer {
    fn new(_: EntityId) -> Self {
        Self { period: 1 }
    }

    async fn on_start(&mut self, _: &mut Ctx<Self>) -> Result<(), BoxError> {
        sleep(Duration::from_millis(10)).await;
        if self.period == 0 { Err("its period is 0".into()) } else { Ok(()) }
    }

    #[message]
    fn get_period(&self) -> u64 {
        self.period
    }
}

pub(super) async fn export(cluster: &TestCluster, lines: &JsonLines) -> String {
    let export = cluster.node().monitor().export(lines.clone());
    let written = tokio::task::spawn_blocking(move || {
        let mut text = Vec::new();
        let mut summary = ExportSummary::default();
        export.write_to(&mut text, &mut summary).unwrap();
        (text, summary)
    });
    let (text, summary) = written.await.unwrap();
    assert_eq!(summary.errors, [""; 0]);
    String::from_utf8(text).unwrap()
}

pub(super) async fn import(cluster: &TestCluster, lines: &JsonLines, text: &str) -> ImportReport {
    cluster.node().monitor().import(std::slice::from_ref(lines), text.to_owned().into(), 1).await.unwrap()
}

pub(super) async fn check(cluster: &TestCluster, lines: &JsonLines, text: &str, first_line: u64) -> ImportReport {
    let monitor = cluster.node().monitor();
    monitor.check_import(std::slice::from_ref(lines), text.to_owned().into(), first_line).await.unwrap()
}

fn entry(id: &str, key: u64, cents: i64) -> String {
    format!("{{\"type\":\"ledger\",\"id\":\"{id}\",\"map\":\"lines\",\"key\":{key},\"value\":{cents}}}\n")
}

const ANN: &str = "{\"type\":\"ledger\",\"id\":\"ann\",\"version\":1,\"fields\":{\"owner\":\"Ann\",\"bookings\":2},\"maps\":{\"lines\":{}}}\n";

#[tokio::test]
async fn many_entities_of_several_groups_are_compared_with_their_own_states() {
    let cluster = TestCluster::start().configure(|config| config.groups(5)).await;
    cluster.entities::<Ledger>("ledger").await;
    let lines = JsonLines::of::<Ledger>("ledger");
    // Large states and those with entries are read alone.
    let entity = |number: usize| {
        let id = number.to_string();
        let owner = id.repeat(if number % 200 == 150 { 10_000 } else { 1 });
        let entries = if number.is_multiple_of(7) { entry(&id, 0, 1) } else { String::new() };
        ANN.replace("ann", &id).replace("Ann", &owner) + &entries
    };
    let even: String = (0..600).step_by(2).map(entity).collect();
    assert_eq!(import(&cluster, &lines, &even).await.error, None);

    let all: String = (0..600).map(entity).collect();
    let refused = import(&cluster, &lines, &[&*all, &entry("nobody", 0, 1), &entry("none", 0, 1)].concat()).await;
    assert_eq!(refused.error.unwrap().line, all.lines().count() as u64 + 1);
    let new: Vec<_> = check(&cluster, &lines, &all, 1).await.diffs.into_iter().map(|diff| diff.id).collect();
    assert_eq!(new, (1..600).step_by(2).map(|number| number.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn after_restore_sees_the_imported_entries() {
    let cluster = TestCluster::start().await;
    let ann = cluster.entities::<Ledger>("ledger").await.entity("ann");
    let lines = JsonLines::of::<Ledger>("ledger");
    assert_eq!(
        import(&cluster, &lines, &[ANN, &entry("ann", 0, 100), &entry("ann", 1, -30)].concat()).await.error,
        None
    );
    assert_eq!(ann.book(1, 0).await.unwrap().2, 71);
    assert_eq!(import(&cluster, &lines, &[entry("ann", 1, -40), entry("ann", 7, 5)].concat()).await.error, None);
    assert_eq!(check(&cluster, &lines, ANN, 1).await.overwritten.entries, 4, "a replaced entry counts once");
    assert_eq!(ann.book(0, 0).await.unwrap().2, 66);
    cluster.restart().await;
    assert_eq!(ann.book(0, 0).await.unwrap().2, 66);
}

#[tokio::test]
async fn a_dry_run_says_what_is_lost_and_set_changes_one_field() {
    let cluster = TestCluster::start().await;
    let ann = cluster.entities::<Ledger>("ledger").await.entity("ann");
    let lines = JsonLines::of::<Ledger>("ledger");
    assert_eq!(check(&cluster, &lines, ANN, 1).await.overwritten.entities, 0);
    for cents in [100, -30] {
        ann.book(cents, 0).await.unwrap();
    }
    let lost = check(&cluster, &lines, ANN, 1).await.overwritten;
    assert_eq!((lost.entities, lost.fields, lost.entries), (1, ["owner".to_owned()].into(), 2));

    let set = r#"{"type":"ledger","id":"ann","version":1,"set":{"owner":"Anne"}}"#;
    assert_eq!(check(&cluster, &lines, set, 1).await.overwritten.entries, 0);
    assert_eq!(import(&cluster, &lines, set).await.error, None);
    assert_eq!(ann.book(1, 0).await, Ok(("Anne".to_owned(), 3, 71)));
    for (wrong, cause) in [
        (set.replace("\"ann\"", "\"bob\""), "the entity does not exist"),
        (set.replace("owner", "onwer"), "`set` has the unknown member `onwer`"),
        (set.replace("\"set\"", "\"fields\":{},\"set\""), "the line has the unknown member `fields`"),
        ([ANN, &entry("bob", 0, 1)].concat(), "the entity does not exist"),
    ] {
        let error = check(&cluster, &lines, &wrong, 1).await.error.unwrap();
        assert!(error.is_wrong && error.cause.starts_with(cause), "{error}");
    }
    let continued = check(&cluster, &lines, &entry("bob", 0, 1), 2_001).await;
    assert_eq!(continued.error, None, "an earlier part of the file may create it");
}

#[tokio::test]
async fn a_delete_behind_a_slow_handler_says_that_it_may_still_happen() {
    let cluster = TestCluster::start().await;
    let ledgers = cluster.entities::<Ledger>("ledger").await;
    ledgers.entity("ann").book(1, 0).await.unwrap();
    ledgers.entity("ann").book(1, 8).await.unwrap_err();
    ledgers.entity("ann").book(1, 20).await.unwrap_err();
    let error = cluster.node().monitor().delete("ledger", "ann").await.unwrap_err();
    assert!(matches!(&error, MonitorError::Unknown(why) if why.contains("may still take the change")), "{error}");
}

fn period(entity_type: &str, id: &str, period: u64) -> String {
    format!(r#"{{"type":"{entity_type}","id":"{id}","version":1,"fields":{{"period":{period}}}}}"#)
}

#[tokio::test]
async fn a_singleton_gets_no_second_instance_and_is_repaired_when_it_cannot_start() {
    let cluster = TestCluster::start().await;
    let timer = cluster.singleton::<Timer>("timer").await;
    let lines = JsonLines::of::<Timer>("timer");
    let error = import(&cluster, &lines, &period("timer", "other", 5)).await.error.unwrap();
    assert_eq!(error.cause, "its type is a singleton, whose only id is `timer`");
    for is_deleted in [false, true] {
        assert_eq!(import(&cluster, &lines, &period("timer", "timer", 0)).await.error, None);
        timer.get_period().await.unwrap_err();
        match is_deleted {
            true => cluster.node().monitor().delete("timer", "timer").await.unwrap(),
            false => assert_eq!(import(&cluster, &lines, &period("timer", "timer", 5)).await.error, None),
        }
        assert_eq!(timer.get_period().await, Ok(if is_deleted { 1 } else { 5 }));
    }
}

#[tokio::test]
async fn a_repair_gets_past_the_calls_for_which_an_entity_cannot_start() {
    let cluster = TestCluster::start().await;
    let timer = cluster.entities::<Timer>("timer").await.entity("a");
    let lines = JsonLines::of::<Timer>("timer");
    assert_eq!(import(&cluster, &lines, &period("timer", "a", 0)).await.error, None);
    let repair = async {
        sleep(Duration::from_millis(5)).await;
        import(&cluster, &lines, &period("timer", "a", 5)).await.error
    };
    let (called, error) = tokio::join!(timer.get_period(), repair);
    assert!(called.is_err() && error.is_none(), "{called:?} {error:?}");
    assert_eq!(timer.get_period().await, Ok(5));
}
