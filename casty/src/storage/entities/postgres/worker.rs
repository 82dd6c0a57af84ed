//! The task that owns the connection. It takes all waiting calls from the queue and serves them with one statement for the loads
//! and one or more for the saves.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::{Client, Error};

use super::table::{Table, awaits_standby};
use crate::base::{Backoff, BoxError, ThreadRng, label};
use crate::storage::entities::jobs::{Batch, Claim, Job, Load, Save, TOGETHER_MAX};
use crate::storage::postgres::{Connection, Database};
use crate::storage::{EntityKey, EntityStoreError};

/// The time limit of a statement. The callers stop waiting after the same time.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum size in bytes of the rows in one statement. A larger row gets a statement of its own.
const STATEMENT_BYTES_MAX: usize = 8 << 20;

/// The backoff between two attempts to connect.
const RECONNECTS: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// Serves the queue of a [`PostgresStore`](super::PostgresStore).
pub(super) struct Worker {
    database: Database,
    table: Table,
    connection: Option<Connection>,
    queue: mpsc::Receiver<Job>,
    reconnects: Backoff,
    /// The error of the last attempt to connect, and the time before which there is no other attempt.
    failed: Option<(String, Instant)>,
    /// Whether the last save has failed, so that a session may still wait for a synchronous standby.
    has_failed_save: bool,
}

impl Worker {
    /// Connects, and returns a worker that serves `queue`. It connects again when the connection breaks.
    pub(super) async fn connect(
        database: Database,
        table: Table,
        queue: mpsc::Receiver<Job>,
    ) -> Result<Self, EntityStoreError> {
        let connection = Some(open(&database, &table).await.map_err(EntityStoreError::Unavailable)?);
        Ok(Self { database, table, connection, queue, reconnects: RECONNECTS, failed: None, has_failed_save: false })
    }

    /// Serves calls until all callers are gone.
    pub(super) async fn run(mut self) {
        let mut jobs = Vec::new();
        while self.queue.recv_many(&mut jobs, TOGETHER_MAX).await > 0 {
            let Batch { claims, loads, saves } = Batch::of(jobs.drain(..));
            for claim in claims {
                self.claim(claim).await;
            }
            self.load(loads).await;
            for saves in statements(saves) {
                self.save(saves).await;
            }
        }
    }

    /// Checks that the table belongs to this cluster, or to none so far.
    async fn claim(&mut self, Claim { cluster, reply }: Claim) {
        let claimed = match self.run_statement(async |table, client| table.claim(client, &cluster).await).await {
            Ok(Some(owner)) if owner != cluster => Err(EntityStoreError::OtherCluster {
                store: format!("the table `{}` in {}", self.table.name, self.database),
                owner,
                remedy: "give this cluster its own table with `PostgresStore::connect_to_table`",
            }),
            Ok(Some(_)) => Ok(()),
            Ok(None) => {
                let table = &self.table.name;
                tracing::warn!(
                    target: "casty::storage::entities::postgres::worker",
                    table = %label(table),
                    "cannot record which cluster uses the table of entities: create the table `casty_clusters`, and allow this user to write to it"
                );
                Ok(())
            }
            Err(Failure::Refused(why) | Failure::Unavailable(why) | Failure::Unknown(why)) => {
                Err(EntityStoreError::unavailable(why))
            }
        };
        let _ = reply.send(claimed);
    }

    /// Loads all rows with one statement. If the database rejects the statement, each row is loaded by itself.
    async fn load(&mut self, loads: Vec<Load>) {
        if loads.is_empty() {
            return;
        }
        match self.run_statement(async |table, client| table.load(client, &loads).await).await {
            Ok(Some(stored)) => {
                loads.into_iter().for_each(|load| drop(load.reply.send(Ok(stored.get(&load.key).cloned()))));
            }
            Ok(None) => {
                // A new connection may find the primary.
                self.connection = None;
                let why = format!(
                    "{}: it is a standby, which may lack the latest rows; connect to the primary",
                    self.database
                );
                loads.into_iter().for_each(|load| {
                    drop(load.reply.send(Err(EntityStoreError::unavailable(why.as_str()))));
                });
            }
            Err(Failure::Refused(_)) if loads.len() > 1 => {
                for load in loads {
                    Box::pin(self.load(vec![load])).await;
                }
            }
            Err(Failure::Refused(why) | Failure::Unavailable(why) | Failure::Unknown(why)) => {
                let error = || EntityStoreError::unavailable(why.as_str());
                loads.into_iter().for_each(|load| drop(load.reply.send(Err(error()))));
            }
        }
    }

    /// Saves all rows with one statement. If the database rejects the statement, each row is saved by itself.
    async fn save(&mut self, saves: Vec<Save>) {
        match self.try_save(&saves).await {
            Ok(replaced) => {
                for save in saves {
                    let saved = if replaced.contains(&save.key) { Ok(()) } else { Err(EntityStoreError::Conflict) };
                    let _ = save.reply.send(saved);
                }
            }
            Err(Failure::Refused(_)) if saves.len() > 1 => {
                for save in saves {
                    Box::pin(self.save(vec![save])).await;
                }
            }
            Err(failure) => {
                let error = || match &failure {
                    Failure::Unknown(why) => EntityStoreError::unknown(why.as_str()),
                    Failure::Refused(why) | Failure::Unavailable(why) => EntityStoreError::unavailable(why.as_str()),
                };
                saves.into_iter().for_each(|save| drop(save.reply.send(Err(error()))));
            }
        }
    }

    async fn try_save(&mut self, saves: &[Save]) -> Result<BTreeSet<EntityKey>, Failure> {
        // No timeout ends a commit that waits for a standby. So each further save would leave one more session behind.
        if self.has_failed_save
            && matches!(self.run_statement(async |_, client| awaits_standby(client).await).await, Ok(true))
        {
            let why = format!("{}: its commits wait for a synchronous standby; start that standby", self.database);
            return Err(Failure::Unavailable(why));
        }

        let saved = self.run_statement(async |table, client| table.save(client, saves).await).await;
        self.has_failed_save = saved.is_err();
        saved
    }

    /// Runs a statement and classifies its error.
    async fn run_statement<R>(
        &mut self,
        statement: impl AsyncFnOnce(&Table, &Client) -> Result<R, Error>,
    ) -> Result<R, Failure> {
        let connection = self.connected().await.map_err(Failure::Unavailable)?;
        let failure = match timeout(STATEMENT_TIMEOUT, statement(&self.table, &connection.client)).await {
            Ok(Ok(result)) => {
                self.connection = Some(connection);
                return Ok(result);
            }
            Ok(Err(error)) => {
                let why = self.database.error(&error).to_string();
                match error.as_db_error() {
                    // The server has become read-only. Connecting again may find its successor.
                    Some(cause) if *cause.code() == SqlState::READ_ONLY_SQL_TRANSACTION => Failure::Unavailable(why),
                    Some(cause) if cause.parsed_severity() == Some(Severity::Error) => {
                        self.connection = Some(connection);
                        Failure::Refused(why)
                    }
                    _ => Failure::Unknown(why),
                }
            }
            Err(_) => Failure::Unknown(format!("{}: no answer within {STATEMENT_TIMEOUT:?}", self.database)),
        };
        Err(failure)
    }

    /// Returns the current connection, or a new one if there is none.
    async fn connected(&mut self) -> Result<Connection, String> {
        if let Some(connection) = self.connection.take().filter(|connection| !connection.client.is_closed()) {
            return Ok(connection);
        }
        if let Some((why, _)) = self.failed.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return Err(why.clone());
        }
        match open(&self.database, &self.table).await {
            Ok(connection) => {
                self.reconnects.reset();
                self.failed = None;
                Ok(connection)
            }
            Err(error) => {
                let until = Instant::now() + self.reconnects.next_delay(&mut ThreadRng);
                self.failed = Some((error.to_string(), until));
                Err(error.to_string())
            }
        }
    }
}

/// Returns a new connection, on which the table exists.
async fn open(database: &Database, table: &Table) -> Result<Connection, BoxError> {
    let connection = database.connect().await?;
    match timeout(STATEMENT_TIMEOUT, table.prepare(&connection.client)).await {
        Ok(Ok(())) => Ok(connection),
        Ok(Err(error)) => Err(database.error(&error)),
        Err(_) => Err(format!("{database}: no answer within {STATEMENT_TIMEOUT:?}").into()),
    }
}

/// The error of a statement.
enum Failure {
    /// The statement did not reach the database.
    Unavailable(String),
    /// The database rejected the statement and rolled it back.
    Refused(String),
    /// The statement may have taken effect.
    Unknown(String),
}

/// Distributes saves over statements. A statement has at most one save of each entity, and a limited number of bytes.
fn statements(saves: Vec<Save>) -> Vec<Vec<Save>> {
    let (mut statements, mut keys, mut bytes) = (Vec::<Vec<Save>>::new(), BTreeSet::new(), 0);
    for save in saves {
        bytes += save.row.len();
        match statements.last_mut().filter(|_| bytes <= STATEMENT_BYTES_MAX && !keys.contains(&save.key)) {
            Some(statement) => {
                keys.insert(save.key.clone());
                statement.push(save);
            }
            None => {
                bytes = save.row.len();
                keys = BTreeSet::from([save.key.clone()]);
                statements.push(vec![save]);
            }
        }
    }
    statements
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::sync::oneshot;

    use super::*;

    fn save((id, bytes): &(&str, usize)) -> Save {
        let key = EntityKey { entity_type: "account".into(), id: (*id).into() };
        Save { key, expected: 0, row: Bytes::from(vec![0; *bytes]), reply: oneshot::channel().0 }
    }

    fn ids(saves: &[(&str, usize)]) -> Vec<Vec<String>> {
        let statements = statements(saves.iter().map(save).collect());
        statements.iter().map(|saves| saves.iter().map(|save| save.key.id.to_string()).collect()).collect()
    }

    #[test]
    fn a_statement_has_one_save_of_each_entity_and_a_limited_size() {
        assert_eq!(ids(&[("a", 1), ("b", 1), ("a", 1), ("b", 1)]), [["a", "b"], ["a", "b"]]);
        let large = STATEMENT_BYTES_MAX + 1;
        assert_eq!(ids(&[("a", 1), ("b", large), ("c", 1)]), [["a"], ["b"], ["c"]]);
        assert_eq!(ids(&[("a", 1), ("b", STATEMENT_BYTES_MAX - 1), ("c", 1)]), [vec!["a", "b"], vec!["c"]]);
    }
}
