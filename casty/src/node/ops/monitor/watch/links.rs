//! Looks at the links of this node once a second, and finds those that are cut or stay full.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{LogThrottle, NodeKey, SmallMap, label};
use crate::net::LinkLoad;
use crate::node::core::Core;

/// A link counts as full if it was at most of this many looks. The usual round trip is the median of as many pings, so a
/// full link is known by the time that its round trip counts as slow.
const LOOKS: usize = 5;

/// How often the log repeats that a link is full.
const FULL_LOG_PERIOD: Duration = Duration::from_secs(60);

/// Gossip drops a node that nobody reaches well within this many times `link_timeout`.
const GOSSIP_TIMEOUTS: u32 = 6;

/// Keeps the latest looks at the link to each other node of the cluster.
pub(crate) struct LinkWatch {
    core: Arc<Core>,
    peers: Mutex<SmallMap<NodeKey, WatchedLink>>,
}

#[derive(Default)]
struct WatchedLink {
    /// The oldest comes first.
    looks: VecDeque<(Instant, LinkLoad)>,
    linked_since: Option<Instant>,
    /// Since when there has been no link, although gossip says that the node is alive.
    missed_since: Option<Instant>,
    has_logged_cut: bool,
    full_log: LogThrottle,
}

impl WatchedLink {
    /// Takes a look at the link. `load` is `None` if there is none.
    fn see(&mut self, now: Instant, load: Option<LinkLoad>, is_member: bool) {
        if load.is_none() && is_member {
            self.missed_since.get_or_insert(now);
        } else {
            self.missed_since = None;
        }

        let Some(load) = load else {
            self.looks.clear();
            self.linked_since = None;
            return;
        };
        self.linked_since.get_or_insert(now);
        self.has_logged_cut = false;

        // A new link counts its bytes from zero.
        if self.looks.back().is_some_and(|(_, last)| load.sent_bytes < last.sent_bytes) {
            self.looks.clear();
        }
        if self.looks.len() == LOOKS {
            self.looks.pop_front();
        }
        self.looks.push_back((now, load));
    }

    /// Returns how many kilobits a second the link carries, if it stays full.
    fn full_at_kilobits(&self) -> Option<u64> {
        if 2 * self.looks.iter().filter(|(_, load)| load.is_full).count() <= LOOKS {
            return None;
        }
        let (began, first) = self.looks.iter().find(|(_, load)| load.is_full)?;
        let (ended, last) = self.looks.iter().rfind(|(_, load)| load.is_full)?;
        let millis = u64::try_from(ended.duration_since(*began).as_millis()).ok()?;
        // A link that carries nothing is not narrow. It is about to break.
        (8 * (last.sent_bytes - first.sent_bytes)).checked_div(millis).filter(|kilobits| *kilobits > 0)
    }

    /// Returns `true` once for each cut, when it has lasted for this long.
    fn is_new_cut(&mut self, now: Instant, patience: Duration) -> bool {
        let is_cut = self.missed_since.is_some_and(|since| now.duration_since(since) >= patience);
        is_cut && !std::mem::replace(&mut self.has_logged_cut, true)
    }
}

impl LinkWatch {
    pub(super) fn new(core: Arc<Core>) -> Self {
        Self { core, peers: Mutex::default() }
    }

    /// Looks at each link, and logs those that have been cut or have become full.
    pub(crate) fn record(&self) {
        let Some(cluster) = self.core.links().cluster() else { return };
        let mut nodes = self.core.nodes();
        nodes.retain(|node| *node != self.core.me());
        let patience = cluster.link_timeout().saturating_mul(GOSSIP_TIMEOUTS);
        let now = Instant::now();

        let mut peers = self.peers.lock();
        peers.retain(|node, _| nodes.contains(node));
        for node in nodes {
            let link = peers.entry(node).or_default();
            link.see(now, cluster.load_of_link(node), cluster.is_member(node));

            if link.is_new_cut(now, patience) {
                tracing::warn!(
                    target: "casty::node::ops::monitor::watch::links",
                    node = %label(&self.core.shown_name(node)),
                    "this node cannot reach a node that others reach; check the network and the firewalls between the two"
                );
            }
            if let Some(kilobits) = link.full_at_kilobits()
                && link.full_log.admit_each(FULL_LOG_PERIOD, 1).is_some()
            {
                tracing::info!(
                    target: "casty::node::ops::monitor::watch::links",
                    node = %label(&self.core.shown_name(node)),
                    kilobits_a_second = %label(&kilobits),
                    "the link to a node is full, so data waits for it; if this lasts, it needs more bandwidth"
                );
            }
        }
    }

    /// Returns how long the link to a node has been open.
    pub(crate) fn linked_for(&self, node: NodeKey) -> Duration {
        self.peers.lock().get(&node).and_then(|link| link.linked_since).map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns how many kilobits a second the link to a node carries, if it stays full.
    pub(crate) fn full_at_kilobits(&self, node: NodeKey) -> Option<u64> {
        self.peers.lock().get(&node)?.full_at_kilobits()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes whether the link is full at each look, and the kilobytes that it has sent. Returns the last verdict.
    fn verdict(looks: &[(bool, u64)]) -> Option<u64> {
        let mut link = WatchedLink::default();
        let mut now = Instant::now();
        for &(is_full, kilobytes) in looks {
            now += Duration::from_secs(1);
            link.see(now, Some(LinkLoad { is_full, sent_bytes: 1_000 * kilobytes }), true);
        }
        link.full_at_kilobits()
    }

    #[test]
    fn a_link_is_full_if_data_mostly_waits_and_still_moves() {
        assert_eq!(verdict(&[(false, 0), (true, 100), (true, 200), (false, 300), (true, 400)]), Some(800));
        assert_eq!(verdict(&[(true, 100), (true, 200), (false, 300)]), None, "a burst");
        assert_eq!(verdict(&[(true, 100), (true, 100), (true, 100)]), None, "a dead peer");
        assert_eq!(verdict(&[(true, 100), (true, 200), (true, 50)]), None, "another link");
        assert_eq!(verdict(&[(true, 1), (true, 2), (true, 3), (false, 3), (false, 3), (false, 3)]), None, "over");
    }
}
