//! Tracks each node's [mark](crate::node::cluster::marks) and the repairs that the cluster has permitted.
//! This state isn't part of the topology, so a mark wakes no planner. Level 5.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{Command, Decisions, Stay, Topology, Verdict};
use crate::base::{BoxError, Level, NodeId, NodeKey};
use crate::codec::decode;
use crate::storage::{LogStore, Payload};

/// How often a node may repair itself in a week. A disk that needs more has to be replaced.
const WEEKLY_REPAIRS_MAX: usize = 2;

const WEEK_MS: u64 = 7 * 86_400_000;

/// How much of a log is read at a time.
const READ_BYTES: u64 = 1 << 20;

/// Publishes the state on this node.
pub(crate) type PublishedDisks = watch::Sender<Arc<KnownDisks>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownDisks {
    /// The highest mark of each node of the cluster.
    marks: BTreeMap<NodeKey, u64>,
    /// The open repairs, and those of the week before the last one.
    repairs: Vec<PermittedRepair>,
}

/// The permission for a node to set its files aside, and to join as a new incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PermittedRepair {
    pub(crate) id: NodeId,
    /// The incarnation whose files are damaged.
    pub(crate) replaced: NodeKey,
    pub(crate) time_ms: u64,
    pub(crate) stage: RepairStage,
    /// The nodes that have to stay, because the repair relies on their copies.
    relies_on: Vec<NodeKey>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RepairStage {
    /// The cluster still counts on the damaged incarnation.
    Open,
    /// All its groups have continued without it, and lost nothing. Its files may be deleted.
    Copied,
    /// The cluster has given up the node or one of its peers, so the files may have the last copy of some writes.
    Disturbed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DiskChange {
    /// Records that a node has stored this mark. It is overtaken if the node has had a higher one.
    Mark { node: NodeKey, mark: u64 },
    /// Permits a repair. The proposer has checked that the other nodes can do without this incarnation.
    Repair { id: NodeId, replaced: NodeKey, time_ms: u64 },
}

impl PermittedRepair {
    /// Returns whether the repair belongs to the last week. One from the distant future was recorded by a wrong clock.
    fn is_recent(&self, now_ms: u64, level: u16) -> bool {
        let is_misdated = level >= Level::MISDATED_REPAIRS && self.time_ms.saturating_sub(now_ms) >= WEEK_MS;
        now_ms.saturating_sub(self.time_ms) < WEEK_MS && !is_misdated
    }
}

impl KnownDisks {
    /// Returns the marks in a stored replica of the meta group, including those that it has not applied.
    ///
    /// A node syncs its mark before it proposes it, so even an entry that is never committed proves that mark.
    pub(crate) fn read_marks(log: &dyn LogStore) -> Result<Self, BoxError> {
        let snapshot = log.snapshots().map(|store| store.load()).transpose()?.flatten();
        let (mut known, mut next) = match snapshot {
            Some((snapshot, _)) => {
                (Arc::unwrap_or_clone(Decisions::decode(&snapshot.head)?.disks), snapshot.through.index + 1)
            }
            None => (Self::default(), 0),
        };

        let end = log.bounds()?.last.map_or(0, |last| last.index + 1);
        while next < end {
            let entries = log.read(next..end, READ_BYTES)?;
            next = entries.last().map_or(end, |last| last.at.index + 1);
            for entry in entries {
                if let Payload::Command(command) = entry.payload
                    && let Ok(Command::Disk(DiskChange::Mark { node, mark })) = decode(&command)
                {
                    known.raise_mark(node, mark);
                }
            }
        }
        Ok(known)
    }

    /// Returns the highest mark of the node afterwards.
    fn raise_mark(&mut self, node: NodeKey, mark: u64) -> u64 {
        let highest = self.marks.entry(node).or_default();
        *highest = mark.max(*highest);
        *highest
    }

    /// Returns the highest mark that a node has proposed.
    pub(crate) fn mark_of(&self, node: NodeKey) -> Option<u64> {
        self.marks.get(&node).copied()
    }

    pub(crate) fn repairs(&self) -> &[PermittedRepair] {
        &self.repairs
    }

    /// Returns the name of another node whose repair is open.
    pub(crate) fn other_repair(&self, id: &NodeId) -> Option<&NodeId> {
        // The new file of a node can be damaged before its repair has ended, and then it needs a second one.
        let open = self.repairs.iter().find(|repair| repair.stage == RepairStage::Open && repair.id != *id)?;
        Some(&open.id)
    }

    /// Returns whether a node has repaired itself too often to replace this incarnation too.
    pub(crate) fn has_used_up_repairs(&self, id: &NodeId, replaced: NodeKey, now_ms: u64, level: u16) -> bool {
        let counts = |repair: &&PermittedRepair| {
            repair.id == *id && repair.replaced != replaced && repair.is_recent(now_ms, level)
        };
        self.repairs.iter().filter(counts).count() >= WEEKLY_REPAIRS_MAX
    }

    pub(super) fn apply(&mut self, change: DiskChange, topology: &Topology) -> Verdict {
        match change {
            // The node will be admitted soon, or is told that it was removed.
            DiskChange::Mark { node, .. } if !topology.nodes().contains_key(&node) => Verdict::Again,
            DiskChange::Mark { node, mark } => {
                if self.raise_mark(node, mark) == mark {
                    Verdict::Agreed
                } else {
                    Verdict::Overtaken
                }
            }
            DiskChange::Repair { id, replaced, time_ms } => self.permit(id, replaced, time_ms, topology),
        }
    }

    fn permit(&mut self, id: NodeId, replaced: NodeKey, time_ms: u64, topology: &Topology) -> Verdict {
        // The proposer has checked the groups of an incarnation that is no longer the current one.
        if topology.key_of(&id).is_some_and(|current| current != replaced) {
            return Verdict::Overtaken;
        }
        let level = topology.level().number;
        if self.other_repair(&id).is_some() || self.has_used_up_repairs(&id, replaced, time_ms, level) {
            return Verdict::Overtaken;
        }
        // A node asks again at its start, and through several seeds.
        if self.repairs.iter().any(|repair| repair.replaced == replaced) {
            return Verdict::Agreed;
        }

        self.repairs.retain(|it| it.stage == RepairStage::Open || it.is_recent(time_ms, level));
        let relies_on = sources_of_repair(&id, replaced, topology);
        self.repairs.push(PermittedRepair { id, replaced, time_ms, stage: RepairStage::Open, relies_on });
        self.follow(topology);
        Verdict::Agreed
    }

    /// Withdraws the permission of a node that has restarted with its files.
    pub(super) fn withdraw(&mut self, node: NodeKey) {
        self.repairs.retain(|repair| repair.replaced != node || repair.stage != RepairStage::Open);
    }

    /// Forgets the marks of nodes that are gone, and ends the repairs whose incarnation is no longer needed.
    pub(super) fn follow(&mut self, topology: &Topology) {
        self.marks.retain(|node, _| topology.nodes().contains_key(node));

        let stays = |peer: &NodeKey| topology.nodes().get(peer).is_some_and(|entry| entry.stay == Stay::Stays);
        for repair in self.repairs.iter_mut().filter(|repair| repair.stage == RepairStage::Open) {
            if !topology.nodes().contains_key(&repair.replaced) && !topology.needs(repair.replaced) {
                // A group only loses committed entries if an operator gives up some of its voters.
                repair.stage =
                    if repair.relies_on.iter().all(stays) { RepairStage::Copied } else { RepairStage::Disturbed };
            }
        }
    }
}

/// Returns the nodes that have all data of an incarnation.
fn sources_of_repair(id: &NodeId, replaced: NodeKey, topology: &Topology) -> Vec<NodeKey> {
    // The recovery of a group gives a node up by admitting a later incarnation that leaves. The group may then lack writes that
    // only the old files have.
    let is_given_up = match topology.nodes().get(&replaced) {
        Some(entry) => entry.stay == Stay::Leaves,
        None => topology.last_incarnation(id).is_none_or(|last| NodeKey::new(id, last) != replaced),
    };
    if is_given_up {
        return vec![replaced];
    }

    let shares_a_group = |peer: NodeKey| topology.placements().values().any(|at| at.has(replaced) && at.has(peer));
    let mut peers = Vec::new();
    for (&peer, entry) in topology.nodes() {
        if peer != replaced && entry.stay == Stay::Stays && shares_a_group(peer) {
            peers.push(peer);
        }
    }
    peers
}

#[cfg(test)]
mod tests {
    use super::super::topology::tests::{founded, key, member};
    use super::*;

    struct Cluster {
        disks: KnownDisks,
        topology: Topology,
    }

    impl Cluster {
        fn new() -> Self {
            Self { disks: KnownDisks::default(), topology: founded() }
        }

        fn mark(&mut self, node: NodeKey, mark: u64) -> Verdict {
            self.disks.apply(DiskChange::Mark { node, mark }, &self.topology)
        }

        fn permits(&mut self, id: &str, incarnation: u64, time_ms: u64) -> bool {
            let change = DiskChange::Repair { id: id.into(), replaced: key(id, incarnation), time_ms };
            self.disks.apply(change, &self.topology) == Verdict::Agreed
        }

        fn decide(&mut self, command: Command) {
            assert_eq!(self.topology.apply(command), Verdict::Agreed);
            self.disks.follow(&self.topology);
        }

        fn settle(&mut self) {
            for (group, at) in self.topology.placements().clone() {
                self.decide(Command::Settle { group, epoch: at.epoch });
            }
        }

        fn stages(&self) -> Vec<RepairStage> {
            self.disks.repairs.iter().map(|repair| repair.stage).collect()
        }
    }

    #[test]
    fn a_mark_never_falls_and_ends_with_its_incarnation() {
        let mut cluster = Cluster::new();
        let verdicts = [3, 3, 5, 4].map(|mark| cluster.mark(key("a", 5), mark));
        assert_eq!(verdicts, [Verdict::Agreed, Verdict::Agreed, Verdict::Agreed, Verdict::Overtaken]);
        assert_eq!(cluster.mark(key("a", 6), 1), Verdict::Again, "this incarnation is not admitted");

        cluster.decide(Command::Admit(member("a", 6)));
        assert_eq!(cluster.disks.mark_of(key("a", 5)), None);
        assert_eq!(cluster.mark(key("a", 6), 1), Verdict::Agreed);
    }

    #[test]
    fn one_node_repairs_itself_at_a_time() {
        let mut cluster = Cluster::new();
        assert!(cluster.permits("a", 5, 0) && cluster.permits("a", 5, 1));
        assert!(!cluster.permits("b", 5, 2));

        cluster.decide(Command::Admit(member("a", 6)));
        assert!(!cluster.permits("b", 5, 3), "the groups still count on the first incarnation");
        assert!(!cluster.permits("a", 5, 3), "it is no longer the current one");

        cluster.settle();
        assert_eq!(cluster.stages(), [RepairStage::Copied]);
        assert!(cluster.permits("b", 5, 4));
    }

    #[test]
    fn a_node_that_continues_with_its_files_gives_its_permission_back() {
        let mut cluster = Cluster::new();
        assert!(cluster.permits("a", 5, 0));
        cluster.disks.withdraw(key("a", 5));
        assert!(cluster.permits("b", 5, 1));
    }

    #[test]
    fn a_name_has_two_repairs_in_a_week() {
        let mut cluster = Cluster::new();
        for incarnation in [5, 6] {
            assert!(cluster.permits("a", incarnation, incarnation));
            cluster.decide(Command::Admit(member("a", incarnation + 1)));
            cluster.settle();
        }
        assert!(!cluster.permits("a", 7, WEEK_MS + 4));
        assert!(cluster.permits("a", 7, WEEK_MS + 5));
        assert_eq!(cluster.stages(), [RepairStage::Copied, RepairStage::Open], "the oldest one is forgotten");
    }

    #[test]
    fn repairs_under_a_clock_that_was_a_year_ahead_do_not_count() {
        let permits = [Level::MISDATED_REPAIRS - 1, Level::MISDATED_REPAIRS].map(|level| {
            let mut cluster = Cluster::new();
            for incarnation in [5, 6] {
                assert!(cluster.permits("a", incarnation, 52 * WEEK_MS));
                cluster.decide(Command::Admit(member("a", incarnation + 1)));
                cluster.settle();
            }

            let nodes = cluster.topology.nodes().keys().copied().collect();
            cluster.decide(Command::Rise { level: Level::of(level), nodes });
            cluster.permits("a", 7, 0)
        });
        assert_eq!(permits, [false, true], "below that level, the replicas of 0.1.5 must decide the same");
    }

    #[test]
    fn the_files_of_a_removed_node_are_kept_only_if_a_recovery_has_given_it_up() {
        for (last, stage) in [(5, RepairStage::Copied), (6, RepairStage::Disturbed)] {
            let mut cluster = Cluster::new();
            cluster.decide(Command::Admit(member("a", last)));
            cluster.decide(Command::Leave { node: key("a", last) });
            for (group, at) in cluster.topology.placements().clone() {
                cluster.decide(Command::Place { group, epoch: at.epoch, replicas: vec![key("b", 5)] });
            }
            cluster.settle();
            cluster.decide(Command::Remove { node: key("a", last) });

            assert!(cluster.permits("a", 5, 0));
            assert_eq!(cluster.stages(), [stage]);
        }
    }

    #[test]
    fn the_files_are_kept_if_a_peer_was_lost_during_the_repair() {
        let mut cluster = Cluster::new();
        assert!(cluster.permits("a", 5, 0));
        cluster.decide(Command::Admit(member("a", 6)));
        cluster.decide(Command::Admit(member("b", 6)));
        cluster.settle();
        assert_eq!(cluster.stages(), [RepairStage::Disturbed]);
    }
}
