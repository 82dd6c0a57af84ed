//! The points of an archive, and the repairs that read them.

use std::fs;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use casty::admin::Recover;
use casty::archive::{Archive, At};
use casty::data::Map;
use casty::prelude::*;
use casty::testkit::Program;
use casty_http::Show;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::Notify;

use crate::bank::{Account, Desk, alone, config, token};
use crate::client::{JSON, call};

const LINES: &str = "content-type: application/x-ndjson";

/// A cluster of one with an archive. Only requests make points.
struct Bank {
    node: Node,
    accounts: Entities<Account>,
    desk: Desk,
    folder: TempDir,
}

impl Bank {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let archive = Archive::new(folder.path()).every(Duration::from_secs(3_600));
        let (node, accounts, desk) = alone(config(1).archive(archive)).await;
        desk.admin.show_state(&accounts, Show::all_except(["pin"])).unwrap();
        Self { node, accounts, desk, folder }
    }

    /// Returns the bank and a point. Since then, `ann` was written twice, `bob` deleted, `cy` left alone, and `dan` created.
    async fn after_a_mistake() -> (Self, String) {
        let bank = Self::start().await;
        bank.desk.admin.allow_repair(&bank.accounts);
        bank.open(&[("ann", 1), ("bob", 2), ("cy", 3)]).await;
        let good = bank.point().await;
        bank.open(&[("ann", 10), ("ann", 11), ("dan", 4)]).await;
        bank.desk.post("delete", json!({ "type": "account", "id": "bob" })).await.ok();
        (bank, good)
    }

    async fn open(&self, accounts: &[(&str, u64)]) {
        for (id, cents) in accounts {
            self.accounts.entity(*id).open(*cents).await.unwrap();
        }
    }

    async fn point(&self) -> String {
        id_of(&self.desk.post("archive/point", json!({})).await.json())
    }

    async fn lines(&self, path: &str, body: Option<&str>) -> Vec<Value> {
        let (status, answer) = self.desk.download(path, body.map(|body| ("application/x-ndjson", body.into()))).await;
        let answer = String::from_utf8(answer).unwrap();
        assert_eq!(status, 200, "{path}: {answer}");
        answer.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    async fn put_back(&self, query: &str, ids: &str) -> Vec<Value> {
        self.lines(&format!("archive/put-back?type=account&{query}"), Some(ids)).await
    }

    /// Returns the cents of each account in an export.
    async fn cents(&self, query: &str) -> Value {
        let mut lines = self.lines(&format!("export?type=account&{query}"), None).await;
        let last = lines.pop().unwrap();
        assert_eq!(last["end"]["entities"], lines.len(), "{last}");
        lines.iter().map(|line| (id_of(line), line["fields"]["cents"].clone())).collect()
    }
}

fn id_of(value: &Value) -> String {
    value["id"].as_str().unwrap_or_else(|| panic!("expected an id in {value}")).to_owned()
}

/// Returns the values that the lines have at a JSON pointer.
fn each(lines: &[Value], pointer: &str) -> Vec<Value> {
    lines.iter().filter_map(|line| line.pointer(pointer)).cloned().collect()
}

#[track_caller]
fn assert_fails(lines: &[Value], status: u16, cause: &str) {
    let error = &lines[0]["error"];
    assert!(error["status"] == status && error["detail"].as_str().unwrap().contains(cause), "{lines:?}");
}

#[tokio::test]
async fn an_export_has_the_values_of_its_point() {
    let (bank, good) = Bank::after_a_mistake().await;
    bank.point().await;
    assert_eq!(bank.cents(&format!("at={good}")).await, json!({ "ann": 1, "bob": 2, "cy": 3 }));
    assert_eq!(bank.cents(&format!("at={good}&id=bob")).await, json!({ "bob": 2 }));
    assert_eq!(bank.cents("at=latest").await, json!({ "ann": 11, "cy": 3, "dan": 4 }));

    let lines = bank.lines(&format!("export?at={good}"), None).await;
    assert_eq!(each(&lines, "/end/point/id"), [good]);
    assert!(!json!(lines).to_string().contains("4111-1111"), "{lines:?}");
    assert!(!each(&lines, "/fields/pin").contains(&json!(4711)), "{lines:?}");
}

#[tokio::test]
async fn the_entities_that_were_written_between_two_points_are_listed() {
    let (bank, good) = Bank::after_a_mistake().await;
    let since = format!("archive/written?type=account&from={good}");
    let lines = bank.lines(&since, None).await;
    assert_eq!(each(&lines, "/entity/id"), ["ann", "bob", "dan"], "{lines:?}");
    assert_eq!(each(&lines, "/entity/writes"), [2, 1, 1]);
    assert_eq!(each(&lines, "/entity/is_deleted"), [false, true, false]);
    assert_eq!(each(&lines, "/end/after/id"), [good]);

    let end = id_of(&each(&lines, "/end/through")[0]);
    bank.open(&[("cy", 30)]).await;
    assert_eq!(bank.lines(&format!("{since}&to={end}"), None).await, lines);
    let later = bank.lines(&format!("archive/written?type=account&from={end}"), None).await;
    assert_eq!(each(&later, "/entity/id"), ["cy"]);
}

#[tokio::test]
async fn a_dry_run_says_what_a_put_back_would_undo() {
    let (bank, good) = Bank::after_a_mistake().await;
    let lines = bank.put_back(&format!("at={good}&all=true&dry_run=true"), "").await;
    assert_eq!(each(&lines, "/point/id"), [good], "{lines:?}");
    assert_eq!(each(&lines, "/change/diff/id"), ["ann", "bob"], "{lines:?}");
    assert_eq!(each(&lines, "/change/diff/before"), ["stored", "missing"]);
    assert_eq!(each(&lines, "/change/diff/values")[0], json!([{ "path": "cents", "old": "11", "new": "1" }]));
    assert_eq!(each(&lines, "/change/writes"), [2, 1]);
    assert_eq!(each(&lines, "/absent"), ["dan"]);
    assert_eq!(each(&lines, "/end"), [json!({ "found": 3, "changed": 2 })]);
    assert!(each(&lines, "/undo").is_empty());
    let diffs = json!(each(&lines, "/change/diff")).to_string();
    assert!(!diffs.contains("4111-1111") && !diffs.contains("4711"), "{diffs}");
    assert_eq!(bank.cents("").await, json!({ "ann": 11, "cy": 3, "dan": 4 }));
}

#[tokio::test]
async fn a_put_back_changes_only_the_named_entities_and_can_be_undone() {
    let (bank, good) = Bank::after_a_mistake().await;
    let ids = "\"nobody\"\n\"ann\"\r\n\"cy\"\n\"ann\"";
    let lines = bank.put_back(&format!("at={good}"), ids).await;
    assert_eq!(each(&lines, "/end"), [json!({ "found": 2, "changed": 1 })], "{lines:?}");
    assert_eq!(each(&lines, "/absent"), ["nobody"]);
    assert_eq!(bank.cents("").await, json!({ "ann": 1, "cy": 3, "dan": 4 }));

    let entry = &bank.desk.get("audit").await.json()["entries"][0];
    assert!(entry["outcome"] == "done" && entry["entities"][0]["ids"] == json!(["ann"]), "{entry}");

    let again = bank.put_back(&format!("at={good}"), ids).await;
    assert_eq!(each(&again, "/end/changed"), [0]);
    assert!(each(&again, "/undo").is_empty());

    let undo = id_of(&each(&lines, "/undo")[0]);
    bank.put_back(&format!("at={undo}"), ids).await;
    assert_eq!(bank.cents("").await, json!({ "ann": 11, "cy": 3, "dan": 4 }));
}

#[tokio::test]
async fn a_put_back_of_a_type_returns_deleted_entities_with_their_hidden_values() {
    let (bank, good) = Bank::after_a_mistake().await;
    let lines = bank.put_back(&format!("at={good}&all=true"), "").await;
    assert_eq!(bank.cents("").await, json!({ "ann": 1, "bob": 2, "cy": 3, "dan": 4 }), "{lines:?}");
    assert_eq!(bank.accounts.entity("bob").card_number().await.unwrap(), "4111-1111");
}

#[persistent(maps(pages))]
#[derive(Default)]
struct Book {
    pages: Map<u64, String>,
}

static HAS_UNDO: Notify = Notify::const_new();

#[actor(name = "admin.Book", messages = "books")]
impl Book {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn fill(&mut self, pages: usize) {
        for _ in 0..pages {
            self.pages.push("x".repeat(16_000));
        }
    }

    #[message]
    async fn empty_after_undo(&mut self) {
        HAS_UNDO.notified().await;
        self.pages.clear();
    }

    #[message]
    fn thickness(&self) -> usize {
        self.pages.iter().count()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_back_skips_all_parts_of_an_entity_that_is_written_after_its_undo_point() {
    let bank = Bank::start().await;
    let books = bank.node.entities::<Book>("book").start().await.unwrap();
    bank.desk.admin.allow_repair(&books);
    let large = books.entity("large");
    let small = books.entity("small");
    for _ in 0..3 {
        large.fill(100).await.unwrap();
    }
    small.fill(1).await.unwrap();
    let path = format!("archive/put-back?type=book&all=true&at={}", bank.point().await);
    large.fill(1).await.unwrap();
    small.fill(1).await.unwrap();

    large.send(EmptyAfterUndo).await.unwrap();
    let url = format!("http://{}/api/v1/{path}", bank.desk.address);
    let put_back = move || {
        let request = ureq::Agent::config_builder().proxy(None).build().new_agent().post(url);
        let request = request.header("authorization", "Bearer repair-0123456789abcdef");
        let response = request.content_type("application/x-ndjson").send("").unwrap();
        let mut lines = Vec::new();
        for line in BufReader::new(response.into_body().into_reader()).lines() {
            let line: Value = serde_json::from_str(&line.unwrap()).unwrap();
            if line.get("undo").is_some() {
                HAS_UNDO.notify_one();
            }
            lines.push(line);
        }
        lines
    };
    let lines = tokio::task::spawn_blocking(put_back).await.unwrap();
    assert_eq!([large.thickness().await, small.thickness().await], [Ok(0), Ok(1)], "{:?}", lines.last());
    assert_eq!(each(&lines, "/skipped"), [json!({ "id": "large", "is_partial": false })]);
    assert_eq!(each(&lines, "/end"), [json!({ "found": 2, "changed": 1 })]);

    let again = bank.lines(&path, Some("")).await;
    assert_eq!(large.thickness().await, Ok(300), "{:?}", again.last());
}

#[tokio::test]
async fn a_put_back_from_a_damaged_archive_changes_nothing() {
    let (bank, good) = Bank::after_a_mistake().await;
    let timeline = id_of(&bank.desk.get("archive/timelines").await.json()["timelines"][0]);
    for base in fs::read_dir(bank.folder.path().join(format!("casty/{timeline}/bases"))).unwrap() {
        fs::write(base.unwrap().path(), "damaged").unwrap();
    }
    assert_fails(&bank.put_back(&format!("at={good}&all=true"), "").await, 409, "/bases/");
    assert_eq!(bank.cents("").await, json!({ "ann": 11, "cy": 3, "dan": 4 }));
}

#[tokio::test]
async fn the_points_before_a_new_base_can_be_dropped() {
    let (bank, good) = Bank::after_a_mistake().await;
    let base = bank.desk.post("archive/point", json!({ "base": true })).await.json();
    let dropped = bank.desk.post("archive/drop", json!({ "before": id_of(&base) })).await.json();
    assert_eq!(dropped, json!({ "first": base, "other_clusters": [] }));
    let report = bank.desk.post("archive/report", json!({})).await.json();
    assert_eq!((&report["first"], &report["beginnings"]), (&base, &json!([base["id"]])));
    let listed = bank.desk.get("archive/timelines").await.json();
    assert_eq!(listed["timelines"][0]["ranges"][0][0], base, "{listed}");
    assert_fails(&bank.lines(&format!("export?at={good}"), None).await, 409, &good);
    assert_eq!(bank.cents("at=latest").await, json!({ "ann": 11, "cy": 3, "dan": 4 }));
}

#[tokio::test]
async fn a_listing_and_a_drop_name_a_copy_that_has_kept_the_archive() {
    let bank = Bank::start().await;
    bank.point().await;
    let archive = Archive::new(bank.folder.path());
    let into = tempfile::tempdir().unwrap();
    Recover::from_archive(archive.clone(), At::Latest, into.path()).cluster_name("drill").await.unwrap();
    let (copy, ..) = alone(config(1).cluster_name("drill").data_dir(into.path()).archive(archive)).await;
    copy.monitor().archive().unwrap().point().await.unwrap();

    let dropped = bank.desk.post("archive/drop", json!({ "before": "latest" })).await.json();
    assert_eq!(dropped["other_clusters"], json!(["drill"]), "{dropped}");
    let listed = bank.desk.get("archive/timelines").await.json();
    assert_eq!(each(listed["timelines"].as_array().unwrap(), "/cluster"), ["casty", "drill"]);
    let of_copy = json!({ "timeline": listed["timelines"][1]["id"] });
    assert_eq!(bank.desk.post("archive/drop", of_copy).await.status, 404);
}

#[tokio::test]
async fn the_status_has_the_result_of_the_last_verification() {
    let bank = Bank::start().await;
    bank.point().await;
    bank.desk.post("archive/verified", json!({ "failure": "cannot find points/7" })).await.ok();
    let report = bank.desk.until("cluster", |report| report["health"].to_string().contains("points/7")).await;
    assert_eq!(report["health"]["status"], "degraded");
    bank.desk.post("archive/verified", json!({})).await.ok();
    let report = bank.desk.until("cluster", |report| !report["health"].to_string().contains("points/7")).await;
    assert!(report["archive"]["verified_ms"].is_u64(), "{report}");
}

#[tokio::test]
async fn a_wrong_request_is_refused_with_its_cause() {
    let bank = Bank::start().await;
    bank.point().await;
    let timeline = id_of(&bank.desk.get("archive/timelines").await.json()["timelines"][0]);
    let own = json!({ "timeline": timeline }).to_string();
    for (target, header, body, status, cause) in [
        ("GET /api/v1/export?at=2020-01-01T14:04", JSON, "", 400, "zone"),
        ("GET /api/v1/export?at=latest&backup=x", JSON, "", 400, "both"),
        ("GET /api/v1/archive/written?type=account", JSON, "", 400, "`from`"),
        ("GET /api/v1/archive/point", JSON, "", 405, "use POST"),
        ("POST /api/v1/archive/point", JSON, r#"{"bsae": true}"#, 400, "`bsae`"),
        ("POST /api/v1/archive/verified", JSON, r#"{"error": "x"}"#, 400, "`error`"),
        ("POST /api/v1/archive/drop", JSON, r#"{"after": "latest"}"#, 400, "`before`"),
        ("POST /api/v1/archive/drop", JSON, r#"{"timeline": "shop"}"#, 400, "16 digits"),
        ("POST /api/v1/archive/drop", JSON, r#"{"timeline": "0123456789abcdef"}"#, 404, "0123456789abcdef"),
        ("POST /api/v1/archive/drop", JSON, own.as_str(), 409, "this cluster"),
        ("POST /api/v1/archive/retire", JSON, "{}", 409, "remove it from all nodes"),
        ("POST /api/v1/archive/put-back?type=account&all=true", LINES, "", 400, "`at`"),
        ("POST /api/v1/archive/put-back?type=account&at=latest", LINES, "", 400, "either `all`"),
        ("POST /api/v1/archive/put-back?type=account&at=latest&all=true", LINES, "\"ann\"", 400, "either `all`"),
        ("POST /api/v1/archive/put-back?type=account&at=latest", LINES, "ann", 400, "JSON string"),
        ("POST /api/v1/archive/put-back?type=account&at=latest&dryrun=true", LINES, "\"ann\"", 400, "`dryrun`"),
    ] {
        let response = call(bank.desk.address, target, &[&token("repair"), header], body).await;
        assert!(response.status == status && response.detail().contains(cause), "{target} {body}: {response:?}");
    }

    // These answers are streams, so a line has the error.
    assert_fails(&bank.lines("archive/written?type=acount&from=latest", None).await, 404, "`acount`");
    assert_fails(&bank.lines("export?at=2020-01-01T14:04Z", None).await, 409, "the first point");
    assert_fails(&bank.put_back("at=latest&all=true", "").await, 403, "allow_repair");

    // A million UUIDs have this size.
    let ids = format!("\"ann\"{}", " ".repeat(39_000_000));
    assert_fails(&bank.put_back("at=latest", &ids).await, 403, "allow_repair");
}

#[message(name = "admin.Turn")]
struct Turn;

#[persistent]
#[derive(Default)]
struct Wheel {
    turns: u64,
}

#[actor(name = "admin.Wheel")]
impl Wheel {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[handler]
    fn turn(&mut self, _: Turn) -> u64 {
        self.turns += 1;
        self.turns
    }
}

/// A version without `back_to`.
#[persistent(version = 2, default(wear))]
#[derive(Default)]
struct NewerWheel {
    turns: u64,
    wear: u64,
}

#[actor(name = "admin.Wheel")]
impl NewerWheel {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[handler]
    fn turn(&mut self, _: Turn) -> u64 {
        self.wear += 1;
        self.turns
    }
}

#[tokio::test]
async fn after_a_one_way_deploy_the_earlier_program_puts_nothing_back() {
    let folder = tempfile::tempdir().unwrap();
    let data = tempfile::tempdir().unwrap();
    let archive = Archive::new(folder.path());
    let start = |program| alone(config(1).data_dir(data.path()).archive(archive.clone()).program(program));
    let (node, ..) = start(Program::of::<Wheel>()).await;
    let wheels = node.entities::<Wheel>("wheel").start().await.unwrap();
    wheels.entity("front").ask(Turn).await.unwrap();
    wheels.entity("rear").ask(Turn).await.unwrap();
    let good = node.monitor().archive().unwrap().point().await.unwrap();
    wheels.entity("front").ask(Turn).await.unwrap();
    node.shutdown().await;

    let (node, ..) = start(Program::of::<NewerWheel>()).await;
    let wheels = node.entities::<NewerWheel>("wheel").start().await.unwrap();
    wheels.entity("rear").ask(Turn).await.unwrap();
    node.shutdown().await;

    let (node, accounts, desk) = start(Program::of::<Wheel>()).await;
    let wheels = node.entities::<Wheel>("wheel").start().await.unwrap();
    desk.admin.allow_repair(&wheels);
    let bank = Bank { node, accounts, desk, folder };
    let lines = bank.lines(&format!("archive/put-back?type=wheel&all=true&at={}", good.id), Some("")).await;
    assert_fails(&lines[lines.len() - 1..], 409, "`rear`: a newer program");
    assert!(each(&lines, "/undo").is_empty());
    assert_eq!(wheels.entity("front").ask(Turn).await, Ok(3));
}
