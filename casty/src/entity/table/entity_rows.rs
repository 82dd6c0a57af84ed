//! The rows that an entity has beside its state. Integers in keys are big endian, and `P` is the prefix of [ordered](ORDERED) keys.
//!
//! ```text
//! P space type id ff name bucket                       →  number, timing, why, content
//! P 's' space due failed lost type id ff name bucket   →  nothing
//! ```
//!
//! The second row orders reminders, keys and ended runs by their time. Posts have none, because a leader holds their order in memory. The last
//! byte of each key is the bucket of its entity, by which a split divides the rows.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{GroupState, SharedState};
use crate::base::{Direction, EntityId, Page, RangeScan, Span, bucket_of};
use crate::codec::plain::{Cursor, put_bytes, put_number};
use crate::ledger::{Number, OpenFiring, Operation, RunRow, Space, StoredReminder, pack, page_name, unpack_with};
use crate::state::MAP_PAGE_BYTES_MAX;
use crate::storage::{Change, KeyScan, ORDERED, StateStore};

/// The byte after `P` in the key of an order row.
const ORDER: u8 = b's';

/// Ends the id in a key. No UTF-8 has it.
pub(super) const END_OF_ID: u8 = 0xff;

/// The most keys in a page.
const PAGE_KEYS: usize = 1_024;

/// The address of a row.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct RowName {
    pub(crate) space: Space,
    pub(crate) entity_type: u32,
    pub(crate) entity: EntityId,
    pub(crate) name: Bytes,
}

/// When a runner tries a row, and how earlier attempts have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timing {
    /// In [milliseconds](crate::ledger::millis).
    pub(crate) due: u64,
    pub(crate) failed: u16,
    /// The last attempts that have not been answered, and so may have crashed a node.
    pub(crate) lost: u16,
}

/// The value of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntityRow {
    pub(crate) number: Number,
    pub(crate) timing: Timing,
    /// Why the last attempt has failed.
    pub(crate) why: String,
    pub(crate) content: Bytes,
}

/// A change of a row that needs no record of its entity. It has no effect unless the row still has this number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Move {
    pub(crate) row: RowName,
    pub(crate) number: Number,
    /// The new timing with its cause. Without one, the row is removed.
    pub(crate) to: Option<(Timing, String)>,
}

/// The effect of a step of the log on a row.
enum Edit {
    Keep,
    Remove,
    Put(EntityRow),
}

/// Keys in their order, and the start of the next page if more may follow.
pub(crate) type KeyPage = (Vec<Vec<u8>>, Option<Vec<u8>>);

const fn letter(space: Space) -> u8 {
    match space {
        Space::Reminders => b'r',
        Space::Keys => b'k',
        Space::Posts => b'o',
        Space::Entries => b'm',
        Space::Dropped => b'd',
        Space::Indexed => b'j',
        Space::Steps => b'f',
        Space::Queued => b'q',
        Space::Ended => b'z',
    }
}

/// Returns the prefix of the rows in a space: of all, of an entity type, or of one entity.
pub(crate) fn rows_prefix(space: Space, of: Option<(u32, Option<&str>)>) -> Vec<u8> {
    let mut key = [&ORDERED[..], &[letter(space)]].concat();
    if let Some((entity_type, entity)) = of {
        key.extend(entity_type.to_be_bytes());
        key.extend(entity.into_iter().flat_map(|id| id.bytes().chain([END_OF_ID])));
    }
    key
}

/// Returns the prefix of the order rows of a space.
pub(crate) fn order_prefix(space: Space) -> Vec<u8> {
    [&ORDERED[..], &[ORDER, letter(space)]].concat()
}

/// Returns the name of the post with this number.
pub(crate) fn post_name(Number { term, count }: Number) -> Bytes {
    [term.to_be_bytes(), count.to_be_bytes()].concat().into()
}

impl RowName {
    pub(crate) fn key(&self) -> Vec<u8> {
        self.after(&[&ORDERED, &[letter(self.space)]])
    }

    /// Returns the key of the order row, if the space has such rows.
    pub(crate) fn order_key(&self, Timing { due, failed, lost }: Timing) -> Option<Vec<u8>> {
        let parts: [&[u8]; 5] =
            [&ORDERED, &[ORDER, letter(self.space)], &due.to_be_bytes(), &failed.to_be_bytes(), &lost.to_be_bytes()];
        matches!(self.space, Space::Reminders | Space::Keys | Space::Ended).then(|| self.after(&parts))
    }

    fn after(&self, prefix: &[&[u8]]) -> Vec<u8> {
        let (entity_type, id, bucket) = (self.entity_type.to_be_bytes(), self.entity.as_str(), self.bucket());
        let mut key = Vec::with_capacity(32 + id.len() + self.name.len());
        let rest: [&[u8]; 5] = [&entity_type, id.as_bytes(), &[END_OF_ID], &self.name, &[bucket]];
        prefix.iter().chain(&rest).for_each(|part| key.extend_from_slice(part));
        key
    }

    /// Returns the address of a page of the run that has this row.
    pub(super) fn page(&self, name: Vec<u8>) -> Self {
        Self { space: Space::Steps, entity_type: self.entity_type, entity: self.entity.clone(), name: name.into() }
    }

    pub(crate) fn bucket(&self) -> u8 {
        bucket_of(self.entity_type, self.entity.as_str())
    }

    /// Parses a key that begins with the [`rows_prefix`] of this space.
    pub(crate) fn of_key(space: Space, key: &[u8]) -> Option<Self> {
        Self::parse(space, Cursor(key.get(ORDERED.len() + 1..)?))
    }

    /// Parses a key that begins with the [`order_prefix`] of this space.
    pub(crate) fn of_order_key(space: Space, key: &[u8]) -> Option<(Self, Timing)> {
        let mut rest = Cursor(key.get(ORDERED.len() + 2..)?);
        let due = u64::from_be_bytes(rest.array()?);
        let timing = Timing { due, failed: u16::from_be_bytes(rest.array()?), lost: u16::from_be_bytes(rest.array()?) };
        Some((Self::parse(space, rest)?, timing))
    }

    fn parse(space: Space, mut rest: Cursor<'_>) -> Option<Self> {
        let entity_type = u32::from_be_bytes(rest.array()?);
        let (id, name) = rest.0.split_at(rest.0.iter().position(|byte| *byte == END_OF_ID)?);
        let name = Bytes::copy_from_slice(name.get(1..name.len() - 1)?);
        Some(Self { space, entity_type, entity: str::from_utf8(id).ok()?.into(), name })
    }
}

/// Returns the time in the key of an order row.
pub(crate) fn due_of(order_key: &[u8]) -> u64 {
    order_key.get(ORDERED.len() + 2..).and_then(|rest| Cursor(rest).array()).map_or(0, u64::from_be_bytes)
}

/// Returns the entity type in the key of an order row.
pub(crate) fn type_of(order_key: &[u8]) -> Option<u32> {
    Cursor(order_key.get(ORDERED.len() + 2 + 8 + 2 + 2..)?).array().map(u32::from_be_bytes)
}

/// Removes the prefix and the bucket from the key of a row.
pub(super) fn shorten_to_name(key: &mut Vec<u8>, prefix: &[u8]) {
    key.pop();
    key.drain(..prefix.len().min(key.len()));
}

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a row beside the state of an entity is malformed")
}

impl EntityRow {
    /// Returns the row that a record puts. A run whose step keeps failing counts these failures itself, and its row shows them.
    pub(crate) fn put(space: Space, number: Number, due: u64, content: Bytes) -> Self {
        let run = if space == Space::Reminders { RunRow::watched(&content) } else { None };
        let (failed, why) = run.and_then(|run| run.trouble()).unwrap_or_default();
        Self { number, timing: Timing { due, failed, lost: 0 }, why, content }
    }

    /// Returns the row of the setting that has waited behind a discarded firing, if there is one.
    fn after_discard(Number { term, count }: Number, content: &[u8]) -> Option<Self> {
        let (_, open) = unpack_with::<StoredReminder, OpenFiring>(content).ok()?;
        let next = open?.next?;
        // The guard of the discarded firing must not hold for this row, and no leader counts this far.
        let number = Number { term, count: count.wrapping_add(1 << 48) };
        let timing = Timing { due: next.planned, ..Timing::default() };
        Some(Self { number, timing, why: String::new(), content: pack(&next) })
    }

    fn encode(&self) -> Vec<u8> {
        let Self { number: Number { term, count }, timing: Timing { due, failed, lost }, why, content } = self;
        let mut out = Vec::with_capacity(40 + why.len() + content.len());
        [*term, *count, *due, (*failed).into(), (*lost).into()].into_iter().for_each(|it| put_number(it, &mut out));
        put_bytes(why.as_bytes(), &mut out);
        out.extend_from_slice(content);
        out
    }

    pub(crate) fn decode(value: &Bytes) -> Option<Self> {
        let mut rest = Cursor(value);
        let number = Number { term: rest.number()?, count: rest.number()? };
        let timing = Timing { due: rest.number()?, failed: rest.number()?, lost: rest.number()? };
        Some(Self { number, timing, why: rest.text()?.to_owned(), content: value.slice_ref(rest.0) })
    }

    pub(super) fn read(rows: &dyn StateStore, key: &[u8]) -> io::Result<Option<Self>> {
        rows.get(key)?.map(|value| Self::decode(&value).ok_or_else(malformed)).transpose()
    }
}

impl GroupState {
    /// Applies an operation of a record that was applied.
    pub(in crate::entity) fn operate(
        &mut self,
        entity_type: u32,
        entity: &str,
        operation: &Operation,
    ) -> io::Result<()> {
        let name_of = |space: &Space, name: &Bytes| RowName {
            space: *space,
            entity_type,
            entity: entity.into(),
            name: name.clone(),
        };
        if let Some((Space::Indexed, _, content)) = operation.row() {
            self.index(&name_of(&Space::Indexed, &Bytes::new()), content)?;
        }
        match operation {
            // These have no order rows, so the old row is not read.
            Operation::Put {
                space: space @ (Space::Entries | Space::Indexed | Space::Steps),
                name,
                number,
                content,
                ..
            } => {
                let row = EntityRow {
                    number: *number,
                    timing: Timing::default(),
                    why: String::new(),
                    content: content.clone(),
                };
                self.rows.write(&[Change::Put(&name_of(space, name).key(), &row.encode())])
            }
            Operation::Remove { space: space @ (Space::Entries | Space::Indexed), name } => {
                self.rows.write(&[Change::Delete(&name_of(space, name).key())])
            }
            Operation::Put { space, name, number, due, content } => self
                .replace(&name_of(space, name), |_| Edit::Put(EntityRow::put(*space, *number, *due, content.clone()))),
            Operation::Remove { space, name } => self.replace(&name_of(space, name), |_| Edit::Remove),
            Operation::Amend { name, content } => self.replace(&name_of(&Space::Reminders, name), |old| {
                old.map_or(Edit::Keep, |old| Edit::Put(EntityRow { content: content.clone(), ..old }))
            }),
            Operation::MapMoved => Ok(()),
            Operation::Handled(range) => {
                self.handled.add(*range);
                Ok(())
            }
        }
    }

    pub(in crate::entity) fn shift(&mut self, Move { row, number, to }: &Move) -> io::Result<()> {
        self.replace(row, |old| {
            let Some(EntityRow { content, .. }) = old.filter(|old| old.number == *number) else { return Edit::Keep };
            match to.clone() {
                Some((timing, why)) => Edit::Put(EntityRow { number: *number, timing, why, content }),
                None if row.space == Space::Reminders => {
                    EntityRow::after_discard(*number, &content).map_or(Edit::Remove, Edit::Put)
                }
                None => Edit::Remove,
            }
        })
    }

    /// Changes a row and its order row.
    fn replace(&self, name: &RowName, change: impl FnOnce(Option<EntityRow>) -> Edit) -> io::Result<()> {
        let key = name.key();
        let old = EntityRow::read(&*self.rows, &key)?;
        let old_order = old.as_ref().and_then(|old| name.order_key(old.timing));
        let is_run = |row: &EntityRow| name.space == Space::Reminders && RunRow::is_in(&row.content);
        let old_run = old.as_ref().filter(|old| is_run(old)).map(|old| old.content.clone());
        let new = match change(old) {
            Edit::Keep => return Ok(()),
            Edit::Remove => None,
            Edit::Put(row) => Some(row),
        };
        // A run follows another one only after a plain reminder.
        if let Some(ended) = old_run
            && !new.as_ref().is_some_and(is_run)
        {
            self.remove_pages(name, &ended)?;
        }
        let (value, order) = (new.as_ref().map(EntityRow::encode), new.and_then(|new| name.order_key(new.timing)));
        let row = value.as_ref().map_or(Change::Delete(&key), |value| Change::Put(&key, value));
        let orders = old_order
            .as_deref()
            .map(Change::Delete)
            .into_iter()
            .chain(order.as_deref().map(|key| Change::Put(key, &[])));
        self.rows.write(&orders.chain([row]).collect::<Vec<_>>())
    }

    /// Removes the pages of the run that had this row.
    fn remove_pages(&self, name: &RowName, content: &[u8]) -> io::Result<()> {
        // All replicas skip a malformed run alike.
        let pages = RunRow::of(content).ok().flatten().map_or(0, |run| run.pages);
        for page in 0..pages {
            self.rows.write(&[Change::Delete(&name.page(page_name(&name.name, page)).key())])?;
        }
        Ok(())
    }

    /// Fails unless each reminder, each key and each ended run has its order row, and there are no other order rows.
    #[cfg(any(test, feature = "sim-core"))]
    pub(crate) fn check_order(rows: &crate::storage::RowBatch) -> Result<(), String> {
        for space in [Space::Reminders, Space::Keys, Space::Ended] {
            let with = |prefix: Vec<u8>| rows.iter().filter(move |(key, _)| key.starts_with(&prefix));
            let order_of = |(key, value)| {
                RowName::of_key(space, key)?.order_key(EntityRow::decode(&Bytes::copy_from_slice(value))?.timing)
            };
            let mut expected: Vec<_> = with(rows_prefix(space, None)).map(order_of).collect();
            expected.sort_unstable();
            if !with(order_prefix(space)).map(|(key, _)| Some(key.to_vec())).eq(expected) {
                return Err(format!("the rows of {space:?} do not fit their order"));
            }
        }
        Ok(())
    }
}

impl SharedState {
    /// Returns a committed row. This may read a disk, and does not hold the table meanwhile.
    pub(crate) fn entity_row(&self, name: &RowName) -> io::Result<Option<EntityRow>> {
        self.read(|rows| EntityRow::read(rows, &name.key()))
    }

    /// Returns the first rows of a span of names that follow `prefix`. The keys of the page lack the prefix and the bucket.
    ///
    /// No name of a row may be the beginning of another one. A removed row can have any name, because a map can get the id of an earlier
    /// one with another type of keys. The bucket behind such a name can change its place in the order, so a page never ends at one.
    ///
    /// This may read a disk, and does not hold the table meanwhile.
    pub(crate) fn page(&self, prefix: &[u8], span: &Span, direction: Direction, rows_max: usize) -> io::Result<Page> {
        let mut keys_max = rows_max.max(1);
        let mut page = self.named_rows(prefix, span.within(prefix), direction, keys_max)?;
        while page.rows.is_empty()
            && let Some(unread) = page.rest
        {
            keys_max = keys_max.saturating_mul(2);
            page = self.named_rows(prefix, unread, direction, keys_max)?;
        }
        let has_more = page.rest.is_some() || page.rows.len() > rows_max.max(1);
        page.rows.truncate(rows_max.max(1));
        page.rest = match page.rows.last() {
            Some((last, _)) if has_more => Some(span.clone().and(Span::beyond(last, direction))),
            _ => None,
        };
        page.rest.take_if(|rest| rest.is_empty());
        Ok(page)
    }

    /// Reads the first rows in a span of whole keys. The rows of the page have their names, and its rest has whole keys.
    pub(super) fn named_rows(
        &self,
        prefix: &[u8],
        keys: Span,
        direction: Direction,
        keys_max: usize,
    ) -> io::Result<Page> {
        let mut scan = RangeScan::new(keys, direction, keys_max, MAP_PAGE_BYTES_MAX);
        self.read(|rows| rows.range(&mut scan))?;
        let mut page = scan.finish();
        for (key, _) in &mut page.rows {
            shorten_to_name(key, prefix);
        }
        Ok(page)
    }

    /// Returns such a page with the contents of the rows, instead of their whole values.
    pub(crate) fn contents(
        &self,
        prefix: &[u8],
        span: &Span,
        direction: Direction,
        rows_max: usize,
    ) -> io::Result<Page> {
        let mut page = self.page(prefix, span, direction, rows_max)?;
        for (_, value) in &mut page.rows {
            *value = EntityRow::decode(value).ok_or_else(malformed)?.content;
        }
        Ok(page)
    }

    /// Returns the first keys with this prefix, from `from` on. Even an empty page may have a next one.
    pub(crate) fn keys(&self, prefix: &[u8], from: &[u8]) -> io::Result<KeyPage> {
        self.first_keys(prefix, from, PAGE_KEYS)
    }

    /// Returns a page of [`keys`](Self::keys) that has at most `keys_max` of them.
    pub(crate) fn first_keys(&self, prefix: &[u8], from: &[u8], keys_max: usize) -> io::Result<KeyPage> {
        let mut scan = KeyScan::new(prefix.to_vec(), from.to_vec(), |_, _| true, keys_max, usize::MAX);
        self.read(|rows| rows.scan(&mut scan))?;
        let (keys, next) = scan.finish();
        Ok((keys.into_iter().collect(), next))
    }

    /// Calls `visit` with the keys that have this prefix, in their order, until it returns `false`.
    pub(crate) fn visit_keys(&self, prefix: &[u8], visit: &mut dyn FnMut(&[u8]) -> io::Result<bool>) -> io::Result<()> {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let keys;
            (keys, next) = self.keys(prefix, &from)?;
            for key in keys {
                if !visit(&key)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::MemoryState;

    fn name(space: Space, name: &'static [u8]) -> RowName {
        RowName { space, entity_type: 7, entity: "ann".into(), name: Bytes::from_static(name) }
    }

    #[test]
    fn the_layout_of_keys_never_changes() {
        assert_eq!(bucket_of(7, "ann"), 0x52);
        let (row, timing) = (name(Space::Reminders, b"a\xff"), Timing { due: 258, failed: 3, lost: 4 });
        let (key, order) = (row.key(), row.order_key(timing).unwrap());
        assert_eq!(key, b"\xff\xff\xff\xff\xfdr\0\0\0\x07ann\xffa\xff\x52");
        assert_eq!(order, b"\xff\xff\xff\xff\xfdsr\0\0\0\0\0\0\x01\x02\0\x03\0\x04\0\0\0\x07ann\xffa\xff\x52");
        assert_eq!(RowName::of_key(Space::Reminders, &key), Some(row.clone()));
        assert_eq!((RowName::of_order_key(Space::Reminders, &order), due_of(&order)), (Some((row, timing)), 258));
        assert!(super::super::describe_row(&key, &[]).is_none());
    }

    #[test]
    fn a_move_changes_only_the_row_that_it_was_meant_for() {
        let table = SharedState::new(GroupState::new(Box::new(MemoryState::default())));
        let (row, number) = (name(Space::Reminders, b"a"), |count| Number { term: 1, count });
        let put = |count, due| {
            let put = Operation::Put {
                space: row.space,
                name: row.name.clone(),
                number: number(count),
                due,
                content: "x".into(),
            };
            table.lock().operate(7, "ann", &put).unwrap();
        };
        let shift = |count, due: Option<u64>| {
            let to = due.map(|due| (Timing { due, failed: 1, lost: 0 }, "why".to_owned()));
            table.lock().shift(&Move { row: row.clone(), number: number(count), to }).unwrap();
            GroupState::check_order(&table.lock().whole().unwrap().1).unwrap();
            table.entity_row(&row).unwrap().map(|row| (row.timing.due, row.content))
        };
        put(1, 10);
        put(2, 20);
        assert_eq!([shift(1, Some(30)), shift(1, None)], [Some((20, "x".into())), Some((20, "x".into()))]);
        assert_eq!([shift(2, Some(30)), shift(2, None), shift(2, Some(40))], [Some((30, "x".into())), None, None]);
        assert_eq!(table.lock().whole().unwrap().1.rows(), 0);
    }
}
