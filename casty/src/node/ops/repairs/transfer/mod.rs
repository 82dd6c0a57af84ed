//! Exports and imports the entities of a running cluster as [lines](crate::node::ops::lines).

pub(crate) mod export;
pub(crate) mod import;
mod sources;
pub(crate) mod undo;

use super::Repairs;
use crate::base::{Level, label};
use crate::entity::Inspector;
use crate::node::ops::lines::JsonLines;
use crate::node::ops::report::MonitorError;

impl Repairs {
    /// Returns the inspector of a type, if the cluster runs it with the actor of `lines`.
    fn inspector_for(&self, lines: &JsonLines) -> Result<Inspector, MonitorError> {
        let inspector = self.monitoring.inspectors.of(&lines.entity_type)?;
        if inspector.declaration.actor != lines.actor {
            let name = label(&lines.entity_type);
            return Err(MonitorError::Refused(format!("cannot use `{name}`: its entities have another actor")));
        }
        Ok(inspector)
    }

    fn check_level(&self) -> Result<(), MonitorError> {
        if self.core.level() < Level::OPERATOR {
            let why = "cannot change entities before the cluster has the level of casty 0.1.2; upgrade all nodes";
            return Err(MonitorError::Refused(why.to_owned()));
        }
        Ok(())
    }
}
