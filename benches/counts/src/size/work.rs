//! The two processes of one size. Each prints its figures as lines with a name, a tab and a number.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, process};

use casty::prelude::*;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::program::*;
use super::usage::Usage;
use crate::growth::status_bytes;

/// The number of calls that are measured together, and how many are under way.
const CALLS: u64 = 20_000;
const CALLERS: u64 = 32;

/// The entities that take the large writes, and the number of these writes. They fill the log several times.
const HOT_ENTITIES: u64 = 64;
const HOT_WRITES: u64 = 100_000;

/// Each megabyte of lines arrives in this many writes, and each room gets that many.
const WRITES_PER_MEGABYTE: u64 = 10;
const WRITES_PER_ROOM: u64 = 10;

fn show(name: &str, value: f64) {
    println!("{name}\t{value}");
    eprintln!("{name}: {value:.2}");
}

/// Makes `count` calls with this many callers, and returns the time of the slowest one.
async fn each<F>(
    count: u64,
    callers: u64,
    call: impl Fn(u64) -> F + Send + Sync + 'static,
) -> Result<Duration, BoxError>
where
    F: Future<Output = Result<(), BoxError>> + Send,
{
    let call = Arc::new(call);
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        let call = call.clone();
        tasks.spawn(async move {
            let mut slowest = Duration::ZERO;
            for number in (caller..count).step_by(callers as usize) {
                let began = Instant::now();
                call(number).await?;
                slowest = slowest.max(began.elapsed());
            }
            Ok::<_, BoxError>(slowest)
        });
    }

    let mut slowest = Duration::ZERO;
    for time in tasks.join_all().await {
        slowest = slowest.max(time?);
    }
    Ok(slowest)
}

/// Fills a new store, waits for its splits, and ends the process as a kill would.
#[tokio::main]
pub async fn fill(megabytes: u64, folder: &Path) -> Result<(), BoxError> {
    let Program { node, orders, rooms } = Program::start(folder, None).await?;
    let place = move |number: u64| {
        let order = orders.entity(number.to_string());
        async move { Ok(order.place(number / ORDERS_PER_CUSTOMER, random_text(number, ORDER_BYTES)).await?) }
    };
    each(megabytes * ORDERS_PER_MEGABYTE, 256, place).await?;

    let writes = megabytes * WRITES_PER_MEGABYTE;
    let say = move |number: u64| {
        let room = rooms.entity((number % (writes / WRITES_PER_ROOM)).to_string());
        async move { Ok(room.say(number, LINES_PER_MEGABYTE / WRITES_PER_MEGABYTE).await?) }
    };
    each(writes, 8, say).await?;

    let usage = Usage::once_calm(Usage::so_far).await?;
    show("groups", (node.placements().len() - 1) as f64);
    show("the file: MB on the disk", file_bytes(folder)? / 1e6);
    show("filling, with the splits: MB written for each MB of data", usage.written / 1e6 / megabytes as f64);
    show("filling: CPU seconds", usage.seconds);
    show("filling: most MB of memory", status_bytes("VmHWM:")? / 1e6);
    process::exit(0)
}

fn file_bytes(folder: &Path) -> Result<f64, BoxError> {
    Ok(512.0 * fs::metadata(folder.join("first/casty.redb"))?.blocks() as f64)
}

/// Starts the node again, and measures each kind of work.
#[tokio::main]
pub async fn measure(megabytes: u64, folder: &Path) -> Result<(), BoxError> {
    let program = Program::start(folder, None).await?;
    for order in 0..HOT_ENTITIES {
        program.orders.entity(order.to_string()).length().await?;
    }
    let start = Usage::so_far()?;
    show("a start after a kill: MB read", start.read / 1e6);
    show("a start after a kill: CPU seconds", start.seconds);

    // The check pauses between its steps, and so takes longest. It goes on beside the other work.
    let file_bytes = file_bytes(folder)?;
    Usage::once_calm(Usage::so_far).await?;
    measure_reads(&program, megabytes * ORDERS_PER_MEGABYTE).await?;
    measure_writes(&program, megabytes * ORDERS_PER_MEGABYTE).await?;
    measure_backup(&program, megabytes, folder).await?;

    let check = Usage::once_calm(Usage::of_scrubs).await?;
    show("the check for damage: MB read for each MB of the file", check.read / file_bytes);
    show("the check for damage: CPU seconds", check.seconds);
    show("all this: most MB of memory", status_bytes("VmHWM:")? / 1e6);

    measure_replica(&program, megabytes, folder).await?;
    process::exit(0)
}

async fn measure_reads(program: &Program, stored: u64) -> Result<(), BoxError> {
    let orders = program.orders.clone();
    let read = move |number| {
        let order = orders.entity((scattered(number) % stored).to_string());
        async move { expect(order.length().await?, ORDER_BYTES) }
    };
    let before = Usage::so_far()?;
    each(CALLS, CALLERS, read).await?;
    let usage = Usage::so_far()? - before;
    show("a read of a stored entity: KB read", usage.read / 1e3 / CALLS as f64);
    show("a read of a stored entity: CPU µs", usage.seconds * 1e6 / CALLS as f64);

    let orders = program.orders.clone();
    let look_up = move |number| {
        let found = orders.index(Order::BY_CUSTOMER).at(Some(scattered(number) % (stored / ORDERS_PER_CUSTOMER))).all();
        async move { expect(found.await?.len(), ORDERS_PER_CUSTOMER as usize) }
    };
    let before = Usage::so_far()?;
    each(CALLS, CALLERS, look_up).await?;
    let usage = Usage::so_far()? - before;
    let groups = (program.node.placements().len() - 1) as f64;
    show("a lookup: KB read in each group", usage.read / 1e3 / CALLS as f64 / groups);
    show("a lookup: CPU µs", usage.seconds * 1e6 / CALLS as f64);
    Ok(())
}

fn expect(found: usize, expected: usize) -> Result<(), BoxError> {
    if found != expected {
        return Err(format!("a call has returned {found} instead of {expected}").into());
    }
    Ok(())
}

/// Measures writes together with the checkpoint that saves them.
async fn measure_writes(program: &Program, stored: u64) -> Result<(), BoxError> {
    let rewrite = |id_of: fn(u64, u64) -> u64, bytes| {
        let orders = program.orders.clone();
        move |number| {
            let order = orders.entity(id_of(number, stored).to_string());
            async move { Ok(order.rewrite(random_text(!number, bytes)).await?) }
        }
    };

    let before = Usage::so_far()?;
    let slowest = each(CALLS, CALLERS, rewrite(|number, stored| scattered(!number) % stored, ORDER_BYTES)).await?;
    program.node.compact_logs().await?;
    let usage = Usage::so_far()? - before;
    show("a write to a stored entity: KB written", usage.written / 1e3 / CALLS as f64);
    show("a write to a stored entity: CPU µs", usage.seconds * 1e6 / CALLS as f64);
    show("a write to a stored entity: slowest ms", slowest.as_secs_f64() * 1e3);

    let before = Usage::so_far()?;
    let slowest = each(HOT_WRITES, CALLERS, rewrite(|number, _| number % HOT_ENTITIES, 4_096)).await?;
    program.node.compact_logs().await?;
    let usage = Usage::so_far()? - before;
    show("a write of 4 KiB to 64 entities: KB written", usage.written / 1e3 / HOT_WRITES as f64);
    show("a write of 4 KiB to 64 entities: CPU µs", usage.seconds * 1e6 / HOT_WRITES as f64);
    show("a write of 4 KiB to 64 entities: slowest ms", slowest.as_secs_f64() * 1e3);
    Ok(())
}

async fn measure_backup(program: &Program, megabytes: u64, folder: &Path) -> Result<(), BoxError> {
    let before = Usage::once_calm(Usage::so_far).await?;
    program.node.backup_cluster(folder.join("backup")).await?;
    show_copy("a backup", Usage::so_far()? - before, megabytes);
    Ok(fs::remove_dir_all(folder.join("backup"))?)
}

/// Lets a second node in this process join, and measures both until it has all groups.
async fn measure_replica(program: &Program, megabytes: u64, folder: &Path) -> Result<(), BoxError> {
    let before = Usage::so_far()?;
    let second = Program::start(folder, Some(program.node.address())).await?;
    let id = second.node.id();
    while !program.node.placements().iter().all(|group| group.settled && group.replicas.contains(&id)) {
        sleep(Duration::from_millis(100)).await;
    }
    show_copy("a new replica", Usage::once_calm(Usage::so_far).await? - before, megabytes);
    Ok(())
}

fn show_copy(name: &str, usage: Usage, megabytes: u64) {
    show(&format!("{name}: MB read for each MB of data"), usage.read / 1e6 / megabytes as f64);
    show(&format!("{name}: MB written for each MB of data"), usage.written / 1e6 / megabytes as f64);
    show(&format!("{name}: CPU seconds"), usage.seconds);
}
