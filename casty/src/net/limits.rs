//! The limits of what a node stores for its peers.

use super::wire::FRAME_BYTES_MAX;

/// The number of bytes that may wait for one peer on the bulk lane. An empty lane accepts one frame of any allowed
/// size.
pub(crate) const BULK_BYTES_MAX: usize = 64 << 20;

/// The number of bytes that may wait for one peer on the control lane. An empty lane accepts one frame of any allowed
/// size.
pub(crate) const CONTROL_BYTES_MAX: usize = 16 << 20;

/// Frames are written in batches. A batch is complete once it has at least this many bytes.
pub(crate) const BATCH_BYTES: usize = 256 << 10;

/// A buffer that has grown beyond this size is freed after use.
pub(crate) const SPARE_BYTES_MAX: usize = 1 << 20;

/// The number of peers with which a node has links.
pub(crate) const PEERS_MAX: usize = 1_024;

/// The number of clients that a node serves, if its limit of open files allows it.
pub(crate) const CLIENTS_MAX: usize = 1_024;

/// The number of clients that a node can send to, through any node, including those that have just disconnected.
pub(crate) const CLIENTS_KNOWN_MAX: usize = 65_536;

/// Larger frames leave an eighth of their lane to smaller ones, so that calls need not wait for large replies.
pub(crate) const LARGE_FRAME_BYTES: usize = 4 << 20;

/// The number of bytes that may wait for one client at its gateway. This is more than one node can send at a time,
/// because several nodes may reply to a client at the same time. An empty connection accepts one frame of any allowed
/// size.
pub(crate) const CLIENT_BYTES_MAX: usize = 4 * BULK_BYTES_MAX;

/// The number of addresses from one discovery that are used.
pub(crate) const DISCOVERED_MAX: usize = 256;

/// The number of node names that the membership protocol remembers, including nodes that are down.
pub(crate) const KNOWN_NODES_MAX: usize = 4_096;

/// The number of connections that are in the handshake at one time. If there are more, the host with the most
/// connections that have not sent a hello loses its oldest one.
pub(crate) const HANDSHAKES_MAX: usize = 128;

/// The number of diallers that a node checks at one time by dialling them back. Further diallers are refused and try
/// again.
pub(crate) const CHECKS_MAX: usize = 128;

/// The number of inputs that wait for the membership protocol. Further packets are dropped, which the protocol
/// tolerates.
pub(crate) const GOSSIP_QUEUE_MAX: usize = 1_024;

/// The number of timers of the membership protocol. Beyond this, only timers that forget a node are dropped, so the
/// node is remembered longer.
pub(crate) const GOSSIP_TIMERS_MAX: usize = 65_536;

/// The greatest size of a packet of the membership protocol, in bytes. A packet's header names up to three nodes, and
/// has room for the largest identities.
pub(crate) const GOSSIP_BYTES_MAX: usize = 16 << 10;

/// The number of peers whose last failure is remembered, so that it is not logged again.
pub(crate) const NOTED_MAX: usize = 1_024;

/// The bytes of all frames of which a connection has carried only a part. That is the largest frame, and 16 MiB of others.
pub(crate) const SPLIT_BYTES_MAX: usize = FRAME_BYTES_MAX + (16 << 20);

/// Later frames may overtake a reply of more than this many bytes.
pub(crate) const OVERTAKEN_BYTES_MIN: usize = 64 << 10;

/// A group waits before its next append while more than this many of its bytes wait for a peer.
pub(crate) const GROUP_BYTES_MAX: usize = 64 << 10;
