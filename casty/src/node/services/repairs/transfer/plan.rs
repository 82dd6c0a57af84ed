//! Turns the lines of an import into the writes of their entities.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::read::{Field, Object, Read};
use super::values::without_place;
use super::{ImportError, ImportReport, ImportTally, JsonLines};
use crate::base::{EntityId, StableMap, label, line};
use crate::ledger::{Operation, Replacement};
use crate::state::split_name;

/// A record gets no further entry after this many bytes of entries.
const IMPORTED_ENTRY_BYTES_MAX: usize = 1 << 20;

/// The cause of a line for which the program has panicked.
pub(super) const PANICKED: &str = "the program has panicked; see its log";

/// The writes of one entity, each with the number of its first line. Only the first one has fields, in whatever order the lines are.
pub(super) struct Planned {
    /// The position of its type among those of the import.
    pub(super) entity_type: usize,
    pub(super) id: EntityId,
    pub(super) writes: Vec<(u64, Replacement)>,
    pub(super) tally: ImportTally,
    /// The size of the entries in the last write.
    entry_bytes: usize,
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) entities: Vec<Planned>,
    places: StableMap<(usize, EntityId), usize>,
    pub(super) report: ImportReport,
}

/// A line that is right by itself.
struct Line {
    /// The position of its type among those of the import.
    entity_type: usize,
    id: EntityId,
    read: Read,
}

impl Plan {
    /// Reads all lines, up to the first one that is wrong.
    pub(super) fn of(types: &[JsonLines], text: &[u8], first_line: u64) -> Self {
        let mut plan = Self::default();
        plan.report.error = plan.add_all(types, text, first_line).err();
        plan
    }

    fn add_all(&mut self, types: &[JsonLines], text: &[u8], first_line: u64) -> Result<(), ImportError> {
        for (number, text) in (first_line..).zip(text.split(|byte| *byte == b'\n')) {
            let read = catch_unwind(AssertUnwindSafe(|| Line::read(types, text)));
            match read.unwrap_or_else(|_| Err(PANICKED.to_owned())) {
                Ok(Some(read)) => self.add(number, types[read.entity_type].layout.version, read)?,
                Ok(None) => {}
                Err(cause) => return Err(ImportError::wrong(number, line(&cause).to_string())),
            }
        }
        for planned in &self.entities {
            let loose =
                planned.writes.first().filter(|(_, first)| first.fields.is_empty() && !first.entries.is_empty());
            let loose = loose.map(|(line, _)| *line);
            self.report.first_loose_entry = self.report.first_loose_entry.or(loose);
            if types[planned.entity_type].is_in_parts {
                continue;
            }
            // `sort` puts the line of an entity behind its entries, so a cut removes it first.
            if let Some(line) = loose
                && self.report.maps_with_len > 0
            {
                return Err(ImportError::loose_entry(line));
            }
            planned.tally.finish()?;
        }
        Ok(())
    }

    fn add(&mut self, number: u64, version: u32, Line { entity_type, id, read }: Line) -> Result<(), ImportError> {
        let place = *self.places.entry((entity_type, id.clone())).or_insert(self.entities.len());
        if place == self.entities.len() {
            let writes = vec![(number, no_change(version))];
            self.entities.push(Planned { entity_type, id, writes, tally: ImportTally::default(), entry_bytes: 0 });
        }
        let planned = &mut self.entities[place];
        match read {
            Read::Fields(fields) => {
                self.report.entities += 1;
                let without_len = fields.iter().filter(|field| field.is_map() && field.len.is_none());
                self.report.maps_without_len += without_len.count() as u64;
                self.report.maps_with_len += fields.iter().filter(|field| field.len.is_some()).count() as u64;
                planned.add_fields(number, fields)
            }
            Read::Entry { map, position, key, entry } => {
                self.report.entries += 1;
                planned.tally.add_entry(number, map, &key)?;
                if planned.entry_bytes >= IMPORTED_ENTRY_BYTES_MAX {
                    planned.writes.push((number, no_change(version)));
                    planned.entry_bytes = 0;
                }
                planned.entry_bytes += Operation::HEADER_BYTES + key.len() + entry.len();
                if let Some((_, last)) = planned.writes.last_mut() {
                    last.entries.push((position, key, entry));
                }
                Ok(())
            }
        }
    }
}

impl Planned {
    /// Adds fields to the first write. In a later one, a map would lose the entries of the earlier lines.
    fn add_fields(&mut self, number: u64, fields: Vec<Field>) -> Result<(), ImportError> {
        let Some((first_line, first)) = self.writes.first_mut() else { return Ok(()) };
        if first.fields.is_empty() {
            *first_line = number;
        }
        for Field { stored_name, value, len } in fields {
            self.tally.add_field(number, split_name(&stored_name).0, len)?;
            first.fields.push((stored_name, value));
        }
        Ok(())
    }
}

fn no_change(version: u32) -> Replacement {
    Replacement { version, fields: Vec::new(), entries: Vec::new() }
}

impl Line {
    /// Returns `None` if the line is empty.
    fn read(types: &[JsonLines], text: &[u8]) -> Result<Option<Self>, String> {
        let text = str::from_utf8(text).ok().filter(|text| !text.contains('\0'));
        // Files that were joined may have a byte-order mark in any line.
        let text = text.ok_or("it is not UTF-8; save the file as UTF-8")?.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Ok(None);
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
        Ok(Some(Self { entity_type, id, read: (lines.read)(lines, object)? }))
    }
}
