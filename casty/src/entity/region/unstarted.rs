//! The singletons that an open region should run, and does not.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::SmallMap;

/// A singleton has this time to load and to finish its `on_start`, before operators are notified.
const STARTS_WITHIN: Duration = Duration::from_secs(5);

/// The time of the first attempt to start each such singleton, by the tag of its type. This covers all causes, also a hook that hangs.
#[derive(Default)]
pub(crate) struct Unstarted(Mutex<SmallMap<u32, Instant>>);

impl Unstarted {
    pub(super) fn attempt(&self, entity_type: u32) {
        self.0.lock().entry(entity_type).or_insert_with(Instant::now);
    }

    pub(super) fn started(&self, entity_type: u32) {
        self.0.lock().remove(&entity_type);
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Returns the singletons whose time is over.
    pub(crate) fn late(&self) -> Vec<u32> {
        self.0.lock().iter().filter(|(_, since)| since.elapsed() >= STARTS_WITHIN).map(|(tag, _)| *tag).collect()
    }
}
