//! Encoded frames that leave in order.

use std::collections::VecDeque;
use std::mem;

use crate::base::GroupId;
use crate::net::limits::BATCH_BYTES;
use crate::net::wire::{Kind, append, frame_bytes};

/// Names one of the queues of a lane. The queues take turns, so there is no order between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct QueueId(pub(super) u32);

impl QueueId {
    /// All frames that have no other queue.
    pub(super) const MAIN: Self = Self(1 << 16);
    pub(super) const LARGE_REPLIES: Self = Self(Self::MAIN.0 + 1);

    /// Returns the queue for the entries and the snapshots of a group.
    pub(super) fn of_group(group: GroupId) -> Self {
        Self(group.0.into())
    }

    pub(super) fn is_of_group(self) -> bool {
        self.0 < Self::MAIN.0
    }
}

pub(super) struct FrameQueue {
    pub(super) id: QueueId,
    /// Complete parts of the queue. Each consists of whole frames. New frames go to `open`, the last part.
    parts: VecDeque<Vec<u8>>,
    open: Vec<u8>,
    /// How many bytes of the first part have left.
    taken: usize,
    bytes: usize,
    /// The frame that leaves in pieces.
    split: Option<SplitFrame>,
}

#[derive(Clone, Copy)]
struct SplitFrame {
    bytes: usize,
    rest: usize,
}

impl FrameQueue {
    /// Creates a queue with one frame.
    pub(super) fn new(id: QueueId, frame: Vec<u8>) -> Self {
        Self { id, parts: VecDeque::new(), bytes: frame.len(), open: frame, taken: 0, split: None }
    }

    /// Returns how many bytes wait.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends a frame, and leaves an empty buffer in its place.
    pub(super) fn push(&mut self, frame: &mut Vec<u8>) {
        self.bytes += frame.len();
        if self.open.len() >= BATCH_BYTES || frame.len() >= BATCH_BYTES && !self.open.is_empty() {
            self.parts.push_back(mem::take(&mut self.open));
        }
        match self.open.is_empty() {
            true => mem::swap(&mut self.open, frame),
            false => self.open.append(frame),
        }
    }

    /// Returns the size of the frame that leaves in pieces, or 0.
    pub(super) fn split_bytes(&self) -> usize {
        self.split.map_or(0, |split| split.bytes)
    }

    /// Moves the first part to `batch`, for a peer that takes no pieces. Returns the number of bytes.
    pub(super) fn take_part(&mut self, batch: &mut Vec<u8>) -> usize {
        self.take_frames(self.first_part().len(), batch)
    }

    /// Moves about `turn_bytes` to `batch`: whole frames, or a piece of a larger one. Returns the number of bytes, which is 0 if the
    /// next frame would have to be split and has more than `split_room` bytes.
    pub(super) fn take_turn(&mut self, turn_bytes: usize, split_room: usize, batch: &mut Vec<u8>) -> usize {
        let split = match self.split {
            Some(split) => split,
            None => {
                let whole = whole_frames(self.first_part(), turn_bytes);
                if whole > 0 {
                    return self.take_frames(whole, batch);
                }
                match frame_bytes(self.first_part()) {
                    Some(bytes) if bytes <= split_room => SplitFrame { bytes, rest: bytes },
                    _ => return 0,
                }
            }
        };

        let bytes = split.rest.min(turn_bytes);
        let piece = &self.first_part()[..bytes];
        // Without a limit, this cannot fail.
        let _ = append(batch, Kind::PIECE, usize::MAX, |out| {
            out.extend_from_slice(&self.id.0.to_le_bytes());
            out.extend_from_slice(piece);
        });
        self.split = if bytes < split.rest { Some(SplitFrame { rest: split.rest - bytes, ..split }) } else { None };
        self.advance(bytes);
        bytes
    }

    /// Returns the buffer of an empty queue.
    pub(super) fn into_buffer(self) -> Vec<u8> {
        self.open
    }

    /// Returns the bytes of the first part that have not left.
    fn first_part(&self) -> &[u8] {
        &self.parts.front().unwrap_or(&self.open)[self.taken..]
    }

    fn take_frames(&mut self, bytes: usize, batch: &mut Vec<u8>) -> usize {
        let part = self.parts.front_mut().unwrap_or(&mut self.open);
        if batch.is_empty() && bytes == part.len() {
            // A whole part needs no copy.
            mem::swap(part, batch);
        } else {
            batch.extend_from_slice(&part[self.taken..][..bytes]);
        }
        self.advance(bytes);
        bytes
    }

    fn advance(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.taken += bytes;
        if self.taken >= self.parts.front().unwrap_or(&self.open).len() {
            self.taken = 0;
            if self.parts.pop_front().is_none() {
                self.open.clear();
            }
        }
    }
}

/// Returns the size of the frames at the start of `bytes` that fit into `max` bytes.
fn whole_frames(bytes: &[u8], max: usize) -> usize {
    if bytes.len() <= max {
        return bytes.len();
    }

    let mut whole = 0;
    while let Some(next) = frame_bytes(&bytes[whole..])
        && whole + next <= max
    {
        whole += next;
    }
    whole
}
