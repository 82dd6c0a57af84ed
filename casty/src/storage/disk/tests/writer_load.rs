//! Tests of when a store says that its writer is busy.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::advance;

use super::{GROUP, at, identity, snapshot};
use crate::storage::{DiskStores, Flushed, LogEntry, Payload, SimulatedDisk, Stores, durably};

/// Takes a sample while a write is under way.
async fn sample_during(stores: &DiskStores, write: impl FnOnce(Flushed) -> std::io::Result<()>) {
    durably(|done| write(done).inspect(|()| stores.measure())).await.unwrap();
}

fn is_busy(stores: &DiskStores) -> bool {
    stores.vitals().unwrap().is_busy
}

#[tokio::test(start_paused = true)]
async fn the_writer_is_busy_while_most_samples_meet_a_checkpoint() {
    let stores = SimulatedDisk::default().open(&identity()).unwrap();
    let log = stores.log(GROUP).unwrap();
    for index in 0..32 {
        let entry = LogEntry { at: at(index), payload: Payload::Command(Bytes::new()) };
        sample_during(&stores, |done| log.append(vec![entry], done)).await;
    }
    assert!(!is_busy(&stores), "entries do not count");

    for index in 1..=24 {
        assert!(!is_busy(&stores));
        sample_during(&stores, |done| log.snapshots().unwrap().save(snapshot(index, 10), None, done)).await;
    }
    assert!(is_busy(&stores));

    for _ in 0..9 {
        stores.measure();
    }
    assert!(!is_busy(&stores));
}

#[tokio::test(start_paused = true)]
async fn a_writer_whose_disk_hangs_is_not_busy() {
    let disk = SimulatedDisk::default();
    let stores = disk.open(&identity()).unwrap();
    let log = stores.log(GROUP).unwrap();
    disk.set_hung(true);
    log.snapshots().unwrap().save(snapshot(1, 10), None, Box::new(drop)).unwrap();

    for _ in 0..32 {
        advance(Duration::from_secs(1)).await;
        stores.measure();
    }
    assert!(stores.trouble().is_some() && !is_busy(&stores));
}
