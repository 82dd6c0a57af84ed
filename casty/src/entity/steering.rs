//! The [controls](Controls) that this node obeys, and the builds of its peers.
//!
//! Each node announces its copy of the controls on each link, and obeys the newest copy that it knows. A leader has links to a majority of
//! its group, so it obeys a pause also while its replica of the meta group is behind.

use std::sync::Arc;

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use super::controls::{Controls, Rank, Stage};
use crate::base::{GroupId, NodeKey, SmallMap};

/// The build and the controls of a node, as the node announces them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AnnouncedBuild {
    /// Simulated nodes need no label.
    pub(crate) label: Option<Arc<str>>,
    /// Differs after each restart.
    pub(crate) process: u64,
    /// The copy in its replica of the meta group.
    pub(crate) controls: Arc<Controls>,
    /// Whether the node has restarted, and that replica has not caught up since.
    pub(crate) is_stale: bool,
}

#[derive(Default)]
pub(crate) struct Steering {
    known: RwLock<Known>,
    /// Notified when this node has something else to obey or to announce.
    news: watch::Sender<()>,
}

#[derive(Default)]
struct Known {
    me: Option<NodeKey>,
    own: AnnouncedBuild,
    peers: SmallMap<NodeKey, Peer>,
    /// The copy with the highest revision.
    newest: Arc<Controls>,
    /// Whether all copies are stale.
    is_stale: bool,
    /// Whether a request has needed the program of another node, since the ranks have last changed.
    has_passed_on: bool,
}

struct Peer {
    announced: AnnouncedBuild,
    /// Since when it has had no link. It may return with another build, but its controls still count.
    unlinked_at: Option<Instant>,
    /// When it last returned with another process.
    restarted_at: Option<Instant>,
}

impl Known {
    fn of(&self, node: NodeKey) -> Option<&AnnouncedBuild> {
        if self.me == Some(node) {
            return Some(&self.own);
        }
        self.peers.get(&node).filter(|peer| peer.unlinked_at.is_none()).map(|peer| &peer.announced)
    }

    fn copies(&self) -> impl Iterator<Item = &AnnouncedBuild> {
        self.peers.values().map(|peer| &peer.announced).chain([&self.own])
    }
}

impl Steering {
    pub(crate) fn begin(&self, me: NodeKey, own: AnnouncedBuild) {
        self.change(|known| {
            known.me = Some(me);
            known.own = own;
        });
    }

    /// Takes the controls that this node's replica of the meta group has applied.
    pub(crate) fn apply(&self, controls: Arc<Controls>) {
        self.change(|known| known.own.controls = controls);
    }

    /// Notes that this node's replica of the meta group has caught up.
    pub(crate) fn caught_up(&self) {
        self.change(|known| known.own.is_stale = false);
    }

    pub(crate) fn hear(&self, peer: NodeKey, announced: AnnouncedBuild) {
        self.change(|known| {
            let restarted_at = match known.peers.get(&peer) {
                Some(earlier) if earlier.announced.process != announced.process => Some(Instant::now()),
                earlier => earlier.and_then(|earlier| earlier.restarted_at),
            };
            known.peers.insert(peer, Peer { announced, unlinked_at: None, restarted_at });
        });
    }

    pub(crate) fn link_down(&self, peer: NodeKey) {
        if let Some(peer) = self.known.write().peers.get_mut(&peer) {
            peer.unlinked_at = Some(Instant::now());
        }
    }

    /// Forgets the peers without a link that are no longer in the cluster.
    pub(crate) fn retain(&self, is_in_cluster: impl Fn(NodeKey) -> bool) {
        self.change(|known| known.peers.retain(|node, peer| peer.unlinked_at.is_none() || is_in_cluster(*node)));
    }

    pub(crate) fn set_passed_on(&self, has_passed_on: bool) {
        self.change(|known| known.has_passed_on = has_passed_on);
    }

    fn change(&self, change: impl FnOnce(&mut Known)) {
        let visible = |known: &Known| (known.own.clone(), known.newest.clone(), known.is_stale, known.has_passed_on);
        let mut known = self.known.write();
        let before = visible(&known);
        change(&mut known);
        let newest = known.copies().map(|it| &it.controls).max_by_key(|it| it.revision).cloned().unwrap_or_default();
        if newest.trial != known.newest.trial || newest.settled != known.newest.settled {
            known.has_passed_on = false;
        }
        known.newest = newest;
        let is_stale = known.copies().all(|it| it.is_stale);
        known.is_stale = is_stale;
        if visible(&known) != before {
            self.news.send_replace(());
        }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    pub(crate) fn controls(&self) -> Arc<Controls> {
        self.known.read().newest.clone()
    }

    /// Returns the controls, unless this node has restarted and may not know of a pause yet.
    pub(crate) fn current(&self) -> Option<Arc<Controls>> {
        let known = self.known.read();
        (!known.is_stale).then(|| known.newest.clone())
    }

    pub(crate) fn own(&self) -> AnnouncedBuild {
        self.known.read().own.clone()
    }

    /// Returns the announcement of this node, or of a peer with a link.
    pub(crate) fn of(&self, node: NodeKey) -> Option<AnnouncedBuild> {
        self.known.read().of(node).cloned()
    }

    /// Returns whether the process of a peer may have ended since this time.
    pub(crate) fn may_have_lost_process(&self, since: Instant) -> bool {
        self.known.read().peers.values().any(|peer| peer.unlinked_at.max(peer.restarted_at) >= Some(since))
    }

    pub(crate) fn build_of(&self, node: NodeKey) -> Option<Arc<str>> {
        self.known.read().of(node)?.label.clone()
    }

    /// Returns the rank of a node for one group, or else its best rank.
    pub(crate) fn rank(&self, node: NodeKey, group: Option<GroupId>) -> Rank {
        let known = self.known.read();
        let controls = &known.newest;
        let Some(announced) = known.of(node) else {
            // A replica may catch up before the announcement of its node arrives.
            return if controls.settled.is_empty() { Rank::Proven } else { Rank::Unproven };
        };
        if let Some(trial) = controls.trial_at(Stage::Running)
            && trial.node == node
            && trial.process == announced.process
            && group.is_none_or(|group| trial.groups.contains(&group))
        {
            return Rank::Canary;
        }
        if announced.label.as_ref().is_none_or(|build| controls.has_proven(build)) {
            Rank::Proven
        } else {
            Rank::Unproven
        }
    }

    /// Returns whether this node leaves its groups to a peer whose program can do more. A lower rank gets them only for a request.
    pub(crate) fn yields_to(&self, peer: NodeKey) -> bool {
        let Known { me, has_passed_on, .. } = *self.known.read();
        let Some(me) = me else { return true };
        // A canary has its rank only for some groups, and never for the meta group.
        has_passed_on || self.rank(peer, Some(GroupId::META)) <= self.rank(me, None)
    }

    /// Returns whether an operator has stopped the trial of a node's build.
    pub(crate) fn is_stopped(&self, node: NodeKey) -> bool {
        let controls = self.controls();
        let stopped = controls.trial_at(Stage::Stopped);
        stopped.is_some_and(|trial| self.build_of(node).as_ref() == Some(&trial.build))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeKey = NodeKey(1);
    const PEER: NodeKey = NodeKey(2);

    #[tokio::test(start_paused = true)]
    async fn only_a_recent_restart_or_a_missing_link_may_be_a_crash() {
        let steering = Steering::default();
        let process = |process| AnnouncedBuild { process, ..AnnouncedBuild::default() };
        let began = Instant::now();
        steering.hear(PEER, process(1));
        steering.link_down(PEER);
        assert!(steering.may_have_lost_process(began));
        steering.hear(PEER, process(1));
        assert!(!steering.may_have_lost_process(began));

        steering.hear(PEER, process(2));
        steering.hear(PEER, process(2));
        assert!(steering.may_have_lost_process(began));
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        assert!(!steering.may_have_lost_process(Instant::now()));
    }

    #[test]
    fn a_restarted_node_obeys_the_newest_copy_and_waits_for_one_that_is_not_stale() {
        let steering = Steering::default();
        let stale = AnnouncedBuild { is_stale: true, ..AnnouncedBuild::default() };
        steering.begin(ME, stale.clone());
        steering.hear(PEER, stale);
        assert_eq!(steering.current(), None);
        let controls = Arc::new(Controls::sample());
        steering.hear(PEER, AnnouncedBuild { controls: controls.clone(), ..AnnouncedBuild::default() });
        steering.link_down(PEER);
        steering.apply(Arc::default());
        assert_eq!(steering.current(), Some(controls));
        // A recovery of the meta group has lost that revision, and has removed the peer.
        steering.caught_up();
        steering.retain(|node| node == ME);
        assert_eq!(steering.current(), Some(Arc::default()));
    }
}
