//! The routes of mirrors.

use std::collections::BTreeSet;
use std::sync::Arc;

use casty::data::Map;
use casty::mirror::{Batch, Change, Sink, SinkError, SinkFuture, Source};
use casty::monitor::JsonLines;
use casty::prelude::*;
use casty_http::Show;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::AsyncBufReadExt;

use crate::bank::{Desk, alone, config, token};
use crate::client::{Connection, eventually, in_time, request};
use crate::log::Log;

#[persistent(maps(cards))]
#[derive(Default)]
pub struct Wallet {
    cards: Map<String, u64>,
}

#[actor(name = "bank.Wallet", messages = "wallets")]
impl Wallet {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    pub fn add_card(&mut self, number: String) {
        self.cards.insert(number, 0);
    }
}

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Mode {
    #[default]
    Works,
    Fails,
    RefusesEntries,
}

#[derive(Default)]
pub struct Warehouse {
    pub mode: Mutex<Mode>,
    ids: Mutex<BTreeSet<String>>,
}

impl Sink for Warehouse {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        Box::pin(async move {
            let mode = *self.mode.lock();
            if mode == Mode::Fails {
                return Err(SinkError::unavailable("the warehouse is closed"));
            }
            for (index, row) in batch.rows().iter().enumerate() {
                if mode == Mode::RefusesEntries && matches!(row.change, Change::Entry { .. }) {
                    return Err(SinkError::refused(index, "no room"));
                }
                self.ids.lock().insert(row.id.to_string());
            }
            Ok(())
        })
    }

    fn views(&self, source: &Source) -> Option<String> {
        (source.mirror == "reports").then(|| "create view wallet;\n".to_owned())
    }
}

/// A cluster of one with the mirror `reports`, and the wallet of `ann`.
struct Bank {
    node: Node,
    wallets: Entities<Wallet>,
    desk: Desk,
    sink: Arc<Warehouse>,
}

impl Bank {
    async fn start(mode: Mode) -> Self {
        let (node, _, desk) = alone(config(1)).await;
        let wallets = node.entities::<Wallet>("wallet").start().await.unwrap();
        let sink = Arc::new(Warehouse { mode: Mutex::new(mode), ..Warehouse::default() });
        node.mirror("reports", sink.clone()).add(JsonLines::of::<Wallet>("wallet")).start().await.unwrap();
        wallets.entity("ann").add_card("4111".into()).await.unwrap();
        Self { node, wallets, desk, sink }
    }

    /// Returns the last line of a wait.
    async fn wait(&self, query: &str) -> Value {
        let (status, answer) = self.desk.download(&format!("mirror/wait?name=reports{query}"), None).await;
        let answer = String::from_utf8(answer).unwrap();
        assert_eq!(status, 200, "{answer}");
        serde_json::from_str(answer.lines().last().unwrap()).unwrap()
    }

    /// Returns the connection of a new wait, if the node admits it.
    async fn begin_wait(&self) -> Option<Connection> {
        let mut connection = Connection::open(self.desk.address).await;
        let wait = request("GET /api/v1/mirror/wait?name=reports&timeout_ms=3600000", &[&token("inspect")], "");
        (connection.head(&wait).await.status == 200).then_some(connection)
    }
}

async fn read_until(connection: &mut Connection, text: &str) {
    let mut lines = (&mut connection.0).lines();
    in_time(async { while !lines.next_line().await.unwrap().unwrap().contains(text) {} }).await;
}

#[tokio::test]
async fn a_wait_reports_progress_until_the_sink_has_the_writes_or_the_time_is_over() {
    let bank = Bank::start(Mode::Fails).await;
    assert_eq!(bank.wait("&timeout_ms=50").await["error"]["status"], 504);
    assert_eq!(bank.desk.get("mirror/wait?name=reports&timeout_ms=0").await.status, 400);
    let mut waiting = bank.begin_wait().await.unwrap();
    read_until(&mut waiting, "the warehouse is closed").await;
    *bank.sink.mode.lock() = Mode::Works;
    read_until(&mut waiting, r#"{"end":{}}"#).await;
    assert!(bank.sink.ids.lock().contains("ann"));
    assert_eq!(bank.wait(&format!("&timeout_ms={}", u64::MAX)).await, json!({ "end": {} }));
    bank.desk.until("cluster", |report| report["mirrors"][0]["state"] == "following").await;
}

#[tokio::test]
async fn waits_are_limited_and_leave_room_for_the_order_that_ends_them() {
    crate::open_files::allow_more();
    let bank = Bank::start(Mode::Fails).await;
    let mut waits = Vec::new();
    for _ in 0..64 {
        waits.push(bank.begin_wait().await.unwrap());
    }
    assert!(bank.begin_wait().await.is_none());
    waits.pop();
    waits.push(eventually(async || bank.begin_wait().await).await);
    assert_eq!(bank.desk.post("mirror/retire", json!({ "name": "reports" })).await.status, 202);
    for waiting in &mut waits {
        read_until(waiting, r#""status":409"#).await;
    }
}

#[tokio::test]
async fn a_refused_entry_has_its_key_only_if_its_map_is_shown() {
    let bank = Bank::start(Mode::RefusesEntries).await;
    assert_eq!(bank.wait("").await["error"]["status"], 409);
    let listed = async || bank.desk.get("mirror/refused?name=reports").await.json()["rows"].clone();
    let with_entry = |entry: &str| json!([{ "type": "wallet", "id": "ann", "entry": entry, "cause": "no room" }]);
    assert_eq!(listed().await, with_entry("cards[…]"));
    bank.desk.admin.show_state(&bank.wallets, Show::all_except(["cards"])).unwrap();
    assert_eq!(listed().await, with_entry("cards[…]"));
    bank.desk.admin.show_state(&bank.wallets, Show::all()).unwrap();
    assert_eq!(listed().await, with_entry(r#"cards["4111"]"#));

    *bank.sink.mode.lock() = Mode::Works;
    assert_eq!(bank.wait("").await, json!({ "end": {} }));
    assert_eq!(listed().await, json!([]));
}

#[tokio::test]
async fn a_copy_continues_a_retired_mirror_and_the_log_names_the_operator() {
    let log = Log::get();
    let bank = Bank::start(Mode::Works).await;
    assert_eq!(bank.desk.post("mirror/retire", json!({ "name": "reports" })).await.status, 202);
    bank.wallets.entity("bob").add_card("5500".into()).await.unwrap();
    assert_eq!(bank.wait("").await["error"]["status"], 409);
    assert!(!bank.sink.ids.lock().contains("bob"));
    assert_eq!(bank.desk.post("mirror/copy", json!({ "name": "reports" })).await.status, 202);
    assert_eq!(bank.wait("").await, json!({ "end": {} }));
    assert!(bank.sink.ids.lock().contains("bob"));
    for change in ["retired a mirror", "begun a new copy of a mirror"] {
        assert!(log.text().contains(&format!("{change} operator=repairer mirror=reports is_certain=true")));
    }
}

#[tokio::test]
async fn the_views_are_those_of_the_sink() {
    let bank = Bank::start(Mode::Works).await;
    bank.node.mirror("search", Warehouse::default()).add(JsonLines::of::<Wallet>("wallet")).start().await.unwrap();
    assert_eq!(bank.desk.get("mirror/views?name=reports").await.json(), json!({ "sql": "create view wallet;\n" }));
    assert_eq!(bank.desk.get("mirror/views?name=search").await.status, 409);
}

#[tokio::test]
async fn a_program_that_is_not_ready_may_still_start_the_mirror() {
    let (_node, _, desk) = alone(config(1)).await;
    for (is_ready, status) in [(false, 503), (true, 404)] {
        desk.admin.set_ready(is_ready);
        assert_eq!(desk.get("mirror/wait?name=reports").await.status, status);
    }
}
