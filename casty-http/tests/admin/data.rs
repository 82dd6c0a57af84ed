//! Export, import, and the repair of one entity.

use std::collections::HashMap;
use std::time::Duration;

use casty::data::Map;
use casty::prelude::*;
use casty_http::Show;
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::bank::{Desk, alone, config};
use crate::log::Log;
use casty::storage::MemoryEntityStore;

#[persistent(maps(readings, notes), index(town))]
#[derive(Default)]
struct Meter {
    town: String,
    total: u128,
    /// JSON has neither NaN nor two kinds of `None`.
    factor: f64,
    limit: Option<Option<u8>>,
    #[self_describing]
    extra: Value,
    owner: Option<EntityRef<crate::bank::Account>>,
    readings: Map<u64, String>,
    notes: Map<(String, u8), Option<u8>>,
}

#[actor(name = "admin.Meter", messages = "meters")]
impl Meter {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn install(&mut self, town: String, ctx: &mut Ctx<Self>) {
        self.town = town;
        self.total = u128::MAX;
        self.factor = f64::NAN;
        self.limit = Some(None);
        self.extra = json!({ "a\nb": [0.1, null] });
        self.owner = Some(ctx.entity("account", "ann"));
        self.notes.insert(("é".to_owned(), 1), None);
    }

    /// Adds readings, and drops the last one. Replies with its key.
    #[message]
    fn read(&mut self, count: usize, bytes: usize) -> u64 {
        let last = (0..=count).map(|_| self.readings.push("x".repeat(bytes))).fold(0, u64::max);
        self.readings.remove(last);
        last
    }

    #[message]
    fn figures(&self) -> (String, usize, usize, bool) {
        let is_exact = self.factor.is_nan() && self.limit == Some(None) && self.total == u128::MAX;
        (self.town.clone(), self.readings.len(), self.readings.iter().count(), is_exact)
    }
}

#[message]
enum Vote {
    For(String),
}

#[persistent(events = Vote)]
#[derive(Default)]
struct Poll {
    votes: HashMap<String, u64>,
}

impl EventSourced for Poll {
    fn apply(&mut self, Vote::For(name): Vote) {
        *self.votes.entry(name).or_default() += 1;
    }
}

#[actor(name = "admin.Poll", messages = "polls")]
impl Poll {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn cast(&mut self, name: String, ctx: &mut Ctx<Self>) -> u64 {
        ctx.emit(self, Vote::For(name.clone()));
        self.votes[&name]
    }
}

async fn start(config: NodeConfig) -> (Node, Entities<Meter>, Desk) {
    let (node, _, desk) = alone(config).await;
    let meters = node.entities::<Meter>("meter").passivate_after(Duration::from_millis(50)).start().await.unwrap();
    desk.admin
        .show_state(&meters, Show::all())
        .unwrap()
        .allow_repair(&meters)
        .backups(desk.folder.path().join("backups"), None);
    (node, meters, desk)
}

/// Returns the lines of an export, and its last line.
async fn export(desk: &Desk, query: &str) -> (String, Value) {
    let (status, answer) = desk.download(&format!("export?{query}"), None).await;
    let mut text = String::from_utf8(answer).unwrap();
    assert_eq!(status, 200, "{text}");
    let last = text.split_off(text.trim_end().rfind('\n').map_or(0, |end| end + 1));
    (text, serde_json::from_str(&last).unwrap())
}

async fn import(desk: &Desk, query: &str, lines: impl Into<Vec<u8>>) -> (u16, Value) {
    let (status, answer) =
        desk.download(&format!("import?{query}"), Some(("application/x-ndjson", lines.into()))).await;
    (status, serde_json::from_slice(&answer).unwrap())
}

async fn back_up(desk: &Desk) -> String {
    let name = desk.post("backup", json!({})).await.json()["name"].as_str().unwrap().to_owned();
    desk.until("cluster", |report| report["backup"]["state"] == "done").await;
    name
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_gives_another_cluster_the_same_entities_with_their_maps_and_indexes() {
    let (_first, meters, desk) = start(config(1).groups(3)).await;
    let ids: Vec<_> = (0..300).map(|number| format!("m\"{number}\n")).collect();
    try_join_all(ids.iter().map(|id| meters.ask(id.as_str(), Install { town: "Ulm".to_owned() }))).await.unwrap();
    let large = meters.entity("large");
    large.install("Aalen".to_owned()).await.unwrap();
    for _ in 0..3 {
        large.read(2_000, 500).await.unwrap();
    }
    let (lines, last) = export(&desk, "").await;
    let end = &last["end"];
    assert_eq!([&end["entities"], &end["entries"], &end["failed"]], [301, 6_301, 0], "{last}");
    assert_eq!(end["left_out"], json!(["account"]));
    let backup = back_up(&desk).await;
    large.read(1, 1).await.unwrap();
    assert!(export(&desk, &format!("type=meter&backup={backup}")).await.0 == lines, "the backup has other lines");

    let (_second, copies, other) = start(config(2)).await;
    assert_eq!(import(&other, "dry_run=true", lines.clone()).await.1["entities"], 301);
    assert_eq!(export(&other, "").await.0, "");
    // The first import is interrupted among the entries of one map.
    let part: String = lines.split_inclusive('\n').take(3_000).collect();
    assert_eq!(import(&other, "", part.clone()).await.0, 409, "entries are missing");
    for (query, lines) in [("partial=true", part), ("", lines.clone()), ("", lines.clone())] {
        let (status, answer) = import(&other, query, lines).await;
        assert_eq!(status, 200, "{answer}");
    }
    assert!(export(&other, "").await.0 == lines, "the copy has other lines");
    assert_eq!(copies.entity("large").figures().await, Ok(("Aalen".to_owned(), 6_000, 6_000, true)));
    assert_eq!(copies.entity("large").read(0, 0).await, Ok(6_003), "no key is used again");
    assert_eq!(copies.index(Meter::BY_TOWN).at("Ulm").count().await, Ok(300));
}

#[tokio::test]
async fn hidden_values_stay_in_the_cluster_and_an_import_keeps_them() {
    let log = Log::get();
    let (_node, accounts, desk) = alone(config(1)).await;
    accounts.entity("hid").open(70).await.unwrap();
    assert_eq!(desk.download("export?type=account", None).await.0, 403);
    desk.admin.show_state(&accounts, Show::all_except(["pin"])).unwrap();
    let (line, _) = export(&desk, "type=account&id=hid").await;
    assert!(line.contains(r#""hidden":{"pin":null,"card":{"number":"hidden","expires":"2029-04"}}"#), "{line}");
    assert!(!line.contains("4111") && !line.contains("4711"), "{line}");

    let edited = line.replace(":70", ":75");
    assert!(import(&desk, "", edited.clone()).await.1["detail"].as_str().unwrap().contains("allows to repair"));
    assert_eq!(desk.post("delete", json!({"type": "account", "id": "hid"})).await.status, 403);
    desk.admin.allow_repair(&accounts);
    let (status, answer) = import(&desk, "dry_run=true", edited.replace(r#""hid""#, r#""new""#)).await;
    assert!(status == 409 && answer["detail"].as_str().unwrap().contains("does not exist"), "{answer}");
    assert_eq!(import(&desk, "", edited).await.1["fields"], json!(["cents"]));
    assert!(log.text().contains(r#"operator=repairer entity_type=account entities=["hid"] fields=cents"#));

    desk.admin.allow_full_export(&accounts);
    let (line, _) = export(&desk, "type=account").await;
    assert!(line.contains(r#""cents":75,"pin":4711,"card":{"number":"4111-1111""#), "{line}");
    import(&desk, "", line).await;
    assert!(!log.text().contains("4111-1111"));

    let set = r#"{"type":"account","id":"hid","version":1,"set":{"pin":1,"card.number":"2"}}"#;
    let (_, checked) = import(&desk, "dry_run=true", set).await;
    let values = checked["diffs"][0]["values"].as_array().unwrap();
    assert!(values.len() == 2 && values.iter().all(|value| value["old"] == "\"hidden\""), "{checked}");
    let url = format!("http://{}/api/v1/export?type=account", desk.address);
    let request = move || {
        let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
        let response = agent.get(url).header("authorization", "Bearer export-only-0123456789abcdef").call();
        response.unwrap().body_mut().read_to_string().unwrap()
    };
    let shown = tokio::task::spawn_blocking(request).await.unwrap();
    assert!(shown.contains(r#""cents":75"#) && !shown.contains("4111") && !shown.contains("4711"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dry_run_of_a_put_back_in_several_parts_counts_the_entries_that_no_part_has() {
    let (_node, meters, desk) = start(config(1)).await;
    let large = meters.entity("large");
    for _ in 0..3 {
        large.read(100, 16_000).await.unwrap();
    }
    let backup = back_up(&desk).await;
    let put_back = async |dry_run: bool| {
        desk.post("put-back", json!({"type": "meter", "id": "large", "backup": backup, "dry_run": dry_run}))
            .await
            .json()
    };
    assert_eq!(put_back(true).await["diffs"], json!([]));
    large.read(2, 1).await.unwrap();
    assert_eq!(put_back(true).await["diffs"][0]["maps"], json!({"readings": {"added": 0, "changed": 0, "removed": 2}}));
    assert_eq!(large.figures().await.unwrap().1, 302);
    assert_eq!(put_back(false).await["fields"], json!(["readings"]));
    assert_eq!(large.figures().await.unwrap().2, 300);
}

#[tokio::test]
async fn a_wrong_line_is_refused_with_its_number_and_cause_and_nothing_is_written() {
    let (_node, meters, desk) = start(config(1)).await;
    meters.entity("a").install("Ulm".to_owned()).await.unwrap();
    let (lines, _) = export(&desk, "type=meter").await;
    let lines = lines.replace(r#""id":"a""#, r#""id":"b""#);
    let (head, entry) = lines.trim_end().split_once('\n').unwrap();
    for (wrong, cause) in [
        (head.replace("\"town\"", "\"twon\""), "`fields` has the unknown member `twon`; use `town`, "),
        (head.replace(r#""town":"Ulm","#, ""), "`fields` lacks `town`"),
        (
            head.replace(r#""town":"Ulm""#, r#""town":7"#),
            "`town` is wrong: invalid type: integer `7`, expected a string",
        ),
        (head.replace(r#""town":"Ulm""#, r#""town":"Ulm","town":"Bonn""#), "it has `town` twice"),
        (head.replace("Ulm", &"x".repeat(4 << 20)), "and the limit is 3145728"),
        (head.replace(r#""version":1"#, r#""version":2"#), "it has version 2 of the state, and this program has 1"),
        (head.replace(r#""id":"b""#, r#""id":7"#), "`id` is wrong"),
        (head[..40].to_owned(), "it is not one JSON object: EOF"),
        (format!("[{head}]"), "it is not one JSON object"),
        (entry.replace("notes", "nodes"), "its type has no map `nodes`"),
        (entry.replace("null", "256"), "`value` is wrong: invalid value"),
        (entry.replace("é", &"x".repeat(600)), "`key` is wrong: it takes"),
        ("{\0\"\0".to_owned(), "it is not UTF-8"),
    ] {
        // The line is of another entity, so that it has only this mistake.
        let wrong = wrong.replace(r#""id":"b""#, r#""id":"d""#);
        let (status, answer) = import(&desk, "first_line=11", format!("{lines}\n{wrong}\n")).await;
        let detail = answer["detail"].as_str().unwrap_or_default();
        assert!(
            status == 409 && detail.starts_with("cannot import line 14: ") && detail.contains(cause),
            "{cause}: {detail}"
        );
    }
    let (status, answer) = import(&desk, "", format!("{head}\n{}", entry.replace("\"value\"", "\"hidden\""))).await;
    assert!(status == 409 && answer["detail"].as_str().unwrap().contains("it has hidden parts"), "{answer}");
    assert_eq!(meters.exists("b").await, Ok(false));
    assert_eq!(import(&desk, "", format!("\u{feff}{head}\r\n\r\n\u{feff}{entry}")).await.1["entries"], 1);
    let (status, answer) = import(&desk, "", entry.replace(r#""id":"b""#, r#""id":"c""#)).await;
    assert!(status == 409 && meters.exists("c").await == Ok(false), "an entry creates no entity: {answer}");
}

#[tokio::test]
async fn one_entity_is_put_back_from_a_backup_and_deleted() {
    let (_node, meters, desk) = start(config(1)).await;
    for id in ["a", "b"] {
        meters.entity(id).install("Ulm".to_owned()).await.unwrap();
        meters.entity(id).read(3, 1).await.unwrap();
    }
    let backup = back_up(&desk).await;
    for id in ["a", "b", "c"] {
        meters.entity(id).install("Bonn".to_owned()).await.unwrap();
        meters.entity(id).read(2, 1).await.unwrap();
    }
    let mut changes = meters.subscribe("a", Figures);
    assert_eq!(changes.try_next().await.unwrap().unwrap().1, 5);
    let put_back = async |id: &str, backup: &str| {
        desk.post("put-back", json!({"type": "meter", "id": id, "backup": backup})).await
    };
    let checked =
        desk.post("put-back", json!({"type": "meter", "id": "a", "backup": backup, "dry_run": true})).await.json();
    let values = json!([
        {"path": "town", "old": "\"Bonn\"", "new": "\"Ulm\""},
        {"path": "readings[4]", "old": "\"x\"", "new": null},
        {"path": "readings[5]", "old": "\"x\"", "new": null},
    ]);
    assert_eq!(checked["diffs"][0]["values"], values, "{checked}");
    assert_eq!(put_back("a", &backup).await.json()["fields"], json!(["readings", "town"]));
    assert_eq!(put_back("a", &backup).await.json()["changed"], 0);
    assert_eq!(changes.try_next().await, Ok(Some(("Ulm".to_owned(), 3, 3, true))));
    assert_eq!(meters.entity("a").read(0, 1).await, Ok(7), "no key is used again");
    assert_eq!(meters.entity("b").figures().await.unwrap().1, 5);
    assert_eq!([put_back("c", &backup).await.status, put_back("a", "../tokens").await.status], [404, 404]);

    let delete = async || desk.post("delete", json!({"type": "meter", "id": "b"})).await.status;
    assert_eq!([delete().await, delete().await], [200, 404]);
    assert_eq!(meters.index(Meter::BY_TOWN).at("Bonn").count().await, Ok(1));
    assert_eq!(put_back("b", &backup).await.status, 200);
    assert_eq!(meters.entity("b").figures().await, Ok(("Ulm".to_owned(), 3, 3, true)));
}

#[tokio::test]
async fn a_state_with_events_gets_a_new_snapshot() {
    let (node, _, desk) = alone(config(1)).await;
    let polls = node.entities::<Poll>("poll").start().await.unwrap();
    desk.admin.show_state(&polls, Show::all()).unwrap().allow_repair(&polls);
    for _ in 0..3 {
        polls.entity("mayor").cast("ann".to_owned()).await.unwrap();
    }
    let (line, _) = export(&desk, "type=poll").await;
    assert_eq!(import(&desk, "", line.replace(r#""ann":3"#, r#""ann":30"#)).await.0, 200);
    assert_eq!(polls.entity("mayor").cast("ann".to_owned()).await, Ok(31));
    assert_eq!(export(&desk, "type=poll").await.0, line.replace(r#""ann":3"#, r#""ann":31"#));
}

/// Loading it panics while its number is 13, but not when that number is written.
#[persistent(after_restore = Self::check)]
struct Lock {
    number: u64,
}

#[actor(name = "admin.Lock", messages = "locks")]
impl Lock {
    fn new(_: EntityId) -> Self {
        Self { number: 0 }
    }

    fn check(&mut self) {
        assert_ne!(self.number, 13);
    }

    #[message]
    fn turn(&mut self, by: u64) -> u64 {
        self.number += by;
        self.number
    }
}

#[tokio::test]
async fn an_entity_that_cannot_be_loaded_is_replaced_or_deleted_and_never_starts_empty() {
    let (node, _, desk) = alone(config(1)).await;
    let locks = node.entities::<Lock>("lock").passivate_after(Duration::from_millis(1)).start().await.unwrap();
    desk.admin.show_state(&locks, Show::all()).unwrap().allow_repair(&locks);
    for id in ["a", "b"] {
        locks.entity(id).turn(13).await.unwrap();
    }
    desk.until("cluster", |report| report["nodes"][0]["details"]["entities"] == 0).await;
    assert_eq!(export(&desk, "type=lock").await.1["end"]["failed"], 2);
    let line = |rest: &str| format!(r#"{{"type":"lock","id":"a","version":1,{rest}}}"#);
    for refused in [r#""hidden":{"number":null}"#, r#""fields":{"number":13}"#] {
        assert_eq!(import(&desk, "", line(refused)).await.0, 409);
        assert!(locks.entity("a").turn(1).await.is_err());
    }
    assert_eq!(import(&desk, "", line(r#""fields":{"number":7}"#)).await.0, 200);
    assert_eq!(locks.entity("a").turn(1).await, Ok(8));
    assert_eq!(desk.post("delete", json!({"type": "lock", "id": "b"})).await.status, 200);
    assert_eq!(locks.entity("b").turn(1).await, Ok(1));
}

#[tokio::test]
async fn a_cluster_that_is_not_upgraded_exports_and_refuses_changes() {
    let (_node, accounts, desk) = alone(config(1).level_max(1)).await;
    desk.admin.allow_full_export(&accounts).allow_repair(&accounts);
    accounts.entity("ann").open(1).await.unwrap();
    let (line, _) = export(&desk, "type=account").await;
    let (status, answer) = import(&desk, "", line).await;
    assert!(status == 409 && answer["detail"].as_str().unwrap().contains("upgrade all nodes"), "{answer}");
}

#[tokio::test]
async fn an_export_of_all_types_names_those_in_a_database() {
    let (node, meters, desk) = start(config(1).entity_store("db", MemoryEntityStore::default())).await;
    let polls = node.entities::<Poll>("poll").stored_in("db").start().await.unwrap();
    desk.admin.show_state(&polls, Show::all()).unwrap();
    polls.entity("mayor").cast("ann".to_owned()).await.unwrap();
    meters.entity("a").install("Ulm".to_owned()).await.unwrap();
    let (_, last) = export(&desk, "").await;
    assert_eq!([&last["end"]["entities"], &last["end"]["left_out"]], [&json!(1), &json!(["account", "poll"])]);
}
