//! An entity store in an SQLite file.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rusqlite::{Connection, ErrorCode, OptionalExtension, TransactionBehavior, params};
use tokio::sync::{mpsc, oneshot};

use super::jobs::{Batch, Job, Jobs, Save, TOGETHER_MAX};
use super::{EntityKey, EntityStore, EntityStoreError, StoredEntity};
use crate::base::BoxError;
use crate::storage::private;

/// The time for which a transaction waits for another process that writes to the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval between two attempts to open a file that other processes are creating.
const BUSY_PERIOD: Duration = Duration::from_millis(10);

const TABLE: &str = "CREATE TABLE IF NOT EXISTS casty_entities (
    entity_type TEXT NOT NULL,
    id TEXT NOT NULL,
    revision INTEGER NOT NULL,
    row BLOB NOT NULL,
    PRIMARY KEY (entity_type, id)
) STRICT";
/// The cluster of each table of entities. Only one table is used in a file.
const OWNERS: &str =
    "CREATE TABLE IF NOT EXISTS casty_clusters (entities TEXT PRIMARY KEY, cluster TEXT NOT NULL) STRICT";
const CLAIM: &str = "INSERT INTO casty_clusters VALUES ('casty_entities', ?1) ON CONFLICT DO NOTHING";
const OWNER: &str = "SELECT cluster FROM casty_clusters WHERE entities = 'casty_entities'";
const LOAD: &str = "SELECT revision, row FROM casty_entities WHERE entity_type = ?1 AND id = ?2";
const INSERT: &str = "INSERT INTO casty_entities VALUES (?1, ?2, ?3 + 1, ?4) ON CONFLICT DO NOTHING";
const UPDATE: &str = "UPDATE casty_entities SET revision = ?3 + 1, row = ?4
    WHERE entity_type = ?1 AND id = ?2 AND revision = ?3";

/// An [`EntityStore`] in an SQLite file, in the table `casty_entities`. It needs the feature `sqlite`.
///
/// The store has its own thread and connection. Rows that are saved at the same time share one transaction. The file uses a
/// write-ahead log and is synced before a save completes (`synchronous=FULL`). Several nodes on one machine may share a file,
/// each with its own store. Do not put the file on a network drive. The store is cheap to clone.
///
/// ```no_run
/// use casty::storage::SqliteStore;
/// use casty::cluster::{NodeConfig, Tls};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let store = SqliteStore::open("/var/lib/bank/entities.sqlite").await?;
/// let config = NodeConfig::new("127.0.0.1:8001").tls(Tls::insecure()).entity_store("ledger", store);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct SqliteStore(Jobs);

impl SqliteStore {
    /// Opens the file, or creates it if it does not exist.
    pub async fn open(path: impl Into<PathBuf>) -> Result<Self, EntityStoreError> {
        Self::start(path.into()).await
    }

    /// Starts the thread that opens and uses the file. This is not generic, so that it is compiled with casty.
    fn start(path: PathBuf) -> BoxFuture<'static, Result<Self, EntityStoreError>> {
        let ((jobs, queue), (sender, receiver)) = (Jobs::new(), oneshot::channel());
        let spawned = thread::Builder::new().name("casty-sqlite".to_owned()).spawn(move || {
            let file = connect_patiently(&path);
            let opened = file.as_ref().map(drop).map_err(|error| unusable(&path, error));
            if sender.send(opened).is_ok() {
                run(&path, file.ok(), queue);
            }
        });
        async move {
            spawned.map_err(EntityStoreError::unavailable)?;
            receiver.await.map_err(EntityStoreError::unavailable)??;
            Ok(Self(jobs))
        }
        .boxed()
    }
}

impl EntityStore for SqliteStore {
    fn load<'a>(&'a self, key: &'a EntityKey) -> BoxFuture<'a, Result<Option<StoredEntity>, EntityStoreError>> {
        self.0.load(key)
    }

    fn save<'a>(
        &'a self,
        key: &'a EntityKey,
        expected: u64,
        row: Bytes,
    ) -> BoxFuture<'a, Result<(), EntityStoreError>> {
        self.0.save(key, expected, row)
    }

    fn claim<'a>(&'a self, cluster: &'a str) -> BoxFuture<'a, Result<(), EntityStoreError>> {
        self.0.claim(cluster)
    }
}

/// Connects to the file. Several processes may create it at the same time. SQLite then refuses some of them without waiting, because
/// they change the mode of the journal.
fn connect_patiently(path: &Path) -> Result<Connection, BoxError> {
    let deadline = Instant::now() + BUSY_TIMEOUT;
    loop {
        match connect(path) {
            Err(error) if is_busy(&*error) && Instant::now() < deadline => thread::sleep(BUSY_PERIOD),
            connected => return connected,
        }
    }
}

/// Returns whether another process uses the file.
fn is_busy(error: &(dyn std::error::Error + 'static)) -> bool {
    let code = error.downcast_ref().and_then(rusqlite::Error::sqlite_error_code);
    matches!(code, Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked))
}

fn connect(path: &Path) -> Result<Connection, BoxError> {
    // SQLite reserves some names for databases that are not files. Its other files get the permissions of the first one.
    let name = path.as_os_str().as_encoded_bytes();
    if !name.is_empty() && !name.starts_with(b":") && !name.starts_with(b"file:") {
        // Closing a file releases all POSIX locks that the process has on it, also those of other connections. So an existing file is
        // never opened here, and no other store opens a new one before it is closed.
        static CREATING: Mutex<()> = Mutex::new(());
        let _creating = CREATING.lock();
        drop(private::create_file(path)?);
    }
    let file = Connection::open(path)?;
    file.busy_timeout(BUSY_TIMEOUT)?;
    let mode: String = file.pragma_update_and_check(None, "journal_mode", "wal", |row| row.get(0))?;
    if mode != "wal" {
        return Err(format!("it cannot use a write-ahead log, only `{mode}`; put the file on a local disk").into());
    }
    file.pragma_update(None, "synchronous", "full")?;
    // On macOS, a plain sync leaves the data in the cache of the drive.
    file.pragma_update(None, "fullfsync", true)?;
    file.execute(TABLE, [])?;
    Ok(file)
}

/// Serves calls until all callers are gone.
fn run(path: &Path, mut file: Option<Connection>, mut queue: mpsc::Receiver<Job>) {
    let mut jobs = Vec::new();
    while queue.blocking_recv_many(&mut jobs, TOGETHER_MAX) > 0 {
        let Batch { claims, loads, saves } = Batch::of(jobs.drain(..));
        let open = match file.take().map_or_else(|| connect_patiently(path), Ok) {
            Ok(open) => open,
            Err(error) => {
                claims.into_iter().for_each(|claim| drop(claim.reply.send(Err(unusable(path, &error)))));
                loads.into_iter().for_each(|load| drop(load.reply.send(Err(unusable(path, &error)))));
                saves.into_iter().for_each(|save| drop(save.reply.send(Err(unusable(path, &error)))));
                continue;
            }
        };
        for claim in claims {
            let _ = claim.reply.send(take(path, &open, &claim.cluster));
        }
        // Rows are loaded before the transaction and outside of it, so that only committed rows are returned.
        for load in loads {
            let loaded = read(&open, &load.key).map_err(|error| unusable(path, &error));
            let _ = load.reply.send(loaded);
        }
        file = write(path, open, saves);
    }
}

/// Makes the file belong to a cluster, if it has none.
fn take(path: &Path, file: &Connection, cluster: &str) -> Result<(), EntityStoreError> {
    let owner = file.execute(OWNERS, []).and_then(|_| file.execute(CLAIM, [cluster]));
    let owner = owner.and_then(|_| file.query_row(OWNER, [], |row| row.get::<_, String>(0)));
    let owner = owner.map_err(|error| unusable(path, &error))?;
    if owner == cluster {
        return Ok(());
    }
    let (store, remedy) = (path.display().to_string(), "open another file for this cluster with `SqliteStore::open`");
    Err(EntityStoreError::OtherCluster { store, owner, remedy })
}

fn read(file: &Connection, key: &EntityKey) -> rusqlite::Result<Option<StoredEntity>> {
    let mut load = file.prepare_cached(LOAD)?;
    let stored = load.query_row(params![&*key.entity_type, key.id.as_str()], |row| {
        let (revision, bytes): (i64, Vec<u8>) = (row.get(0)?, row.get(1)?);
        Ok(StoredEntity { revision: revision.cast_unsigned(), row: bytes.into() })
    });
    stored.optional()
}

/// Saves rows. Returns the connection, or `None` if it has to be opened again.
fn write(path: &Path, mut file: Connection, saves: Vec<Save>) -> Option<Connection> {
    if saves.is_empty() {
        return Some(file);
    }
    let (replaced, committed) = match replace_all(&mut file, &saves) {
        Ok(result) => result,
        Err(error) => {
            // The transaction was rolled back, or will be when the connection is closed.
            saves.into_iter().for_each(|save| drop(save.reply.send(Err(unusable(path, &error)))));
            return None;
        }
    };
    for (save, replaced) in saves.into_iter().zip(replaced) {
        let saved = match &committed {
            Ok(()) if replaced => Ok(()),
            Ok(()) => Err(EntityStoreError::Conflict),
            Err(error) => Err(EntityStoreError::unknown(text(path, error))),
        };
        let _ = save.reply.send(saved);
    }
    committed.is_ok().then_some(file)
}

/// Replaces rows in one transaction. Returns which rows had the expected revision, and whether the transaction was committed.
fn replace_all(file: &mut Connection, saves: &[Save]) -> rusqlite::Result<(Vec<bool>, rusqlite::Result<()>)> {
    let transaction = file.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let replaced = saves.iter().map(|save| replace(&transaction, save)).collect::<rusqlite::Result<_>>()?;
    Ok((replaced, transaction.commit()))
}

/// Replaces one row, if its revision is the expected one.
fn replace(file: &Connection, save: &Save) -> rusqlite::Result<bool> {
    let Ok(expected) = i64::try_from(save.expected) else { return Ok(false) };
    let mut statement = file.prepare_cached(if expected == 0 { INSERT } else { UPDATE })?;
    let row = params![&*save.key.entity_type, save.key.id.as_str(), expected, &*save.row];
    Ok(statement.execute(row)? == 1)
}

fn unusable(path: &Path, error: &impl Display) -> EntityStoreError {
    EntityStoreError::unavailable(text(path, error))
}

fn text(path: &Path, error: &impl Display) -> String {
    format!("{}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_commit_asks_the_drive_to_flush_its_cache() {
        let folder = tempfile::tempdir().unwrap();
        let file = super::connect(&folder.path().join("entities.db")).unwrap();
        assert_eq!(file.pragma_query_value(None, "fullfsync", |row| row.get(0)), Ok(true));
    }
}
