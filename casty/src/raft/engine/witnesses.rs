//! Confirms a leadership by asking voters for their votes, without a turn of the library's core on either side.
//!
//! A later leader needs the votes of a majority, and a voter saves its vote before it sends it. So if a majority still votes for this
//! leader after a read has begun, no later leader has committed anything before the read. Times only decide which voters are asked.
//! The node of a caller can also check its own vote when the reply arrives, which saves the question. `docs/internals/reads.md` has
//! the argument.

use std::collections::BTreeSet;
use std::pin::pin;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::Engine;
use super::mesh::{Mesh, OpenGroup};
use super::types::position;
use super::wire::{Request, Response};
use crate::base::NodeKey;
use crate::raft::LeaderId;

/// The voters that completed a majority when all were last asked, and until when only they are asked.
#[derive(Default)]
pub(super) struct Witnesses(Mutex<Option<(Vec<NodeKey>, Instant)>>);

impl OpenGroup {
    /// Returns whether the latest vote of this node is for `leader`.
    pub(super) fn follows(&self, leader: LeaderId) -> bool {
        let (Ok(Some(vote)), Ok(bounds)) = (self.log.vote(), self.log.bounds()) else { return false };
        // A replica that has lost entries, or has those of another history, says nothing about the present one.
        let is_intact = bounds.last >= self.forgotten.end() && self.history.contradicted_in().is_none();
        is_intact && !self.core.is_closed() && vote.term == leader.term && vote.node == leader.node.0
    }
}

impl Engine {
    /// Returns whether this node has applied its whole log, and with it everything that is committed.
    ///
    /// The library publishes its commit index too late to be used instead.
    pub(super) fn has_applied_its_log(&self) -> bool {
        let own = self.mesh.upgrade().and_then(|mesh| mesh.open_group(self.group));
        let Some(Ok(bounds)) = own.map(|own| own.log.bounds()) else { return false };
        self.core.raft.metrics().borrow_watched().last_applied.as_ref().map(position) >= bounds.last
    }

    /// Returns the other voters of which each is a majority together with this node, if this node still votes for `leader`.
    pub(in crate::raft) fn sole_witnesses(&self, leader: LeaderId) -> Vec<NodeKey> {
        let sets = self.mesh.upgrade().and_then(|mesh| self.current_voters(&mesh, leader)).unwrap_or_default();
        let voters = sets.first().into_iter().flatten().copied();
        voters.filter(|voter| *voter != self.me && self.is_majority_with(&[*voter], &sets)).collect()
    }

    /// Returns `true` if a majority still follows this node. `false` leaves the question open.
    pub(super) async fn is_witnessed(&self, leader: LeaderId) -> bool {
        let Some(mesh) = self.mesh.upgrade() else { return false };
        let Some(sets) = self.current_voters(&mesh, leader) else { return false };
        let chosen = self.witnesses.0.lock().clone();
        let Some((voters, until)) = chosen.filter(|(_, until)| Instant::now() < *until) else {
            return self.ask_all_voters(&mesh, leader, &sets).await;
        };

        let mut of_chosen = pin!(self.ask_for_votes(&mesh, leader, &sets, voters));
        if let Ok(answer) = timeout_at(until, &mut of_chosen).await {
            return answer.is_some() || self.ask_all_voters(&mesh, leader, &sets).await;
        }

        // A chosen voter may be silent. But usually its answer is on the way, and arrives before those to a new question.
        tokio::select! {
            biased;
            Some(_) = of_chosen => true,
            is_confirmed = self.ask_all_voters(&mesh, leader, &sets) => is_confirmed,
        }
    }

    /// Asks all voters whether they follow `leader`, and chooses the fastest ones for the next reads.
    async fn ask_all_voters(&self, mesh: &Mesh, leader: LeaderId, sets: &[BTreeSet<NodeKey>]) -> bool {
        let all: BTreeSet<NodeKey> = sets.iter().flatten().copied().collect();
        let others: Vec<_> = all.into_iter().filter(|node| *node != self.me && mesh.is_up(*node)).collect();
        if !others.iter().all(|node| mesh.links().knows_following(*node)) {
            // The older node may be the only one that answers.
            return false;
        }

        let until = Instant::now() + self.heartbeat;
        let fastest = self.ask_for_votes(mesh, leader, sets, others).await;
        let is_confirmed = fastest.is_some();
        *self.witnesses.0.lock() = fastest.map(|voters| (voters, until));
        is_confirmed
    }

    /// Returns the sets of voters at the end of the log, if this node votes for `leader` and has applied an entry of that term.
    fn current_voters(&self, mesh: &Mesh, leader: LeaderId) -> Option<Vec<BTreeSet<NodeKey>>> {
        let own = mesh.open_group(self.group).filter(|own| own.follows(leader) && !self.is_closed())?;
        let last = own.log.bounds().ok()?.last?;
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_established = metrics.last_applied.as_ref().is_some_and(|applied| position(applied).term == leader.term);
        // The library publishes its state a moment after it has appended an entry, and that entry may change the voters.
        let is_current = metrics.last_log_index >= Some(last.index);
        if leader.node != self.me || !metrics.state.is_leader() || !is_established || !is_current {
            return None;
        }

        let keys = |set: &BTreeSet<u64>| set.iter().copied().map(NodeKey).collect();
        Some(metrics.membership_config.get_joint_config().iter().map(keys).collect())
    }

    /// Asks voters whether they follow `leader`. Returns the first ones that are a majority of each set together with this node.
    async fn ask_for_votes(
        &self,
        mesh: &Mesh,
        leader: LeaderId,
        sets: &[BTreeSet<NodeKey>],
        voters: Vec<NodeKey>,
    ) -> Option<Vec<NodeKey>> {
        let ask = async |voter| {
            let request = Request::Follows { term: leader.term };
            let response = mesh.ask(voter, self.group, request, mesh.settings.election_max).await;
            matches!(response, Ok(Response::Done)).then_some(voter)
        };
        let mut answers: FuturesUnordered<_> = voters.into_iter().map(ask).collect();
        let mut following = Vec::new();
        while !self.is_majority_with(&following, sets) {
            following.extend(answers.next().await?);
        }
        Some(following)
    }

    /// Returns whether this node and `others` are a majority of each set.
    fn is_majority_with(&self, others: &[NodeKey], sets: &[BTreeSet<NodeKey>]) -> bool {
        let counts = |voter: &&NodeKey| **voter == self.me || others.contains(*voter);
        sets.iter().all(|set| set.iter().filter(counts).count() * 2 > set.len())
    }
}
