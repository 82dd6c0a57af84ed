//! Empty buffers for messages, kept per thread. An idle actor does not keep the buffers of its bursts, and repeated bursts
//! allocate nothing, unless they are larger than [`LARGEST`] or [`LARGEST_BYTES`].

use std::task::Waker;

use super::gate::wake;
use super::recycle;

/// An idle actor keeps a buffer that holds at most this many messages, and returns larger ones to a pool. Large buffers can
/// move between threads: a sender takes one from the pool of its own thread, and the actor returns it to the pool of another
/// thread. The small buffer stays with the actor, so short bursts do not move buffers.
const SMALL: usize = 4;
/// It also keeps at most this many bytes in each of its two buffers.
const SMALL_BYTES: usize = 2 << 10;
/// Each new buffer is this many times as large as the previous one.
const GROWTH: usize = 4;
/// Buffers for more messages or with more bytes are not kept, because a burst in an unbounded mailbox can be of any size.
const LARGEST: usize = 4096;
const LARGEST_BYTES: usize = 256 << 10;
/// How many buffers of one size class and type a thread keeps.
const KEPT_MAX: usize = 16;

const SMALL_POOL: u64 = 0;
const LARGE_POOL: u64 = 1;

pub(super) fn is_large<T>(buffer: &Vec<T>) -> bool {
    buffer.capacity() > SMALL || bytes(buffer) > SMALL_BYTES
}

fn bytes<T>(buffer: &Vec<T>) -> usize {
    buffer.capacity() * size_of::<T>()
}

/// Keeps an empty buffer for reuse.
#[cold]
#[inline(never)]
pub(super) fn keep<T: 'static>(buffer: Vec<T>) {
    if (1..=LARGEST).contains(&buffer.capacity()) && bytes(&buffer) <= LARGEST_BYTES {
        let pool = if is_large(&buffer) { LARGE_POOL } else { SMALL_POOL };
        drop(recycle::give(pool, KEPT_MAX, buffer));
    }
}

/// Makes room for at least one more message.
#[cold]
#[inline(never)]
pub(super) fn grow<T: 'static>(items: &mut Vec<T>) {
    let capacity = items.capacity();
    let pool = if capacity < SMALL && SMALL * size_of::<T>() <= SMALL_BYTES { SMALL_POOL } else { LARGE_POOL };
    // A buffer that is too small is dropped, so that only large buffers remain in the long run.
    let kept = recycle::take(pool).filter(|kept: &Vec<T>| kept.capacity() > capacity);
    let mut buffer = kept.unwrap_or_else(|| Vec::with_capacity(SMALL.max(capacity * GROWTH)));
    buffer.append(items);
    keep(std::mem::replace(items, buffer));
}

/// Returns a buffer for wakers.
#[inline(never)]
pub(super) fn wakers() -> Vec<Waker> {
    recycle::take(LARGE_POOL).unwrap_or_default()
}

/// Wakes all tasks, and keeps the buffer for reuse. The caller must not hold a lock.
#[inline(never)]
pub(super) fn wake_and_keep(mut wakers: Vec<Waker>) {
    wake(wakers.drain(..));
    drop(recycle::give(LARGE_POOL, 1, wakers));
}
