//! The metrics of mirrors. Each node measures the groups that it leads.

use std::collections::BTreeSet;

use super::Mirroring;
use super::status::Figures;
use crate::base::meters::{Gauge, describe_gauge};
use crate::node::ops::report::Status;

const LAG: &str = "casty_mirror_lag_seconds";
const WAITING: &str = "casty_mirror_waiting_rows";
const REFUSED: &str = "casty_mirror_refused_rows";
const DEGRADED: &str = "casty_mirror_degraded";

impl Mirroring {
    /// Sets the gauges. `names` has the mirrors of the last call, so that those which are gone return to zero.
    pub(super) fn measure(&self, names: &mut BTreeSet<String>) {
        let mirrors = self.figures();
        names.extend(mirrors.keys().cloned());
        for name in &*names {
            let mut sum = Figures::default();
            for figures in mirrors.get(name).into_iter().flat_map(|groups| groups.values()) {
                sum.add(figures);
            }
            let labels = [("system", self.core.system().name().to_owned().into()), ("mirror", name.clone().into())];
            let set = |metric, about, value| {
                describe_gauge(metric, about);
                Gauge::new(metric, &labels).set(value);
            };
            let is_degraded = sum.findings(name).iter().any(|finding| finding.status > Status::Ok);
            set(LAG, "The age of the oldest change that the sink may lack.", sum.lag_ms as f64 / 1_000.0);
            set(WAITING, "The changed rows that wait for the sink.", sum.waiting as f64);
            set(REFUSED, "The rows that the sink has refused, or that cannot be decoded.", sum.refused as f64);
            set(
                DEGRADED,
                "1 if the mirror has stopped, has refused rows or wrong views, or is late.",
                is_degraded.into(),
            );
        }
        names.retain(|name| mirrors.contains_key(name));
    }
}
