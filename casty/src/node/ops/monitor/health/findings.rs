//! The problems of a cluster, each with its remedy. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::survey::{Standing, Survey};
use crate::base::{CollectTree, GroupId, NodeKey, SharedSort, label, line};
use crate::entity::table::StuckCount;
use crate::net::Role;
use crate::node::cluster::meta::Stay;
use crate::node::ops::monitor::protocol::vitals::{Concerns, Vitals};
use crate::node::ops::monitor::view::Disk;
use crate::node::ops::report::Status::{self, Degraded, Ok, Unavailable};
use crate::node::ops::report::words::{argument, form, list, span};
use crate::node::ops::report::{Finding, FindingKind};

/// A disk that is this full gets a note, in percent.
const FULL_DISK: u128 = 90;

/// A cluster that has split gets a finding above this many groups for each node.
const MANY_GROUPS: usize = 8;

/// A data file keeps its size when rows are deleted, so no request to the cluster frees space on the disk.
const FREE_SPACE: &str = "Enlarge the disk, or delete other files on it, such as backups. Move `casty.redb.given-up-*` to \
                          another disk, because it may have the last copy of some writes. Deleting entities frees no space \
                          on the disk.";

impl Survey<'_> {
    /// Returns all findings, the worst first.
    pub(super) fn findings(&self, stuck: StuckCount) -> Vec<Finding> {
        let mut findings = Vec::new();
        findings.extend(self.disk_findings());
        findings.extend(self.lost_groups());
        findings.extend(self.missing_logged_voters());
        findings.extend(self.unwritable_groups());
        findings.extend(self.damage_findings());
        findings.extend(self.secrets());
        findings.extend(self.look_up_findings());
        findings.extend(self.unreachable_nodes());
        findings.extend(self.cut_findings());
        findings.extend(self.breaking_link_findings());
        findings.extend(self.slow_link_findings());
        findings.extend(self.unfit_nodes());
        findings.extend(self.incomplete_groups());
        findings.extend(self.machines());
        findings.extend(self.missing_nodes());
        findings.extend(self.other_cluster());
        findings.extend(self.certificates());
        findings.extend(self.start_faults());
        findings.extend(self.held_reminders());
        findings.extend(self.controls.iter().filter(|it| it.status == Ok).cloned());
        findings.extend(self.deploys());
        findings.extend(self.index_builds());
        findings.extend(self.left_out_findings());
        findings.extend(self.lost_outcomes());
        findings.extend(self.hung_handlers());
        findings.extend(self.failing_calls());
        findings.extend(self.over_limit.clone());
        findings.extend(self.fault_findings());
        findings.extend(self.archive.iter().cloned());
        findings.extend(self.mirrors().iter().flat_map(|(name, figures)| figures.findings(name)));

        // These are notes, which leave the status `ok`.
        findings.extend(Self::stuck_work(stuck));
        findings.extend(self.repair_notes());
        findings.extend(self.filling_disks());
        findings.extend(self.mixed_rows());
        findings.extend(self.no_room_for_repair());
        findings.extend(self.full_link_notes());
        findings.extend(self.slow_look_up_notes());
        findings.extend(self.moves());
        findings.extend(self.waiting_splits());
        findings.extend(self.zone_findings());
        findings.extend(self.many_groups());
        findings.extend(self.silent_nodes());
        findings.extend(self.releases());

        // An operator has chosen a pause, so each fault takes the headline from it.
        findings.extend(self.controls.iter().filter(|it| it.status != Ok).cloned());
        findings.shared_sort_by_key(|finding| Reverse(finding.status));
        findings
    }

    /// Returns a finding if the meta group only seems to have a majority.
    fn missing_logged_voters(&self) -> Option<Finding> {
        let meta = self.groups.iter().find(|group| group.id == GroupId::META)?;
        if !self.lacks_logged_voters || meta.leader.is_some() || !meta.has_majority() {
            return None;
        }

        Some(Finding::new(
            FindingKind::NoMajority,
            Unavailable,
            "Group meta has no majority, because its latest voters don't run.",
            format!(
                "Start all nodes with the data directories that they have used last. If those are lost, run `{}`.",
                self.recover
            ),
        ))
    }

    /// Returns the findings of a node that may be the one that is cut off.
    pub(super) fn findings_of_minority(&self) -> Vec<Finding> {
        let mut remedy = "Start the nodes that have stopped. If they run, check the network of this node.".to_owned();
        // Nodes that refuse a secret are running, and a recovery would make a second cluster beside them.
        if !self.is_any_secret_refused() {
            remedy += &format!(" If their data is lost, run `{}`.", self.recover);
        }
        let down = self.nodes(|node| self.is_down(node) && !self.has_other_secret(node));
        remedy.insert_str(0, &self.silent_hosts(&down));
        let mut findings = self.secrets();
        // After a while, a node dials only its seeds. So one failed look-up may explain all missing links.
        let otherwise = format!("There is no link to {}. {remedy}", self.names(down.iter().copied(), "or"));
        let look_ups = |node: &NodeKey| self.faults(*node)?.failed_look_ups(&self.names([*node], "and"), &otherwise);
        if let Some(unreachable) = self.finding(
            FindingKind::NodeUnreachable,
            Status::Unknown,
            &down,
            ["is unreachable", "are unreachable"],
            &remedy,
        ) {
            findings.push(self.vitals.keys().find_map(look_ups).unwrap_or(unreachable));
        }
        findings.shared_sort_by_key(|finding| Reverse(finding.status));
        findings.extend(self.damage_findings());
        // These can be the reason why the node is cut off.
        findings.extend(self.other_cluster());
        findings.extend(self.certificates());
        findings.extend(self.breaking_link_findings());
        findings.extend(self.slow_link_findings());
        findings.extend(self.slow_look_up_notes());
        findings
    }

    fn lost_groups(&self) -> Option<Finding> {
        let lost = self.groups_that(Standing::is_lost);
        let mut remedy = match lost.iter().any(|group| self.needs_recovery(group)) {
            true => match self.advice_for_empty_starts(&lost) {
                Some(advice) => format!("{advice} The newest writes of these groups may then be lost."),
                None => format!("Run `{}`. The newest writes of these groups may be lost.", self.recover),
            },
            false => {
                format!("Start the stopped nodes with their data folders. If these are lost, run `{}`.", self.recover)
            }
        };
        if lost.iter().any(|group| !group.voters().iter().any(|node| self.reachable.contains(node))) {
            remedy += " A group without a reachable replica would start empty, so consider restoring a backup with \
                       `casty recover --into`.";
        }
        self.group_finding(
            FindingKind::NoMajority,
            Unavailable,
            Standing::is_lost,
            ["has no majority", "have no majority"],
            &remedy,
        )
    }

    fn unwritable_groups(&self) -> Option<Finding> {
        let is_full = |node| self.vitals.get(&node).is_some_and(|it| it.is_full);
        let takes_entries = |node| self.concerns(node).is_none_or(|it| !it.has_no_space);
        // A full node takes no new work as a leader, but follows another one until it has no space at all.
        let is_unwritable = |group: &Standing| {
            let has_fit_leader = group.voters().into_iter().any(|node| group.answers(node) && !is_full(node));
            let has_followers = group.has_majority_that(|node| group.answers(node) && takes_entries(node));
            group.id != GroupId::META && group.has_majority() && !(has_fit_leader && has_followers)
        };
        self.group_finding(
            FindingKind::NoSpaceForWrites,
            Unavailable,
            is_unwritable,
            ["cannot store writes, because disks are full"; 2],
            FREE_SPACE,
        )
    }

    fn unreachable_nodes(&self) -> Vec<Finding> {
        let has_known_cause = |node| self.has_other_secret(node) || self.damage_of(node).is_some();
        let down = self.nodes(|node| self.may_have_stopped(node) && !has_known_cause(node));
        let name = match down[..] {
            [only] => argument(self.topology.nodes()[&only].id.as_str()),
            _ => "NODE".to_owned(),
        };
        let mut remedy = self.silent_hosts(&down) + "Start each stopped node again with the same `node_id`.";
        // A group without a majority cannot replace a replica.
        if !self.groups.iter().any(Standing::is_lost) {
            remedy += &format!(
                " If one is gone for good, run `casty remove {name}`. Otherwise the cluster replaces it after \
                 `remove_after`."
            );
        }

        // It takes a few seconds until a missing link counts as cut, which has its own finding.
        let cuts = self.cuts();
        let is_cut = |node| cuts.iter().any(|(_, to)| *to == node);
        let missed =
            self.nodes(|node| self.is_down(node) && self.is_reached(node) && !has_known_cause(node) && !is_cut(node));
        let verbs = ["is unreachable", "are unreachable"];
        let check_network = "Other nodes still have a link. If this lasts, check the network of this node.";

        let findings = [
            self.finding(FindingKind::NodeUnreachable, Degraded, &down, verbs, &remedy),
            self.finding(FindingKind::NodeUnreachable, Degraded, &missed, verbs, check_network),
            self.finding(
                FindingKind::NodeLostData,
                Degraded,
                &self.nodes(|node| self.returned.contains(&node)),
                ["has returned without its data", "have returned without their data"],
                "The cluster admits such nodes as soon as the meta group and their other groups have a majority without them.",
            ),
        ];
        findings.into_iter().flatten().collect()
    }

    fn unfit_nodes(&self) -> Vec<Finding> {
        let starting = self.nodes_with(|it| it.details.waits_for.is_some());
        let awaited = starting.first().and_then(|node| self.vitals.get(node)?.details.waits_for.as_ref());
        let wait = format!("Wait for {}.", line(&awaited.map_or("", String::as_str)));

        let findings = [
            self.finding(
                FindingKind::DiskFull,
                Degraded,
                &self.nodes_with(|it| it.is_full),
                ["has a full disk", "have full disks"],
                FREE_SPACE,
            ),
            self.finding(
                FindingKind::NodeBlocked,
                Degraded,
                &self.nodes_with(|it| it.is_blocked),
                ["is blocked by handlers", "are blocked by handlers"],
                "The log names the handlers. Run long computations in `spawn_blocking`.",
            ),
            self.finding(
                FindingKind::NodeStopping,
                Degraded,
                &self.nodes_with(|it| it.is_stopping),
                ["is shutting down", "are shutting down"],
                "Stop no other node meanwhile.",
            ),
            self.finding(FindingKind::NodeStarting, Degraded, &starting, ["is starting", "are starting"], &wait),
        ];
        findings.into_iter().flatten().collect()
    }

    fn incomplete_groups(&self) -> Vec<Finding> {
        let mut lacking = BTreeSet::new();
        for group in &self.groups {
            lacking.extend(group.lacking().filter(|node| !group.without_machine.contains(node)));
        }
        let is_explained =
            |it: &Vitals| it.is_stopping || it.is_full || it.troubles.disk.is_some() || it.details.waits_for.is_some();
        let behind = self.nodes(|node| {
            lacking.contains(&node)
                && self.reachable.contains(&node)
                && !self.vitals.get(&node).is_some_and(is_explained)
                && self.damage_of(node).is_none()
        });

        // A voter that only other nodes reach may be the leader.
        let is_hidden = |node: &NodeKey| self.is_down(*node) && self.is_reached(*node);

        let findings = [
            self.finding(
                FindingKind::ReplicasBehind,
                Degraded,
                &behind,
                ["has replicas that are behind", "have replicas that are behind"],
                "Stop no other node until they have caught up. If they stay behind, check the load, the disk and the \
                 network.",
            ),
            self.group_finding(
                FindingKind::TooFewReplicas,
                Degraded,
                |group| group.has_majority() && group.lacking().any(|node| !self.topology.nodes().contains_key(&node)),
                ["lacks the replica of a restarted node", "lack the replicas of restarted nodes"],
                "Stop no other node until the replicas are copied.",
            ),
            self.group_finding(
                FindingKind::TooFewReplicas,
                Degraded,
                |group| group.has_majority() && group.votes() < self.votes_due(group.id),
                ["has too few replicas", "have too few replicas"],
                "Stop no node until the replicas are copied.",
            ),
            self.group_finding(
                FindingKind::NoLeader,
                Degraded,
                |group| group.has_majority() && group.leader.is_none() && !group.voters().iter().any(is_hidden),
                ["has no leader", "have no leader"],
                "An election takes about a second. If it lasts longer, check the network between the nodes. If a \
                 node has logged lost or damaged writes, start all other nodes, or run `casty recover --running` if \
                 one is gone for good.",
            ),
        ];
        findings.into_iter().flatten().collect()
    }

    fn machines(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for group in &self.groups {
            let missed = self.missed_by_machine(group);
            if missed.is_empty() {
                continue;
            }
            let name = self.machine(group.id);
            let verb = form(missed.len(), "does", "do");
            let nodes = self.names(missed, "and");
            findings.push(Finding::new(
                FindingKind::MachineNotStarted,
                if group.has_majority() { Degraded } else { Unavailable },
                format!("{nodes} {verb} not start the state machine `{}`.", label(&name)),
                format!(
                    "Deploy a program that starts it. To retire it, deploy all nodes without it, and run `casty \
                     remove-machine {}`.",
                    argument(name)
                ),
            ));
        }

        for group in &self.unused {
            let name = self.machine(group.id);
            findings.push(Finding::new(
                FindingKind::MachineUnused,
                Degraded,
                format!("No program starts the state machine `{}`, so backups lack it.", label(&name)),
                format!(
                    "Deploy a program that starts it, or delete its state with `casty remove-machine {}`.",
                    argument(name)
                ),
            ));
        }
        findings
    }

    fn missing_nodes(&self) -> Option<Finding> {
        let expected = self.reachable.iter().filter_map(|node| Some(self.concerns(*node)?.expected_size)).max()?;
        let nodes = self.topology.replica_nodes();
        let text = format!("The cluster has {nodes} of the {expected} nodes that `expected_size` asks for.");
        let remedy = "Start another node with an empty folder. To keep a smaller cluster, lower `expected_size` on \
                      all nodes. This finding lasts until the last of them has restarted.";
        (nodes < usize::from(expected)).then(|| Finding::new(FindingKind::TooFewNodes, Degraded, text, remedy))
    }

    fn other_cluster(&self) -> Option<Finding> {
        let nodes = self.nodes_concerned(|it| it.other_cluster.is_some());
        let address = label(self.concerns(*nodes.first()?)?.other_cluster.as_ref()?);
        let verbs = ["meets", "meet"].map(|verb| format!("{verb} another cluster of the same name, at {address}"));
        let remedy = "Find out which cluster has your data, and stop the nodes of the other one. With empty folders \
                      and `join_only`, they join this one. If both should run, give each its own `cluster_name`.";
        self.finding(FindingKind::OtherCluster, Degraded, &nodes, [&verbs[0], &verbs[1]], remedy)
    }

    fn certificates(&self) -> Vec<Finding> {
        let certificate = |node: &NodeKey| self.concerns(*node)?.certificate.as_ref();
        let mut findings = Vec::new();
        let unusable = self.nodes(|node| certificate(&node).is_some_and(|it| it.fault.is_some()));
        if let Some(fault) = unusable.first().and_then(|node| certificate(node)?.fault.as_ref()) {
            let verbs = ["has a certificate that is not valid", "have certificates that are not valid"];
            let remedy = format!("Replace the files, and restart no node before that. The cause: {}.", line(fault));
            findings.extend(self.finding(FindingKind::CertificateInvalid, Degraded, &unusable, verbs, &remedy));
        }

        let due = self.nodes(|node| certificate(&node).is_some_and(|it| it.is_due && it.fault.is_none()));
        if let Some(first) = due.iter().filter_map(|node| Some(certificate(node)?.expires)).min() {
            let left = span(first.saturating_sub(self.now));
            let one = format!("has a certificate that expires in {left}");
            let many = format!("have certificates that expire soon, the first in {left}");
            let remedy = "Replace the files with a renewed certificate. The nodes read them without a restart.";
            findings.extend(self.finding(FindingKind::CertificateExpiring, Degraded, &due, [&one, &many], remedy));
        }
        findings
    }

    fn index_builds(&self) -> Vec<Finding> {
        let builds = || self.vitals.values().filter_map(|it| it.concerns.as_ref()).flat_map(|it| &it.builds);
        let names: BTreeSet<_> = builds().map(|(name, _)| name).collect_tree();
        let finding = |name: &String| {
            let failed = self.nodes_concerned(|it| it.builds.get(name).is_some_and(|build| build.has_failed));
            if !failed.is_empty() {
                let remedy = format!(
                    "The log of {} names the entity that cannot be stored, and the cause. Repair the entity, or \
                     deploy a program that can store it.",
                    self.names(failed, "and")
                );
                return Finding::new(
                    FindingKind::IndexFailed,
                    Degraded,
                    format!("An index of `{}` cannot be built.", label(name)),
                    remedy,
                );
            }

            let done: u64 = builds().filter(|(of, _)| *of == name).map(|(_, build)| build.done).sum();
            Finding::new(
                FindingKind::IndexBuilding,
                Ok,
                format!("The indexes of `{}` are being built. Entities done so far: {done}.", label(name)),
                "The build begins when all nodes run the new program. Until it ends, look-ups in a new index fail.",
            )
        };
        names.into_iter().map(finding).collect()
    }

    fn start_faults(&self) -> Option<Finding> {
        let nodes = self.nodes_concerned(|it| it.start_fault.is_some());
        let fault = line(self.concerns(*nodes.first()?)?.start_fault.as_ref()?);
        let remedy = format!("Remove the cause, and restart no such node before that. The cause: {fault}.");
        self.finding(FindingKind::NodeCannotRestart, Degraded, &nodes, ["could not start again"; 2], &remedy)
    }

    fn held_reminders(&self) -> Option<Finding> {
        let runs_entities = |node: &NodeKey| self.topology.nodes()[node].role == Role::Replica;
        let mut holding = self.nodes_concerned(|it| it.holds_reminders);
        holding.retain(runs_entities);
        // All nodes of a restored copy have the setting on purpose.
        let is_mixed = self.nodes_concerned(|it| !it.holds_reminders).iter().any(runs_entities);
        self.finding(
            FindingKind::RemindersHeld,
            if is_mixed { Degraded } else { Ok },
            &holding,
            ["has `hold_reminders`, so reminders are held", "have `hold_reminders`, so reminders are held"],
            "Unless this cluster is a copy of another one, remove the setting, and restart these nodes.",
        )
    }

    fn stuck_work(stuck: StuckCount) -> Option<Finding> {
        if stuck.count == 0 {
            return None;
        }
        let bound = if stuck.is_cut { "At least " } else { "" };
        let subject = form(stuck.count, "reminder, post or flow is", "reminders, posts or flows are");
        let text = format!("{bound}{} {subject} stuck.", stuck.count);
        Some(Finding::new(FindingKind::StuckWork, Ok, text, "`casty stuck` shows the causes."))
    }

    fn filling_disks(&self) -> Option<Finding> {
        let is_almost_full = |disk: Disk| 100 * u128::from(disk.used_bytes) > FULL_DISK * u128::from(disk.total_bytes);
        let filling = self.nodes_with(|it| !it.is_full && it.details.disk.is_some_and(is_almost_full));
        let verbs = ["has a disk that is over 90 % full", "have disks that are over 90 % full"];
        self.finding(FindingKind::DiskAlmostFull, Ok, &filling, verbs, FREE_SPACE)
    }

    fn mixed_rows(&self) -> Option<Finding> {
        let nodes = self.nodes_with(|it| it.sections.keeps_mixed_rows);
        let verbs = [
            "has too little disk space to separate the data of groups that have split",
            "have too little disk space to separate the data of groups that have split",
        ];
        let remedy = format!("Backups, new replicas and lookups read more until it is separated. {FREE_SPACE}");
        self.finding(FindingKind::DiskAlmostFull, Ok, &nodes, verbs, &remedy)
    }

    fn no_room_for_repair(&self) -> Option<Finding> {
        // With fewer replicas, no node repairs itself anyway.
        if self.groups.iter().all(|group| group.votes() < 3) {
            return None;
        }

        let nodes = self.nodes_with(|it| it.sections.lacks_room_for_repair && !it.is_full);
        let verbs = [
            "has too little disk space to repair itself if its data is damaged",
            "have too little disk space to repair themselves if their data is damaged",
        ];
        let remedy = format!("A repair needs as much free space as the data file takes. {FREE_SPACE}");
        self.finding(FindingKind::DiskAlmostFull, Ok, &nodes, verbs, &remedy)
    }

    fn moves(&self) -> Vec<Finding> {
        let leaving = self.nodes(|node| self.topology.nodes()[&node].stay == Stay::Leaves);
        let remedy = "Stop a leaving node after it has left this list.";
        let nodes = self.finding(FindingKind::NodeLeaving, Ok, &leaving, ["is leaving", "are leaving"], remedy);

        let is_moving = |group: &Standing| !self.topology.placements()[&group.id].is_settled();
        let verbs = ["moves to other nodes", "move to other nodes"];
        let groups = self.group_finding(FindingKind::GroupsMoving, Ok, is_moving, verbs, "Calls continue meanwhile.");
        nodes.into_iter().chain(groups).collect()
    }

    fn waiting_splits(&self) -> Option<Finding> {
        let splits: Vec<_> = self.vitals.values().flat_map(|it| &it.sections.splits).collect();
        let groups: BTreeSet<_> = splits.iter().map(|split| split.group).collect_tree();
        if groups.is_empty() {
            return None;
        }

        let mut voters = self.names(splits.iter().flat_map(|split| split.voters.iter().copied()), "and");
        let mut remedy =
            "A split needs all voters of its group, and begins when they have caught up. Calls continue meanwhile.";
        if voters.is_empty() {
            voters = "a slow voter".to_owned();
            remedy =
                "Each attempt holds up the calls of its group for a moment. Check the disks and links of the voters.";
        }
        let subject = form(groups.len(), "split of group", "splits of groups");
        let text =
            format!("The {subject} {} {} for {voters}.", list(&groups, "and"), form(groups.len(), "waits", "wait"));
        Some(Finding::new(FindingKind::GroupsMoving, Ok, text, remedy))
    }

    fn many_groups(&self) -> Option<Finding> {
        let data_groups = self.groups.iter().filter(|group| group.id.is_data(self.topology.families())).count();
        let nodes = self.topology.replica_nodes();
        // A cluster that has never split has the groups that its founders have asked for.
        if !self.groups.iter().any(|group| group.id.is_child()) || data_groups <= MANY_GROUPS * nodes {
            return None;
        }

        let noun = form(nodes, "node", "nodes");
        let text = format!("The cluster has {data_groups} groups for {nodes} {noun}, and groups never merge.");
        let remedy = "Each group has its own heartbeats and batches, so many groups take more processor time, also \
                      for each write. If that matters, add nodes.";
        Some(Finding::new(FindingKind::TooManyGroups, Ok, text, remedy))
    }

    fn silent_nodes(&self) -> Option<Finding> {
        let silent = self.nodes(|node| {
            self.reachable.contains(&node) && !self.older.contains(&node) && !self.vitals.contains_key(&node)
        });
        let verbs = ["has not sent its figures in time", "have not sent their figures in time"];
        self.finding(FindingKind::NodeSilent, Ok, &silent, verbs, "If this lasts, check the load and the network.")
    }

    fn releases(&self) -> Vec<Finding> {
        let older = self.nodes(|node| self.older.contains(&node));
        let verbs = ["runs casty 0.1.0, which sends no figures", "run casty 0.1.0, which sends no figures"];
        let remedy = "Upgrade all nodes. Until then, reachable replicas count as current.";
        let mut findings = Vec::from_iter(self.finding(FindingKind::MixedReleases, Ok, &older, verbs, remedy));

        let releases: BTreeSet<_> = self.vitals.values().map(|it| &it.details.release).collect_tree();
        if releases.len() > 1 {
            let text = format!("The nodes run casty {}.", list(releases.iter().map(line), "and"));
            findings.push(Finding::new(FindingKind::MixedReleases, Ok, text, "Complete the upgrade."));
        }
        findings
    }

    pub(crate) fn nodes(&self, test: impl Fn(NodeKey) -> bool) -> Vec<NodeKey> {
        self.topology.nodes().keys().copied().filter(|node| test(*node)).collect()
    }

    fn nodes_with(&self, test: impl Fn(&Vitals) -> bool) -> Vec<NodeKey> {
        self.nodes(|node| self.vitals.get(&node).is_some_and(&test))
    }

    pub(super) fn nodes_concerned(&self, test: impl Fn(&Concerns) -> bool) -> Vec<NodeKey> {
        self.nodes(|node| self.concerns(node).is_some_and(&test))
    }

    fn groups_that(&self, test: impl Fn(&Standing) -> bool) -> Vec<&Standing> {
        self.groups.iter().filter(|group| test(group)).collect()
    }

    /// Returns a finding about nodes, if there are any. The verb has a form for one node, and one for several.
    pub(super) fn finding(
        &self,
        kind: FindingKind,
        status: Status,
        nodes: &[NodeKey],
        [one, many]: [&str; 2],
        remedy: &str,
    ) -> Option<Finding> {
        let text = format!("{} {}.", self.names(nodes.iter().copied(), "and"), form(nodes.len(), one, many));
        (!nodes.is_empty()).then(|| Finding::new(kind, status, text, remedy))
    }

    fn group_finding(
        &self,
        kind: FindingKind,
        status: Status,
        test: impl Fn(&Standing) -> bool,
        [one, many]: [&str; 2],
        remedy: &str,
    ) -> Option<Finding> {
        let count = self.groups_that(test).len();
        let text = format!("{count} of {} groups {}.", self.groups.len(), form(count, one, many));
        (count > 0).then(|| Finding::new(kind, status, text, remedy))
    }
}
