//! The table of entities, the table of their clusters, and the SQL statements.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join3;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error, Row};

use crate::storage::entities::jobs::{Load, Save};
use crate::storage::{EntityKey, EntityStoreError, StoredEntity};

/// Begins a transaction whose statements end soon after the worker has given up. A server that waits for a lock does not notice a
/// closed connection, so such sessions would pile up. A shorter timeout of the user stays, and a pooler gets no setting to share.
const BEGIN: &str = "BEGIN;
    SELECT set_config(name, '4s', true) FROM unnest('{statement_timeout,idle_in_transaction_session_timeout}'::text[]) AS name
    WHERE current_setting(name)::interval NOT BETWEEN '1ms' AND '4s'";

/// The longest name of a table, in bytes. PostgreSQL cuts longer ones.
const NAME_BYTES_MAX: usize = 63;

/// The table of the owners, and their statements.
const OWNERS: &str = "casty_clusters";
const CLAIM: &str = "INSERT INTO casty_clusters VALUES ($1, $2) ON CONFLICT DO NOTHING";
const OWNER: &str = "SELECT cluster FROM casty_clusters WHERE entities = $1";

/// The table of entities, and its statements.
pub(super) struct Table {
    pub(super) name: String,
    load: String,
    save: String,
}

/// Creates a table if it does not exist. The lock stops two connections from creating it at the same time, which would make
/// one of them fail.
async fn create_missing(client: &Client, table: &str, columns: &str) -> Result<(), Error> {
    let missing = client.query_typed("SELECT WHERE to_regclass($1) IS NULL", &[(&table, Type::TEXT)]).await?;
    if missing.is_empty() {
        return Ok(());
    }
    let create = format!(
        "{BEGIN}; SELECT pg_advisory_xact_lock(6006115420651446645); CREATE TABLE IF NOT EXISTS {table} ({columns}); COMMIT"
    );
    client.batch_execute(&create).await
}

/// Runs a statement between [`BEGIN`] and a commit. The three requests are sent in this order, and take one round trip.
async fn query(
    client: &Client,
    statement: &str,
    parameters: &[(&(dyn ToSql + Sync), Type)],
) -> Result<Vec<Row>, Error> {
    let query = client.query_typed(statement, parameters);
    match join3(client.batch_execute(BEGIN), query, client.batch_execute("COMMIT")).await {
        (_, Ok(rows), committed) => committed.map(|()| rows),
        // The statement only repeats that the transaction has failed.
        (Err(error), Err(_), _) | (Ok(()), Err(error), _) => Err(error),
    }
}

/// Returns whether a commit of this user has long waited for a synchronous standby.
pub(super) async fn awaits_standby(client: &Client) -> Result<bool, Error> {
    let waiting = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query_start < now() - interval '1s'";
    Ok(!client.query_typed(waiting, &[]).await?.is_empty())
}

const ENTITY_COLUMNS: &str =
    "entity_type text NOT NULL, id text NOT NULL, revision bigint NOT NULL, row bytea NOT NULL,
    PRIMARY KEY (entity_type, id)";
const OWNER_COLUMNS: &str = "entities text PRIMARY KEY, cluster text NOT NULL";

impl Table {
    /// Returns the table with this name. The statements contain the name, so only simple ones are allowed.
    pub(super) fn new(name: &str) -> Result<Self, EntityStoreError> {
        let is_simple = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        if !name.bytes().all(is_simple) || name.starts_with(|first: char| first.is_ascii_digit()) || name.is_empty() {
            let why = "the name of the table may have only lower-case letters, digits and underscores, and no digit at its start";
            return Err(EntityStoreError::unavailable(why));
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(EntityStoreError::unavailable(format!(
                "the name of the table has {} bytes; allowed are {NAME_BYTES_MAX}",
                name.len()
            )));
        }
        // A standby may lack the latest rows. The statement returns a row for each entity, so that this is noticed in any case: behind
        // a connection pooler, each statement may reach another server.
        let load = format!(
            "SELECT wanted.entity_type, wanted.id, revision, row, pg_is_in_recovery()
            FROM unnest($1::text[], $2::text[]) AS wanted (entity_type, id)
            LEFT JOIN \"{name}\" AS stored ON stored.entity_type = wanted.entity_type AND stored.id = wanted.id"
        );
        // All rows are saved in one transaction, because this is one statement. It returns the entities whose rows were saved. The
        // setting makes the commit wait for the disk. It holds for this transaction, because a connection pooler shares sessions.
        let save = format!(
            "WITH durable AS MATERIALIZED (
                SELECT CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END
            ), wanted AS MATERIALIZED (
                SELECT it.* FROM durable,
                    unnest($1::text[], $2::text[], $3::bigint[], $4::bytea[]) AS it (entity_type, id, expected, row)
            ), updated AS (
                UPDATE \"{name}\" AS stored SET revision = wanted.expected + 1, row = wanted.row FROM wanted
                WHERE stored.entity_type = wanted.entity_type AND stored.id = wanted.id
                    AND wanted.expected > 0 AND stored.revision = wanted.expected
                RETURNING stored.entity_type, stored.id
            ), inserted AS (
                INSERT INTO \"{name}\" SELECT entity_type, id, 1, row FROM wanted WHERE expected = 0
                ON CONFLICT DO NOTHING
                RETURNING entity_type, id
            )
            SELECT * FROM updated UNION ALL SELECT * FROM inserted"
        );
        Ok(Self { name: name.to_owned(), load, save })
    }

    /// Creates the table if it does not exist.
    pub(super) async fn prepare(&self, client: &Client) -> Result<(), Error> {
        create_missing(client, &format!("\"{}\"", self.name), ENTITY_COLUMNS).await
    }

    /// Makes the table belong to a cluster, if it has none. Returns the cluster to which it belongs, or `None` if this user may not
    /// write that down.
    pub(super) async fn claim(&self, client: &Client, cluster: &str) -> Result<Option<String>, Error> {
        match self.take(client, cluster).await {
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                // The failed transaction that should have created the table may still be open.
                client.batch_execute("ROLLBACK").await?;
                Ok(None)
            }
            owner => owner.map(Some),
        }
    }

    async fn take(&self, client: &Client, cluster: &str) -> Result<String, Error> {
        create_missing(client, OWNERS, OWNER_COLUMNS).await?;
        query(client, CLAIM, &[(&self.name, Type::TEXT), (&cluster, Type::TEXT)]).await?;
        let owner = query(client, OWNER, &[(&self.name, Type::TEXT)]).await?;
        owner.first().map_or_else(|| Ok(cluster.to_owned()), |row| row.try_get(0))
    }

    /// Returns the rows of these entities that exist, or `None` if the server is a standby.
    pub(super) async fn load(
        &self,
        client: &Client,
        loads: &[Load],
    ) -> Result<Option<BTreeMap<EntityKey, StoredEntity>>, Error> {
        let (types, ids) = columns(loads.iter().map(|load| &load.key));
        let rows = query(client, &self.load, &[(&types, Type::TEXT_ARRAY), (&ids, Type::TEXT_ARRAY)]).await?;
        let mut stored = BTreeMap::new();
        for row in &rows {
            if row.try_get(4)? {
                return Ok(None);
            }
            let found: (Option<i64>, Option<Vec<u8>>) = (row.try_get(2)?, row.try_get(3)?);
            if let (Some(revision), Some(bytes)) = found {
                stored.insert(key(row)?, StoredEntity { revision: revision.cast_unsigned(), row: bytes.into() });
            }
        }
        Ok(Some(stored))
    }

    /// Saves these rows, which must belong to different entities. Returns the entities whose revision was the expected one.
    pub(super) async fn save(&self, client: &Client, saves: &[Save]) -> Result<BTreeSet<EntityKey>, Error> {
        if saves.is_empty() {
            return Ok(BTreeSet::new());
        }
        let (types, ids) = columns(saves.iter().map(|save| &save.key));
        // A revision that does not fit into the type cannot exist, so it never matches.
        let expected: Vec<_> = saves.iter().map(|save| i64::try_from(save.expected).unwrap_or(i64::MAX - 1)).collect();
        let rows: Vec<&[u8]> = saves.iter().map(|save| &*save.row).collect();
        let parameters: [(&(dyn ToSql + Sync), Type); 4] = [
            (&types, Type::TEXT_ARRAY),
            (&ids, Type::TEXT_ARRAY),
            (&expected, Type::INT8_ARRAY),
            (&rows, Type::BYTEA_ARRAY),
        ];
        query(client, &self.save, &parameters).await?.iter().map(key).collect()
    }
}

fn columns<'a>(keys: impl Iterator<Item = &'a EntityKey>) -> (Vec<&'a str>, Vec<&'a str>) {
    keys.map(|key| (&*key.entity_type, key.id.as_str())).unzip()
}

fn key(row: &Row) -> Result<EntityKey, Error> {
    let (entity_type, id): (&str, &str) = (row.try_get(0)?, row.try_get(1)?);
    Ok(EntityKey { entity_type: entity_type.into(), id: id.into() })
}
