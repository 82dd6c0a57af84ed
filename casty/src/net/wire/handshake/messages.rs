//! The messages after the prefaces, in the codec that both sides share.

use serde::{Deserialize, Serialize};

use crate::base::NodeKey;
use crate::net::wire::{HandshakeError, Member};

/// The incarnation of a node that is not running yet, and asks for its last one. No node runs with it.
pub(crate) const ASKING: u64 = 0;

/// The identity of a dialler and the purpose of its connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) cluster_name: String,
    pub(crate) member: Member,
    pub(crate) purpose: Purpose,
}

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// The dialler asks for the identity of the acceptor and introduces itself. If the acceptor is the one of the two
    /// that dials, it dials now. The connection ends with the answer.
    Ask,
    /// A dialled node checks whether the dialler can be dialled too. The connection ends with the answer.
    Check,
    /// The dialler opens a link with the node `to`. The nonce grows with every link that the dialler makes. A link with
    /// a lower nonce than the current one is stale and is refused, so frames of an old link never follow those of a
    /// newer one.
    Link { to: NodeKey, nonce: u64 },
    /// The connection is the bulk lane of the link with this nonce. The link is open once it has both lanes.
    Bulk { to: NodeKey, nonce: u64 },
    /// A client calls the cluster through the acceptor, without being a node. Frames go both ways. The nonce grows with
    /// every connection that the client makes, to any node. Frames of an earlier connection are stale.
    Client { nonce: u64 },
    /// As `Client`, for a further connection of a client that has a gateway. It gives up its place to the only connection of another
    /// client. Level 2.
    Direct { nonce: u64 },
    /// A starting node sends one frame to the layers above, and gets one back. The connection ends with it. Level 5.
    Question,
}

impl Purpose {
    /// Returns whether the dialler is a client.
    pub(crate) fn is_of_client(self) -> bool {
        matches!(self, Self::Client { .. } | Self::Direct { .. })
    }
}

/// The reason why an acceptor refuses a connection. `yours` refers to the dialler, `mine` to the acceptor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reason {
    ClusterName {
        yours: String,
        mine: String,
    },
    OtherNode {
        wanted: NodeKey,
        mine: Box<Member>,
    },
    Superseded {
        yours: Box<Member>,
        newest: Box<Member>,
    },
    StaleLink,
    Leaving,
    TooManyPeers {
        max: u32,
    },
    TooManyClients {
        max: u32,
    },
    Unreachable {
        yours: Box<Member>,
        why: String,
    },
    WrongDialler,
    Busy,
    /// The dialler gets this only if it [names its cluster](crate::net::wire::Features::CLUSTER_ID).
    OtherCluster {
        yours: Option<u64>,
        mine: u64,
    },
    /// The dialler's secret or certificate is for clients. Release 0.1.0 does not know this reason.
    OnlyClient,
}

impl Reason {
    /// Converts the reason into an error for the dialler.
    pub(crate) fn at_dialler(self) -> HandshakeError {
        self.into_error(true)
    }

    /// Converts the reason into an error for the acceptor.
    pub(crate) fn at_acceptor(self) -> HandshakeError {
        self.into_error(false)
    }

    fn into_error(self, dialler: bool) -> HandshakeError {
        match self {
            Self::ClusterName { yours, mine } => {
                let (ours, theirs) = if dialler { (yours, mine) } else { (mine, yours) };
                HandshakeError::ClusterName { ours, theirs }
            }
            Self::OtherNode { wanted, mine } => HandshakeError::OtherNode { wanted, found: mine },
            Self::Superseded { yours, newest } => HandshakeError::Superseded { old: yours, newest },
            Self::StaleLink => HandshakeError::StaleLink,
            Self::Leaving => HandshakeError::Leaving,
            Self::TooManyPeers { max } => HandshakeError::TooManyPeers { max },
            Self::TooManyClients { max } => HandshakeError::TooManyClients { max },
            Self::Unreachable { yours, why } => HandshakeError::Unreachable { dialler: yours, why },
            Self::WrongDialler => HandshakeError::WrongDialler,
            Self::Busy => HandshakeError::Busy,
            Self::OnlyClient => HandshakeError::OnlyClient,
            Self::OtherCluster { yours, mine } => {
                let (ours, theirs) = if dialler { (yours, Some(mine)) } else { (Some(mine), yours) };
                HandshakeError::OtherCluster { ours, theirs }
            }
        }
    }
}
