//! An entity store in a PostgreSQL database.

mod table;
mod worker;

use std::fmt;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Config, Socket};

use self::table::Table;
use self::worker::Worker;
use super::jobs::Jobs;
use super::{EntityKey, EntityStore, EntityStoreError, StoredEntity};
use crate::storage::postgres::{Database, SettingsError};

/// An [`EntityStore`] in a PostgreSQL database, in the table `casty_entities` or [another one](Self::connect_to_table). It needs the
/// feature `postgres`.
///
/// The store has one connection. If the connection breaks, the store connects again, with backoff. Rows that are saved at the
/// same time are saved by one statement, and so in one transaction. The store waits until the database has written a row to its
/// disk, even if the database is configured with `synchronous_commit=off`. The store works with a connection pooler, because it
/// keeps no state in a session. It reads and writes only on the primary: if `settings` name several hosts, it finds the one that allows
/// writes. It is cheap to clone, and the clones share the connection.
///
/// The store creates the table if it does not exist. If the store may not create tables in its schema, create the table first:
///
/// ```sql
/// CREATE TABLE casty_entities (
///     entity_type text NOT NULL,
///     id text NOT NULL,
///     revision bigint NOT NULL,
///     row bytea NOT NULL,
///     PRIMARY KEY (entity_type, id)
/// );
/// CREATE TABLE casty_clusters (entities text PRIMARY KEY, cluster text NOT NULL);
/// ```
///
/// The second table has the name of the cluster that uses the first one. Nodes of other clusters do not start with it. If you rename
/// the cluster, change the name there.
///
/// ```no_run
/// use casty::storage::PostgresStore;
/// use casty::cluster::{NodeConfig, Tls};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let store = PostgresStore::connect("host=db.example.org user=bank dbname=bank").await?;
/// let config = NodeConfig::new("127.0.0.1:8001").tls(Tls::insecure()).entity_store("ledger", store);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct PostgresStore {
    jobs: Jobs,
    database: String,
}

impl PostgresStore {
    /// Connects with the string that your provider hands out: a URL, or `key=value` pairs.
    ///
    #[doc = include_str!("../../postgres/settings.md")]
    pub async fn connect(settings: &str) -> Result<Self, EntityStoreError> {
        Self::start(Database::parse(settings), "casty_entities").await
    }

    /// Connects with these settings and your own TLS, for example from the crate `tokio-postgres-rustls`.
    pub async fn connect_with<T>(settings: Config, tls: T) -> Result<Self, EntityStoreError>
    where
        T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: Send> + Clone + Send + Sync + 'static,
        <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
    {
        Self::connect_to_table(settings, tls, "casty_entities").await
    }

    /// Connects like [`connect_with`](Self::connect_with), and keeps the entities in the table with this name, so that several
    /// clusters can share a database. The name may have lower-case letters, digits and underscores.
    pub async fn connect_to_table<T>(settings: Config, tls: T, table: &str) -> Result<Self, EntityStoreError>
    where
        T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: Send> + Clone + Send + Sync + 'static,
        <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
    {
        Self::start(Database::with_tls(settings, tls), table).await
    }

    /// Connects, and starts the worker. This is not generic, so that it is compiled with casty.
    fn start(database: Result<Database, SettingsError>, table: &str) -> BoxFuture<'_, Result<Self, EntityStoreError>> {
        async move {
            let database = database.map_err(EntityStoreError::unavailable)?;
            let name = database.to_string();
            let (jobs, queue) = Jobs::new();
            let worker = Worker::connect(database, Table::new(table)?, queue).await?;
            tokio::spawn(worker.run());
            Ok(Self { jobs, database: name })
        }
        .boxed()
    }
}

impl EntityStore for PostgresStore {
    fn load<'a>(&'a self, key: &'a EntityKey) -> BoxFuture<'a, Result<Option<StoredEntity>, EntityStoreError>> {
        self.jobs.load(key)
    }

    fn save<'a>(
        &'a self,
        key: &'a EntityKey,
        expected: u64,
        row: Bytes,
    ) -> BoxFuture<'a, Result<(), EntityStoreError>> {
        self.jobs.save(key, expected, row)
    }

    fn claim<'a>(&'a self, cluster: &'a str) -> BoxFuture<'a, Result<(), EntityStoreError>> {
        self.jobs.claim(cluster)
    }
}

impl fmt::Debug for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresStore").field("database", &self.database).finish_non_exhaustive()
    }
}
