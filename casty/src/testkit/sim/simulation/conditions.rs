//! The conditions for which a run waits, and the faults that its cluster has to survive.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Fault, Host, Sim, Simulation};
use crate::base::{CollectTree, NodeId};

impl Simulation {
    pub(super) fn all_ready(&self) -> bool {
        let ready = |host: &Host| {
            let incarnation = host.incarnation().filter(|incarnation| incarnation.process.is_ready());
            incarnation.and_then(|incarnation| incarnation.process.node()).is_some_and(|node| node.missing().is_none())
        };
        self.hosts.iter().all(ready)
    }

    /// Whether the cluster consists of exactly the nodes of all machines, and has its groups in place.
    pub(super) fn is_whole(&self, sim: &Sim) -> bool {
        // A busy node is still ready for a moment after it was told to leave or to stop.
        self.all_ready()
            && !self.cluster().is_any_leaving()
            && !self.hosts.iter().any(Host::is_shutting_down)
            && self.strangers().is_empty()
            && self.survives_zones(sim)
            && self.cluster().covers_each_bucket_once()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.shared.running() == 0 && self.cluster().nodes().all(|(_, node)| node.notes() == 0)
    }

    /// Whether all groups go on during an orderly event. With disks, they would also survive the restart of a majority.
    pub(super) fn keeps_majorities(&self, event: &Fault) -> bool {
        match event {
            Fault::Restart { node } => self.cluster().can_lose(&[*node]),
            _ => true,
        }
    }

    /// Whether the cluster has to survive this fault. It survives the loss of a minority of each group's replicas. With disks, a
    /// node that crashes is not lost.
    pub(super) fn has_to_survive(&self, fault: &Fault) -> bool {
        let cluster = self.cluster();
        let is_between_runs = |host: &Host| host.is_starting() || host.is_shutting_down();
        match fault {
            Fault::Crash { .. } | Fault::Restart { .. } if self.durable => true,
            Fault::Blackout | Fault::FailedDisk { .. } | Fault::KillDuringWrite { .. } => self.durable,
            Fault::FullDisk { .. } | Fault::HungDisk { .. } | Fault::DamagedJournal { .. } => self.durable,
            // Afterwards, each group waits for all its voters.
            Fault::LostWrites { nodes } => {
                let is_whole =
                    |host: &Host| host.incarnation().is_some() && !host.is_starting() && host.has_all_writes();
                self.durable && self.strangers().is_empty() && nodes.iter().all(|node| is_whole(&self.hosts[*node]))
            }
            // The cluster may need what is on the disk of a node that is about to start, or that shuts down to start again.
            Fault::NewName { node } if self.durable && is_between_runs(&self.hosts[*node]) => false,
            Fault::Crash { node, .. }
            | Fault::NewName { node }
            | Fault::ReusedAddress { node }
            | Fault::Leave { node }
            | Fault::LeaveDuringPause { node, .. } => cluster.can_lose(&[*node]),
            Fault::ZoneLoss { nodes } => self.durable || cluster.can_lose(nodes),
            // Until the node ends, the cluster may decide to need it, because another one leaves.
            Fault::Restart { node } => cluster.can_lose(&[*node]) && !cluster.is_any_leaving(),
            _ => true,
        }
    }

    /// Whether every group keeps a majority if any zone is lost. This is impossible with fewer than three zones.
    fn survives_zones(&self, sim: &Sim) -> bool {
        let cluster = self.cluster();
        let of_zone = |zone: usize| (zone..self.hosts.len()).step_by(sim.zones).collect::<Vec<_>>();
        let is_possible = sim.zones >= 3 && (3..=sim.nodes).contains(&sim.replicas);
        !is_possible || (0..sim.zones).all(|zone| cluster.can_lose(&of_zone(zone)))
    }

    /// Returns the nodes that belong to the cluster in the view of some running node, but do not run. They never return.
    fn strangers(&self) -> BTreeSet<NodeId> {
        let running = || self.hosts.iter().filter_map(|host| host.incarnation()?.process.node());
        let keys: BTreeSet<_> = running().map(|node| node.me().key).collect_tree();
        let known = running().flat_map(|node| node.cluster_nodes());
        known.filter(|(key, _)| !keys.contains(key)).map(|(_, id)| id).collect_tree()
    }

    /// Describes the state of the cluster when a condition is not met in time.
    pub(super) fn describe_timeout(&self, max: Duration) -> String {
        let mut text = format!("not within {max:?}; {} clients are still running", self.shared.running());
        for host in &self.hosts {
            let state = match host.incarnation() {
                None => "is not running".to_owned(),
                Some(incarnation) => match incarnation.process.node() {
                    None => "has not started".to_owned(),
                    Some(node) => {
                        let state =
                            node.missing().map_or("is ready".to_owned(), |missing| format!("waits for {missing}"));
                        format!("{state}, and keeps notes about {} requests", node.notes())
                    }
                },
            };
            text.push_str(&format!("\n  node-{} {state}", host.number));
        }
        for stranger in self.strangers() {
            text.push_str(&format!("\n  {stranger} still belongs to the cluster"));
        }
        for replica in self.cluster().replicas() {
            let (node, group, status) = (replica.node, replica.group.id, replica.status);
            let (leader, last, committed) = (status.leader, status.last_index, status.committed);
            text.push_str(&format!(
                "\n  node-{node}, group {group}: term {}, leader {leader:?}, last entry {last:?}, committed {committed:?}, end {:?}",
                status.term,
                replica.table.as_ref().map(|table| table.end())
            ));
        }
        text
    }
}
