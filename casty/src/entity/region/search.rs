//! Chooses the next leader for a group with an entity that this node cannot run.
//!
//! The leadership may return to this node because no other one can run the entity either. It also returns if the next leader fails, or
//! loses an election. This node cannot tell these cases apart, so it makes several attempts before it refuses requests.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::NodeKey;

/// How often a node hands a group over in one search.
const HAND_OVERS_MAX: usize = 3;

/// How long after its last attempt a node may begin another search.
const SEARCH_PAUSE: Duration = Duration::from_secs(5);

/// The recent attempts of this node to find another leader for one group.
#[derive(Clone, Copy, Default)]
pub(super) struct LeaderSearch {
    attempts: usize,
    last: Option<Instant>,
}

impl LeaderSearch {
    /// Returns the node for the next attempt, or `None` if the search has failed. `others` are the reachable voters, in order.
    ///
    /// The first attempt goes to the node after this one, so the leadership passes through all nodes. Each further attempt skips one
    /// more node, which may have failed although its link is still open.
    pub(super) fn attempt(&mut self, me: NodeKey, others: &[NodeKey], now: Instant) -> Option<NodeKey> {
        if self.last.is_some_and(|last| now - last >= SEARCH_PAUSE) {
            self.attempts = 0;
        }
        if others.is_empty() || self.attempts == HAND_OVERS_MAX {
            return None;
        }
        let next = others.partition_point(|node| *node < me) + self.attempts;
        *self = Self { attempts: self.attempts + 1, last: Some(now) };
        Some(others[next % others.len()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeKey = NodeKey(2);
    const BEFORE: NodeKey = NodeKey(1);
    const AFTER: NodeKey = NodeKey(3);

    #[test]
    fn a_search_tries_the_other_nodes_in_turn_and_then_pauses() {
        let (mut search, now) = (LeaderSearch::default(), Instant::now());
        let mut attempt = |at| search.attempt(ME, &[BEFORE, AFTER], at);
        assert_eq!([now; 4].map(&mut attempt), [Some(AFTER), Some(BEFORE), Some(AFTER), None]);
        assert_eq!(attempt(now + SEARCH_PAUSE / 2), None);
        assert_eq!(attempt(now + SEARCH_PAUSE), Some(AFTER));
    }

    #[test]
    fn a_node_without_reachable_voters_keeps_its_attempts() {
        let (mut search, now) = (LeaderSearch::default(), Instant::now());
        assert_eq!([now; 4].map(|at| search.attempt(ME, &[], at)), [None; 4]);
        assert_eq!(search.attempt(ME, &[BEFORE], now), Some(BEFORE));
    }
}
