//! Exports, imports and repairs entities, as far as the program allows it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use casty::durable::ScanError;
use casty::monitor::{
    ExportSummary, ImportError, ImportReport, ImportTally, ImportedEntity, JsonLines, Monitor, MonitorError,
    Overwritten,
};
use casty::text::{label, line};
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::runtime::Handle;

use super::Config;
use super::backups::Backups;
use crate::body::invalid;
use crate::problem::{Kind, Problem};

/// The most ids in one line of the log.
const LOGGED_IDS_MAX: usize = 20;

/// The size of the parts in which an entity is put back from a backup.
const PUT_BACK_BYTES: usize = 4 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfExport {
    r#type: Option<String>,
    id: Option<String>,
    backup: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfImport {
    first_line: Option<u32>,
    #[serde(default)]
    dry_run: bool,
    /// Whether the lines are a part of one large entity.
    #[serde(default)]
    partial: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfPutBack {
    r#type: String,
    id: String,
    backup: String,
}

/// An export that the program allows.
pub(super) struct Export {
    types: Vec<JsonLines>,
    /// The types of the cluster that the export lacks.
    left_out: Vec<String>,
    id: Option<String>,
    backup: Option<PathBuf>,
}

/// The answer to an import.
#[derive(Default, Serialize)]
pub(super) struct Imported {
    entities: u64,
    entries: u64,
    /// The number of entities that have got other values.
    changed: usize,
    /// The names of the fields that have changed in any of them.
    fields: BTreeSet<String>,
    /// Only a dry run has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    overwritten: Option<Overwritten>,
    /// The number of maps whose missing entries would go unnoticed.
    maps_without_len: u64,
    maps_with_len: u64,
    /// The first line with an entry whose entity has no line of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_loose_entry: Option<u64>,
    /// Only the dry run of a part of one entity has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    tally: Option<ImportTally>,
}

impl Export {
    pub(super) async fn prepare(monitor: &Monitor, config: &Config, of: OfExport) -> Result<Self, Problem> {
        let OfExport { r#type, id, backup } = of;
        let backup = backup.map(|name| Backups::find(config.backups.as_deref(), &name)).transpose()?;
        let lines_of = |name: &str| config.exported.get(name).or_else(|| Some(&config.shown.get(name)?.lines)).cloned();
        if let Some(name) = r#type {
            // An unknown type has an error of its own.
            drop(monitor.ids(&name, "")?);
            let lines = lines_of(&name).ok_or_else(|| {
                let detail = format!(
                    "cannot export `{}`: the program shows none of its values; see `Admin::show_state`",
                    label(&name)
                );
                Problem::new(Kind::Forbidden, detail)
            })?;
            return Ok(Self { types: vec![lines], left_out: Vec::new(), id, backup });
        }
        if id.is_some() {
            return Err(invalid("the query", "it has an `id` without a `type`", "add the type"));
        }
        let report = monitor.cluster().await;
        if report.groups.is_empty() {
            return Err(Problem::new(Kind::Unavailable, format!("cannot export: {}", report.health)));
        }
        let mut export = Self { types: Vec::new(), left_out: Vec::new(), id, backup };
        for name in report.types.iter().map(|it| &it.name) {
            match lines_of(name) {
                Some(lines) if !is_in_database(monitor, name).await? => export.types.push(lines),
                _ => export.left_out.push(name.clone()),
            }
        }
        Ok(export)
    }

    /// Writes the lines, and last one with `end` or `error`. This blocks.
    pub(super) fn write_to(self, monitor: &Monitor, out: &mut dyn Write) -> io::Result<()> {
        let mut summary = ExportSummary::default();
        for lines in self.types {
            let mut export = monitor.export(lines);
            if let Some(id) = &self.id {
                export = export.id(id.as_str());
            }
            if let Some(backup) = &self.backup {
                export = export.of_backup(backup);
            }
            if let Err(error) = export.write_to(out, &mut summary) {
                let detail = error.to_string();
                return writeln!(
                    out,
                    "{}",
                    json!({ "error": { "status": Problem::from(error).status.as_u16(), "detail": detail } })
                );
            }
        }
        let mut end = json!(summary);
        end["left_out"] = json!(self.left_out);
        writeln!(out, "{}", json!({ "end": end }))
    }
}

async fn is_in_database(monitor: &Monitor, entity_type: &str) -> Result<bool, MonitorError> {
    Ok(matches!(monitor.ids(entity_type, "")?.try_next().await, Err(ScanError::InDatabase { .. })))
}

/// One operator's request to change entities.
pub(super) struct Change {
    pub(super) monitor: Monitor,
    pub(super) config: Arc<Config>,
    pub(super) operator: Arc<str>,
}

impl Change {
    pub(super) async fn import(
        self,
        OfImport { first_line, dry_run, partial }: OfImport,
        lines: Bytes,
    ) -> Result<Imported, Problem> {
        let types = self.config.repairable.values().cloned();
        let types: Vec<_> = types.map(|lines| if partial { lines.in_parts() } else { lines }).collect();
        let first_line = first_line.unwrap_or(1).into();
        let mut report = match dry_run {
            true => self.monitor.check_import(&types, lines, first_line).await?,
            false => self.monitor.import(&types, lines, first_line).await?,
        };
        let mut imported = Imported {
            overwritten: dry_run.then(|| report.overwritten.clone()),
            maps_without_len: report.maps_without_len,
            maps_with_len: report.maps_with_len,
            first_loose_entry: report.first_loose_entry,
            tally: report.tally.take(),
            ..Imported::default()
        };
        self.record(report, "", &mut imported).map_err(|(kind, error)| Problem::new(kind, error.to_string()))?;
        Ok(imported)
    }

    pub(super) async fn delete(self, entity_type: String, id: String) -> Result<(), Problem> {
        self.lines_of(&entity_type)?;
        let deleted = self.monitor.delete(&entity_type, &id).await;
        let is_certain = deleted.is_ok();
        if is_certain || matches!(deleted, Err(MonitorError::Unknown(_))) {
            tracing::warn!(
                operator = %label(&self.operator),
                entity_type = %label(&entity_type),
                entity = %label(&id),
                is_certain,
                "an operator has deleted an entity"
            );
        }
        Ok(deleted?)
    }

    /// Gives an entity its value from a backup. Hidden values are included, because they do not leave the node. This blocks.
    pub(super) fn put_back(self, OfPutBack { r#type, id, backup }: OfPutBack) -> Result<Imported, Problem> {
        let lines = self.lines_of(&r#type)?.clone().with_hidden().in_parts();
        let folder = Backups::find(self.config.backups.as_deref(), &backup)?;
        let export = || self.monitor.export(lines.clone()).id(id.as_str()).of_backup(&folder);
        let mut summary = ExportSummary::default();
        // The entity must not get a part of a value that cannot be read to its end.
        export().write_to(&mut io::sink(), &mut summary)?;
        if let Some(error) = summary.errors.pop() {
            return Err(Problem::new(Kind::Refused, error));
        }
        let mut importer = Importer {
            change: &self,
            lines: &lines,
            backup: &backup,
            pending: Vec::new(),
            imported: Imported::default(),
            problem: None,
        };
        let exported = export().write_to(&mut importer, &mut summary);
        if exported.is_ok() {
            // An error is kept as the problem.
            drop(importer.flush());
        }
        importer.problem.map_or(Ok(()), Err)?;
        exported?;
        Ok(importer.imported)
    }

    fn lines_of(&self, entity_type: &str) -> Result<&JsonLines, Problem> {
        drop(self.monitor.ids(entity_type, "")?);
        self.config.repairable.get(entity_type).ok_or_else(|| {
            let name = label(&entity_type);
            Problem::new(
                Kind::Forbidden,
                format!("cannot change `{name}`: the program does not allow it; see `Admin::allow_repair`"),
            )
        })
    }

    /// Logs the entities that an import has changed, and adds them to `imported`.
    fn record(&self, report: ImportReport, backup: &str, imported: &mut Imported) -> Result<(), (Kind, ImportError)> {
        let is_certain = report.written.iter().all(|entity| entity.is_certain);
        let mut alike = BTreeMap::<_, Vec<_>>::new();
        for ImportedEntity { entity_type, id, changed, is_certain, .. } in report.written {
            if !changed.is_empty() || !is_certain {
                alike.entry((entity_type, changed, is_certain)).or_default().push(id);
            }
        }
        for ((entity_type, changed, is_certain), ids) in alike {
            let fields = changed.iter().map(String::as_str).collect::<Vec<_>>().join(",");
            for ids in ids.chunks(LOGGED_IDS_MAX) {
                tracing::info!(
                    operator = %label(&self.operator),
                    entity_type = %label(&entity_type),
                    entities = %line(&json!(ids)),
                    fields = %line(&fields),
                    backup = %label(&backup),
                    is_certain,
                    "an operator has changed entities"
                );
            }
            imported.changed += ids.len();
            imported.fields.extend(changed);
        }
        imported.entities += report.entities;
        imported.entries += report.entries;
        match report.error {
            None => Ok(()),
            Some(error) if error.is_wrong => Err((Kind::Refused, error)),
            Some(error) if is_certain => Err((Kind::Unavailable, error)),
            Some(error) => Err((Kind::UnknownOutcome, error)),
        }
    }
}

/// Imports the lines that are written to it.
struct Importer<'a> {
    change: &'a Change,
    lines: &'a JsonLines,
    backup: &'a str,
    pending: Vec<u8>,
    imported: Imported,
    problem: Option<Problem>,
}

impl Importer<'_> {
    fn import_pending(&mut self) -> Result<(), Problem> {
        let pending = std::mem::take(&mut self.pending).into();
        let report =
            Handle::current().block_on(self.change.monitor.import(std::slice::from_ref(self.lines), pending, 1))?;
        let recorded = self.change.record(report, self.backup, &mut self.imported);
        // All parts are those of one entity.
        self.imported.changed = self.imported.changed.min(1);
        recorded.map_err(|(kind, error)| Problem::new(kind, format!("cannot put the entity back: {}", error.cause)))
    }
}

impl Write for Importer<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.pending.extend_from_slice(line);
        if self.pending.len() >= PUT_BACK_BYTES {
            self.flush()?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.problem = self.import_pending().err();
        self.problem.as_ref().map_or(Ok(()), |_| Err(io::ErrorKind::Other.into()))
    }
}
