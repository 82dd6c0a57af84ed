//! The tables of a mirror, the cluster to which they belong, and the positions.

use std::ops::Range;

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use super::failure::Failure;
use super::names::{identifier, literal, without_nul};
use crate::base::stable_hash;
use crate::storage::mirror::{Batch, Position, SinkError, Source};

/// The tables and their indexes. No view can have one of these names.
pub(super) const RELATIONS: [&str; 10] = [
    "casty_cluster",
    "casty_cluster_pkey",
    "casty_positions",
    "casty_positions_pkey",
    "casty_entities",
    "casty_entities_pkey",
    "casty_entities_part_copy_idx",
    "casty_entries",
    "casty_entries_pkey",
    "casty_entries_part_copy_idx",
];

const TABLES: [&str; 4] = ["casty_cluster", "casty_positions", "casty_entities", "casty_entries"];

pub(super) struct Tables {
    /// The schema, as an identifier.
    pub(super) schema: String,
    /// The name of the schema, as a literal.
    pub(super) schema_name: String,
}

impl Tables {
    pub(super) fn of(source: &Source) -> Self {
        Self { schema: identifier(&source.mirror), schema_name: literal(&source.mirror) }
    }

    /// Returns the key of the advisory lock for changes of the schema. Of two sessions that create the same object, one would fail.
    pub(super) fn lock(&self) -> i64 {
        (stable_hash(format!("casty mirror {}", self.schema).as_bytes()) >> 1).cast_signed()
    }

    /// Returns the statement that creates the missing tables.
    pub(super) fn creation(&self) -> String {
        format!(include_str!("tables.sql"), schema = self.schema, schema_name = self.schema_name, lock = self.lock())
    }

    /// Makes the tables belong to a cluster, unless they have one. Fails if that is another cluster, or if a table is missing or incomplete.
    pub(super) async fn claim(&self, client: &Client, cluster: &str) -> Result<(), Failure> {
        let schema = &self.schema;
        let cluster = without_nul(cluster);
        let mut owner = self.owner(client).await?;
        if owner.is_none() {
            let claim = format!("INSERT INTO {schema}.casty_cluster (name) VALUES ($1) ON CONFLICT DO NOTHING");
            client.execute_typed(&claim, &[(&cluster, Type::TEXT)]).await?;
            owner = self.owner(client).await?;
        }
        let owner = owner.ok_or(SinkError::Conflict)?;
        if owner == cluster { Ok(()) } else { Err(SinkError::OtherCluster(owner).into()) }
    }

    async fn owner(&self, client: &Client) -> Result<Option<String>, Failure> {
        let schema = &self.schema;
        let tables = TABLES.map(|table| format!("{}::regclass", literal(&format!("{schema}.{table}"))));
        // This reads all tables, so that an idle mirror notices a dropped or forbidden one too.
        let read = format!(
            "SELECT count(*) = {}, (SELECT min(name) FROM {schema}.casty_cluster), (SELECT part FROM {schema}.casty_positions WHERE false),
                (SELECT part FROM {schema}.casty_entities WHERE false), (SELECT part FROM {schema}.casty_entries WHERE false)
            FROM pg_index WHERE indisprimary AND indrelid IN ({})",
            tables.len(),
            tables.join(", "),
        );
        match client.query_typed(&read, &[]).await?.first() {
            Some(row) if row.try_get::<_, bool>(0)? => Ok(row.try_get(1)?),
            // A restore adds the keys after the rows, and would fail on any row that the sink has added meanwhile.
            _ => Err(Failure::HalfRestored),
        }
    }

    /// Returns the positions. A part that has got rows of another copy since its sweep, as from a dump, has one that no group knows.
    pub(super) async fn positions(&self, client: &Client, parts: Range<i32>) -> Result<Vec<Position>, Failure> {
        let mut probes = Vec::new();
        for table in ["casty_entities", "casty_entries"] {
            // An index cannot answer `<>`.
            for side in ["<", ">"] {
                let is_stray = format!("part = casty_positions.part AND copy {side} swept");
                probes.push(format!("EXISTS (SELECT FROM {}.{table} WHERE {is_stray})", self.schema));
            }
        }
        let query = self.select(&format!("position, {}", probes.join(" OR ")), parts);
        let mut positions = Vec::new();
        for row in client.query_typed(&query, &[]).await? {
            let mut position: Position = row.try_get::<_, &str>(0)?.parse()?;
            let has_stray_rows: bool = row.try_get(1)?;
            if has_stray_rows {
                position.token = !position.token;
            }
            positions.push(position);
        }
        Ok(positions)
    }

    /// Checks and replaces the positions of a batch, and returns the old ones. Other batches of its parts then wait for the end of the transaction.
    pub(super) async fn advance(&self, client: &Client, batch: &Batch) -> Result<Vec<Position>, Failure> {
        let schema = &self.schema;
        let Range { start, end } = batch.parts();
        let stored = read_positions(client, &format!("{} FOR UPDATE", self.select("position", start..end))).await?;
        batch.check(&stored)?;
        let statement = if stored.is_empty() {
            // There was no row to lock. The insert waits for a competing one, and then skips the rows of that one.
            format!(
                "INSERT INTO {schema}.casty_positions (part, position) SELECT generate_series({start}, {end} - 1), $1
                ON CONFLICT DO NOTHING"
            )
        } else {
            format!(
                "UPDATE {schema}.casty_positions SET position = $1, swept = CASE WHEN swept = {} THEN swept END
                WHERE part >= {start} AND part < {end}",
                batch.copy()
            )
        };
        let written = client.execute_typed(&statement, &[(&batch.position().to_string(), Type::TEXT)]).await?;
        if written == batch.parts().len() as u64 { Ok(stored) } else { Err(SinkError::Conflict.into()) }
    }

    /// Notes that all rows in the parts of a batch have its copy.
    pub(super) async fn set_swept(&self, client: &Client, batch: &Batch) -> Result<(), Failure> {
        let schema = &self.schema;
        let Range { start, end } = batch.parts();
        let copy = batch.copy();
        let update =
            format!("UPDATE {schema}.casty_positions SET swept = {copy} WHERE part >= {start} AND part < {end}");
        Ok(client.batch_execute(&update).await?)
    }

    /// Undoes [`advance`](Self::advance), and keeps its locks.
    pub(super) async fn put_back(&self, client: &Client, parts: Range<i32>, old: &[Position]) -> Result<(), Failure> {
        if old.is_empty() {
            return self.reset(client, parts).await;
        }
        let schema = &self.schema;
        let Range { start, end } = parts;
        let old: Vec<_> = old.iter().map(Position::to_string).collect();
        let update = format!(
            "UPDATE {schema}.casty_positions SET position = $1[part - {start} + 1] WHERE part >= {start} AND part < {end}"
        );
        client.execute_typed(&update, &[(&old, Type::TEXT_ARRAY)]).await?;
        Ok(())
    }

    pub(super) async fn reset(&self, client: &Client, parts: Range<i32>) -> Result<(), Failure> {
        let parts = self.select("part", parts);
        let delete =
            format!("DELETE FROM {}.casty_positions WHERE part = ANY (ARRAY({parts} FOR UPDATE))", self.schema);
        Ok(client.batch_execute(&delete).await?)
    }

    /// Returns a query for positions. All calls lock them in this order, which prevents deadlocks.
    fn select(&self, column: &str, Range { start, end }: Range<i32>) -> String {
        format!(
            "SELECT {column} FROM {}.casty_positions WHERE part >= {start} AND part < {end} ORDER BY part",
            self.schema
        )
    }
}

async fn read_positions(client: &Client, query: &str) -> Result<Vec<Position>, Failure> {
    let mut positions = Vec::new();
    for row in client.query_typed(query, &[]).await? {
        positions.push(row.try_get::<_, &str>(0)?.parse()?);
    }
    Ok(positions)
}
