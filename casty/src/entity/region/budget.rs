//! Decides how many bytes the entities of a node may take.
//!
//! The size of an entity is an estimate: casty doesn't see the fields that are not persistent, nor how much larger a decoded
//! value is than its encoding. So a budget that is derived from the memory limit also follows the real size of the process.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::MemoryLimit;

/// The part of the memory limit that the process leaves free.
const HEADROOM_SHARE: u64 = 5;

/// The part of the memory limit that entities get, however large the process is.
const SMALLEST_BUDGET_SHARE: u64 = 16;

/// The process is measured whenever entities have added this part of the memory limit.
const MEASURED_SHARE: u64 = 512;

/// It is also measured this often while regions are active, because other parts of the program grow too.
const MEASURING_PERIOD: Duration = Duration::from_secs(1);

/// The memory budget of a node's entities.
pub(crate) struct EntityBudget {
    bytes: AtomicU64,
    /// `None` if the budget is fixed.
    process: Option<ProcessWatch>,
}

struct ProcessWatch {
    limit: MemoryLimit,
    /// The bytes that entities have added since the last measurement.
    added: AtomicU64,
    last: Mutex<(Instant, DerivedBudget)>,
}

/// A budget that follows the size of its process.
#[derive(Clone, Copy, Debug)]
struct DerivedBudget {
    limit: u64,
    bytes: u64,
    /// The largest size of the process since it last left the headroom free.
    peak: u64,
}

impl EntityBudget {
    pub(crate) fn fixed(bytes: u64) -> Self {
        Self { bytes: AtomicU64::new(bytes), process: None }
    }

    pub(crate) fn unlimited() -> Self {
        Self::fixed(u64::MAX)
    }

    /// Derives the budget from the memory limit of the process. It is unlimited if the system doesn't tell the limit.
    pub(crate) fn of_process() -> Self {
        let Some(limit) = MemoryLimit::read() else { return Self::unlimited() };
        let derived = DerivedBudget::new(limit.bytes);
        let watch = ProcessWatch { limit, added: AtomicU64::new(0), last: Mutex::new((Instant::now(), derived)) };
        Self { bytes: AtomicU64::new(derived.bytes), process: Some(watch) }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Notes that entities have been loaded, or have grown.
    pub(super) fn note_added(&self, bytes: u64) {
        if let Some(watch) = &self.process {
            watch.added.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Returns whether entities have added so much that the process has to be [measured](Self::measure).
    #[inline]
    pub(super) fn is_outdated(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.added.load(Ordering::Relaxed) > it.limit.bytes / MEASURED_SHARE)
    }

    /// Adapts a derived budget to the size of the process, unless that was just done. The entities now take `loaded` bytes.
    pub(super) fn measure(&self, loaded: u64, now: Instant) {
        let Some(watch) = &self.process else { return };
        // Another region is measuring.
        let Some(mut last) = watch.last.try_lock() else { return };
        let (measured_at, derived) = &mut *last;
        if !self.is_outdated() && now < *measured_at + MEASURING_PERIOD {
            return;
        }
        *measured_at = now;
        watch.added.store(0, Ordering::Relaxed);

        let Some(used) = watch.limit.used() else { return };
        derived.follow(used, loaded);
        self.bytes.store(derived.bytes, Ordering::Relaxed);
    }
}

impl DerivedBudget {
    fn new(limit: u64) -> Self {
        let usable = limit - limit / HEADROOM_SHARE;
        Self { limit, bytes: usable, peak: usable }
    }

    /// Adapts the budget to a process of `used` bytes, whose entities are estimated at `loaded` bytes.
    fn follow(&mut self, used: u64, loaded: u64) {
        let whole = Self::new(self.limit);
        if used <= whole.peak {
            *self = whole;
        } else if used > self.peak {
            // The allocator may keep what is freed, so the process need not shrink. Only further growth costs more entities.
            let rest = self.bytes.min(loaded).saturating_sub(used - self.peak);
            self.bytes = rest.max(self.limit / SMALLEST_BUDGET_SHARE);
            self.peak = used;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(budget: &mut DerivedBudget, used: u64, loaded: u64) -> u64 {
        budget.follow(used, loaded);
        budget.bytes
    }

    #[test]
    fn entities_stay_while_the_process_leaves_its_headroom_free() {
        assert_eq!(after(&mut DerivedBudget::new(1_600), 1_280, 1_000), 1_280);
    }

    #[test]
    fn entities_make_up_for_each_further_growth_of_the_process() {
        let budget = &mut DerivedBudget::new(1_600);
        assert_eq!(after(budget, 1_290, 400), 390, "the entities are larger than their estimate");
        assert_eq!(after(budget, 1_290, 0), 390, "the allocator has kept their memory, and will use it again");
        assert_eq!(after(budget, 1_285, 390), 390);
        assert_eq!(after(budget, 1_300, 400), 380);
        assert_eq!(after(budget, 1_590, 380), 100, "calls still have to be served");
        assert_eq!(after(budget, 1_000, 100), 1_280);
    }

    #[test]
    fn a_budget_that_the_user_has_set_never_changes() {
        let budget = EntityBudget::fixed(7);
        budget.note_added(u64::MAX);
        budget.measure(u64::MAX, Instant::now() + MEASURING_PERIOD);
        assert_eq!((budget.bytes(), budget.is_outdated()), (7, false));
    }
}
