//! An open link, from the moment when both of its connections are ready until its end. Both nodes run the same code.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::handshake::Writer;
use super::links::Lanes;
use super::outbox::Lane;
use super::peers::Connection;
use super::reader::LaneReader;
use super::writer::write_frames;
use crate::base::{label, line};
use crate::net::membership::Input;
use crate::net::mesh::Mesh;
use crate::net::wire::{FRAME_BYTES_MAX, Features, Member};
use crate::net::{PeerEvent, meters};

/// A link with a peer, whose two connections are ready.
pub(super) struct Link {
    pub(super) mesh: Arc<Mesh>,
    pub(super) peer: Member,
    pub(super) control: Connection,
    pub(super) bulk: Connection,
    /// Ends the link when it is cancelled. It is also cancelled when the link ends by itself.
    pub(super) over: CancellationToken,
}

impl Link {
    /// Carries frames in both directions until one of the nodes leaves or a connection breaks. All frames that arrived
    /// have been handled when this returns.
    pub(super) async fn carry(self) {
        let Self { mesh, peer, control, bulk, over } = self;
        let (key, version) = (peer.key, bulk.terms.version);
        let reads_lz4 = bulk.terms.features.contains(Features::LZ4);
        let features = bulk.terms.features;
        let lanes = Arc::new(Lanes::new(mesh.compression.above().filter(|_| reads_lz4), features, |lane| {
            meters::sent_bytes(&mesh.cluster_name, &peer.id, lane)
        }));
        if bulk.terms.has_window() {
            lanes.get(Lane::Bulk).open_window();
        }
        let open = mesh.links.open(key, lanes.clone());
        if mesh.leaving.is_cancelled() {
            lanes.seal();
        }
        tracing::debug!(target: "casty::net::transport::link", peer = %label(&peer), version, "linked");
        mesh.notify(PeerEvent::LinkUp(key));
        // This fails if the membership task has ended. Then the event no longer matters.
        let _ = mesh.gossip.send(Input::LinkUp(peer.clone())).await;
        let read = |lane, Connection { terms, mut reader, writer }| {
            reader.set_bytes_max(FRAME_BYTES_MAX);
            let reading = LaneReader {
                mesh: mesh.clone(),
                from: peer.clone(),
                terms,
                lanes: lanes.clone(),
                lane,
                over: over.clone(),
            };
            (mesh.tasks.spawn(reading.read(reader)), writer)
        };
        let ((control_read, control), (bulk_read, bulk)) = (read(Lane::Control, control), read(Lane::Bulk, bulk));
        let written = CancellationToken::new();
        let reading = async {
            let closed = read_lanes(control_read, bulk_read, &over, mesh.timings.silence_max).await;
            if closed && mesh.leaving.is_cancelled() {
                // Both nodes are leaving. The peer still reads until this side closes its connections, so all frames
                // can be written.
                tokio::select! {
                    () = written.cancelled() => {}
                    () = over.cancelled() => {}
                }
            }
            over.cancel();
        };
        let writing = async {
            tokio::select! {
                biased;
                () = over.cancelled() => tracing::debug!(
                    target: "casty::net::transport::link",
                    peer = %label(&peer),
                    "the link ended"
                ),
                end = write_lanes(&mesh, &lanes, control, bulk) => match end {
                    // The peer closes the connections once it has read everything. If this side closed them first,
                    // frames in transit could be lost.
                    Ok(_connections) => {
                        written.cancel();
                        over.cancelled().await;
                    }
                    Err(error) => tracing::debug!(
                        target: "casty::net::transport::link",
                        peer = %label(&peer),
                        error = %line(&error),
                        "the link broke"
                    ),
                }
            }
            drop(open);
            over.cancel();
        };
        tokio::join!(reading, writing);
        meters::link_breaks(&mesh.cluster_name, &peer.id).increment(1);
        mesh.notify(PeerEvent::LinkDown(key));
    }
}

/// Waits until both lanes are read to the end. After the end of one lane, the other may take `other_max` longer. Returns
/// `true` if the peer closed both lanes, and `false` if one of them ended otherwise.
async fn read_lanes(
    mut control: JoinHandle<bool>,
    mut bulk: JoinHandle<bool>,
    over: &CancellationToken,
    other_max: Duration,
) -> bool {
    // A peer that leaves closes both lanes, but one of them may have more unread frames than the other.
    let (first, mut other) = tokio::select! {
        first = &mut control => (first, bulk),
        first = &mut bulk => (first, control),
    };
    let second = match timeout(other_max, &mut other).await {
        Ok(second) => second,
        Err(_) => {
            over.cancel();
            other.await
        }
    };
    // A task returns an error if it panicked while it handled a frame. The panic has already been reported.
    matches!((first, second), (Ok(true), Ok(true)))
}

/// Writes all frames of both lanes and then shuts down the sending side of both. The connections stay open for reading.
async fn write_lanes(
    mesh: &Arc<Mesh>,
    lanes: &Arc<Lanes>,
    control: Writer,
    bulk: Writer,
) -> io::Result<(Writer, Writer)> {
    let (control, bulk) = (write_lane(mesh, lanes, Lane::Control, control), write_lane(mesh, lanes, Lane::Bulk, bulk));
    let (mut control, mut bulk) = tokio::try_join!(control, bulk)?;
    // Both lanes must be written before either is shut down: after the end of one lane, the peer waits only briefly for
    // the other.
    tokio::try_join!(control.shutdown(), bulk.shutdown())?;
    Ok((control, bulk))
}

/// Writes all frames of a lane and returns its connection. Each lane has its own task, because the bulk lane may wait
/// while a sender encodes or compresses a large frame, and the control lane must not wait.
async fn write_lane(mesh: &Arc<Mesh>, lanes: &Arc<Lanes>, lane: Lane, mut writer: Writer) -> io::Result<Writer> {
    let (timings, lanes) = (mesh.timings.clone(), lanes.clone());
    let writing = mesh.tasks.spawn(async move {
        write_frames(&mut writer, lanes.get(lane), &timings).await?;
        Ok(writer)
    });
    AbortOnDropHandle::new(writing).await.map_err(io::Error::other)?
}
