//! How far the clock of a node may differ from the time of the cluster.

use std::time::Duration;

/// A node uses its own clock while it is this close to the time of the cluster.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_millis(50);
