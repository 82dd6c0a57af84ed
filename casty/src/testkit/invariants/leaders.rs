//! Checks that a term has one leader.

use super::Invariant;
use crate::base::{NodeKey, StableMap};
use crate::testkit::sim::{Cluster, ClusterGroup};

/// Checks that all nodes that know the leader of a term agree on it (Ongaro and Ousterhout 2014, figure 3, "election safety").
#[derive(Default)]
pub(super) struct OneLeaderPerTerm {
    leaders: StableMap<(ClusterGroup, u64), NodeKey>,
}

impl Invariant for OneLeaderPerTerm {
    fn name(&self) -> &str {
        "a term has one leader"
    }

    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        for replica in cluster.replicas() {
            let Some(leader) = replica.status.leader else { continue };
            let known = *self.leaders.entry((replica.group, leader.term)).or_insert(leader.node);
            if known != leader.node {
                let (group, node, term) = (replica.group, replica.node, leader.term);
                return Err(format!(
                    "group {group}, term {term}: node-{node} follows {}, but another node follows {known}",
                    leader.node
                ));
            }
        }
        Ok(())
    }
}
