//! Compares the readers of a restore point with a cluster that was restored to it.

use std::collections::BTreeMap;

use casty::admin::inspect;
use casty::archive::Point;
use casty::monitor::{Export, ExportSummary, JsonLines};
use casty::prelude::*;
use serde_json::Value;
use tokio::task::spawn_blocking;

/// Returns how the readers of `point` disagree with `restored`, whose entities must not have changed since the restore.
///
/// The node needs the archive. `earlier` is the point from which the written entities are listed.
pub async fn disagreements(
    restored: &Node,
    entity_type: &str,
    lines: &JsonLines,
    earlier: Point,
    point: Point,
) -> Result<Vec<String>, BoxError> {
    let monitor = restored.monitor();
    let archive = monitor.archive()?;
    let export = || monitor.export(lines.clone());
    let expected = text_of(export()).await?;
    let entities = by_id(&expected)?;
    let mut found = Vec::new();

    let unpacked = archive.unpack(point.into()).await?;
    let ids = entities.keys().map(|id| id.as_str().into()).collect();
    for (selection, export) in [("all entities", export()), ("a list of ids", export().ids(ids))] {
        let text = text_of(export.of_backup(unpacked.folder())).await?;
        if text != expected {
            let [lines, right] = [&text, &expected].map(|text| text.lines().count());
            found.push(format!("the export of {selection} differs: it has {lines} lines, and the restore {right}"));
        }
        let put_back = monitor.check_import(std::slice::from_ref(lines), text.into(), 1).await?;
        if let Some(error) = put_back.error {
            found.push(format!("putting back {selection} is refused: {error}"));
        } else if !put_back.diffs.is_empty() {
            found.push(format!("putting back {selection} would change {} of them", put_back.diffs.len()));
        }
    }

    let groups = spawn_blocking(move || inspect(unpacked.folder())).await??.groups;
    let inspected: Vec<_> = groups.iter().flat_map(|group| &group.entities).collect();
    for id in entities.keys() {
        let times = inspected.iter().filter(|it| it.entity_type == entity_type && it.id == *id).count();
        if times != 1 {
            found.push(format!("`inspect` lists `{id}` {times} times"));
        }
    }

    let unpacked = archive.unpack(earlier.into()).await?;
    let before = by_id(&text_of(export().of_backup(unpacked.folder())).await?)?;
    let written = archive.written(entity_type, earlier.into(), point.into()).await?.entities;
    for (id, lines) in &entities {
        if before.get(id) != Some(lines) && !written.iter().any(|it| it.id == *id) {
            found.push(format!("`{id}` differs from the earlier point, but is not listed as written"));
        }
    }
    Ok(found)
}

/// Runs an export, and returns its lines.
pub(crate) async fn text_of(export: Export) -> Result<String, BoxError> {
    spawn_blocking(move || {
        let mut text = Vec::new();
        let mut summary = ExportSummary::default();
        export.write_to(&mut text, &mut summary)?;
        match summary.errors.pop() {
            Some(error) => Err(error.into()),
            None => Ok(String::from_utf8(text)?),
        }
    })
    .await?
}

fn by_id(export: &str) -> Result<BTreeMap<String, Vec<Value>>, BoxError> {
    let mut entities = BTreeMap::<_, Vec<_>>::new();
    for line in export.lines() {
        let line: Value = serde_json::from_str(line)?;
        entities.entry(line["id"].as_str().ok_or("a line has no id")?.to_owned()).or_default().push(line);
    }
    Ok(entities)
}
