//! Saved snapshots of groups whose log is durable.

use std::io;

use tokio::sync::oneshot;

use super::layout;
use super::replica::{Saving, StateSnapshot};
use super::types::{SnapshotMeta, position};
use crate::raft::MachineSnapshot;
use crate::storage::{SnapshotStore, StoredSnapshot};

/// Starts to save the state of a group. The log must not be purged until the save is [done].
pub(super) fn begin(store: &dyn SnapshotStore, meta: &SnapshotMeta, snapshot: MachineSnapshot) -> io::Result<Saving> {
    let through = meta.last_log_id.as_ref().map(position).unwrap_or_default();
    let encoded = layout::encode(meta)?;
    let (sender, saving) = oneshot::channel();
    let stored = StoredSnapshot { through, meta: encoded, head: snapshot.head };
    store.save(stored, snapshot.rows, Box::new(move |result| drop(sender.send(result))))?;
    Ok(saving)
}

/// Waits until the snapshot is durable.
pub(super) async fn done(saving: impl Future<Output = <Saving as Future>::Output>) -> io::Result<()> {
    saving.await.map_err(|_| io::Error::other("the store dropped the snapshot without saving it"))?
}

/// Loads the snapshot that was saved last.
pub(super) fn load(store: &dyn SnapshotStore) -> io::Result<Option<StateSnapshot>> {
    let Some((snapshot, rows)) = store.load()? else { return Ok(None) };
    let meta = layout::decode(&snapshot.meta)?;
    Ok(Some(StateSnapshot { meta, head: snapshot.head, rows: Some(rows) }))
}
