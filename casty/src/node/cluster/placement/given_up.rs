//! Remembers which replicas the latest moves took away, so that the next ones do not copy them back.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::{GroupId, NodeKey};
use crate::node::cluster::meta::{Command, Stay, Topology};

/// How long no group must have moved before a node can get its former replicas again.
const CALM_MIN: Duration = Duration::from_secs(60);

/// The replicas that reachable nodes have given up. Only the leader of the meta group has any.
#[derive(Default)]
pub(super) struct GivenUpReplicas {
    replicas: Vec<(GroupId, NodeKey)>,
    moved_at: Option<Instant>,
}

impl GivenUpReplicas {
    /// Returns the replicas that the next plan has to consider.
    pub(super) fn current(&mut self, topology: &Topology, now: Instant) -> Vec<(GroupId, NodeKey)> {
        if topology.placements().values().any(|placement| !placement.is_settled()) {
            self.moved_at = Some(now);
        }

        // In a smaller cluster, the former holders are the obvious ones again.
        let shrinks = topology.nodes().values().any(|entry| entry.stay != Stay::Stays);
        if shrinks || self.moved_at.is_some_and(|moved_at| now >= moved_at + CALM_MIN) {
            self.replicas.clear();
        }
        self.replicas.clone()
    }

    /// Records the moves of a plan. A node that is unreachable now should get its share back when it returns.
    pub(super) fn record(
        &mut self,
        topology: &Topology,
        plan: &[Command],
        reachable: &BTreeSet<NodeKey>,
        now: Instant,
    ) {
        for command in plan {
            let Command::Place { group, replicas, .. } = command else { continue };
            let Some(placement) = topology.placements().get(group) else { continue };
            for node in &placement.replicas {
                if !replicas.contains(node) && reachable.contains(node) && !self.replicas.contains(&(*group, *node)) {
                    self.replicas.push((*group, *node));
                    self.moved_at = Some(now);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::cluster::bootstrap::{Charter, Founder, Terms};

    #[test]
    fn a_replica_of_a_reachable_node_is_remembered_until_the_cluster_is_calm_or_shrinks() {
        let founders = ["a", "b", "c"].map(|id| Founder { id: id.into(), incarnation: 1 });
        let mut topology =
            Topology::founded(&Charter::new(founders.to_vec(), Terms { size: 3, groups: 1, replicas: 3 }));
        let [a, b, c] = founders.map(|founder| founder.key());
        let group = GroupId(1);
        let plan = [Command::Place { group, epoch: 0, replicas: vec![a] }];
        let mut given_up = GivenUpReplicas::default();
        let began = Instant::now();

        given_up.record(&topology, &plan, &[a, b].into(), began);
        topology.apply(plan[0].clone());
        assert_eq!(given_up.current(&topology, began + 5 * CALM_MIN), [(group, b)], "the move takes long");
        topology.apply(Command::Settle { group, epoch: 1 });
        assert_eq!(given_up.current(&topology, began + 5 * CALM_MIN + CALM_MIN / 2), [(group, b)]);
        assert_eq!(given_up.current(&topology, began + 6 * CALM_MIN), []);

        let plan = [Command::Place { group, epoch: 1, replicas: vec![b] }];
        given_up.record(&topology, &plan, &[a, b].into(), began + 6 * CALM_MIN);
        assert_eq!(given_up.current(&topology, began + 6 * CALM_MIN), [(group, a)]);
        topology.apply(Command::Leave { node: c });
        assert_eq!(given_up.current(&topology, began + 6 * CALM_MIN), []);
    }
}
