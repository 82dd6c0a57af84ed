//! Reads entities, runs, stuck work and the audit record.

pub(crate) mod audit;
pub(crate) mod entities;
pub(crate) mod flows;
pub(crate) mod outcomes;
mod recount;
pub(crate) mod runs;
pub(crate) mod stuck;
pub(crate) mod top;

use super::Monitoring;
use crate::base::label;
use crate::entity::Inspector;
use crate::node::ops::report::MonitorError;

impl Monitoring {
    pub(crate) fn inspector(&self, entity_type: &str) -> Result<Inspector, MonitorError> {
        let unknown = || MonitorError::NotFound(format!("the entity type `{}`", label(&entity_type)));
        let declaration = self.entity_types.named(entity_type).ok_or_else(unknown)?;
        Ok(Inspector::new(self.core.router().clone(), &self.entity_types, declaration))
    }
}
