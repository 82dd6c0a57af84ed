//! How the cluster rises to a new [level](Level), as a pure function of what the leader of the meta group sees:
//!
//! 1. All nodes have been able to read the level for some time, and allow it.
//! 2. Each node closes its files to releases that cannot read it.
//! 3. The meta group decides that the level has begun.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::{Level, NodeKey, StableMap, label};
use crate::net::Member;
use crate::node::cluster::meta::{Command, Topology};
use crate::node::links::NodeLinks;

/// How long the leader waits for an answer before it asks a node again.
const ASK_PERIOD: Duration = Duration::from_secs(1);

/// The progress towards a level, at the leader of the meta group. A new leader starts from the beginning.
#[derive(Default)]
pub(super) struct Rise {
    /// The level that all nodes can read, and since when.
    able: Option<(u16, Instant)>,
    /// The level for which each node has prepared.
    prepared: StableMap<NodeKey, u16>,
    /// When each node was asked last.
    asked: StableMap<NodeKey, Instant>,
    /// Nodes that cannot join, and whose refusal is already in the log.
    too_old: BTreeSet<NodeKey>,
}

/// The state of the cluster as the leader sees it at one moment.
struct View<'a> {
    /// Returns the newest level that both this node and another one can read. `None` if there is no link to the other node, or
    /// its release has no levels.
    common_level: &'a dyn Fn(NodeKey) -> Option<u16>,
    /// Returns the highest of these levels that the `level_max` of both nodes allows.
    allowed_level: &'a dyn Fn(NodeKey) -> Option<u16>,
    /// Returns whether there is a link to a node.
    reaches: &'a dyn Fn(NodeKey) -> bool,
    now: Instant,
    /// How long all nodes must have been able to read a level before the cluster rises to it.
    after: Duration,
}

impl Rise {
    /// Records that a node has prepared for a level.
    pub(super) fn prepared(&mut self, node: NodeKey, level: u16) {
        self.prepared.insert(node, level);
    }

    /// Returns the [plan](Self::plan) for the present links of this node.
    pub(super) fn plan_now(
        &mut self,
        topology: &Topology,
        commands: Vec<Command>,
        links: &NodeLinks,
        after: Duration,
    ) -> (Vec<Command>, Vec<(NodeKey, Level)>) {
        let view = View {
            common_level: &|node| links.common_level(node),
            allowed_level: &|node| links.allowed_level(node),
            reaches: &|node| links.reaches(node),
            now: Instant::now(),
            after,
        };
        self.plan(topology, commands, &view)
    }

    /// Returns the commands to propose, and the nodes to ask to prepare. `commands` are those that the cluster needs anyway.
    /// Above level 0, a node is admitted only after it has prepared.
    fn plan(
        &mut self,
        topology: &Topology,
        commands: Vec<Command>,
        view: &View<'_>,
    ) -> (Vec<Command>, Vec<(NodeKey, Level)>) {
        self.forget(topology, &commands);
        let (level, mut ask) = (topology.level(), Vec::new());
        let commands: Vec<_> = commands
            .into_iter()
            .filter_map(|command| match command {
                Command::Admit(member) if level.number > 0 => {
                    self.admit(member, level, view).map_err(|node| ask.extend(node)).ok()
                }
                other => Some(other),
            })
            .collect();
        if !commands.is_empty() {
            return (commands, ask);
        }
        let risen = self.next(topology, view, &mut ask).map(|level| {
            let nodes = topology.nodes().keys().copied().collect();
            Command::Rise { level, nodes }
        });
        (risen.into_iter().collect(), ask)
    }

    /// Admits a node that has prepared for the level. `Err`: the node to ask first, unless it was asked a moment ago.
    fn admit(&mut self, member: Member, level: &Level, view: &View<'_>) -> Result<Command, Option<(NodeKey, Level)>> {
        let node = member.key;
        if self.prepared.get(&node).is_some_and(|prepared| *prepared >= level.number) {
            return Ok(Command::AdmitAt { member, level: level.number });
        }
        if (view.common_level)(node).is_some_and(|common| common >= level.number) {
            return Err(self.ask(node, level, view.now));
        }
        if (view.reaches)(node) && self.too_old.insert(node) {
            tracing::error!(
                target: "casty::node::cluster::placement::rise",
                node = %label(&member.id),
                level = level.number,
                release = %label(&level.release),
                "a node cannot join, because its release of casty cannot read the data of the cluster: start it with \
                 the release named here, or a later one"
            );
        }
        Err(None)
    }

    /// Returns the level to which the cluster can rise now.
    fn next(&mut self, topology: &Topology, view: &View<'_>, ask: &mut Vec<(NodeKey, Level)>) -> Option<Level> {
        // `None` is less than any level, so one unreachable node holds the cluster back.
        let able = topology.nodes().keys().map(|node| (view.allowed_level)(*node)).min().flatten();
        let able = able.filter(|level| *level > topology.level().number);
        let since = self.able.filter(|(level, _)| Some(*level) == able).map_or(view.now, |(_, since)| since);
        self.able = able.map(|level| (level, since));
        let level = Level::of(able.filter(|_| view.now.duration_since(since) >= view.after)?);
        let is_missing = |node: &&NodeKey| self.prepared.get(node).is_none_or(|prepared| *prepared < level.number);
        let missing: Vec<_> = topology.nodes().keys().filter(is_missing).copied().collect();
        ask.extend(missing.iter().filter_map(|node| self.ask(*node, &level, view.now)));
        missing.is_empty().then_some(level)
    }

    /// Asks a node to prepare, unless it was asked a moment ago.
    fn ask(&mut self, node: NodeKey, level: &Level, now: Instant) -> Option<(NodeKey, Level)> {
        if self.asked.get(&node).is_some_and(|asked| now.duration_since(*asked) < ASK_PERIOD) {
            return None;
        }
        self.asked.insert(node, now);
        Some((node, level.clone()))
    }

    /// Forgets nodes that neither belong to the cluster nor are about to join it.
    fn forget(&mut self, topology: &Topology, commands: &[Command]) {
        let joins =
            |node| commands.iter().any(|command| matches!(command, Command::Admit(member) if member.key == node));
        let is_there = |node| topology.nodes().contains_key(&node) || joins(node);
        self.prepared.retain(|node, _| is_there(*node));
        self.asked.retain(|node, _| is_there(*node));
        self.too_old.retain(|node| is_there(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::Role;
    use crate::node::cluster::bootstrap::{Charter, Founder, Terms};

    const HOUR: Duration = Duration::from_secs(3_600);

    fn member(id: &str) -> Member {
        Member::new(id.into(), 1, "h:1", Role::Replica)
    }

    fn founded() -> Topology {
        let founders = ["a", "b", "c"].map(|id| Founder { id: id.into(), incarnation: 1 });
        Topology::founded(&Charter::new(founders.to_vec(), Terms { size: 3, groups: 1, replicas: 3 }))
    }

    #[test]
    fn a_level_begins_an_hour_after_all_can_read_it_and_once_all_are_prepared() {
        let (mut rise, mut topology, now) = (Rise::default(), founded(), Instant::now());
        let [a, b, c] = ["a", "b", "c"].map(|id| member(id).key);
        let old = |node| if node == c { None } else { Some(1) };
        let new = |_| Some(1);
        let look = |rise: &mut Rise, common_level: &dyn Fn(NodeKey) -> Option<u16>, after| {
            rise.plan(
                &topology,
                Vec::new(),
                &View { common_level, allowed_level: common_level, reaches: &|_| true, now: now + after, after: HOUR },
            )
        };
        assert_eq!(look(&mut rise, &new, Duration::ZERO), (vec![], vec![]));
        assert_eq!(look(&mut rise, &old, HOUR), (vec![], vec![]), "one went back to the old program");
        assert_eq!(look(&mut rise, &new, HOUR), (vec![], vec![]));
        let (commands, asked) = look(&mut rise, &new, 2 * HOUR);
        assert_eq!((commands, asked.len()), (vec![], 3));
        rise.prepared(a, 1);
        rise.prepared(b, 1);
        assert_eq!(
            look(&mut rise, &new, 2 * HOUR),
            (vec![], vec![]),
            "a node that was asked a moment ago is not asked again"
        );
        assert_eq!(look(&mut rise, &new, 2 * HOUR + ASK_PERIOD), (vec![], vec![(c, Level::of(1))]));
        rise.prepared(c, 1);
        let (commands, _) = look(&mut rise, &new, 2 * HOUR + ASK_PERIOD);
        assert!(matches!(&commands[..], [Command::Rise { nodes, .. }] if nodes.len() == 3), "{commands:?}");
        topology.apply(commands[0].clone());
        let after =
            View { common_level: &new, allowed_level: &new, reaches: &|_| true, now: now + 3 * HOUR, after: HOUR };
        assert_eq!(rise.plan(&topology, Vec::new(), &after), (vec![], vec![]), "the cluster has risen");
    }

    #[test]
    fn after_a_rise_a_new_node_joins_once_it_is_prepared_and_never_with_an_old_program() {
        let (mut rise, mut topology) = (Rise::default(), founded());
        let nodes = topology.nodes().keys().copied().collect();
        topology.apply(Command::Rise { level: Level::of(1), nodes });
        let (new, old) = (member("new"), member("old"));
        // The first release has no levels.
        let common_level = |node| if node == old.key { None } else { Some(1) };
        let view = View {
            common_level: &common_level,
            allowed_level: &common_level,
            reaches: &|_| true,
            now: Instant::now(),
            after: HOUR,
        };
        let admit = vec![Command::Admit(new.clone()), Command::Admit(old.clone())];
        assert_eq!(rise.plan(&topology, admit.clone(), &view), (vec![], vec![(new.key, Level::of(1))]));
        rise.forget(&topology, &admit);
        assert!(rise.too_old.contains(&old.key), "the refusal would be logged at every check");
        rise.prepared(new.key, 1);
        let admitted = Command::AdmitAt { member: new.clone(), level: 1 };
        assert_eq!(rise.plan(&topology, admit, &view), (vec![admitted], vec![]));
    }
}
