//! Tells whether the current runtime has a test cluster.

use std::cell::Cell;

use tokio::runtime::{Handle, Id};

thread_local! {
    /// The runtime that has started a test cluster on this thread.
    static TEST_RUNTIME: Cell<Option<Id>> = const { Cell::new(None) };
}

/// Notes that the current runtime has a test cluster.
#[cfg(all(feature = "cluster", feature = "testkit"))]
pub(crate) fn note_test_cluster() {
    TEST_RUNTIME.set(Some(Handle::current().id()));
}

/// Returns whether the current runtime has a test cluster, for code that does not know its node.
pub(crate) fn runs_test_cluster() -> bool {
    TEST_RUNTIME.get().is_some_and(|id| Handle::current().id() == id)
}
