//! The views of a sink that do not fit the program.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The most views of each kind that the status names.
const NAMED_VIEWS_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutdatedViews {
    /// These give wrong results, such as `NULL` for a renamed field.
    pub(crate) wrong: BTreeSet<String>,
    /// These give right results, and lack a column or a faster query.
    pub(crate) lacking: BTreeSet<String>,
}

impl OutdatedViews {
    pub(crate) fn new(wrong: impl Iterator<Item = String>, lacking: impl Iterator<Item = String>) -> Self {
        Self { wrong: wrong.take(NAMED_VIEWS_MAX).collect(), lacking: lacking.take(NAMED_VIEWS_MAX).collect() }
    }

    pub(crate) fn join(&self, other: &Self) -> Self {
        Self::new(self.wrong.union(&other.wrong).cloned(), self.lacking.union(&other.lacking).cloned())
    }
}

/// The place in a [`Source`](super::Source) at which a sink leaves its last result. A method of `Sink` would be lost in the wrappers
/// that users have written.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedViews(Arc<AssertUnwindSafe<Mutex<OutdatedViews>>>);

impl SharedViews {
    #[cfg(all(feature = "postgres", feature = "export"))]
    pub(super) fn set(&self, views: OutdatedViews) {
        *self.0.lock() = views;
    }

    pub(crate) fn get(&self) -> OutdatedViews {
        self.0.lock().clone()
    }
}

/// The result is no part of what a source describes.
impl PartialEq for SharedViews {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for SharedViews {}
