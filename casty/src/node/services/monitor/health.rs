//! Judges a cluster, and says what to do. Pure.

use std::collections::BTreeSet;

use super::query::Vitals;
use super::survey::{Standing, Survey};
use super::view::{Finding, Health, Status};
use super::words::{form, list};
use crate::base::{CollectTree, NodeKey, line};
use crate::node::cluster::meta::Stay;

/// A disk that is this full gets a note, in percent.
const FULL_DISK: u128 = 90;

impl Health {
    /// Returns the health that a node reports if it cannot judge its cluster.
    pub(super) fn unknown(headline: String, advice: &str) -> Self {
        Self { status: Status::Unknown, headline, advice: advice.to_owned(), may_fail: None, findings: Vec::new() }
    }
}

/// A cluster that has split gets a finding above this many groups for each node.
const MANY_GROUPS: usize = 8;

impl Survey<'_> {
    /// Returns the health of a cluster with this much stuck work.
    pub(super) fn health(&self, stuck: usize) -> Health {
        let (nodes, down) = (self.topology.nodes().len(), self.nodes(|node| self.is_down(node)));
        if self.is_in_minority() {
            let headline =
                format!("This node reaches {} of {nodes} nodes and cannot judge the cluster.", self.reachable.len());
            let mut health = Health::unknown(headline, "Ask another node.");
            let remedy = "Start the nodes that have stopped. If they run, check the network of this node.";
            health.findings.extend(self.finding(Status::Unknown, &down, ["is unreachable", "are unreachable"], remedy));
            return health;
        }
        let findings = self.findings(&down, stuck);
        let (status, worst) = findings.first().map_or((Status::Ok, ""), |worst| (worst.status, &*worst.text));
        let lost = self.groups_that(|group| !group.has_majority());
        if !lost.is_empty() {
            let stopped = lost.iter().flat_map(|group| group.lacking()).filter(|node| self.is_down(*node));
            let advice = match self.names(stopped, "or") {
                names if names.is_empty() => "Their replicas are gone; see `casty recover`.".to_owned(),
                names => format!("Start {names}."),
            };
            return Health { status, headline: worst.to_owned(), advice, may_fail: None, findings };
        }
        let headline = match status {
            Status::Ok if nodes == 1 => "The only node is up.".to_owned(),
            Status::Ok => format!("All {nodes} nodes are up."),
            _ if self.groups.iter().all(|group| group.leader.is_some()) => format!("{worst} All groups answer."),
            _ => format!("{worst} All groups have a majority."),
        };
        // Without a leader, nobody knows which replicas are current.
        let may_fail =
            self.groups.iter().map(|group| group.leader.map_or(0, |_| group.spare())).min().unwrap_or(0).unsigned_abs();
        let other = if down.is_empty() { "" } else { "other " };
        let advice = match may_fail {
            0 => format!("No {other}node may fail."),
            _ => format!("Any {may_fail} {other}{} may fail.", form(may_fail, "node", "nodes")),
        };
        Health { status, headline, advice, may_fail: Some(may_fail), findings }
    }

    /// Returns all findings, the worst first.
    fn findings(&self, down: &[NodeKey], stuck: usize) -> Vec<Finding> {
        use Status::{Degraded, Ok, Unavailable};
        let that = |test: &dyn Fn(&Vitals) -> bool| self.nodes(|node| self.vitals.get(&node).is_some_and(test));
        let lacking: BTreeSet<_> = self.groups.iter().flat_map(Standing::lacking).collect_tree();
        let is_explained = |it: &Vitals| it.is_stopping || it.is_full || it.details.waits_for.is_some();
        let behind = self.nodes(|node| {
            lacking.contains(&node)
                && self.reachable.contains(&node)
                && !self.vitals.get(&node).is_some_and(is_explained)
        });
        let starting = that(&|it| it.details.waits_for.is_some());
        let awaited = starting.first().and_then(|node| self.vitals.get(node)?.details.waits_for.as_ref());
        let is_filling = |it: &Vitals| {
            !it.is_full
                && it
                    .details
                    .disk
                    .is_some_and(|disk| 100 * u128::from(disk.used_bytes) > FULL_DISK * u128::from(disk.total_bytes))
        };
        let silent = self.nodes(|node| {
            self.reachable.contains(&node) && !self.older.contains(&node) && !self.vitals.contains_key(&node)
        });
        let leaving = self.nodes(|node| self.topology.nodes()[&node].stay == Stay::Leaves);
        let is_moving = |group: &Standing| !self.topology.placements()[&group.id].is_settled();
        let releases: BTreeSet<_> = self.vitals.values().map(|it| &it.details.release).collect_tree();
        let data_groups = self.groups.iter().filter(|group| group.id.is_data(self.topology.families())).count();
        let nodes = self.topology.replica_nodes();
        let note = |text, remedy: &str| Finding { status: Ok, text, remedy: remedy.to_owned() };
        let findings = [
            self.group_finding(
                Unavailable,
                &|group| !group.has_majority(),
                ["has no majority", "have no majority"],
                "Start the stopped nodes with their data folders. If these are gone, see `casty recover`.",
            ),
            self.finding(
                Degraded,
                down,
                ["is unreachable", "are unreachable"],
                "Start each stopped node again with the same `node_id`. Otherwise the cluster replaces it after `remove_after`.",
            ),
            self.finding(Degraded, &that(&|it| it.is_full), ["has a full disk", "have full disks"], "Free some space, or enlarge the disk."),
            self.finding(
                Degraded,
                &that(&|it| it.is_blocked),
                ["is blocked by handlers", "are blocked by handlers"],
                "The log names the handlers. Run long computations in `spawn_blocking`.",
            ),
            self.finding(Degraded, &that(&|it| it.is_stopping), ["is shutting down", "are shutting down"], "Stop no other node meanwhile."),
            awaited.and_then(|awaited| {
                let remedy = format!("Wait for {}.", line(awaited));
                self.finding(Degraded, &starting, ["is starting", "are starting"], &remedy)
            }),
            self.finding(
                Degraded,
                &behind,
                ["has replicas that are behind", "have replicas that are behind"],
                "Stop no other node until they have caught up. If they stay behind, check the load, the disk and the network.",
            ),
            self.group_finding(
                Degraded,
                &|group| group.has_majority() && group.lacking().any(|node| !self.topology.nodes().contains_key(&node)),
                ["lacks the replica of a restarted node", "lack the replicas of restarted nodes"],
                "Stop no other node until the replicas are copied.",
            ),
            self.group_finding(
                Degraded,
                &|group| group.has_majority() && group.leader.is_none(),
                ["has no leader", "have no leader"],
                "An election takes about a second. If it lasts longer, check the network between the nodes.",
            ),
            (stuck > 0).then(|| {
                let text = format!("{stuck} {} stuck.", form(stuck, "reminder or post is", "reminders or posts are"));
                note(text, "`casty stuck` shows the causes.")
            }),
            self.finding(Ok, &that(&is_filling), ["has a disk that is over 90 % full", "have disks that are over 90 % full"], "Free some space, or enlarge the disk."),
            self.finding(Ok, &leaving, ["is leaving", "are leaving"], "Stop a leaving node after it has left this list."),
            self.group_finding(Ok, &is_moving, ["moves to other nodes", "move to other nodes"], "Calls continue meanwhile."),
            (self.groups.iter().any(|group| group.id.is_child()) && data_groups > MANY_GROUPS * nodes).then(|| {
                note(
                    format!("The cluster has {data_groups} groups for {nodes} {}, and groups never merge.", form(nodes, "node", "nodes")),
                    "Each group has its own heartbeats and batches, so many groups take more processor time, also for each write. If that matters, add nodes.",
                )
            }),
            self.finding(Ok, &silent, ["has not sent its figures in time", "have not sent their figures in time"], "If this lasts, check the load and the network."),
            self.finding(
                Ok,
                &self.nodes(|node| self.older.contains(&node)),
                ["runs casty 0.1.0, which sends no figures", "run casty 0.1.0, which sends no figures"],
                "Upgrade all nodes. Until then, reachable replicas count as current.",
            ),
            (releases.len() > 1).then(|| note(format!("The nodes run casty {}.", list(releases.iter().map(line), "and")), "Complete the upgrade.")),
        ];
        findings.into_iter().flatten().collect()
    }

    fn nodes(&self, test: impl Fn(NodeKey) -> bool) -> Vec<NodeKey> {
        self.topology.nodes().keys().copied().filter(|node| test(*node)).collect()
    }

    fn groups_that(&self, test: impl Fn(&Standing) -> bool) -> Vec<&Standing> {
        self.groups.iter().filter(|group| test(group)).collect()
    }

    /// Returns a finding about nodes, if there are any. The verb has a form for one node, and one for several.
    fn finding(&self, status: Status, nodes: &[NodeKey], [one, many]: [&str; 2], remedy: &str) -> Option<Finding> {
        let text = format!("{} {}.", self.names(nodes.iter().copied(), "and"), form(nodes.len(), one, many));
        (!nodes.is_empty()).then(|| Finding { status, text, remedy: remedy.to_owned() })
    }

    fn group_finding(
        &self,
        status: Status,
        test: &dyn Fn(&Standing) -> bool,
        [one, many]: [&str; 2],
        remedy: &str,
    ) -> Option<Finding> {
        let count = self.groups_that(test).len();
        let text = format!("{count} of {} groups {}.", self.groups.len(), form(count, one, many));
        (count > 0).then(|| Finding { status, text, remedy: remedy.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::base::GroupId;
    use crate::node::cluster::bootstrap::{Charter, Founder, Terms};
    use crate::node::cluster::meta::Topology;
    use crate::node::services::monitor::query::Led;

    fn key(id: char) -> NodeKey {
        NodeKey::new(&id.to_string().into(), 1)
    }

    /// Returns the nodes `a` to `e`, with five groups of entities on three nodes each.
    fn topology() -> Topology {
        let founders = ('a'..='e').map(|id| Founder { id: id.to_string().into(), incarnation: 1 }).collect();
        Topology::founded(&Charter::new(founders, Terms { size: 5, groups: 1, replicas: 3 }))
    }

    /// Returns the survey in which the first reachable replica of each group with a majority leads it.
    fn survey<'a>(topology: &'a Topology, up: &str, older: &str, edit: impl Fn(&mut Led)) -> Survey<'a> {
        let (reachable, older): (BTreeSet<_>, BTreeSet<_>) =
            (up.chars().map(key).collect(), older.chars().map(key).collect());
        let mut vitals: BTreeMap<_, _> = reachable.difference(&older).map(|node| (*node, Vitals::default())).collect();
        let mut leaders = BTreeMap::new();
        for (&group, at) in topology.placements() {
            let voters: BTreeSet<_> = at.replicas.iter().copied().collect();
            let answering: BTreeSet<_> = voters.intersection(&reachable).copied().collect();
            let Some(&leader) =
                at.replicas.iter().find(|node| answering.contains(node) && 2 * answering.len() > voters.len())
            else {
                continue;
            };
            let mut led = Led { group, term: 1, caught_up: voters.clone(), voters: vec![voters], answering };
            edit(&mut led);
            leaders.insert(group, leader);
            vitals.get_mut(&leader).into_iter().for_each(|vitals| vitals.led.push(led.clone()));
        }
        Survey::new(topology, reachable, older, vitals, &|group| leaders.get(&group).copied())
    }

    /// Returns the nodes of group 1.
    fn replicas(topology: &Topology) -> [char; 3] {
        let replicas = &topology.placements()[&GroupId(1)].replicas;
        [0, 1, 2].map(|at| ('a'..='e').find(|id| key(*id) == replicas[at]).unwrap())
    }

    fn without(down: &[char]) -> String {
        ('a'..='e').filter(|id| !down.contains(id)).collect()
    }

    #[test]
    fn the_sentence_follows_the_nodes_that_are_up() {
        let topology = topology();
        let said = |up: &str| {
            let health = survey(&topology, up, "", |_| {}).health(0);
            (health.status, health.may_fail, health.to_string())
        };
        assert_eq!(said("abcde"), (Status::Ok, Some(1), "All 5 nodes are up. Any 1 node may fail.".into()));
        let degraded = "d is unreachable. All groups answer. No other node may fail.";
        assert_eq!(said("abce"), (Status::Degraded, Some(0), degraded.into()));
        let mut down = replicas(&topology)[..2].to_vec();
        down.sort_unstable();
        let unavailable = format!("2 of 6 groups have no majority. Start {} or {}.", down[0], down[1]);
        assert_eq!(said(&without(&down)), (Status::Unavailable, None, unavailable));
        let unknown = "This node reaches 2 of 5 nodes and cannot judge the cluster. Ask another node.";
        assert_eq!(said("ab"), (Status::Unknown, None, unknown.into()));
    }

    #[test]
    fn a_replica_that_lags_or_is_silent_does_not_count() {
        let topology = topology();
        let [first, second, third] = replicas(&topology);
        let edits: [fn(&mut Led) -> &mut BTreeSet<NodeKey>; 2] = [|led| &mut led.caught_up, |led| &mut led.answering];
        for edit in edits {
            let survey =
                survey(&topology, "abcde", "", |led| _ = led.group == GroupId(1) && edit(led).remove(&key(third)));
            let health = survey.health(0);
            assert_eq!(
                health.to_string(),
                format!("{third} has replicas that are behind. All groups answer. No node may fail.")
            );
            let reason = format!("Stopping {second} would stop 1 group: 1. Wait for {third} to catch up.");
            assert_eq!((survey.stop(key(second)).groups, survey.stop(key(second)).reason), (vec![GroupId(1)], reason));
            assert!(!survey.stop(key(first)).allowed && survey.stop(key(third)).allowed);
        }
    }

    #[test]
    fn a_leader_that_hears_nobody_does_not_make_reachable_nodes_count_as_stopped() {
        let topology = topology();
        let health = survey(&topology, "abcde", "", |led| led.answering.retain(|_| led.group != GroupId(1))).health(0);
        assert_eq!(
            (health.status, &*health.headline),
            (Status::Degraded, "1 of 6 groups has no leader. All groups have a majority.")
        );
    }

    #[test]
    fn a_node_may_stop_only_if_each_of_its_leaders_confirms_it() {
        let topology = topology();
        let [first, second, third] = replicas(&topology);
        assert!(survey(&topology, "abcde", "", |_| {}).stop(key(second)).allowed);
        let down = survey(&topology, &without(&[third]), "", |_| {});
        assert!(
            down.stop(key(second)).reason.ends_with(&format!("Start {third} first.")) && down.stop(key(third)).allowed
        );
        let joint = survey(&topology, "abcde", "", |led| led.voters.push(led.voters[0].clone())).stop(key(second));
        assert!(!joint.allowed && joint.reason.contains("are changing"), "{joint:?}");
        let older = survey(&topology, "abcde", &first.to_string(), |_| {});
        assert_eq!((older.health(0).status, older.health(0).may_fail), (Status::Ok, Some(1)));
        assert!(!older.stop(key(second)).allowed && older.stop(key(second)).reason.contains("casty 0.1.0"));
        let mut cut_off = survey(&topology, &without(&[third]), "", |_| {});
        cut_off.vitals.remove(&key(first));
        cut_off.reachable.remove(&key(first));
        let cut_off = Survey::new(&topology, cut_off.reachable, cut_off.older, cut_off.vitals, &|_| None);
        assert!(cut_off.stop(key(first)).groups.contains(&GroupId(1)), "it may lead the group for all other nodes");
        assert!(!survey(&topology, "ab", "", |_| {}).stop(key('e')).allowed, "a node in the minority cannot know");
    }
}
