//! Finds out whether slow links are the reason why a leader is not confirmed.

use std::time::Duration;

use tokio::time::timeout;

use super::Engine;
use super::wire::Request;
use crate::base::{NodeKey, join_all};

impl Engine {
    /// Returns whether this leader's round trips to a majority exceed `limit`, while enough other voters are connected to elect
    /// a successor.
    ///
    /// Voters answer the probe without their disks. Slow disks delay heartbeats too, but an election would not help.
    pub(in crate::raft) async fn is_too_far(&self, limit: Duration) -> bool {
        let Some(mesh) = self.mesh.upgrade() else { return false };
        let sets = self.voter_sets();
        let is_majority = |counts: &dyn Fn(NodeKey) -> bool| {
            sets.iter().all(|set| set.iter().filter(|voter| counts(**voter)).count() * 2 > set.len())
        };
        let is_linked = |voter| voter != self.me && mesh.is_up(voter);
        if !is_majority(&is_linked) {
            return false;
        }

        let probe = async |voter| {
            let answer = mesh.ask(voter, self.group, Request::LogEnd, mesh.settings.election_max);
            // A refusal in time shows a fast link as well.
            timeout(limit, answer).await.is_err().then_some(voter)
        };
        let mut voters = self.roster().voters;
        voters.retain(|voter| is_linked(*voter) && mesh.links().knows_log_ends(*voter));
        let late = join_all(voters.into_iter().map(probe)).await;

        let is_near = |voter| voter == self.me || is_linked(voter) && !late.contains(&Some(voter));
        is_majority(&is_linked) && !is_majority(&is_near)
    }
}
