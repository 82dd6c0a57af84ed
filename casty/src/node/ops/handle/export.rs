//! The builder of an export.

use std::io::Write;
use std::path::PathBuf;

use super::Monitor;
use crate::base::EntityId;
use crate::node::ops::lines::JsonLines;
use crate::node::ops::repairs::transfer::export::{ExportSummary, Selection};
use crate::node::ops::report::MonitorError;

/// An export of one entity type. [`Monitor::export`] returns it.
#[derive(Debug)]
#[must_use = "nothing is exported until `write_to` is called"]
pub struct Export {
    monitor: Monitor,
    selection: Selection,
}

impl Export {
    pub(super) fn new(monitor: Monitor, lines: JsonLines) -> Self {
        Self { monitor, selection: Selection { lines, only: None, needed: None, backup: None } }
    }

    /// Exports only the entity with this id.
    pub fn id(mut self, id: impl Into<EntityId>) -> Self {
        let id = id.into();
        self.selection.needed = Some(id.clone());
        self.selection.only = Some(vec![id]);
        self
    }

    /// Exports only those of these entities that have a state.
    pub fn ids(mut self, mut ids: Vec<EntityId>) -> Self {
        ids.sort_unstable();
        ids.dedup();
        self.selection.needed = None;
        self.selection.only = Some(ids);
        self
    }

    /// Reads the entities from the [backup of the cluster](crate::cluster::Node::backup_cluster) in this folder.
    pub fn of_backup(mut self, folder: impl Into<PathBuf>) -> Self {
        self.selection.backup = Some(folder.into());
        self
    }

    /// Writes the lines in constant memory, each with one call, and adds them to `summary`. This blocks, so call it in
    /// `spawn_blocking`.
    ///
    /// # Errors
    ///
    /// Fails if a group does not answer, the backup cannot be read, `out` fails, or the single entity has no state.
    pub fn write_to(self, out: &mut dyn Write, summary: &mut ExportSummary) -> Result<(), MonitorError> {
        self.selection.write_to(self.monitor.repairs()?, out, summary)
    }
}
