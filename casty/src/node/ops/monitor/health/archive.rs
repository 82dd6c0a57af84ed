//! The findings about the archive that need the answers of all nodes.

use super::survey::Survey;
use crate::base::Level;
use crate::net::Role;
use crate::node::ops::report::{Finding, FindingKind, Status};
use crate::node::ops::restore::archive::Archiving;

impl Survey<'_> {
    pub(crate) fn archive_findings(&self, archiving: &Archiving) -> Vec<Finding> {
        let troubles = || self.vitals.values().map(|vitals| &vitals.troubles.archive);
        let mut findings = archiving.findings(troubles().find(|troubles| troubles.cause().is_some()));
        let is_expected = archiving.state().is_some() || troubles().any(|troubles| troubles.has_setting);
        if is_expected && self.topology.level().number >= Level::ARCHIVE {
            // An observer has no log of entities, and never leads.
            let lacking = self.nodes(|node| {
                self.topology.nodes()[&node].role == Role::Replica
                    && self.vitals.get(&node).is_some_and(|vitals| !vitals.troubles.archive.has_setting)
            });
            // A rollout of the setting waits for the status `ok` after each node. A missing point degrades it soon
            // enough.
            findings.extend(self.finding(
                FindingKind::ArchiveNotSet,
                Status::Ok,
                &lacking,
                ["lacks the setting `archive`", "lack the setting `archive`"],
                "Set it on all nodes. To end the archive, remove it from all, and run `casty archive retire`.",
            ));
        }
        findings
    }
}
