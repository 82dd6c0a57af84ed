//! Lets code that cannot `await` wait for a disk, without stopping the other tasks of its thread.
//!
//! A handler reads a map, and a runner reads its rows, by plain calls. Only the file knows whether such a call reaches a slow disk. Before
//! it does, the thread passes its other tasks to a new worker. That needs a runtime with several threads.

use std::cell::Cell;
use std::time::Duration;
#[cfg(feature = "cluster")]
use std::time::Instant;

#[cfg(feature = "cluster")]
use tokio::runtime::{Handle, RuntimeFlavor};

thread_local! {
    #[cfg(feature = "cluster")]
    static IS_ALLOWED: Cell<bool> = const { Cell::new(false) };
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Runs `read`, which may [`wait`]. Only tasks of casty call this, because tokio panics if the task of a `LocalSet` gives up its thread.
#[cfg(feature = "cluster")]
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
#[cfg(feature = "cluster")]
pub(crate) fn wait(read: &mut dyn FnMut()) {
    let has_workers = || Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    if !IS_ALLOWED.get() || !has_workers() {
        return read();
    }
    let begun = Instant::now();
    tokio::task::block_in_place(read);
    WAITED.set(WAITED.get() + begun.elapsed());
}

/// Returns the time for which this thread has waited so far, while other threads have run its tasks.
#[inline]
pub(crate) fn waited() -> Duration {
    WAITED.get()
}
