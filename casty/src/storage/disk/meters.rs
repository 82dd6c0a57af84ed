//! The metrics of a node's disk.

use std::time::Duration;

use crate::base::Tally;
use crate::base::meters::{Gauge, Histogram, describe_gauge, describe_seconds};

const SYNC: &str = "casty_log_sync_seconds";
const STORED: &str = "casty_store_bytes";
const FREE: &str = "casty_disk_free_bytes";

/// The metrics of one store. They have the label `system`.
pub(super) struct Meters {
    sync: Histogram,
    pub(super) sync_times: Tally,
    stored: Gauge,
    free: Gauge,
}

impl Meters {
    pub(super) fn new(system: &str) -> Self {
        describe_seconds(SYNC, "How long it takes to write a transaction to the disk and to sync it.");
        describe_gauge(STORED, "The size of the node's file.");
        describe_gauge(FREE, "The free space on the disk of the node's file.");
        let labels = [("system", system.to_owned().into())];
        Self {
            sync: Histogram::new(SYNC, &labels),
            sync_times: Tally::default(),
            stored: Gauge::new(STORED, &labels),
            free: Gauge::new(FREE, &labels),
        }
    }

    /// Records a transaction that is on the disk.
    pub(super) fn synced(&self, took: Duration) {
        self.sync.record(took.as_secs_f64());
        self.sync_times.record(took);
    }

    /// Sets the size of the file and the free space, as far as the operating system reports them.
    pub(super) fn set_space(&self, stored: Option<u64>, free: Option<u64>) {
        stored.iter().for_each(|bytes| self.stored.set(*bytes as f64));
        free.iter().for_each(|bytes| self.free.set(*bytes as f64));
    }
}
