//! The links that are open now.

use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::watch;

use super::outbox::{Lane, Order, Outbox};
use crate::base::meters::Counter;
use crate::base::{NodeKey, SharedSort, StableMap};
use crate::net::SendFailure;
use crate::net::wire::{Features, Kind};

/// The queues of outgoing frames of all open links.
pub(crate) struct Links {
    open: RwLock<StableMap<NodeKey, Arc<Lanes>>>,
    changed: watch::Sender<()>,
}

impl Links {
    pub(crate) fn new() -> Self {
        Self { open: RwLock::default(), changed: watch::Sender::new(()) }
    }

    pub(crate) fn send(
        &self,
        to: NodeKey,
        lane: Lane,
        kind: Kind,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), SendFailure> {
        self.get(to).ok_or(SendFailure::NotConnected)?.push(lane, kind, encode)
    }

    /// Queues a frame of this kind in an envelope, for a client or from one.
    pub(crate) fn relay(&self, to: NodeKey, kind: Kind, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), SendFailure> {
        let lanes = self.get(to).ok_or(SendFailure::NotConnected)?;
        lanes.bulk.push_in(Order::of(kind), Kind::RELAY, encode).map(drop)
    }

    pub(crate) fn is_open(&self, to: NodeKey) -> bool {
        self.open.read().contains_key(&to)
    }

    /// Returns the peers with an open link. The order is the same in every run of a simulation.
    pub(crate) fn open_to(&self) -> Vec<NodeKey> {
        let mut all: Vec<_> = self.open.read().keys().copied().collect();
        all.shared_sort();
        all
    }

    /// Returns whether there is any open link.
    pub(super) fn any(&self) -> bool {
        !self.open.read().is_empty()
    }

    /// Registers an open link until the returned value is dropped. There is at most one link per peer, because only one
    /// of the two nodes dials, and because a link that replaces another one waits for its end.
    pub(super) fn open(self: &Arc<Self>, to: NodeKey, lanes: Arc<Lanes>) -> OpenLink {
        self.open.write().insert(to, lanes);
        self.changed.send_replace(());
        OpenLink { links: self.clone(), to }
    }

    /// Waits until there is a link to `to` if `open` is true, or until there is none if it is false.
    pub(super) async fn wait_for(&self, to: NodeKey, open: bool) {
        self.wait(|| self.is_open(to) == open).await;
    }

    /// Waits until the bulk lane to `to` has room, or until that link has ended.
    pub(crate) async fn room(&self, to: NodeKey) {
        if let Some(lanes) = self.get(to) {
            lanes.bulk.room().await;
        }
    }

    /// Closes the queues of all links. Each link writes its queued frames and then ends.
    pub(crate) fn seal(&self) {
        for lanes in self.open.read().values() {
            lanes.seal();
        }
    }

    /// Waits until there are no links.
    pub(crate) async fn wait_until_empty(&self) {
        self.wait(|| self.open.read().is_empty()).await;
    }

    async fn wait(&self, reached: impl Fn() -> bool) {
        let mut changed = self.changed.subscribe();
        while !reached() {
            // The sender lives as long as `self`, so this never fails.
            if changed.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the queues of the link to `to`.
    pub(crate) fn get(&self, to: NodeKey) -> Option<Arc<Lanes>> {
        self.open.read().get(&to).cloned()
    }
}

/// The queues of outgoing frames of one link, one for each lane.
pub(crate) struct Lanes {
    control: Outbox,
    bulk: Outbox,
    /// The features of both nodes.
    features: Features,
}

impl Lanes {
    /// Creates empty queues. Bulk frames of more than `compress_above` bytes are compressed.
    pub(super) fn new(compress_above: Option<usize>, features: Features, sent: impl Fn(Lane) -> Counter) -> Self {
        let outbox = |lane: Lane| Outbox::new(lane, lane.bounds()).counted_by(sent(lane));
        Self { control: outbox(Lane::Control), bulk: outbox(Lane::Bulk).compressing_above(compress_above), features }
    }

    /// Returns the newest level that both nodes can read. Returns `None` if the peer's release has no levels.
    pub(crate) fn level(&self) -> Option<u16> {
        self.features.level()
    }

    /// Returns the highest level that both nodes can read and allow.
    pub(crate) fn allowed_level(&self) -> Option<u16> {
        self.features.allowed_level()
    }

    /// Closes both queues. Each lane writes its queued frames and then ends.
    pub(super) fn seal(&self) {
        self.control.seal();
        self.bulk.seal();
    }

    /// Queues a frame on a lane.
    pub(crate) fn push(&self, lane: Lane, kind: Kind, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), SendFailure> {
        self.get(lane).push(kind, encode)
    }

    /// Returns the queue of a lane.
    pub(in crate::net) fn get(&self, lane: Lane) -> &Outbox {
        match lane {
            Lane::Control => &self.control,
            Lane::Bulk => &self.bulk,
        }
    }
}

/// Registers a link as open. Dropping it removes the link, however its task ends.
pub(super) struct OpenLink {
    links: Arc<Links>,
    to: NodeKey,
}

impl Drop for OpenLink {
    fn drop(&mut self) {
        let closed = self.links.open.write().remove(&self.to);
        // This wakes the senders that wait for room.
        closed.iter().for_each(|lanes| lanes.seal());
        self.links.changed.send_replace(());
    }
}
