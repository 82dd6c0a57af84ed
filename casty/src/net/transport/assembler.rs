//! The receiving side of a connection with a [window](super::window): it puts pieces together, and handles marks and echoes.

use std::time::Duration;

use bytes::{Buf, Bytes};

use super::frame_queue::QueueId;
use super::handshake::Reader;
use super::outbox::Outbox;
use crate::base::SmallMap;
use crate::net::limits::SPLIT_BYTES_MAX;
use crate::net::wire::{FRAME_BYTES_MAX, FrameError, HEAD_BYTES, Kind, frame_bytes};

/// The frames of which only a part has arrived.
#[derive(Default)]
pub(in crate::net) struct FrameAssembler {
    /// The bytes so far, by the number of their queue.
    split: SmallMap<u32, Vec<u8>>,
    /// The size that these frames will have.
    bytes: usize,
}

impl FrameAssembler {
    /// Returns the next whole frame, like [`FrameReader::next`](crate::net::wire::FrameReader::next). `outbox` belongs to the same connection.
    pub(in crate::net) async fn next(
        &mut self,
        reader: &mut Reader,
        outbox: &Outbox,
        silence_max: Duration,
    ) -> Result<Option<(Kind, Bytes)>, FrameError> {
        while let Some(frame) = reader.next(silence_max).await? {
            // Pings also come from a peer that receives nothing.
            if frame.0 != Kind::PING {
                outbox.note_arrival();
            }
            if let Some(frame) = self.accept(frame, outbox)? {
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    /// Takes a frame from the connection. Returns it or the frame that it completes, unless it only concerns the connection.
    #[inline]
    pub(super) fn accept(
        &mut self,
        (kind, body): (Kind, Bytes),
        outbox: &Outbox,
    ) -> Result<Option<(Kind, Bytes)>, FrameError> {
        match kind {
            Kind::PIECE => return self.add_piece(body),
            Kind::MARK => outbox.owe_echo(number_in(body)?),
            Kind::ECHO => outbox.confirm(number_in(body)?),
            _ => return Ok(Some((kind, body))),
        }
        Ok(None)
    }

    fn add_piece(&mut self, mut piece: Bytes) -> Result<Option<(Kind, Bytes)>, FrameError> {
        let queue = piece.try_get_u32_le().map_err(|_| FrameError::BadPiece)?;
        let mut frame = match self.split.remove(&queue) {
            Some(frame) => frame,
            None => self.begin_frame(queue, &piece)?,
        };
        frame.extend_from_slice(&piece);

        let bytes = frame_bytes(&frame).filter(|bytes| frame.len() <= *bytes).ok_or(FrameError::BadPiece)?;
        if frame.len() < bytes {
            self.split.insert(queue, frame);
            return Ok(None);
        }

        self.bytes -= bytes;
        let kind = Kind(frame[HEAD_BYTES - 1]);
        Ok(Some((kind, Bytes::from(frame).slice(HEAD_BYTES..))))
    }

    /// Checks the first piece of a frame, and returns a buffer for the whole frame.
    fn begin_frame(&mut self, queue: u32, piece: &[u8]) -> Result<Vec<u8>, FrameError> {
        let bytes = frame_bytes(piece).ok_or(FrameError::BadPiece)?;
        if bytes > FRAME_BYTES_MAX + HEAD_BYTES {
            return Err(FrameError::TooLong { max: FRAME_BYTES_MAX });
        }
        if bytes < HEAD_BYTES || self.bytes + bytes > SPLIT_BYTES_MAX || queue > QueueId::LARGE_REPLIES.0 {
            return Err(FrameError::BadPiece);
        }

        self.bytes += bytes;
        Ok(Vec::with_capacity(bytes))
    }
}

fn number_in(body: Bytes) -> Result<u64, FrameError> {
    Ok(u64::from_le_bytes(body[..].try_into().map_err(|_| FrameError::BadPiece)?))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::base::GroupId;
    use crate::net::Lane;
    use crate::net::transport::Order;

    /// One end of a connection.
    struct End {
        outbox: Outbox,
        assembler: FrameAssembler,
    }

    impl End {
        fn new() -> Self {
            let outbox = Outbox::new(Lane::Bulk, Lane::Bulk.bounds());
            outbox.open_window();
            Self { outbox, assembler: FrameAssembler::default() }
        }

        fn push(&self, order: Order, body: &[u8]) {
            self.outbox.push_in(order, Kind::RAFT, |out| out.extend_from_slice(body)).unwrap();
        }

        /// Carries one batch to the other end, and returns the bodies of the frames that it completes.
        fn carry_to(&self, other: &mut Self) -> Vec<Bytes> {
            let mut batch = Vec::new();
            self.outbox.take(&mut batch);

            let mut batch = Bytes::from(batch);
            let mut bodies = Vec::new();
            while let Some(bytes) = frame_bytes(&batch) {
                let frame = batch.split_to(bytes);
                let accepted = other.assembler.accept((Kind(frame[4]), frame.slice(HEAD_BYTES..)), &other.outbox);
                bodies.extend(accepted.unwrap().map(|(_, body)| body));
            }
            bodies
        }
    }

    #[test]
    fn the_frames_of_each_queue_arrive_whole_and_in_order() {
        for seed in 0..20 {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut near = End::new();
            let mut far = End::new();
            let mut sent: [Vec<Bytes>; 3] = Default::default();
            let mut arrived: [Vec<Bytes>; 3] = Default::default();
            for number in 0..200_u8 {
                let queue = rng.random_range(0..3_u8);
                let most = 1 << rng.random_range(1..20);
                let mut body = vec![number; rng.random_range(1..most)];
                body[0] = queue;
                near.push(if queue == 0 { Order::Main } else { Order::Group(GroupId(queue.into())) }, &body);
                sent[usize::from(queue)].push(body.into());

                while rng.random_bool(0.6) || number == 199 && arrived != sent {
                    near.carry_to(&mut far).into_iter().for_each(|body| arrived[usize::from(body[0])].push(body));
                    far.carry_to(&mut near);
                }
            }
            assert_eq!(far.assembler.bytes, 0, "seed {seed}");
        }
    }

    #[test]
    fn small_frames_overtake_a_large_reply_and_a_large_append_of_another_group() {
        let near = End::new();
        near.push(Order::Reply, &[0; 1 << 20]);
        near.push(Order::Group(GroupId(1)), &[1; 1 << 20]);
        near.push(Order::Group(GroupId(2)), b"append");
        near.push(Order::Reply, b"reply");

        assert_eq!(near.carry_to(&mut End::new()), ["append", "reply"]);
    }

    #[test]
    fn a_full_window_holds_frames_back_until_an_echo_arrives() {
        let mut near = End::new();
        let mut far = End::new();
        near.push(Order::Main, &[0; 40 << 10]);

        assert!(near.carry_to(&mut far).is_empty() && near.carry_to(&mut far).is_empty());
        far.carry_to(&mut near);
        assert_eq!(near.carry_to(&mut far).len(), 1);
    }

    #[test]
    fn pieces_that_do_not_fit_together_or_exceed_the_limit_are_refused() {
        let piece = |queue: u32, length: usize, rest: &[u8]| {
            Bytes::from([&queue.to_le_bytes(), &(length as u32).to_le_bytes(), rest].concat())
        };
        let add = |piece| FrameAssembler::default().add_piece(piece);
        assert_eq!(add(piece(1, 3, b"\x10ab")).unwrap(), Some((Kind::RAFT, "ab".into())));
        for wrong in
            [piece(1, 3, b"\x10abc"), piece(1, 0, b""), piece(u32::MAX, 3, b""), Bytes::from_static(b"\0\0\0\0\0")]
        {
            assert!(matches!(add(wrong), Err(FrameError::BadPiece)));
        }
        assert!(matches!(add(piece(1, 2 * FRAME_BYTES_MAX, b"")), Err(FrameError::TooLong { .. })));

        let mut assembler = FrameAssembler::default();
        assembler.add_piece(piece(1, FRAME_BYTES_MAX, b"")).unwrap();
        assert!(matches!(assembler.add_piece(piece(2, FRAME_BYTES_MAX, b"")), Err(FrameError::BadPiece)));
    }
}
