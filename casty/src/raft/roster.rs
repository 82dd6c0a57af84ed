//! The members of a group, and the changes to them.

use std::collections::BTreeSet;

use crate::base::NodeKey;

/// The members of a group, according to the newest membership in the log of the queried node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The members that vote. While the voters change from one set to another, this contains both sets.
    pub voters: BTreeSet<NodeKey>,
    /// The members that replicate the log without a vote.
    pub learners: BTreeSet<NodeKey>,
    /// The group is changing from one set of voters to another. Decisions need a majority of both sets (Ongaro and
    /// Ousterhout 2014, section 6).
    pub joint: bool,
    /// Whether this membership is committed.
    pub committed: bool,
    /// On the leader: the members that lack at most the newest entries of the log. Empty on other nodes.
    pub caught_up: BTreeSet<NodeKey>,
    /// On the leader: the members that have answered within the last three heartbeats. Empty on other nodes.
    pub answering: BTreeSet<NodeKey>,
}

/// One change of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RosterChange {
    /// Adds a node as a learner.
    Learn(NodeKey),
    /// Makes these nodes the only voters. Each of them must already be a member. A node that loses its vote stays in
    /// the group as a learner.
    Vote(BTreeSet<NodeKey>),
    /// Removes a learner from the group.
    Forget(NodeKey),
}

impl Roster {
    /// Returns whether a node is a member of the group.
    pub fn has(&self, node: NodeKey) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }
}
