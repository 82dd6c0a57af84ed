//! Shares the places for streams among callers. One caller may have all of them, until another one needs some.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::meters;

#[derive(Default)]
pub(super) struct Places {
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    /// The tokens that end the streams of each caller, by their numbers.
    by_caller: HashMap<Arc<str>, BTreeMap<u64, CancellationToken>>,
    count: usize,
    next_number: u64,
}

/// The place of one stream, until this is dropped.
pub(super) struct Place {
    places: Arc<Places>,
    caller: Arc<str>,
    number: u64,
}

impl Places {
    /// Takes a place, unless the caller has its share. `end` is cancelled if another caller gets the place. No place is
    /// free beyond `limit`.
    pub(super) fn take(self: &Arc<Self>, caller: Arc<str>, end: CancellationToken, limit: usize) -> Option<Place> {
        let mut taken = self.taken.lock();
        if taken.count < limit {
            taken.count += 1;
        } else {
            let own = taken.by_caller.get(&caller).map_or(0, BTreeMap::len);
            let most = taken.by_caller.values_mut().max_by_key(|streams| streams.len())?;
            // With a difference of one, two callers would take the place from each other in turn.
            if most.len() < own + 2 {
                return None;
            }
            let (_, newest) = most.pop_last()?;
            newest.cancel();
        }
        let number = taken.next_number;
        taken.next_number += 1;
        taken.by_caller.entry(caller.clone()).or_default().insert(number, end);
        meters::open_streams().increment(1.0);
        Some(Place { places: self.clone(), caller, number })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        meters::open_streams().decrement(1.0);
        let mut taken = self.places.taken.lock();
        let Some(streams) = taken.by_caller.get_mut(&self.caller) else { return };
        // The place is no longer listed if another caller has got it.
        let was_listed = streams.remove(&self.number).is_some();
        if streams.is_empty() {
            taken.by_caller.remove(&self.caller);
        }
        taken.count -= usize::from(was_listed);
    }
}
