//! Opens and closes groups on this node as the meta group places their replicas.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::links::NodeLinks;
use super::meta::{Command, Topology, Verdict};
use super::proposals::Proposals;
use super::readiness::Readiness;
use super::tasks::Tasks;
use crate::actor::ActorSystem;
use crate::base::{BoxError, GroupId, NodeId, NodeKey, line};
use crate::entity::region::{ENDINGS_MAX, RegionParts, SETTLING_MAX};
use crate::entity::table::{GroupState, SharedState};
use crate::entity::{EntityTypes, LiveEntities, Origins, Region, Regions, Replies, Router};
use crate::raft::{self, Group, Host, Machine, RaftError};
use crate::storage::{LogStore, Stores, durably};

/// How long a node tries to report a deleted replica. After the next change of the topology, it tries again.
const LET_GO_MAX: Duration = Duration::from_secs(30);

/// The replicas of a node, and their regions.
pub(super) struct Replicas {
    pub(super) me: NodeKey,
    pub(super) id: NodeId,
    pub(super) system: ActorSystem,
    pub(super) links: Arc<NodeLinks>,
    pub(super) stores: Arc<dyn Stores>,
    pub(super) host: Arc<Host>,
    pub(super) router: Arc<Router>,
    pub(super) entity_types: EntityTypes,
    pub(super) origins: Arc<Origins>,
    pub(super) tasks: Tasks,
    pub(super) readiness: Arc<Readiness>,
    pub(super) proposals: Arc<Proposals>,
    pub(super) regions: Arc<Regions>,
    pub(super) live: Arc<LiveEntities>,
    pub(super) replies: Arc<Replies>,
    pub(super) holds_reminders: bool,
    /// Locked while data groups are opened or closed.
    pub(super) placing: tokio::sync::Mutex<()>,
}

impl Replicas {
    /// Returns whether other nodes should lead, because the disk is full or handlers hold all threads.
    pub(super) fn cannot_serve(&self) -> bool {
        self.stores.is_full() || self.system.env().entities_are_blocked()
    }

    /// Writes the first entry of a group at the founding.
    pub(super) async fn begin_group(&self, group: GroupId, voters: &[NodeKey]) -> Result<(), RaftError> {
        let log = self.log(group)?;
        raft::begin(&*log, voters).await.map_err(|source| RaftError::Store { group, source })
    }

    /// Drops a replica that has committed entries that its leader lacks, and opens the group again. The leader then sends a snapshot.
    /// A group without entities gets the result of `machine`, and is returned.
    pub(super) async fn start_over(
        self: &Arc<Self>,
        group: &Arc<Group>,
        machine: impl FnOnce(&Topology) -> Option<Box<dyn Machine>>,
    ) -> Result<Option<Arc<Group>>, BoxError> {
        let (_held, id) = (self.placing.lock().await, group.id());
        let is_open = self.host.group(id).is_some_and(|open| Arc::ptr_eq(&open, group));
        let Some(topology) = self.proposals.topology().filter(|_| is_open) else { return Ok(None) };
        tracing::warn!(group = %id, "the group has lost changes that this node has applied; the node drops its copy and gets another one");
        let has_entities = topology.followers(id).is_none();
        self.regions.remove(id);
        self.host.give_up(group, !has_entities).await?;
        durably(|done| self.stores.forget(id, done)).await?;
        if has_entities {
            self.try_open(id, &[]).await?;
            return Ok(None);
        }
        let Some(machine) = machine(&topology) else { return Ok(None) };
        Ok(Some(self.host.open(id, self.log(id)?, machine, &[]).await?))
    }

    /// Opens the data groups that are placed here, and drops those that have moved.
    pub(super) async fn apply_topology(self: &Arc<Self>, topology: &Topology) {
        // Every node follows the meta group, and every node with a state machine follows the group of that machine.
        let data = topology.placements().iter().filter(|(group, _)| topology.followers(**group).is_none());
        for (group, placement) in data {
            let _held = self.placing.lock().await;
            let (group, open) = (*group, self.host.group(*group));
            match open {
                None if placement.has(self.me) => {
                    tracing::info!(%group, "this node takes a replica of the group");
                    self.open(group, &[]).await;
                }
                // The node opened the group because of an outdated topology from its own store. No leader has sent an entry, so
                // there is nothing to delete.
                Some(open)
                    if !placement.has(self.me)
                        && !placement.leaving.contains(&self.me)
                        && open.status().last_index.is_none() =>
                {
                    self.close_data_group(group).await;
                }
                _ => {}
            }
            // Only a placement that names this node as leaving allows the node to delete its replica. If the placement does not
            // mention the node at all, the topology may be outdated, and others may count on the replica.
            if placement.leaving.contains(&self.me) {
                self.tasks.spawn(self.clone().drop_replica(group, placement.epoch));
            }
        }
    }

    /// Deletes the replica of a group that has moved to other nodes in this epoch, and reports it.
    async fn drop_replica(self: Arc<Self>, group: GroupId, epoch: u64) {
        let deadline = Instant::now() + LET_GO_MAX;
        // This node may have an outdated topology, and others may count on the replica again. The check confirms the epoch. The
        // meta group then does not place the group here again before this node has reported the deletion.
        if self.proposals.agree(&Command::Check { group, epoch }, deadline).await != Some(Verdict::Agreed) {
            return;
        }
        {
            let _held = self.placing.lock().await;
            let leaves = |now: &Topology| now.placements().get(&group).is_some_and(|at| at.leaving.contains(&self.me));
            if !self.proposals.topology().is_some_and(|now| leaves(&now)) {
                return;
            }
            if self.host.group(group).is_some() {
                tracing::info!(%group, "this node drops its replica of the group");
                self.close_data_group(group).await;
            }
            if let Err(error) = durably(|done| self.stores.forget(group, done)).await {
                return tracing::error!(%group, error = %line(&error), "cannot delete a replica that is no longer needed");
            }
        }
        self.proposals.agree(&Command::LetGo { group, node: self.me }, deadline).await;
    }

    async fn close_data_group(&self, group: GroupId) {
        self.regions.remove(group);
        self.host.close(group).await;
    }

    /// Opens a data group. It starts with these voters, or waits for a leader if there are none.
    async fn open(self: &Arc<Self>, id: GroupId, voters: &[NodeKey]) {
        // A node that stops opens no groups any more.
        if let Err(error) = self.try_open(id, voters).await
            && !self.readiness.stops()
        {
            tracing::error!(group = %id, error = %line(&error), "cannot start a group; the node tries again when the cluster changes");
        }
    }

    pub(super) async fn try_open(self: &Arc<Self>, id: GroupId, voters: &[NodeKey]) -> Result<(), RaftError> {
        let rows = self.stores.state(id).map_err(|source| RaftError::Store { group: id, source })?;
        let state = SharedState::new(GroupState::new(rows));
        let group = self.host.open(id, self.log(id)?, Box::new(state.clone()), voters).await?;
        self.campaign_if_first(group.clone(), voters);
        let (region, task) = Region::new(self.region_parts(group, state), self.router.clone());
        self.regions.insert(region);
        // The region announces itself to the router when it opens.
        self.tasks.spawn(task);
        Ok(())
    }

    /// Returns how long a [`transfer`](Self::transfer) can take. One that is cancelled would let the region answer early again.
    pub(super) fn transfer_max(&self) -> Duration {
        // The successor may take two election timeouts to apply the log, and two more to win.
        ENDINGS_MAX + SETTLING_MAX + 4 * self.host.settings().election_max
    }

    /// Transfers the leadership of a group to another voter, after it has applied the log and the region has settled.
    pub(super) async fn transfer(&self, group: &Group, to: NodeKey) -> Result<(), RaftError> {
        if !self.host.is_applied_on(group, to).await {
            let why = "it has not applied the log yet".to_owned();
            return Err(RaftError::NotTransferred { group: group.id(), to, why });
        }
        match self.regions.get(group.id()) {
            Some(region) => region.hand_over(group, to).await,
            None => group.transfer(to).await,
        }
    }

    /// Campaigns for the leadership of a new group if this node is its first voter. So the leaderships are spread from the
    /// start.
    pub(super) fn campaign_if_first(&self, group: Arc<Group>, voters: &[NodeKey]) {
        if voters.first() == Some(&self.me) {
            self.tasks.spawn(async move { group.campaign().await });
        }
    }

    pub(super) fn log(&self, group: GroupId) -> Result<Arc<dyn LogStore>, RaftError> {
        self.stores.log(group).map_err(|source| RaftError::Store { group, source })
    }

    fn region_parts(&self, group: Arc<Group>, state: SharedState) -> RegionParts {
        RegionParts {
            me: self.me,
            node: self.id.clone(),
            cluster_id: self.links.cluster_id().unwrap_or_default(),
            groups: self.router.groups().unwrap_or_default(),
            group,
            state,
            entity_types: self.entity_types.clone(),
            origins: self.origins.clone(),
            post: self.links.clone(),
            system: self.system.clone(),
            live: self.live.clone(),
            replies: self.replies.clone(),
            holds_reminders: self.holds_reminders,
        }
    }
}
