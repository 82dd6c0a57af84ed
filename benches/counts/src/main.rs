//! Counts the work of calls to entities, on three nodes in one process. `docs/internals/benchmarks.md` has the results.
//!
//! - `cargo run --release` prints the counts, and fails if one has grown by a tenth. It needs valgrind, Linux and x86-64.
//! - `cargo run --release -- growth` prints time and memory for more and more entities, and for larger and larger state.
//! - `cargo run --release -- listing` lists a million entities while callers write to them.
//! - `cargo run --release -- data` prints the counts of maps and indexes in the same way. They take longer.
//! - `cargo run --release -- cold` prints the counts of writes to entities that are only on the disk.
//! - `cargo run --release -- disk [GROUPS]` writes 5 GB into maps, and prints the memory of the node.
//! - `cargo run --release -- restart [GROUPS]` kills a node with 500 MB and with 5 GB, and fails if its start reads too much.
//! - `cargo run --release -- size [MEGABYTES..]` prints the costs of stores with 100 MB, 1 GB and 10 GB, and fails if one outgrows its data.
//! - `cargo run --release -- appends` prints the times of appends to maps on disks.
//! - `cargo run --release -- import` prints the processor time of an import.
//! - `cargo run --release -- flows` lets a million flows sleep, and prints the memory of the nodes.
//! - `cargo run --release -- reminders` sets a million reminders, and lets all fire at once.
//! - `cargo run --release -- archive` prints how long points stop writes, and restores a million entities.
//! - `cargo run --release -- mirror` prints the counts of mirrored writes, and fails if one exceeds its goal.
//! - `cargo run --release -- mirror-lag DATABASE` prints how far PostgreSQL is behind. It replaces the schema `counts_bench`.
//! - `cargo run --release -- mirror-copy DATABASE` prints the time and the memory of a first copy into that schema.
//! - `cargo run --release -- mirror-queries DATABASE` compares queries on that schema with a plain table, and fails if one misses its goal.
//!
//! Each measurement has its own process, because the probes see the whole process.

mod archive;
mod context;
mod counts;
mod data;
mod flows;
mod growth;
mod import;
mod load;
mod mirror;
mod probe;
mod queries;
mod reminders;
mod restart;
mod size;
mod store;

use std::env;

use casty::prelude::BoxError;

const USAGE: &str = "give no argument for the counts, `appends`, `archive`, `cold`, `data`, `disk [GROUPS]`, `import`, \
    `flows`, `growth`, `listing`, `mirror`, \
    `mirror-copy DATABASE`, `mirror-lag DATABASE`, `mirror-queries DATABASE`, `reminders`, `restart [GROUPS]` or `size [MEGABYTES..]`";

fn main() -> Result<(), BoxError> {
    let args: Vec<String> = env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => counts::check(false),
        ["archive"] => archive::report(),
        ["cold"] => counts::report_cold(),
        ["data"] => counts::check(true),
        ["disk"] => store::memory(1),
        ["disk", groups] => store::memory(groups.parse()?),
        ["appends"] => store::appends(),
        ["import"] => import::report(),
        ["flows"] => flows::sleepers(),
        ["growth"] => growth::report(),
        ["listing"] => growth::listing(),
        ["mirror"] => counts::check_mirrored(),
        ["mirror-copy", database] => mirror::copies(database),
        ["mirror-lag", database] => mirror::lag(database),
        ["mirror-queries", database] => queries::check(database),
        ["reminders"] => reminders::report(),
        ["restart"] => restart::report(1),
        ["restart", groups] => restart::report(groups.parse()?),
        ["size"] => size::report(&size::SIZES),
        ["size", ref sizes @ ..] => size::report(sizes),
        [size::FILL, megabytes, folder] => size::fill(megabytes.parse()?, folder.as_ref()),
        [size::MEASURE, megabytes, folder] => size::measure(megabytes.parse()?, folder.as_ref()),
        [restart::FILL, groups, megabytes, folder] => {
            restart::fill(groups.parse()?, megabytes.parse()?, folder.as_ref())
        }
        [restart::MEASURE, folder] => restart::measure(folder.as_ref()),
        [archive::RESTORE, folder, first] => archive::restore(folder.as_ref(), first.parse()?),
        [counts::MEASURE, row] => counts::measure(row.parse()?),
        [growth::MEASURE, step] => growth::measure(step.parse()?),
        [mirror::COPY, database, folder] => mirror::copy(database, folder.as_ref()),
        _ => Err(USAGE.into()),
    }
}
