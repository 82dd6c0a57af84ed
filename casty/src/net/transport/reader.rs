//! Reads the frames of a link and passes them to their handlers.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::assembler::FrameAssembler;
use super::handshake::Reader;
use super::links::Lanes;
use super::outbox::Lane;
use crate::base::{label, line};
use crate::net::gateway::relayed;
use crate::net::membership::Input;
use crate::net::mesh::Mesh;
use crate::net::wire::{FRAME_BYTES_MAX, Features, FrameError, Kind, Member, Terms, decompress};

/// The reader of one lane of a link.
pub(super) struct LaneReader {
    pub(super) mesh: Arc<Mesh>,
    pub(super) from: Member,
    pub(super) terms: Terms,
    pub(super) lanes: Arc<Lanes>,
    pub(super) lane: Lane,
    /// Ends the link.
    pub(super) over: CancellationToken,
}

/// The result of reading a lane.
enum Next {
    Frame((Kind, Bytes)),
    /// The frame only concerns the connection, or is not complete yet.
    Nothing,
    /// The peer closed the lane between two frames.
    Closed,
    /// The lane ended for another reason, which was logged.
    Broken,
}

impl LaneReader {
    /// Reads the lane to its end. Returns `true` if the peer closed the lane between two frames. In all other cases, also
    /// if a frame causes a panic, this ends the whole link.
    pub(super) async fn read(self, mut reader: Reader) -> bool {
        let link_ends = self.over.clone().drop_guard();
        let mut assembler = FrameAssembler::default();
        let mut over = pin!(self.over.cancelled());
        loop {
            // Frames that were already read are handled first. Their number is limited, and `over` is checked before
            // more bytes are read.
            let next = match reader.buffered().transpose() {
                Some(frame) => frame.map(Some),
                None if self.over.is_cancelled() => return false,
                None => tokio::select! {
                    biased;
                    next = reader.next(self.mesh.timings.silence_max) => next,
                    () = &mut over => return false,
                },
            };
            match self.classify(next, &mut assembler) {
                Next::Frame(frame) => self.dispatch(frame),
                Next::Nothing => {}
                Next::Closed => {
                    link_ends.disarm();
                    return true;
                }
                Next::Broken => return false,
            }
        }
    }

    fn classify(&self, next: Result<Option<(Kind, Bytes)>, FrameError>, assembler: &mut FrameAssembler) -> Next {
        let mut complete = |frame| {
            let whole = assembler.accept(frame, self.lanes.get(self.lane))?;
            whole.map(|frame| self.decompressed(frame)).transpose()
        };
        match next.and_then(|next| next.map(&mut complete).transpose()) {
            Ok(Some(Some(frame))) => Next::Frame(frame),
            Ok(Some(None)) => Next::Nothing,
            Ok(None) => {
                tracing::debug!(
                    target: "casty::net::transport::reader",
                    peer = %label(&self.from),
                    "the peer closed its link"
                );
                Next::Closed
            }
            Err(error) => {
                // While this node leaves, a peer may close the connection at any point.
                if self.mesh.leaving.is_cancelled() {
                    tracing::debug!(
                        target: "casty::net::transport::reader",
                        peer = %label(&self.from),
                        error = %line(&error),
                        "the link ended"
                    );
                } else {
                    self.mesh.failures.log(&self.from.addr, "closed the link with a peer", &error);
                }
                Next::Broken
            }
        }
    }

    /// Returns the frame, decompressed if necessary.
    fn decompressed(&self, (kind, body): (Kind, Bytes)) -> Result<(Kind, Bytes), FrameError> {
        match kind {
            Kind::COMPRESSED if self.terms.features.contains(Features::LZ4) => decompress(&body, FRAME_BYTES_MAX),
            Kind::COMPRESSED => Err(FrameError::BadlyCompressed),
            kind => Ok((kind, body)),
        }
    }

    fn dispatch(&self, (kind, body): (Kind, Bytes)) {
        match kind {
            Kind::PING => {}
            Kind::GOSSIP => {
                // The membership protocol tolerates lost packets. A full queue means that this node is far behind.
                if self.mesh.gossip.try_send(Input::Packet(body)).is_err() {
                    self.mesh.gossip_errors.fetch_add(1, Ordering::Relaxed);
                }
            }
            Kind::RELAY => relayed(&self.mesh, self.from.key, body),
            Kind::NEWS => self.mesh.departed(self.from.key, &body),
            kind => self.mesh.inbound.frame(self.from.key, kind, body),
        }
    }
}
