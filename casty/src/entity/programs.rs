//! The types, versions and handlers in the programs of this node and of its peers. During a deploy, they differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::base::{NodeKey, SmallMap};

/// The declared entity types that a program can run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outline {
    /// The place in `actors` for the tag of each type. Many types may have one actor.
    pub(crate) types: BTreeMap<u32, u32>,
    pub(crate) actors: Vec<ActorOutline>,
}

/// An actor, as one program has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActorOutline {
    /// The version of its state.
    pub(crate) version: u32,
    /// The tags of the messages that it handles, and those that stand for their added fields.
    pub(crate) messages: BTreeSet<u32>,
}

/// The program of a node, as the node announces it to its peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AnnouncedProgram {
    pub(crate) outline: Outline,
    /// Whether the node could lead: it holds replicas, has room, and does not stop.
    pub(crate) serves: bool,
}

/// The part of a program that a leader lacks for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// It cannot run the entity type.
    Type,
    /// The entity needs this version, or is best run by it.
    Version(u32),
    /// The message has this tag.
    Handler(u32),
}

impl Outline {
    pub(crate) fn actor(&self, entity_type: u32) -> Option<&ActorOutline> {
        self.actors.get(*self.types.get(&entity_type)? as usize)
    }

    /// Returns whether this program has each type of another one, in a way that fulfils a condition.
    fn has_all_of(&self, other: &Self, holds: impl Fn(&ActorOutline, &ActorOutline) -> bool) -> bool {
        other.types.keys().all(|&tag| match (self.actor(tag), other.actor(tag)) {
            (Some(ours), Some(theirs)) => holds(ours, theirs),
            (_, theirs) => theirs.is_none(),
        })
    }

    /// Returns whether this program can run all entities that another one can.
    fn runs_all_of(&self, other: &Self) -> bool {
        self.has_all_of(other, |ours, theirs| ours.version >= theirs.version)
    }

    /// Returns whether this program can do everything that another one can.
    fn covers(&self, other: &Self) -> bool {
        self.has_all_of(other, |ours, theirs| {
            ours.version >= theirs.version && ours.messages.is_superset(&theirs.messages)
        })
    }

    /// Returns whether this program should lead instead of `own`, which lacks something. No two programs could say that of each other, so
    /// a group never moves back and forth.
    fn mends(&self, own: &Self, entity_type: u32, lack: Lack) -> bool {
        self.actor(entity_type).is_some_and(|actor| match lack {
            Lack::Type => self.runs_all_of(own),
            Lack::Version(version) => actor.version >= version && self.runs_all_of(own),
            Lack::Handler(tag) => actor.messages.contains(&tag) && self.covers(own),
        })
    }
}

/// The program of this node, and those that its peers have announced. An announcement ends with its link.
#[derive(Default)]
pub(crate) struct Programs {
    known: RwLock<Known>,
    /// Whether a serving peer can do everything that this node can, and more. Each request reads this.
    is_covered: AtomicBool,
    /// Notified when a peer has announced a program while the programs differ.
    news: watch::Sender<()>,
}

#[derive(Default)]
struct Known {
    own: Outline,
    peers: SmallMap<NodeKey, AnnouncedProgram>,
}

impl Known {
    fn serving(&self) -> impl Iterator<Item = (NodeKey, &Outline)> {
        self.peers.iter().filter(|(_, it)| it.serves).map(|(node, it)| (*node, &it.outline))
    }

    fn are_mixed(&self) -> bool {
        self.serving().any(|(_, theirs)| *theirs != self.own)
    }
}

impl Programs {
    pub(crate) fn set_own(&self, outline: Outline) {
        self.change(|known| known.own = outline);
    }

    /// Takes the announcement of a peer.
    pub(crate) fn hear(&self, peer: NodeKey, program: AnnouncedProgram) {
        let serves = program.serves;
        self.change(|known| _ = known.peers.insert(peer, program));
        if serves && self.are_mixed() {
            self.news.send_replace(());
        }
    }

    /// Forgets the program of a peer whose link has ended.
    pub(crate) fn forget(&self, peer: NodeKey) {
        if self.has_heard(peer) {
            self.change(|known| _ = known.peers.remove(&peer));
        }
    }

    fn change(&self, change: impl FnOnce(&mut Known)) {
        let mut known = self.known.write();
        change(&mut known);
        let is_covered = known.serving().any(|(_, theirs)| *theirs != known.own && theirs.covers(&known.own));
        self.is_covered.store(is_covered, Ordering::Relaxed);
    }

    pub(crate) fn has_heard(&self, peer: NodeKey) -> bool {
        self.known.read().peers.contains_key(&peer)
    }

    /// Returns whether a peer has announced that it could lead.
    pub(crate) fn serves(&self, peer: NodeKey) -> bool {
        self.known.read().peers.get(&peer).is_some_and(|program| program.serves)
    }

    /// Returns whether a serving peer has another program than this node.
    pub(crate) fn are_mixed(&self) -> bool {
        self.known.read().are_mixed()
    }

    /// Returns a receiver that changes when a peer announces a program, and the programs differ.
    pub(crate) fn watch(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    /// Returns whether a serving peer can do everything that this node can, and more.
    #[inline]
    pub(crate) fn is_covered(&self) -> bool {
        self.is_covered.load(Ordering::Relaxed)
    }

    /// Returns whether this node would have to pass some requests to a serving peer that `counts`.
    pub(crate) fn is_behind(&self, counts: impl Fn(NodeKey) -> bool) -> bool {
        let known = self.known.read();
        let own = &known.own;
        known
            .serving()
            .any(|(peer, theirs)| theirs != own && (theirs.covers(own) || !own.runs_all_of(theirs)) && counts(peer))
    }

    /// Returns whether this node runs an entity type, and has no handler for a message.
    pub(crate) fn lacks_handler(&self, entity_type: u32, tag: u32) -> bool {
        self.known.read().own.actor(entity_type).is_some_and(|actor| !actor.messages.contains(&tag))
    }

    /// Returns the serving peers that have what this node lacks, and have lost nothing that it has. They are in order.
    pub(crate) fn able(&self, entity_type: u32, lack: Lack) -> Vec<NodeKey> {
        let known = self.known.read();
        known
            .serving()
            .filter(|(_, theirs)| theirs.mends(&known.own, entity_type, lack))
            .map(|(node, _)| node)
            .collect()
    }

    /// Returns the version in which a peer runs an entity type, if it has announced one.
    pub(crate) fn version_of(&self, peer: NodeKey, entity_type: u32) -> Option<u32> {
        Some(self.known.read().peers.get(&peer)?.outline.actor(entity_type)?.version)
    }

    /// Returns the lowest and the highest version in which this node and its peers run an entity type.
    pub(crate) fn versions(&self, entity_type: u32) -> Option<(u32, u32)> {
        let known = self.known.read();
        let outlines = known.peers.values().map(|it| &it.outline).chain([&known.own]);
        let versions = outlines.filter_map(|outline| Some(outline.actor(entity_type)?.version));
        versions.clone().min().zip(versions.max())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCOUNT: u32 = 7;
    const PEER: NodeKey = NodeKey(2);

    fn outline(version: u32, messages: &[u32]) -> Outline {
        let actor = ActorOutline { version, messages: messages.iter().copied().collect() };
        Outline { types: [(ACCOUNT, 0)].into(), actors: vec![actor] }
    }

    fn programs(own: Outline, theirs: Outline) -> Programs {
        let programs = Programs::default();
        programs.set_own(own);
        programs.hear(PEER, AnnouncedProgram { outline: theirs, serves: true });
        programs
    }

    #[test]
    fn a_request_is_passed_only_to_a_program_that_has_lost_nothing() {
        let able = |theirs| programs(outline(2, &[1, 2]), theirs).able(ACCOUNT, Lack::Handler(3));
        assert_eq!(able(outline(2, &[1, 2, 3])), [PEER]);
        assert_eq!(able(outline(2, &[1, 2, 4])), []);
        assert_eq!(able(outline(2, &[1, 3])), [], "the group would return for message 2");
        assert_eq!(able(outline(1, &[1, 2, 3])), [], "the group would return for version 2");
    }

    #[test]
    fn a_node_is_behind_only_while_a_better_one_serves() {
        for better in [outline(2, &[]), outline(1, &[1, 2])] {
            let programs = programs(outline(1, &[1]), better.clone());
            assert!(programs.is_behind(|_| true));
            assert!(!self::programs(better.clone(), outline(1, &[1])).is_behind(|_| true));
            programs.hear(PEER, AnnouncedProgram { outline: better.clone(), serves: false });
            assert!(!programs.is_behind(|_| true));
            programs.hear(PEER, AnnouncedProgram { outline: better, serves: true });
            programs.forget(PEER);
            assert!(!programs.is_behind(|_| true));
        }
        assert!(programs(Outline::default(), outline(1, &[])).is_behind(|_| true));
        assert!(!programs(outline(1, &[1]), outline(1, &[2])).is_behind(|_| true));
    }

    #[test]
    fn a_type_without_its_actor_in_an_announcement_counts_as_missing() {
        let programs = programs(outline(1, &[1]), Outline { actors: Vec::new(), ..outline(2, &[1]) });
        assert_eq!((programs.is_behind(|_| true), programs.able(ACCOUNT, Lack::Version(2))), (false, Vec::new()));
    }
}
