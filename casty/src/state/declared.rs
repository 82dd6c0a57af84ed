//! The maps and indexes of a state, and the names under which its shape has them.
//!
//! A map is stored as the field `name[]`, which has its header. Its shape is that of the values, and `name[key]` describes the keys. An
//! index is in the shape as `index(name)`. No Rust field has such a name.

use super::{IndexOf, Layout, SortKey};
use crate::base::{Level, stable_hash_parts};

/// Ends the name of the field that has the header of a map.
pub(super) const VALUES: &str = "[]";

/// Ends the name under which a shape has the keys of a map.
pub(super) const KEYS: &str = "[key]";

/// Begins the name under which a shape has an index.
pub(super) const INDEX: &str = "index(";

/// The id of an index without entries, which an entity has if its indexed values are known to be right.
///
/// In release 0.1.2, a version without indexes could change an entity and leave its indexed values. Building this index renews them all.
const CHECKED: u64 = 0;

/// The maps and the indexes of a state. `#[persistent]` generates it.
#[derive(Clone, Copy, Debug)]
pub struct Declared {
    /// The maps, in the order of their fields.
    pub maps: &'static [MapOf],
    /// The indexes, in the order of their values.
    pub indexes: &'static [IndexOf],
}

/// A persistent field that is a map.
#[derive(Clone, Copy, Debug)]
pub struct MapOf {
    /// The name of the field.
    pub name: &'static str,
    /// Describes the keys.
    pub key: fn() -> String,
    /// The versions whose values a function converts.
    pub converted: &'static [u32],
}

/// Returns whether a map with these keys has `push`, which needs the highest key that the map has had.
pub(crate) fn has_push(describe_key: fn() -> String) -> bool {
    describe_key() == u64::__describe()
}

impl Declared {
    /// The declarations of a state without maps and indexes.
    pub const NONE: Self = Self { maps: &[], indexes: &[] };

    /// Returns the ids of the indexes that each entity has to be stored with.
    ///
    /// A migration or a conversion can change indexed values without a write. So the last one gets an index of its own, which has no entries.
    /// Building it renews the entries of all others, which serve meanwhile.
    pub(crate) fn index_ids(&self, layout: &Layout) -> Vec<u64> {
        let migrated = layout.migrations.iter().map(|(from, _)| from);
        let upcast = layout.events.iter().flat_map(|events| events.upcast);
        let converted = self.maps.iter().flat_map(|map| map.converted);
        let last = migrated.chain(upcast).chain(converted).max().filter(|_| !self.indexes.is_empty());
        let renewal = last.map(|from| stable_hash_parts(&[b"", &from.to_le_bytes()]));
        self.indexes.iter().map(IndexOf::id).chain(renewal).collect()
    }

    /// Returns the id that an entity with indexes has beside those of [`index_ids`](Self::index_ids) at this level.
    pub(crate) fn index_id_of_level(level: u16) -> Option<u64> {
        (level >= Level::CHECKED_INDEXES).then_some(CHECKED)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.maps.is_empty() && self.indexes.is_empty()
    }
}

/// Splits a stored name into that of the Rust field and the ending of a map, which is empty for other fields.
pub(crate) fn split_name(stored: &str) -> (&str, &str) {
    let name = stored.strip_suffix(VALUES).or_else(|| stored.strip_suffix(KEYS)).unwrap_or(stored);
    stored.split_at(name.len())
}
