//! Opens the groups of a node when it has a cluster, and passes the decisions of the meta group to its parts.

use std::sync::Arc;

use super::NotReady;
use super::cluster::meta::{Meta, Topology};
use super::inner::Inner;
use super::record::Membership;
use crate::base::{BoxError, GroupId, line, try_join_all};
use crate::raft::RaftError;

impl Inner {
    /// Starts to follow the cluster of this charter. A founder starts the groups that are placed on it, with the same first
    /// entry as the other founders. A node that joins later waits for entries. A restarted node continues with its stored
    /// groups.
    pub(super) fn follow(self: &Arc<Self>, membership: Membership) {
        self.admission.warn_of_other_replicas(&membership.charter);
        self.core.links().set_cluster_id(membership.charter.cluster_id());
        self.entity_types.set_founding_id(membership.charter.founding_id());
        // A cluster and its restored copy have removed each other's nodes, and must not tell them so while one of them has no leader yet.
        if self.has_stored_a_leader() {
            self.core.links().close_to_other_clusters();
        }
        self.core.router().set_families(membership.charter.groups);
        self.core.tasks().spawn(self.gateway.clone().publish_leaders());
        let inner = self.clone();
        self.core.tasks().spawn(async move {
            match inner.open_groups(membership).await {
                Ok(()) => _ = tokio::join!(inner.follow_topology(), inner.names.release_earlier_runs()),
                // The node causes this error itself when it stops, so it is not a failure.
                Err(_) if inner.core.readiness().stops() => {}
                Err(error) => {
                    tracing::error!(
                        target: "casty::node::following",
                        error = %line(&error),
                        "this node cannot take part in the cluster"
                    );
                    inner.end(NotReady::GroupFailed);
                }
            }
        });
    }

    /// Returns whether an earlier process has stored entries of a leader of the meta group. Each founder writes entry 0 itself.
    fn has_stored_a_leader(&self) -> bool {
        let last = || self.core.stores().log(GroupId::META).and_then(|log| log.bounds()).ok()?.last;
        self.admission.record.restarts() > 0 && last().is_some_and(|last| last.index > 0)
    }

    /// Opens the groups that are stored here or, for a founder, placed here.
    async fn open_groups(self: &Arc<Self>, membership: Membership) -> Result<(), BoxError> {
        // The membership must be stored before any data of its groups.
        self.admission.record.join(&membership).await?;
        let Membership { charter, founding } = membership;
        let topology = Topology::founded(&charter);
        if founding {
            // All groups begin together, so that their first entries share a sync.
            let placed = topology.placements().iter().filter(|(_, placement)| placement.has(self.core.me()));
            try_join_all(placed.map(|(group, placement)| self.replicas.begin_group(*group, &placement.replicas)))
                .await?;
        }
        // With the meta group, the node learns of other groups. It must not open them meanwhile.
        let _held = self.replicas.lock_placing().await;
        self.open_meta(&topology, founding).await?;
        if !founding {
            for group in self.core.stores().groups()?.into_iter().filter(|group| group.is_data(charter.groups)) {
                self.replicas.try_open(group, &[]).await?;
            }
            return Ok(());
        }
        for (group, placement) in topology.placements() {
            if *group != GroupId::META && placement.has(self.core.me()) {
                self.replicas.try_open(*group, &placement.replicas).await?;
            }
        }
        // From now on, a group without a log is one whose replica this node has deleted.
        self.admission.record.join(&Membership { charter, founding: false }).await?;
        Ok(())
    }

    async fn open_meta(self: &Arc<Self>, topology: &Topology, founder: bool) -> Result<(), RaftError> {
        let votes = topology.placements().get(&GroupId::META).map_or(&[][..], |placement| &placement.replicas);
        let voters = if founder && votes.contains(&self.core.me()) { votes } else { &[] };
        let group = self
            .core
            .host()
            .open(GroupId::META, self.replicas.log(GroupId::META)?, self.meta_machine(topology), voters)
            .await?;
        self.core.tasks().spawn(self.clone().watch_meta(group.leadership()));
        self.core.tasks().spawn(self.events.clone().run(group.leadership()));
        self.core.tasks().spawn(self.archiving.clone().lead(group.leadership()));
        self.replicas.campaign_if_first(group, voters);
        Ok(())
    }

    pub(super) fn meta_machine(&self, topology: &Topology) -> Box<Meta> {
        let meta = Meta::new(
            topology.clone(),
            self.entity_types.clone(),
            self.core.agreed().clone(),
            self.names.assigned().clone(),
        );
        let meta = meta.with_archive(self.archiving.published()).with_audit(self.monitoring.audit.published().clone());
        Box::new(meta.with_disks(self.core.disks().clone()))
    }

    /// Opens and closes groups until the node stops.
    async fn follow_topology(self: &Arc<Self>) {
        let mut agreed = self.core.watch_topology();
        loop {
            let topology = agreed.borrow_and_update().clone();
            if let Some(topology) = topology {
                self.admission.update_lost(&topology);
                self.replicas.apply_topology(&topology).await;
                self.machines.copies().drop_former(&topology).await;
            }
            if agreed.changed().await.is_err() {
                return;
            }
        }
    }
}
