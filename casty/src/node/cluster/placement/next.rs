//! Chooses the next step from the current membership of a group to the planned one.

use std::collections::BTreeSet;

use crate::base::{CollectTree, NodeKey};
use crate::entity::controls::Rank;
use crate::raft::{Roster, RosterChange};

/// The planned membership of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    /// The nodes that should vote. The first node should lead.
    pub(super) voters: Vec<NodeKey>,
    /// The nodes that should follow the log without a vote.
    pub(super) learners: BTreeSet<NodeKey>,
    /// Whether the meta group knows that the group has reached this membership.
    pub(super) settled: bool,
    /// The first bucket of the child that the group should split off.
    pub(super) split: Option<u8>,
    /// Whether the last child has no placement yet. It needs the voters of the group until it has a majority.
    pub(super) has_unplaced_child: bool,
}

/// The next step of a group's leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Change the membership.
    Change(RosterChange),
    /// Ask the meta group to plan these voters instead, because a new node has failed before it had caught up.
    Plan(Vec<NodeKey>),
    /// Transfer the leadership to this voter.
    HandOver(NodeKey),
    /// Report to the meta group that the group has reached its planned membership.
    Settle,
    /// Give the buckets from this one on to a new group.
    Split(u8),
}

/// The other nodes, as the leader of a group sees them.
pub(super) struct View<'a> {
    pub(super) me: NodeKey,
    /// Returns whether a node is reachable now.
    pub(super) reaches: &'a dyn Fn(NodeKey) -> bool,
    /// Returns whether a node has been unreachable for a while.
    pub(super) is_silent: &'a dyn Fn(NodeKey) -> bool,
    /// Returns whether a node could lead: its program has all entity types, its disk has room, and its links are fast and steady.
    pub(super) may_lead: &'a dyn Fn(NodeKey) -> bool,
    pub(super) rank: &'a dyn Fn(NodeKey) -> Rank,
}

/// Returns the next step for the leader of a group with this roster. `None` if there is nothing to do now.
///
/// A new node first follows the log without a vote. When all new nodes have caught up, they get their votes in one change, in
/// which the former voters lose theirs. So the group always has a majority with every entry, and is never larger than
/// necessary. The change starts only if a majority of the new voters answers, because it cannot be undone and would otherwise
/// hang.
///
/// If a new node fails before it has caught up, the group continues without it. Otherwise it would wait until the cluster removes
/// the node, and a node that leaves the group would wait too.
///
/// A group splits only when there is nothing else to do, and all its voters answer.
pub(super) fn next(view: &View<'_>, roster: &Roster, wanted: &Wanted) -> Option<Step> {
    let step = towards_placement(view, roster, wanted);
    if wanted.has_unplaced_child {
        return step.filter(|step| !matches!(step, Step::Change(_)));
    }
    let is_calm = wanted.settled && roster.committed && roster.learners.is_empty();
    let split = wanted.split.filter(|_| is_calm && awaited_voters(view.me, roster).is_empty());
    step.or(split.map(Step::Split))
}

/// Returns the voters for which a split has to wait, because they do not answer or are behind.
pub(super) fn awaited_voters(me: NodeKey, roster: &Roster) -> Vec<NodeKey> {
    let is_there = |node: &NodeKey| *node == me || roster.answering.contains(node) && roster.caught_up.contains(node);
    roster.voters.iter().copied().filter(|node| !is_there(node)).collect()
}

fn towards_placement(view: &View<'_>, roster: &Roster, wanted: &Wanted) -> Option<Step> {
    let me = view.me;
    if !roster.committed {
        return None;
    }
    let follows = |node: &NodeKey| roster.voters.contains(node) || roster.caught_up.contains(node);
    let stays = |node: &NodeKey| follows(node) || !(view.is_silent)(*node);
    if !wanted.voters.iter().all(stays) {
        return Some(Step::Plan(without_failed(me, roster, wanted.voters.iter().copied().filter(stays).collect())));
    }
    let voters: BTreeSet<NodeKey> = wanted.voters.iter().copied().collect_tree();
    if let Some(new) = voters.union(&wanted.learners).find(|node| !roster.has(**node)) {
        return Some(Step::Change(RosterChange::Learn(*new)));
    }
    let target = if voters.contains(&me) { voters.clone() } else { with_leaving_leader(me, roster, &wanted.voters) };
    if roster.joint || (roster.voters != target && roster.voters != voters) {
        let answers = |node: &&NodeKey| **node == me || roster.answering.contains(*node);
        let reached = target.iter().filter(answers).count();
        let safe = reached * 2 > target.len() && target.iter().all(follows);
        return safe.then_some(Step::Change(RosterChange::Vote(target)));
    }
    let is_up_to_date = |node: &NodeKey| roster.caught_up.contains(node) && (view.reaches)(*node);
    let able = |node: &NodeKey| *node != me && is_up_to_date(node) && (view.may_lead)(*node);
    let rank = |node: &NodeKey| (view.rank)(*node);
    if !voters.contains(&me) {
        // If no voter is fit to lead, any voter is better than a group without a leader.
        let successors = wanted.voters.iter().copied().filter(|node| roster.voters.contains(node));
        let any = successors.clone().find(is_up_to_date);
        return successors.filter(able).min_by_key(rank).or(any).map(Step::HandOver);
    }
    if let Some(former) = roster.learners.iter().find(|node| !voters.contains(node) && !wanted.learners.contains(node))
    {
        return Some(Step::Change(RosterChange::Forget(*former)));
    }
    if !wanted.settled {
        return Some(Step::Settle);
    }
    // The best rank should lead, and among equal ones the first voter. If this node cannot serve, any voter that can serve may lead.
    let preference = |node: &NodeKey| (rank(node), wanted.voters.first() != Some(node));
    let best = wanted.voters.iter().copied().filter(able).min_by_key(preference)?;
    (preference(&best) < preference(&me) || !(view.may_lead)(me)).then_some(Step::HandOver(best))
}

/// Returns the planned voters of a group when new nodes have failed. `left` are the others.
///
/// If `left` is empty, the leader keeps the group until there is another node. If the number of votes became even, one more node has to
/// wait, because it would not let the group tolerate more failures.
fn without_failed(me: NodeKey, roster: &Roster, mut left: Vec<NodeKey>) -> Vec<NodeKey> {
    if left.is_empty() {
        return vec![me];
    }
    if left.len() > 2 && left.len().is_multiple_of(2) {
        let has_no_vote = |node: &NodeKey| !roster.voters.contains(node);
        let waits = left.iter().rposition(has_no_vote).or(left.iter().rposition(|node| *node != me));
        waits.map(|at| left.remove(at));
    }
    left
}

/// Returns the voters while a leader that should lose its vote still leads. It keeps its vote until it has transferred the
/// leadership.
///
/// The leader takes the place of another voter if their number is odd, because an even number of voters tolerates no more failures
/// than one voter less. The first voter keeps its place: it should lead next.
fn with_leaving_leader(me: NodeKey, roster: &Roster, wanted: &[NodeKey]) -> BTreeSet<NodeKey> {
    let mut voters: BTreeSet<NodeKey> = wanted.iter().copied().collect_tree();
    if wanted.len() > 2 && wanted.len() % 2 == 1 {
        let others = || wanted.iter().skip(1).rev();
        let waits = others().find(|node| !roster.voters.contains(node)).or(others().next());
        waits.map(|node| voters.remove(node));
    }
    voters.insert(me);
    voters
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(keys: &[u64]) -> BTreeSet<NodeKey> {
        keys.iter().map(|key| NodeKey(*key)).collect()
    }

    fn wanted(voters: &[u64], learners: &[u64]) -> Wanted {
        Wanted {
            voters: voters.iter().map(|key| NodeKey(*key)).collect(),
            learners: keys(learners),
            settled: false,
            split: None,
            has_unplaced_child: false,
        }
    }

    /// Returns the next step at a leader that reaches all nodes.
    fn at(me: u64, roster: &Roster, wanted: &Wanted) -> Option<Step> {
        next(
            &View {
                me: NodeKey(me),
                reaches: &|_| true,
                is_silent: &|_| false,
                rank: &|_| Rank::Proven,
                may_lead: &|_| true,
            },
            roster,
            wanted,
        )
    }

    #[test]
    fn a_leader_that_cannot_serve_transfers_only_to_a_node_that_can() {
        let (voters, others) = ([1, 2, 3], |fit: &'static [u64]| move |node: NodeKey| fit.contains(&node.0));
        let wanted = Wanted { settled: true, ..wanted(&voters, &[]) };
        let roster = Group::new(&voters).roster;
        let step = |me, fit: &'static [u64]| {
            next(
                &View {
                    me: NodeKey(me),
                    reaches: &|_| true,
                    is_silent: &|_| false,
                    rank: &|_| Rank::Proven,
                    may_lead: &others(fit),
                },
                &roster,
                &wanted,
            )
        };
        assert_eq!(step(1, &[1, 2, 3]), None);
        assert_eq!(step(1, &[3]), Some(Step::HandOver(NodeKey(3))));
        assert_eq!(step(1, &[]), None, "the other nodes cannot serve either");
        assert_eq!(step(3, &[3]), None, "the first node cannot serve");
        assert_eq!(step(3, &[1, 3]), Some(Step::HandOver(NodeKey(1))));
    }

    /// A group that carries out each step at once. Each new node catches up immediately.
    struct Group {
        leader: NodeKey,
        roster: Roster,
        settled: bool,
    }

    impl Group {
        fn new(voters: &[u64]) -> Self {
            let (caught_up, answering) = (keys(voters), keys(voters));
            let roster = Roster { voters: keys(voters), caught_up, answering, committed: true, ..Roster::default() };
            Self { leader: NodeKey(voters[0]), roster, settled: false }
        }

        /// Runs until there is no next step, and returns the steps.
        fn run(&mut self, wanted: &Wanted) -> Vec<Step> {
            let mut steps = Vec::new();
            loop {
                let wanted = Wanted { settled: self.settled, ..wanted.clone() };
                let Some(step) = at(self.leader.0, &self.roster, &wanted) else { return steps };
                match &step {
                    Step::Settle => self.settled = true,
                    Step::Plan(_) | Step::Split(_) => unreachable!("no node is silent, and no split is wanted"),
                    Step::HandOver(to) => {
                        assert!(self.roster.voters.contains(to), "only a voter can lead");
                        self.leader = *to;
                    }
                    Step::Change(RosterChange::Learn(node)) => {
                        self.roster.learners.insert(*node);
                        self.roster.caught_up.insert(*node);
                        self.roster.answering.insert(*node);
                    }
                    Step::Change(RosterChange::Forget(node)) => assert!(self.roster.learners.remove(node)),
                    Step::Change(RosterChange::Vote(voters)) => {
                        let all: BTreeSet<_> = self.roster.voters.union(&self.roster.learners).copied().collect();
                        assert!(voters.is_subset(&all) && voters.contains(&self.leader));
                        let (before, after) = (self.roster.voters.len(), voters.len());
                        assert!(after < 3 || after % 2 == 1 || before % 2 == 0, "{before} voters become {after}");
                        self.roster.learners = all.difference(voters).copied().collect();
                        self.roster.voters = voters.clone();
                    }
                }
                steps.push(step);
                assert!(steps.len() < 50, "the steps do not end: {steps:?}");
            }
        }
    }

    #[test]
    fn a_replica_is_replaced_and_the_change_is_reported_at_the_end() {
        let mut group = Group::new(&[1, 2, 3]);
        let steps = group.run(&wanted(&[1, 2, 4], &[]));
        let change = Step::Change;
        assert_eq!(
            steps,
            [
                change(RosterChange::Learn(NodeKey(4))),
                change(RosterChange::Vote(keys(&[1, 2, 4]))),
                change(RosterChange::Forget(NodeKey(3))),
                Step::Settle
            ]
        );
        assert_eq!(group.roster.voters, keys(&[1, 2, 4]));
        assert!(group.roster.learners.is_empty());
    }

    #[test]
    fn a_departing_leader_transfers_the_leadership_before_it_loses_its_vote() {
        let mut group = Group::new(&[1, 2, 3]);
        let steps = group.run(&wanted(&[2, 3, 4], &[]));
        let handed = steps.iter().position(|step| matches!(step, Step::HandOver(_))).unwrap();
        let without = Step::Change(RosterChange::Vote(keys(&[2, 3, 4])));
        assert!(steps.iter().position(|step| *step == without).unwrap() > handed, "{steps:?}");
        assert_eq!((group.leader, group.roster.has(NodeKey(1))), (NodeKey(2), false));
    }

    #[test]
    fn the_number_of_voters_stays_odd_while_a_leader_departs() {
        for planned in [[2, 3, 4], [4, 2, 3], [4, 5, 6], [3, 5, 2]] {
            let mut group = Group::new(&[1, 2, 3]);
            // The group checks each step.
            let steps = group.run(&wanted(&planned, &[]));
            assert_eq!((group.roster.voters.clone(), group.leader), (keys(&planned), NodeKey(planned[0])), "{steps:?}");
            let transfers = steps.iter().filter(|step| matches!(step, Step::HandOver(_))).count();
            assert_eq!(transfers, 1, "{steps:?}");
        }
    }

    #[test]
    fn the_first_replica_leads_unless_it_cannot_serve() {
        let mut group = Group::new(&[1, 2, 3]);
        group.run(&wanted(&[3, 1, 2], &[]));
        assert_eq!(group.leader, NodeKey(3));
        let settled = Wanted { settled: true, ..wanted(&[2, 1, 3], &[]) };
        let view = View {
            me: NodeKey(3),
            reaches: &|_| true,
            is_silent: &|_| false,
            rank: &|_| Rank::Proven,
            may_lead: &|node| node != NodeKey(2),
        };
        assert_eq!(next(&view, &group.roster, &settled), None);
    }

    #[test]
    fn a_group_splits_with_all_its_voters_and_keeps_them_until_its_child_is_placed() {
        let mut roster = Group::new(&[1, 2, 3]).roster;
        let split = Wanted { settled: true, split: Some(64), ..wanted(&[1, 2, 3], &[]) };
        assert_eq!(at(1, &roster, &split), Some(Step::Split(64)));
        assert_eq!(at(1, &roster, &Wanted { has_unplaced_child: true, ..split.clone() }), None);
        assert_eq!(at(1, &roster, &Wanted { has_unplaced_child: true, ..wanted(&[1, 2, 4], &[]) }), None);
        roster.answering.remove(&NodeKey(3));
        assert_eq!(at(1, &roster, &split), None);
    }

    #[test]
    fn every_node_follows_the_meta_group() {
        let mut group = Group::new(&[1, 2, 3]);
        group.run(&wanted(&[1, 2, 3], &[4, 5, 6]));
        assert_eq!(group.roster.learners, keys(&[4, 5, 6]));
        group.settled = false;
        group.run(&wanted(&[1, 2, 3, 4, 5], &[6]));
        assert_eq!((group.roster.voters.len(), group.roster.learners.clone()), (5, keys(&[6])));
        group.settled = false;
        group.run(&wanted(&[1, 2, 3], &[5, 6]));
        assert_eq!((group.roster.voters.len(), group.roster.learners), (3, keys(&[5, 6])));
    }

    #[test]
    fn a_node_gets_its_vote_after_it_has_caught_up_and_after_the_last_step_is_committed() {
        let mut group = Group::new(&[1, 2, 3]);
        group.roster.learners.insert(NodeKey(4));
        assert_eq!(at(1, &group.roster, &wanted(&[1, 2, 4], &[])), None);
        group.roster.caught_up.insert(NodeKey(4));
        group.roster.committed = false;
        assert_eq!(at(1, &group.roster, &wanted(&[1, 2, 4], &[])), None);
    }

    #[test]
    fn a_group_continues_without_a_new_node_that_fails_before_it_has_caught_up() {
        let mut roster = Group::new(&[1, 2, 3]).roster;
        let step = |roster: &Roster, voters: &[u64]| {
            let is_silent = |node: NodeKey| node.0 > 2;
            let view = View {
                me: NodeKey(1),
                reaches: &|_| true,
                is_silent: &is_silent,
                rank: &|_| Rank::Proven,
                may_lead: &|_| true,
            };
            next(&view, roster, &wanted(voters, &[]))
        };
        assert_eq!(step(&roster, &[1, 2, 4]), Some(Step::Plan(vec![NodeKey(1), NodeKey(2)])));
        assert_eq!(step(&roster, &[4]), Some(Step::Plan(vec![NodeKey(1)])));
        let is_left = |left: &[u64]| Some(Step::Plan(left.iter().map(|key| NodeKey(*key)).collect()));
        roster.caught_up.extend(keys(&[5, 6]));
        assert_eq!(step(&roster, &[1, 2, 3, 5, 4]), is_left(&[1, 2, 3]), "four votes are no better than three");
        assert_eq!(step(&roster, &[5, 1, 2, 3, 4]), is_left(&[1, 2, 3]));
        assert_eq!(step(&roster, &[1, 2, 3, 5, 6, 4]), is_left(&[1, 2, 3, 5, 6]));
        assert_eq!(step(&roster, &[1, 2, 3]), Some(Step::Settle), "a silent voter stays");
        roster.learners.insert(NodeKey(4));
        roster.caught_up.insert(NodeKey(4));
        assert_eq!(step(&roster, &[1, 2, 4]), Some(Step::Change(RosterChange::Vote(keys(&[1, 2, 4])))));
    }

    #[test]
    fn a_group_completes_an_interrupted_change_of_voters() {
        let mut group = Group::new(&[1, 2, 3]);
        group.roster.voters.insert(NodeKey(4));
        group.roster.joint = true;
        let step = at(1, &group.roster, &wanted(&[1, 2, 4], &[]));
        assert_eq!(step, Some(Step::Change(RosterChange::Vote(keys(&[1, 2, 4])))));
    }

    #[test]
    fn a_change_does_not_start_without_a_majority_of_the_new_voters() {
        let mut group = Group::new(&[1, 2, 3]);
        group.roster.answering.remove(&NodeKey(3));
        assert_eq!(at(1, &group.roster, &wanted(&[1, 3], &[])), None, "a majority of two is both");
        assert!(at(1, &group.roster, &wanted(&[1, 2], &[])).is_some());
    }

    #[test]
    fn a_departing_leader_transfers_even_to_a_node_that_cannot_serve() {
        let group = Group::new(&[1, 2, 3]);
        let view = View {
            me: NodeKey(1),
            reaches: &|_| true,
            is_silent: &|_| false,
            rank: &|_| Rank::Proven,
            may_lead: &|_| false,
        };
        let mut roster = group.roster.clone();
        roster.voters = keys(&[1, 2, 3]);
        assert_eq!(next(&view, &roster, &wanted(&[2, 3], &[])), Some(Step::HandOver(NodeKey(2))));
        assert_eq!(next(&view, &roster, &Wanted { settled: true, ..wanted(&[2, 1, 3], &[]) }), None);
    }
}
