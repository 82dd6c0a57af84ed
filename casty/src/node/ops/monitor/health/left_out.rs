//! Reports the entities that are left out of an index, because they exceed its limits.

use super::survey::Survey;
use crate::base::label;
use crate::entity::{LeftOut, quoted};
use crate::node::ops::report::{Finding, FindingKind, Status};

const REMEDY: &str = "Only partial look-ups work. Shorten the indexed values, or delete these entities.";

impl Survey<'_> {
    pub(super) fn left_out_findings(&self) -> Vec<Finding> {
        let left_out = LeftOut::join(self.vitals.values().map(|vitals| &vitals.troubles.left_out));
        let mut findings = Vec::new();
        for ((entity_type, index), ids) in &left_out.0 {
            let subject = format!("The index `{}` of `{}`", label(index), label(entity_type));
            let finding = Finding::new(
                FindingKind::IndexLacksEntities,
                Status::Degraded,
                format!("{subject} lacks entities that exceed its limits."),
                format!("{REMEDY} The status names them for the role `inspect`."),
            );
            findings.push(finding.with_ids(format!("{REMEDY} Begin with {}.", quoted(ids))));
        }
        findings
    }
}
