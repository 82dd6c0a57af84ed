//! Creates the child of a group when a replica applies a split. `docs/internals/splits.md` has all steps.

use std::io;
use std::sync::{Arc, Weak};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::meta::Topology;
use super::replicas::Replicas;
use crate::base::{BoxError, GroupId};
use crate::entity::table::{Child, GroupState, SharedState, is_split};
use crate::node::core::Core;
use crate::raft::{Birth, Group, Machine, Parent};
use crate::storage::{ChildGroup, Stores, durably};

/// The owner of a data group's table on a running node.
pub(crate) struct Splitter {
    pub(crate) core: Weak<Core>,
    pub(crate) replicas: Weak<Replicas>,
    pub(crate) group: GroupId,
    pub(crate) table: SharedState,
}

impl Parent for Splitter {
    fn can_split(&self) -> bool {
        self.table.can_split()
    }

    fn is_split(&self, command: &[u8]) -> bool {
        is_split(command)
    }

    fn split(&self, birth: Birth) -> BoxFuture<'_, Result<(), BoxError>> {
        async move {
            let (Some(core), Some(replicas)) = (self.core.upgrade(), self.replicas.upgrade()) else { return Ok(()) };
            // Until the child is taken, no other task opens its group without a state.
            let _held = replicas.lock_placing().await;
            let Some(child) = self.table.take_child() else { return Ok(()) };
            let Some((id, parent)) = self.group.at(child.first).zip(core.host().group(self.group)) else {
                return Ok(());
            };
            let has_moved = |it: Arc<Topology>| it.placements().get(&id).is_some_and(|at| !at.has(core.me()));
            // A new replica may apply the log from its start, long after the split.
            if !birth.has_voter(core.me())
                || core.topology().is_some_and(has_moved)
                || core.host().has_had(id)
                || has_had(&**core.stores(), id)?
            {
                return Ok(());
            }
            let child = self.create(&core, &replicas, id, child, birth).await?;
            tracing::debug!(
                target: "casty::node::cluster::splitting",
                group = %self.group,
                child = %id,
                "this node has split its replica of the group"
            );
            if parent.status().leader.is_some_and(|leader| leader.node == core.me()) {
                replicas.campaign_if_first(child, &[core.me()]);
            }
            Ok(())
        }
        .boxed()
    }

    fn may_purge(&self) -> BoxFuture<'_, ()> {
        let agreed = self.core.upgrade().map(|core| core.watch_topology());
        async move {
            let Some((child, mut agreed)) = self.group.at(self.table.end()).zip(agreed) else { return };
            // This fails if the node has stopped.
            _ = agreed
                .wait_for(|it| it.as_ref().is_some_and(|topology| topology.placements().contains_key(&child)))
                .await;
        }
        .boxed()
    }
}

impl Splitter {
    async fn create(
        &self,
        core: &Core,
        replicas: &Arc<Replicas>,
        id: GroupId,
        mut child: Child,
        birth: Birth,
    ) -> Result<Arc<Group>, BoxError> {
        let Some(rows) = child.rows.take() else {
            store_child(&**core.stores(), (self.group, &self.table), id, child, &birth).await?;
            return Ok(replicas.try_open(id, &[]).await?);
        };
        let (log, (snapshot, vote)) = (replicas.log(id)?, birth.child(child.head)?);
        log.purge(snapshot.through)?;
        durably(|done| log.save_vote(vote, done)).await?;
        let mut table = SharedState::new(GroupState::new(rows));
        table.restore(&snapshot.head, None)?;
        Ok(replicas.start(id, log, table, &[], Some(birth)).await?)
    }
}

/// Returns whether the stores have a log or a vote of a group, or have had one.
pub(crate) fn has_had(stores: &dyn Stores, group: GroupId) -> io::Result<bool> {
    let log = stores.log(group)?;
    Ok(log.bounds()?.last.is_some() || log.vote()?.is_some() || log.forgotten()?.is_some())
}

/// Saves a parent on a disk and the first state of its child together. Otherwise, the parent could apply its log again after a restart,
/// to rows that the child has changed.
pub(crate) async fn store_child(
    stores: &dyn Stores,
    (parent, table): (GroupId, &SharedState),
    group: GroupId,
    Child { end, head, .. }: Child,
    birth: &Birth,
) -> Result<(), BoxError> {
    let (frozen, (snapshot, vote)) = (table.snapshot()?, birth.child(head)?);
    let at = (birth.parent(frozen.head)?, frozen.rows.ok_or("the table has no rows")?);
    Ok(durably(|done| stores.split(parent, at, ChildGroup { group, end, snapshot, vote }, done)).await?)
}
