//! Finds the mistakes that no single line of an import shows: a field or a key that occurs twice, and entries that are missing.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use super::{EntityDiff, ImportError};
use crate::base::{label, stable_hash_parts};

/// The fields and keys that the lines of one entity name. It checks an entity that is imported [in parts](super::JsonLines::in_parts).
///
/// Pass each part to [`check_import`](crate::monitor::Monitor::check_import), [`add`](Self::add) the tallies of the reports, and call
/// [`finish`](Self::finish) before the first part is imported. A tally takes about 40 bytes for each entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportTally {
    fields: Vec<Named>,
    /// The number of entries of each map.
    entries: BTreeMap<String, u64>,
    /// The line of each entry, by a hash of its map and its key.
    keys: BTreeMap<u128, u64>,
    #[serde(default)]
    compared: Option<Compared>,
}

/// The comparison of the parts with the stored entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Compared {
    pub(crate) line: u64,
    /// It lacks the entries that no part has.
    pub(crate) diff: EntityDiff,
    pub(crate) maps: BTreeMap<String, MapTally>,
    pub(crate) map_bytes_max: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MapTally {
    /// The number of stored entries, if the lines empty the map.
    pub(super) emptied: u64,
    /// The number of stored entries whose keys the lines have.
    pub(super) matched: u64,
    /// The size of the entries in the lines.
    pub(super) bytes: u64,
}

/// A field or a map that gets a new value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Named {
    name: String,
    line: u64,
    /// The number of entries that the line announces for a map.
    len: Option<u64>,
}

impl ImportTally {
    /// Notes that a line replaces a field or a map.
    pub(super) fn add_field(&mut self, line: u64, name: &str, len: Option<u64>) -> Result<(), ImportError> {
        if let Some(first) = self.fields.iter().find(|named| named.name == name) {
            let cause = format!("line {} has `{name}` of this entity too; remove one of the two lines", first.line);
            return Err(ImportError::wrong(line, cause));
        }
        self.fields.push(Named { name: name.to_owned(), line, len });
        Ok(())
    }

    /// Notes that a line sets an entry. `key` is encoded, so two spellings of one key are equal.
    pub(super) fn add_entry(&mut self, line: u64, map: &str, key: &[u8]) -> Result<(), ImportError> {
        let hash = XxHash3_128::oneshot_with_seed(stable_hash_parts(&[map.as_bytes()]), key);
        if let Some(first) = self.keys.insert(hash, line) {
            return Err(key_twice(first, line));
        }
        *self.entries.entry(map.to_owned()).or_default() += 1;
        Ok(())
    }

    pub(crate) fn with(self, compared: Compared) -> Self {
        Self { compared: Some(compared), ..self }
    }

    /// Adds the tally of the next part of the entity.
    ///
    /// # Errors
    ///
    /// Fails if a key of this part is in an earlier one, or if this part has fields, which must be in the first one.
    pub fn add(&mut self, next: Self) -> Result<(), ImportError> {
        let is_first = *self == Self::default();
        if is_first {
            *self = next;
            return Ok(());
        }
        if let Some(named) = next.fields.first() {
            let cause =
                "its entity is imported in several parts; put this line before the entries, and remove any copy of it";
            return Err(ImportError::wrong(named.line, cause));
        }
        let repeated = next.keys.iter().filter_map(|(hash, line)| Some((*line, *self.keys.get(hash)?)));
        if let Some((line, first)) = repeated.min() {
            return Err(key_twice(first, line));
        }
        self.keys.extend(next.keys);
        for (map, count) in next.entries {
            let sum = self.entries.entry(map).or_default();
            *sum = sum.saturating_add(count);
        }
        if let (Some(compared), Some(next)) = (&mut self.compared, next.compared) {
            compared.diff.add(next.diff);
            for (map, MapTally { matched, bytes, .. }) in next.maps {
                let sum = compared.maps.entry(map).or_default();
                sum.matched = sum.matched.saturating_add(matched);
                sum.bytes = sum.bytes.saturating_add(bytes);
            }
        }
        Ok(())
    }

    /// Returns how all parts together would change the entity, unless they leave it as it is. Removed entries are only counted.
    pub fn diff(&self) -> Option<EntityDiff> {
        let Compared { diff, maps, .. } = self.compared.as_ref()?;
        let mut diff = diff.clone();
        for (name, map) in maps {
            let removed = map.emptied.saturating_sub(map.matched);
            if removed > 0 {
                diff.maps.entry(name.clone()).or_default().removed = removed;
                diff.unlisted = diff.unlisted.saturating_add(removed);
            }
        }
        (!diff.is_empty()).then_some(diff)
    }

    /// Checks the entity after its last part.
    ///
    /// # Errors
    ///
    /// Fails if a map has more or fewer entries than the line of its entity says, or if the maps are larger than their limit.
    pub fn finish(&self) -> Result<(), ImportError> {
        for Named { name, line, len } in &self.fields {
            let found = self.entries.get(name).copied().unwrap_or(0);
            if let Some(len) = len
                && *len != found
            {
                let cause = format!(
                    "its map `{}` has the `len` {len}, but the number of its entries is {found}; use the complete export, keep the \
                     lines of an entity together, or correct `len` if you have added or removed entries",
                    label(name)
                );
                return Err(ImportError::wrong(*line, cause));
            }
        }
        if let Some(Compared { line, maps, map_bytes_max, .. }) = &self.compared {
            let bytes = maps.values().map(|map| map.bytes).fold(0, u64::saturating_add);
            if bytes > *map_bytes_max {
                return Err(ImportError::maps_too_large(*line, bytes, *map_bytes_max));
            }
        }
        Ok(())
    }
}

fn key_twice(first: u64, line: u64) -> ImportError {
    let cause = format!(
        "line {first} has the same key; remove one of the two lines, and check that no tool has rounded the keys"
    );
    ImportError::wrong(line, cause)
}
