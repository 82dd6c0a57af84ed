//! The sink of a mirror in a PostgreSQL database.

mod casts;
mod columns;
mod failure;
mod names;
mod pool;
mod positions;
mod rows;
mod sweep;
mod tables;
mod times;
mod views;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::TryFutureExt;
use tokio::time::timeout;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Config, Socket};

use self::failure::Failure;
use self::pool::{Pool, Transaction};
use self::positions::Positions;
use self::tables::{Tables, TimeColumns};
use self::views::Views;
use super::{Batch, Position, Sink, SinkError, SinkFuture, Source};
use crate::base::{label, line};
use crate::storage::postgres::{Database, SettingsError};

/// How long rows wait for the check of the views.
const VIEWS_WAIT: Duration = Duration::from_secs(5);

/// A checked [`Sink`] in a PostgreSQL database with the encoding UTF8. It needs the features `postgres` and `export`.
///
/// The sink connects when it is used, so a node starts while the database is down. Its clones share up to four connections to the
/// primary. It keeps no state in a session, so a pooler may share sessions between transactions. A commit waits for the disk, even with
/// `synchronous_commit=off`. The sink sets its own `statement_timeout`, because a large delete cannot be split.
///
/// ```no_run
/// # async fn example() -> Result<(), casty::mirror::SinkError> {
/// let sink = casty::mirror::PostgresSink::connect("host=db.example.org user=shop dbname=reports").await?;
/// # Ok(()) }
/// ```
///
/// # Views
///
/// The schema has the name of the mirror. Each entity type has a view, such as `account`, with `id` and a column for each field. Each map
/// has one too, such as `account_lines`, with `id`, `key` and `value`. If the values are structs, their members replace `value`. Joins on
/// `id` use an index.
///
/// | Rust type, also in an `Option` or a newtype | Column |
/// | --- | --- |
/// | `bool` | `boolean` |
/// | `i8` to `i64`, `u8` to `u32` | `bigint` |
/// | `u64`, `usize`, `i128`, `u128`, `rust_decimal::Decimal` | `numeric` |
/// | `f32`, `f64` | `double precision` |
/// | `String`, `char`, an enum without data, other types that serde writes as a text | `text` |
/// | `SystemTime`, `chrono::DateTime`, `jiff::Timestamp` | `timestamptz` |
/// | A date, or a date with a time, of `chrono` or `jiff` | `date`, `timestamp` |
/// | `uuid::Uuid` | `uuid` |
/// | Any other type | `jsonb` |
///
/// An enum with data also has a `text` column with the name of its variant, such as `status_variant`. These columns come last. An enum
/// with `#[serde(tag = "type")]` has none, because `status ->> 'type'` is its variant.
///
/// A float column also has NaN and the infinities. Times are cut to microseconds, and a leap second is the last microsecond before it.
/// A value that does not fit its column is `NULL` there, and the tables still have it. Examples are a date after the year 9999, and a field
/// whose type a deploy has changed.
///
/// casty finds the columns by reading and writing samples. If a struct accepts none, as with a member that has `#[serde(tag)]`, its
/// `Deserialize` alone decides. A member that it writes under another name or as another type is then `NULL`.
///
/// A name that is taken gets a `_` at its end, so a field `id` is the column `id_`. A type keeps its name if a map would have the same.
/// A name above 63 bytes is cut, and ends with a hash.
///
/// The sink creates missing views, and changes none. When a deploy has made a view outdated, the status names it. Then run
/// `casty mirror views NAME | psql`. In one transaction, this appends new columns, replaces views that lose or change a column, and drops
/// those of removed types and maps. It leaves all other views alone, and owners and grants stay. It waits up to five minutes for the queries
/// that use a changed view, and lets new ones pass meanwhile. If one of your views depends on a view that has to be replaced or dropped,
/// the command names it and fails. casty knows its views by their comments, so leave these as they are. With another client than `psql`,
/// skip the first line. The sink logs a warning if something else has the name of a view, or if a view reads a table that you have renamed.
///
/// # Tables
///
/// | Table | Primary key | Other columns |
/// | --- | --- | --- |
/// | `casty_entities` | `entity_type`, `id` | `version`, `fields`, `maps` (the `id` and `len` of each), `part`, `copy` |
/// | `casty_entries` | `entity_type`, `id`, `map`, `key` (JSON as a text) | `value`, `part`, `copy` |
/// | `casty_positions` | `part` | `position` (the first part of a group has it for all), `swept` (the `copy` of all its rows, once that is complete) |
/// | `casty_cluster` | It has one row. | `name`: other clusters are refused. Change it if you rename the cluster. |
///
/// The first two tables also have `casty_times` and `casty_times_copy`, which make the time columns of the views fast. These columns and
/// the functions that begin with `casty_` are for the views alone. While a table has a `BEFORE` trigger for each row, the sink leaves the
/// columns empty, and the views read times from the JSON, which is much slower. If you edit a row by hand, set `casty_times` to `NULL`.
///
/// You may add indexes, constraints and triggers. A row that they reject is [refused](crate::mirror::Mirror::refused), and other rows
/// continue. A dropped table or schema is created and filled again. casty does not notice rows that you change or delete, and
/// `casty mirror copy` repairs them. The mirror stops if rows of an earlier copy come back, as from a dump.
/// `docs/runbooks/mirrors.md` in the repository shows how to index a column, and how to restore a dump.
///
/// **Add no unique index and no foreign key**, also none that points to these tables. A mirror skips states and has no order between
/// entities, so they refuse valid rows. `ON DELETE CASCADE` can even delete rows that casty does not send again.
///
/// # Rights
///
/// The sink needs `CREATE` on the database, or on the schema if that exists. Otherwise, let an administrator run the statements of
/// `casty mirror views`, which also create the tables. The sink then needs `USAGE` on the schema, and `SELECT`, `INSERT`, `UPDATE` and
/// `DELETE` on the tables. An analyst needs `USAGE` on the schema, and `SELECT` on the views.
///
/// With row level security, the sink must own the tables or have `BYPASSRLS`. It fails if policies apply to it, because they could hide rows
/// from a delete.
///
/// # Limits
///
/// An id with NUL or above 1 KiB is refused. So is an entry whose id and key exceed the 2,704 bytes of an index row. PostgreSQL has no
/// texts with NUL, so such a text becomes `{"$bytes":"6100"}`, with its UTF-8 in hexadecimal. As the name of a member, it becomes
/// `"$bytes:6100"`. A `text` column shows that JSON.
#[derive(Clone)]
pub struct PostgresSink(Arc<Shared>);

struct Shared {
    pool: Pool,
    /// Whether the last attempt to create views has failed. Only the first failure in a row is logged.
    lacks_views: AtomicBool,
}

impl PostgresSink {
    /// Returns a sink for the string that your provider hands out: a URL, or `key=value` pairs.
    ///
    #[doc = include_str!("../../postgres/settings.md")]
    ///
    /// # Errors
    ///
    /// Fails if the settings cannot be parsed or name no host, or if a required file cannot be read. It does not wait for the database.
    pub async fn connect(settings: &str) -> Result<Self, SinkError> {
        Self::new(Database::parse(settings))
    }

    /// Returns a sink that connects with these settings and your own TLS, for example from the crate `tokio-postgres-rustls`.
    ///
    /// # Errors
    ///
    /// Fails if the settings name no host. It does not wait for the database.
    pub async fn connect_with<T>(settings: Config, tls: T) -> Result<Self, SinkError>
    where
        T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: Send> + Clone + Send + Sync + 'static,
        <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
    {
        Self::new(Database::with_tls(settings, tls))
    }

    fn new(database: Result<Database, SettingsError>) -> Result<Self, SinkError> {
        let pool = Pool::new(database.map_err(SinkError::unavailable)?.named("casty mirror"));
        Ok(Self(Arc::new(Shared { pool, lacks_views: AtomicBool::new(false) })))
    }

    /// Begins a transaction in which the tables exist, and belong to this cluster.
    async fn begin(&self, tables: &Tables, cluster: &str) -> Result<(Transaction<'_>, TimeColumns), Failure> {
        let transaction = self.0.pool.begin().await?;
        match tables.claim(transaction.client(), cluster).await {
            Ok(time_columns) => return Ok((transaction, time_columns)),
            Err(failure) if failure.is_missing_table() => transaction.roll_back().await,
            Err(failure) => return Err(failure),
        }
        // The tables are committed first, because they must stay if the call fails.
        let creation = self.0.pool.begin().await?;
        creation.client().batch_execute(&tables.creation()).await?;
        creation.commit().await?;
        let transaction = self.0.pool.begin().await?;
        let time_columns = tables.claim(transaction.client(), cluster).await?;
        Ok((transaction, time_columns))
    }

    /// Creates missing views, and tells the status about outdated ones. After a failure, the next check of the positions tries again.
    async fn check_views(&self, source: &Source) {
        let checking = async {
            let views = Views::of(source);
            let transaction = self.0.pool.begin().await?;
            let mut states = views.compare(transaction.client()).await?;
            if states.has_missing() {
                // The sink may lack the right to create them.
                source.outdated_views.set(states.outdated());
                views.add_missing(transaction.client()).await?;
                states = views.compare(transaction.client()).await?;
            }
            transaction.commit().await?;
            source.outdated_views.set(states.outdated());
            states.stray().map_or(Ok(()), |name| Err(Failure::StrayView(name)))
        };
        let checked = timeout(VIEWS_WAIT, checking).await.unwrap_or(Err(Failure::Silent(VIEWS_WAIT)));
        let has_warned = self.0.lacks_views.swap(checked.is_err(), Ordering::Relaxed);
        if let Err(failure) = checked
            && !has_warned
        {
            let error = self.error(failure);
            tracing::warn!(
                target: "casty::storage::mirror::postgres",
                mirror = %label(&source.mirror),
                error = %line(&error),
                "cannot create the views of a mirror; run the statements of `casty mirror views`"
            );
        }
    }

    fn error(&self, failure: Failure) -> SinkError {
        failure.into_error(self.0.pool.database())
    }
}

impl Sink for PostgresSink {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        let writing = async move {
            let tables = Tables::of(batch.source());
            let (transaction, time_columns) = self.begin(&tables, &batch.source().cluster).await?;
            let positions = Positions::of(transaction.client(), &tables, batch.parts());
            positions.advance(batch).await?;
            let refused = rows::write(transaction.client(), &tables, time_columns, batch).await?;
            if !refused.is_empty() {
                transaction.roll_back().await;
                return Err(SinkError::Refused(refused).into());
            }
            if let Some(parts) = batch.sweep() {
                if let Some(why) = sweep::run(transaction.client(), &tables, parts, batch.copy()).await? {
                    // The other deletes must stay, because they may erase personal data.
                    positions.put_back(batch).await?;
                    transaction.commit().await?;
                    return Err(SinkError::Unswept(why).into());
                }
                positions.set_swept(batch.copy()).await?;
            }
            transaction.commit().await
        };
        Box::pin(writing.map_err(|failure| self.error(failure)))
    }

    fn positions<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, Option<Vec<Position>>> {
        let reading = async move {
            let tables = Tables::of(source);
            let (transaction, _) = self.begin(&tables, &source.cluster).await?;
            let positions = Positions::of(transaction.client(), &tables, parts).read().await?;
            transaction.commit().await?;
            self.check_views(source).await;
            Ok(Some(positions))
        };
        Box::pin(reading.map_err(|failure| self.error(failure)))
    }

    fn reset<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, ()> {
        let resetting = async move {
            let tables = Tables::of(source);
            let (transaction, _) = self.begin(&tables, &source.cluster).await?;
            Positions::of(transaction.client(), &tables, parts).reset().await?;
            transaction.commit().await
        };
        Box::pin(resetting.map_err(|failure| self.error(failure)))
    }

    fn views(&self, source: &Source) -> Option<String> {
        Some(Views::of(source).script())
    }
}

impl fmt::Debug for PostgresSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresSink").field("database", &self.0.pool.database().to_string()).finish_non_exhaustive()
    }
}
