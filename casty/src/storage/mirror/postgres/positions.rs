//! The table of positions, which has a row for each part.
//!
//! A batch gives up to 128 parts the same position. From level 4 on, they are *folded*: the row of the first part has `+POSITION`, and
//! the others point to it with `0-0-FIRST`. The next batch of the same parts then changes one row. Anything else first unfolds them.
//!
//! Release 0.1.3 reads these texts as positions that differ. So its late batches fail, and after a restore it stops as it should.

use std::ops::Range;

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use super::failure::Failure;
use super::tables::Tables;
use crate::base::{BUCKETS, Level};
use crate::storage::mirror::{Batch, Position, SinkError};

/// Begins the text in the first row of a fold.
const FIRST: char = '+';

/// Begins the text in its other rows. No group knows such a position.
const POINTER: &str = "0-0-";

pub(super) struct Positions<'a> {
    client: &'a Client,
    schema: &'a str,
    table: String,
    parts: Range<i32>,
    /// The condition for the rows of these parts.
    is_own: String,
}

impl<'a> Positions<'a> {
    pub(super) fn of(client: &'a Client, tables: &'a Tables, parts: Range<i32>) -> Self {
        let schema = &tables.schema;
        let is_own = format!("part >= {} AND part < {}", parts.start, parts.end);
        Self { client, schema, table: format!("{schema}.casty_positions"), parts, is_own }
    }

    /// Returns the positions. A part that has got rows of another copy since its sweep, as from a dump, has one that no group knows.
    pub(super) async fn read(&self) -> Result<Vec<Position>, Failure> {
        let Self { schema, table, is_own, .. } = self;
        let mut probes = Vec::new();
        for rows in ["casty_entities", "casty_entries"] {
            // An index cannot answer `<>`.
            for side in ["<", ">"] {
                let is_stray = format!("part = casty_positions.part AND copy {side} swept");
                probes.push(format!("EXISTS (SELECT FROM {schema}.{rows} WHERE {is_stray})"));
            }
        }
        let query = format!(
            "SELECT part, position, {is_own} AND ({}) FROM {table} WHERE {} ORDER BY part",
            probes.join(" OR "),
            self.may_begin_fold(),
        );

        let mut positions = Vec::new();
        let mut fold = None;
        for row in self.client.query_typed(&query, &[]).await? {
            let (part, text, has_stray_rows): (i32, &str, bool) = (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
            if text.starts_with(FIRST) {
                fold = Some((format!("{POINTER}{part}"), text.parse()?));
            }
            if !self.parts.contains(&part) {
                continue;
            }

            let mut position: Position = match &fold {
                Some((pointer, shared)) if text == pointer => *shared,
                // This includes a pointer to a row that somebody has deleted.
                _ => text.parse()?,
            };
            if has_stray_rows {
                position.token = !position.token;
            }
            positions.push(position);
        }
        Ok(positions)
    }

    /// Checks and replaces the positions of a batch. Other batches of its parts then wait for the end of the transaction.
    pub(super) async fn advance(&self, batch: &Batch) -> Result<(), Failure> {
        let Self { table, is_own, parts: Range { start, end }, .. } = self;
        let copy = batch.copy();
        if let Some(expected) = batch.expected
            && batch.level >= Level::FOLDED_POSITIONS
        {
            // The fold must end where the batch does. Each change of that end also changes the first row.
            let update = format!(
                "UPDATE {table} SET position = '{FIRST}{}'
                WHERE part = {start} AND position = '{FIRST}{expected}' AND coalesce(swept = {copy}, true)
                    AND ARRAY(SELECT part FROM {table} WHERE part IN ({end} - 1, {end}) AND position = '{POINTER}{start}') = ARRAY[{end} - 1]",
                batch.position()
            );
            if self.client.execute_typed(&update, &[]).await? == 1 {
                return Ok(());
            }
        }

        self.unfold().await?;
        let mut stored = Vec::new();
        let lock = format!("SELECT position FROM {table} WHERE {is_own} ORDER BY part FOR UPDATE");
        for row in self.client.query_typed(&lock, &[]).await? {
            stored.push(row.try_get::<_, &str>(0)?.parse()?);
        }
        batch.check(&stored)?;

        let position = batch.position();
        let text = if batch.level >= Level::FOLDED_POSITIONS && self.parts.len() > 1 {
            format!("CASE part WHEN {start} THEN '{FIRST}{position}' ELSE '{POINTER}{start}' END")
        } else {
            format!("'{position}'")
        };
        let statement = if stored.is_empty() {
            // There was no row to lock. The insert waits for a competing one, and then skips the rows of that one.
            format!(
                "INSERT INTO {table} (part, position) SELECT part, {text} FROM generate_series({start}, {end} - 1) AS part
                ON CONFLICT DO NOTHING"
            )
        } else {
            format!(
                "UPDATE {table} SET position = {text}, swept = CASE WHEN swept = {copy} THEN swept END WHERE {is_own}"
            )
        };
        let written = self.client.execute_typed(&statement, &[]).await?;
        if written == self.parts.len() as u64 { Ok(()) } else { Err(SinkError::Conflict.into()) }
    }

    /// Notes that all rows in these parts have this copy.
    pub(super) async fn set_swept(&self, copy: i64) -> Result<(), Failure> {
        let Self { table, is_own, .. } = self;
        let update = format!("UPDATE {table} SET swept = $1 WHERE {is_own}");
        self.client.execute_typed(&update, &[(&copy, Type::INT8)]).await?;
        Ok(())
    }

    /// Undoes [`advance`](Self::advance), and keeps its locks.
    pub(super) async fn put_back(&self, batch: &Batch) -> Result<(), Failure> {
        let Some(expected) = batch.expected else { return self.reset().await };
        let Self { table, is_own, .. } = self;
        // A late batch from before a split could take a fold with the earlier position for its own.
        let update = format!("UPDATE {table} SET position = '{expected}' WHERE {is_own}");
        Ok(self.client.batch_execute(&update).await?)
    }

    pub(super) async fn reset(&self) -> Result<(), Failure> {
        self.unfold().await?;
        let Self { table, is_own, .. } = self;
        let delete = format!(
            "DELETE FROM {table} WHERE part = ANY (ARRAY(SELECT part FROM {table} WHERE {is_own} ORDER BY part FOR UPDATE))"
        );
        Ok(self.client.batch_execute(&delete).await?)
    }

    /// Gives each row its own position, in all folds that have one of these parts. After a split, a fold also has those of the other half.
    ///
    /// All calls lock the first row of a fold before its others, and rows in the order of their parts, which prevents deadlocks.
    async fn unfold(&self) -> Result<(), Failure> {
        let Self { table, parts: Range { start, .. }, .. } = self;
        let update = format!(
            "WITH folds AS MATERIALIZED (
                SELECT part AS first, substr(position, 2) AS shared FROM {table}
                WHERE {} AND starts_with(position, '{FIRST}')
                    AND (part >= {start} OR '{POINTER}' || part = (SELECT position FROM {table} WHERE part = {start}))
                ORDER BY part FOR UPDATE
            )
            UPDATE {table} SET position = shared FROM folds
            WHERE part >= first AND part < first + {BUCKETS} AND (part = first OR position = '{POINTER}' || first)",
            self.may_begin_fold(),
        );
        Ok(self.client.batch_execute(&update).await?)
    }

    /// Returns the condition for the rows at which a fold with one of these parts can begin.
    fn may_begin_fold(&self) -> String {
        format!("part > {} AND part < {}", self.parts.start.saturating_sub(BUCKETS.into()), self.parts.end)
    }
}
