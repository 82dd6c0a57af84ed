//! Checks the rows of maps against the headers in their entities, for tests.

use std::collections::BTreeMap;

use super::{GroupState, RowName, rows_prefix};
use crate::ledger::Space;
use crate::state::{SortKey, headers_in};
use crate::storage::RowBatch;

/// How many rows of maps a table has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MapRows {
    pub(crate) entries: usize,
    /// The maps that are dropped and not swept yet.
    pub(crate) dropped: usize,
}

impl GroupState {
    /// Counts the rows of maps. Fails unless each entry belongs to a dropped map, or to a header with the right number.
    pub(crate) fn check_maps(&self, rows: &RowBatch) -> Result<MapRows, String> {
        let of = |space| {
            let prefix = rows_prefix(space, None);
            let keys = rows.iter().filter(move |(key, _)| key.starts_with(&prefix));
            keys.filter_map(move |(key, _)| RowName::of_key(space, key))
        };
        let mut maps = BTreeMap::<_, u64>::new();
        let mut found = MapRows::default();
        for row in of(Space::Entries) {
            *maps.entry((row.entity_type, row.entity, u64::__read(&mut &*row.name))).or_default() += 1;
            found.entries += 1;
        }
        for row in of(Space::Dropped) {
            maps.remove(&(row.entity_type, row.entity, u64::__read(&mut &*row.name)));
            found.dropped += 1;
        }
        for ((entity_type, entity, map), count) in maps {
            let row = self.row(entity_type, entity.as_str()).map_err(|error| error.to_string())?;
            let state = row.and_then(|row| row.state).unwrap_or_default();
            let header = headers_in(&state).map(|(_, header)| header).find(|header| header.id == map);
            if header.as_ref().is_none_or(|header| header.len != count) {
                return Err(format!("a map of `{entity}` has {count} rows, and the header {header:?}"));
            }
        }
        Ok(found)
    }
}
