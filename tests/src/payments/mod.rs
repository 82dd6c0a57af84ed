//! A workload whose flows pay through a provider outside the cluster, with the idempotency keys that casty derives.

mod audit;
pub(crate) mod payer;
mod provider;
mod sink;

pub use audit::Audit;
pub(crate) use provider::Provider;
pub(crate) use sink::FileSink;

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Appends a record to a file that all processes share. It takes no lock, because a paused process would keep it.
fn append(path: &Path, record: &impl Serialize) -> io::Result<()> {
    // The line break comes first, because a kill can cut the previous record short.
    let line = format!("\n{}", serde_json::to_string(record)?);
    OpenOptions::new().create(true).append(true).open(path)?.write_all(line.as_bytes())
}

/// Returns the complete records of such a file, oldest first.
fn records<T: DeserializeOwned>(path: &Path) -> io::Result<Vec<T>> {
    if !path.try_exists()? {
        return Ok(Vec::new());
    }
    Ok(fs::read_to_string(path)?.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
}
