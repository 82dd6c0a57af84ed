//! Turns the maps and the indexed values of an entity into the operations of its records.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;

use super::EFFECT_BYTES_MAX;
use super::effects::HandlerError;
use super::entries::Entries;
use super::instance::AnyInstance;
use super::interface::{Host, Rows};
use super::ledger::OWNER_ID_BYTES_MAX;
use crate::actor::stored::{Indexed, Operation, Space, entry_name, map_name, pack};
use crate::actor::{Failure, Payload, Refusal};
use crate::base::{Direction, EntityId, Level, RangeScan, Span};
use crate::codec::fields::is_whole;
use crate::state::declared::has_push;
use crate::state::{
    Changes, Declared, INDEX_ENTRIES_MAX, IndexValues, Layout, MapOf, RawMap, Restoring, StoredEntries, headers_in,
    key_of, value_bytes,
};

/// The longest key in a map, and the longest value in an index, encoded.
pub(crate) const SORT_KEY_BYTES_MAX: usize = 512;

/// The largest value in a map, encoded.
pub(crate) const MAP_VALUE_BYTES_MAX: usize = 1 << 20;

/// The maps and the indexed values of an entity. A cell also has this without any, if another version has stored some for it.
pub(super) struct Data {
    host: Arc<dyn Host>,
    id: EntityId,
    entries: Arc<Entries>,
    /// The maps of a newer version, which only a delete drops.
    held: Vec<u64>,
    /// The highest id of the maps that this cell has seen.
    highest_map: u64,
    /// Whether that includes the dropped maps in the table. They are read when the first new map needs an id.
    knows_dropped: bool,
    /// The size of all maps after the last record.
    bytes: u64,
    maps: &'static [MapOf],
    /// Whether each of them has `push`.
    has_push: Vec<bool>,
    /// The stored map in each of these fields after the last record.
    places: Vec<Option<u64>>,
    indexes: Vec<u64>,
    /// The content of the entity's row of indexed values after the last record. It is unknown until it is needed.
    indexed: Option<Option<Bytes>>,
    /// The part of the next record. It is set when nothing can fail any more.
    next: Option<Prepared>,
}

/// The effects of a handler on maps and indexes.
#[derive(Default)]
pub(super) struct Prepared {
    /// Each stored map that the entity has afterwards.
    maps: Vec<(u64, Changes)>,
    places: Vec<Option<u64>>,
    dropped: Vec<u64>,
    map_bytes: u64,
    indexed: Option<Bytes>,
    /// Whether the row of indexed values is written.
    writes_indexed: bool,
    /// The most bytes that the operations take in a log entry.
    pub(super) bytes: usize,
}

impl Data {
    /// Creates the data of an entity whose stored state has the maps `stored` of this program or an earlier one, and the `held` ones.
    pub(super) fn new(
        host: Arc<dyn Host>,
        id: EntityId,
        declared: &Declared,
        layout: &Layout,
        stored: Vec<u64>,
        held: Vec<u64>,
    ) -> Self {
        Self {
            highest_map: stored.iter().chain(&held).copied().max().unwrap_or(0),
            knows_dropped: false,
            entries: Arc::new(Entries::new(host.clone(), id.clone(), stored)),
            host,
            id,
            held,
            bytes: 0,
            maps: declared.maps,
            has_push: declared.maps.iter().map(|map| has_push(map.key)).collect(),
            places: Vec::new(),
            indexes: declared.index_ids(layout),
            indexed: None,
            next: None,
        }
    }

    /// Returns whether the table has indexed values of an entity.
    pub(super) fn has_indexed_values(host: &dyn Host, id: &EntityId) -> Result<bool, String> {
        Ok(stored_indexed_values(host, id)?.is_some())
    }

    /// Lets the maps that this thread restores read the entries of this entity.
    pub(super) fn restoring(&self) -> Restoring {
        Restoring::with(self.entries.clone())
    }

    /// Notes the maps that an instance has loaded. Returns whether they are those of `state`, which `after_restore` may have changed.
    pub(super) fn loaded(&mut self, instance: &mut dyn AnyInstance, state: &[u8]) -> bool {
        let mut has_changes = false;
        instance.maps(&mut |map| {
            self.bytes += map.header.bytes;
            self.places.push(map.header.id);
            has_changes |= map.has_changes();
        });
        let stored = |map: &MapOf| headers_in(state).find(|(name, _)| *name == map.name)?.1.id;
        !has_changes && self.maps.iter().map(stored).eq(self.places.iter().copied())
    }

    pub(super) fn committed(&self, version: u64) {
        self.entries.committed(version);
    }

    /// Returns the version whose commit frees much memory.
    pub(super) fn large_record(&self) -> Option<u64> {
        self.entries.large_record()
    }

    /// Computes the indexed values, and takes the changes of the maps for a record of the state's `version`. After an error, the instance
    /// has to be restored.
    pub(super) fn prepare(&mut self, instance: &mut dyn AnyInstance, version: u32) -> Result<Prepared, HandlerError> {
        // The function of an index may read a map, which is not possible between its seal and the record.
        let indexed = self.index(instance)?;
        let before = self.entries.maps();
        let mut prepared = Prepared { indexed, ..Prepared::default() };
        let mut sealed = Ok(());
        let entries: Arc<dyn StoredEntries> = self.entries.clone();
        let may_forget_highest = self.host.level() >= Level::MAPS_WITHOUT_HIGHEST;
        instance.maps(&mut |map| {
            // The highest key may be a removed one, such as an address that had to be erased.
            if may_forget_highest && !self.has_push[prepared.places.len()] {
                map.forget_highest();
            }
            prepared.map_bytes += map.header.bytes;
            let is_used = |id| prepared.maps.iter().any(|(used, _)| *used == id);
            let id = match map.header.id {
                Some(id) if before.contains(&id) && !is_used(id) && !map.is_foreign(&entries) => {
                    self.place(map, prepared.places.len(), version).map(|()| id)
                }
                Some(_) => Err(HandlerError::Failed(Failure::from_text(
                    "a handler has stored a map that an earlier one has moved out of its entity".to_owned(),
                ))),
                None if map.has_changes() => self.new_map().map_err(HandlerError::Refused),
                None => return prepared.places.push(None),
            };
            prepared.places.push(id.as_ref().ok().copied());
            match id {
                Ok(id) => prepared.maps.push((id, map.seal(id, &entries, version))),
                Err(error) => sealed = Err(error),
            }
        });
        sealed?;
        prepared.dropped = before;
        prepared.dropped.retain(|map| prepared.maps.iter().all(|(kept, _)| kept != map));
        self.check(&mut prepared).map_err(HandlerError::Refused)?;
        Ok(prepared)
    }

    /// Notes that a stored map is in the field with this position. Fails if it has come from another one, whose conversions it needs.
    fn place(&self, map: &mut RawMap, position: usize, version: u32) -> Result<(), HandlerError> {
        let earlier = self.places.iter().position(|id| *id == map.header.id).filter(|earlier| *earlier != position);
        let Some(MapOf { name, converted, .. }) = earlier.map(|earlier| self.maps[earlier]) else { return Ok(()) };
        if converted.iter().any(|from| *from >= map.header.since) {
            return Err(HandlerError::Refused(format!(
                "cannot move the map `{name}` to another field: it may have values that only its own field converts; move its entries"
            )));
        }
        map.header.since = map.header.since.max(version);
        Ok(())
    }

    /// Prepares the record that deletes the entity.
    pub(super) fn prepare_deletion(&mut self) -> Result<(), String> {
        let writes_indexed = self.indexed()?.is_some();
        let mut dropped = self.entries.maps();
        dropped.append(&mut self.held);
        self.next = Some(Prepared { dropped, writes_indexed, ..Prepared::default() });
        Ok(())
    }

    /// Notes that a record has removed the indexed values.
    pub(super) fn removed_indexed_values(&mut self) {
        self.indexed = Some(None);
    }

    /// Adds prepared effects to the next record, which has this change of the state. With `rewrites`, it has the indexed values in any case.
    pub(super) fn accept(&mut self, mut prepared: Prepared, change: Option<&[u8]>, rewrites: bool) {
        // Without a change, no map has changed either. The state may still be that of an earlier version, and have its maps.
        if change.is_none() && !rewrites {
            return;
        }
        // The table takes a whole state without indexed values for that of a program without indexes.
        prepared.writes_indexed |= prepared.indexed.is_some() && (rewrites || change.is_some_and(is_whole));
        self.next = Some(prepared);
    }

    /// Adds the operations of the record with this version.
    pub(super) fn record(&mut self, version: u64, operations: &mut Vec<Operation>) {
        let Some(Prepared { maps, places, dropped, map_bytes, indexed, writes_indexed, .. }) = self.next.take() else {
            return;
        };
        for (map, changes) in &maps {
            let set = |(key, entry): (&Vec<u8>, &Option<Bytes>)| {
                Operation::set(Space::Entries, entry_name(*map, key), entry.clone())
            };
            operations.extend(changes.iter().map(set));
        }
        for map in dropped {
            operations.push(Operation::set(Space::Dropped, map_name(map), Some(Bytes::new())));
        }
        if writes_indexed {
            operations.push(Operation::set(Space::Indexed, Vec::new(), indexed.clone()));
            self.indexed = Some(indexed);
        }
        self.bytes = map_bytes;
        self.places = places;
        self.entries.record(version, maps);
    }

    /// Returns the content of the row with the present indexed values, if the program has indexes.
    fn index(&self, instance: &dyn AnyInstance) -> Result<Option<Bytes>, HandlerError> {
        if self.indexes.is_empty() {
            return Ok(None);
        }
        let mut values = IndexValues::default();
        let computed = catch_unwind(AssertUnwindSafe(|| instance.index(&mut values)));
        computed.map_err(|panic| HandlerError::Failed(Failure::from_panic(panic)))?;
        if values.0.iter().map(Vec::len).sum::<usize>() > INDEX_ENTRIES_MAX {
            return Err(HandlerError::Refused(format!(
                "cannot store more than {INDEX_ENTRIES_MAX} indexed values of one entity; let the functions of its indexes return fewer"
            )));
        }
        let longest = values.0.iter().flatten().map(Vec::len).max().unwrap_or(0);
        Refusal::check_size(Payload::IndexedValue, longest, SORT_KEY_BYTES_MAX)
            .map_err(|why| HandlerError::Refused(why.into()))?;
        values.0.resize(self.indexes.len(), Vec::new());
        let mut indexed: Indexed = self.indexes.iter().copied().zip(values.0).collect();
        if let Some(id) = Declared::index_id_of_level(self.host.level()) {
            indexed.push((id, Vec::new()));
        }
        Ok(Some(pack(&indexed)))
    }

    /// Checks the limits, and completes what the record needs to know.
    fn check(&mut self, prepared: &mut Prepared) -> Result<(), String> {
        for (key, entry) in prepared.maps.iter().flat_map(|(_, changes)| changes) {
            if let Some(entry) = entry {
                Refusal::check_size(Payload::MapKey, key.len(), SORT_KEY_BYTES_MAX)?;
                Refusal::check_size(Payload::MapValue, value_bytes(entry), MAP_VALUE_BYTES_MAX)?;
            }
            prepared.bytes += Operation::HEADER_BYTES + key.len() + entry.as_ref().map_or(0, Bytes::len);
        }
        if prepared.map_bytes > self.bytes {
            Refusal::check_size(Payload::Maps, prepared.map_bytes as usize, self.host.map_bytes_max() as usize)?;
        }
        prepared.bytes += prepared.indexed.as_ref().map_or(0, |indexed| Operation::HEADER_BYTES + indexed.len());
        if prepared.bytes > 0 {
            Refusal::check_size(Payload::MapChanges, prepared.bytes, EFFECT_BYTES_MAX)?;
            Refusal::check_size(Payload::EntityId, self.id.as_str().len(), OWNER_ID_BYTES_MAX)?;
            self.table()?;
            if self.host.level() < Level::DATA {
                return Err(
                    "cannot store maps or indexes: this node does not know yet that its cluster has the level for them"
                        .to_owned(),
                );
            }
        }
        prepared.writes_indexed = *self.indexed()? != prepared.indexed;
        Ok(())
    }

    fn table(&self) -> Result<Arc<dyn Rows>, String> {
        self.host.rows().map_err(|why| format!("cannot store maps or indexes: {why}"))
    }

    fn indexed(&mut self) -> Result<&Option<Bytes>, String> {
        let known = match self.indexed.take() {
            Some(known) => known,
            None => stored_indexed_values(&*self.host, &self.id)?,
        };
        Ok(self.indexed.insert(known))
    }

    /// Returns an id that no rows of this entity have. All its rows belong to a map in its state, or to one that is marked as dropped.
    fn new_map(&mut self) -> Result<u64, String> {
        if !self.knows_dropped {
            self.highest_map = self.highest_map.max(self.last_dropped()?);
            self.knows_dropped = true;
        }
        self.highest_map += 1;
        Ok(self.highest_map)
    }

    /// Returns the highest id of the entity's dropped maps in the table, or 0.
    fn last_dropped(&self) -> Result<u64, String> {
        let table = self.table()?;
        let mut rest = Some(Span::default());
        let mut rows_max = 1;
        while let Some(span) = rest {
            let mut scan = RangeScan::new(span, Direction::Down, rows_max, usize::MAX);
            table.scan(self.host.entity_type(), &self.id, Space::Dropped, &[], &mut scan)?;
            let page = scan.finish();
            if let Some((name, _)) = page.rows.first() {
                return key_of(name).ok_or_else(|| "the row of a dropped map is malformed".to_owned());
            }
            rest = page.rest;
            rows_max = rows_max.saturating_mul(2);
        }
        Ok(0)
    }
}

/// Returns the content of the committed row with the indexed values of an entity.
fn stored_indexed_values(host: &dyn Host, id: &EntityId) -> Result<Option<Bytes>, String> {
    // An entity without a table has no rows.
    let Ok(table) = host.rows() else { return Ok(None) };
    Ok(table.row(host.entity_type(), id, Space::Indexed, &[])?.map(|row| row.content))
}
