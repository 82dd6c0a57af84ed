//! The queue of outgoing frames of one lane.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem;
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::base::meters::Counter;
use crate::net::SendFailure;
use crate::net::limits::{BATCH_BYTES, BULK_BYTES_MAX, CONTROL_BYTES_MAX, LARGE_FRAME_BYTES, SPARE_BYTES_MAX};
use crate::net::wire::{FRAME_BYTES_MAX, HEAD_BYTES, Kind, append, compress};

/// A lane of a link. Frames of one lane keep their order. There is no order between the lanes, and neither waits for
/// the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Urgent frames: consensus, gossip, and control messages between nodes.
    Control,
    /// All other frames.
    Bulk,
}

/// The encoded outgoing frames of one lane. Senders append frames, and the lane's writer takes them.
pub(crate) struct Outbox {
    lane: Lane,
    bounds: Bounds,
    /// Frames of more than this many bytes are compressed.
    compress_above: Option<usize>,
    queue: Mutex<Queue>,
    /// Notified when refused senders have room again, and when the outbox is sealed.
    has_room: Notify,
    /// Counts the bytes that leave.
    sent: Option<Counter>,
}

/// The limits of an outbox, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// The limit for the body of one frame.
    pub(crate) frame: usize,
    /// The limit for all waiting frames together.
    pub(crate) all: usize,
}

#[derive(Default)]
struct Queue {
    /// Complete parts of the queue. Each consists of whole frames and is written at once. New frames go to `open`, the
    /// last part.
    parts: VecDeque<Vec<u8>>,
    open: Vec<u8>,
    /// An empty buffer in which the next frame is encoded.
    spare: Vec<u8>,
    bytes: usize,
    /// Senders that were refused have room again once at most this many bytes wait.
    room_at: usize,
    sealed: bool,
    /// The waker of the lane's writer while it waits for frames.
    writer: Option<Waker>,
}

impl Lane {
    /// Returns the limits of this lane for one peer.
    pub(crate) fn bounds(self) -> Bounds {
        match self {
            Self::Control => Bounds { frame: FRAME_BYTES_MAX, all: CONTROL_BYTES_MAX },
            Self::Bulk => Bounds { frame: FRAME_BYTES_MAX, all: BULK_BYTES_MAX },
        }
    }
}

impl Outbox {
    pub(crate) fn new(lane: Lane, bounds: Bounds) -> Self {
        let queue = Mutex::new(Queue { room_at: bounds.all / 2, ..Queue::default() });
        Self { lane, bounds, compress_above: None, queue, has_room: Notify::new(), sent: None }
    }

    /// Counts the bytes that leave.
    pub(super) fn counted_by(self, sent: Counter) -> Self {
        Self { sent: Some(sent), ..self }
    }

    /// Turns on compression for frames of more than `bytes` bytes.
    pub(crate) fn compressing_above(self, bytes: Option<usize>) -> Self {
        Self { compress_above: bytes, ..self }
    }

    /// Appends a frame. `encode` appends its body. If this fails, nothing was queued.
    ///
    /// The frame is encoded and compressed without the lock. For a large frame that takes long, and pings would wait.
    pub(crate) fn push(&self, kind: Kind, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), SendFailure> {
        let mut frame = self.begin()?;
        append(&mut frame, kind, self.bounds.frame, encode)
            .map_err(|too_large| SendFailure::TooLarge { bytes: too_large.bytes, max: too_large.max })?;
        self.compress(&mut frame, kind);
        self.queue_frame(frame)
    }

    /// Returns an empty buffer, unless no frame can be queued.
    fn begin(&self) -> Result<Vec<u8>, SendFailure> {
        let mut queue = self.lock();
        self.check(&queue, 1, self.bounds.all)?;
        Ok(mem::take(&mut queue.spare))
    }

    /// Checks that the queue takes more bytes. An empty one takes a frame of any size.
    fn check(&self, queue: &Queue, bytes: usize, max: usize) -> Result<(), SendFailure> {
        match queue.bytes {
            _ if queue.sealed => Err(SendFailure::NotConnected),
            queued if queued > 0 && queued + bytes > max => {
                Err(SendFailure::Full { lane: self.lane, queued, max: self.bounds.all })
            }
            _ => Ok(()),
        }
    }

    /// Compresses a frame, if it is large and becomes smaller.
    fn compress(&self, frame: &mut Vec<u8>, kind: Kind) {
        let body = &frame[HEAD_BYTES..];
        if self.compress_above.is_some_and(|above| body.len() > above)
            && let Some(compressed) = compress(kind, body)
        {
            frame.clear();
            // The compressed frame is smaller than the original one, which was within the limit.
            let _ = append(frame, Kind::COMPRESSED, self.bounds.frame, |out| out.extend_from_slice(&compressed));
        }
    }

    fn queue_frame(&self, mut frame: Vec<u8>) -> Result<(), SendFailure> {
        let (added, all) = (frame.len(), self.bounds.all);
        let leaves_room = self.lane == Lane::Bulk && added > LARGE_FRAME_BYTES;
        let max = if leaves_room { all - all / 8 } else { all };
        let mut guard = self.lock();
        let queue = &mut *guard;
        if let Err(refused) = self.check(queue, added, max) {
            queue.room_at = queue.room_at.min(max.saturating_sub(added));
            return Err(refused);
        }
        queue.bytes += added;
        if added >= BATCH_BYTES && !queue.open.is_empty() {
            queue.parts.push_back(mem::take(&mut queue.open));
        }
        match queue.open.is_empty() {
            true => mem::swap(&mut queue.open, &mut frame),
            false => queue.open.append(&mut frame),
        }
        if queue.open.len() >= BATCH_BYTES {
            queue.parts.push_back(mem::take(&mut queue.open));
        }
        if frame.capacity() <= SPARE_BYTES_MAX {
            queue.spare = frame;
        }
        let writer = queue.writer.take();
        drop(guard);
        if let Some(writer) = writer {
            writer.wake();
        }
        Ok(())
    }

    /// Waits until there are frames or the outbox is sealed.
    pub(crate) async fn wait_for_frames(&self) {
        poll_fn(|cx| self.poll_frames(cx)).await;
    }

    /// Replaces the content of `batch` with some of the queued frames. Returns `false` if there are none.
    pub(crate) fn take(&self, batch: &mut Vec<u8>) -> bool {
        batch.clear();
        if batch.capacity() > SPARE_BYTES_MAX {
            *batch = Vec::new();
        }
        let mut queue = self.lock();
        if queue.bytes == 0 {
            return false;
        }
        match queue.parts.pop_front() {
            Some(part) => *batch = part,
            None => mem::swap(&mut queue.open, batch),
        }
        let (before, room_at) = (queue.bytes, queue.room_at);
        queue.bytes -= batch.len();
        let crossed = before > room_at && queue.bytes <= room_at;
        if queue.bytes == 0 {
            queue.room_at = self.bounds.all / 2;
        }
        drop(queue);
        if crossed {
            self.has_room.notify_waiters();
        }
        self.sent.iter().for_each(|sent| sent.increment(batch.len() as u64));
        true
    }

    /// Returns the lane of this outbox.
    pub(crate) fn lane(&self) -> Lane {
        self.lane
    }

    /// Returns how many bytes wait.
    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    /// Refuses further frames. Queued frames are still written.
    pub(crate) fn seal(&self) {
        let writer = {
            let mut queue = self.lock();
            queue.sealed = true;
            queue.writer.take()
        };
        if let Some(writer) = writer {
            writer.wake();
        }
        self.has_room.notify_waiters();
    }

    /// Waits until the outbox is half empty and has room for the largest frame that was refused since it was last
    /// empty, or until it is sealed.
    pub(crate) async fn room(&self) {
        loop {
            let has_room = self.has_room.notified();
            {
                let queue = self.lock();
                if queue.sealed || queue.bytes <= queue.room_at {
                    return;
                }
            }
            has_room.await;
        }
    }

    fn poll_frames(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut queue = self.lock();
        if queue.bytes > 0 || queue.sealed {
            return Poll::Ready(());
        }
        match &mut queue.writer {
            Some(writer) => writer.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        Poll::Pending
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;

    fn outbox(bounds: Bounds) -> Outbox {
        Outbox::new(Lane::Bulk, bounds)
    }

    fn push(outbox: &Outbox, bytes: usize) -> Result<(), SendFailure> {
        outbox.push(Kind::RAFT, |out| out.resize(out.len() + bytes, 7))
    }

    fn next(outbox: &Outbox) -> Option<usize> {
        let mut batch = Vec::new();
        outbox.take(&mut batch).then_some(batch.len())
    }

    #[test]
    fn frames_are_taken_whole_and_in_batches() {
        let outbox = outbox(Lane::Bulk.bounds());
        for _ in 0..10 {
            push(&outbox, 100 << 10).unwrap();
        }
        let frame = (100 << 10) + 5;
        assert_eq!(
            [(); 5].map(|()| next(&outbox)),
            [Some(3 * frame), Some(3 * frame), Some(3 * frame), Some(frame), None]
        );
    }

    #[test]
    fn a_ping_leaves_while_the_encoding_of_a_large_frame_is_held() {
        let (outbox, (left, has_left)) = (Outbox::new(Lane::Control, Lane::Control.bounds()), mpsc::channel());
        thread::scope(|threads| {
            let held = |out: &mut Vec<u8>| {
                threads.spawn(|| {
                    outbox.push(Kind::PING, |_| {}).unwrap();
                    left.send(next(&outbox)).unwrap();
                });
                assert_eq!(has_left.recv_timeout(Duration::from_secs(20)), Ok(Some(HEAD_BYTES)));
                out.resize(out.len() + (8 << 20), 7);
            };
            outbox.push(Kind::RAFT, held).unwrap();
        });
        assert_eq!(next(&outbox), Some((8 << 20) + HEAD_BYTES));
    }

    #[test]
    fn a_full_lane_refuses_frames_until_it_is_drained() {
        let outbox = outbox(Bounds { frame: 1_000, all: 200 });
        push(&outbox, 100).unwrap();
        let full = push(&outbox, 100).unwrap_err();
        assert_eq!(full, SendFailure::Full { lane: Lane::Bulk, queued: 105, max: 200 });
        push(&outbox, 90).unwrap();
        assert_eq!(next(&outbox), Some(200));
        push(&outbox, 100).unwrap();
    }

    #[test]
    fn an_empty_lane_accepts_the_largest_frame_and_never_a_larger_one() {
        let outbox = outbox(Bounds { frame: 1_000, all: 200 });
        push(&outbox, 1_000).unwrap();
        assert!(matches!(push(&outbox, 1), Err(SendFailure::Full { .. })));
        assert_eq!(next(&outbox), Some(1_005));
        assert_eq!(push(&outbox, 1_001).unwrap_err(), SendFailure::TooLarge { bytes: 1_001, max: 1_000 });
        assert_eq!(next(&outbox), None);
    }

    #[test]
    fn there_is_room_again_when_the_lane_is_half_empty() {
        let outbox = outbox(Bounds { frame: 1_000, all: 200 });
        assert!(outbox.room().now_or_never().is_some());
        push(&outbox, 195).unwrap();
        let mut room = Box::pin(outbox.room());
        assert!(room.as_mut().now_or_never().is_none());
        assert_eq!(next(&outbox), Some(200));
        assert!(room.now_or_never().is_some());
        push(&outbox, 195).unwrap();
        let mut room = Box::pin(outbox.room());
        assert!(room.as_mut().now_or_never().is_none());
        outbox.seal();
        assert!(room.now_or_never().is_some());
    }

    #[test]
    fn there_is_room_for_a_refused_large_frame_once_it_fits() {
        let outbox = outbox(Bounds { frame: 1_000, all: 200 });
        push(&outbox, 20).unwrap();
        assert!(matches!(push(&outbox, 190), Err(SendFailure::Full { .. })));
        let mut room = Box::pin(outbox.room());
        assert!(room.as_mut().now_or_never().is_none(), "the frame would be refused again");
        assert_eq!(next(&outbox), Some(25));
        assert!(room.now_or_never().is_some());
        push(&outbox, 190).unwrap();
        assert_eq!(next(&outbox), Some(195));
        push(&outbox, 20).unwrap();
        assert!(outbox.room().now_or_never().is_some(), "an empty lane forgets the refused frames");
    }

    #[test]
    fn large_frames_leave_room_for_small_ones() {
        let outbox = outbox(Lane::Bulk.bounds());
        while push(&outbox, 8 << 20).is_ok() {}
        assert!(outbox.bytes() > BULK_BYTES_MAX / 2);
        (0..BULK_BYTES_MAX >> 23).for_each(|_| push(&outbox, (1 << 20) - 5).unwrap());
    }

    #[test]
    fn a_sealed_outbox_returns_its_frames_and_refuses_new_ones() {
        let outbox = outbox(Lane::Bulk.bounds());
        push(&outbox, 1).unwrap();
        outbox.seal();
        assert_eq!(push(&outbox, 1), Err(SendFailure::NotConnected));
        let mut batch = Vec::new();
        assert!(outbox.take(&mut batch));
        assert!(outbox.wait_for_frames().now_or_never().is_some() && !outbox.take(&mut batch));
    }
}
