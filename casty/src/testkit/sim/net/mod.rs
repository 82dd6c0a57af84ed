//! The simulated network. To the nodes its connections behave like TCP. The links below them can fail.
//!
//! A connection delivers all bytes in order. If the link is cut, the bytes wait until the link works again or one end closes the
//! connection, as TCP would retransmit them. There is no order between different connections.

mod dial;
mod links;
mod listener;
mod network;
mod pipe;
mod stream;
mod traffic;
mod view;

pub(super) use links::Links;
pub(super) use network::Network;
pub(super) use view::HostNet;
