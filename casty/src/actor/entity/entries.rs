//! The stored entries of one entity's maps: those of its uncommitted records, and the rows of the table below them.
//!
//! Only this entity's cell writes these rows. So a read is right whether or not the table has applied an uncommitted record.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::interface::{Host, Rows};
use crate::actor::stored::{Space, entry_name, map_name};
use crate::base::{EntityId, RangeScan};
use crate::state::{Changes, StoredEntries};

pub(super) struct Entries {
    host: Arc<dyn Host>,
    id: EntityId,
    ahead: Mutex<Ahead>,
}

/// The entries of a map that the table may lack, each with the version of its record.
type Uncommitted = BTreeMap<Vec<u8>, (u64, Option<Bytes>)>;

#[derive(Default)]
struct Ahead {
    /// The maps that the entity has after its last record.
    maps: BTreeMap<u64, Uncommitted>,
    /// The same entries in the order of their records, each as its version, its map and its key.
    order: VecDeque<(u64, u64, Vec<u8>)>,
    /// The version of the last record that has many bytes of entries, until it is committed.
    large: Option<u64>,
}

/// An idle entity keeps the entries of its last records only below this number and size. Otherwise it wakes once more, to drop them.
const IDLE_ENTRIES: usize = 16;
const IDLE_ENTRY_BYTES: usize = 2 << 10;

/// Why a map cannot be read whose rows are being removed.
const DROPPED: &str = "an earlier handler has moved the map out of its entity";

impl Entries {
    /// Creates the entries of an entity whose stored state has these maps.
    pub(super) fn new(host: Arc<dyn Host>, id: EntityId, maps: Vec<u64>) -> Self {
        let maps = maps.into_iter().map(|map| (map, BTreeMap::new())).collect();
        Self { host, id, ahead: Mutex::new(Ahead { maps, order: VecDeque::new(), large: None }) }
    }

    /// Returns the maps that the entity has after its last record.
    pub(super) fn maps(&self) -> Vec<u64> {
        self.ahead.lock().maps.keys().copied().collect()
    }

    /// Takes a record. It has the changes of each map that the entity still has.
    pub(super) fn record(&self, version: u64, changed: Vec<(u64, Changes)>) {
        let Ahead { maps, order, large } = &mut *self.ahead.lock();
        let mut bytes = 0;
        maps.retain(|map, _| changed.iter().any(|(kept, _)| kept == map));
        for (map, changes) in changed {
            let entries = maps.entry(map).or_default();
            for (key, entry) in changes {
                bytes += key.len() + entry.as_ref().map_or(0, Bytes::len);
                order.push_back((version, map, key.clone()));
                entries.insert(key, (version, entry));
            }
        }
        if bytes >= IDLE_ENTRY_BYTES || order.len() > IDLE_ENTRIES {
            *large = Some(version);
        }
    }

    /// Returns the version whose commit frees much memory.
    pub(super) fn large_record(&self) -> Option<u64> {
        self.ahead.lock().large
    }

    /// Forgets the entries that the table has, because the records up to this version are committed.
    pub(super) fn committed(&self, committed: u64) {
        let Ahead { maps, order, large } = &mut *self.ahead.lock();
        while let Some((version, map, key)) = order.pop_front_if(|(version, ..)| *version <= committed) {
            // A later record may have changed the entry again.
            if let Some(entries) = maps.get_mut(&map)
                && entries.get(&key).is_some_and(|(latest, _)| *latest == version)
            {
                entries.remove(&key);
            }
        }
        if large.take_if(|version| *version <= committed).is_some() {
            order.shrink_to_fit();
        }
    }

    fn table(&self) -> Result<Arc<dyn Rows>, String> {
        self.host.rows().map_err(str::to_owned)
    }
}

impl StoredEntries for Entries {
    fn get(&self, map: u64, key: &[u8]) -> Result<Option<Bytes>, String> {
        if let Some((_, entry)) = self.ahead.lock().maps.get(&map).ok_or(DROPPED)?.get(key) {
            return Ok(entry.clone());
        }
        let row = self.table()?.row(self.host.entity_type(), &self.id, Space::Entries, &entry_name(map, key))?;
        Ok(row.map(|row| row.content))
    }

    fn scan(&self, map: u64, scan: &mut RangeScan) -> Result<(), String> {
        let ahead = self.ahead.lock();
        let span = scan.next_layer();
        let entries = ahead.maps.get(&map).ok_or(DROPPED)?.range::<[u8], _>(span.bounds());
        scan.offer_all(entries.map(|(key, (_, entry))| (&**key, entry.as_deref())));
        drop(ahead);
        self.table()?.scan(self.host.entity_type(), &self.id, Space::Entries, &map_name(map), scan)
    }
}
