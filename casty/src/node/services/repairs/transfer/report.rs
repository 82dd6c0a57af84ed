//! The result of an import.

use std::collections::BTreeSet;

use serde::Serialize;

use super::ImportTally;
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
    /// The entities that were written, or may have been. It is empty after a dry run.
    pub written: Vec<ImportedEntity>,
    /// The stored data that the lines would replace. Only a dry run finds that out.
    pub overwritten: Overwritten,
    /// Why the first line has failed that was not applied.
    pub error: Option<ImportError>,
}

/// The stored data that an import would replace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Overwritten {
    /// The number of entities that exist already.
    pub entities: u64,
    /// The fields that would get another value in any of them. All count in a state with events, or of another version.
    pub fields: BTreeSet<String>,
    /// The number of entries in their maps that the lines would empty.
    pub entries: u64,
}

/// An entity that an import has written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportedEntity {
    /// The name of its type.
    pub entity_type: String,
    /// Its id.
    pub id: EntityId,
    /// The fields and maps that have got other values. A map with entries always counts.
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

    /// Returns the error of a line that no repetition can import.
    pub(super) fn wrong(line: u64, cause: impl Into<String>) -> Self {
        Self { line, cause: cause.into(), is_wrong: true }
    }
}
