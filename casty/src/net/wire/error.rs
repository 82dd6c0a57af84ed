//! Errors of a connection.

use std::io;
use std::time::Duration;

use super::{Features, Member, Versions};
use crate::base::NodeKey;
use crate::codec::DecodeError;

/// The bytes of a connection are not valid frames, or the connection broke or fell silent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The connection broke.
    #[error("the connection broke: {0}")]
    Io(#[from] io::Error),
    /// A frame announces more bytes than the limit.
    #[error("a frame announces more than {max} bytes; check that the other side runs casty, in a matching version")]
    TooLong {
        /// The limit, in bytes.
        max: usize,
    },
    /// A frame has length zero.
    #[error("a frame has no kind; check that the other side runs casty, in a matching version")]
    NoKind,
    /// A compressed frame is malformed, or the nodes did not agree on compression.
    #[error("a compressed frame cannot be decompressed")]
    BadlyCompressed,
    /// The pieces of a large frame don't fit together, or a mark is malformed.
    #[error("a part of a large frame is malformed; check that the other side runs casty, in a matching version")]
    BadPiece,
    /// No byte arrived, not even a ping.
    #[error("no byte arrived for {after:?}, not even a ping")]
    Silent {
        /// The time limit.
        after: Duration,
    },
}

/// A body is larger than a frame allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a frame of {bytes} bytes is over the limit of {max}")]
pub(crate) struct TooLarge {
    pub(crate) bytes: usize,
    pub(crate) max: usize,
}

/// The handshake of two nodes failed. If the nodes do not match, or if one refuses the other, both sides get the same
/// error, each from its own point of view.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    /// The connection broke, or its bytes are not valid frames.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// Nobody has accepted or refused the connection.
    #[error(
        "its host has not answered within {after:?}; check that the machine runs, and the network and the firewalls"
    )]
    NoAnswer {
        /// The time limit.
        after: Duration,
    },
    /// The handshake took too long.
    #[error("the handshake did not finish within {after:?}; check that the address is that of a casty node")]
    TimedOut {
        /// The time limit.
        after: Duration,
    },
    /// The other side closed the connection in the middle of the handshake.
    #[error("the other side closed the connection during the handshake; its log may say why")]
    Closed,
    /// The connection had sent nothing yet, and its slot was needed for a newer connection.
    #[error(
        "the connection sent nothing, and was closed to make room for a newer one; check which program opens such connections"
    )]
    Evicted,
    /// The other side is not a casty node.
    #[error("the other side does not speak casty; check the address")]
    NotCasty,
    /// A message of the other side cannot be decoded.
    #[error("cannot decode a message of the handshake: {0}")]
    Malformed(#[from] DecodeError),
    /// The nodes speak different versions of the protocol.
    #[error("this node speaks version {ours} of the protocol, the other {theirs}; run versions of casty that match")]
    Version {
        /// The versions of this node.
        ours: Versions,
        /// The versions of the other node.
        theirs: Versions,
    },
    /// The nodes use different codecs.
    #[error("this node encodes with codec {ours}, the other with codec {theirs}; build both with the same codec")]
    Codec {
        /// The codec of this node.
        ours: u8,
        /// The codec of the other node.
        theirs: u8,
    },
    /// The other side lacks a feature that this node requires.
    #[error("this node needs {needed} of its peers, and the other offers {offered}; configure all nodes alike")]
    TheyLack {
        /// The features that this node requires.
        needed: Features,
        /// The features that the other node offers.
        offered: Features,
    },
    /// This node lacks a feature that the other side requires.
    #[error("the other node needs {needed} of its peers, and this one offers {offered}; configure all nodes alike")]
    WeLack {
        /// The features that the other node requires.
        needed: Features,
        /// The features that this node offers.
        offered: Features,
    },
    /// The other side did not prove that it knows the secret. Neither side learns the secret of the other.
    #[error("the two nodes do not know the same secret; give all nodes the same `secret`")]
    Unproven,
    /// The dialler wants to be a node, but its secret or its certificate is for clients.
    #[error(
        "the secret or the certificate of the dialling node permits only calls; give it the `secret` of the nodes, and a \
         certificate whose extended key usage includes `serverAuth`"
    )]
    OnlyClient,
    /// The other side began to speak TLS.
    #[error("the other side speaks TLS, and this node plaintext; give all nodes `tls`, or none")]
    SpeaksTls,
    /// The other side does not speak TLS.
    #[error("this node speaks TLS, and the other side does not; give all nodes `tls`, or none")]
    NotTls,
    /// This node does not trust the certificate of the other side.
    #[error("this node does not trust the other side's certificate: {why}")]
    Distrusted {
        /// The problem with the certificate.
        why: String,
    },
    /// The other side does not trust this node's certificate, or received none.
    #[error("the other side does not trust this node's certificate ({why}); its log says why")]
    NotTrusted {
        /// The TLS alert of the other side.
        why: String,
    },
    /// The other side closed the connection before TLS was established.
    #[error("TLS failed: the other side closed the connection; check that it speaks TLS")]
    TlsClosed,
    /// TLS failed for another reason.
    #[error("TLS failed: {why}")]
    Tls {
        /// The error of TLS.
        why: String,
    },
    /// The operating system returned no random bytes, which a nonce needs.
    #[error("cannot get random bytes from the operating system: {why}")]
    NoRandomness {
        /// The error of the operating system.
        why: String,
    },
    /// The nodes belong to different clusters.
    #[error("this node belongs to cluster `{ours}`, the other to `{theirs}`; check `cluster_name` and the seeds")]
    ClusterName {
        /// The cluster of this node.
        ours: String,
        /// The cluster of the other node.
        theirs: String,
    },
    /// The nodes belong to different clusters of the same name. For example, an address was given to a node of another cluster.
    #[error(
        "this node belongs to cluster {ours}, the other to {theirs}, and both have the same name: give each cluster its own \
         `cluster_name` and `secret`",
        ours = cluster_id(*.ours), theirs = cluster_id(*.theirs)
    )]
    OtherCluster {
        /// The id of this node's cluster, if it has one.
        ours: Option<u64>,
        /// The id of the other node's cluster, if it has one.
        theirs: Option<u64>,
    },
    /// A different node answered, because the node was restarted or the address now belongs to another node.
    #[error("{found} answered instead of the node with key {wanted}")]
    OtherNode {
        /// The key that was dialled.
        wanted: NodeKey,
        /// The node that answered, or this node if the dialler expected another one.
        found: Box<Member>,
    },
    /// A newer incarnation of the dialling node is already a member.
    #[error("{old} was replaced by {newest}; give every node its own `node_id` and stop the older process")]
    Superseded {
        /// The older incarnation.
        old: Box<Member>,
        /// The newest incarnation.
        newest: Box<Member>,
    },
    /// Another process has this node's name and incarnation.
    #[error("{other} is another process with this node's id and incarnation; give every node its own `node_id`")]
    SameIncarnation {
        /// The other process.
        other: Box<Member>,
    },
    /// The dialler has a newer link or connection, or the link of its bulk lane has ended.
    #[error(
        "this connection is out of date: the dialler has made a newer one, or the link that it belongs to has ended"
    )]
    StaleLink,
    /// The acceptor is stopping.
    #[error("the dialled node is stopping")]
    Leaving,
    /// The acceptor already has the greatest number of peers allowed.
    #[error("the dialled node already has {max} peers, its limit")]
    TooManyPeers {
        /// The limit.
        max: u32,
    },
    /// Other nodes cannot connect to the dialler at the address that it advertises.
    #[error(
        "{dialler} can connect to other nodes, but they cannot connect to it ({why}); set `advertise` to an address that \
         all nodes can reach"
    )]
    Unreachable {
        /// The dialler, with the address that it advertises.
        dialler: Box<Member>,
        /// The result of the attempt to connect to that address.
        why: String,
    },
    /// Of two nodes, the one with the smaller key dials. Here the other one dialled.
    #[error("the dialled node has to open this link itself; it does so once the other node has introduced itself")]
    WrongDialler,
    /// The acceptor already checks as many diallers as it can at one time.
    #[error("the dialled node is checking too many other nodes at the moment; the dialler tries again")]
    Busy,
    /// The acceptor already serves the greatest number of clients allowed.
    #[error("the node already serves {max} clients, its limit; another node may have room")]
    TooManyClients {
        /// The limit.
        max: u32,
    },
}

impl HandshakeError {
    /// Returns whether the connection was refused or ended without a reason, as it does while the other side starts or stops.
    pub(crate) fn is_broken(&self) -> bool {
        matches!(self, Self::Closed | Self::TlsClosed | Self::Frame(FrameError::Io(_)))
    }

    /// Returns whether every further attempt fails in the same way, until somebody changes the settings of one side.
    pub(crate) fn is_lasting(&self) -> bool {
        matches!(
            self,
            Self::Version { .. }
                | Self::Codec { .. }
                | Self::TheyLack { .. }
                | Self::WeLack { .. }
                | Self::Unproven
                | Self::OnlyClient
                | Self::SpeaksTls
                | Self::NotTls
                | Self::Distrusted { .. }
                | Self::NotTrusted { .. }
                | Self::ClusterName { .. }
        )
    }

    /// Returns the error as a label of a metric.
    pub(crate) fn label(&self) -> &'static str {
        match self {
            Self::Frame(_) | Self::Closed => "broken",
            Self::NoAnswer { .. } | Self::TimedOut { .. } | Self::Evicted => "silent",
            Self::NotCasty | Self::Malformed(_) => "not_casty",
            Self::Version { .. } => "version",
            Self::Codec { .. } => "codec",
            Self::TheyLack { .. } | Self::WeLack { .. } => "features",
            Self::Unproven | Self::OnlyClient => "secret",
            Self::SpeaksTls | Self::NotTls | Self::TlsClosed | Self::Tls { .. } => "tls",
            Self::Distrusted { .. } | Self::NotTrusted { .. } => "certificate",
            Self::NoRandomness { .. } => "randomness",
            Self::ClusterName { .. } => "cluster_name",
            Self::OtherCluster { .. } => "other_cluster",
            Self::OtherNode { .. } | Self::Superseded { .. } | Self::SameIncarnation { .. } => "identity",
            Self::StaleLink | Self::Leaving | Self::WrongDialler | Self::Busy => "passing",
            Self::Unreachable { .. } => "unreachable",
            Self::TooManyPeers { .. } => "too_many_peers",
            Self::TooManyClients { .. } => "too_many_clients",
        }
    }
}

fn cluster_id(id: Option<u64>) -> String {
    id.map_or_else(|| "none yet".to_owned(), |id| format!("{id:016x}"))
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        Self::Frame(error.into())
    }
}
