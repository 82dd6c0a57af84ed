//! Tests mirrors into a PostgreSQL server.

mod kinds;
mod outages;
mod positions;
mod queries;
mod released;
mod rows;
mod rules;
mod values;
mod views;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use casty::data::Map;
use casty::mirror::{Batch, Mirror, MirrorError, Position, PostgresSink, Sink, SinkError, SinkFuture, Source};
use casty::monitor::{ExportSummary, JsonLines};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, steady};
use casty_tests::postgres::Postgres;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::{interval, timeout};
use tokio_postgres::{Client, NoTls};

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Line {
    cents: i64,
    payee: String,
}

#[persistent(maps(lines, closed, notes))]
#[derive(Default)]
struct Account {
    cents: i64,
    tags: BTreeMap<String, u128>,
    lines: Map<u64, Line>,
    closed: Map<u64, Line>,
    notes: Map<String, String>,
}

#[actor(name = "stores.mirror.Account")]
impl Account {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn set(&mut self, cents: i64) {
        self.cents = cents;
    }

    #[message]
    fn book(&mut self, cents: i64, times: u32) {
        for _ in 0..times {
            self.cents += cents;
            self.lines.push(Line { cents, payee: "bob".to_owned() });
        }
    }

    #[message]
    fn note(&mut self, text: String) {
        self.tags.insert(text.clone(), u128::MAX);
        self.notes.insert(text.clone(), text);
    }

    #[message]
    fn pop(&mut self) {
        self.lines.pop_first();
        self.notes.pop_first();
    }

    #[message]
    fn clear(&mut self) {
        self.lines.clear();
    }

    #[message]
    fn swap(&mut self) {
        std::mem::swap(&mut self.lines, &mut self.closed);
    }

    #[message]
    fn erase(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }
}

/// Keeps the batches that a sink has written.
struct Tap {
    sink: PostgresSink,
    written: Mutex<Vec<Batch>>,
}

impl Sink for Tap {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        Box::pin(async move {
            self.sink.write(batch).await?;
            self.written.lock().push(batch.clone());
            Ok(())
        })
    }

    fn positions<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, Option<Vec<Position>>> {
        self.sink.positions(source, parts)
    }

    fn reset<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, ()> {
        self.sink.reset(source, parts)
    }

    fn views(&self, source: &Source) -> Option<String> {
        self.sink.views(source)
    }
}

/// A node with several groups, which mirrors its accounts into the schema `reports`.
struct Stage {
    cluster: Cluster,
    accounts: Entities<Account>,
    mirror: Mirror,
    tap: Arc<Tap>,
    server: Postgres,
}

impl Stage {
    async fn start() -> Option<Self> {
        let server = spawn_blocking(Postgres::start).await.unwrap()?;
        let sink = PostgresSink::connect(&server.settings()).await.unwrap();
        let stage = Self::with(server, sink).await;
        stage.caught_up().await.unwrap();
        Some(stage)
    }

    async fn with(server: Postgres, sink: PostgresSink) -> Self {
        let cluster = Cluster::start_with(1, steady).await;
        let accounts = cluster.node(0).entities("account").start().await.unwrap();
        let tap = Arc::new(Tap { sink, written: Mutex::default() });
        let mirror = cluster.node(0).mirror("reports", tap.clone()).add(lines()).start().await.unwrap();
        Self { cluster, accounts, mirror, tap, server }
    }

    async fn caught_up(&self) -> Result<(), MirrorError> {
        match timeout(3 * DEADLINE, self.mirror.caught_up()).await {
            Ok(outcome) => outcome,
            Err(_) => panic!("{:#?}", self.cluster.node(0).monitor().cluster().await.mirrors),
        }
    }

    /// Waits until the status has a cause with this text.
    async fn fails_with(&self, text: &str) {
        let mut looks = interval(Duration::from_millis(100));
        let begun = looks.tick().await;
        loop {
            let reports = self.cluster.node(0).monitor().cluster().await.mirrors.clone();
            if reports.iter().any(|report| report.cause.as_ref().is_some_and(|cause| cause.contains(text))) {
                return;
            }
            assert!(looks.tick().await < begun + DEADLINE, "{reports:#?}");
        }
    }

    /// Returns the lines that `psql` prints for these statements.
    #[track_caller]
    fn sql(&self, statements: &str) -> Vec<String> {
        self.try_sql(statements).unwrap().lines().map(str::to_owned).collect()
    }

    /// Runs one statement that locks several tables. It can deadlock with a batch of the mirror, and PostgreSQL then ends one of the two.
    #[track_caller]
    fn sql_with_locks(&self, statement: &str) {
        let begun = Instant::now();
        while let Err(printed) = self.try_sql(statement) {
            assert!(printed.contains("deadlock detected") && begun.elapsed() < DEADLINE, "{printed}");
        }
    }

    fn try_sql(&self, statements: &str) -> Result<String, String> {
        self.server.psql(&format!("\\set ON_ERROR_STOP on\nSET search_path = reports;\n{statements}"))
    }

    async fn client(&self) -> Client {
        let (client, link) = tokio_postgres::connect(&self.server.settings(), NoTls).await.unwrap();
        tokio::spawn(link);
        client
    }

    fn source(&self) -> Source {
        self.tap.written.lock().last().unwrap().source().clone()
    }

    /// Asserts that the tables get the rows of an export, and no others.
    async fn assert_equals_export(&self) {
        self.caught_up().await.unwrap();
        let export = self.cluster.node(0).monitor().export(lines());
        let text = spawn_blocking(move || {
            let mut text = Vec::new();
            export.write_to(&mut text, &mut ExportSummary::default()).unwrap();
            String::from_utf8(text).unwrap()
        });
        let stored = self.sql(
            "SELECT to_jsonb(entity) FROM casty_entities AS entity;
            SELECT jsonb_build_object('id', id, 'key', entry.key::jsonb, 'value', entry.value,
                'map', (SELECT key FROM jsonb_each(maps) WHERE value -> 'id' = to_jsonb(map)))
            FROM casty_entries AS entry LEFT JOIN casty_entities USING (entity_type, id)",
        );
        assert_eq!(contents(&stored.join("\n")), contents(&text.await.unwrap()));
    }
}

fn lines() -> JsonLines {
    JsonLines::of::<Account>("account")
}

fn contents(lines: &str) -> Vec<Value> {
    let lines = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let mut rows: Vec<_> = lines.map(|it| json!([it["id"], it["map"], it["key"], it["value"], it["fields"]])).collect();
    rows.sort_by_cached_key(Value::to_string);
    rows
}
