//! Finds the mistakes that no single line of an import shows: a field or a key that occurs twice, and entries that are missing.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::ImportError;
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
        let hash = xxh3_128_with_seed(key, stable_hash_parts(&[map.as_bytes()]));
        if let Some(first) = self.keys.insert(hash, line) {
            return Err(key_twice(first, line));
        }
        *self.entries.entry(map.to_owned()).or_default() += 1;
        Ok(())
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
        Ok(())
    }

    /// Checks the entity after its last part.
    ///
    /// # Errors
    ///
    /// Fails if a map has more or fewer entries than the line of its entity says.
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
        Ok(())
    }
}

fn key_twice(first: u64, line: u64) -> ImportError {
    let cause = format!(
        "line {first} has the same key; remove one of the two lines, and check that no tool has rounded the keys"
    );
    ImportError::wrong(line, cause)
}
