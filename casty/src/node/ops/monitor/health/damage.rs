//! Finds the nodes whose data is damaged, and judges whether the others can do without one of them.

use super::survey::{Standing, Survey};
use crate::base::{GroupId, NodeId, NodeKey, label, line};
use crate::node::ops::monitor::protocol::sections::DamagedNode;
use crate::node::ops::report::Status::{Degraded, Ok as Fine};
use crate::node::ops::report::words::span;
use crate::node::ops::report::{Finding, FindingKind, RepairObstacle, RequestCause};

/// How long the status mentions a repair, in seconds.
const MENTIONED_FOR: u64 = 86_400;

impl Survey<'_> {
    /// Returns the known damage of a node. If it answers, only its own word counts.
    pub(super) fn damage_of(&self, node: NodeKey) -> Option<&DamagedNode> {
        match self.vitals.get(&node) {
            Some(vitals) => vitals.own_damage(node),
            None => self.vitals.values().flat_map(|it| &it.sections.damage).find(|damaged| damaged.node == node),
        }
    }

    pub(super) fn damage_findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for damaged in self.topology.nodes().keys().filter_map(|node| self.damage_of(*node)) {
            findings.push(match RequestCause::of(&damaged.why) {
                RequestCause::Damaged => self.damage_finding(damaged),
                RequestCause::Superseded | RequestCause::Removed => self.superseded_finding(damaged),
            });
        }
        findings
    }

    fn damage_finding(&self, damaged: &DamagedNode) -> Finding {
        let outlook = match (&damaged.obstacle, self.check_repair(damaged.node)) {
            (None, _) => "It repairs itself when its process is restarted".to_owned(),
            // The reported obstacle may be minutes old, and release 0.1.5 advises a replacement in it.
            (Some(_), Err(obstacle)) => format!("It cannot repair itself now: {obstacle}"),
            (Some(obstacle), Ok(())) => format!(
                "It cannot repair itself now: {}. If that lasts, replace the node, because the others have all its data",
                line(obstacle)
            ),
        };
        Finding::new(
            FindingKind::DiskDamaged,
            Degraded,
            format!("{} has damaged data.", self.names([damaged.node], "and")),
            format!("{outlook}. Stop no other node meanwhile. The damage: {}.", line(&damaged.why)),
        )
    }

    fn superseded_finding(&self, superseded: &DamagedNode) -> Finding {
        let obstacle = superseded.obstacle.as_deref().unwrap_or_default();
        Finding::new(
            FindingKind::NodeUnreachable,
            Degraded,
            format!("{} was superseded by another process.", self.names([superseded.node], "and")),
            format!("Keep its data directory. It cannot join as a new node now: {}.", line(&obstacle)),
        )
    }

    /// Returns a note for each node that has lately begun to repair itself.
    pub(super) fn repair_notes(&self) -> Vec<Finding> {
        let mut named: Vec<&NodeId> = Vec::new();
        let mut notes = Vec::new();
        for repair in self.disks.repairs().iter().rev() {
            // A wrong clock may have dated it ahead.
            let age = self.now.abs_diff(repair.time_ms / 1_000);
            // Until its next incarnation joins, the node has another finding. It may still turn out to be sound.
            let has_returned = self.topology.key_of(&repair.id).is_some_and(|current| current != repair.replaced);
            if age < MENTIONED_FOR && has_returned && !named.contains(&&repair.id) {
                named.push(&repair.id);
                notes.push(Finding::new(
                    FindingKind::DiskRepaired,
                    Fine,
                    format!("{} replaced its damaged data {} ago.", label(&repair.id), span(age)),
                    "Its log has the cause. Check its disk, and whether its machine was reverted to a snapshot.",
                ));
            }
        }
        notes
    }

    /// Checks that each group of a node has a sound source for a new copy, and keeps its majority meanwhile.
    pub(crate) fn check_repair(&self, node: NodeKey) -> Result<(), RepairObstacle> {
        let counts_on_node = |group: &&Standing| {
            group.voters().contains(&node) || self.topology.placements().get(&group.id).is_some_and(|at| at.has(node))
        };
        // A group that no program runs cannot replace a voter.
        if let Some(group) = self.unused.iter().find(counts_on_node) {
            return Err(RepairObstacle::UnusedMachine(group.id));
        }
        // The child of a split has no placement at first, and so no standing.
        let is_placed = |group| self.topology.placements().contains_key(group);
        if let Some(child) = self.vitals.values().flat_map(|vitals| &vitals.led).find(|led| !is_placed(&led.group)) {
            return Err(RepairObstacle::GroupChanges(child.group));
        }

        for group in self.groups.iter().filter(counts_on_node) {
            self.check_group_for_repair(group, node)?;
        }
        // Without a leader, the meta group admits no replacement, and the placements that this node knows may be old.
        if !self.groups.iter().any(|group| group.id == GroupId::META && group.leader.is_some()) {
            return Err(RepairObstacle::NoMajority(GroupId::META));
        }
        Ok(())
    }

    /// Checks that each group works, and has a copy without known damage.
    pub(crate) fn check_copies(&self) -> Result<(), RepairObstacle> {
        for group in &self.groups {
            let leader = group.confirmed_leader().ok_or(RepairObstacle::NoMajority(group.id))?;
            if self.damage_of(leader).is_some() && !group.voters().into_iter().any(|voter| group.is_current(voter)) {
                return Err(RepairObstacle::NoSoundLeader(group.id));
            }
        }
        Ok(())
    }

    fn check_group_for_repair(&self, group: &Standing, node: NodeKey) -> Result<(), RepairObstacle> {
        if group.voters().contains(&node) && group.votes() < 3 {
            return Err(RepairObstacle::TooFewReplicas(group.id));
        }
        // Each voter has to answer itself, because its leader may still count on one that has just stopped. A damaged voter
        // counts: it still has its votes and its log, and passes on no bad page.
        let helps = |other| other != node && self.vitals.contains_key(&other) && group.has_all_entries(other);
        if !group.has_majority_that(helps) {
            return Err(RepairObstacle::NoMajority(group.id));
        }
        // The leader sends the new copy.
        let leader = group.confirmed_leader().ok_or(RepairObstacle::NoMajority(group.id))?;
        if leader == node || self.damage_of(leader).is_some() {
            return Err(RepairObstacle::NoSoundLeader(group.id));
        }
        if group.changes_voters() {
            return Err(RepairObstacle::GroupChanges(group.id));
        }
        Ok(())
    }
}
