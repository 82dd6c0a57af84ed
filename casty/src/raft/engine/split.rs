//! The part of consensus in a split: one log entry of a group creates another group with the same voters.
//!
//! The log of the child begins after index 0, in the term of that entry. So its leaders have higher terms than everything in its state.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join};
use openraft::{EntryPayload, Membership};
use tokio::time::timeout;

use super::mesh::{Mesh, OpenGroup};
use super::replica::{Replica, State};
use super::take_over::NOBODY;
use super::types::{Entry, SnapshotMeta, StoredMembership, log_id, position};
use super::wire::{Request, Response};
use super::{Engine, layout};
use crate::base::{BoxError, NodeKey, join_all};
use crate::storage::{LogPosition, StoredSnapshot, Vote};

/// How long the voters may take to save their states before a split.
const PREPARATION_MAX: Duration = Duration::from_secs(5);

/// The owner of a machine that can split.
pub(crate) trait Parent: Send + Sync + 'static {
    fn can_split(&self) -> bool;

    fn is_split(&self, command: &[u8]) -> bool;

    /// Creates the child after the machine has applied such a command. The group applies nothing meanwhile, and stops if this fails.
    fn split(&self, birth: Birth) -> BoxFuture<'_, Result<(), BoxError>>;

    /// Waits until the last child has a majority. Until then, a voter that got a snapshot instead of the entry would lack the child.
    fn may_purge(&self) -> BoxFuture<'_, ()>;
}

/// The position of both groups at a split.
pub(crate) struct Birth {
    parent: SnapshotMeta,
    pub(super) child: SnapshotMeta,
}

impl Birth {
    fn after(state: &State) -> Self {
        let first = state.applied.as_ref().map(|at| log_id(LogPosition { index: 0, ..position(at) }));
        let voters = Membership::new_with_defaults(state.membership.get_joint_config().clone(), []);
        let child = SnapshotMeta { last_log_id: first, last_membership: StoredMembership::new(first, voters) };
        Self { parent: state.meta(), child }
    }

    pub(crate) fn has_voter(&self, node: NodeKey) -> bool {
        self.child.last_membership.voter_ids().any(|voter| voter == node.0)
    }

    /// Returns the snapshot of the parent with this head.
    pub(crate) fn parent(&self, head: Bytes) -> io::Result<StoredSnapshot> {
        stored(&self.parent, head)
    }

    /// Returns the first snapshot of the child with this head, and the vote of each replica.
    pub(crate) fn child(&self, head: Bytes) -> io::Result<(StoredSnapshot, Vote)> {
        let snapshot = stored(&self.child, head)?;
        let vote = Vote { term: snapshot.through.term, node: NOBODY, committed: false };
        Ok((snapshot, vote))
    }
}

fn stored(meta: &SnapshotMeta, head: Bytes) -> io::Result<StoredSnapshot> {
    let through = meta.last_log_id.as_ref().map(position).unwrap_or_default();
    Ok(StoredSnapshot { through, meta: layout::encode(meta)?, head })
}

impl Replica {
    /// Returns the owner of the machine, if this entry is a split.
    pub(super) fn splits_at(&self, entry: &Entry) -> Option<Arc<dyn Parent>> {
        let EntryPayload::Normal(command) = &entry.payload else { return None };
        self.parent.as_ref().filter(|parent| parent.is_split(&command.0)).cloned()
    }
}

/// Completes a split that the machine has just applied.
pub(super) async fn complete(parent: &dyn Parent, state: &State) -> io::Result<()> {
    parent.split(Birth::after(state)).await.map_err(|why| io::Error::other(format!("cannot split the group: {why}")))
}

impl OpenGroup {
    /// Applies the log up to an entry and saves the state, so that a split has little to write. `None` if this replica cannot split.
    pub(super) async fn prepare_split(&self, index: u64) -> Option<()> {
        self.replica.parent.as_ref().filter(|parent| parent.can_split() && !self.log.is_full())?;
        // The child has to inherit the record.
        if self.forgotten.unrecorded_loss.lock().is_some() {
            return None;
        }
        timeout(PREPARATION_MAX, self.core.applies(|applied| applied.index >= index)).await.ok()?.then_some(())?;
        match self.replica.snapshots.clone() {
            Some(store) => self.replica.save(self.replica.lock().await, store).await.ok(),
            None => Some(()),
        }
    }
}

impl Engine {
    /// Returns whether all voters have prepared for a split.
    pub(in crate::raft) async fn prepare_split(&self, mesh: &Mesh) -> bool {
        let Some((own, index)) = mesh.open_group(self.group).zip(self.status().committed) else { return false };
        let others = self.roster().voters.into_iter().filter(|voter| *voter != self.me);
        let asks = others.map(|voter| mesh.ask(voter, self.group, Request::PrepareSplit { index }, PREPARATION_MAX));
        let (own, others) = join(self.core.unless_closed(own.prepare_split(index)), join_all(asks)).await;
        own.flatten().is_some() && others.iter().all(|answer| matches!(answer, Ok(Response::Done)))
    }
}
