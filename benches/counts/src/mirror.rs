//! A mirror into a real PostgreSQL: its lag under load, and the time and the memory of its first copy.

use std::collections::HashMap;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs};

use casty::mirror::{Mirror, PostgresSink};
use casty::monitor::JsonLines;
use casty::prelude::*;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};
use tokio_postgres::{Client, NoTls};

use crate::archive::{Purse, config, folder, write};
use crate::growth::resident_bytes;

/// The argument of the process that copies.
pub const COPY: &str = "measure-copy";

/// The name of the mirror, and of its schema.
pub const NAME: &str = "counts_bench";

const ENTITIES: usize = 50_000;
const WRITES: usize = 150_000;

/// The time between the beginnings of two writes.
const WRITE_PERIOD: Duration = Duration::from_micros(200);

/// One of this many writes is looked for in the database.
const SAMPLED: usize = 50;

/// The pause between two looks at the database, or at the memory.
const LOOK_PERIOD: Duration = Duration::from_millis(10);

/// A mirror keeps trying a failing sink, so a measurement needs a timeout.
pub const PATIENCE: Duration = Duration::from_secs(600);

/// A write that the database should get.
struct Sample {
    id: String,
    cents: u64,
    answered: Instant,
}

/// Connects to the database, and removes the rows of an earlier run.
pub async fn empty_database(settings: &str) -> Result<Client, BoxError> {
    let (database, connection) = tokio_postgres::connect(settings, NoTls).await?;
    tokio::spawn(connection);
    database.batch_execute(&format!("DROP SCHEMA IF EXISTS {NAME} CASCADE")).await?;
    Ok(database)
}

async fn start_mirror(node: &Node, settings: &str) -> Result<Mirror, BoxError> {
    node.entities::<Purse>("purse").start().await?;
    let sink = PostgresSink::connect(settings).await?;
    Ok(node.mirror(NAME, sink).add(JsonLines::of::<Purse>("purse")).start().await?)
}

/// Prints the time from the reply to a write until a query returns its value. The three nodes have disks.
#[tokio::main]
pub async fn lag(settings: &str) -> Result<(), BoxError> {
    let database = empty_database(settings).await?;
    let mut nodes: Vec<Node> = Vec::new();
    for number in 0..3 {
        let config = config(number).data_dir(folder().join(number.to_string()));
        nodes.push(Node::start(config.expected_size(3).seeds(nodes.first().map(Node::address))).await?);
    }
    let mut mirrors = Vec::new();
    for node in &nodes {
        node.ready().await?;
        mirrors.push(start_mirror(node, settings).await?);
    }
    let purses = nodes[0].entities::<Purse>("purse").start().await?;
    write(purses.clone(), 0..ENTITIES, ENTITIES).await?;
    timeout(PATIENCE, mirrors[0].caught_up()).await??;
    // Without statistics, each look might read the whole table.
    database.batch_execute(&format!("ANALYZE {NAME}.casty_entities")).await?;

    let (sender, samples) = mpsc::unbounded_channel();
    let writer = tokio::spawn(write_steadily(purses, sender));
    let mut lags = timeout(PATIENCE, look_for(&database, samples)).await??;
    let rate = writer.await??;
    lags.sort();
    let [median, p99, worst] = [50, 99, 100].map(|percent| lags[(lags.len() - 1) * percent / 100].as_millis());
    println!("| Writes/s | Samples | Median lag (ms) | p99 (ms) | Worst (ms) |");
    println!("| {rate:.0} | {} | {median} | {p99} | {worst} |", lags.len());
    for node in &nodes {
        node.shutdown().await;
    }
    Ok(fs::remove_dir_all(folder())?)
}

/// Begins each write at its time, also if earlier ones have no reply yet. Returns the writes in a second.
async fn write_steadily(purses: Entities<Purse>, samples: mpsc::UnboundedSender<Sample>) -> Result<f64, BoxError> {
    let begun = Instant::now();
    let mut ticks = interval(WRITE_PERIOD);
    let mut writes = JoinSet::<Result<(), BoxError>>::new();
    for number in 0..WRITES {
        ticks.tick().await;
        let id = format!("user-{}", number * 7_919 % ENTITIES);
        let purse = purses.entity(&*id);
        let samples = samples.clone();
        writes.spawn(async move {
            let cents = purse.credit().await?;
            if number % SAMPLED == 0 {
                samples.send(Sample { id, cents, answered: Instant::now() })?;
            }
            Ok(())
        });
        while let Some(written) = writes.try_join_next() {
            written??;
        }
    }
    for written in writes.join_all().await {
        written?;
    }
    Ok(WRITES as f64 / begun.elapsed().as_secs_f64())
}

/// Queries the view until it has shown each sample, and returns their lags.
async fn look_for(database: &Client, mut samples: mpsc::UnboundedReceiver<Sample>) -> Result<Vec<Duration>, BoxError> {
    let query = database.prepare(&format!("SELECT id, cents::bigint FROM {NAME}.purse WHERE id = ANY($1)")).await?;
    let mut missing = Vec::new();
    let mut lags = Vec::new();
    while !(samples.is_closed() && samples.is_empty() && missing.is_empty()) {
        sleep(LOOK_PERIOD).await;
        while let Ok(sample) = samples.try_recv() {
            missing.push(sample);
        }
        let ids: Vec<_> = missing.iter().map(|sample: &Sample| sample.id.as_str()).collect();
        let rows = database.query(&query, &[&ids]).await?;
        let stored: HashMap<&str, i64> = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
        let has_arrived = |sample: &mut Sample| stored.get(&*sample.id) >= Some(&sample.cents.cast_signed());
        lags.extend(missing.extract_if(.., has_arrived).map(|sample| sample.answered.elapsed()));
    }
    Ok(lags)
}

/// Prints the table of first copies. Each has a new process, which has no freed memory that could hide its growth.
pub fn copies(settings: &str) -> Result<(), BoxError> {
    println!("| Entities | First copy (s) | Memory before (MB) | Most added (MB) |");
    for entities in [100_000, 1_000_000] {
        Runtime::new()?.block_on(fill(entities))?;
        let copied = Command::new(env::current_exe()?).args([COPY, settings]).arg(folder()).output()?;
        fs::remove_dir_all(folder())?;
        let row = String::from_utf8(copied.stdout)?;
        print!("{row}");
        if !copied.status.success() || !row.starts_with(&format!("| {entities} |")) {
            return Err(format!("cannot copy all {entities} entities: {}", String::from_utf8(copied.stderr)?).into());
        }
    }
    Ok(())
}

async fn fill(entities: usize) -> Result<(), BoxError> {
    let node = Node::start(config(0).data_dir(folder())).await?;
    write(node.entities::<Purse>("purse").start().await?, 0..entities, entities).await?;
    node.shutdown().await;
    Ok(())
}

/// Mirrors the node in this folder. Prints the rows that the database has then, the time and the memory.
#[tokio::main]
pub async fn copy(settings: &str, folder: &Path) -> Result<(), BoxError> {
    let database = empty_database(settings).await?;
    let node = Node::start(config(0).data_dir(folder)).await?;
    node.ready().await?;
    // After its first reply, the node has applied its log.
    let purses = node.entities::<Purse>("purse").start().await?;
    purses.entity("user-0").credit().await?;
    // Any read of all rows fills the cache of the disk, which has a limit of its own.
    let mut ids = purses.ids("");
    while ids.next().await.transpose()?.is_some() {}
    let before = resident_bytes()?;
    let begun = Instant::now();
    let mirror = start_mirror(&node, settings).await?;
    let copied = tokio::spawn(async move { timeout(PATIENCE, mirror.caught_up()).await });
    let mut most = before;
    while !copied.is_finished() {
        sleep(LOOK_PERIOD).await;
        most = most.max(resident_bytes()?);
    }
    copied.await???;
    let seconds = begun.elapsed().as_secs_f64();
    let rows: i64 = database.query_one(&format!("SELECT count(*) FROM {NAME}.purse"), &[]).await?.get(0);
    println!("| {rows} | {seconds:.1} | {:.0} | {:.0} |", before / 1e6, (most - before) / 1e6);
    node.shutdown().await;
    Ok(())
}
