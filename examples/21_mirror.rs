//! A mirror keeps a copy of entities and their maps in SQLite, through a custom sink. The sink is checked: its rows never go back.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::ops::Range;
use std::path::PathBuf;

use casty::data::Map;
use casty::mirror::{Batch, Change, Position, Row, Sink, SinkError, SinkFuture, Source};
use casty::monitor::JsonLines;
use casty::prelude::*;
use rusqlite::{Connection, TransactionBehavior, params};

#[persistent(maps(lines))]
struct Account {
    cents: i64,
    lines: Map<u64, i64>,
}

#[actor(name = "bank.Account", messages = "bank")]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self { cents: 0, lines: Map::new() }
    }

    #[message]
    fn book(&mut self, cents: i64) {
        self.cents += cents;
        self.lines.push(cents);
    }

    #[message]
    fn close(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }
}

const TABLES: &str = "
    CREATE TABLE entities (type, id, fields, maps, part, copy, PRIMARY KEY (type, id));
    CREATE TABLE entries (type, id, map, key, value, part, copy, PRIMARY KEY (type, id, map, key));
    CREATE TABLE positions (part PRIMARY KEY, position);";

/// The balance and the number of lines of each account.
const REPORT: &str = "
    SELECT id, fields ->> 'cents', count(*) FROM entities JOIN entries USING (type, id)
    WHERE type = 'account' AND map = maps ->> 'lines' GROUP BY id ORDER BY id";

/// All nodes must reach the same file, so this sink fits a cluster on one machine.
struct SqliteSink(PathBuf);

impl SqliteSink {
    /// Runs `work` in a transaction that locks the file. SQLite blocks, so it gets another thread.
    fn transact<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, BoxError> + Send + 'static,
    ) -> SinkFuture<'_, T> {
        let file = self.0.clone();
        let run = move || -> Result<T, BoxError> {
            let mut database = Connection::open(file)?;
            let transaction = database.transaction_with_behavior(TransactionBehavior::Immediate)?;
            let result = work(&transaction)?;
            transaction.commit()?;
            Ok(result)
        };
        Box::pin(async move {
            let result = tokio::task::spawn_blocking(run).await.map_err(SinkError::unavailable)?;
            result.map_err(SinkError::Unavailable)
        })
    }
}

impl Sink for SqliteSink {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        let batch = batch.clone();
        self.transact(move |database| {
            // This refuses the late batch of a replaced leader.
            batch.check(&positions(database, batch.parts())?)?;
            for row in batch.rows() {
                apply(database, row, batch.copy())?;
            }
            if let Some(parts) = batch.sweep() {
                // A copy is complete. The cluster no longer has the rows that it has not sent.
                for table in ["entities", "entries"] {
                    let sweep = format!("DELETE FROM {table} WHERE part >= ? AND part < ? AND copy != ?");
                    database.execute(&sweep, params![parts.start, parts.end, batch.copy()])?;
                }
            }
            for part in batch.parts() {
                database
                    .execute("REPLACE INTO positions VALUES (?, ?)", params![part, batch.position().to_string()])?;
            }
            Ok(())
        })
    }

    fn positions<'a>(&'a self, _: &'a Source, parts: Range<i32>) -> SinkFuture<'a, Option<Vec<Position>>> {
        self.transact(move |database| positions(database, parts).map(Some))
    }

    fn reset<'a>(&'a self, _: &'a Source, parts: Range<i32>) -> SinkFuture<'a, ()> {
        self.transact(move |database| {
            database.execute("DELETE FROM positions WHERE part >= ? AND part < ?", [parts.start, parts.end])?;
            Ok(())
        })
    }
}

fn positions(database: &Connection, parts: Range<i32>) -> Result<Vec<Position>, BoxError> {
    let mut query = database.prepare("SELECT position FROM positions WHERE part >= ? AND part < ?")?;
    let texts = query.query_map([parts.start, parts.end], |row| row.get::<_, String>(0))?;
    texts.map(|text| Ok(text?.parse()?)).collect()
}

fn apply(database: &Connection, row: &Row, copy: i64) -> rusqlite::Result<usize> {
    let entity_type = &*row.entity_type;
    let id = row.id.as_str();
    match &row.change {
        Change::Entity { fields, maps, .. } => {
            let maps: serde_json::Value = maps.iter().map(|map| (map.name, map.id)).collect();
            let values = params![entity_type, id, fields, maps.to_string(), row.part, copy];
            database.execute("REPLACE INTO entities VALUES (?, ?, ?, ?, ?, ?)", values)
        }
        Change::Deleted => {
            database.execute("DELETE FROM entities WHERE (type, id) = (?, ?)", [entity_type, id])?;
            database.execute("DELETE FROM entries WHERE (type, id) = (?, ?)", [entity_type, id])
        }
        Change::MapDropped { map, .. } => {
            database.execute("DELETE FROM entries WHERE (type, id, map) = (?, ?, ?)", params![entity_type, id, map])
        }
        Change::Entry { map, key, value, .. } => {
            let values = params![entity_type, id, map, key, value, row.part, copy];
            database.execute("REPLACE INTO entries VALUES (?, ?, ?, ?, ?, ?, ?)", values)
        }
        Change::EntryRemoved { map, key, .. } => {
            let values = params![entity_type, id, map, key];
            database.execute("DELETE FROM entries WHERE (type, id, map, key) = (?, ?, ?, ?)", values)
        }
    }
}

fn report(database: &Connection) -> rusqlite::Result<Vec<(String, i64, i64)>> {
    let accounts = database.prepare(REPORT)?.query_map([], |row| row.try_into())?.collect::<Result<_, _>>()?;
    println!("SQLite has {accounts:?}");
    Ok(accounts)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let folder = tempfile::tempdir()?;
    let file = folder.path().join("reports.db");
    let database = Connection::open(&file)?;
    database.execute_batch(TABLES)?;

    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    node.ready().await?;
    let accounts = node.entities::<Account>("account").start().await?;
    accounts.entity("alice").book(100).await?;
    accounts.entity("bob").book(50).await?;

    // The mirror first copies the entities that exist.
    let mirror = node.mirror("reports", SqliteSink(file)).add(JsonLines::of::<Account>("account")).start().await?;
    mirror.caught_up().await?;
    assert_eq!(report(&database)?, [("alice".to_owned(), 100, 1), ("bob".to_owned(), 50, 1)]);

    // Then it follows their changes.
    accounts.entity("alice").book(-30).await?;
    accounts.entity("bob").close().await?;
    mirror.caught_up().await?;
    assert_eq!(report(&database)?, [("alice".to_owned(), 70, 2)]);
    node.shutdown().await;
    Ok(())
}
