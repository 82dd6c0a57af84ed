//! Counts in which versions the entities of a table are stored.

use std::collections::BTreeMap;
use std::io;

use super::row::{Head, STATE_AT, StateLocation, row_key, snapshot_key};
use super::{IdRange, SharedState};
use crate::codec::fields::version_of;

/// A number of entities for each version of their state.
pub(crate) type VersionCounts = BTreeMap<u32, u64>;

impl SharedState {
    /// Counts one page of a type's entities, whose ids begin at `from`. Also returns where the next page begins. This may take
    /// milliseconds, and does not hold the table meanwhile.
    pub(crate) fn count_versions(
        &self,
        entity_type: u32,
        from: Vec<u8>,
    ) -> io::Result<(VersionCounts, Option<Vec<u8>>)> {
        let page = self.ids(entity_type, &IdRange { prefix: String::new(), from, limit: usize::MAX })?;
        let rows = self.lock().rows.clone();
        let mut counts = VersionCounts::new();
        for id in &page.ids {
            let key = row_key(entity_type, id);
            // The entity may have been deleted since it was listed.
            let Some(row) = rows.get(&key)? else { continue };
            let state = match Head::of(&row).state {
                StateLocation::None => None,
                StateLocation::Inline => Some(row.slice(STATE_AT..)),
                StateLocation::Separate { .. } => rows.get(&snapshot_key(&key))?,
            };
            if let Some(version) = state.as_deref().and_then(version_of) {
                *counts.entry(version).or_default() += 1;
            }
        }
        Ok((counts, page.next))
    }
}
