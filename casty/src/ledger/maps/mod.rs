//! Maps: gives each one an id, and turns the changes of a handler into operations on the rows of their entries.

mod entries;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use self::entries::Entries;
use super::{Ledger, Operation, Payload, Refusal, Space, Unsealed, are_checks_on};
use crate::base::{Direction, Level, RangeScan, RequestId, Span, stable_hash_parts};
use crate::state::declared::has_push;
use crate::state::{Changes, MapOf, RawMap, Restoring, StoredEntries, bytes_of, headers_in, key_of, value_bytes};

/// The longest key in a map, and the longest value in an index, encoded.
pub(crate) const SORT_KEY_BYTES_MAX: usize = 512;

/// The largest value in a map, encoded.
pub(crate) const MAP_VALUE_BYTES_MAX: usize = 1 << 20;

/// Returns the beginning of the names of a map's entries.
pub(crate) fn map_name(map: u64) -> Vec<u8> {
    bytes_of::<u64>(&map)
}

/// Returns the name of the row that has an entry of a map.
pub(crate) fn entry_name(map: u64, key: &[u8]) -> Vec<u8> {
    let mut name = map_name(map);
    name.extend_from_slice(key);
    name
}

/// Calls its argument with each map in the fields of an actor.
pub(crate) type EachMap<'a> = &'a mut dyn FnMut(&mut dyn FnMut(&mut RawMap));

/// The maps of an entity after its last record.
pub(super) struct Maps {
    entries: Arc<Entries>,
    declared: &'static [MapOf],
    /// Whether each of the declared ones has `push`.
    has_push: Vec<bool>,
    /// The stored map in each of these fields.
    places: Vec<Option<u64>>,
    /// The maps of a newer version, which only a delete drops.
    held: Vec<u64>,
    /// The highest id of the maps that this cell has seen.
    highest: u64,
    /// Whether that includes the dropped maps in the table. They are read when the first new map needs an id.
    knows_dropped: bool,
    /// The size of all maps.
    bytes: u64,
}

/// The effects of a handler on maps.
#[derive(Default)]
pub(super) struct MapChanges {
    /// Each stored map that the entity has afterwards.
    maps: Vec<(u64, Changes)>,
    places: Vec<Option<u64>>,
    dropped: Vec<u64>,
    /// The size of all maps afterwards.
    map_bytes: u64,
    /// The most bytes that the operations on entries take in a log entry.
    pub(super) bytes: usize,
}

impl Maps {
    /// Creates the maps of an entity whose stored state has the maps `stored` of this program or an earlier one, and the `held` ones.
    pub(super) fn new(ledger: &mut Ledger, declared: &'static [MapOf], stored: Vec<u64>, held: Vec<u64>) -> Self {
        let highest = stored.iter().chain(&held).copied().max().unwrap_or(0);
        let entries = Entries {
            owner: ledger.owner.clone(),
            group: ledger.group.clone(),
            overlay: ledger.overlay().clone(),
            maps: Mutex::new(stored),
        };
        Self {
            entries: Arc::new(entries),
            declared,
            has_push: declared.iter().map(|map| has_push(map.key)).collect(),
            places: Vec::new(),
            held,
            highest,
            knows_dropped: false,
            bytes: 0,
        }
    }

    pub(super) fn restoring(&self) -> Restoring {
        Restoring::with(self.entries.clone(), self.entries.group.new_entries())
    }

    /// Notes the maps that an instance has loaded. Returns whether they are those of `state`, which `after_restore` may have changed.
    pub(super) fn loaded(&mut self, each_map: EachMap<'_>, state: &[u8]) -> bool {
        let mut has_changes = false;
        each_map(&mut |map| {
            self.bytes += map.header.bytes;
            self.places.push(map.header.id);
            has_changes |= map.has_changes();
        });
        let stored = |map: &MapOf| headers_in(state).find(|(name, _)| *name == map.name)?.1.id;
        !has_changes && self.declared.iter().map(stored).eq(self.places.iter().copied())
    }

    /// Takes the changes of the maps for a record of the state's `version`.
    pub(super) fn prepare(&mut self, each_map: EachMap<'_>, version: u32) -> Result<MapChanges, Unsealed> {
        let mut changes = MapChanges { dropped: self.entries.maps.lock().clone(), ..MapChanges::default() };
        let mut sealed = Ok(());
        each_map(&mut |map| {
            if let Err(why) = self.seal(map, version, &mut changes) {
                changes.places.push(None);
                sealed = Err(why);
            }
        });
        sealed?;
        for (key, entry) in changes.maps.iter().flat_map(|(_, changes)| changes) {
            if let Some(entry) = entry {
                Refusal::check_size(Payload::MapKey, key.len(), SORT_KEY_BYTES_MAX)?;
                Refusal::check_size(Payload::MapValue, value_bytes(entry), MAP_VALUE_BYTES_MAX)?;
            }
            changes.bytes += Operation::HEADER_BYTES + key.len() + entry.as_ref().map_or(0, Bytes::len);
        }
        // Maps that are over a lowered limit may still shrink.
        if changes.map_bytes > self.bytes {
            let max = self.entries.group.map_bytes_max();
            Refusal::check_size(Payload::Maps, changes.map_bytes as usize, max as usize)?;
        }
        Ok(changes)
    }

    /// Adds the map in the next field to `changes`. Each stored map counts as dropped there until a field has it.
    fn seal(&mut self, map: &mut RawMap, version: u32, changes: &mut MapChanges) -> Result<(), Unsealed> {
        let entries: Arc<dyn StoredEntries> = self.entries.clone();
        let position = changes.places.len();
        // The highest key may be a removed one, such as an address that had to be erased.
        if !self.has_push[position] && self.entries.group.level() >= Level::MAPS_WITHOUT_HIGHEST {
            map.forget_highest();
        }
        changes.map_bytes += map.header.bytes;
        let id = match map.header.id {
            Some(id) if changes.dropped.contains(&id) && !map.is_foreign(&entries) => {
                self.place(map, position, version)?;
                changes.dropped.retain(|dropped| *dropped != id);
                id
            }
            Some(_) => return Err(Unsealed::ForeignMap),
            None if map.has_changes() => {
                // Only these maps can be followed.
                if self.has_push[position] {
                    map.set_salt(self.salt());
                }
                self.new_id()?
            }
            // A map gets an id with its first entry.
            None => {
                changes.places.push(None);
                return Ok(());
            }
        };
        changes.places.push(Some(id));
        changes.maps.push((id, map.seal(id, &entries, version)));
        Ok(())
    }

    /// Notes that a stored map is in the field with this position. Fails if it has come from another one, whose conversions it needs.
    fn place(&self, map: &mut RawMap, position: usize, version: u32) -> Result<(), Refusal> {
        let earlier = self.places.iter().position(|id| *id == map.header.id).filter(|earlier| *earlier != position);
        let Some(MapOf { name, converted, .. }) = earlier.map(|earlier| self.declared[earlier]) else { return Ok(()) };
        if converted.iter().any(|from| *from >= map.header.since) {
            return Err(Refusal::MapMoved(name));
        }
        map.header.since = map.header.since.max(version);
        Ok(())
    }

    /// Returns the changes of the record that deletes the entity.
    pub(super) fn prepare_deletion(&mut self) -> MapChanges {
        let mut dropped = self.entries.maps.lock().clone();
        dropped.append(&mut self.held);
        MapChanges { dropped, ..MapChanges::default() }
    }

    /// Adds the operations of a record with these changes.
    pub(super) fn take(&mut self, changes: MapChanges, operations: &mut Vec<Operation>) {
        if are_checks_on() {
            self.check(&changes);
        }
        let mut kept = self.entries.maps.lock();
        kept.clear();
        for (map, entries) in changes.maps {
            kept.push(map);
            for (key, entry) in entries {
                operations.push(Operation::set(Space::Entries, entry_name(map, &key), entry));
            }
        }
        for map in changes.dropped {
            operations.push(Operation::set(Space::Dropped, map_name(map), Some(Bytes::new())));
        }
        let has_moved = |(now, before): (&Option<u64>, _)| now.is_some() && now != before && self.places.contains(now);
        if changes.places.iter().zip(&self.places).any(has_moved) && self.entries.group.level() >= Level::MIRRORS {
            operations.push(Operation::MapMoved);
        }
        self.bytes = changes.map_bytes;
        self.places = changes.places;
    }

    /// Panics unless each stored map is in one field or is dropped, and no later map can get its id.
    fn check(&self, changes: &MapChanges) {
        let kept = changes.maps.iter().map(|(id, _)| id);
        assert!(kept.clone().eq(changes.places.iter().flatten()), "a field has a map without rows");
        let all: Vec<_> = kept.chain(&changes.dropped).chain(&self.held).collect();
        for (position, id) in all.iter().enumerate() {
            assert!(!all[..position].contains(id), "two maps have the id {id}");
            assert!(**id <= self.highest, "a later map could get the id {id}");
        }
        assert!(self.entries.maps.lock().iter().all(|id| all.contains(&id)), "the rows of a map are left behind");
    }

    /// Returns an id that no rows of this entity have. All its rows belong to a map in its state, or to one that is marked as dropped.
    fn new_id(&mut self) -> Result<u64, Refusal> {
        if !self.knows_dropped {
            self.highest = self.highest.max(self.last_dropped()?);
            self.knows_dropped = true;
        }
        self.highest += 1;
        Ok(self.highest)
    }

    /// Returns a number that differs for each request to this entity.
    fn salt(&self) -> u64 {
        let RequestId { session, sequence } = self.entries.owner.request();
        stable_hash_parts(&[&session.origin.0.to_le_bytes(), &session.shard.to_le_bytes(), &sequence.to_le_bytes()])
    }

    /// Returns the highest id of the entity's dropped maps in the table, or 0.
    fn last_dropped(&self) -> Result<u64, Refusal> {
        let Entries { owner, group, .. } = &*self.entries;
        let table = group.rows().map_err(Refusal::NoData)?;
        let mut rest = Some(Span::default());
        let mut rows_max = 1;
        while let Some(span) = rest {
            let mut scan = RangeScan::new(span, Direction::Down, rows_max, usize::MAX);
            table.scan(group.entity_type(), owner.id(), Space::Dropped, &[], &mut scan)?;
            let page = scan.finish();
            if let Some((name, _)) = page.rows.first() {
                return key_of(name).ok_or_else(|| Refusal::other("the row of a dropped map is malformed"));
            }
            rest = page.rest;
            rows_max = rows_max.saturating_mul(2);
        }
        Ok(0)
    }
}
