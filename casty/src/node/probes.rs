//! Access to the state of a node for simulations.

use std::collections::BTreeSet;

use super::Node;
use crate::base::{GroupId, NodeId, NodeKey, line};
use crate::entity::table::SharedState;
use crate::raft::Roster;
use crate::storage::SeparationState;

impl Node {
    /// Returns whether another node is a member, and its link is open.
    #[cfg(feature = "sim")]
    pub(crate) fn reaches(&self, node: NodeKey) -> bool {
        self.inner.core.links().reaches(node)
    }

    /// Returns whether this node keeps leaderships from a node whose link has broken several times.
    #[cfg(feature = "sim")]
    pub(crate) fn holds_nodes_back(&self) -> bool {
        !self.inner.reconciler.held_back().is_empty()
    }

    /// Asks the leader of a group to give the buckets from `first` on to a new group, for tests. It may decline.
    #[doc(hidden)]
    pub fn split_group(&self, group: GroupId, first: u8) {
        self.inner.reconciler.ask_to_split(group, first);
    }

    /// Returns the bucket at which the replica of a data group ends, for tests.
    #[doc(hidden)]
    pub fn end_of_group(&self, group: GroupId) -> Option<u8> {
        self.table(group).map(|table| table.end())
    }

    /// Returns whether this node has yet to give each group that has split rows of its own, for tests and benches.
    #[doc(hidden)]
    pub fn is_separating_rows(&self) -> bool {
        self.inner.core.stores().vitals().is_some_and(|disk| disk.separation != SeparationState::Finished)
    }

    /// Returns whether the meta group has recorded a raised mark of this node, for tests that copy its directory while it runs.
    #[doc(hidden)]
    pub fn has_raised_mark(&self) -> bool {
        self.inner.core.disks().borrow().mark_of(self.inner.core.me()).is_some_and(|mark| mark > 0)
    }

    /// Returns how many entries of maps the replicas of this node have, or `None` while a dropped map is not swept, for tests.
    ///
    /// # Errors
    ///
    /// Says why a table cannot be read, or which rows belong to no map.
    #[doc(hidden)]
    pub fn entries_of_maps(&self) -> Result<Option<usize>, String> {
        let mut entries = 0;
        for table in self.inner.core.host().groups().iter().filter_map(|group| self.table(group.id())) {
            let table = table.lock();
            let found = table.check_maps(&table.whole().map_err(|error| error.to_string())?.1)?;
            if found.dropped > 0 {
                return Ok(None);
            }
            entries += found.entries;
        }
        Ok(Some(entries))
    }

    /// Returns whether a row in the tables of this node has these bytes in its key or its value, for tests.
    ///
    /// # Errors
    ///
    /// Says why a table cannot be read.
    #[doc(hidden)]
    pub fn has_stored(&self, bytes: &[u8]) -> Result<bool, String> {
        let has = |all: &[u8]| all.windows(bytes.len().max(1)).any(|part| part == bytes);
        for table in self.inner.core.host().groups().iter().filter_map(|group| self.table(group.id())) {
            let (_, rows) = table.lock().whole().map_err(|error| error.to_string())?;
            if rows.iter().any(|(key, value)| has(key) || has(value)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Has a group split if this node leads it. Unlike [`split_group`](Self::split_group), this needs no runtime of the node.
    pub(crate) fn want_split(&self, group: GroupId, first: u8) {
        self.inner.reconciler.want_split(group, first);
    }

    /// Hands one of the groups that this node leads to another voter. `choice` selects both.
    pub(crate) async fn move_group(&self, choice: usize) {
        let mut moves = Vec::new();
        for group in self.inner.core.host().groups() {
            if group.leadership().borrow().ours.is_some() {
                let others = group.roster().voters.into_iter().filter(|voter| *voter != self.inner.core.me());
                moves.extend(others.map(|to| (group.clone(), to)));
            }
        }
        if let Some((group, to)) = moves.get(choice % moves.len().max(1))
            && let Err(error) = self.inner.replicas.transfer(group, *to).await
        {
            tracing::debug!(
                target: "casty::node::probes",
                group = %group.id(),
                error = %line(&error),
                "cannot move a group"
            );
        }
    }

    /// Returns the state of the archive, as far as this node knows it.
    pub(crate) fn archived(&self) -> Option<std::sync::Arc<super::archived::Archived>> {
        self.inner.archiving.state()
    }

    /// Returns the id of the cluster to which the node belongs.
    pub(crate) fn cluster_id(&self) -> Option<u64> {
        self.inner.core.links().cluster_id()
    }

    /// Returns the members of each group of which this node has a replica, as far as it knows.
    pub(crate) fn rosters(&self) -> Vec<(GroupId, Roster)> {
        self.inner.core.host().groups().iter().map(|group| (group.id(), group.roster())).collect()
    }

    /// Returns whether another node is a member in the view of this one.
    pub(crate) fn sees(&self, node: NodeKey) -> bool {
        self.cluster.is_member(node)
    }

    /// Returns the members of a group, if this node has a replica of it.
    pub(crate) fn roster(&self, group: GroupId) -> Option<Roster> {
        self.inner.core.host().group(group).map(|group| group.roster())
    }

    /// Returns the nodes of the cluster, as far as this node knows.
    pub(crate) fn cluster_nodes(&self) -> Vec<(NodeKey, NodeId)> {
        let topology = self.inner.core.topology();
        topology.iter().flat_map(|now| now.nodes()).map(|(key, entry)| (*key, entry.id.clone())).collect()
    }

    /// Returns whether the node has stopped taking requests. It may still finish those of its handlers.
    pub(crate) fn is_closed(&self) -> bool {
        let router = self.inner.core.router();
        router.is_closing() || router.is_closed()
    }

    /// Returns the planned voters of each group, as far as this node knows.
    pub(crate) fn wanted(&self) -> Vec<(GroupId, Vec<NodeKey>)> {
        let topology = self.inner.core.topology();
        let placements = topology.iter().flat_map(|topology| topology.placements());
        placements.map(|(group, placement)| (*group, placement.replicas.clone())).collect()
    }

    /// Returns each group in which these nodes are a majority of the voters, with the term of its last entry on this node.
    pub(crate) fn majorities_of(&self, nodes: &BTreeSet<NodeKey>) -> Vec<(GroupId, u64)> {
        let is_majority = |voters: &BTreeSet<NodeKey>| 2 * voters.intersection(nodes).count() > voters.len();
        let groups =
            self.inner.core.host().groups().into_iter().filter(|group| group.voter_sets().iter().any(is_majority));
        groups.map(|group| (group.id(), group.last().map_or(0, |last| last.term))).collect()
    }

    /// Returns the table of a data group, if this node has a replica of it.
    pub(crate) fn table(&self, group: GroupId) -> Option<SharedState> {
        self.inner.replicas.table(group)
    }

    /// Returns how many notes about requests this node keeps for its entities. Without requests there are none.
    pub(crate) fn notes(&self) -> usize {
        self.inner.replicas.regions().all().iter().map(|region| region.notes()).sum()
    }
}

#[cfg(feature = "sim")]
impl<A: crate::actor::Actor> crate::actor::Ctx<A> {
    /// Returns the level that the entities of this node act on.
    pub(crate) fn level(&self) -> u16 {
        let node = self.env().node::<super::inner::Inner>();
        node.map_or(0, |node| node.entity_types.level().load(std::sync::atomic::Ordering::Relaxed))
    }
}
