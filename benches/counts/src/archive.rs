//! The archive: how long it stops writes, and the time and the memory of a restore.

use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use casty::GroupId;
use casty::admin::Recover;
use casty::archive::{Archive, At};
use casty::prelude::*;
use metrics::{Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::growth::status_bytes;

/// The argument of the process that restores.
pub const RESTORE: &str = "measure-restore";

const CALLERS: usize = 50;
const SETTLING: Duration = Duration::from_secs(5);
const MEASURED: Duration = Duration::from_secs(30);

/// A slow node works and stands still in turns of this length.
const STALL: Duration = Duration::from_millis(100);

const POINTS_IN_A_DAY: usize = 8_640;
const WRITES_IN_A_POINT: usize = 100;

#[persistent]
pub struct Purse {
    cents: u64,
}

#[actor(name = "counts.Purse", messages = "counts.purse")]
impl Purse {
    fn new(_: EntityId) -> Self {
        Self { cents: 0 }
    }

    #[message]
    pub fn credit(&mut self) -> u64 {
        self.cents += 1;
        self.cents
    }
}

/// Prints both tables.
pub fn report() -> Result<(), BoxError> {
    println!("| Groups | Slow leader | Cuts | Gates closed (%) | Median hold (ms) | Longest hold (ms) |");
    for (groups, has_slow_leader) in [(1, false), (12, false), (1, true), (12, true)] {
        holds(groups, has_slow_leader)?;
        fs::remove_dir_all(folder())?;
    }
    println!("\n| Entities | Points | Restore (s) | Most memory (MB) |");
    for (entities, points) in [(100_000, POINTS_IN_A_DAY / 10), (1_000_000, POINTS_IN_A_DAY)] {
        let first = Runtime::new()?.block_on(fill(entities, points))?;
        let restored = Command::new(env::current_exe()?).arg(RESTORE).arg(folder()).arg(first.to_string()).output()?;
        if !restored.status.success() {
            return Err(String::from_utf8(restored.stderr)?.into());
        }
        print!("| {entities} | {points} | {}", String::from_utf8(restored.stdout)?);
        fs::remove_dir_all(folder())?;
    }
    Ok(())
}

pub fn folder() -> PathBuf {
    env::temp_dir().join(format!("casty-counts-{}", process::id()))
}

pub fn config(number: usize) -> NodeConfig {
    let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id(format!("node-{number}"));
    config.ask_timeout(Duration::from_secs(60))
}

/// Makes the writes with these numbers. They are spread over all entities.
pub async fn write(purses: Entities<Purse>, numbers: std::ops::Range<usize>, entities: usize) -> Result<(), BoxError> {
    let mut callers = JoinSet::<Result<(), BoxError>>::new();
    for caller in 0..CALLERS {
        let purses = purses.clone();
        let numbers = numbers.clone();
        callers.spawn(async move {
            for number in numbers.skip(caller).step_by(CALLERS) {
                purses.entity(format!("user-{}", number * 7_919 % entities)).credit().await?;
            }
            Ok(())
        });
    }
    callers.join_all().await.into_iter().collect()
}

/// Prints the holds of the node that holds longest, with the shortest interval of points. Each node has one thread and a disk.
fn holds(groups: usize, has_slow_leader: bool) -> Result<(), BoxError> {
    let archive = Archive::new(folder().join("archive")).every(Duration::from_millis(100));
    fs::create_dir_all(folder().join("archive"))?;
    let mut nodes: Vec<(Node, Runtime, mpsc::Receiver<f64>)> = Vec::new();
    for number in 0..3 {
        let (sender, holds) = mpsc::channel();
        let recorder: &Holds = Box::leak(Box::new(Holds(sender)));
        let record = || std::mem::forget(metrics::set_default_local_recorder(recorder));
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().on_thread_start(record).build()?;
        let config = config(number).data_dir(folder().join(number.to_string())).archive(archive.clone());
        let config = config.groups(groups).expected_size(3).seeds(nodes.first().map(|(node, ..)| node.address()));
        nodes.push((runtime.block_on(async { Node::start(config).await })?, runtime, holds));
    }
    let (first, runtime, _) = &nodes[0];
    runtime.block_on(async {
        first.ready().await?;
        let purses = first.entities::<Purse>("purse").start().await?;
        sleep(SETTLING).await;
        for (node, runtime, holds) in &nodes {
            holds.try_iter().for_each(drop);
            if has_slow_leader && node.leaders().contains(&(GroupId(1), Some(node.id()))) {
                runtime.spawn(stall());
            }
        }
        timeout(MEASURED, write(purses, 0..usize::MAX, 4_096)).await.unwrap_or(Ok(()))
    })?;
    let sum = |holds: &[f64]| holds.iter().sum::<f64>();
    let all = nodes.iter().map(|(.., holds)| holds.try_iter().collect::<Vec<_>>());
    let mut holds = all.max_by(|one, other| sum(one).total_cmp(&sum(other))).unwrap_or_default();
    holds.sort_by(f64::total_cmp);
    let longest = 1e3 * holds.last().ok_or("no gate has closed")?;
    let share = 100.0 * sum(&holds) / MEASURED.as_secs_f64();
    let median = 1e3 * holds[holds.len() / 2];
    println!("| {groups} | {has_slow_leader} | {} | {share:.2} | {median:.2} | {longest:.1} |", holds.len());
    for (node, runtime, _) in &nodes {
        runtime.block_on(node.shutdown());
    }
    Ok(())
}

async fn stall() {
    loop {
        thread::sleep(STALL);
        sleep(STALL).await;
    }
}

/// Writes a base and the points after it. Returns the last balance of the first entity.
async fn fill(entities: usize, points: usize) -> Result<u64, BoxError> {
    fs::create_dir_all(folder().join("archive"))?;
    let node = Node::start(config(0).archive(Archive::new(folder().join("archive")))).await?;
    let purses = node.entities::<Purse>("purse").start().await?;
    write(purses.clone(), 0..entities, entities).await?;
    let archive = node.monitor().archive()?;
    archive.base().await?;
    let mut first = 0;
    for point in 0..points {
        write(purses.clone(), point * WRITES_IN_A_POINT..(point + 1) * WRITES_IN_A_POINT, entities).await?;
        first = purses.entity("user-0").credit().await?;
        archive.point().await?;
    }
    node.shutdown().await;
    Ok(first)
}

/// Prints the time and the memory of a restore, and checks the balance of the first entity.
#[tokio::main]
pub async fn restore(folder: &Path, first: u64) -> Result<(), BoxError> {
    let into = folder.join("restored");
    let begun = Instant::now();
    Recover::from_archive(Archive::new(folder.join("archive")), At::Latest, &into).node_id("node-1").await?;
    println!("{:.1} | {:.0} |", begun.elapsed().as_secs_f64(), status_bytes("VmHWM:")? / 1e6);
    let node = Node::start(config(1).data_dir(into)).await?;
    let next = node.entities::<Purse>("purse").start().await?.entity("user-0").credit().await?;
    node.shutdown().await;
    if next == first + 1 { Ok(()) } else { Err(format!("the balance after {first} is {next}").into()) }
}

/// Records only the seconds of each hold.
#[derive(Clone)]
struct Holds(mpsc::Sender<f64>);

impl HistogramFn for Holds {
    fn record(&self, seconds: f64) {
        // The measurement may have ended.
        let _ = self.0.send(seconds);
    }
}

impl Recorder for Holds {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> metrics::Counter {
        metrics::Counter::noop()
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        if key.name() == "casty_archive_hold_seconds" {
            Histogram::from_arc(Arc::new(self.clone()))
        } else {
            Histogram::noop()
        }
    }
}
