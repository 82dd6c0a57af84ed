//! Gives entities their values from a backup, or from a point of the archive. Hidden values are included, because they do not leave the node.
//!
//! A dry run always comes first, so that no entity gets a part of a value that cannot be read to its end. All methods block.

use std::io::Write;

use casty::EntityId;
use casty::archive::{At, ClusterArchive, Point, WrittenEntity};
use casty::monitor::{Before, MonitorError, Overwritten};
use casty::text::{label, line};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use super::backups::Backups;
use super::call::{Answer, Call, blocking, ok};
use super::data::{Change, Imported};
use super::importer::{Importer, Seen};
use super::output;
use crate::body::invalid;
use crate::problem::{Kind, Problem};

/// The most entities that one request changes.
const PUT_BACK_ENTITIES_MAX: usize = 1_000_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfPutBack {
    r#type: String,
    id: String,
    backup: String,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfPoint {
    r#type: String,
    at: At,
    #[serde(default)]
    all: bool,
    #[serde(default)]
    dry_run: bool,
}

impl OfPoint {
    /// Reads the ids in a body, each a JSON string. Returns them in their order, or `None` for all.
    fn ids_in(&self, body: &[u8]) -> Result<Option<Vec<EntityId>>, Problem> {
        let ids: Result<Vec<_>, _> =
            serde_json::Deserializer::from_slice(body).into_iter().take(PUT_BACK_ENTITIES_MAX + 1).collect();
        let mut ids = ids.map_err(|error| invalid("the body", error, "write each id as a JSON string"))?;
        if ids.is_empty() != self.all || ids.len() > PUT_BACK_ENTITIES_MAX {
            return Err(invalid(
                "the request",
                format_args!("it needs either `all`, or 1 to {PUT_BACK_ENTITIES_MAX} ids"),
                "correct it",
            ));
        }
        ids.sort_unstable();
        ids.dedup();
        Ok((!self.all).then_some(ids))
    }
}

pub(super) async fn from_backup(call: Call) -> Answer {
    let of = call.json()?;
    let change = Change::of(&call);
    blocking(move || {
        let _permit = call.permit;
        ok(&change.put_back(of)?)
    })
    .await?
}

pub(super) async fn from_archive(call: Call) -> Answer {
    let of: OfPoint = call.query()?;
    let ids = of.ids_in(&call.body)?;

    let audit = call.audit.detach();
    let change = Change { audit: audit.clone(), ..Change::of(&call) };
    Ok(output::lines(&call.head, call.permit, move |out| {
        let result = change.put_back_at(of, ids, out);
        Handle::current().block_on(audit.end(result.as_ref().err().map(|problem| problem.kind)));
        result
    }))
}

impl Change {
    fn put_back(self, OfPutBack { r#type, id, backup, dry_run }: OfPutBack) -> Result<Imported, Problem> {
        let lines = self.lines_of(&r#type)?;
        let folder = Backups::find(self.config.backups.as_deref(), &backup)?;
        let export = || self.monitor.export(lines.clone().with_hidden()).id(id.as_str()).of_backup(&folder);
        let mut diffs = Vec::new();
        let mut overwritten = Overwritten::default();
        let mut checked = Importer::new(&self, lines, &backup).check(export(), &mut |seen| {
            if let Seen::Diff(diff) = seen {
                overwritten.add(&diff);
                diffs.push(diff);
            }
            Ok(())
        })?;
        if dry_run {
            checked.overwritten = Some(overwritten);
            checked.diffs = Some(diffs);
        } else if !diffs.is_empty() {
            return Importer::new(&self, lines, &backup).import(export());
        }
        Ok(checked)
    }

    /// Writes a line for the point, for each entity that changes or that the point lacks, for the point that undoes the change, and for
    /// each entity that is skipped because it has changed since then.
    fn put_back_at(self, of: OfPoint, ids: Option<Vec<EntityId>>, out: &mut dyn Write) -> Result<Value, Problem> {
        let runtime = Handle::current();
        let lines = self.lines_of(&of.r#type)?;
        let archive = self.monitor.archive()?;
        let unpacked = runtime.block_on(archive.unpack(of.at))?;
        let source = unpacked.point().id.to_string();
        tell(out, &json!({ "point": unpacked.point() }))?;
        let written = runtime.block_on(written_since(&archive, &of.r#type, unpacked.point()));
        let all = || self.monitor.export(lines.clone().with_hidden()).of_backup(unpacked.folder());
        let (export, wanted) = match ids {
            Some(ids) => (all().ids(ids.clone()), stream::iter(ids).map(Ok).boxed()),
            None => (all(), self.monitor.ids(&of.r#type, "")?.map_err(MonitorError::from).boxed()),
        };
        let mut absent = Absent::among(wanted)?;
        let mut found = 0_u64;
        let mut changing = Vec::new();
        let mut has_newer = false;
        Importer::new(&self, lines, &source).check(export, &mut |seen| match seen {
            Seen::Entity(id) => {
                found += 1;
                absent.tell_before(Some(&id), out)
            }
            Seen::Skipped { .. } => Ok(()),
            Seen::Newer => {
                has_newer = true;
                Ok(())
            }
            Seen::Diff(diff) if has_newer && diff.before == Before::Unreadable => {
                let detail = format!(
                    "cannot put back `{}`: a newer program has stored these entities; deploy a corrected version first",
                    label(&diff.id)
                );
                Err(Problem::new(Kind::Refused, detail))
            }
            Seen::Diff(_) if changing.len() == PUT_BACK_ENTITIES_MAX => {
                let detail =
                    format!("cannot put back more than {PUT_BACK_ENTITIES_MAX} entities at a time; use lists of ids");
                Err(Problem::new(Kind::Refused, detail))
            }
            Seen::Diff(diff) => {
                changing.push(EntityId::from(diff.id.as_str()));
                let writes =
                    written.binary_search_by(|it| it.id.cmp(&diff.id)).ok().map(|position| written[position].writes);
                tell(out, &json!({ "change": { "diff": diff, "writes": writes } }))
            }
        })?;
        absent.tell_before(None, out)?;
        if has_newer {
            tell(out, &json!({ "newer": {} }))?;
        }
        let mut changed = changing.len();
        if !of.dry_run && !changing.is_empty() {
            let undo = runtime.block_on(self.monitor.undo_point(&of.r#type, changing.clone()))?;
            // If the operator has gone, nothing is changed.
            tell(out, &json!({ "undo": undo.point() }))?;
            tracing::warn!(
                target: "casty_http::admin::put_back",
                operator = %label(&self.operator),
                point = %label(&source),
                undo = %line(&undo.point()),
                "an operator puts entities back"
            );
            let mut tell_skipped = |seen| {
                if let Seen::Skipped { id, is_partial } = seen {
                    changed -= 1;
                    // The other entities are put back also if the operator has gone.
                    let _ = tell(out, &json!({ "skipped": { "id": id, "is_partial": is_partial } }));
                }
                Ok(())
            };
            let lines = lines.clone().unless_changed_since(undo);
            Importer::new(&self, &lines, &source).reporting(&mut tell_skipped).import(all().ids(changing))?;
        }
        Ok(json!({ "found": found, "changed": changed }))
    }
}

/// Returns the entities that were written after a point. Across a gap or a restore, nobody knows them.
async fn written_since(archive: &ClusterArchive, entity_type: &str, point: Point) -> Vec<WrittenEntity> {
    let (Ok(now), Ok(reader)) = (archive.point().await, archive.reader()) else { return Vec::new() };
    reader.written(entity_type, point.into(), now.into()).await.map(|writes| writes.entities).unwrap_or_default()
}

fn tell(out: &mut dyn Write, line: &Value) -> Result<(), Problem> {
    writeln!(out, "{line}")
        .and_then(|()| out.flush())
        .map_err(|_| Problem::new(Kind::Unavailable, "the operator has gone"))
}

/// Finds the wanted entities that a point lacks. Both are read in the order of their ids.
struct Absent {
    next: Option<EntityId>,
    rest: BoxStream<'static, Result<EntityId, MonitorError>>,
}

impl Absent {
    fn among(mut wanted: BoxStream<'static, Result<EntityId, MonitorError>>) -> Result<Self, Problem> {
        Ok(Self { next: Handle::current().block_on(wanted.try_next())?, rest: wanted })
    }

    /// Writes a line for each wanted id before one that the point has, or before its end.
    fn tell_before(&mut self, found: Option<&str>, out: &mut dyn Write) -> Result<(), Problem> {
        while let Some(id) = self.next.take_if(|id| found.is_none_or(|found| id.as_str() <= found)) {
            if Some(id.as_str()) != found {
                tell(out, &json!({ "absent": id }))?;
            }
            self.next = Handle::current().block_on(self.rest.try_next())?;
        }
        Ok(())
    }
}
