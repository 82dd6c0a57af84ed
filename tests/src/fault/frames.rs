//! Splits one direction of a connection into frames.

use bytes::BytesMut;
use casty::cluster::Kind;

use super::gate::Gate;

/// A frame begins with its length (u32, little-endian). The length counts the kind (u8) and the body, which follow.
const LENGTH_BYTES: usize = 4;

/// The frames of one direction of a connection. Held frames wait, and are sent first once they may pass.
#[derive(Default)]
pub(super) struct Frames {
    /// The beginning of a frame that is not complete.
    unfinished: BytesMut,
    held: Vec<(Kind, BytesMut)>,
    pub(super) passed: BytesMut,
}

impl Frames {
    /// Adds the next bytes of the connection.
    pub(super) fn take(&mut self, bytes: &[u8]) {
        self.unfinished.extend_from_slice(bytes);
        while let Some(length) = self.unfinished.first_chunk::<LENGTH_BYTES>() {
            let end = LENGTH_BYTES + u32::from_le_bytes(*length) as usize;
            if self.unfinished.len() < end.max(LENGTH_BYTES + 1) {
                break;
            }
            let frame = self.unfinished.split_to(end);
            self.held.push((Kind(frame[LENGTH_BYTES]), frame));
        }
    }

    /// Moves the held frames that may pass to `passed`.
    pub(super) fn sort(&mut self, gate: &Gate) {
        let Self { held, passed, .. } = self;
        held.retain(|(kind, frame)| {
            let passes = gate.passes(*kind);
            if passes {
                passed.extend_from_slice(frame);
            }
            !passes
        });
    }
}
