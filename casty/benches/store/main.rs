//! Measures the file in which a node stores its data: `cargo bench -p casty --bench store [-- PART..]`.
//! The parts are `reopen` and `join`.
//!
//! The file is in the system's folder for temporary files, which should be on a disk. `MEGABYTES` sets the size of the state that
//! one node sends to another, 1,024 by default.
#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a bench may panic and print")]

mod join;
mod reopen;

use std::env;
use std::path::Path;

use casty::storage::{DiskStores, Flushed, Identity, LogPosition, LogStore, StateStore, StoredSnapshot};

fn main() {
    let args: Vec<String> = env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    if let [part, folder] = &args[..]
        && part == "fill"
    {
        return reopen::fill(folder.as_ref());
    }
    let parts: [(&str, fn()); 2] = [("reopen", reopen::run), ("join", join::run)];
    for (name, run) in parts {
        if args.is_empty() || args.iter().any(|arg| arg == name) {
            run();
        }
    }
}

fn megabytes() -> u64 {
    env::var("MEGABYTES").map_or(1_024, |megabytes| megabytes.parse().unwrap())
}

fn open(folder: &Path, node: &str) -> DiskStores {
    DiskStores::open(folder, &Identity { node: node.into(), cluster: "bench".to_owned() }).unwrap()
}

/// Starts an operation of a store, and waits until it has finished.
fn wait(start: impl FnOnce(Flushed) -> std::io::Result<()>) {
    let (sender, receiver) = std::sync::mpsc::channel();
    start(Box::new(move |result| sender.send(result).unwrap())).unwrap();
    receiver.recv().unwrap().unwrap();
}

/// Starts to save a snapshot of a table. Calls `done` at the end.
fn save(log: &dyn LogStore, state: &dyn StateStore, index: u64, done: Flushed) -> std::io::Result<()> {
    let through = LogPosition { term: 1, index };
    let snapshot = StoredSnapshot { through, meta: "meta".into(), head: "head".into() };
    log.snapshots().unwrap().save(snapshot, Some(state.freeze()?), done)
}
