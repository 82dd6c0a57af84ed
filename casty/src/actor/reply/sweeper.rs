//! Ends asks that take too long. Each system has one task. While any ask waits, the task checks the slots each 10 ms, and those
//! whose deadline is far away each half a second. The check costs an ask nothing, whereas a timer of its own would cost more than the
//! rest of its work.
//!
//! An ask states how long it may take. The first pass that sees the ask fixes its deadline, counted from that pass. So
//! an ask never ends early, and ends late by at most one interval and the granularity of the timer.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};
use tokio::time::Instant;

use crate::actor::waits::cycles::Waits;
use crate::base::spawn_boxed_on;

/// How long a new ask may wait for its first pass.
const INTERVAL: Duration = Duration::from_millis(10);
/// The number of passes without a waiting ask after which the task ends. The next ask that waits starts it again.
const IDLE_PASSES: u32 = 50;
/// A slot whose deadline is at least this many milliseconds away is checked rarely.
const FAR: u64 = 1_000;
/// The number of passes from one check of these slots to the next. They take half of [`FAR`].
const FAR_PASSES: u32 = 50;
/// Marks a [`Due`] that is a duration. Without this bit, a `Due` is a point in the sweeper's time.
const RELATIVE: u64 = 1 << 63;

/// The deadline of an ask, in milliseconds: first the duration that it may take, and later the point in time when it
/// ends. 0 if no caller waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Due(pub(super) u64);

impl Due {
    /// Creates a deadline that ends `time` after the first pass that sees it.
    #[inline]
    pub(crate) fn after(time: Duration) -> Self {
        let ms =
            time.as_secs().saturating_mul(1_000).saturating_add(u64::from(time.subsec_nanos().div_ceil(1_000_000)));
        Self(ms.clamp(1, RELATIVE >> 1) | RELATIVE)
    }

    /// Returns whether no pass has seen the ask yet.
    #[inline]
    pub(super) fn is_new(self) -> bool {
        self.0 & RELATIVE != 0
    }
}

/// A slot that a sweeper checks.
pub(super) trait Timed: Send + Sync {
    /// Returns the [`Due`] of the slot.
    fn due(&self) -> &AtomicU64;
    /// Returns the [`Due`], read under the slot's lock and so ordered with the caller's writes.
    fn due_in_order(&self) -> u64;
    /// Notes that the slot will be checked rarely, if it still has this deadline. Returns `false` if it has another one. A new ask
    /// in the slot ends the deferral, and lets the sweeper [watch](Sweeper::watch) the slot again.
    fn defer(&self, due: Due, deferral: u32) -> bool;
    /// Ends this deferral if the ask was answered or ends before `soon`, and returns whether that is so. Returns `None` if a new ask
    /// has already ended the deferral.
    fn resume(&self, deferral: u32, soon: u64) -> Option<bool>;
    /// Notifies the caller that its time has passed, if it still waits for the ask that had this deadline.
    fn expire(&self, due: Due);
}

/// The deadlines of all asks of one system. The sweeper's task runs on the runtime of the system.
pub(crate) struct Sweeper {
    id: u64,
    epoch: Mutex<Option<Instant>>,
    runtime: Mutex<Option<Handle>>,
    /// The slots to check in every pass, in use or pooled. The next pass removes slots that no longer exist.
    slots: Mutex<Vec<Weak<dyn Timed>>>,
    /// The deferred slots, each with the number of its deferral.
    far: Mutex<Vec<(Weak<dyn Timed>, u32)>>,
    deferrals: AtomicU32,
    awake: AtomicBool,
    /// The wait-for graph of the actors whose handlers wait for other actors; `None` if cycles are not detected.
    waits: Option<Waits>,
}

impl Sweeper {
    pub(crate) fn new(waits: Option<Waits>) -> Arc<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Arc::new(Self {
            id: NEXT.fetch_add(1, Ordering::Relaxed),
            epoch: Mutex::new(None),
            runtime: Mutex::new(None),
            slots: Mutex::new(Vec::new()),
            far: Mutex::new(Vec::new()),
            deferrals: AtomicU32::new(0),
            awake: AtomicBool::new(false),
            waits,
        })
    }

    #[inline]
    pub(in crate::actor) fn waits(&self) -> Option<&Waits> {
        self.waits.as_ref()
    }

    /// Returns an id that distinguishes the slots of different systems.
    #[inline]
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Sets the runtime on which the task runs the next time it starts.
    pub(crate) fn run_on(&self, handle: &Handle) {
        let mut runtime = self.runtime.lock();
        if runtime.as_ref().is_none_or(|old| old.id() != handle.id()) {
            *runtime = Some(handle.clone());
        }
    }

    pub(super) fn watch(&self, slot: Weak<dyn Timed>) {
        self.slots.lock().push(slot);
    }

    /// Starts the task if it is not running. A waiting caller calls this after it has released the lock of its slot.
    #[inline]
    pub(super) fn ensure_awake(self: &Arc<Self>) {
        if !self.awake.load(Ordering::Relaxed) {
            self.wake_up();
        }
    }

    /// Returns the point in time that `due` stands for. It is exact to one interval if the deadline is not fixed yet.
    pub(super) fn instant(&self, due: Due) -> Option<Instant> {
        let ms = Duration::from_millis(due.0 & !RELATIVE);
        match due.0 {
            0 => None,
            due if due & RELATIVE != 0 => Instant::now().checked_add(ms),
            _ => self.epoch().checked_add(ms),
        }
    }

    #[cold]
    fn wake_up(self: &Arc<Self>) {
        let Some(handle) = self.runtime.lock().clone().or_else(|| Handle::try_current().ok()) else { return };
        if !self.awake.swap(true, Ordering::AcqRel) {
            let guard = SweepGuard { sweeper: Arc::clone(self), runtime: handle.id(), done: false };
            spawn_boxed_on(&handle, sweep(guard));
        }
    }

    fn epoch(&self) -> Instant {
        *self.epoch.lock().get_or_insert_with(Instant::now)
    }

    /// Ends the deferrals of slots whose asks were answered or end soon.
    fn resume_slots(&self) {
        let soon = elapsed_ms(self.epoch()) + FAR;
        let mut resumed = Vec::new();
        self.far.lock().retain(|(weak, deferral)| {
            let resumes = weak.upgrade().and_then(|slot| slot.resume(*deferral, soon));
            if resumes == Some(true) {
                resumed.push(Weak::clone(weak));
            }
            resumes == Some(false)
        });
        self.slots.lock().append(&mut resumed);
    }

    /// Returns the number of a new deferral.
    fn next_deferral(&self) -> u32 {
        self.deferrals.fetch_add(1, Ordering::Relaxed).wrapping_add(1).max(1)
    }

    /// Checks every slot that is not deferred. Returns whether any caller waits, and in how many milliseconds the next ask ends.
    fn pass(&self) -> Pass {
        let epoch = self.epoch();
        let mut pass = Pass { epoch, now: elapsed_ms(epoch), waiting: false, next: u64::MAX };
        let (mut far, deferral) = (Vec::new(), self.next_deferral());
        // Take the slots out, so that a caller that needs a new slot does not wait for the pass.
        let mut slots = std::mem::take(&mut *self.slots.lock());
        slots.retain(|slot| {
            let is_far = slot.upgrade().map(|slot| pass.check(&*slot, deferral));
            if is_far == Some(true) {
                far.push((slot.clone(), deferral));
            }
            is_far == Some(false)
        });
        let mut kept = self.slots.lock();
        slots.append(&mut kept);
        *kept = slots;
        drop(kept);
        let mut deferred = self.far.lock();
        deferred.append(&mut far);
        pass.waiting |= !deferred.is_empty();
        pass
    }

    /// Returns whether any caller waits, ordered with [`ensure_awake`](Self::ensure_awake).
    fn has_waiting(&self) -> bool {
        let mut slots: Vec<_> = self.slots.lock().iter().filter_map(Weak::upgrade).collect();
        slots.extend(self.far.lock().iter().filter_map(|(slot, _)| slot.upgrade()));
        slots.iter().any(|slot| slot.due_in_order() != 0)
    }
}

struct Pass {
    epoch: Instant,
    /// When the pass started.
    now: u64,
    waiting: bool,
    /// The milliseconds until the next ask ends.
    next: u64,
}

impl Pass {
    /// Ends an ask whose time has passed. Returns whether the slot was deferred.
    fn check(&mut self, slot: &dyn Timed, deferral: u32) -> bool {
        let mut due = slot.due().load(Ordering::Relaxed);
        if due == 0 {
            return false;
        }
        self.waiting = true;
        if due & RELATIVE != 0 {
            // Count from now and not from the start of the pass, because the pass may take long and the ask may be
            // younger. Add 1, because the clock is rounded down.
            let deadline = elapsed_ms(self.epoch) + 1 + (due & !RELATIVE);
            let exchange = slot.due().compare_exchange(due, deadline, Ordering::Relaxed, Ordering::Relaxed);
            if exchange.is_err() {
                // The ask was answered meanwhile, and the slot may hold another one. The next pass will see it.
                return false;
            }
            due = deadline;
        } else if due > self.now + FAR && slot.defer(Due(due), deferral) {
            // An earlier pass has already seen this ask, so it takes long.
            return true;
        }
        if due <= self.now {
            slot.expire(Due(due));
            return false;
        }
        self.next = self.next.min(due - self.now);
        false
    }
}

fn elapsed_ms(epoch: Instant) -> u64 {
    u64::try_from(Instant::now().saturating_duration_since(epoch).as_millis()).unwrap_or(RELATIVE >> 2)
}

async fn sweep(mut guard: SweepGuard) {
    let (mut idle_passes, mut until_far) = (0, FAR_PASSES);
    loop {
        let sweeper = &guard.sweeper;
        until_far -= 1;
        if until_far == 0 {
            until_far = FAR_PASSES;
            sweeper.resume_slots();
        }
        let pass = sweeper.pass();
        idle_passes = if pass.waiting { 0 } else { idle_passes + 1 };
        if idle_passes >= IDLE_PASSES {
            sweeper.awake.store(false, Ordering::Release);
            if !sweeper.has_waiting() || sweeper.awake.swap(true, Ordering::AcqRel) {
                // No caller waits, or a waiting caller has started another task.
                guard.done = true;
                return;
            }
        }
        tokio::time::sleep(INTERVAL.min(Duration::from_millis(pass.next))).await;
    }
}

/// Marks the sweeper as asleep when the runtime drops the task.
struct SweepGuard {
    sweeper: Arc<Sweeper>,
    runtime: Id,
    /// Whether the task has ended by itself.
    done: bool,
}

impl Drop for SweepGuard {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        self.sweeper.awake.store(false, Ordering::Release);
        // This runtime is shutting down. The system may already use another one.
        let moved = self.sweeper.runtime.lock().as_ref().is_some_and(|handle| handle.id() != self.runtime);
        if moved && self.sweeper.has_waiting() {
            self.sweeper.wake_up();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::super::{Wait, pair};
    use super::*;

    fn waits(wait: &mut Wait<u64>) -> bool {
        wait.poll(&mut std::task::Context::from_waker(Waker::noop())).is_pending()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slot_is_checked_rarely_only_while_its_ask_takes_long() {
        let sweeper = Sweeper::new(None);
        let counts = || (sweeper.slots.lock().len(), sweeper.far.lock().len());
        for _ in 0..3 {
            let (port, mut wait) = pair(&sweeper, Due::after(Duration::from_secs(3_600)));
            assert!(waits(&mut wait));
            sweeper.pass();
            assert_eq!(counts(), (1, 0), "most asks end before the second pass");
            sweeper.pass();
            sweeper.resume_slots();
            assert_eq!(counts(), (0, 1));
            port.reply(1);
            assert!(!waits(&mut wait));
            // The next ask gets the same slot.
            let (port, mut wait) = pair(&sweeper, Due::after(Duration::from_secs(3_600)));
            assert!(waits(&mut wait));
            sweeper.resume_slots();
            assert_eq!(counts(), (1, 0));
            port.reply(1);
            assert!(!waits(&mut wait));
        }
    }
}
