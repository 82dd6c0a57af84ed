//! Requests whose callers no longer wait, although their handlers have not run yet.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::base::{RequestId, StableMap};

/// The requests in the mailboxes of a region's entities whose callers have given them up. Without this, a node with too much work would
/// only do what nobody waits for any more.
#[derive(Default)]
pub(super) struct GivenUp {
    requests: Mutex<StableMap<RequestId, ()>>,
    number: AtomicUsize,
}

impl GivenUp {
    pub(super) fn contains(&self, request: RequestId) -> bool {
        self.number.load(Ordering::Relaxed) > 0 && self.requests.lock().contains_key(&request)
    }

    pub(super) fn insert(&self, request: RequestId) {
        self.change(|requests| requests.insert(request, ()));
    }

    pub(super) fn remove(&self, request: RequestId) {
        if self.number.load(Ordering::Relaxed) > 0 {
            self.change(|requests| requests.remove(&request));
        }
    }

    #[cfg(feature = "sim-core")]
    pub(super) fn len(&self) -> usize {
        self.number.load(Ordering::Relaxed)
    }

    /// Removes all requests, because the region closes.
    pub(super) fn clear(&self) {
        self.change(StableMap::clear);
    }

    fn change<T>(&self, change: impl FnOnce(&mut StableMap<RequestId, ()>) -> T) {
        let mut requests = self.requests.lock();
        change(&mut requests);
        self.number.store(requests.len(), Ordering::Relaxed);
    }
}
