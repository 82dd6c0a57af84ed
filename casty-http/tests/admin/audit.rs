//! The audit record, and the events and charts across restarts.

use std::path::Path;
use std::time::Duration;

use casty::admin::Recover;
use casty::monitor::AuditedChange;
use casty::prelude::*;
use serde_json::{Value, json};

use crate::bank::{Account, Desk, alone, config, token};
use crate::client::{call, eventually, in_time};
use crate::log::Log;

struct Teller {
    node: Node,
    accounts: Entities<Account>,
    desk: Desk,
}

impl Teller {
    /// Sets a node up in the order of `run`.
    async fn of(node: Node) -> Self {
        let desk = Desk::of(&node).await;
        in_time(node.ready()).await.unwrap();
        let accounts = node.entities("account").start().await.unwrap();
        desk.admin.allow_repair(&accounts);
        Self { node, accounts, desk }
    }

    async fn start(config: NodeConfig) -> Self {
        Self::of(Node::start(config).await.unwrap()).await
    }

    async fn import(&self, query: &str, lines: impl IntoIterator<Item = Value>) -> u16 {
        let lines: String = lines.into_iter().map(|line| format!("{line}\n")).collect();
        self.desk.download(&format!("import?{query}"), Some(("application/x-ndjson", lines.into()))).await.0
    }

    async fn open_and_repair(&self, id: &str) {
        self.accounts.keyed(id, "open").open(1).await.unwrap();
        assert_eq!(self.import("", [balance(id)]).await, 200);
    }

    async fn entries(&self, query: &str) -> Vec<Value> {
        self.desk.get(&format!("audit?{query}")).await.json()["entries"].as_array().unwrap().clone()
    }

    async fn numbers(&self, query: &str) -> Vec<u64> {
        self.entries(query).await.iter().map(|entry| entry["number"].as_u64().unwrap()).collect()
    }

    async fn events_with(&self, text: &str) -> usize {
        self.node.monitor().cluster().await.events.iter().filter(|event| event.text.contains(text)).count()
    }

    /// Makes calls whose handler panics.
    async fn fail(&self, calls: u64) {
        for number in 0..calls {
            self.accounts.entity(format!("broken-{number}")).break_down().await.unwrap_err();
        }
    }

    async fn failed_in_chart(&self) -> u64 {
        self.node.monitor().chart(Some("node-1"), 0).await.unwrap().samples.iter().map(|sample| sample.failed).sum()
    }
}

fn balance(id: &str) -> Value {
    json!({ "type": "account", "id": id, "version": 1, "set": { "cents": 987_654_321_987_654_u64 } })
}

fn member(number: usize, folder: &Path) -> NodeConfig {
    config(number).expected_size(3).groups(1).data_dir(folder.join(number.to_string())).build("v1")
}

async fn cluster(folder: &Path) -> Vec<Teller> {
    let mut nodes: Vec<Node> = Vec::new();
    for number in 1..=3 {
        nodes.push(Node::start(member(number, folder).seeds(nodes.iter().map(Node::address))).await.unwrap());
    }
    let tellers = futures_util::future::join_all(nodes.into_iter().map(Teller::of)).await;
    for teller in &tellers {
        teller.desk.until("audit", |list| list["keep_ms"].is_u64()).await;
    }
    tellers
}

#[tokio::test]
async fn a_change_shows_at_its_entity_with_its_author_and_without_its_values() {
    let log = Log::get();
    let teller = Teller::start(config(1)).await;
    let desk = &teller.desk;
    teller.open_and_repair("quentin").await;
    assert_eq!(teller.import("dry_run=true", [balance("quentin")]).await, 200);
    assert_eq!(teller.import("", [balance("nobody")]).await, 409);
    let changes = desk.get("entity?type=account&id=quentin").await.json()["changes"].clone();
    let entry = &changes["entries"][0];
    assert_eq!(["by", "node", "action", "outcome"].map(|name| &entry[name]), ["repairer", "node-1", "import", "done"]);
    let changed =
        json!([{ "type": "account", "count": 1, "ids": ["quentin"], "fields": ["cents"], "is_certain": true }]);
    assert_eq!(entry["entities"], changed);
    assert!(changes["is_current"] == true && !changes.to_string().contains("987654321"), "{changes}");

    assert_eq!(desk.post("delete", json!(["account", "quentin"])).await.status, 400);
    desk.post("delete", json!({ "type": "account", "id": "quentin" })).await.ok();
    assert!(desk.get("entity?type=account&id=quentin").await.detail().contains("repairer has run `delete`"));
    assert_eq!(teller.numbers("by=repairer").await, [3, 2, 1]);
    assert_eq!(teller.numbers("type=account&id=quentin").await, [3, 1]);
    assert_eq!(desk.get("audit?limit=1").await.json()["next"], 3);
    assert_eq!(teller.numbers("limit=1&before=3").await, [2]);
    for none in ["id=nobody", "by=viewer", "since_ms=99999999999999"] {
        assert!(teller.entries(none).await.is_empty(), "{none}");
    }
    assert_eq!(desk.get("audit?type=acount").await.status, 404);
    assert_eq!(call(desk.address, "GET /api/v1/audit", &[&token("view")], "").await.status, 403);
    assert_eq!([teller.events_with("repairer ran").await, teller.events_with("quentin").await], [2, 0]);

    let text = log.text();
    assert!(text.lines().any(|line| line.contains("WARN") && line.contains("operator=repairer action=import")));
    assert_eq!(text.lines().find(|line| line.contains("quentin") && !line.contains("DEBUG")), None);
    teller.node.monitor().forget_in_audit("account", "quentin").await.unwrap();
    assert!(!desk.get("audit").await.ok().contains("quentin"));
    assert_eq!(teller.numbers("by=repairer").await, [3, 2, 1]);
}

#[tokio::test]
async fn the_parts_of_a_large_import_are_one_entry_that_shows_at_exactly_its_entities() {
    let teller = Teller::start(config(1)).await;
    for first in [1, 151, 301] {
        let ids: Vec<_> = (first..first + 150).map(|id| id.to_string()).collect();
        for id in &ids {
            teller.accounts.entity(id.as_str()).open(1).await.unwrap();
        }
        assert_eq!(teller.import(&format!("first_line={first}"), ids.iter().map(|id| balance(id))).await, 200);
    }
    assert_eq!(teller.numbers("").await, [1]);
    for id in ["1", "450"] {
        let changed =
            json!([{ "type": "account", "count": 450, "ids": [id], "fields": ["cents"], "is_certain": true }]);
        assert_eq!(teller.entries(&format!("id={id}")).await[0]["entities"], changed);
    }
    assert!(teller.entries("id=451").await.is_empty());
}

#[tokio::test]
async fn a_change_that_never_ends_leaves_its_entities_in_doubt_until_it_expires() {
    let (node, _, desk) = alone(config(1).audit_keep(Duration::from_secs(3)).steady_after(Duration::ZERO)).await;
    let mut change = AuditedChange::new(&node.monitor(), "olga", "refund", "");
    change.intend("account", None);
    assert_eq!(change.begin().await, Ok(Some(1)));
    drop(change);
    let entry = &desk.get("audit?id=ann").await.json()["entries"][0];
    assert!(entry["outcome"] == "unknown" && entry["entities"][0]["is_certain"] == false, "{entry}");
    desk.until("audit", |list| list["entries"] == json!([])).await;
}

#[tokio::test]
async fn below_level_3_a_warning_has_the_change() {
    let log = Log::get();
    let teller = Teller::start(config(1).level_max(2)).await;
    teller.open_and_repair("lowell").await;
    let list = teller.desk.get("audit").await.json();
    assert!(list["keep_ms"].is_null() && list["entries"] == json!([]), "{list}");
    assert!(log.text().lines().any(|line| ["WARN", "repairer", "lowell"].iter().all(|part| line.contains(part))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_meta_group_the_record_is_read_and_changes_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut tellers = cluster(folder.path()).await;
    tellers[1].open_and_repair("ann").await;
    tellers[0].desk.until("audit", |list| list["entries"][0]["outcome"] == "done").await;
    tellers.truncate(1);
    let desk = &tellers[0].desk;
    let delete = desk.post("delete", json!({ "type": "account", "id": "ann" }));
    let (delete, remove) = tokio::join!(delete, desk.post("remove", json!({ "node": "node-9" })));
    assert!(delete.status == 503 && delete.detail().starts_with("cannot write the audit record"), "{}", delete.text);
    assert_eq!(remove.status, 404, "an order about nodes reaches its handler");
    let list = desk.get("audit").await.json();
    assert!(list["is_current"] == false && list["entries"][0]["node"] == "node-2", "{list}");

    eventually(async || tellers[0].node.recover_group(casty::cluster::GroupId::META).await.ok()).await;
    assert_eq!(tellers[0].entries("").await[0]["action"], "recover");
    // Callers share the last report for a moment.
    let event = "An operator ran `recover group=meta`";
    eventually(async || (tellers[0].events_with(event).await == 1).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fast_rolling_restart_keeps_charts_and_events_and_each_deploy_is_one_event() {
    let folder = tempfile::tempdir().unwrap();
    let mut tellers = cluster(folder.path()).await;
    tellers[0].open_and_repair("ann").await;
    tellers[0].fail(7).await;
    for number in 1..=3 {
        tellers.remove(0).node.shutdown().await;
        // Only the other nodes have the past.
        std::fs::remove_file(folder.path().join(format!("{number}/monitor"))).unwrap();
        let seeds = tellers.iter().map(|teller| teller.node.address());
        let config = member(number, folder.path()).seeds(seeds).build("v2");
        tellers.push(Teller::start(config).await);
    }
    for teller in &tellers {
        assert_eq!(teller.failed_in_chart().await, 7);
        for number in 1..=3 {
            let deploy = format!("node-{number} now runs the build v2 instead of v1");
            eventually(async || (teller.events_with(&deploy).await == 1).then_some(())).await;
        }
        assert_eq!(teller.events_with("repairer ran `import` on node-1, for 1 entity of `account`").await, 1);
    }
}

#[tokio::test]
async fn a_cluster_of_one_keeps_its_past_and_a_restore_shows_at_each_entity() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    let teller = Teller::start(config(1).data_dir(path("data")).build("v1")).await;
    teller.open_and_repair("ann").await;
    teller.node.backup_cluster(path("backup")).await.unwrap();
    teller.open_and_repair("bob").await;
    teller.fail(3).await;
    teller.node.shutdown().await;
    for failed in [3, 4] {
        let teller = Teller::start(config(1).data_dir(path("data")).build("v2")).await;
        assert_eq!(teller.failed_in_chart().await, failed);
        assert_eq!(teller.events_with("began to fail (cause: panicked)").await as u64, failed - 2);
        assert_eq!(teller.events_with("failed until this time (failures: 3)").await, 1);
        assert_eq!(teller.events_with("node-1 now runs the build v2 instead of v1").await, 1);
        assert_eq!(teller.numbers("").await, [2, 1]);
        teller.fail(1).await;
        teller.node.shutdown().await;
    }

    Recover::new([path("backup")], path("restored")).await.unwrap();
    let teller = Teller::start(config(1).data_dir(path("restored"))).await;
    for (id, actions) in [("ann", &["restore", "import"][..]), ("bob", &["restore"])] {
        let entries = teller.entries(&format!("id={id}")).await;
        assert_eq!(entries.iter().map(|entry| entry["action"].as_str().unwrap()).collect::<Vec<_>>(), actions);
    }
    assert_eq!(teller.events_with("`restore`").await, 1);
}

#[tokio::test]
async fn an_erasure_is_partial_while_an_id_in_the_record_has_its_text() {
    let teller = Teller::start(config(1)).await;
    let mut change = AuditedChange::new(&teller.node.monitor(), "olga", "refund", "");
    change.intend("account", Some("zq7/0001"));
    change.begin().await.unwrap();
    let listed = json!([{ "kind": "audit", "type": "account", "id": "zq7/0001", "rows": 1, "until_ms": null }]);
    for (id, remains, outcome) in [("zq7", listed, "partial"), ("zq7/0001", json!([]), "done")] {
        let answer = teller.desk.post("erase", json!({ "type": "account", "id": id, "texts": ["zq7"] })).await;
        assert_eq!(answer.json()["remains"], remains);
        assert_eq!(teller.entries("").await[0]["outcome"], outcome);
    }
    assert!(!teller.desk.get("audit").await.ok().contains("zq7"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancel_of_no_run_and_a_refused_compaction_have_failed() {
    let folder = tempfile::tempdir().unwrap();
    let mut tellers = cluster(folder.path()).await;
    let runs = json!([{ "type": "account", "id": "ann", "run": "close" }]);
    tellers[0].desk.post("cancel-runs", json!({ "runs": runs })).await;
    assert_eq!(tellers[0].entries("").await[0]["outcome"], "failed");
    tellers.remove(2).node.shutdown().await;
    let desk = &tellers[0].desk;
    desk.until("audit", |list| list["is_current"] == true).await;
    desk.post("compact", json!({})).await;
    desk.until("audit", |list| list["entries"][0]["action"] == "compact" && list["entries"][0]["outcome"] == "failed")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_show_which_calls_have_failed_on_a_node_that_has_restarted() {
    let folder = tempfile::tempdir().unwrap();
    let mut tellers = cluster(folder.path()).await;
    tellers[0].fail(2).await;
    tellers.remove(0).node.shutdown().await;
    let config = member(1, folder.path()).seeds(tellers.iter().map(|teller| teller.node.address()));
    tellers.push(Teller::start(config).await);
    for teller in &tellers {
        for text in ["to `account` began to fail (cause: panicked)", "failed until this time (failures: 2)"] {
            eventually(async || (teller.events_with(text).await == 1).then_some(())).await;
        }
    }
}
