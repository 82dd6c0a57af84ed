//! The metrics of a leader that holds its groups.

use std::time::Duration;

use crate::base::meters::{Histogram, describe_seconds};

const HOLD: &str = "casty_archive_hold_seconds";

pub(super) fn record_hold(system: &str, held: Duration) {
    describe_seconds(HOLD, "How long this node has stopped the writes of its groups for a point of the archive.");
    Histogram::new(HOLD, &[("system", system.to_owned().into())]).record(held.as_secs_f64());
}
