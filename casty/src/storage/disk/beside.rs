//! Lets the writer do short work during a long transaction.
//!
//! The transaction stays on the writer's thread, because it fills the cache. glibc gives each new thread another pool of memory, and
//! each pool would grow to the size of the cache.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

/// The name of the thread that does the short work.
const HELPER: &str = "casty-journal";

/// A piece of short work. It returns whether another may follow.
type Step<'a> = dyn FnMut(&mut Context<'_>) -> Poll<bool> + Send + 'a;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs `long`, while another thread repeats `step`.
pub(super) fn run<T>(long: impl FnOnce() -> T, step: &mut Step<'_>) -> T {
    let has_ended = AtomicBool::new(false);
    let repeat = || {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        while !has_ended.load(Ordering::Acquire) {
            match step(&mut Context::from_waker(&waker)) {
                Poll::Ready(true) => {}
                Poll::Ready(false) => return,
                Poll::Pending => thread::park(),
            }
        }
    };
    thread::scope(|scope| {
        // Without a thread, the short work waits for the transaction.
        let helper = thread::Builder::new().name(HELPER.to_owned()).spawn_scoped(scope, repeat);
        let result = catch_unwind(AssertUnwindSafe(long));
        has_ended.store(true, Ordering::Release);
        if let Ok(helper) = helper {
            helper.thread().unpark();
        }
        result.unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Returns whether the caller is such short work, for which a writer waits.
pub(super) fn is_helper() -> bool {
    thread::current().name() == Some(HELPER)
}
