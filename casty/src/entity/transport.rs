//! How routers and regions reach other nodes.

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::base::{GroupId, Level, NodeKey};
use crate::net::wire::Kind;
use crate::raft::LeaderId;

/// Sends frames to peers. The implementation uses the cluster's links; tests use a map.
pub(crate) trait FrameTransport: Send + Sync + 'static {
    /// Queues a frame behind earlier frames to the same peer. Returns `false` if the frame was not queued, because the
    /// peer is not connected or its queue is full.
    fn post(&self, to: NodeKey, kind: Kind, encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool;

    /// Returns whether a client has a direct connection to a node, beside the way through its gateway.
    fn is_direct(&self, _to: NodeKey) -> bool {
        false
    }

    /// Queues a frame for a region on that connection. It has no order with the frames of [`post`](Self::post).
    fn post_directly(&self, _to: NodeKey, _encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool {
        false
    }

    /// Returns whether the peer runs a later release than 0.1.0, and so knows all kinds of messages.
    fn is_later(&self, _to: NodeKey) -> bool {
        false
    }

    /// Returns whether the peer can read level 1, and so takes requests with the context of a trace.
    fn reads_traces(&self, _to: NodeKey) -> bool {
        false
    }

    /// Returns whether the peer can read level 4, and so takes requests with the name of their caller.
    fn reads_caller_names(&self, _to: NodeKey) -> bool {
        self.level() >= Level::STORIES
    }

    /// Returns whether the peer can read level 5, and so takes requests that are marked as sends.
    fn reads_sends(&self, _to: NodeKey) -> bool {
        self.level() >= Level::MARKED_SENDS
    }

    /// Returns whether the peer can read level 2, and so takes the list of the sessions in use.
    fn ends_sessions(&self, _to: NodeKey) -> bool {
        false
    }

    /// Returns whether this process votes for the leader of a group on another node, and that node takes
    /// [reads with a witness](super::protocol::Request::offers_witness).
    fn can_witness(&self, _group: GroupId, _leader: LeaderId) -> bool {
        false
    }

    /// Returns the level of the cluster, as far as this process knows.
    fn level(&self) -> u16 {
        0
    }

    /// Like [`level`](Self::level), but also while a client has no connection.
    #[doc(hidden)]
    fn reached_level(&self) -> u16 {
        self.level()
    }

    /// Returns whether the peer is connected, so that frames can leave if its queue has room.
    fn is_linked(&self, to: NodeKey) -> bool;

    /// Asks a client without a node to look for one now. Nodes do nothing, because a peer that returns dials them.
    fn reconnect(&self) {}

    /// Returns whether a client may still learn of leaders that existed at this time. Either the attempt of
    /// [`reconnect`](Self::reconnect) is still running, or the news may wait behind replies.
    fn awaits_leaders(&self, _as_of: Instant) -> bool {
        false
    }

    /// Waits until the full queue of a peer has room for the refused frame, or until the peer is not connected.
    fn room(&self, to: NodeKey) -> BoxFuture<'static, ()>;

    /// Queues a frame to every connected peer.
    fn broadcast(&self, kind: Kind, encode: &mut dyn FnMut(&mut Vec<u8>));
}
