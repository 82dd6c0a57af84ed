//! The metrics of the archive.

use super::Archiving;
use crate::base::meters::{Gauge, describe_gauge};
use crate::node::ops::report::Status;

const AGE: &str = "casty_archive_age_seconds";
const DEGRADED: &str = "casty_archive_degraded";
const KEPT: &str = "casty_archive_kept_bytes";
const VERIFIED: &str = "casty_archive_verified_timestamp_seconds";

impl Archiving {
    pub(super) fn measure(&self) {
        let set = |name, about, value| {
            describe_gauge(name, about);
            Gauge::new(name, &[("system", self.core.system().name().to_owned().into())]).set(value);
        };
        let is_degraded = self.findings(Some(&self.troubles())).iter().any(|finding| finding.status > Status::Ok);
        let (age_ms, verified_ms) = self.report().map_or((0, 0), |it| (it.age_ms, it.verified_ms.unwrap_or(0)));
        let kept = self.core.host().retention().bytes();
        set(AGE, "The age of the newest point that the archive can restore.", age_ms as f64 / 1_000.0);
        set(DEGRADED, "1 if the archive is late or incomplete, or has failed its verification.", is_degraded.into());
        set(KEPT, "The log entries that this node keeps only for the archive.", kept as f64);
        set(VERIFIED, "When the archive was last verified. 0 if that has failed.", verified_ms as f64 / 1_000.0);
    }
}
