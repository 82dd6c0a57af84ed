//! Links between nodes.
//!
//! There is one link between any two nodes, and both send on it. The node with the smaller key dials, so the two nodes
//! never have to choose between two links. The other node asks to be dialled if no link appears.
//!
//! A link consists of two connections, its *lanes*: one for control frames and one for bulk frames. Neither lane waits
//! for the other in a buffer of the operating system, and a [window] keeps the bulk lane from filling the buffers of the network. The dialler opens the control lane first. Then it opens
//! the bulk lane, which names the link by its nonce. The link is open while both lanes are open. When one of them ends,
//! the other is closed.

mod assembler;
mod coalescer;
mod door;
mod failure_log;
mod frame_queue;
mod handshake;
mod keep;
mod link;
mod links;
mod listen;
mod outbox;
mod peers;
mod reader;
mod refusal_log;
mod seeds;
mod window;
mod writer;

pub(super) use assembler::FrameAssembler;
pub(super) use failure_log::FailureLog;
pub(super) use keep::{Connector, keep, look_for};
pub(super) use links::Links;
pub(super) use listen::listen;
pub(crate) use outbox::Lane;
pub(crate) use outbox::LinkLoad;
pub(super) use outbox::{Bounds, Order, Outbox};
pub(super) use peers::PeerTable;
pub(super) use refusal_log::RefusalLog;
pub(super) use seeds::{Seeds, discover, most_common};

#[cfg(test)]
pub(super) use handshake::dialler_handshake;
pub(super) use handshake::{
    AcceptedConnection, DialledConnection, Writer, acceptor_handshake, receive_body, send_body, within,
};
pub(super) use writer::write_frames;
