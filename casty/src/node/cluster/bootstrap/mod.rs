//! Founds a cluster exactly once, with exactly the nodes that all of them have agreed on.
//!
//! This module is a pure core, without network and clock. A node promises itself to one charter with `expected_size` founders.
//! A node that has the promises of all founders founds the cluster. Several nodes may do so, because they all found it with the
//! same charter.
//!
//! A node withdraws its promise if a founder has a newer incarnation, or if the reachable nodes have called for another charter
//! for some seconds. It then refuses the old charter forever, and notifies the other founders. If the same founders meet again,
//! they use a charter with a higher attempt number. A node that learns of a founded cluster never founds another one.
//!
//! A founder may be delayed after it has received all promises, and found the cluster after the others have withdrawn. If a
//! majority of the founders has founded it, the others join it later. Otherwise nothing can be committed in it, and the founder
//! abandons the cluster. It does so when every other founder has refused the cluster or has restarted since, and its own groups
//! are empty. It notifies all nodes. Each node of the abandoned cluster then stops its part in it, and can join another cluster
//! after a restart, with a new incarnation.

mod latest;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use self::latest::Latest;
use crate::base::{CollectTree, NodeId, NodeKey, SharedSort, StableMap, stable_hash};
use crate::codec::own::encode;
use crate::net::KNOWN_NODES_MAX;

#[cfg(test)]
mod tests;

/// A node that founds the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Founder {
    pub(crate) id: NodeId,
    pub(crate) incarnation: u64,
}

impl Founder {
    /// Returns the key of this incarnation of the node.
    pub(crate) fn key(&self) -> NodeKey {
        NodeKey::new(&self.id, self.incarnation)
    }
}

/// The agreement of the founders. A charter never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Charter {
    /// The founders, sorted by id.
    pub(crate) founders: Vec<Founder>,
    /// The number of data groups at the founding.
    pub(crate) groups: u16,
    /// How many nodes store each data group.
    pub(crate) replicas: u8,
    /// How many times the same founders have withdrawn from a charter before.
    pub(crate) attempt: u32,
}

impl Charter {
    /// Creates the charter of these founders for their first attempt.
    pub(crate) fn new(mut founders: Vec<Founder>, terms: Terms) -> Self {
        founders.shared_sort();
        let groups = u16::try_from(founders.len() * terms.groups).unwrap_or(u16::MAX);
        Self { founders, groups, replicas: terms.replicas, attempt: 0 }
    }

    /// Returns the identity of the cluster that this charter founds.
    pub(crate) fn cluster_id(&self) -> u64 {
        encode(self).map_or(0, |bytes| stable_hash(&bytes))
    }

    /// Returns an identity that the cluster shares only with its restored copies. The incarnation of each founder is the
    /// microsecond of its start. Idempotency keys depend on this hash, so it must never change.
    pub(crate) fn founding_id(&self) -> u64 {
        encode(&self.founders).map_or(0, |bytes| stable_hash(&bytes))
    }

    /// Returns whether a node is among the founders.
    pub(crate) fn has(&self, key: NodeKey) -> bool {
        self.founders.iter().any(|founder| founder.key() == key)
    }

    /// Returns the keys of the founders, in their order.
    pub(crate) fn keys(&self) -> Vec<NodeKey> {
        self.founders.iter().map(Founder::key).collect()
    }
}

/// The terms of a founding. They must be the same on each founder.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    /// The number of founders, or 0 for a node that only joins a cluster.
    pub(crate) size: usize,
    /// The number of data groups for each founder, unless all of them [want](Bootstrap::with_groups) another number.
    pub(crate) groups: usize,
    /// How many nodes store each data group.
    pub(crate) replicas: u8,
}

/// Where a node stands in the bootstrap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The node looks for the other founders.
    Searching,
    /// The node has promised itself to a charter, and waits for the promises of the other founders.
    Promised(Charter),
    /// The node is a founder of this cluster. This never changes.
    Founded(Charter),
    /// The node has joined a cluster that was founded without it.
    Joined(Charter),
}

/// The next step of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send the promise to the founders.
    Promise(Charter),
    /// Start the groups as a founder. Every founder has promised: this node has all promises, or has heard from a node that had
    /// them.
    Found(Charter),
    /// Notify the founders that this node has withdrawn its promise.
    Withdraw(Charter),
    /// Join a cluster that was founded without this node.
    Join(Charter),
    /// Notify all nodes that this cluster is abandoned, and end this incarnation of the node.
    Abandon(Charter),
}

/// How many checks in a row must call for another charter before a node withdraws its promise. This takes some seconds, so a
/// founder that is only slow is not lost.
const CHECKS_BEFORE_WITHDRAWAL: u32 = 50;

/// How many promises a node keeps: as many as gossip remembers names, so there is room for every reachable node. A node that
/// restarts often makes a promise with each incarnation.
const PROMISES_MAX: usize = KNOWN_NODES_MAX;

/// The bootstrap, as one node sees it.
pub(crate) struct Bootstrap {
    me: NodeKey,
    terms: Terms,
    /// The number of data groups in the next charter, if it is not that of the terms.
    groups: Option<u16>,
    /// The attempt number of this node's next charter. It rises when the node has refused a charter with the same founders.
    attempt: u32,
    may_found: bool,
    /// Whether an earlier process of this incarnation has made promises.
    is_resumed: bool,
    state: State,
    refused: Latest<u64>,
    /// The cluster to which each incarnation of a node has last promised itself.
    promises: StableMap<NodeKey, u64>,
    /// The founders that refuse this node's cluster.
    refused_by: BTreeSet<NodeKey>,
    /// The founders of a refused charter that have founded its cluster.
    founded_by: Latest<(u64, NodeKey)>,
    /// Abandoned clusters.
    abandoned: Latest<u64>,
    /// The founders at the last check. A node makes a promise only if two checks in a row found the same nodes.
    last_view: Vec<Founder>,
    /// How many checks in a row have called for another charter than the promised one.
    mismatches: u32,
}

impl Bootstrap {
    /// Creates the state at the start of a node. An observer never founds a cluster.
    pub(crate) fn new(me: NodeKey, terms: Terms, may_found: bool) -> Self {
        Self {
            me,
            terms,
            groups: None,
            attempt: 0,
            may_found,
            is_resumed: false,
            state: State::Searching,
            refused: Latest::default(),
            promises: StableMap::default(),
            refused_by: BTreeSet::new(),
            founded_by: Latest::default(),
            abandoned: Latest::default(),
            last_view: Vec::new(),
            mismatches: 0,
        }
    }

    /// Sets how many data groups this node wants. The highest number among the founders wins. But the number of the terms wins over all
    /// others, because a founder of casty 0.1.0 knows no other.
    pub(crate) fn with_groups(self, groups: Option<u16>) -> Self {
        Self { groups, ..self }
    }

    /// Returns the terms on which this node founds a cluster.
    pub(crate) fn terms(&self) -> Terms {
        self.terms
    }

    /// Restores the cluster of the node's earlier run.
    pub(crate) fn restore(&mut self, charter: Charter) {
        let founder = charter.has(self.me);
        self.state = if founder { State::Founded(charter) } else { State::Joined(charter) };
    }

    /// Notes that an earlier process has founded a cluster, but ended before its first vote. This process founds that cluster again
    /// if another node has it, and otherwise a new one.
    pub(crate) fn resume(&mut self) {
        self.is_resumed = true;
    }

    /// Returns the charter of the existing cluster, if this node knows one.
    pub(crate) fn charter(&self) -> Option<&Charter> {
        match &self.state {
            State::Founded(charter) | State::Joined(charter) => Some(charter),
            State::Searching | State::Promised(_) => None,
        }
    }

    /// Takes the reachable nodes that could found a cluster, including this node. Called at regular intervals.
    pub(crate) fn check(&mut self, mut reachable: Vec<Founder>) -> Option<Step> {
        reachable.shared_sort();
        let unchanged = reachable == self.last_view;
        self.last_view = reachable;
        match self.state.clone() {
            State::Promised(charter) if self.is_hopeless(&charter) => self.withdraw(),
            State::Promised(charter) => Some(Step::Promise(charter)),
            State::Searching if unchanged => self.promise(),
            _ => None,
        }
    }

    /// Returns the charter that the reachable nodes call for. Its founders are the first `size` nodes by id.
    fn next_charter(&self) -> Option<Charter> {
        let founders = self.last_view.get(..self.terms.size)?;
        let charter = Charter::new(founders.to_vec(), self.terms);
        let charter = Charter { attempt: self.attempt, groups: self.groups.unwrap_or(charter.groups), ..charter };
        (self.may_found && charter.has(self.me)).then_some(charter)
    }

    fn promise(&mut self) -> Option<Step> {
        let mut charter = self.next_charter()?;
        while self.refuses(&charter) {
            self.attempt = self.attempt.checked_add(1)?;
            charter.attempt = self.attempt;
        }
        self.state = State::Promised(charter.clone());
        self.mismatches = 0;
        self.promises.insert(self.me, charter.cluster_id());
        self.found_if_all_promised().or(Some(Step::Promise(charter)))
    }

    /// Returns whether the promise cannot succeed any more: a founder has a newer incarnation or calls for a later attempt or other groups, or
    /// the reachable nodes have called for another charter for too long.
    fn is_hopeless(&mut self, charter: &Charter) -> bool {
        let restarted =
            |founder: &Founder| self.last_view.iter().any(|now| now.id == founder.id && now.key() != founder.key());
        let has_other_groups = self.next_charter().is_some_and(|next| next.groups != charter.groups);
        if charter.attempt < self.attempt || has_other_groups || charter.founders.iter().any(restarted) {
            return true;
        }
        let fits = self.next_charter().as_ref() == Some(charter);
        self.mismatches = if fits { 0 } else { self.mismatches + 1 };
        self.mismatches >= CHECKS_BEFORE_WITHDRAWAL
    }

    fn withdraw(&mut self) -> Option<Step> {
        let State::Promised(charter) = std::mem::replace(&mut self.state, State::Searching) else { return None };
        self.refused.insert(charter.cluster_id());
        self.promises.remove(&self.me);
        Some(Step::Withdraw(charter))
    }

    /// Records that another node has withdrawn its promise, or refuses the charter.
    pub(crate) fn withdrawn(&mut self, from: NodeKey, cluster_id: u64) {
        if self.promises.get(&from) == Some(&cluster_id) {
            self.promises.remove(&from);
        }
        if let State::Founded(charter) = &self.state
            && charter.has(from)
            && charter.cluster_id() == cluster_id
        {
            self.refused_by.insert(from);
        }
    }

    /// Checks whether this node's cluster can still commit anything. Called at regular intervals with the reachable nodes.
    /// `untouched` is true if no group of this node has an entry from a leader.
    ///
    /// The cluster is hopeless if every other founder has refused it or has restarted. A founder that refuses the cluster never
    /// took part in it. A founder that has restarted may have taken part, and has lost its log. If fewer than half of a group's
    /// replicas have restarted, every majority needs this node, so this node would have an entry of everything committed.
    pub(crate) fn check_viability(&mut self, reachable: &[Founder], untouched: bool) -> Option<Step> {
        let State::Founded(charter) = &self.state else { return None };
        let restarted =
            |founder: &Founder| reachable.iter().any(|now| now.id == founder.id && now.key() != founder.key());
        let others = || charter.founders.iter().filter(|founder| founder.key() != self.me);
        let refuses = |founder: &Founder| self.refused_by.contains(&founder.key());
        let gone = others().filter(|founder| !refuses(founder) && restarted(founder)).count();
        let hopeless = others().count() > 0 && others().all(|founder| refuses(founder) || restarted(founder));
        let replicas = usize::from(charter.replicas).min(charter.founders.len());
        let charter = (hopeless && untouched && gone * 2 < replicas).then(|| charter.clone())?;
        self.abandoned.insert(charter.cluster_id());
        Some(Step::Abandon(charter))
    }

    /// Records that a cluster is abandoned.
    pub(crate) fn abandoned(&mut self, cluster_id: u64) -> Option<Step> {
        self.abandoned.insert(cluster_id);
        self.refused.insert(cluster_id);
        let charter = self.charter().filter(|charter| charter.cluster_id() == cluster_id).cloned();
        charter.map(Step::Abandon)
    }

    /// Returns whether a cluster is known to be abandoned.
    pub(crate) fn is_abandoned(&self, charter: &Charter) -> bool {
        self.abandoned.contains(&charter.cluster_id())
    }

    /// Returns whether this node refuses a charter.
    pub(crate) fn refuses(&self, charter: &Charter) -> bool {
        self.refused.contains(&charter.cluster_id())
    }

    /// Records that another node has promised itself to `charter`.
    pub(crate) fn promised(&mut self, from: NodeKey, charter: &Charter) -> Option<Step> {
        self.make_room_for(from);
        self.promises.insert(from, charter.cluster_id());
        if charter.has(self.me) && charter.has(from) {
            self.attempt = self.attempt.max(charter.attempt);
            if charter.founders.len() == self.terms.size {
                let is_of_terms = usize::from(charter.groups) == self.terms.size * self.terms.groups;
                self.groups = self.groups.filter(|_| !is_of_terms).map(|own| own.max(charter.groups));
            }
        }
        self.found_if_all_promised()
    }

    /// Removes the promises of unreachable nodes if there is no room for one more. A node that is still there repeats its
    /// promise at its next check.
    fn make_room_for(&mut self, from: NodeKey) {
        if self.promises.len() < PROMISES_MAX || self.promises.contains_key(&from) {
            return;
        }
        let reachable: BTreeSet<_> = self.last_view.iter().map(Founder::key).collect_tree();
        self.promises.retain(|node, _| reachable.contains(node) || *node == self.me);
    }

    /// Handles the message of a node that belongs to a founded cluster.
    pub(crate) fn learn_charter(&mut self, from: NodeKey, charter: Charter) -> Option<Step> {
        let acceptable = !self.refuses(&charter) || self.is_founded_by_most(from, &charter);
        let acceptable = acceptable && !self.is_abandoned(&charter);
        let is_promised = matches!(&self.state, State::Promised(mine) if *mine == charter);
        let was_promised = self.is_resumed && charter.has(self.me) && !self.refuses(&charter);
        match &self.state {
            State::Founded(_) | State::Joined(_) => None,
            // The node joins a refused cluster only if a majority of the founders has founded it.
            _ if !acceptable => None,
            _ if is_promised || was_promised => {
                self.state = State::Founded(charter.clone());
                Some(Step::Found(charter))
            }
            State::Searching | State::Promised(_) => {
                self.state = State::Joined(charter.clone());
                Some(Step::Join(charter))
            }
        }
    }

    /// Handles the arrival of a Raft message of a cluster. Returns whether to accept the message, and what to do first.
    pub(crate) fn accept_raft(&mut self, cluster_id: u64) -> (bool, Option<Step>) {
        match &self.state {
            State::Founded(charter) => (charter.cluster_id() == cluster_id, None),
            State::Promised(charter) if charter.cluster_id() == cluster_id => {
                let charter = charter.clone();
                self.state = State::Founded(charter.clone());
                (true, Some(Step::Found(charter)))
            }
            _ => (false, None),
        }
    }

    /// Records that `from` has founded a refused charter. Returns whether a majority of the founders has done so.
    fn is_founded_by_most(&mut self, from: NodeKey, charter: &Charter) -> bool {
        let id = charter.cluster_id();
        if charter.has(from) {
            self.founded_by.insert((id, from));
        }
        self.founded_by.iter().filter(|(founded, _)| *founded == id).count() * 2 > charter.founders.len()
    }

    fn found_if_all_promised(&mut self) -> Option<Step> {
        let State::Promised(charter) = &self.state else { return None };
        let id = charter.cluster_id();
        if !charter.founders.iter().all(|founder| self.promises.get(&founder.key()) == Some(&id)) {
            return None;
        }
        let charter = charter.clone();
        self.state = State::Founded(charter.clone());
        Some(Step::Found(charter))
    }
}
