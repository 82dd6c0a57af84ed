//! A mirror's sink in a file that all processes share. It holds one entity type, from which nothing is deleted.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use casty::mirror::{Batch, Change, Sink, SinkError, SinkFuture};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{append, records};

#[derive(Clone, Debug)]
pub(crate) struct FileSink(PathBuf);

#[derive(Serialize, Deserialize)]
struct StoredBatch {
    number: u64,
    parts: Range<i32>,
    copy: i64,
    sweep: Option<Range<i32>>,
    rows: Vec<StoredRow>,
}

#[derive(Serialize, Deserialize)]
struct StoredRow {
    part: i32,
    id: String,
    /// The map and the key, unless the row holds the entity's fields.
    entry: Option<(i64, String)>,
    json: String,
}

impl FileSink {
    pub(crate) fn in_folder(folder: &Path) -> Self {
        Self(folder.join("mirror.jsonl"))
    }

    /// Returns the ids of the entities whose rows differ from those of an export.
    pub(crate) fn differences(&self, export: &str) -> io::Result<Vec<String>> {
        let mut surplus = BTreeMap::<_, i64>::new();
        for row in self.rows()? {
            let value = serde_json::from_str::<Value>(&row.json)?.to_string();
            *surplus.entry((row.id, row.entry.map(|(_, key)| key), value)).or_default() += 1;
        }
        for line in export.lines() {
            let line: Value = serde_json::from_str(line)?;
            let id = line["id"].as_str().unwrap_or_default().to_owned();
            let value = line.get("fields").unwrap_or(&line["value"]).to_string();
            *surplus.entry((id, line.get("key").map(Value::to_string), value)).or_default() -= 1;
        }

        surplus.retain(|_, count| *count != 0);
        let mut ids: Vec<_> = surplus.into_keys().map(|(id, ..)| id).collect();
        ids.dedup();
        Ok(ids)
    }

    /// Applies all batches, and returns the resulting rows.
    fn rows(&self) -> io::Result<Vec<StoredRow>> {
        let mut rows = BTreeMap::new();
        let mut numbers = BTreeMap::new();
        for batch in records::<StoredBatch>(&self.0)? {
            if numbers.range(batch.parts.clone()).any(|(_, last)| batch.number < *last) {
                // A replaced leader has sent it late.
                continue;
            }
            numbers.extend(batch.parts.map(|part| (part, batch.number)));
            for row in batch.rows {
                rows.insert((row.id.clone(), row.entry.clone()), (batch.copy, row));
            }
            if let Some(parts) = batch.sweep {
                rows.retain(|_, (copy, row)| *copy == batch.copy || !parts.contains(&row.part));
            }
        }
        Ok(rows.into_values().map(|(_, row)| row).collect())
    }
}

impl Sink for FileSink {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        Box::pin(async move {
            let mut rows = Vec::new();
            for row in batch.rows() {
                let (entry, json) = match &row.change {
                    Change::Entity { fields, .. } => (None, fields),
                    Change::Entry { map, key, value, .. } => (Some((*map, key.clone())), value),
                    other => return Err(SinkError::unavailable(format!("nothing was deleted, but got {other:?}"))),
                };
                rows.push(StoredRow { part: row.part, id: row.id.as_str().to_owned(), entry, json: json.clone() });
            }

            let number = batch.position().number();
            let stored = StoredBatch { number, parts: batch.parts(), copy: batch.copy(), sweep: batch.sweep(), rows };
            append(&self.0, &stored).map_err(SinkError::unavailable)
        })
    }
}
