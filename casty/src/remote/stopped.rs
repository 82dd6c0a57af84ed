//! Remembers which actors of other nodes have stopped.
//!
//! A channel knows that too, but ends with its last reference. An entity that leaves memory between two sends gets a new one each time.

use std::collections::VecDeque;

use crate::base::{NodeKey, StableMap};

/// The most actors that are remembered. The oldest is forgotten first.
const STOPPED_ACTORS_MAX: usize = 16_384;

/// The nodes and the numbers of stopped actors.
#[derive(Default)]
pub(super) struct StoppedActors {
    known: StableMap<(NodeKey, u64), ()>,
    oldest_first: VecDeque<(NodeKey, u64)>,
}

impl StoppedActors {
    pub(super) fn add(&mut self, actor: (NodeKey, u64)) {
        if self.known.insert(actor, ()).is_some() {
            return;
        }

        self.oldest_first.push_back(actor);
        if self.oldest_first.len() > STOPPED_ACTORS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.known.remove(&oldest);
        }
    }

    pub(super) fn contains(&self, actor: (NodeKey, u64)) -> bool {
        self.known.contains_key(&actor)
    }
}
