//! The changes that a sink gets in one call.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use super::{Position, SinkError, Source};
use crate::base::EntityId;

/// Committed changes of some parts of a cluster. `Debug` leaves the rows out.
#[derive(Clone)]
pub struct Batch {
    pub(crate) source: Arc<Source>,
    pub(crate) parts: Range<i32>,
    pub(crate) expected: Option<Position>,
    pub(crate) position: Position,
    pub(crate) copy: i64,
    pub(crate) rows: Vec<Row>,
    pub(crate) sweep: Option<Range<i32>>,
    /// The level of the cluster, which limits the formats of `PostgresSink`.
    #[cfg_attr(not(all(feature = "postgres", feature = "export")), expect(dead_code))]
    pub(crate) level: u16,
}

/// A change of one entity. Applying it twice does no harm, and it may remove something that the sink does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// The name of the entity type.
    pub entity_type: Arc<str>,
    /// The id of the entity.
    pub id: EntityId,
    /// The part of the entity. Store it with the fields and with each entry, for the [sweep](Batch::sweep).
    pub part: i32,
    /// The change.
    pub change: Change,
}

/// The kinds of changes. Keys and [values](crate::guide::mirrors#other-systems) are JSON texts.
///
/// A sink that ignored a kind would be wrong, so this enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds or replaces the fields of the entity.
    #[non_exhaustive]
    Entity {
        /// The version of the state, which is that of the program that sends it.
        version: u32,
        /// An object with the fields that are not hidden.
        fields: String,
        /// Its maps.
        maps: Vec<MapHeader>,
    },
    /// Deletes the entity with all its entries.
    Deleted,
    /// Deletes all entries of one of the entity's maps. A later map may get the same id.
    #[non_exhaustive]
    MapDropped {
        /// The [id](MapHeader::id) of the map.
        map: i64,
    },
    /// Adds or replaces an entry.
    #[non_exhaustive]
    Entry {
        /// The [id](MapHeader::id) of its map.
        map: i64,
        /// Its key. Equal keys have the same text.
        key: String,
        /// Its value.
        value: String,
    },
    /// Deletes an entry.
    #[non_exhaustive]
    EntryRemoved {
        /// The [id](MapHeader::id) of its map.
        map: i64,
        /// Its key.
        key: String,
    },
}

/// Says which map a field of an entity has. A handler can move a map to another field, and its entries are then not sent again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MapHeader {
    /// The name of the field.
    pub name: &'static str,
    /// Tells the map from the other maps of this entity.
    pub id: i64,
    /// The number of its entries.
    pub len: u64,
}

impl Batch {
    /// Returns the mirror that sends the batch.
    pub fn source(&self) -> &Source {
        &self.source
    }

    /// Returns the changes. Those of one entity are adjacent: first its fields or its delete, then its dropped maps, and then its entries.
    /// No entity and no entry changes twice in a batch. There may be none.
    pub fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// Returns the id of the present copy. Store it with the fields and with each entry, for the [sweep](Self::sweep).
    pub fn copy(&self) -> i64 {
        self.copy
    }

    /// Returns parts whose copy ends with this batch. Delete their entities and entries that have another [copy](Self::copy), because the
    /// cluster no longer has these. Such a batch has no rows.
    pub fn sweep(&self) -> Option<Range<i32>> {
        self.sweep.clone()
    }

    /// Returns the parts that get the [position](Self::position). There are 128 at most.
    pub fn parts(&self) -> Range<i32> {
        self.parts.clone()
    }

    /// Returns the position of the parts after this batch.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Checks that the batch follows the positions that are stored for its [parts](Self::parts).
    ///
    /// # Errors
    ///
    /// Fails with [`SinkError::Conflict`] if the batch is late, or the sink has gone back.
    pub fn check(&self, stored: &[Position]) -> Result<(), SinkError> {
        let fits = match self.expected {
            Some(expected) => stored.len() == self.parts.len() && stored.iter().all(|position| *position == expected),
            None => stored.is_empty(),
        };
        if fits { Ok(()) } else { Err(SinkError::Conflict) }
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Batch");
        fields.field("parts", &self.parts).field("position", &self.position).field("rows", &self.rows.len());
        fields.field("sweep", &self.sweep).finish_non_exhaustive()
    }
}
