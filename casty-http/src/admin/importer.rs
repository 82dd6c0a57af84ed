//! Imports the lines of an export of a backup, on the same node.

use std::io::{self, Write};

use bytes::Bytes;
use casty::EntityId;
use casty::monitor::{EntityDiff, Export, ExportSummary, ImportError, ImportTally, JsonLines};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::runtime::Handle;

use super::data::{Change, Imported};
use crate::problem::{Kind, Problem};

/// The size of the parts in which a large entity is put back.
const PUT_BACK_BYTES: usize = 4 << 20;

/// Small entities are put back together, until their lines have this size.
const BATCH_BYTES: usize = 128 << 10;

/// A finding of an importer.
pub(super) enum Seen {
    Entity(String),
    /// Only a dry run has these.
    Diff(EntityDiff),
    /// A later version of the program has stored one of the entities.
    Newer,
    /// The entity has changed since the undo point. It `is_partial` if its first commits were made before.
    Skipped {
        id: EntityId,
        is_partial: bool,
    },
}

type OnSeen<'a> = &'a mut dyn FnMut(Seen) -> Result<(), Problem>;

/// Checks or imports the lines that are written to it. It blocks.
pub(super) struct Importer<'a> {
    change: &'a Change,
    lines: JsonLines,
    /// The backup or the point, for the log.
    source: &'a str,
    is_dry: bool,
    on_seen: Option<OnSeen<'a>>,
    /// The lines of whole entities, and those of the last one.
    batch: Vec<u8>,
    entity: Vec<u8>,
    /// Set after the first part of a large entity.
    tally: Option<ImportTally>,
    /// Whether that entity was skipped, so that its further parts are dropped.
    skips_parts: bool,
    /// The number of the next line that is imported.
    first_line: u64,
    imported: Imported,
    problem: Option<Problem>,
}

fn not_put_back(kind: Kind, error: &ImportError) -> Problem {
    Problem::new(kind, format!("cannot put the entity back: {}", error.cause))
}

impl<'a> Importer<'a> {
    pub(super) fn new(change: &'a Change, lines: &JsonLines, source: &'a str) -> Self {
        Self {
            change,
            lines: change.as_shown(lines),
            source,
            is_dry: false,
            on_seen: None,
            batch: Vec::new(),
            entity: Vec::new(),
            tally: None,
            skips_parts: false,
            first_line: 1,
            imported: Imported::default(),
            problem: None,
        }
    }

    /// Makes a dry run.
    pub(super) fn check(self, export: Export, on_seen: OnSeen<'a>) -> Result<Imported, Problem> {
        Self { is_dry: true, ..self }.reporting(on_seen).import(export)
    }

    pub(super) fn reporting(self, on_seen: OnSeen<'a>) -> Self {
        Self { on_seen: Some(on_seen), ..self }
    }

    pub(super) fn import(mut self, export: Export) -> Result<Imported, Problem> {
        let mut summary = ExportSummary::default();
        let exported = export.write_to(&mut self, &mut summary);
        // The lines of an entity that cannot be read are incomplete, and so may have caused the other errors.
        if let Some(error) = summary.errors.pop() {
            return Err(Problem::new(Kind::Refused, error));
        }
        self.problem.take().map_or(Ok(()), Err)?;
        exported?;
        self.end_entity()?;
        self.send_batch()?;
        Ok(self.imported)
    }

    fn take(&mut self, line: &[u8]) -> Result<(), Problem> {
        #[derive(Deserialize)]
        struct Line {
            id: String,
            map: Option<IgnoredAny>,
        }

        if let Ok(Line { id, map: None }) = serde_json::from_slice(line) {
            self.end_entity()?;
            self.see(Seen::Entity(id))?;
        } else if self.entity.len() >= PUT_BACK_BYTES {
            self.send_batch()?;
            self.send_part()?;
        }
        self.entity.extend_from_slice(line);
        Ok(())
    }

    fn see(&mut self, seen: Seen) -> Result<(), Problem> {
        self.on_seen.as_mut().map_or(Ok(()), |on_seen| on_seen(seen))
    }

    fn end_entity(&mut self) -> Result<(), Problem> {
        if self.tally.is_none() {
            self.batch.append(&mut self.entity);
            return if self.batch.len() >= BATCH_BYTES { self.send_batch() } else { Ok(()) };
        }
        self.send_part()?;
        self.skips_parts = false;
        let Some(tally) = self.tally.take() else { return Ok(()) };
        // Only a dry run fills the tally.
        if !self.is_dry {
            return Ok(());
        }
        tally.finish().map_err(|error| not_put_back(Kind::Refused, &error))?;
        tally.diff().map_or(Ok(()), |diff| self.see(Seen::Diff(diff)))
    }

    fn send_batch(&mut self) -> Result<(), Problem> {
        let batch = std::mem::take(&mut self.batch);
        if batch.is_empty() { Ok(()) } else { self.send(self.lines.clone(), batch.into(), false) }
    }

    fn send_part(&mut self) -> Result<(), Problem> {
        let part = std::mem::take(&mut self.entity);
        if self.skips_parts {
            return Ok(());
        }
        let continues = self.tally.is_some();
        // All parts are those of one entity, and the first one empties its maps.
        let changed_max = self.imported.changed + usize::from(!continues);
        self.tally.get_or_insert_default();
        self.send(self.lines.clone().in_parts(), part.into(), continues)?;
        self.imported.changed = self.imported.changed.min(changed_max);
        Ok(())
    }

    /// Checks or imports a text, which `continues` if it is a later part of an entity.
    fn send(&mut self, lines: JsonLines, text: Bytes, continues: bool) -> Result<(), Problem> {
        let types = [lines];
        let monitor = &self.change.monitor;
        let mut report = Handle::current().block_on(match self.is_dry {
            true => monitor.check_import(&types, text, self.first_line),
            false => monitor.import(&types, text, self.first_line),
        })?;
        self.first_line += report.entities + report.entries;
        if report.has_newer {
            self.see(Seen::Newer)?;
        }
        for diff in std::mem::take(&mut report.diffs) {
            self.see(Seen::Diff(diff))?;
        }
        if let Some((sum, tally)) = self.tally.as_mut().zip(report.tally.take()) {
            sum.add(tally).map_err(|error| not_put_back(Kind::Refused, &error))?;
        }
        let mut skipped = Vec::new();
        for id in std::mem::take(&mut report.skipped) {
            self.skips_parts = self.tally.is_some();
            let is_partial = continues || report.written.iter().any(|entity| entity.id == id);
            skipped.push(Seen::Skipped { id, is_partial });
        }
        let recorded = self.change.record(report, self.source, &mut self.imported);
        for seen in skipped {
            self.see(seen)?;
        }
        recorded.map_err(|(kind, error)| not_put_back(kind, &error))
    }
}

impl Write for Importer<'_> {
    /// An export writes each line with one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.take(line).map(|()| line.len()).map_err(|problem| {
            self.problem = Some(problem);
            io::ErrorKind::Other.into()
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
