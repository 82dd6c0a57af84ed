//! The tables of a mirror, and the cluster to which they belong.

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use super::failure::Failure;
use super::names::{identifier, literal, without_nul};
use crate::base::stable_hash;
use crate::storage::mirror::{SinkError, Source};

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

/// The bits in `pg_trigger` for a trigger that can change a row.
const BEFORE_EACH_ROW: u8 = 0b11;

/// Whether the rows have columns for their [times](super::times).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeColumns {
    Filled,
    /// The columns stay empty, because a trigger may change a time, for example to mask it.
    Unused,
    /// The tables of release 0.1.3 get the columns from the script for the views.
    Missing,
}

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

    /// Returns the expression that says whether the tables have the columns for times.
    pub(super) fn has_times(&self) -> String {
        let tables = ["casty_entities", "casty_entries"].map(|table| self.oid_of(table)).join(", ");
        format!("(SELECT count(*) = 2 FROM pg_attribute WHERE attrelid IN ({tables}) AND attname = 'casty_times')")
    }

    fn oid_of(&self, table: &str) -> String {
        format!("{}::regclass", literal(&format!("{}.{table}", self.schema)))
    }

    /// Makes the tables belong to a cluster, unless they have one. Fails if that is another cluster, or if a table is missing or incomplete.
    pub(super) async fn claim(&self, client: &Client, cluster: &str) -> Result<TimeColumns, Failure> {
        let schema = &self.schema;
        let cluster = without_nul(cluster);
        let (mut owner, time_columns) = self.inspect(client).await?;
        if owner.is_none() {
            let claim = format!("INSERT INTO {schema}.casty_cluster (name) VALUES ($1) ON CONFLICT DO NOTHING");
            client.execute_typed(&claim, &[(&cluster, Type::TEXT)]).await?;
            (owner, _) = self.inspect(client).await?;
        }
        let owner = owner.ok_or(SinkError::Conflict)?;
        if owner == cluster { Ok(time_columns) } else { Err(SinkError::OtherCluster(owner).into()) }
    }

    /// Returns the cluster to which the tables belong, and whether they have columns for times.
    async fn inspect(&self, client: &Client) -> Result<(Option<String>, TimeColumns), Failure> {
        let schema = &self.schema;
        let tables = TABLES.map(|table| self.oid_of(table)).join(", ");
        // This reads all tables, so that an idle mirror notices a dropped or forbidden one too.
        let read = format!(
            "SELECT count(*) = {}, (SELECT min(name) FROM {schema}.casty_cluster),
                {}, EXISTS (SELECT FROM pg_trigger WHERE tgrelid IN ({tables}) AND tgtype & {BEFORE_EACH_ROW} = {BEFORE_EACH_ROW}),
                (SELECT part FROM {schema}.casty_positions WHERE false),
                (SELECT part FROM {schema}.casty_entities WHERE false), (SELECT part FROM {schema}.casty_entries WHERE false)
            FROM pg_index WHERE indisprimary AND indrelid IN ({tables})",
            TABLES.len(),
            self.has_times(),
        );
        match client.query_typed(&read, &[]).await?.first() {
            Some(row) if row.try_get::<_, bool>(0)? => {
                let time_columns = match (row.try_get(2)?, row.try_get(3)?) {
                    (true, false) => TimeColumns::Filled,
                    (true, true) => TimeColumns::Unused,
                    (false, _) => TimeColumns::Missing,
                };
                Ok((row.try_get(1)?, time_columns))
            }
            // A restore adds the keys after the rows, and would fail on any row that the sink has added meanwhile.
            _ => Err(Failure::HalfRestored),
        }
    }
}
