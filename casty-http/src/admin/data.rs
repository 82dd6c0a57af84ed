//! Exports, imports and repairs entities, as far as the program allows it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use casty::archive::{At, UnpackedPoint};
use casty::durable::ScanError;
use casty::monitor::{
    EntityDiff, EntityReport, ExportSummary, ImportError, ImportReport, ImportTally, ImportedEntity, JsonLines,
    Monitor, MonitorError, Overwritten, RunSummary,
};
use casty::text::{label, line};
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use super::Config;
use super::audit::Audit;
use super::backups::Backups;
use super::call::{Answer, Call, ok, to_the_end};
use super::output;
use crate::body::invalid;
use crate::problem::{Kind, Problem};
use crate::tokens::Role;

/// The most ids in one line of the log.
const LOGGED_IDS_MAX: usize = 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfExport {
    r#type: Option<String>,
    id: Option<String>,
    backup: Option<String>,
    at: Option<At>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfImport {
    first_line: Option<u32>,
    #[serde(default)]
    dry_run: bool,
    /// Whether the lines are a part of one large entity.
    #[serde(default)]
    partial: bool,
}

/// An export that the program allows.
struct Export {
    types: Vec<JsonLines>,
    /// The types of the cluster that the export lacks.
    left_out: Vec<String>,
    id: Option<String>,
    backup: Option<PathBuf>,
    at: Option<At>,
}

/// The answer to an import.
#[derive(Default, Serialize)]
pub(super) struct Imported {
    entities: u64,
    entries: u64,
    /// The number of entities that have got other values.
    pub(super) changed: usize,
    /// The names of the fields that have changed in any of them.
    fields: BTreeSet<String>,
    /// Only a dry run has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) overwritten: Option<Overwritten>,
    /// Only a dry run has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) diffs: Option<Vec<EntityDiff>>,
    /// The hidden fields that keep their stored values.
    kept: BTreeSet<String>,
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

/// The answer to a delete: the work that the entity had directly before, if that could be read.
#[derive(Default, Serialize)]
pub(super) struct Deleted {
    reminders: Option<Vec<String>>,
    flows: Option<Vec<StoppedFlow>>,
    runs: Vec<RunSummary>,
    has_more_runs: bool,
}

/// A run that a delete stops. It posts the undos of its calls.
#[derive(Serialize)]
struct StoppedFlow {
    name: String,
    /// The entities that it has called, each as `type/id`.
    called: BTreeSet<String>,
}

impl Deleted {
    fn of(entity: EntityReport) -> Self {
        let mut flows = Vec::new();
        for run in entity.flows {
            let calls = run.steps.into_iter().filter(|step| step.state != "refused");
            let called = calls.filter_map(|step| Some(format!("{}/{}", step.target_type?, step.target_id?.as_str())));
            flows.push(StoppedFlow { name: run.name, called: called.collect() });
        }
        let reminders = entity.reminders.into_iter().map(|reminder| reminder.name).collect();
        Self { reminders: Some(reminders), flows: Some(flows), runs: entity.runs, has_more_runs: entity.has_more_runs }
    }
}

pub(super) async fn export(call: Call) -> Answer {
    let may_be_full = call.role >= Some(Role::Export);
    let export = Export::prepare(&call.monitor, &call.config, call.query()?, may_be_full).await?;
    Ok(output::lines(&call.head, call.permit, move |out| export.write_to(&call.monitor, out)))
}

pub(super) async fn import(call: Call) -> Answer {
    let import = Change::of(&call).import(call.query()?, call.body);
    ok(&to_the_end(call.permit, import).await?)
}

impl Export {
    /// `may_be_full` says whether the operator may get hidden values.
    async fn prepare(monitor: &Monitor, config: &Config, of: OfExport, may_be_full: bool) -> Result<Self, Problem> {
        let OfExport { r#type, id, backup, at } = of;
        if backup.is_some() && at.is_some() {
            return Err(invalid("the query", "it has both `backup` and `at`", "remove one"));
        }
        let backup = backup.map(|name| Backups::find(config.backups.as_deref(), &name)).transpose()?;
        let lines_of = |name: &str| {
            let full = if may_be_full { config.exported.get(name) } else { None };
            full.or_else(|| Some(&config.shown.get(name)?.lines)).cloned()
        };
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
            return Ok(Self { types: vec![lines], left_out: Vec::new(), id, backup, at });
        }
        if id.is_some() {
            return Err(invalid("the query", "it has an `id` without a `type`", "add the type"));
        }
        let report = monitor.cluster().await;
        if report.groups.is_empty() {
            return Err(Problem::new(Kind::Unavailable, format!("cannot export: {}", report.health)));
        }
        let mut export = Self { types: Vec::new(), left_out: Vec::new(), id, backup, at };
        for name in report.types.iter().map(|it| &it.name) {
            match lines_of(name) {
                Some(lines) if !is_in_database(monitor, name).await? => export.types.push(lines),
                _ => export.left_out.push(name.clone()),
            }
        }
        Ok(export)
    }

    /// Writes the lines, and returns their summary. This blocks.
    fn write_to(self, monitor: &Monitor, out: &mut dyn Write) -> Result<Value, Problem> {
        let unpacked = self.at.map(|at| Handle::current().block_on(monitor.archive()?.unpack(at))).transpose()?;
        let backup = unpacked.as_ref().map(UnpackedPoint::folder).or(self.backup.as_deref());
        let mut summary = ExportSummary::default();
        for lines in self.types {
            let mut export = monitor.export(lines);
            if let Some(id) = &self.id {
                export = export.id(id.as_str());
            }
            if let Some(backup) = backup {
                export = export.of_backup(backup);
            }
            export.write_to(out, &mut summary)?;
        }
        let mut end = json!(summary);
        end["left_out"] = json!(self.left_out);
        if let Some(unpacked) = &unpacked {
            end["point"] = json!(unpacked.point());
        }
        Ok(end)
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
    pub(super) audit: Audit,
}

impl Change {
    pub(super) fn of(call: &Call) -> Self {
        Self {
            monitor: call.monitor.clone(),
            config: call.config.clone(),
            operator: call.operator.clone(),
            audit: call.audit.clone(),
        }
    }

    async fn import(
        self,
        OfImport { first_line, dry_run, partial }: OfImport,
        lines: Bytes,
    ) -> Result<Imported, Problem> {
        let types = self.config.repairable.values().map(|lines| self.as_shown(lines));
        let types: Vec<_> = types.map(|lines| if partial { lines.in_parts() } else { lines }).collect();
        let first_line = first_line.unwrap_or(1).into();
        let mut report = match dry_run {
            true => self.monitor.check_import(&types, lines, first_line).await?,
            false => self.monitor.import(&types, lines, first_line).await?,
        };
        let mut imported = Imported {
            overwritten: dry_run.then(|| report.overwritten.clone()),
            diffs: dry_run.then(|| std::mem::take(&mut report.diffs)),
            kept: std::mem::take(&mut report.kept),
            maps_without_len: report.maps_without_len,
            maps_with_len: report.maps_with_len,
            first_loose_entry: report.first_loose_entry,
            tally: report.tally.take(),
            ..Imported::default()
        };
        self.record(report, "", &mut imported).map_err(|(kind, error)| Problem::new(kind, error.to_string()))?;
        Ok(imported)
    }

    pub(super) async fn delete(self, entity_type: String, id: String) -> Result<Deleted, Problem> {
        self.lines_of(&entity_type)?;
        let before = self.monitor.entity(&entity_type, &id).await.map(Deleted::of).unwrap_or_default();
        let deleted = self.monitor.delete(&entity_type, &id).await;
        let is_certain = deleted.is_ok();
        if is_certain || matches!(deleted, Err(MonitorError::Unknown(_))) {
            self.audit.note(&entity_type, &id, &[], is_certain);
            tracing::warn!(
                target: "casty_http::admin::data",
                operator = %label(&self.operator),
                entity_type = %label(&entity_type),
                entity = %label(&self.audit.id(&id)),
                is_certain,
                "an operator has deleted an entity"
            );
        }
        deleted?;
        Ok(before)
    }

    /// Lets a diff have only the values that the console shows.
    pub(super) fn as_shown(&self, lines: &JsonLines) -> JsonLines {
        let shown = self.config.shown.get(lines.entity_type());
        lines.clone().only(|field| shown.is_some_and(|shown| shown.shows(field)))
    }

    pub(super) fn lines_of(&self, entity_type: &str) -> Result<&JsonLines, Problem> {
        drop(self.monitor.ids(entity_type, "")?);
        self.config.repairable.get(entity_type).ok_or_else(|| {
            let name = label(&entity_type);
            Problem::new(
                Kind::Forbidden,
                format!("cannot change `{name}`: the program does not allow it; see `Admin::allow_repair`"),
            )
        })
    }

    /// Records the entities that an import has changed, and adds them to `imported`.
    pub(super) fn record(
        &self,
        report: ImportReport,
        backup: &str,
        imported: &mut Imported,
    ) -> Result<(), (Kind, ImportError)> {
        let is_certain = report.written.iter().all(|entity| entity.is_certain);
        let mut alike = BTreeMap::<_, Vec<_>>::new();
        for ImportedEntity { entity_type, id, changed, is_certain, .. } in report.written {
            if !changed.is_empty() || !is_certain {
                alike.entry((entity_type, changed, is_certain)).or_default().push(id);
            }
        }
        for ((entity_type, changed, is_certain), ids) in alike {
            let fields: Vec<_> = changed.iter().map(String::as_str).collect();
            for id in &ids {
                self.audit.note(&entity_type, id.as_str(), &fields, is_certain);
            }
            for ids in ids.chunks(LOGGED_IDS_MAX) {
                // The level of a line must be a constant.
                macro_rules! log_at {
                    ($level:ident) => {
                        tracing::$level!(
                            operator = %label(&self.operator),
                            entity_type = %label(&entity_type),
                            entities = %line(&json!(ids)),
                            fields = %line(&fields.join(",")),
                            backup = %label(&backup),
                            is_certain,
                            "an operator has changed entities"
                        )
                    };
                }
                // The record can forget an id, and a log cannot.
                if self.audit.is_recorded() { log_at!(debug) } else { log_at!(warn) }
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
