//! The notifications that a node sends to its clients about the cluster, and to other nodes about its clients.

use serde::{Deserialize, Serialize};

use crate::base::NodeKey;
use crate::net::PeerEvent;
use crate::net::wire::Member;

/// A notification from a node to its clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum News {
    /// All members, and the nodes that the client can reach. Each new connection gets this notification once.
    All { members: Vec<Member>, linked: Vec<NodeKey> },
    /// A node became a member, or a member has a new address.
    Up(Member),
    /// A node is no longer a member.
    Down(NodeKey),
    /// The client can exchange frames with this node.
    Linked(NodeKey),
    /// The link to this node broke. Frames in transit may be lost.
    Unlinked(NodeKey),
    /// After this many milliseconds of silence, the other nodes close their links to this one. Level 5.
    LinkTimeout(u64),
}

/// A notification between nodes: the connection of a client with this number has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Departed {
    pub(crate) client: NodeKey,
    pub(crate) nonce: u64,
}

impl News {
    /// Returns the notification for an event, if clients need one.
    pub(super) fn of(event: &PeerEvent) -> Option<Self> {
        match event {
            PeerEvent::MemberUp(member) => Some(Self::Up(member.clone())),
            PeerEvent::MemberDown(member) => Some(Self::Down(member.key)),
            PeerEvent::LinkUp(peer) => Some(Self::Linked(*peer)),
            PeerEvent::LinkDown(peer) => Some(Self::Unlinked(*peer)),
            PeerEvent::ClientGone(_) | PeerEvent::Detached | PeerEvent::Superseded(_) => None,
        }
    }
}
