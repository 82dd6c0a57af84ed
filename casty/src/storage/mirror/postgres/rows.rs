//! Applies the rows of a batch with one statement for each kind of change, and finds those that the database refuses.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Error, ToStatement};

use super::failure::refusal;
use super::names::{json_without_nul, without_nul};
use super::tables::{Tables, TimeColumns};
use super::times;
use crate::base::Level;
use crate::storage::mirror::{Batch, Change, MapHeader, Row};

/// The longest id. It leaves room for a key in a row of an index.
const SINK_ID_BYTES_MAX: usize = 1 << 10;

/// After this time, a call returns the refused rows that it has found, so that it is not dropped. The next call finds more.
const SEARCH_TIME: Duration = Duration::from_secs(10);

/// The search halves rows down to this number, and then tries each of them.
const ROWS_TRIED_ALONE: usize = 64;

const BEGIN_ATTEMPT: &str = "SAVEPOINT attempt; SET CONSTRAINTS ALL DEFERRED";
/// A deferred constraint would otherwise fail the commit, when its row can no longer be found.
const KEEP_ATTEMPT: &str = "SET CONSTRAINTS ALL IMMEDIATE; RELEASE attempt";
const UNDO_ATTEMPT: &str = "ROLLBACK TO attempt; RELEASE attempt";

/// The rows of a statement, from its [`Columns`]. An array that a kind of change does not need is empty.
const CHANGED: &str =
    "unnest($1::text[], $2::text[], $3::integer[], $4::bigint[], $5::text[], $6::text[], $7::bigint[], $8::text[], $9::text[])
    AS changed (entity_type, id, part, map, key, value, version, maps, times)";

/// A row that the database may accept.
struct Storable<'a> {
    /// Its place in the batch.
    index: usize,
    row: &'a Row,
    times: Option<String>,
}

/// Applies the rows. Returns the index and the cause of each refused one. The caller must roll back if there are any.
pub(super) async fn write(
    client: &Client,
    tables: &Tables,
    time_columns: TimeColumns,
    batch: &Batch,
) -> Result<Vec<(usize, String)>, Error> {
    let has_times = time_columns == TimeColumns::Filled && batch.level >= Level::MIRRORED_TIMES;
    let mut times = if has_times { times::of(batch.source(), batch.rows()) } else { Vec::new() }.into_iter();

    let mut refused = Vec::new();
    let mut storable = Vec::new();
    for (index, row) in batch.rows().iter().enumerate() {
        let times = times.next().flatten();
        match (fault_of_id(row), &row.change) {
            (None, _) => storable.push(Storable { index, row, times }),
            (Some(why), Change::Entity { .. } | Change::Entry { .. }) => refused.push((index, why.to_owned())),
            // The entity was never stored, so there is nothing to remove.
            (Some(_), Change::Deleted | Change::MapDropped { .. } | Change::EntryRemoved { .. }) => {}
        }
    }
    let statements = Statements::new(tables, time_columns, batch.copy());
    let deadline = Instant::now() + SEARCH_TIME;
    let mut open = vec![&storable[..]];
    while let Some(rows) = open.pop()
        && !rows.is_empty()
        && (refused.is_empty() || Instant::now() < deadline)
    {
        let Err(error) = attempt(client, &statements, rows).await else { continue };
        let why = refusal(&error).ok_or(error)?;
        client.batch_execute(UNDO_ATTEMPT).await?;
        if let [Storable { index, .. }] = rows {
            refused.push((*index, why));
        } else if rows.len() <= ROWS_TRIED_ALONE {
            refused.extend(attempt_each(client, &statements, rows).await?);
        } else {
            // Accepted rows stay applied, so that the second of two rows that exclude each other is found.
            let (first, second) = rows.split_at(rows.len() / 2);
            open.extend([second, first]);
        }
    }
    Ok(refused)
}

fn fault_of_id(row: &Row) -> Option<&'static str> {
    if row.id.as_str().len() > SINK_ID_BYTES_MAX {
        return Some("its id has more than 1 KiB, which is too long for an index of PostgreSQL");
    }
    row.id.as_str().contains('\0').then_some("its id has a NUL, which PostgreSQL cannot store")
}

/// Applies rows after the savepoint `attempt`, which stays if that fails.
async fn attempt(client: &Client, statements: &Statements, rows: &[Storable<'_>]) -> Result<(), Error> {
    let changes = Changes::of(rows);
    client.batch_execute(BEGIN_ATTEMPT).await?;
    for (statement, columns) in changes.steps(statements) {
        columns.run(client, statement).await?;
    }
    client.batch_execute(KEEP_ATTEMPT).await
}

/// Applies each row alone, and returns the refused ones. All requests are sent before the first answer is read.
async fn attempt_each(
    client: &Client,
    statements: &Statements,
    rows: &[Storable<'_>],
) -> Result<Vec<(usize, String)>, Error> {
    let singles: Vec<_> = rows.chunks(1).map(Changes::of).collect();
    let all = Changes::of(rows);
    let mut prepared = BTreeMap::new();
    for (statement, _) in all.steps(statements) {
        prepared.insert(statement, client.prepare(statement).await?);
    }
    // After a success, the undo finds this new savepoint, and so changes nothing.
    let keep = format!("{KEEP_ATTEMPT}; SAVEPOINT attempt");
    let mut attempts = Vec::new();
    for (Storable { index, .. }, changes) in rows.iter().zip(&singles) {
        let mut answers = vec![send(client.batch_execute(BEGIN_ATTEMPT).boxed())];
        for (statement, columns) in changes.steps(statements) {
            answers.push(send(columns.run(client, &prepared[statement]).boxed()));
        }
        answers.push(send(client.batch_execute(&keep).boxed()));
        attempts.push((*index, answers, send(client.batch_execute(UNDO_ATTEMPT).boxed())));
    }
    let mut refused = Vec::new();
    for (index, answers, undone) in attempts {
        for answer in answers {
            if let Err(error) = answer.await {
                refused.push((index, refusal(&error).ok_or(error)?));
                // The later answers only say that the attempt has failed.
                break;
            }
        }
        undone.await?;
    }
    Ok(refused)
}

/// Sends a request now. The client sends requests in the order of their first polls.
fn send(mut request: BoxFuture<'_, Result<(), Error>>) -> BoxFuture<'_, Result<(), Error>> {
    match request.as_mut().now_or_never() {
        Some(answer) => ready(answer).boxed(),
        None => request,
    }
}

struct Statements {
    delete_entries: String,
    delete_entities: String,
    drop_maps: String,
    remove_entries: String,
    put_entities: String,
    put_entries: String,
}

impl Statements {
    fn new(tables: &Tables, time_columns: TimeColumns, copy: i64) -> Self {
        let schema = &tables.schema;
        let delete = |table: &str, condition: &str| {
            format!(
                "DELETE FROM {schema}.{table} AS stored USING {CHANGED}
                WHERE stored.entity_type = changed.entity_type AND stored.id = changed.id {condition}"
            )
        };
        // After a return to release 0.1.3, rows change and their times do not. These rows then have another copy.
        let (names, values, updates) = match time_columns {
            TimeColumns::Filled | TimeColumns::Unused => (
                ", casty_times, casty_times_copy",
                format!(", times::jsonb, CASE WHEN times IS NOT NULL THEN {copy} END"),
                ", casty_times = excluded.casty_times, casty_times_copy = excluded.casty_times_copy",
            ),
            TimeColumns::Missing => Default::default(),
        };
        let put_entities = format!(
            "INSERT INTO {schema}.casty_entities (entity_type, id, version, fields, maps, part, copy{names})
            SELECT entity_type, id, version, value::jsonb, maps::jsonb, part, {copy}{values} FROM {CHANGED}
            ON CONFLICT (entity_type, id) DO UPDATE
            SET version = excluded.version, fields = excluded.fields, maps = excluded.maps, part = excluded.part, copy = excluded.copy{updates}"
        );
        let put_entries = format!(
            "INSERT INTO {schema}.casty_entries (entity_type, id, map, key, value, part, copy{names})
            SELECT entity_type, id, map, key, value::jsonb, part, {copy}{values} FROM {CHANGED}
            ON CONFLICT (entity_type, id, map, key) DO UPDATE
            SET value = excluded.value, part = excluded.part, copy = excluded.copy{updates}"
        );
        Self {
            delete_entries: delete("casty_entries", ""),
            delete_entities: delete("casty_entities", ""),
            drop_maps: delete("casty_entries", "AND stored.map = changed.map"),
            remove_entries: delete("casty_entries", "AND stored.map = changed.map AND stored.key = changed.key"),
            put_entities,
            put_entries,
        }
    }
}

#[derive(Default)]
struct Changes<'a> {
    deleted: Columns<'a>,
    dropped: Columns<'a>,
    removed: Columns<'a>,
    entities: Columns<'a>,
    entries: Columns<'a>,
}

/// The changes of one kind.
#[derive(Default)]
struct Columns<'a> {
    entity_type: Vec<Cow<'a, str>>,
    id: Vec<&'a str>,
    part: Vec<i32>,
    map: Vec<i64>,
    key: Vec<Cow<'a, str>>,
    value: Vec<Cow<'a, str>>,
    version: Vec<i64>,
    maps: Vec<String>,
    times: Vec<Option<&'a str>>,
}

impl<'a> Changes<'a> {
    fn of(rows: &'a [Storable<'_>]) -> Self {
        let mut changes = Self::default();
        for Storable { row, times, .. } in rows {
            changes.add(row, times.as_deref());
        }
        changes
    }

    /// Returns the statements that have rows, in the order in which they run.
    fn steps<'s>(&self, statements: &'s Statements) -> Vec<(&'s str, &Columns<'a>)> {
        // No row changes twice in a batch, so removing first has the same result as the order of the batch.
        let mut steps = vec![
            (statements.delete_entries.as_str(), &self.deleted),
            (statements.delete_entities.as_str(), &self.deleted),
            (statements.drop_maps.as_str(), &self.dropped),
            (statements.remove_entries.as_str(), &self.removed),
            (statements.put_entities.as_str(), &self.entities),
            (statements.put_entries.as_str(), &self.entries),
        ];
        steps.retain(|(_, columns)| !columns.id.is_empty());
        steps
    }

    fn add(&mut self, row: &'a Row, times: Option<&'a str>) {
        match &row.change {
            Change::Entity { version, fields, maps } => {
                self.entities.add(row);
                self.entities.value.push(json_without_nul(fields));
                self.entities.version.push(i64::from(*version));
                self.entities.maps.push(json_of_maps(maps));
                self.entities.times.push(times);
            }
            Change::Deleted => self.deleted.add(row),
            Change::MapDropped { map } => {
                self.dropped.add(row);
                self.dropped.map.push(*map);
            }
            Change::Entry { map, key, value } => {
                self.entries.add_entry(row, *map, key);
                self.entries.value.push(json_without_nul(value));
                self.entries.times.push(times);
            }
            Change::EntryRemoved { map, key } => self.removed.add_entry(row, *map, key),
        }
    }
}

impl<'a> Columns<'a> {
    fn add(&mut self, row: &'a Row) {
        self.entity_type.push(without_nul(&row.entity_type));
        self.id.push(row.id.as_str());
        self.part.push(row.part);
    }

    fn add_entry(&mut self, row: &'a Row, map: i64, key: &'a str) {
        self.add(row);
        self.map.push(map);
        self.key.push(json_without_nul(key));
    }

    async fn run<S: ToStatement + Sync + ?Sized>(&self, client: &Client, statement: &S) -> Result<(), Error> {
        let Self { entity_type, id, part, map, key, value, version, maps, times } = self;
        let parameters: [&(dyn ToSql + Sync); 9] = [entity_type, id, part, map, key, value, version, maps, times];
        // The statement is prepared in a round trip of its own, and closed within the transaction. So the server counts the session as
        // idle until all parameters have arrived. With `execute_typed`, no timeout would end the session of a node that freezes among them.
        client.execute(statement, &parameters).await.map(drop)
    }
}

fn json_of_maps(maps: &[MapHeader]) -> String {
    let members = maps.iter().map(|map| (without_nul(map.name), json!({ "id": map.id, "len": map.len })));
    members.collect::<Value>().to_string()
}
