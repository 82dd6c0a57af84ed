//! The state of each group, from the answers of the nodes. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::deploys::Newer;
use crate::base::{CollectTree, GroupId, NodeKey, SmallMap, label, line, small_map_of};
use crate::entity::Versions;
use crate::entity::allocation::Placement;
use crate::entity::controls::Work;
use crate::net::Role;
use crate::node::cluster::meta::disks::KnownDisks;
use crate::node::cluster::meta::{Stay, Topology};
use crate::node::ops::monitor::protocol::vitals::{Concerns, Vitals};
use crate::node::ops::monitor::view::{GroupKind, GroupReport, ReplicaReport, ReplicaState, Stop};
use crate::node::ops::report::Finding;
use crate::node::ops::report::words::{argument, form, list};
use crate::node::ops::restore::backup::news::BackupFailure;

/// All that one node has learned about its cluster.
pub(crate) struct Survey<'a> {
    pub(crate) topology: &'a Topology,
    /// The nodes of the cluster to which it has a link, and the node itself.
    pub(crate) reachable: BTreeSet<NodeKey>,
    /// The reachable nodes that cannot answer, because they run casty 0.1.0.
    pub(super) older: BTreeSet<NodeKey>,
    pub(crate) vitals: BTreeMap<NodeKey, Vitals>,
    /// The groups that should work.
    pub(crate) groups: Vec<Standing>,
    /// The groups of the state machines that no program starts.
    pub(crate) unused: Vec<Standing>,
    /// The nodes of the cluster that run again without their data, and wait to be admitted.
    pub(crate) returned: BTreeSet<NodeKey>,
    /// Whether most voters in this node's log of the meta group don't run. After a restart without a leader, the topology may be
    /// older than that log, and name voters that were replaced.
    pub(crate) lacks_logged_voters: bool,
    /// The last known address of each node.
    pub(crate) addresses: SmallMap<NodeKey, String>,
    /// The last known zone of each node that has one.
    pub(crate) zones: SmallMap<NodeKey, String>,
    /// The entity types with several versions.
    pub(super) versions: Vec<Versions>,
    /// The nodes that have said that they should not lead.
    pub(super) unfit: BTreeSet<NodeKey>,
    pub(super) newer: Vec<Newer>,
    /// A handler for which stuck work waits.
    pub(crate) missing_handler: Option<String>,
    /// The finding about stuck work that exceeds a limit.
    pub(crate) over_limit: Option<Finding>,
    /// The findings about the archive.
    pub(crate) archive: Vec<Finding>,
    pub(crate) disks: Arc<KnownDisks>,
    pub(crate) failed_backup: Option<BackupFailure>,
    /// The findings about pauses and builds.
    pub(crate) controls: Vec<Finding>,
    /// The command that continues lost groups through this node.
    pub(crate) recover: String,
    /// The time of the survey, in seconds since 1970.
    pub(crate) now: u64,
}

/// The state of a group. Without an answer of its leader, all reachable replicas count as current.
pub(crate) struct Standing {
    pub(crate) id: GroupId,
    pub(crate) leader: Option<NodeKey>,
    /// Whether the leader has answered.
    is_confirmed: bool,
    /// One set, or two while the voters change.
    voters: Vec<BTreeSet<NodeKey>>,
    answering: BTreeSet<NodeKey>,
    /// The voters that answer, have caught up, have a disk that works, and do not shut down.
    current: BTreeSet<NodeKey>,
    /// The voters that would be current if their data had no known damage.
    damaged: Vec<NodeKey>,
    /// The voters that run, but whose programs have not started the state machine of the group.
    pub(super) without_machine: BTreeSet<NodeKey>,
}

impl Standing {
    pub(super) fn has_majority(&self) -> bool {
        self.surplus(&self.answering, None) >= 0
    }

    /// Returns whether the group has no majority, even if all programs started its state machine.
    pub(super) fn is_lost(&self) -> bool {
        self.surplus(&(&self.answering | &self.without_machine), None) < 0
    }

    /// Returns whether the voters that fulfil a condition are a majority.
    pub(super) fn has_majority_that(&self, condition: impl Fn(NodeKey) -> bool) -> bool {
        self.surplus(&self.voters().into_iter().filter(|node| condition(*node)).collect_tree(), None) >= 0
    }

    /// Returns the number of voters. While they change, it is that of the smaller set.
    pub(super) fn votes(&self) -> usize {
        self.voters.iter().map(BTreeSet::len).min().unwrap_or(0)
    }

    pub(super) fn answers(&self, node: NodeKey) -> bool {
        self.answering.contains(&node)
    }

    pub(super) fn is_current(&self, node: NodeKey) -> bool {
        self.current.contains(&node)
    }

    /// Returns whether a voter is current, apart from any damage.
    pub(super) fn has_all_entries(&self, node: NodeKey) -> bool {
        self.is_current(node) || self.damaged.contains(&node)
    }

    /// Returns the leader, if it has answered itself.
    pub(super) fn confirmed_leader(&self) -> Option<NodeKey> {
        if self.is_confirmed { self.leader } else { None }
    }

    pub(super) fn changes_voters(&self) -> bool {
        self.voters.len() > 1
    }

    /// Returns how many more replicas may fail.
    pub(super) fn spare(&self) -> isize {
        if self.has_majority() { self.surplus(&self.current, None).max(0) } else { self.surplus(&self.answering, None) }
    }

    pub(super) fn voters(&self) -> BTreeSet<NodeKey> {
        self.voters.iter().flatten().copied().collect_tree()
    }

    /// Iterates over the voters that are not current.
    pub(super) fn lacking(&self) -> impl Iterator<Item = NodeKey> {
        self.voters().into_iter().filter(|node| !self.current.contains(node))
    }

    /// Returns by how many votes these nodes exceed a majority.
    fn surplus(&self, nodes: &BTreeSet<NodeKey>, without: Option<NodeKey>) -> isize {
        let votes = |set: &BTreeSet<NodeKey>| set.intersection(nodes).filter(|node| Some(**node) != without).count();
        self.voters.iter().map(|set| votes(set) as isize - (set.len() / 2 + 1) as isize).min().unwrap_or(-1)
    }
}

impl<'a> Survey<'a> {
    /// `announced` returns the leader of a group as this node knows it by itself.
    pub(crate) fn new(
        topology: &'a Topology,
        reachable: BTreeSet<NodeKey>,
        older: BTreeSet<NodeKey>,
        vitals: BTreeMap<NodeKey, Vitals>,
        announced: &dyn Fn(GroupId) -> Option<NodeKey>,
    ) -> Self {
        let machines: BTreeSet<_> = topology.begun_machines().map(|(_, group)| group).collect_tree();
        let lacks_machine = |node: NodeKey, group: GroupId| {
            machines.contains(&group) && vitals.get(&node).is_some_and(|it| it.lacks_machine(group))
        };
        let standing = |(&id, placement): (&GroupId, &Placement)| {
            let claims = vitals
                .iter()
                .filter_map(|(node, vitals)| Some((*node, vitals.led.iter().find(|led| led.group == id)?)));
            let mut standing = match claims.filter(|(_, led)| led.is_followed()).max_by_key(|(_, led)| led.term) {
                Some((leader, led)) => Standing {
                    id,
                    leader: Some(leader),
                    is_confirmed: true,
                    voters: led.voters.clone(),
                    answering: led.answering.clone(),
                    current: led.answering.intersection(&led.caught_up).copied().collect_tree(),
                    damaged: Vec::new(),
                    without_machine: BTreeSet::new(),
                },
                None => {
                    let voters: BTreeSet<_> = placement.holders().into_iter().collect_tree();
                    let current: BTreeSet<_> = voters.intersection(&reachable).copied().collect_tree();
                    // A voter that only other nodes reach still counts for the majority.
                    let runs = |node: &NodeKey| current.contains(node) || vitals.values().any(|it| it.reaches(*node));
                    let answering = voters.iter().copied().filter(runs).collect_tree();
                    let leader = announced(id).filter(|node| reachable.contains(node) && !vitals.contains_key(node));
                    Standing {
                        id,
                        leader,
                        is_confirmed: false,
                        voters: vec![voters],
                        current,
                        answering,
                        damaged: Vec::new(),
                        without_machine: BTreeSet::new(),
                    }
                }
            };

            let is_fit = |it: &Vitals| !it.is_stopping && !it.is_full && it.troubles.disk.is_none();
            standing.current.retain(|node| vitals.get(node).is_none_or(is_fit));
            for node in standing.voters().into_iter().filter(|node| lacks_machine(*node, id)) {
                standing.answering.remove(&node);
                standing.current.remove(&node);
                standing.without_machine.insert(node);
            }
            let is_damaged = |node: &NodeKey| vitals.get(node).is_some_and(|it| it.own_damage(*node).is_some());
            standing.damaged = standing.current.iter().copied().filter(is_damaged).collect();
            standing.current.retain(|node| !is_damaged(node));
            debug_assert!(standing.current.is_subset(&standing.answering), "a current replica answers");
            standing
        };

        let begun = topology.placements().iter().filter(|(group, _)| topology.has_begun(**group));
        let is_unused = |group: &Standing| {
            let may_run_elsewhere =
                group.has_majority_that(|node| topology.nodes().contains_key(&node) && !reachable.contains(&node));
            !may_run_elsewhere && reachable.iter().all(|node| lacks_machine(*node, group.id))
        };
        let (unused, groups) = begun.map(standing).partition(is_unused);
        Self {
            topology,
            reachable,
            older,
            vitals,
            groups,
            unused,
            returned: BTreeSet::new(),
            lacks_logged_voters: false,
            addresses: SmallMap::new(),
            zones: SmallMap::new(),
            versions: Vec::new(),
            unfit: BTreeSet::new(),
            controls: Vec::new(),
            newer: Vec::new(),
            missing_handler: None,
            over_limit: None,
            archive: Vec::new(),
            disks: Arc::default(),
            failed_backup: None,
            recover: String::new(),
            now: 0,
        }
    }

    pub(crate) fn concerns(&self, node: NodeKey) -> Option<&Concerns> {
        self.vitals.get(&node)?.concerns.as_ref()
    }

    pub(crate) fn work_of(&self, node: NodeKey) -> Option<Work> {
        Some(self.vitals.get(&node)?.troubles.work)
    }

    /// Returns the last entry that the leader of the meta group has applied, if it has said so.
    pub(crate) fn decided(&self) -> Option<u64> {
        let meta = self.groups.iter().find(|group| group.id == GroupId::META)?;
        self.concerns(meta.leader?)?.decided
    }

    /// Counts a replica as behind, whatever its leader has said.
    pub(crate) fn set_behind(&mut self, group: GroupId, node: NodeKey) {
        if let Some(standing) = self.groups.iter_mut().find(|standing| standing.id == group) {
            standing.current.remove(&node);
        }
    }

    /// Returns the name of the state machine of a group.
    pub(super) fn machine(&self, group: GroupId) -> &str {
        self.topology.begun_machines().find(|(_, it)| *it == group).map_or("", |(name, _)| name)
    }

    /// Returns the fewest voters that a group has when the cluster has placed all its replicas.
    pub(super) fn votes_due(&self, group: GroupId) -> usize {
        let followers = self.topology.followers(group);
        let wanted = if followers.is_some() { 3 } else { self.topology.replicas() };
        let able = self.topology.nodes().iter().filter(|(node, entry)| {
            entry.role == Role::Replica
                && entry.stay == Stay::Stays
                && followers.as_ref().is_none_or(|it| it.contains(node))
        });
        // Votes are added in pairs.
        match able.count().min(wanted) {
            4 => 3,
            votes => votes,
        }
    }

    /// Returns the nodes that a state machine needs, and that do not start it: its voters, and others while it has too
    /// few voters.
    pub(super) fn missed_by_machine(&self, group: &Standing) -> BTreeSet<NodeKey> {
        let mut missed = group.without_machine.clone();
        let is_machine = self.topology.begun_machines().any(|(_, it)| it == group.id);
        let is_staying = |node: &NodeKey| self.topology.nodes().get(node).is_some_and(|it| it.stay == Stay::Stays);
        if is_machine && group.voters().into_iter().filter(is_staying).count() < 3 {
            let may_vote = |node: &NodeKey| is_staying(node) && self.topology.nodes()[node].role == Role::Replica;
            let others = self.vitals.iter().filter(|(node, vitals)| may_vote(node) && vitals.lacks_machine(group.id));
            missed.extend(others.map(|(node, _)| *node));
        }
        missed
    }

    /// Returns whether a voter never votes again, because a later incarnation of its node runs.
    pub(super) fn is_gone(&self, voter: NodeKey) -> bool {
        self.returned.contains(&voter) || !self.topology.nodes().contains_key(&voter)
    }

    /// Returns whether a group cannot get a majority even if all stopped nodes start again.
    pub(super) fn needs_recovery(&self, group: &Standing) -> bool {
        group.is_lost() && !group.has_majority_that(|node| !self.is_gone(node))
    }

    /// Returns whether this node may be the one that is cut off.
    pub(super) fn is_in_minority(&self) -> bool {
        2 * self.reachable.len() <= self.topology.nodes().len()
            && self
                .groups
                .iter()
                .any(|group| group.id == GroupId::META && !group.has_majority() && !self.needs_recovery(group))
    }

    /// Returns whether a node of the cluster is unreachable. A voter can also be an earlier incarnation, which nobody
    /// can start again.
    pub(super) fn is_down(&self, node: NodeKey) -> bool {
        !self.is_gone(node) && !self.reachable.contains(&node)
    }

    /// Returns whether this node or another one has a link to a node.
    pub(crate) fn is_reached(&self, node: NodeKey) -> bool {
        self.reachable.contains(&node) || self.vitals.values().any(|vitals| vitals.reaches(node))
    }

    /// Returns whether a node of the cluster is unreachable for all nodes that have answered.
    pub(super) fn may_have_stopped(&self, node: NodeKey) -> bool {
        self.is_down(node) && !self.is_reached(node)
    }

    /// Returns the names of nodes for a sentence, in their order.
    pub(crate) fn names(&self, nodes: impl IntoIterator<Item = NodeKey>, last: &str) -> String {
        let ids: BTreeSet<_> =
            nodes.into_iter().filter_map(|node| self.topology.nodes().get(&node)).map(|entry| &entry.id).collect_tree();
        list(ids.into_iter().map(label), last)
    }

    /// Returns whether all groups continue without a node.
    pub(crate) fn stop(&self, node: NodeKey) -> Stop {
        let name = self.names([node], "and");
        let refused = |groups, reason| Stop { allowed: false, groups, reason };
        if self.is_in_minority() {
            return refused(Vec::new(), "This node reaches too few others to know. Ask another node.".to_owned());
        }
        if let Some(fault) = self.concerns(node).and_then(|it| it.certificate.as_ref()?.fault.as_ref()) {
            return refused(
                Vec::new(),
                format!("{name} could not start again: {}. Renew its certificate first.", line(fault)),
            );
        }
        if let Some(fault) = self.concerns(node).and_then(|it| it.start_fault.as_ref()) {
            return refused(Vec::new(), format!("{name} could not start again: {}.", line(fault)));
        }
        let has_expired = |other: &NodeKey| {
            self.concerns(*other).and_then(|it| it.certificate.as_ref()).is_some_and(|it| it.expires < self.now)
        };
        let expired = self.names(self.reachable.iter().copied().filter(has_expired), "and");
        if !expired.is_empty() {
            return refused(
                Vec::new(),
                format!("{name} could not link to {expired} again. Renew the expired certificates first."),
            );
        }

        // A node that only this one cannot reach may lead a group.
        let counts_on_it = |group: &&Standing| {
            group.answering.contains(&node) || !group.is_confirmed && group.voters().contains(&node)
        };
        let affected: Vec<_> = self.groups.iter().filter(counts_on_it).collect();
        let stopped: Vec<_> = affected.iter().filter(|group| group.surplus(&group.current, Some(node)) < 0).collect();
        if !stopped.is_empty() {
            let groups: Vec<_> = stopped.iter().map(|group| group.id).collect();
            let lacking = stopped.iter().flat_map(|group| group.lacking()).filter(|other| *other != node);
            let (down, behind): (Vec<_>, Vec<_>) = lacking.partition(|other| self.is_down(*other));
            let (cut_off, down): (Vec<_>, Vec<_>) = down.into_iter().partition(|other| self.is_reached(*other));
            let cut_off = self.names(cut_off, "and");
            let has_bad_disk =
                |other: &NodeKey| self.disk_trouble(*other).is_some() || self.damage_of(*other).is_some();
            let disks = self.names(behind.iter().copied().filter(has_bad_disk), "and");
            let is_stopping = |other: &NodeKey| self.vitals.get(other).is_some_and(|it| it.is_stopping);
            let stopping = self.names(behind.iter().copied().filter(is_stopping), "and");
            let remedy = match (self.names(down, "and"), self.names(behind.iter().copied(), "and")) {
                (down, _) if !down.is_empty() => format!("Start {down} first."),
                _ if !cut_off.is_empty() => format!("Mend the network to {cut_off} first."),
                _ if !stopping.is_empty() => format!("Wait for {stopping} to finish stopping, and to start again."),
                _ if !disks.is_empty() => format!("Mend the disk of {disks} first."),
                _ if stopped.iter().all(|group| !self.missed_by_machine(group).is_empty()) => format!(
                    "Other nodes do not start the state machine `{}`. If the new program no longer has it, stop the \
                     node anyway.",
                    label(&self.machine(stopped[0].id))
                ),
                (_, names) if !names.is_empty() => format!("Wait for {names} to catch up."),
                _ if !behind.is_empty() => "Wait until the restarted nodes have their replicas.".to_owned(),
                _ => "A group needs three replicas to continue without one.".to_owned(),
            };
            let (count, noun, ids) = (groups.len(), form(groups.len(), "group", "groups"), list(&groups, "and"));
            return refused(groups, format!("Stopping {name} would stop {count} {noun}: {ids}. {remedy}"));
        }

        // The nodes that remain may need each other for a majority.
        if let Some((from, to)) = self.cuts().into_iter().find(|(from, to)| *from != node && *to != node) {
            let from = self.names([from], "and");
            let to = self.names([to], "and");
            return refused(Vec::new(), format!("{from} cannot reach {to}. Mend the network first."));
        }
        if let Some((from, to)) = self.breaking_links().into_iter().find(|(from, to)| *from != node && *to != node) {
            let ends = self.names([from, to], "and");
            return refused(Vec::new(), format!("The link between {ends} keeps breaking. Mend the network first."));
        }
        let doubt = affected.iter().find_map(|group| match group.leader {
            None => Some(format!("Group {} has no leader. Try again in a moment.", group.id)),
            Some(leader) if self.older.contains(&leader) => Some(format!(
                "{} leads group {} and runs casty 0.1.0, which does not report its replicas. Wait until each \
                 restarted node is ready instead.",
                self.names([leader], "and"),
                group.id
            )),
            Some(_) if !group.is_confirmed => {
                Some(format!("The leader of group {} has not answered. Try again.", group.id))
            }
            Some(_) if group.changes_voters() => {
                Some(format!("The voters of group {} are changing. Try again in a moment.", group.id))
            }
            Some(_) => None,
        });
        match doubt.map(|reason| (Vec::new(), reason)).or_else(|| self.depends_on_program(node)) {
            Some((groups, reason)) => refused(groups, reason),
            None => Stop {
                allowed: true,
                groups: Vec::new(),
                reason: format!("No group loses its majority if {name} stops."),
            },
        }
    }

    /// Returns why the cluster cannot remove a node that does not take part in that.
    pub(crate) fn obstacle_to_removal(&self, node: NodeKey) -> Option<String> {
        if self.is_reached(node) {
            return Some("it answers; use `casty leave`, or stop it first".to_owned());
        }
        // A state machine that no program starts cannot change its voters.
        if let Some(group) = self.unused.iter().find(|group| group.voters().contains(&node)) {
            let name = argument(self.machine(group.id));
            return Some(format!(
                "it has a vote in a state machine that no program starts; start that again, or run `casty \
                 remove-machine {name}` first"
            ));
        }

        let needs_copy =
            |group: &&Standing| group.voters().contains(&node) && !group.damaged.is_empty() && group.current.is_empty();
        if let Some(group) = self.groups.iter().find(needs_copy) {
            return Some(format!(
                "the other copies of group {} are damaged; start it, and keep its data directory",
                group.id
            ));
        }

        let depends = |group: &&Standing| {
            (group.id == GroupId::META || group.voters().contains(&node))
                && group.surplus(&group.answering, Some(node)) < 0
        };
        let groups: Vec<_> = self.groups.iter().filter(depends).map(|group| group.id).collect();
        if groups.is_empty() {
            return None;
        }
        let (noun, verb) = (form(groups.len(), "group", "groups"), form(groups.len(), "has", "have"));
        Some(format!(
            "{noun} {} {verb} no majority without it; start the stopped nodes, or give up their data with `{}`",
            list(&groups, "and"),
            self.recover
        ))
    }

    pub(crate) fn report_of(&self, group: &Standing) -> GroupReport {
        let id_of = |node: &NodeKey| self.topology.nodes().get(node).map(|entry| entry.id.clone());
        let (placement, voters) = (self.topology.placements().get(&group.id), group.voters());
        let state_of = |node: &NodeKey| match () {
            () if group.leader == Some(*node) => ReplicaState::Leader,
            () if group.current.contains(node) => ReplicaState::Current,
            () if !self.reachable.contains(node) => ReplicaState::Unreachable,
            () if voters.contains(node) => ReplicaState::Behind,
            () => ReplicaState::Learner,
        };
        let planned = placement.iter().flat_map(|placement| &placement.replicas);
        let replicas =
            small_map_of(voters.iter().chain(planned).filter_map(|node| Some((id_of(node)?, state_of(node)))));
        GroupReport {
            id: group.id,
            kind: match group.id {
                GroupId::META => GroupKind::Meta,
                id if self.topology.followers(id).is_some() => GroupKind::Machine,
                _ => GroupKind::Data,
            },
            leader: group.leader.as_ref().and_then(id_of),
            spare: group.spare(),
            is_moving: placement.is_some_and(|placement| !placement.is_settled()),
            replicas: replicas.into_iter().map(|(node, state)| ReplicaReport { node, state }).collect(),
        }
    }
}
