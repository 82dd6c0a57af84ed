//! How time and memory grow with the number of entities, and with the size of their state.

use std::process::Command;
use std::time::Instant;
use std::{env, fs};

use casty::prelude::BoxError;

use crate::load::{Call, Cluster, Load, on_one_thread};

/// The argument of the process that measures one step.
pub const MEASURE: &str = "measure-step";

/// The number of entities, and the bytes of their lists. Without a list, the state is one number.
const STEPS: [(usize, Option<usize>); 8] = [
    (10_000, None),
    (100_000, None),
    (1_000_000, None),
    (256, Some(16)),
    (256, Some(1 << 10)),
    (256, Some(16 << 10)),
    (256, Some(128 << 10)),
    (256, Some(1 << 20)),
];

/// Prints a table with all steps.
pub fn report() -> Result<(), BoxError> {
    println!("| Entities | State (B) | First write (µs) | Later write (µs) | Memory (MB) | For each entity (B) |");
    println!("| ---: | ---: | ---: | ---: | ---: | ---: |");
    for step in 0..STEPS.len() {
        if !Command::new(env::current_exe()?).args([MEASURE, &step.to_string()]).status()?.success() {
            return Err("a step has failed".into());
        }
    }
    Ok(())
}

/// Prints the row of one step.
pub fn measure(step: usize) -> Result<(), BoxError> {
    let (entities, list) = *STEPS.get(step).ok_or("there is no such step")?;
    let load = Load { call: list.map_or(Call::Write, Call::Element), callers: 256, entities, nodes: 3 };
    let bytes = list.unwrap_or(size_of::<u64>());
    let calls = ((4 << 30) / bytes).min(300_000);
    on_one_thread(async move {
        let cluster = Cluster::start(load).await?;
        let before = resident_bytes()?;
        let first = micros(cluster.create()).await? / entities as f64;
        let memory = resident_bytes()? - before;
        // The first thousand handlers of a message run on other threads, until it is known to be quick.
        cluster.run(3_000).await?;
        let later = micros(cluster.run(calls)).await? / calls as f64;
        println!(
            "| {entities} | {bytes} | {first:.0} | {later:.1} | {:.0} | {:.0} |",
            memory / 1e6,
            memory / entities as f64
        );
        Ok(())
    })
}

/// Lists a million entities while callers write to them.
pub fn listing() -> Result<(), BoxError> {
    const ROUND: usize = 5_000;
    on_one_thread(async move {
        let cluster = Cluster::start(Load { call: Call::Write, callers: 256, entities: 1_000_000, nodes: 3 }).await?;
        cluster.create().await?;
        let (before, begun, lister) = (resident_bytes()?, Instant::now(), cluster.clone());
        let listed = tokio::spawn(async move { lister.list().await.map(|ids| (ids, begun.elapsed())) });
        let (mut writes, mut most) = (0, before);
        while !listed.is_finished() {
            cluster.run(ROUND).await?;
            (writes, most) = (writes + ROUND, most.max(resident_bytes()?));
        }
        let (ids, took) = listed.await??;
        println!(
            "{ids} ids in {took:.1?}, beside {writes} writes; the process grew by {:.0} MB",
            (most - before) / 1e6
        );
        Ok(())
    })
}

async fn micros(work: impl Future<Output = Result<(), BoxError>>) -> Result<f64, BoxError> {
    let begun = Instant::now();
    work.await.map(|()| begun.elapsed().as_secs_f64() * 1e6)
}

pub fn resident_bytes() -> Result<f64, BoxError> {
    status_bytes("VmRSS:")
}

/// Returns a size from the status of this process.
pub fn status_bytes(label: &str) -> Result<f64, BoxError> {
    let status = fs::read_to_string("/proc/self/status")?;
    let kilobytes = status.lines().find_map(|line| line.strip_prefix(label)?.strip_suffix("kB"));
    Ok(1_024.0
        * kilobytes.ok_or_else(|| format!("the status of the process has no `{label}`"))?.trim().parse::<f64>()?)
}
