//! The reason why a port is dropped without an answer.

use std::cell::Cell;

/// The reason that a caller gets when its port is dropped without an answer.
#[derive(Clone, Copy)]
pub(super) enum Unanswered {
    /// The handler panicked.
    Failed,
    /// The actor stopped.
    Stopped,
    /// The message was discarded, because the mailbox was full.
    Displaced,
}

thread_local! {
    /// The reason for ports that are dropped on this thread without a panic.
    static REASON: Cell<Unanswered> = const { Cell::new(Unanswered::Stopped) };
}

/// Returns why a port has no answer. Call this on the thread that drops the port, while it does so.
pub(super) fn unanswered() -> Unanswered {
    if std::thread::panicking() {
        return Unanswered::Failed;
    }
    REASON.try_with(Cell::get).unwrap_or(Unanswered::Stopped)
}

/// Drops a message that was discarded because the mailbox was full. Its caller gets that reason.
pub(crate) fn drop_displaced<T>(msg: T) {
    drop_because(Unanswered::Displaced, msg);
}

/// Drops a value with a port. The caller gets `reason`.
pub(super) fn drop_because<T>(reason: Unanswered, value: T) {
    /// Resets the reason even if the destructor of the value panics.
    struct Done;
    impl Drop for Done {
        fn drop(&mut self) {
            let _ = REASON.try_with(|current| current.set(Unanswered::Stopped));
        }
    }
    let _done = Done;
    let _ = REASON.try_with(|current| current.set(reason));
    drop(value);
}
