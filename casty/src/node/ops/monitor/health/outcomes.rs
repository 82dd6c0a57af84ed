//! The findings about outcomes that were dropped for lack of space. Pure.

use super::survey::Survey;
use crate::base::label;
use crate::node::ops::report::{Finding, FindingKind, Status};

impl Survey<'_> {
    /// Returns a finding for each flow that has lost outcomes.
    pub(super) fn lost_outcomes(&self) -> Vec<Finding> {
        let mut findings = Vec::<Finding>::new();
        for loss in self.vitals.values().flat_map(|vitals| &vitals.notices.losses) {
            // A cluster in memory may live with its limit, so that must not keep it degraded.
            let status =
                if loss.is_on_disk && loss.is_recent(self.now * 1_000) { Status::Degraded } else { Status::Ok };
            let text = format!(
                "The flow `{}` of `{}` has lost outcomes before their `keep`, because {}.",
                label(&loss.flow),
                label(&loss.entity_type),
                loss.cause()
            );
            if let Some(same) = findings.iter_mut().find(|finding| finding.text == text) {
                same.status = same.status.max(status);
                continue;
            }

            let first = if loss.is_on_disk { "Enlarge the fullest disk" } else { "Give all nodes a `data_dir`" };
            let remedy = format!("{first}, shorten the flow's `keep`, or return smaller values from it.");
            findings.push(Finding::new(FindingKind::OutcomesLost, status, text, remedy));
        }
        findings
    }
}
