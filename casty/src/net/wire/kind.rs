//! The kinds of frames.

/// The kind of a frame. It is one byte, which tells the receiver what the body contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Kind(pub u8);

impl Kind {
    /// The first frame of each side, with the versions and features that it supports.
    pub const PREFACE: Self = Self(1);
    /// The acceptor accepts the connection.
    pub const WELCOME: Self = Self(2);
    /// The acceptor refuses the connection and gives the reason.
    pub const REFUSAL: Self = Self(3);
    /// An empty frame that keeps an idle link alive. Without pings, silence would not mean a broken link.
    pub const PING: Self = Self(4);
    /// The second frame of a dialler, with its identity and the purpose of the connection.
    pub const HELLO: Self = Self(6);
    /// The acceptor refuses the connection because the dialler did not prove that it knows the secret. It gives no
    /// other reason.
    pub const UNPROVEN: Self = Self(7);
    /// A compressed frame of another kind. It is sent only if both sides agreed on compression.
    pub const COMPRESSED: Self = Self(8);
    /// A packet of the membership protocol.
    pub const GOSSIP: Self = Self(5);
    /// A frame of another kind between a client and a node. The gateway, the node that the client is connected to,
    /// relays it to and from other nodes.
    pub const RELAY: Self = Self(9);
    /// From a node to its clients: changes of the membership and of links. Between nodes: a client has disconnected.
    pub const NEWS: Self = Self(10);
    /// A part of a large frame: the number of its queue (u32), and its next bytes. Level 5.
    pub(crate) const PIECE: Self = Self(11);
    /// Asks the receiver to confirm that it has read this far. The body is a number (u64). Level 5.
    pub(crate) const MARK: Self = Self(12);
    /// Returns the number of the latest mark. Level 5.
    pub(crate) const ECHO: Self = Self(13);
    /// Consensus: votes, appends, snapshots.
    pub const RAFT: Self = Self(16);
    /// A message for an entity.
    pub const ENTITY: Self = Self(17);
    /// The reply to an earlier request.
    pub const REPLY: Self = Self(18);
    /// Sessions of routers, and redirects.
    pub const ROUTE: Self = Self(19);
    /// Between nodes: bootstrap, names, and leaving.
    pub const NODE: Self = Self(20);
    /// Commands of replicated state machines, and their outputs.
    pub const MACHINE: Self = Self(21);
    /// Between a client and its gateway, the node that it is connected to: requests that only a node can answer.
    pub const DESK: Self = Self(22);
    /// Between nodes that can read level 1: an operator's question to a node, or its answer.
    pub const QUERY: Self = Self(23);
    /// A message for an actor.
    pub const CALL: Self = Self(24);
    /// The result of an ask.
    pub const ANSWER: Self = Self(25);
    /// A notification about an actor: a request to stop, its end, or the acknowledgement of its messages.
    pub const ACTOR: Self = Self(26);
    /// One item of a streamed reply.
    pub const ITEM: Self = Self(27);
    /// A message that was published on another node.
    pub const TOPIC: Self = Self(28);
    /// Between nodes that can read level 1: a step of a backup of the cluster.
    pub const BACKUP: Self = Self(29);
}
