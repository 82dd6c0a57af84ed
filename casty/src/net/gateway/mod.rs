//! The gateway for clients. Clients are peers that call the cluster without being nodes of it.
//!
//! A client has one connection, to any node, and frames go both ways on it. The node at the other end is the client's
//! *gateway*. The layers above see a client as a normal peer with its own key. Only this module knows that the client's
//! frames pass through a gateway. Each frame is wrapped in an [`Envelope`] that names its receiver or its sender. The
//! gateway relays frames to other nodes. Every node remembers through which gateway a client's frames arrive
//! ([`Clients`]), and sends its replies back the same way.
//!
//! A client that has lost its gateway connects to another node. Its connections are numbered, so that nodes can drop
//! frames of earlier connections that arrive late.
//!
//! Requests to entities can also take [direct] connections to their leaders.

mod addresses;
mod clients;
mod direct;
mod envelope;
mod news;
mod pulse;
mod redial;
mod serve;
mod uplink;

pub(super) use clients::{ClientConnection, Clients};
#[cfg(any(feature = "sim", test))]
pub(crate) use envelope::Envelope;
#[cfg(feature = "sim")]
pub(crate) use envelope::Relayed;
#[cfg(feature = "sim")]
pub(crate) use news::{Departed, News};
pub(super) use serve::{relayed, serve};
pub(crate) use uplink::GatewayLink;

use std::future::pending;
use std::io;
use std::time::Duration;

use tokio::io::AsyncWriteExt;

use super::Timings;
use super::transport::{Bounds, Lane, Outbox, Writer, write_frames};
use crate::net::wire::{FRAME_BYTES_MAX, Kind};

/// How often an idle connection of a client carries pings. This is less often than on a link, because a node may have
/// thousands of clients, some of them far away.
const PING_EVERY: Duration = Duration::from_secs(1);

/// The connection of a client is closed if no byte arrives on it for this long, or for a longer `link_timeout`.
const SILENCE_MAX: Duration = Duration::from_secs(4);

/// Creates the queue of outgoing frames for one side of a client's connection. It holds at most `all` bytes.
fn outbox(all: usize) -> Outbox {
    Outbox::new(Lane::Bulk, Bounds { frame: FRAME_BYTES_MAX, all })
}

/// Writes the queued frames on one side of a client's connection until writing fails, and returns the error.
///
/// After the outbox is sealed and all frames are written, this shuts down the sending side and then never returns. The
/// other side closes the connection once it has read everything. If this side closed it first, frames in transit could
/// be lost.
async fn write(mut writer: Writer, outbox: &Outbox, timings: &Timings) -> io::Error {
    let writing = async {
        write_frames(&mut writer, outbox, timings).await?;
        writer.shutdown().await
    };
    match writing.await {
        Ok(()) => pending().await,
        Err(error) => error,
    }
}

/// Returns the time limits for the connections of clients.
fn timings(of_links: &Timings) -> Timings {
    Timings { ping_every: PING_EVERY, silence_max: SILENCE_MAX.max(of_links.silence_max), ..of_links.clone() }
}

/// Returns whether frames of this kind may pass between clients and nodes. Frames of consensus, membership and other
/// protocols between nodes may not.
fn may_pass(kind: Kind) -> bool {
    const PASSING: [Kind; 8] =
        [Kind::ENTITY, Kind::REPLY, Kind::DESK, Kind::CALL, Kind::ANSWER, Kind::ACTOR, Kind::ITEM, Kind::TOPIC];
    PASSING.contains(&kind)
}

/// Returns whether frames of this kind may be relayed between a client and nodes other than its gateway. `DESK` frames
/// are only for the gateway itself.
fn may_be_relayed(kind: Kind) -> bool {
    may_pass(kind) && kind != Kind::DESK
}
