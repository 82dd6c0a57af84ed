//! The queries of an analyst on the views of a mirror, beside the same ones on a plain table. Also the WAL of a small change.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use casty::mirror::{Mirror, PostgresSink};
use casty::monitor::JsonLines;
use casty::prelude::*;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_postgres::Client;

use crate::archive::config;
use crate::mirror::{NAME, PATIENCE, empty_database};

const SALES: u64 = 200_000;
const CALLERS: u64 = 100;

/// The sales are spread over the year 2026.
const FIRST_SECOND: u64 = 1_767_225_600;
const SECONDS_BETWEEN: u64 = 157;

/// Each query runs this often, in turns with its peer. The shortest time counts.
const ROUNDS: usize = 15;

/// `?` stands for the view or the table. Half of the rows pass the first comparison.
const ONE_DAY: &str = "SELECT count(*) FROM ? WHERE placed >= '2026-07-01Z' AND placed < '2026-07-02Z'";
const ROWS_OF_ONE_DAY: &str = "SELECT * FROM ? WHERE placed >= '2026-07-01Z' AND placed < '2026-07-02Z'";
const EACH_DAY: &str = "SELECT date_trunc('day', placed), count(*) FROM ? GROUP BY 1";

const SCAN_RATIO_MAX: f64 = 15.0;
const INDEX_RATIO_MAX: f64 = 3.0;
const WAL_BYTES_MAX: i64 = 4_000;

#[persistent]
struct Sale {
    cents: i64,
    placed: SystemTime,
}

#[actor(name = "counts.Sale", messages = "counts.sale")]
impl Sale {
    fn new(_: EntityId) -> Self {
        Self { cents: 0, placed: UNIX_EPOCH }
    }

    #[message]
    fn place(&mut self, number: u64) {
        self.cents += 230;
        self.placed = UNIX_EPOCH + Duration::new(FIRST_SECOND + SECONDS_BETWEEN * number, 123_456_789);
    }
}

/// Prints the figures, and fails if one misses its goal.
#[tokio::main]
pub async fn check(settings: &str) -> Result<(), BoxError> {
    let database = empty_database(settings).await?;
    let node = Node::start(config(0)).await?;
    let sales = node.entities::<Sale>("sale").start().await?;
    fill(&sales).await?;
    let sink = PostgresSink::connect(settings).await?;
    let mirror = node.mirror(NAME, sink).add(JsonLines::of::<Sale>("sale")).start().await?;
    timeout(PATIENCE, mirror.caught_up()).await??;
    let wal_bytes = wal_of_a_change(&database, &sales, &mirror).await?;
    node.shutdown().await;

    let alone = "SET max_parallel_workers_per_gather = 0; SET timezone = 'UTC'";
    database.batch_execute(&format!("{alone}; SET search_path = {NAME}; CREATE TABLE plain AS TABLE sale")).await?;
    database.batch_execute("VACUUM ANALYZE plain, casty_entities").await?;
    println!("| Query | View (ms) | Plain table (ms) | Ratio |");
    let mut is_met = compare(&database, "count one day", ONE_DAY).await? <= SCAN_RATIO_MAX;
    is_met &= compare(&database, "count each day", EACH_DAY).await? <= SCAN_RATIO_MAX;

    add_indexes(&database).await?;
    is_met &= compare(&database, "count one day, with an index", ONE_DAY).await? <= INDEX_RATIO_MAX;
    is_met &= compare(&database, "fetch one day, with an index", ROWS_OF_ONE_DAY).await? <= INDEX_RATIO_MAX;
    println!("\nA small change writes {wal_bytes} bytes of WAL.");
    if is_met && wal_bytes <= WAL_BYTES_MAX { Ok(()) } else { Err("a figure misses its goal".into()) }
}

async fn fill(sales: &Entities<Sale>) -> Result<(), BoxError> {
    let mut callers = JoinSet::<Result<(), BoxError>>::new();
    for first in 0..CALLERS {
        let sales = sales.clone();
        callers.spawn(async move {
            for number in (first..SALES).step_by(CALLERS as usize) {
                sales.entity(format!("sale-{number}")).place(number).await?;
            }
            Ok(())
        });
    }
    callers.join_all().await.into_iter().collect()
}

/// Returns the median of many changes, each in a batch of its own.
async fn wal_of_a_change(database: &Client, sales: &Entities<Sale>, mirror: &Mirror) -> Result<i64, BoxError> {
    let mut ends: Vec<i64> = Vec::new();
    for _ in 0..40 {
        sales.entity("sale-0").place(0).await?;
        timeout(PATIENCE, mirror.caught_up()).await??;
        ends.push(database.query_one("SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint", &[]).await?.get(0));
    }

    let mut sizes: Vec<_> = ends.windows(2).map(|pair| pair[1] - pair[0]).collect();
    sizes.sort_unstable();
    Ok(sizes[sizes.len() / 2])
}

/// Indexes the view as `docs/runbooks/mirrors.md` does, and the plain table.
async fn add_indexes(database: &Client) -> Result<(), BoxError> {
    let statements = "DO $$ DECLARE plan json; BEGIN
            EXECUTE 'EXPLAIN (VERBOSE, FORMAT JSON) SELECT placed FROM sale' INTO plan;
            EXECUTE format('CREATE INDEX ON casty_entities (entity_type, (%s))', replace(plan #>> '{0,Plan,Output,0}', 'entity.', ''));
        END $$;
        CREATE INDEX ON plain (placed);
        ANALYZE plain, casty_entities";
    Ok(database.batch_execute(statements).await?)
}

/// Prints a row of the table, and returns its ratio. The times include the planning and the transfer.
async fn compare(database: &Client, name: &str, query: &str) -> Result<f64, BoxError> {
    let mut shortest = [f64::MAX; 2];
    for _ in 0..ROUNDS {
        for (source, shortest) in ["sale", "plain"].into_iter().zip(&mut shortest) {
            let begun = Instant::now();
            database.batch_execute(&query.replace('?', source)).await?;
            *shortest = shortest.min(begun.elapsed().as_secs_f64() * 1_000.0);
        }
    }

    let [view, plain] = shortest;
    println!("| {name} | {view:.2} | {plain:.2} | {:.1} |", view / plain);
    Ok(view / plain)
}
