//! The asks of this node that wait for replies from actors on other nodes.

use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use crate::actor::AskFailure;
use crate::actor::reply::ReplySlot;
use crate::base::{NodeKey, SharedSort, StableMap};

/// The table is split by ask number into this many parts, so that callers on different threads rarely wait for the same
/// lock.
const PARTS: usize = 16;

/// The largest number of unanswered asks in one part. All parts together hold about a million.
const PART_ASKS_MAX: usize = 1 << 16;

/// The largest number of unanswered asks of one node.
pub(super) const ASKS_MAX: usize = PARTS * PART_ASKS_MAX;

/// When a part has this many asks, those whose callers no longer wait are removed. After that, the threshold of the part
/// is twice the number of the remaining asks, but never less than this.
const SWEEP_AT: usize = 256;

/// The unanswered asks of one node. Numbers are never used twice, so a late answer matches no other ask.
pub(super) struct Asks {
    next: AtomicU64,
    parts: [Aligned; PARTS],
}

/// A part that shares no cache line with others. Otherwise a thread that locks one part would slow down threads that
/// use other parts.
#[repr(align(128))]
struct Aligned(Mutex<Part>);

struct Part {
    asks: StableMap<u64, (NodeKey, Arc<dyn ReplySlot>)>,
    sweep_at: usize,
}

impl Asks {
    /// Creates an empty table. Asks are numbered from `first`.
    pub(super) fn counting_from(first: u64) -> Self {
        let part = || Aligned(Mutex::new(Part { asks: StableMap::default(), sweep_at: SWEEP_AT }));
        Self { next: AtomicU64::new(first), parts: std::array::from_fn(|_| part()) }
    }

    /// Registers a new ask to `peer` and returns its number. Returns the slot as an error if there are too many asks.
    pub(super) fn begin(&self, peer: NodeKey, slot: Arc<dyn ReplySlot>) -> Result<u64, Arc<dyn ReplySlot>> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let mut part = self.part(id);
        if part.asks.len() >= part.sweep_at {
            part.asks.retain(|_, (_, slot)| !slot.is_abandoned());
            part.sweep_at = (2 * part.asks.len()).clamp(SWEEP_AT, PART_ASKS_MAX);
        }
        if part.asks.len() >= PART_ASKS_MAX {
            return Err(slot);
        }
        part.asks.insert(id, (peer, slot));
        Ok(id)
    }

    /// Removes an ask to `peer` and returns its slot. Returns `None` if the ask was removed before, or if it was sent to
    /// another node.
    pub(super) fn end(&self, id: u64, peer: NodeKey) -> Option<Arc<dyn ReplySlot>> {
        let mut part = self.part(id);
        let Entry::Occupied(ask) = part.asks.entry(id) else { return None };
        (ask.get().0 == peer).then(|| ask.remove().1)
    }

    /// Fails all asks to `peer`. Their outcome is unknown.
    pub(super) fn lost(&self, peer: NodeKey, why: &str) {
        self.fail(|of| of == peer, why);
    }

    /// Fails all asks. Their outcome is unknown.
    pub(super) fn all_lost(&self, why: &str) {
        self.fail(|_| true, why);
    }

    fn fail(&self, of: impl Fn(NodeKey) -> bool, why: &str) {
        let mut lost = Vec::new();
        for Aligned(part) in &self.parts {
            let mut part = part.lock();
            lost.extend(part.asks.extract_if(|_, (peer, _)| of(*peer)));
        }
        // Fail the asks in their original order, so that runs can be repeated, and without a lock, because the callers
        // may run at once.
        lost.shared_sort_by_key(|(id, _)| *id);
        for (_, (_, slot)) in lost {
            slot.fail(AskFailure::Unknown { reason: why.to_owned() });
        }
    }

    fn part(&self, id: u64) -> MutexGuard<'_, Part> {
        self.parts[(id % PARTS as u64) as usize].0.lock()
    }
}
