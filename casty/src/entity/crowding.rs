//! The chains of posts for which some group of the cluster has too many follow-ups. All groups refuse the work that begins such a chain.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::{GroupId, NodeKey, StableMap};
use crate::ledger::Claim;

/// The most crowded chains of which a node tells the others.
const CROWDED_MAX: usize = 1_024;

/// How long the news of another node counts. That node repeats it while it is true.
const CROWDED_FOR: Duration = Duration::from_secs(3);

/// The crowded chains by their [origins](crate::ledger::Chain::origin), as far as this node knows.
#[derive(Default)]
pub(crate) struct Crowding {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// By the group and the epoch of a runner.
    own: StableMap<(GroupId, u64), Vec<u64>>,
    /// By node, with the time at which the news expires.
    others: StableMap<NodeKey, (Vec<u64>, Instant)>,
}

impl Crowding {
    /// Sets the crowded chains of a runner of this node.
    pub(super) fn set(&self, runner: (GroupId, u64), origins: Vec<u64>) {
        let mut state = self.state.lock();
        if !origins.is_empty() {
            state.own.insert(runner, origins);
        } else if state.own.remove(&runner).is_none() {
            return;
        }
        self.changed.notify_one();
    }

    /// Returns the crowded chains of all runners of this node.
    pub(crate) fn own(&self) -> Vec<u64> {
        let mut origins = Vec::new();
        for origin in self.state.lock().own.values().flatten() {
            if origins.len() < CROWDED_MAX && !origins.contains(origin) {
                origins.push(*origin);
            }
        }
        origins
    }

    /// Waits until these may have changed.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Takes the crowded chains of another node.
    pub(crate) fn hear(&self, node: NodeKey, mut origins: Vec<u64>) {
        let now = Instant::now();
        origins.truncate(CROWDED_MAX);
        let mut state = self.state.lock();
        state.others.insert(node, (origins, now + CROWDED_FOR));
        state.others.retain(|_, (origins, until)| !origins.is_empty() && now < *until);
    }

    /// Returns whether one of these posts would begin a crowded chain.
    pub(super) fn stops(&self, posts: &[Claim]) -> bool {
        let state = self.state.lock();
        let others = state.others.values().filter(|(_, until)| Instant::now() < *until).map(|(origins, _)| origins);
        state.own.values().chain(others).flatten().any(|origin| posts.iter().any(|post| post.chain.origin == *origin))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::Chain;

    #[tokio::test(start_paused = true)]
    async fn a_chain_is_stopped_until_its_runner_frees_it_or_its_node_falls_silent() {
        let crowding = Crowding::default();
        let claim = |origin| Claim { target: 0, bytes: 0, chain: Chain { origin, fan_outs: 0 }, is_follow_up: false };
        let stopped = || [1, 2, 3].map(|origin| crowding.stops(&[claim(9), claim(origin)]));
        crowding.set((GroupId(1), 1), vec![1]);
        crowding.hear(NodeKey(7), vec![2]);
        assert_eq!((stopped(), crowding.own()), ([true, true, false], vec![1]));
        tokio::time::advance(CROWDED_FOR).await;
        assert_eq!(stopped(), [true, false, false]);
        crowding.set((GroupId(1), 1), Vec::new());
        assert_eq!(stopped(), [false; 3]);
    }
}
