//! Lets code that cannot `await` wait for a disk, without stopping the other tasks of its thread.
//!
//! A handler reads a map, and a runner reads its rows, by plain calls. Only the file knows whether such a call reaches a slow disk. Before
//! it does, the thread passes its other tasks to a new worker. That needs a runtime with several threads.

// Only the tables of a cluster are on a disk.
#![cfg_attr(not(feature = "cluster"), allow(dead_code))]

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, RuntimeFlavor};

/// The most reads that one reader has under way.
pub(crate) const DISK_READS_MAX: usize = 16;

/// The name of the threads that read ahead.
pub(crate) const READER: &str = "casty-read";

thread_local! {
    static IS_ALLOWED: Cell<bool> = const { Cell::new(false) };
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static HELD: RefCell<Option<Arc<dyn Lendable>>> = const { RefCell::new(None) };
}

/// A place among a limited number of threads. Others may use it while its holder waits for a disk.
pub(crate) trait Lendable {
    /// Lets another thread take the place. Returns `false` if too many places are lent.
    fn lend(&self) -> bool;

    /// Ends a loan. It never waits.
    fn take_back(&self);
}

/// Sets the place that this thread holds.
pub(crate) fn hold(place: Option<Arc<dyn Lendable>>) {
    // A thread that ends may have dropped its local values already.
    let _ = HELD.try_with(|held| held.replace(place));
}

/// Runs `read`, which may [`wait`]. Only tasks of casty call this, because tokio panics if the task of a `LocalSet` gives up its thread.
pub(crate) fn allow<T>(read: impl FnOnce() -> T) -> T {
    struct Allowed(bool);
    impl Drop for Allowed {
        fn drop(&mut self) {
            IS_ALLOWED.set(self.0);
        }
    }
    let _allowed = Allowed(IS_ALLOWED.replace(true));
    read()
}

/// Runs `read`, which will probably wait for a disk.
pub(crate) fn wait(read: &mut dyn FnMut()) {
    struct Loan(Arc<dyn Lendable>);
    impl Drop for Loan {
        fn drop(&mut self) {
            self.0.take_back();
        }
    }
    if !IS_ALLOWED.get() {
        return read();
    }
    let _loan = HELD.with_borrow(Clone::clone).filter(|place| place.lend()).map(Loan);
    let has_workers = Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    if !has_workers {
        return read();
    }
    let begun = Instant::now();
    tokio::task::block_in_place(read);
    WAITED.set(WAITED.get() + begun.elapsed());
}

/// Calls `read` with each number below `count`, on up to [`DISK_READS_MAX`] new threads, and waits for them. The reads only fill a cache, so
/// they are left out if no thread can be started.
pub(crate) fn read_all(count: usize, read: &(dyn Fn(usize) + Sync)) {
    let next = AtomicUsize::new(0);
    let read_next = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= count {
                return;
            }
            read(number);
        }
    };
    wait(&mut || {
        thread::scope(|scope| {
            for _ in 0..count.min(DISK_READS_MAX) {
                let _ = thread::Builder::new().name(READER.to_owned()).spawn_scoped(scope, read_next);
            }
        });
    });
}

/// Returns the time for which this thread has waited so far, while other threads have run its tasks.
#[inline]
pub(crate) fn waited() -> Duration {
    WAITED.get()
}
