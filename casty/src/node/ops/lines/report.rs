//! The result of an import.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Before, EntityDiff, ImportTally};
use crate::base::EntityId;

/// The result of [`Monitor::import`](crate::monitor::Monitor::import).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportReport {
    /// The number of lines with the fields of an entity.
    pub entities: u64,
    /// The number of lines with an entry.
    pub entries: u64,
    /// The number of maps whose line has no `len`, as in an export of casty 0.1.2. Missing entries of these maps go unnoticed.
    pub maps_without_len: u64,
    /// The number of maps whose line has a `len`.
    pub maps_with_len: u64,
    /// The first line with an entry whose entity has no line of its own. Such an entry is added to the stored ones.
    pub first_loose_entry: Option<u64>,
    /// The tally of the lines, if they are [a part](super::JsonLines::in_parts) of one entity. Only a dry run has it.
    pub tally: Option<ImportTally>,
    /// The hidden fields and maps of which the lines have no part, and which so keep their stored values.
    pub kept: BTreeSet<String>,
    /// The entities that would change, in the order of their lines. Only a dry run has them. The diff of an entity in parts is in its tally.
    pub diffs: Vec<EntityDiff>,
    /// The entities that have the values of their lines now, or may have them. It is empty after a dry run.
    pub written: Vec<ImportedEntity>,
    /// The entities that have [changed since the undo point](super::JsonLines::unless_changed_since). One that is also in `written` has got only
    /// its fields and its first entries.
    pub skipped: Vec<EntityId>,
    /// Whether a dry run has met an entity that a later version of the program has stored. The fields of only that version stay as they are.
    pub has_newer: bool,
    /// The sum of the diffs.
    pub overwritten: Overwritten,
    /// Why the first line has failed that was not applied.
    pub error: Option<ImportError>,
}

/// The stored data that an import would replace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Overwritten {
    /// The number of stored entities that would get other values.
    pub entities: u64,
    /// The fields that would get another value in any of them.
    pub fields: BTreeSet<String>,
    /// The number of entries in their maps that would be removed, or get another value.
    pub entries: u64,
}

impl Overwritten {
    /// Adds the data that one entity would lose.
    pub fn add(&mut self, diff: &EntityDiff) {
        if diff.before == Before::Missing {
            return;
        }
        self.entities += 1;
        self.fields.extend(diff.fields.iter().cloned());
        for map in diff.maps.values() {
            self.entries = self.entries.saturating_add(map.changed).saturating_add(map.removed);
        }
    }
}

impl ImportReport {
    /// Keeps the error of the earliest line.
    pub(crate) fn fail(&mut self, error: ImportError) {
        if self.error.as_ref().is_none_or(|earlier| error.line < earlier.line) {
            self.error = Some(error);
        }
    }
}

/// An entity that an import has written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportedEntity {
    /// The name of its type.
    pub entity_type: String,
    /// Its id.
    pub id: EntityId,
    /// The fields and maps that have got other values.
    pub changed: BTreeSet<String>,
    /// Whether all its writes were answered. Otherwise the last one may have been applied or not.
    pub is_certain: bool,
}

/// Why a line was not imported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot import line {line}: {cause}")]
#[non_exhaustive]
pub struct ImportError {
    /// The number of the line.
    pub line: u64,
    /// The cause.
    pub cause: String,
    /// Whether the line is wrong, or does not fit its entity. Otherwise the cluster has not taken it, and a repetition may succeed.
    pub is_wrong: bool,
}

impl ImportError {
    /// Returns the error of an entry whose entity has no line of its own, in lines that are from an export.
    pub fn loose_entry(line: u64) -> Self {
        let cause = "its entity has no line with `fields`, so the file may be cut off; use the complete export, or import added entries \
                     from a file of their own";
        Self::wrong(line, cause)
    }

    pub(super) fn maps_too_large(line: u64, bytes: u64, bytes_max: u64) -> Self {
        Self::wrong(line, format!("its maps take {bytes} bytes, and the limit of its type is {bytes_max}"))
    }

    /// Returns the error of a line that no repetition can import.
    pub(crate) fn wrong(line: u64, cause: impl Into<String>) -> Self {
        Self { line, cause: cause.into(), is_wrong: true }
    }
}
