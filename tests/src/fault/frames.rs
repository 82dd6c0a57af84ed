//! Splits one direction of a connection into frames.

use std::collections::HashMap;

use bytes::{Buf, BytesMut};
use casty::cluster::Kind;

use super::gate::Gate;

/// A frame begins with its length (u32, little-endian). The length counts the kind (u8) and the body, which follow.
const LENGTH_BYTES: usize = 4;

/// The length and the kind.
const HEAD_BYTES: usize = LENGTH_BYTES + 1;

/// A part of a large frame. Its body is the number of a queue (u32), and the next bytes of that queue's frame.
const PIECE: Kind = Kind(11);
const QUEUE_BYTES: usize = 4;

/// The frames of one direction of a connection. Held frames wait, and are sent first once they may pass.
#[derive(Default)]
pub(super) struct Frames {
    /// The beginning of a frame that is not complete.
    unfinished: BytesMut,
    /// The frames whose last piece is still missing, by their queues.
    split: HashMap<u32, SplitFrame>,
    held: Vec<(Kind, BytesMut)>,
    pub(super) passed: BytesMut,
}

/// A frame that travels in pieces.
struct SplitFrame {
    missing_bytes: usize,
    /// The bytes so far, if the frame is held. It is passed on whole, because its pieces could otherwise get between those of a later
    /// frame of its queue.
    collected: Option<BytesMut>,
}

impl Frames {
    /// Adds the next bytes of the connection.
    pub(super) fn take(&mut self, bytes: &[u8], gate: &Gate) {
        self.unfinished.extend_from_slice(bytes);
        while self.unfinished.len() >= HEAD_BYTES && self.unfinished.len() >= size_of_frame(&self.unfinished) {
            let frame = self.unfinished.split_to(size_of_frame(&self.unfinished));
            let frame = if kind_of(&frame) == PIECE { self.take_piece(frame, gate) } else { Some(frame) };
            self.held.extend(frame.map(|frame| (kind_of(&frame), frame)));
        }
    }

    /// Returns what goes on in place of a piece. The first piece decides whether its frame is held.
    fn take_piece(&mut self, piece: BytesMut, gate: &Gate) -> Option<BytesMut> {
        let queue = (&piece[HEAD_BYTES..]).get_u32_le();
        let part = &piece[HEAD_BYTES + QUEUE_BYTES..];
        let mut frame = self.split.remove(&queue).unwrap_or_else(|| SplitFrame {
            missing_bytes: size_of_frame(part),
            collected: gate.holds(kind_of(part)).then(BytesMut::new),
        });

        frame.missing_bytes -= part.len();
        if let Some(collected) = &mut frame.collected {
            collected.extend_from_slice(part);
        }
        if frame.missing_bytes == 0 {
            return frame.collected.or(Some(piece));
        }

        let is_held = frame.collected.is_some();
        self.split.insert(queue, frame);
        (!is_held).then_some(piece)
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

/// Returns the size of the frame that begins with these bytes.
fn size_of_frame(mut start: &[u8]) -> usize {
    LENGTH_BYTES + start.get_u32_le() as usize
}

/// Returns the kind of the frame that begins with these bytes. A compressed frame counts as the frame within it.
fn kind_of(start: &[u8]) -> Kind {
    match Kind(start[LENGTH_BYTES]) {
        Kind::COMPRESSED => Kind(start[HEAD_BYTES]),
        kind => kind,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: Kind, body: &[u8]) -> Vec<u8> {
        [&(body.len() as u32 + 1).to_le_bytes()[..], &[kind.0], body].concat()
    }

    /// Returns the two pieces of a frame. All frames have the same queue.
    fn pieces(whole: &[u8]) -> [Vec<u8>; 2] {
        let (first, last) = whole.split_at(whole.len() / 2);
        [first, last].map(|part| frame(PIECE, &[&[0; QUEUE_BYTES], part].concat()))
    }

    /// Adds bytes, and returns those that pass.
    fn pass(frames: &mut Frames, gate: &Gate, bytes: &[u8]) -> Vec<u8> {
        frames.take(bytes, gate);
        frames.sort(gate);
        frames.passed.split().to_vec()
    }

    #[test]
    fn a_frame_in_pieces_is_held_like_a_whole_one() {
        let (mut frames, gate) = (Frames::default(), Gate::default());
        gate.hold(Kind::REPLY);

        let reply = frame(Kind::REPLY, &[1; 40]);
        assert!(pass(&mut frames, &gate, &pieces(&reply).concat()).is_empty());
        let other = pieces(&frame(Kind::ENTITY, &[2; 40])).concat();
        assert_eq!(pass(&mut frames, &gate, &other), other);

        gate.open();
        assert_eq!(pass(&mut frames, &gate, &[]), reply);
    }
}
