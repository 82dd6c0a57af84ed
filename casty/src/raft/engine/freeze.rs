//! Takes the state of a group exactly as it is now, without saving it.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use super::layout;
use super::mesh::Mesh;
use super::replica::State;
use super::types::position;
use crate::base::{BoxError, GroupId, spawn_boxed};
use crate::storage::{FrozenRows, RowReader, StoredSnapshot};

/// The state of a group at one position of its log. The group continues while it is read.
pub(crate) struct Frozen {
    pub(crate) snapshot: StoredSnapshot,
    /// The rows, if the machine has a table.
    pub(crate) rows: Option<Box<dyn RowReader>>,
}

/// A state whose position is fixed, and whose head is still being encoded. The group applies no entry meanwhile.
pub(crate) type Freezing = BoxFuture<'static, Result<Frozen, BoxError>>;

impl Mesh {
    /// Fixes the state that a group has applied. Returns `None` if the group is closed.
    pub(in crate::raft) async fn freeze(&self, group: GroupId) -> Option<Freezing> {
        let replica = self.open_group(group)?.replica;
        let (state, (sender, frozen)) = (replica.lock().await, oneshot::channel());
        spawn_boxed(async move { drop(sender.send(replica.run(move || state.freeze()).await)) });
        Some(frozen.map(|frozen| frozen?).boxed())
    }
}

impl State {
    /// No checkpoint can begin while the state is locked, so the reader is open before the file has later rows.
    fn freeze(&self) -> Result<Frozen, BoxError> {
        let through = self.applied.as_ref().map(position).ok_or("the group has not applied any entry yet")?;
        let (meta, snapshot) = (layout::encode(&self.meta())?, self.machine.snapshot()?);
        let rows = snapshot.rows.map(FrozenRows::into_reader).transpose()?;
        Ok(Frozen { snapshot: StoredSnapshot { through, meta, head: snapshot.head }, rows })
    }
}
