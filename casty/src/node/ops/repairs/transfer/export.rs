//! Exports the entities of a type.

use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use serde::Serialize;
use tokio::runtime::Handle;

use super::sources::{Backup, Live, Source, Stored};
use crate::actor::Env;
use crate::base::{BoxError, EntityId, Level, label, line};
use crate::codec::{stack, tag};
use crate::entity::EntityTypes;
use crate::node::ops::lines::error::EntityError;
use crate::node::ops::lines::write::Unwritten;
use crate::node::ops::lines::{JsonLines, UNKNOWN_EXCEPTION};
use crate::node::ops::repairs::Repairs;
use crate::node::ops::report::MonitorError;
use crate::node::ops::restore::offline::inspection::tables_of_backup;

/// The most entities that a summary names, of each kind.
const NAMED_ENTITIES_MAX: usize = 10;

/// The result of one or several exports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ExportSummary {
    /// The number of entities that are written completely.
    pub entities: u64,
    /// The number of entries of their maps.
    pub entries: u64,
    /// The number of entities that are missing or incomplete, because this program cannot read them.
    pub failed: u64,
    /// The first ten of them, with the causes.
    pub errors: Vec<String>,
    /// The number of entities whose maps have kept changing while they were read. Their entries may be newer than their fields.
    /// An import refuses such an entity if their number has changed too.
    pub changed: u64,
    /// The first ten of them, each as `type/id`.
    pub changed_entities: Vec<String>,
}

/// The entities of one export, and their source.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) lines: JsonLines,
    pub(crate) only: Option<Vec<EntityId>>,
    /// The entity whose absence is an error.
    pub(crate) needed: Option<EntityId>,
    pub(crate) backup: Option<PathBuf>,
}

impl Selection {
    /// Writes the lines. This blocks.
    pub(crate) fn write_to(
        mut self,
        repairs: Arc<Repairs>,
        out: &mut dyn Write,
        summary: &mut ExportSummary,
    ) -> Result<(), MonitorError> {
        self.lines.has_checks = repairs.core.level() >= Level::EXPORTED_LENGTHS;
        let name = label(&self.lines.entity_type);
        let failed = |why: &dyn std::fmt::Display| format!("cannot export `{name}`: {}", line(&why));
        if self.lines.has_unknown_exception {
            return Err(MonitorError::Refused(failed(&UNKNOWN_EXCEPTION)));
        }

        let env = repairs.core.env().clone();
        let types = repairs.monitoring.own.entity_types().clone();
        let mut source: Box<dyn Source> = if let Some(folder) = &self.backup {
            let tables = tables_of_backup(folder, &self.lines.entity_type, self.lines.actor);
            let tables = tables.map_err(|error| MonitorError::Refused(failed(&error)))?;
            Box::new(Backup::new(tag(&self.lines.entity_type), tables, self.only.clone()))
        } else {
            let runtime = Handle::try_current().map_err(|error| MonitorError::Refused(failed(&error)))?;
            Box::new(Live::new(runtime, repairs.inspector_for(&self.lines)?, self.only.clone()))
        };

        // A long export must not keep its node alive.
        drop(repairs);
        stack::on_large(|| self.write_all(&mut *source, &env, &types, out, summary))
    }

    fn write_all(
        &self,
        source: &mut dyn Source,
        env: &Arc<Env>,
        types: &EntityTypes,
        out: &mut dyn Write,
        summary: &mut ExportSummary,
    ) -> Result<(), MonitorError> {
        let name = label(&self.lines.entity_type);
        let unavailable = |why: BoxError| MonitorError::Unavailable(format!("cannot export `{name}`: {}", line(&why)));

        let mut is_found = false;
        while let Some(stored) = source.next().map_err(unavailable)? {
            is_found = true;
            let entity = format!("{name}/{}", label(&stored.id));
            match self.write_one(env, types, &stored, out) {
                Ok(entries) => {
                    summary.entities += 1;
                    summary.entries += entries;
                }
                Err(Unwritten::Output(error)) => return Err(unavailable(error.into())),
                Err(Unwritten::Entity(why)) => {
                    summary.failed += 1;
                    add_name(&mut summary.errors, format!("cannot export {entity}: {why}"));
                    continue;
                }
            }
            if let (true, Some((state, _))) = (stored.may_change, &stored.state)
                && source.has_changed(&stored.id, state).map_err(unavailable)?
            {
                summary.changed += 1;
                add_name(&mut summary.changed_entities, entity);
            }
        }

        match &self.needed {
            Some(id) if !is_found => {
                let place = if self.backup.is_some() { " in the backup" } else { "" };
                Err(MonitorError::NotFound(format!("stored state of `{name}/{}`{place}", label(id))))
            }
            _ => Ok(()),
        }
    }

    fn write_one(
        &self,
        env: &Arc<Env>,
        types: &EntityTypes,
        stored: &Stored,
        out: &mut dyn Write,
    ) -> Result<u64, Unwritten> {
        let state = stored.readable(&self.lines, types).map_err(Unwritten::Entity)?;
        let _inside = env.enter();
        let _maps = stored.restoring(&self.lines, types);
        let written = catch_unwind(AssertUnwindSafe(|| (self.lines.write)(&self.lines, &stored.id, &state, out)));
        written.unwrap_or_else(|panic| {
            // `after_restore` may read a map.
            let why = panic.downcast().map_or(EntityError::Panicked, |entry| EntityError::NewerEntry(*entry));
            Err(Unwritten::Entity(why))
        })
    }
}

fn add_name(names: &mut Vec<String>, name: String) {
    if names.len() < NAMED_ENTITIES_MAX {
        names.push(name);
    }
}
