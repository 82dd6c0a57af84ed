//! Reads rows so that damage to the tree cannot hide any of them.
//!
//! The checksum of a row proves that it is intact, but a missing row has none. A damaged key or inner page leads a search
//! to the wrong place, where it finds nothing. So each place where a read concludes that there is no row is checked too.

use std::ops::Bound;

use redb::{AccessGuard, Range, ReadableTable, StorageError};

use super::rows::{self, Generation, RowKey, RowValue, RowsTable, RowsView};
use crate::base::{Direction, GroupId};

/// A place in the order of all rows: a group, the number of a generation, and a key.
type Position<'a> = (u16, u32, &'a [u8]);

type Guards = (AccessGuard<'static, RowKey>, AccessGuard<'static, RowValue>);

/// A row whose checksum is valid.
pub(super) struct Row(Guards);

impl Row {
    fn checked(found: Option<Result<Guards, StorageError>>) -> Result<Option<Self>, StorageError> {
        let Some(row) = found.transpose()?.map(Self) else { return Ok(None) };
        rows::value(row.generation(), row.key(), row.0.1.value())?;
        Ok(Some(row))
    }

    fn position(&self) -> Position<'_> {
        self.0.0.value()
    }

    fn generation(&self) -> Generation {
        let (group, number, _) = self.position();
        Generation { group: GroupId(group), number }
    }

    pub(super) fn key(&self) -> &[u8] {
        self.position().2
    }

    pub(super) fn value(&self) -> &[u8] {
        self.0.1.value().1
    }
}

/// A walk through the rows of one generation.
pub(super) struct Cursor<'a> {
    view: &'a RowsView,
    of: Generation,
    direction: Direction,
    /// All rows of the file from the start on. With another bound, redb would end at a damaged key, and not show it.
    rows: Range<'static, RowKey, RowValue>,
    row: Option<Row>,
}

impl<'a> Cursor<'a> {
    /// Returns a cursor that goes up from a key.
    pub(super) fn up_from(view: &'a RowsView, of: Generation, key: &[u8]) -> Result<Self, StorageError> {
        let start = of.key(key);
        check_gap_before(view, start)?;
        Ok(Self { view, of, direction: Direction::Up, rows: view.range(start..)?, row: None })
    }

    /// Returns a cursor that goes down from the last row before a key, or else from the last of all.
    pub(super) fn down_from(view: &'a RowsView, of: Generation, until: Option<&[u8]>) -> Result<Self, StorageError> {
        let start = until.map_or(of.end(), |until| of.key(until));
        check_gap_before(view, start)?;
        Ok(Self { view, of, direction: Direction::Down, rows: view.range(..start)?, row: None })
    }

    /// Returns the row to which the cursor has moved last.
    pub(super) fn row(&self) -> Option<&Row> {
        self.row.as_ref()
    }

    /// Moves to the next row of the generation.
    pub(super) fn advance(&mut self) -> Result<Option<&Row>, StorageError> {
        self.advance_if(|_| true)
    }

    /// Moves to the next row of the generation, if its key is wanted. After `None`, the walk has ended.
    pub(super) fn advance_if(&mut self, is_wanted: impl FnOnce(&[u8]) -> bool) -> Result<Option<&Row>, StorageError> {
        let goes_up = self.direction == Direction::Up;
        let next = Row::checked(if goes_up { self.rows.next() } else { self.rows.next_back() })?;
        let last = self.row.take();
        if let (Some(last), Some(next)) = (&last, &next) {
            let (lower, upper) = if goes_up { (last, next) } else { (next, last) };
            if lower.position() >= upper.position() {
                return Err(out_of_place(next.position()));
            }
        }

        self.row = next.filter(|next| next.generation() == self.of && is_wanted(next.key()));
        // An inner page that points at the wrong leaf can end a walk early.
        if let (Some(last), None) = (&last, &self.row) {
            let beyond = if goes_up { key_after(last.key()) } else { last.key().to_vec() };
            check_gap_before(self.view, self.of.key(&beyond))?;
        }
        Ok(self.row())
    }
}

/// Returns the first key that is greater than this one.
pub(super) fn key_after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Checks that there is no row at a position, after a lookup has found none.
pub(super) fn check_absent(view: &RowsView, position: Position<'_>) -> Result<(), StorageError> {
    // A damaged inner page may have led the lookup to the end of the leaf before the row.
    if check_gap_before(view, position)?.is_some_and(|next| next.position() == position) {
        return Err(out_of_place(position));
    }
    Ok(())
}

/// Checks that a write which has found no earlier row has looked in the right leaf. Otherwise that row could come back.
pub(super) fn check_place(rows: &RowsTable<'_>, position: Position<'_>) -> Result<(), StorageError> {
    let previous = rows.range(..position)?.next_back().transpose()?;
    let next = rows.range((Bound::Excluded(position), Bound::Unbounded))?.next().transpose()?;
    if previous.is_some_and(|(key, _)| key.value() >= position) || next.is_some_and(|(key, _)| key.value() <= position)
    {
        return Err(out_of_place(position));
    }
    Ok(())
}

/// Checks that a search for a position ends between two intact rows that belong beside each other. Returns the second one.
fn check_gap_before(view: &RowsView, position: Position<'_>) -> Result<Option<Row>, StorageError> {
    let next = Row::checked(view.range(position..)?.next())?;

    // Each neighbour is found from the other, by a search of its own, because a step may have led into a wrong leaf.
    let previous = Row::checked(view.range((Bound::Unbounded, excluded(next.as_ref())))?.next_back())?;
    let next_again = view.range((excluded(previous.as_ref()), Bound::Unbounded))?.next().transpose()?;

    let upper = next.as_ref().map(Row::position);
    let is_between =
        previous.is_none_or(|row| row.position() < position) && upper.is_none_or(|upper| position <= upper);
    if !is_between || upper != next_again.as_ref().map(|(key, _)| key.value()) {
        return Err(out_of_place(position));
    }
    Ok(next)
}

fn excluded(row: Option<&Row>) -> Bound<Position<'_>> {
    row.map_or(Bound::Unbounded, |row| Bound::Excluded(row.position()))
}

pub(super) fn out_of_place((group, _, key): Position<'_>) -> StorageError {
    StorageError::Corrupted(format!("the rows of group {group} around \"{}\" are out of place", key.escape_ascii()))
}
