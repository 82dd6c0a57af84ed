//! Reads from a table what an operator sees of one entity.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Row, RowName, SharedState, rows_prefix};
use crate::base::BoxError;
use crate::base::{Direction, EntityId, RangeScan, Span};
use crate::ledger::{RunKey, Space, StoredReminder, map_name, unpack};
use crate::state::{Changes, SHOWN_ENTRIES, StoredEntries, maps_in};

/// The most bytes of state and events that are read for an operator.
const LOOK_BYTES_MAX: usize = 12 << 20;

/// A larger state is not read together with others.
const SMALL_STATE_BYTES: u64 = 16 << 10;

/// How many states are read together.
pub(crate) const STATES_AT_ONCE: usize = 256;

/// How many rows of a map are read at a time. A queue may begin with many removed ones.
const LOOK_PAGE_ROWS: usize = 256;

/// How many rows a page of an export has.
const ENTRY_PAGE_ROWS: usize = 4_096;

/// The committed rows of an entity that has state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Committed {
    pub(crate) records: u64,
    /// The size of the state and the events.
    pub(crate) bytes: u64,
    /// The state and the events after it, unless they are too large.
    pub(crate) state: Option<(Bytes, Vec<Bytes>)>,
    /// The name of each reminder, when it is due in milliseconds, and whether it repeats.
    pub(crate) reminders: Vec<(String, u64, bool)>,
}

impl Committed {
    /// Returns `None` if the row has no state.
    pub(crate) fn of(Row { version, state, events }: Row) -> Option<Self> {
        let state = state?;
        let bytes = state.len() + events.iter().map(Bytes::len).sum::<usize>();
        let state = (bytes <= LOOK_BYTES_MAX).then_some((state, events));
        Some(Self { records: version, bytes: bytes as u64, state, reminders: Vec::new() })
    }
}

/// The first and last entries of an entity's maps, by map and key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MapEnds(BTreeMap<u64, Changes>);

impl StoredEntries for MapEnds {
    fn get(&self, map: u64, key: &[u8]) -> Result<Option<Bytes>, BoxError> {
        Ok(self.0.get(&map).and_then(|entries| entries.get(key)).cloned().flatten())
    }

    fn scan(&self, map: u64, scan: &mut RangeScan) -> Result<(), BoxError> {
        let span = scan.next_layer();
        let entries = self.0.get(&map).into_iter().flat_map(|entries| entries.range::<[u8], _>(span.bounds()));
        scan.offer_all(entries.map(|(key, entry)| (&**key, entry.as_deref())));
        Ok(())
    }
}

/// The first entries in a span of a map, by their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EntryPage {
    pub(crate) entries: Vec<(Vec<u8>, Bytes)>,
    /// The part of the span that they do not cover.
    pub(crate) rest: Option<Span>,
}

impl SharedState {
    /// Returns the first entries in a span of an entity's map. This may read a disk.
    pub(crate) fn entries(
        &self,
        entity_type: u32,
        id: &str,
        map: u64,
        span: &Span,
        direction: Direction,
    ) -> io::Result<EntryPage> {
        let prefix = [rows_prefix(Space::Entries, Some((entity_type, Some(id)))), map_name(map)].concat();
        let page = self.contents(&prefix, span, direction, ENTRY_PAGE_ROWS)?;
        Ok(EntryPage { entries: page.rows, rest: page.rest })
    }

    /// Returns the entries that an operator sees of an entity's maps. A map has none if the earlier ones have used up the room.
    pub(crate) fn map_ends(&self, entity_type: u32, id: &str) -> io::Result<MapEnds> {
        let state = self.row(entity_type, id)?.and_then(|row| row.state).unwrap_or_default();
        let mut ends = MapEnds::default();
        let mut bytes = 0;
        for map in maps_in(&state) {
            let prefix = [rows_prefix(Space::Entries, Some((entity_type, Some(id)))), map_name(map)].concat();
            let mut entries = Changes::new();
            for direction in [Direction::Up, Direction::Down] {
                let mut rest = Some(Span::default());
                let mut wanted = SHOWN_ENTRIES;
                while let Some(span) = rest.filter(|_| wanted > 0 && bytes <= LOOK_BYTES_MAX) {
                    let mut page = self.contents(&prefix, &span, direction, LOOK_PAGE_ROWS)?;
                    page.rows.truncate(wanted);
                    wanted -= page.rows.len();
                    bytes += page.rows.iter().map(|(key, entry)| key.len() + entry.len()).sum::<usize>();
                    entries.extend(page.rows.into_iter().map(|(key, entry)| (key, Some(entry))));
                    rest = page.rest;
                }
            }
            if bytes <= LOOK_BYTES_MAX {
                ends.0.insert(map, entries);
            }
        }
        Ok(ends)
    }

    /// Returns the states of entities, up to the first one that is large or unreadable. This may read a disk.
    pub(crate) fn small_states(&self, entity_type: u32, ids: &[EntityId]) -> Vec<Option<Committed>> {
        let mut states = Vec::new();
        for id in ids.iter().take(STATES_AT_ONCE) {
            // The caller asks for each further entity alone. It then gets the error, and reads a slow disk in parallel.
            let Ok(row) = self.row(entity_type, id.as_str()) else { break };
            let state = row.and_then(Committed::of);
            if state.as_ref().is_some_and(|state| state.bytes > SMALL_STATE_BYTES) || self.reads_slowly() {
                break;
            }
            states.push(state);
        }
        states
    }

    /// Returns the rows of an entity, if it has state. This may read a disk.
    pub(crate) fn look(&self, entity_type: u32, id: &str) -> io::Result<Option<Committed>> {
        let mut reminders = Vec::new();
        self.visit_keys(&rows_prefix(Space::Reminders, Some((entity_type, Some(id)))), &mut |key| {
            let name = RowName::of_key(Space::Reminders, key).ok_or(io::ErrorKind::InvalidData)?;
            if RunKey::of_name(&name.name).is_none()
                && let Some(row) = self.entity_row(&name)?
            {
                let StoredReminder { when, planned, .. } = unpack(&row.content).map_err(io::Error::other)?;
                reminders.push((String::from_utf8_lossy(&name.name).into_owned(), planned, when.repeats()));
            }
            Ok(true)
        })?;
        // The state is read last, so that it has the changes of each firing whose reminder is gone.
        let row = self.row(entity_type, id)?;
        Ok(row.and_then(Committed::of).map(|committed| Committed { reminders, ..committed }))
    }
}
