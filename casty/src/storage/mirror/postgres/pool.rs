//! A few connections, each lent for one transaction.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tokio_postgres::Client;

use super::failure::Failure;
use crate::storage::mirror::SinkError;
use crate::storage::postgres::{Connection, Database};

/// The most connections of one sink.
const SINK_CONNECTIONS_MAX: usize = 4;

/// How long it may take to begin a transaction on an open connection.
const BEGIN_WAIT: Duration = Duration::from_secs(10);

/// Begins a transaction. The settings end with it, because a pooler shares sessions.
///
/// - The server ends the session of a frozen or unreachable node, and so frees its locks. A waiting successor outlasts that.
/// - The server does not notice a dropped call while it waits for a lock. Without a limit, such sessions would pile up.
/// - A sweep, or the delete of a large map, cannot be split. So a statement may take as long as the longest call to a sink.
/// - A policy would silently hide rows from a delete. Without `row_security`, the statement fails instead.
/// - Each statement has an index. The planner would often scan a table that has outgrown its statistics, as during the first copy.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED;
    SET LOCAL idle_in_transaction_session_timeout = '10s';
    SET LOCAL lock_timeout = '20s';
    SET LOCAL statement_timeout = '960s';
    SET LOCAL row_security = off;
    SET LOCAL enable_seqscan = off; SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off; SET LOCAL jit = off;
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";

pub(super) struct Pool {
    database: Database,
    /// None of these has an open transaction.
    idle: Mutex<Vec<Connection>>,
    permits: Semaphore,
}

/// An open transaction. Dropping it closes its connection, so the server rolls it back.
pub(super) struct Transaction<'a> {
    pool: &'a Pool,
    connection: Connection,
    _permit: SemaphorePermit<'a>,
}

impl Pool {
    pub(super) fn new(database: Database) -> Self {
        Self { database, idle: Mutex::default(), permits: Semaphore::new(SINK_CONNECTIONS_MAX) }
    }

    pub(super) fn database(&self) -> &Database {
        &self.database
    }

    /// Waits for a connection. The caller must have no other transaction, or all callers could wait for each other.
    pub(super) async fn begin(&self) -> Result<Transaction<'_>, Failure> {
        let permit = self.permits.acquire().await.map_err(SinkError::unavailable)?;
        let connection = match self.begin_on_idle().await {
            Some(connection) => connection,
            None => self.begin_on_new().await?,
        };
        Ok(Transaction { pool: self, connection, _permit: permit })
    }

    async fn begin_on_idle(&self) -> Option<Connection> {
        let connection = self.idle.lock().pop()?;
        let begun = timeout(BEGIN_WAIT, connection.client.batch_execute(BEGIN)).await;
        if matches!(begun, Ok(Ok(()))) {
            return Some(connection);
        }
        // The other connections have been idle for longer, so a restart or a firewall has ended them too.
        self.idle.lock().clear();
        None
    }

    async fn begin_on_new(&self) -> Result<Connection, Failure> {
        let connection = self.database.connect().await.map_err(SinkError::Unavailable)?;
        timeout(BEGIN_WAIT, connection.client.batch_execute(BEGIN))
            .await
            .map_err(|_| Failure::Silent(BEGIN_WAIT))??;
        Ok(connection)
    }
}

impl Transaction<'_> {
    pub(super) fn client(&self) -> &Client {
        &self.connection.client
    }

    pub(super) async fn commit(self) -> Result<(), Failure> {
        self.end("COMMIT").await
    }

    pub(super) async fn roll_back(self) {
        // A failure closes the connection, which has the same effect.
        let _ = self.end("ROLLBACK").await;
    }

    async fn end(self, statement: &str) -> Result<(), Failure> {
        self.client().batch_execute(statement).await?;
        self.pool.idle.lock().push(self.connection);
        Ok(())
    }
}
