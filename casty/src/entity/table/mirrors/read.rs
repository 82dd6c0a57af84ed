//! Reads the rows of a batch: those that have a mark, or all rows for a copy. Everything here may take milliseconds.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::marks::first_stamp;
use super::size::{BatchSize, Limit};
use super::{Head, List, MapsOfType, Mark, Marked, RowRefusal};
use crate::base::EntityId;
use crate::codec::decode;
use crate::entity::table::entity_rows::{KeyPage, malformed};
use crate::entity::table::row::row_key;
use crate::entity::table::{EntityRow, IdRange, Row, RowName, SharedState, rows_prefix};
use crate::ledger::{Space, map_name};
use crate::state::maps_in;
use crate::storage::{KeyScan, StateStore};

/// The size of a page of keys. A batch has rows of only one page, so that its confirmation fits into a log entry.
const PAGE_BYTES: usize = 512 << 10;

/// A longer id is cut off in a stored cursor. The next leader then repeats some rows.
const CURSOR_BYTES: usize = 2 << 10;

/// The place where a listing continues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Cursor {
    /// The entities of the first type from this tag on, and then their entries.
    Ids(u32, Vec<u8>),
    /// The entries of a type, and then the next type.
    Entries(u32, Vec<u8>),
    Marks(List, Vec<u8>),
    End,
}

/// A listing that has begun.
#[derive(Debug)]
pub(crate) struct Walk {
    /// The rest of the last page.
    listed: VecDeque<Mark>,
    next: Cursor,
    is_copy: bool,
    /// Waiting marks that were added after this stamp are left to the next walk. A growing map would keep this one from ending.
    through: u64,
    /// How many more marks are listed without a look at their stamps. Most walks end before.
    unchecked: u64,
    /// How many of the listed rows the last read has covered.
    taken: usize,
}

/// An entity and some of its rows, all of one moment.
#[derive(Debug)]
pub(crate) struct ReadEntity {
    pub(crate) entity_type: u32,
    pub(crate) id: EntityId,
    /// The counter of the table at that moment.
    pub(crate) seen: u64,
    /// The state and the events after it, unless the entity is deleted.
    pub(crate) state: Option<(Bytes, Vec<Bytes>)>,
    /// Its dropped maps and its entries. Only an entry that exists has a content.
    pub(crate) rows: BTreeMap<Marked, Option<Bytes>>,
    bytes: usize,
}

impl Walk {
    pub(crate) fn over(list: List) -> Self {
        Self {
            listed: VecDeque::new(),
            next: Cursor::Marks(list, Vec::new()),
            is_copy: false,
            through: u64::MAX,
            unchecked: u64::MAX,
            taken: 0,
        }
    }

    /// Returns a walk over at least the marks that wait now.
    pub(crate) fn of_changes(head: &Head, counter: u64) -> Self {
        Self { through: counter, unchecked: head.waiting.rows(), ..Self::over(List::Waiting) }
    }

    pub(crate) fn of_copy(cursor: Cursor) -> Self {
        Self { listed: VecDeque::new(), next: cursor, is_copy: true, through: u64::MAX, unchecked: u64::MAX, taken: 0 }
    }

    /// Returns the listed rows. There are none only at the end.
    pub(crate) fn page(&mut self, table: &SharedState, head: &Head) -> io::Result<&[Mark]> {
        while self.listed.is_empty() && self.next != Cursor::End {
            let (mut marks, next) = table.list(head, &self.next)?;
            if self.unchecked == 0 {
                marks = table.added_through(self.through, head, marks)?;
            }
            self.unchecked = self.unchecked.saturating_sub(marks.len() as u64);
            self.listed = marks.into();
            self.next = next;
        }
        Ok(self.listed.make_contiguous())
    }

    /// Reads the next batch, which is empty only at the end. The same rows are read again unless [`advance`](Self::advance) follows.
    pub(crate) fn read(&mut self, table: &SharedState, head: &Head, size: BatchSize) -> io::Result<Vec<ReadEntity>> {
        let is_copy = self.is_copy;
        let is_slow = table.reads_slowly();
        let mut entities = Vec::new();
        let mut taken = 0;
        let mut rows = 0;
        let mut bytes = 0;
        let is_same = |one: &Mark, next: &Mark| one.entity_type == next.entity_type && one.entity == next.entity;
        for marks in self.page(table, head)?.chunk_by(is_same) {
            if is_slow {
                // The rows fit each other only under the lock. So the first read only fills the cache.
                let _ = table.read(|rows| ReadEntity::read(rows, head, 0, marks, is_copy, size.of_entity()));
            }
            let state = table.lock();
            let (entity, covered) =
                ReadEntity::read(&*state.rows, head, state.mirrors.counter, marks, is_copy, size.of_entity())?;
            drop(state);
            taken += covered;
            rows += 1 + entity.rows.len();
            bytes += entity.bytes;
            entities.push(entity);
            if covered < marks.len() || size.of_batch().is_reached(rows, bytes) {
                break;
            }
        }
        self.taken = taken;
        Ok(entities)
    }

    /// Passes the rows of the last read, and returns their number.
    pub(crate) fn advance(&mut self) -> usize {
        self.listed.drain(..self.taken);
        std::mem::take(&mut self.taken)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.listed.is_empty() && self.next == Cursor::End
    }

    /// Returns the cursor with which another leader continues a copy.
    pub(crate) fn cursor(&self) -> Cursor {
        let mut cursor = match self.listed.front() {
            Some(Mark { entity_type, entity, row: Marked::Entry(name) }) => {
                Cursor::Entries(*entity_type, entry_key(*entity_type, entity, name))
            }
            Some(mark) => Cursor::Ids(mark.entity_type, mark.entity.as_str().into()),
            None => self.next.clone(),
        };
        if let Cursor::Ids(_, from) = &mut cursor {
            from.truncate(CURSOR_BYTES);
        }
        cursor
    }
}

impl ReadEntity {
    /// Reads the entity of these marks, which must not be empty. Also returns how many of them it has covered.
    fn read(
        rows: &dyn StateStore,
        head: &Head,
        seen: u64,
        marks: &[Mark],
        is_copy: bool,
        limit: Limit,
    ) -> io::Result<(Self, usize)> {
        let Mark { entity_type, entity: ref id, .. } = marks[0];
        let Row { state, events, .. } = Row::read(rows, &row_key(entity_type, id.as_str()))?.unwrap_or_default();
        let state_bytes: usize = state.iter().chain(&events).map(Bytes::len).sum();
        let shows_maps = head.shape.types.get(&entity_type).is_some_and(|maps| *maps != MapsOfType::None);
        let maps = match &state {
            Some(state) if shows_maps => maps_in(state),
            _ => Vec::new(),
        };
        let state = state.map(|state| (state, events));
        let mut entity = Self { entity_type, id: id.clone(), seen, state, rows: BTreeMap::new(), bytes: 0 };
        entity.add_drops_before(&maps, rows, head)?;
        let covered = entity.add(marks, &maps, rows, limit)?;
        if shows_maps && !is_copy && covered < limit.rows {
            // The fields arrive together with the entries that have changed since the listing, or are on its next page.
            let prefix = head.entity_prefix(List::Waiting, entity_type, id.as_str());
            let (keys, _) = scan(rows, prefix, &[], limit.rows)?;
            entity.add(&parse(&keys)?, &maps, rows, limit)?;
        }
        entity.bytes += state_bytes;
        Ok((entity, covered))
    }

    /// Adds the marked drops of earlier maps that had the ids of these. A later batch with such a drop would delete the new entries.
    fn add_drops_before(&mut self, maps: &[u64], rows: &dyn StateStore, head: &Head) -> io::Result<()> {
        for map in maps {
            let drop = Marked::Drop(map_name(*map).into());
            let mark_in = |list| rows.get(&head.key(list, self.entity_type, self.id.as_str(), &drop));
            if mark_in(List::Waiting)?.is_some() || head.refused.rows() > 0 && mark_in(List::Refused)?.is_some() {
                self.rows.insert(drop, None);
            }
        }
        Ok(())
    }

    /// Adds the first rows of a list, up to the limits, and returns their number. The state has the `maps`.
    fn add(&mut self, marks: &[Mark], maps: &[u64], rows: &dyn StateStore, limit: Limit) -> io::Result<usize> {
        for (covered, Mark { row, .. }) in marks.iter().enumerate() {
            if limit.is_reached(self.rows.len(), self.bytes) {
                return Ok(covered);
            }
            let is_in_state = row.map_and_key().is_some_and(|(map, _)| maps.contains(&map));
            let content = match row {
                Marked::Fields => continue,
                _ if self.rows.contains_key(row) => continue,
                // A batch of another walk has delivered it since the listing.
                Marked::Drop(_) if is_in_state => continue,
                Marked::Entry(name) if is_in_state => {
                    EntityRow::read(rows, &entry_key(self.entity_type, &self.id, name))?.map(|row| row.content)
                }
                Marked::Drop(_) | Marked::Entry(_) => None,
            };
            self.bytes += row.bytes() + content.as_ref().map_or(0, Bytes::len);
            self.rows.insert(row.clone(), content);
        }
        Ok(marks.len())
    }
}

impl SharedState {
    /// Returns a page, which may be empty, and the place of the next one.
    fn list(&self, head: &Head, cursor: &Cursor) -> io::Result<(Vec<Mark>, Cursor)> {
        let rows_max = BatchSize::default().of_batch().rows;
        let after_type = |tag: u32| tag.checked_add(1).map_or(Cursor::End, |next| Cursor::Ids(next, Vec::new()));
        match cursor {
            Cursor::Ids(first, from) => {
                let Some((&entity_type, maps)) = head.shape.types.range(first..).next() else {
                    return Ok((Vec::new(), Cursor::End));
                };
                let from = if entity_type == *first { from.clone() } else { Vec::new() };
                let page = self.ids(entity_type, &IdRange { prefix: String::new(), from, limit: usize::MAX })?;
                let next = match page.next {
                    Some(next) => Cursor::Ids(entity_type, next),
                    None if *maps == MapsOfType::None => after_type(entity_type),
                    None => Cursor::Entries(entity_type, Vec::new()),
                };
                let mark = |id: String| Mark { entity_type, entity: id.into(), row: Marked::Fields };
                Ok((page.ids.into_iter().map(mark).collect(), next))
            }
            Cursor::Entries(tag, from) => {
                let prefix = rows_prefix(Space::Entries, Some((*tag, None)));
                let (keys, next) = self.read(|rows| scan(rows, prefix, from, rows_max))?;
                let mut marks = Vec::new();
                for key in keys {
                    let RowName { entity, name, .. } = RowName::of_key(Space::Entries, &key).ok_or_else(malformed)?;
                    marks.push(Mark { entity_type: *tag, entity, row: Marked::Entry(name) });
                }
                Ok((marks, next.map_or_else(|| after_type(*tag), |next| Cursor::Entries(*tag, next))))
            }
            Cursor::Marks(list, from) => {
                let (keys, next) = self.read(|rows| scan(rows, head.prefix(*list), from, rows_max))?;
                Ok((parse(&keys)?, next.map_or(Cursor::End, |next| Cursor::Marks(*list, next))))
            }
            Cursor::End => Ok((Vec::new(), Cursor::End)),
        }
    }

    /// Returns the waiting marks among these that were added up to a stamp.
    fn added_through(&self, stamp: u64, head: &Head, marks: Vec<Mark>) -> io::Result<Vec<Mark>> {
        self.read(|rows| {
            let mut earlier = Vec::with_capacity(marks.len());
            for mark in marks {
                if rows.get(&head.key_of(List::Waiting, &mark))?.is_some_and(|value| first_stamp(&value) <= stamp) {
                    earlier.push(mark);
                }
            }
            Ok(earlier)
        })
    }

    /// Returns the first refused rows of a mirror.
    pub(crate) fn refused_rows(&self, head: &Head, rows_max: usize) -> io::Result<Vec<(Mark, RowRefusal)>> {
        let mut refused = Vec::new();
        let mut walk = Walk::over(List::Refused);
        while refused.len() < rows_max {
            walk.page(self, head)?;
            let Some(mark) = walk.listed.pop_front() else { break };
            if let Some(value) = self.read(|rows| rows.get(&head.key_of(List::Refused, &mark)))? {
                refused.push((mark, decode(&value).map_err(io::Error::other)?));
            }
        }
        Ok(refused)
    }
}

fn entry_key(entity_type: u32, entity: &EntityId, name: &Bytes) -> Vec<u8> {
    RowName { space: Space::Entries, entity_type, entity: entity.clone(), name: name.clone() }.key()
}

fn scan(rows: &dyn StateStore, prefix: Vec<u8>, from: &[u8], rows_max: usize) -> io::Result<KeyPage> {
    let mut scan = KeyScan::new(prefix, from.to_vec(), |_, _| true, rows_max, PAGE_BYTES);
    rows.scan(&mut scan)?;
    let (keys, next) = scan.finish();
    Ok((keys.into_iter().collect(), next))
}

fn parse(keys: &[Vec<u8>]) -> io::Result<Vec<Mark>> {
    keys.iter().map(|key| Mark::of_key(key).ok_or_else(malformed)).collect()
}
