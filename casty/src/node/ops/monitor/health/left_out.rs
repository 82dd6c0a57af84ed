//! Reports the entities that are left out of an index, because they exceed its limits.

use super::survey::Survey;
use crate::base::label;
use crate::entity::{LeftOut, quoted};
use crate::node::ops::monitor::view::ClusterReport;
use crate::node::ops::report::{Finding, Status};

const REMEDY: &str = "Only partial look-ups work. Shorten the indexed values, or delete these entities.";

fn text((entity_type, index): &(String, String)) -> String {
    format!("The index `{}` of `{}` lacks entities that exceed its limits.", label(index), label(entity_type))
}

impl Survey<'_> {
    pub(crate) fn left_out(&self) -> LeftOut {
        LeftOut::join(self.vitals.values().map(|vitals| &vitals.troubles.left_out))
    }

    pub(super) fn left_out_findings(&self) -> Vec<Finding> {
        let remedy = format!("{REMEDY} The status names them for the role `inspect`.");
        let left_out = self.left_out();
        left_out
            .0
            .keys()
            .map(|index| Finding { status: Status::Degraded, text: text(index), remedy: remedy.clone() })
            .collect()
    }
}

impl ClusterReport {
    /// Returns a copy whose findings name the entities that are left out of indexes, or use a variant that a node lacks. A report names none
    /// by itself, because ids can be personal data.
    #[must_use]
    pub fn with_ids(&self) -> Self {
        let mut report = self.clone();
        for (index, ids) in &self.left_out.0 {
            let text = text(index);
            if let Some(finding) = report.health.findings.iter_mut().find(|finding| finding.text == text) {
                finding.remedy = format!("{REMEDY} Begin with {}.", quoted(ids));
            }
        }
        for finding in &mut report.health.findings {
            if let Some(sentence) = self.variant_users.get(&finding.text) {
                finding.remedy = format!("{} {sentence}", finding.remedy);
            }
        }
        report
    }
}
