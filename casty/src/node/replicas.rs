//! Opens and closes groups on this node as the meta group places their replicas.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::sync::watch;
use tokio::time::Instant;

use super::NotReady;
use super::inner::Inner;
use super::life::Membership;
use super::meta::{Command, Meta, Topology, Verdict};
use crate::base::{BoxError, GroupId, NodeKey, line};
use crate::entity::Region;
use crate::entity::region::RegionParts;
use crate::entity::table::{GroupState, SharedState};
use crate::raft::{self, Group, RaftError};
use crate::storage::{LogStore, durably};

/// How long a node tries to report a deleted replica. After the next change of the topology, it tries again.
const LET_GO_MAX: Duration = Duration::from_secs(30);

/// How long a node tries to report its restart. A later caller tries again.
const FREE_MAX: Duration = Duration::from_secs(60);

impl Inner {
    /// Starts to follow the cluster of this charter. A founder starts the groups that are placed on it, with the same first
    /// entry as the other founders. A node that joins later waits for entries. A restarted node continues with its stored
    /// groups.
    pub(super) fn follow(self: &Arc<Self>, membership: Membership) {
        self.links.set_cluster_id(membership.charter.cluster_id());
        // A cluster and its restored copy have removed each other's nodes, and must not tell them so while one of them has no leader yet.
        if self.has_stored_a_leader() {
            self.links.close_to_other_clusters();
        }
        self.router.set_groups(membership.charter.groups);
        self.spawn(self.clone().publish_leaders());
        let inner = self.clone();
        self.spawn(async move {
            match inner.open_groups(membership).await {
                Ok(()) => _ = tokio::join!(inner.follow_topology(), inner.release_earlier_runs()),
                // The node causes this error itself when it stops, so it is not a failure.
                Err(_) if inner.stops() => {}
                Err(error) => {
                    tracing::error!(error = %line(&error), "this node cannot take part in the cluster");
                    inner.end(NotReady::GroupFailed);
                }
            }
        });
    }

    /// Returns whether an earlier process has stored entries of a leader of the meta group. Each founder writes entry 0 itself.
    fn has_stored_a_leader(&self) -> bool {
        let last = || self.stores.log(GroupId::META).and_then(|log| log.bounds()).ok()?.last;
        self.record.restarts() > 0 && last().is_some_and(|last| last.index > 0)
    }

    /// Opens the groups that are stored here or, for a founder, placed here.
    async fn open_groups(self: &Arc<Self>, membership: Membership) -> Result<(), BoxError> {
        // The membership must be stored before any data of its groups.
        self.record.join(&membership).await?;
        let Membership { charter, founding } = membership;
        let topology = Topology::founded(&charter);
        if founding {
            // All groups begin together, so that their first entries share a sync.
            let placed = topology.placements().iter().filter(|(_, placement)| placement.has(self.me));
            try_join_all(placed.map(|(group, placement)| self.begin_group(*group, &placement.replicas))).await?;
        }
        self.open_meta(&topology, founding).await?;
        if !founding {
            let data = |group: &GroupId| *group != GroupId::META && group.0 <= charter.groups;
            for group in self.stores.groups()?.into_iter().filter(data) {
                self.try_open(group, &[]).await?;
            }
            return Ok(());
        }
        for (group, placement) in topology.placements() {
            if *group != GroupId::META && placement.has(self.me) {
                self.try_open(*group, &placement.replicas).await?;
            }
        }
        // From now on, a group without a log is one whose replica this node has deleted.
        self.record.join(&Membership { charter, founding: false }).await?;
        Ok(())
    }

    async fn begin_group(&self, group: GroupId, voters: &[NodeKey]) -> Result<(), RaftError> {
        let log = self.log(group)?;
        raft::begin(&*log, voters).await.map_err(|source| RaftError::Store { group, source })
    }

    async fn open_meta(self: &Arc<Self>, topology: &Topology, founder: bool) -> Result<(), RaftError> {
        let votes = topology.placements().get(&GroupId::META).map_or(&[][..], |placement| &placement.replicas);
        let voters = if founder && votes.contains(&self.me) { votes } else { &[] };
        let group =
            self.host.open(GroupId::META, self.log(GroupId::META)?, self.meta_machine(topology), voters).await?;
        self.spawn(self.clone().watch_meta(group.leadership()));
        self.spawn(self.clone().publish_events(group.leadership()));
        self.campaign_if_first(group, voters);
        Ok(())
    }

    fn meta_machine(&self, topology: &Topology) -> Box<Meta> {
        Box::new(Meta::new(topology.clone(), self.entity_types.clone(), self.agreed.clone(), self.names.clone()))
    }

    /// Drops a replica that has committed entries that its leader lacks, and opens the group again. The leader then sends a snapshot.
    pub(super) async fn start_over(self: &Arc<Self>, group: &Arc<Group>) -> Result<(), BoxError> {
        let (_held, id) = (self.placing.lock().await, group.id());
        let Some(topology) = self.topology() else { return Ok(()) };
        if !self.host.group(id).is_some_and(|open| Arc::ptr_eq(&open, group)) {
            return Ok(());
        }
        tracing::warn!(group = %id, "the group has lost changes that this node has applied; the node drops its copy and gets another one");
        let has_entities = topology.followers(id).is_none();
        self.regions.remove(id);
        self.host.give_up(group, !has_entities).await?;
        durably(|done| self.stores.forget(id, done)).await?;
        if has_entities {
            self.try_open(id, &[]).await?;
        } else if id == GroupId::META {
            self.host.open(id, self.log(id)?, self.meta_machine(&topology), &[]).await?;
        } else if let Some(machine) = self.machines.adapter(id) {
            self.machines.replace_group(self.host.open(id, self.log(id)?, machine, &[]).await?);
        }
        Ok(())
    }

    /// Opens and closes groups until the node stops.
    async fn follow_topology(self: &Arc<Self>) {
        let mut agreed = self.agreed.subscribe();
        loop {
            let topology = agreed.borrow_and_update().clone();
            if let Some(topology) = topology {
                self.apply_topology(&topology).await;
            }
            if agreed.changed().await.is_err() {
                return;
            }
        }
    }

    async fn apply_topology(self: &Arc<Self>, topology: &Topology) {
        self.update_lost(topology);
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
                self.spawn(self.clone().drop_replica(group, placement.epoch));
            }
        }
        self.close_moved_machines(topology).await;
    }

    /// Deletes the replica of a group that has moved to other nodes in this epoch, and reports it.
    async fn drop_replica(self: Arc<Self>, group: GroupId, epoch: u64) {
        let deadline = Instant::now() + LET_GO_MAX;
        // This node may have an outdated topology, and others may count on the replica again. The check confirms the epoch. The
        // meta group then does not place the group here again before this node has reported the deletion.
        if self.agree(&Command::Check { group, epoch }, deadline).await != Some(Verdict::Agreed) {
            return;
        }
        {
            let _held = self.placing.lock().await;
            let leaves = |now: &Topology| now.placements().get(&group).is_some_and(|at| at.leaving.contains(&self.me));
            if !self.topology().is_some_and(|now| leaves(&now)) {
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
        self.agree(&Command::LetGo { group, node: self.me }, deadline).await;
    }

    async fn close_data_group(&self, group: GroupId) {
        self.regions.remove(group);
        self.host.close(group).await;
    }

    /// Asks the cluster to release what earlier runs of this incarnation had: names of actors, and state machines that have not
    /// begun. Returns whether the cluster has done so. After the first success, this method returns at once.
    pub(super) async fn release_earlier_runs(&self) -> bool {
        let below = self.record.first_number();
        if below == 0 {
            return true;
        }
        let restarted = Command::Restarted { node: self.me, below };
        let free = async || match self.agree(&restarted, Instant::now() + FREE_MAX).await {
            Some(_) => Ok(()),
            None => Err(()),
        };
        self.released.get_or_try_init(free).await.is_ok()
    }

    /// Opens a data group. It starts with these voters, or waits for a leader if there are none.
    async fn open(self: &Arc<Self>, id: GroupId, voters: &[NodeKey]) {
        // A node that stops opens no groups any more.
        if let Err(error) = self.try_open(id, voters).await
            && !self.stops()
        {
            tracing::error!(group = %id, error = %line(&error), "cannot start a group; the node tries again when the cluster changes");
        }
    }

    async fn try_open(self: &Arc<Self>, id: GroupId, voters: &[NodeKey]) -> Result<(), RaftError> {
        let rows = self.stores.state(id).map_err(|source| RaftError::Store { group: id, source })?;
        let state = SharedState::new(GroupState::new(rows));
        let group = self.host.open(id, self.log(id)?, Box::new(state.clone()), voters).await?;
        self.campaign_if_first(group.clone(), voters);
        let (region, task) = Region::new(self.region_parts(group, state), self.router.clone());
        self.regions.insert(region);
        // The region announces itself to the router when it opens.
        self.spawn(task);
        Ok(())
    }

    /// Campaigns for the leadership of a new group if this node is its first voter. So the leaderships are spread from the
    /// start.
    pub(super) fn campaign_if_first(&self, group: Arc<Group>, voters: &[NodeKey]) {
        if voters.first() == Some(&self.me) {
            self.spawn(async move { group.campaign().await });
        }
    }

    fn log(&self, group: GroupId) -> Result<Arc<dyn LogStore>, RaftError> {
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

    /// Returns the decisions of the meta group, as far as this node knows.
    pub(super) fn topology(&self) -> Option<Arc<Topology>> {
        self.agreed.borrow().clone()
    }

    /// Returns a receiver that is notified when the decisions change.
    pub(super) fn watch_topology(&self) -> watch::Receiver<Option<Arc<Topology>>> {
        self.agreed.subscribe()
    }
}
