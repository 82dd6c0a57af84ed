//! The interface through which the layers above receive frames and events.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::base::{NodeId, NodeKey};
use crate::net::wire::{Kind, Member};

/// Receives the frames and the events of all links of a node. The methods must not block, because each frame waits
/// until the frame before it was handled.
///
/// The methods may be called before [`Listening::start`](super::Listening::start) has returned.
pub(crate) trait Inbound: Send + Sync + 'static {
    /// Handles a frame from the node `from`.
    ///
    /// Each lane of a link has its own reader, which calls this method in the order of the lane's frames. There is no
    /// order between the two lanes. After the first frame of a new link, no frame of an older link with the same node
    /// arrives.
    ///
    /// The body shares memory with the link's read buffer. Copy the parts that you keep for long.
    fn frame(&self, from: NodeKey, kind: Kind, body: Bytes);

    /// Handles an event of a link or of the membership.
    ///
    /// Events of the links with one node arrive in order, and so do the events of the membership. There is no order
    /// between the two. `LinkUp` comes before the first frame of a link, and `LinkDown` after the last.
    fn event(&self, event: PeerEvent);

    /// Handles the end of a client's direct connection to a node. Frames on it may be lost. The gateway still reaches the node.
    fn direct_connection_lost(&self, _node: NodeKey) {}

    /// Returns the frames that replace a request to a region, each with its receiver, if a client of level 0 has sent it to this gateway.
    /// `None` leaves the frame as it is.
    fn request_of_older_client(&self, _body: &Bytes) -> Option<Vec<(NodeKey, Bytes)>> {
        None
    }

    /// Returns the reply of a region as such a client has to get it.
    fn reply_to_older_client(&self, body: Bytes) -> Bytes {
        body
    }

    /// Takes a request to a region, or a reply, on the connection of a client that sends no counts of its calls.
    fn count_calls(&self, _client: NodeKey, _kind: Kind, _body: &Bytes) {}

    /// Returns the last incarnation of a node that the cluster has had, including nodes that are gone.
    fn last_incarnation(&self, _node: &NodeId) -> Option<u64> {
        None
    }

    /// Returns whether a node belongs to the cluster, even if it is down.
    #[doc(hidden)]
    fn belongs_to_cluster(&self, _node: NodeKey) -> bool {
        false
    }

    /// Answers the question of a node that has no link yet, because it has not chosen its incarnation.
    #[doc(hidden)]
    fn answer_starting_node(&self, _node: NodeId, _question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        Box::pin(async { None })
    }
}

/// An event of a link or of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) enum PeerEvent {
    /// The link with the node is open: frames can be sent to the node, and it can answer.
    LinkUp(NodeKey),
    /// The link with the node broke. Frames that were queued for the node are lost, and frames that it sent may be
    /// lost.
    LinkDown(NodeKey),
    /// The node is a member and believed to be alive.
    MemberUp(Member),
    /// The node left, was declared down, or was replaced by a newer incarnation.
    MemberDown(Member),
    /// A client disconnected and did not come back in time, so its actors count as stopped. Clients cause only this
    /// event and the events of their links.
    ClientGone(NodeKey),
    /// This client has lost its connection to the cluster, though the nodes may be running. Only clients get this
    /// event. The `LinkDown` events of the client's links follow. If the connection broke, the `LinkDown` of the node
    /// at its other end comes before this event.
    Detached,
    /// A newer incarnation of this node is a member. This incarnation has left the cluster for good.
    Superseded(Member),
}
