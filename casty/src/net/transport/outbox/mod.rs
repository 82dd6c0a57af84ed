//! The outgoing frames of one lane.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::frame_queue::{FrameQueue, QueueId};
use super::window::SendWindow;
use crate::base::GroupId;
use crate::base::meters::Counter;
use crate::net::SendFailure;
use crate::net::limits::{
    BATCH_BYTES, BULK_BYTES_MAX, CONTROL_BYTES_MAX, GROUP_BYTES_MAX, LARGE_FRAME_BYTES, OVERTAKEN_BYTES_MIN,
    SPARE_BYTES_MAX, SPLIT_BYTES_MAX,
};
use crate::net::wire::{FRAME_BYTES_MAX, HEAD_BYTES, Kind, append, compress};

/// The most empty buffers that an outbox keeps for its next frames.
const SPARE_BUFFERS_MAX: usize = 3;

/// A lane of a link. Frames of one lane keep their order, except that a large [`REPLY`](Kind::REPLY) may be overtaken. There is no
/// order between the lanes, and neither waits for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    /// Urgent frames: heartbeats, votes, gossip, and control messages between nodes.
    Control,
    /// All other frames.
    Bulk,
}

/// The frames behind which a frame leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// The earlier frames of the main queue.
    Main,
    /// The same for a small reply of a region. A large one has a queue of its own, so that it holds back no calls.
    Reply,
    /// The earlier entries and chunks of this group.
    Group(GroupId),
}

impl Order {
    /// Returns the order of a frame, or of one that relays it.
    pub(crate) fn of(kind: Kind) -> Self {
        if kind == Kind::REPLY { Self::Reply } else { Self::Main }
    }

    fn queue(self, bytes: usize) -> QueueId {
        match self {
            Self::Reply if bytes > OVERTAKEN_BYTES_MIN => QueueId::LARGE_REPLIES,
            Self::Main | Self::Reply => QueueId::MAIN,
            Self::Group(group) => QueueId::of_group(group),
        }
    }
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
    /// Notified when the queue of a group that waits for it has become empty, and when the outbox is sealed.
    group_sent: Notify,
    /// Counts the bytes that leave.
    sent: Option<Counter>,
    /// The number of frames that have arrived on the connection of a client.
    arrivals: AtomicU64,
}

/// The limits of an outbox, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// The limit for the body of one frame.
    pub(crate) frame: usize,
    /// The limit for all waiting frames together.
    pub(crate) all: usize,
}

/// How busy a lane is at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkLoad {
    /// Whether frames wait because the connection takes no more.
    pub(crate) is_full: bool,
    /// The bytes that have left since the link opened.
    pub(crate) sent_bytes: u64,
}

#[derive(Default)]
struct Queue {
    /// The queues that have frames, in the order of their turns.
    queues: VecDeque<FrameQueue>,
    /// Empty buffers in which the next frames are encoded.
    spare: Vec<Vec<u8>>,
    /// The bytes in all queues but those of groups, which wait by themselves.
    bytes: usize,
    /// The number of frames that were queued.
    pushed: u64,
    /// The bytes that the writer has taken.
    taken_bytes: u64,
    /// The size of the frames that leave in pieces.
    split_bytes: usize,
    /// `None` if the peer echoes no marks.
    window: Option<SendWindow>,
    /// The latest mark of the peer, until its echo is sent.
    owed_echo: Option<u64>,
    /// Whether a mark is sent even without frames.
    owes_mark: bool,
    /// Whether a group may be waiting for [`Outbox::group_sent`].
    has_waiting_groups: bool,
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
        Self {
            lane,
            bounds,
            compress_above: None,
            queue,
            has_room: Notify::new(),
            group_sent: Notify::new(),
            sent: None,
            arrivals: AtomicU64::new(0),
        }
    }

    /// Limits the bytes in flight from now on, and splits large frames. The peer must [support](crate::net::wire::Terms::has_window) that.
    pub(in crate::net) fn open_window(&self) {
        self.lock().window = Some(SendWindow::new(Instant::now()));
        // The window learns the round trip while the link is empty.
        self.probe();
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
        self.push_in(Order::of(kind), kind, encode).map(drop)
    }

    /// Like [`push`](Self::push), with another order than that of the kind. Returns whether the frame's group should
    /// [wait](Self::group_sent) before it sends more.
    pub(crate) fn push_in(
        &self,
        order: Order,
        kind: Kind,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<bool, SendFailure> {
        let mut frame = self.begin(order)?;
        append(&mut frame, kind, self.bounds.frame, encode)
            .map_err(|too_large| SendFailure::TooLarge { bytes: too_large.bytes, max: too_large.max })?;
        self.compress(&mut frame, kind);
        self.queue_frame(order.queue(frame.len()), frame)
    }

    /// Returns an empty buffer, unless no frame can be queued.
    fn begin(&self, order: Order) -> Result<Vec<u8>, SendFailure> {
        let mut queue = self.lock();
        if !matches!(order, Order::Group(_)) {
            self.check(&queue, 1, self.bounds.all)?;
        }
        Ok(queue.spare.pop().unwrap_or_default())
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
        // The setting promises that only messages and replies take the time of a compression.
        if kind != Kind::RAFT
            && self.compress_above.is_some_and(|above| body.len() > above)
            && let Some(compressed) = compress(kind, body)
        {
            frame.clear();
            // The compressed frame is smaller than the original one, which was within the limit.
            let _ = append(frame, Kind::COMPRESSED, self.bounds.frame, |out| out.extend_from_slice(&compressed));
        }
    }

    fn queue_frame(&self, id: QueueId, frame: Vec<u8>) -> Result<bool, SendFailure> {
        let mut queue = self.lock();
        if !id.is_of_group() {
            self.make_room(&mut queue, frame.len())?;
        } else if queue.sealed {
            return Err(SendFailure::NotConnected);
        }

        queue.pushed += 1;
        let waiting = queue.push(id, frame);
        if queue.has_window_room() {
            wake_writer(queue);
        }
        Ok(id.is_of_group() && waiting > GROUP_BYTES_MAX)
    }

    /// Counts a frame towards the limit of the lane.
    fn make_room(&self, queue: &mut Queue, added: usize) -> Result<(), SendFailure> {
        let all = self.bounds.all;
        let leaves_room = self.lane == Lane::Bulk && added > LARGE_FRAME_BYTES;
        let max = if leaves_room { all - all / 8 } else { all };
        if let Err(refused) = self.check(queue, added, max) {
            queue.room_at = queue.room_at.min(max.saturating_sub(added));
            return Err(refused);
        }
        queue.bytes += added;
        Ok(())
    }

    /// Waits until there is something to write, or the outbox is sealed.
    pub(crate) async fn wait_for_frames(&self) {
        poll_fn(|cx| self.poll_frames(cx)).await;
    }

    /// Replaces the content of `batch` with what may be written now. Returns `false` if the outbox is sealed, and all has been taken.
    pub(crate) fn take(&self, batch: &mut Vec<u8>) -> bool {
        batch.clear();
        if batch.capacity() > SPARE_BYTES_MAX {
            *batch = Vec::new();
        }

        let mut queue = self.lock();
        let (before, room_at) = (queue.bytes, queue.room_at);
        let has_sent_group = queue.take_turns(batch);
        queue.take_marks(batch);
        queue.taken_bytes += batch.len() as u64;
        let crossed = before > room_at && queue.bytes <= room_at;
        if queue.bytes == 0 {
            queue.room_at = self.bounds.all / 2;
        }
        let wakes_groups = has_sent_group && std::mem::take(&mut queue.has_waiting_groups);
        let goes_on = !batch.is_empty() || !queue.sealed;
        drop(queue);

        if crossed {
            self.has_room.notify_waiters();
        }
        if wakes_groups {
            self.group_sent.notify_waiters();
        }
        self.sent.iter().for_each(|sent| sent.increment(batch.len() as u64));
        goes_on
    }

    /// Has the echo of a mark of the peer sent.
    pub(super) fn owe_echo(&self, number: u64) {
        let mut queue = self.lock();
        queue.owed_echo = Some(number);
        wake_writer(queue);
    }

    /// Takes the echo of a mark, which makes room in the window.
    pub(super) fn confirm(&self, number: u64) {
        let mut queue = self.lock();
        let has_backlog = !queue.queues.is_empty();
        if let Some(window) = &mut queue.window {
            window.echo(number, Instant::now(), has_backlog);
        }
        if has_backlog {
            wake_writer(queue);
        }
    }

    /// Has a mark sent, so that a peer that is alive answers.
    pub(in crate::net) fn probe(&self) {
        let mut queue = self.lock();
        queue.owes_mark = true;
        wake_writer(queue);
    }

    /// Counts a frame that has arrived on the connection of this outbox.
    pub(super) fn note_arrival(&self) {
        self.arrivals.fetch_add(1, Ordering::Relaxed);
    }

    pub(in crate::net) fn arrivals(&self) -> u64 {
        self.arrivals.load(Ordering::Relaxed)
    }

    /// Returns the number of frames that were queued.
    pub(in crate::net) fn pushed(&self) -> u64 {
        self.lock().pushed
    }

    /// Returns whether frames wait for a peer that has not read the earlier ones in time.
    pub(super) fn is_stuck(&self, patience: Duration) -> bool {
        let queue = self.lock();
        !queue.queues.is_empty() && queue.window.as_ref().is_some_and(|it| it.is_stuck(Instant::now(), patience))
    }

    pub(in crate::net) fn load(&self) -> LinkLoad {
        let queue = self.lock();
        let waiting: usize = queue.queues.iter().map(FrameQueue::bytes).sum();
        // More than one batch piles up only while the writer waits for the socket.
        let is_full = waiting > BATCH_BYTES || waiting > 0 && !queue.has_window_room();
        LinkLoad { is_full, sent_bytes: queue.taken_bytes }
    }

    /// Returns whether frames of a group wait.
    pub(crate) fn has_frames_of(&self, group: GroupId) -> bool {
        self.lock().has_frames_of(group)
    }

    /// Waits until the frames of a group have left, or the outbox is sealed.
    pub(crate) async fn group_sent(&self, group: GroupId) {
        loop {
            let sent = self.group_sent.notified();
            {
                let mut queue = self.lock();
                if queue.sealed || !queue.has_frames_of(group) {
                    return;
                }
                queue.has_waiting_groups = true;
            }
            sent.await;
        }
    }

    /// Returns the lane of this outbox.
    pub(crate) fn lane(&self) -> Lane {
        self.lane
    }

    /// Returns how many bytes wait, without those of groups.
    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    /// Refuses further frames. Queued frames are still written.
    pub(crate) fn seal(&self) {
        let mut queue = self.lock();
        queue.sealed = true;
        wake_writer(queue);
        self.has_room.notify_waiters();
        self.group_sent.notify_waiters();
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
        let has_frames = !queue.queues.is_empty() && queue.has_window_room();
        if has_frames || queue.owed_echo.is_some() || queue.owes_mark || queue.sealed {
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

impl Queue {
    /// Appends a frame to a queue, and returns how many bytes then wait in that queue.
    fn push(&mut self, id: QueueId, mut frame: Vec<u8>) -> usize {
        let Some(frames) = self.queues.iter_mut().find(|frames| frames.id == id) else {
            let bytes = frame.len();
            self.queues.push_back(FrameQueue::new(id, frame));
            return bytes;
        };
        frames.push(&mut frame);
        let bytes = frames.bytes();
        self.keep_spare(frame);
        bytes
    }

    fn keep_spare(&mut self, buffer: Vec<u8>) {
        let kept: usize = self.spare.iter().map(Vec::capacity).sum();
        if self.spare.len() < SPARE_BUFFERS_MAX && kept + buffer.capacity() <= SPARE_BYTES_MAX {
            self.spare.push(buffer);
        }
    }

    fn has_frames_of(&self, group: GroupId) -> bool {
        self.queues.iter().any(|frames| frames.id == QueueId::of_group(group))
    }

    /// A sealed outbox needs no room, because the peer may have stopped writing echoes.
    fn has_window_room(&self) -> bool {
        self.sealed || self.window.as_ref().is_none_or(SendWindow::has_room)
    }

    /// Lets the queues fill a batch in turn. Returns whether the queue of a group has become empty.
    fn take_turns(&mut self, batch: &mut Vec<u8>) -> bool {
        if let Some(window) = self.window.as_mut().filter(|window| window.has_grown()) {
            window.shrink_if_unused(Instant::now());
        }

        let mut has_sent_group = false;
        while batch.len() < BATCH_BYTES
            && self.has_window_room()
            && let Some(mut frames) = self.queues.pop_front()
        {
            let bytes = self.take_turn(&mut frames, batch);
            if !frames.id.is_of_group() {
                self.bytes -= bytes;
            }

            if frames.bytes() > 0 {
                self.queues.push_back(frames);
            } else {
                has_sent_group |= frames.id.is_of_group();
                self.keep_spare(frames.into_buffer());
            }
        }
        has_sent_group
    }

    /// Returns the number of bytes that a queue has added to the batch. It only adds none while another queue sends pieces.
    fn take_turn(&mut self, frames: &mut FrameQueue, batch: &mut Vec<u8>) -> usize {
        let Some(window) = &mut self.window else { return frames.take_part(batch) };
        self.split_bytes -= frames.split_bytes();
        let bytes = frames.take_turn(window.turn_bytes(), SPLIT_BYTES_MAX - self.split_bytes, batch);
        self.split_bytes += frames.split_bytes();

        if window.count(bytes) {
            append_number(batch, Kind::MARK, window.mark(Instant::now()));
        }
        bytes
    }

    /// Adds the echo and the mark that are due. They need no room in the window.
    fn take_marks(&mut self, batch: &mut Vec<u8>) {
        if let Some(number) = self.owed_echo.take() {
            append_number(batch, Kind::ECHO, number);
        }
        if std::mem::take(&mut self.owes_mark)
            && let Some(window) = &mut self.window
        {
            append_number(batch, Kind::MARK, window.mark(Instant::now()));
        }
    }
}

fn append_number(batch: &mut Vec<u8>, kind: Kind, number: u64) {
    // Without a limit, this cannot fail.
    let _ = append(batch, kind, usize::MAX, |out| out.extend_from_slice(&number.to_le_bytes()));
}

/// Releases the lock, and wakes the lane's writer if it waits.
fn wake_writer(mut queue: MutexGuard<'_, Queue>) {
    let writer = queue.writer.take();
    drop(queue);
    if let Some(writer) = writer {
        writer.wake();
    }
}

#[cfg(test)]
mod tests;
