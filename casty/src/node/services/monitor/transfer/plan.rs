//! Turns the lines of an import into the writes of their entities.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::read::{Object, Read};
use super::values::without_place;
use super::{ImportError, ImportReport, JsonLines};
use crate::actor::stored::{Operation, Replacement};
use crate::base::{EntityId, StableMap, label, line};

/// A record gets no further entry after this many bytes of entries.
const IMPORTED_ENTRY_BYTES_MAX: usize = 1 << 20;

/// The cause of a line for which the program has panicked.
pub(super) const PANICKED: &str = "the program has panicked; see its log";

/// The writes of one entity, each with the number of its first line.
pub(super) struct Planned {
    /// The position of its type among those of the import.
    pub(super) entity_type: usize,
    pub(super) id: EntityId,
    pub(super) writes: Vec<(u64, Replacement)>,
    /// The size of the entries in the last write.
    entry_bytes: usize,
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) entities: Vec<Planned>,
    places: StableMap<(usize, EntityId), usize>,
    pub(super) report: ImportReport,
}

impl Plan {
    /// Reads all lines, up to the first one that is wrong.
    pub(super) fn of(types: &[JsonLines], text: &[u8], first_line: u64) -> Self {
        let mut plan = Self::default();
        for (number, text) in (first_line..).zip(text.split(|byte| *byte == b'\n')) {
            let added = catch_unwind(AssertUnwindSafe(|| plan.add(types, number, text)));
            if let Err(cause) = added.unwrap_or_else(|_| Err(PANICKED.to_owned())) {
                plan.report.error = Some(ImportError { line: number, cause: line(&cause).to_string(), is_wrong: true });
                break;
            }
        }
        plan
    }

    fn add(&mut self, types: &[JsonLines], number: u64, text: &[u8]) -> Result<(), String> {
        let text = str::from_utf8(text).ok().filter(|text| !text.contains('\0'));
        // Files that were joined may have a byte-order mark in any line.
        let text = text.ok_or("it is not UTF-8; save the file as UTF-8")?.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Ok(());
        }
        let mut object: Object<'_> = serde_json::from_str(text).map_err(|error| {
            let why = without_place(&error);
            let column = error.column();
            format!(
                "it is not one JSON object: {why} at column {column}; write each object on one line, as `jq -c` does"
            )
        })?;
        let name: String = object.need("type")?;
        let id = EntityId::from(object.need::<String>("id")?);
        let Some(entity_type) = types.iter().position(|lines| lines.entity_type == name) else {
            return Err(format!("the program has no type `{}` that it allows to repair", label(&name)));
        };
        let lines = &types[entity_type];
        let read = (lines.read)(lines, object)?;
        let place = *self.places.entry((entity_type, id.clone())).or_insert(self.entities.len());
        if place == self.entities.len() {
            self.entities.push(Planned { entity_type, id, writes: Vec::new(), entry_bytes: 0 });
        }
        let planned = &mut self.entities[place];
        let version = lines.layout.version;
        match read {
            Read::Fields(fields) => {
                self.report.entities += 1;
                planned.begin(number, Replacement { version, fields, entries: Vec::new() });
            }
            Read::Entry(entry) => {
                self.report.entries += 1;
                if planned.writes.is_empty() || planned.entry_bytes >= IMPORTED_ENTRY_BYTES_MAX {
                    planned.begin(number, Replacement { version, fields: Vec::new(), entries: Vec::new() });
                }
                planned.entry_bytes += Operation::HEADER_BYTES + entry.1.len() + entry.2.len();
                if let Some((_, last)) = planned.writes.last_mut() {
                    last.entries.push(entry);
                }
            }
        }
        Ok(())
    }
}

impl Planned {
    fn begin(&mut self, line: u64, replacement: Replacement) {
        self.writes.push((line, replacement));
        self.entry_bytes = 0;
    }
}
