//! The connections between nodes, as a host uses them.

use futures_util::future::BoxFuture;

use crate::base::{GroupId, NodeKey};

/// What has happened to a frame with entries or with a chunk of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataSent {
    /// It was not queued, because the peer is not connected.
    No,
    /// It is queued.
    Yes,
    /// It is queued, and the group should [wait](Links::data_sent) before it sends more.
    Crowded,
}

/// The consensus lane to every peer.
///
/// Frames arrive whole and in order. After a lost frame, all later frames are lost too, until
/// [`Host::link_down`](super::Host::link_down) was called on both sides. The groups send lost messages again.
pub trait Links: Send + Sync + 'static {
    /// Queues one frame, which `encode` appends to the buffer of the lane. Returns `false` if the peer is not connected
    /// or the lane is full. In this case nothing was queued, and `encode` may not have been called.
    fn send(&self, to: NodeKey, encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool;

    /// Queues a frame with entries or with a chunk of a snapshot. It only keeps its order with the other such frames of its group.
    fn send_data(&self, to: NodeKey, _group: GroupId, encode: &mut dyn FnMut(&mut Vec<u8>)) -> DataSent {
        if self.send(to, encode) { DataSent::Yes } else { DataSent::No }
    }

    /// Returns a future that waits until such frames of a group have left or their link has ended, or `None` if none of them waits.
    fn data_sent(&self, _to: NodeKey, _group: GroupId) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Returns whether the peer is connected. A request that is sent while the peer is connected is either answered, or
    /// [`Host::link_down`](super::Host::link_down) is called.
    fn is_up(&self, to: NodeKey) -> bool;

    /// Returns whether a peer has lost its state and never returns under this key. A peer that is only unreachable is not lost.
    fn is_lost(&self, _peer: NodeKey) -> bool {
        false
    }

    /// Returns whether a connected peer can say how far its logs go. Commit 2d26a58 cannot.
    fn knows_log_ends(&self, _peer: NodeKey) -> bool {
        true
    }

    /// Returns whether a connected peer can send a snapshot on request, and say when it has applied an entry. Release 0.1.0 cannot.
    fn knows_catching_up(&self, _peer: NodeKey) -> bool {
        true
    }

    /// Returns whether a connected peer can say which leader it follows. Release 0.1.1 cannot.
    fn knows_following(&self, _peer: NodeKey) -> bool {
        false
    }

    /// Returns whether a connected peer takes several chunks of a snapshot at a time. Release 0.1.3 may mix up their order.
    fn knows_chunk_windows(&self, _peer: NodeKey) -> bool {
        false
    }

    /// Returns whether a connected peer takes the heartbeats of several groups in one frame. Release 0.1.4 does not.
    fn knows_heartbeat_bundles(&self, _peer: NodeKey) -> bool {
        false
    }
}
