//! Decides when to kill a node and which one, and measures how long its groups did not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use casty::{GroupId, NodeId};
use tokio::time::Instant;

/// A kill waits until at least this many messages are unanswered.
pub const UNANSWERED_MIN: usize = 100;

/// When to kill one node, as a number of sent messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The kill happens after at least this many messages.
    pub from: usize,
    /// The kill happens after at most this many messages, even if few are unanswered. The rest of the messages are
    /// needed to measure the failover.
    pub latest: usize,
}

/// Spreads `kills` evenly over a stream of `messages`. A single kill happens in the middle.
pub fn moments(messages: usize, kills: usize) -> Vec<Moment> {
    let at = |kill: usize| messages * kill / (kills + 1);
    (1..=kills).map(|kill| Moment { from: at(kill), latest: (at(kill) + at(kill + 1)) / 2 }).collect()
}

/// Returns the running node that leads the most groups, and these groups. Returns `None` if no running node leads a
/// group.
pub fn busiest(leaders: &[(GroupId, Option<NodeId>)], running: &[NodeId]) -> Option<(NodeId, BTreeSet<GroupId>)> {
    let mut led: BTreeMap<&NodeId, BTreeSet<GroupId>> = BTreeMap::new();
    for (group, leader) in leaders {
        if let Some(leader) = leader.as_ref().filter(|leader| running.contains(leader)) {
            led.entry(leader).or_default().insert(*group);
        }
    }
    // If several nodes lead equally many groups, the first by name is chosen, so that runs are repeatable.
    let (node, groups) = led.into_iter().rev().max_by_key(|(_, groups)| groups.len())?;
    Some((node.clone(), groups))
}

/// One kill, and the measurements after it.
#[derive(Clone, Debug)]
pub struct Kill {
    /// The node that was killed.
    pub node: NodeId,
    /// The number of unanswered messages at the time of the kill.
    pub unanswered: usize,
    /// The number of groups that the node led.
    pub groups: usize,
    at: Instant,
    waiting: BTreeSet<GroupId>,
    longest: Option<Duration>,
}

impl Kill {
    /// Creates the record of a kill: `node` led `groups` and was killed at `at`, with `unanswered` messages pending.
    pub fn new(node: NodeId, groups: BTreeSet<GroupId>, unanswered: usize, at: Instant) -> Self {
        Self { node, unanswered, groups: groups.len(), at, waiting: groups, longest: None }
    }

    /// Records that a write to `group`, sent at `issued`, was answered at `answered`. Writes from before the kill are
    /// ignored, because the node may have answered them before it was killed.
    pub fn answered(&mut self, group: GroupId, issued: Instant, answered: Instant) {
        if issued >= self.at && self.waiting.remove(&group) {
            self.longest = self.longest.max(Some(answered - self.at));
        }
    }

    /// Returns the failover time: the longest time, over all groups that the node led, from the kill to the first
    /// answer to a write sent after it. Returns `None` if no such write was answered.
    pub fn failover(&self) -> Option<Duration> {
        self.longest
    }

    /// Returns the number of groups without an answered write after the kill. The failover time does not include them.
    pub fn unmeasured(&self) -> usize {
        self.waiting.len()
    }
}
