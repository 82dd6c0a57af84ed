//! Removes the entries of dropped maps, a page at a time.
//!
//! The leader names each row, because a page of a disk can end at another key on each replica. The row that marks a map as dropped goes
//! last, so the next runner finds the rest.

use std::collections::VecDeque;
use std::io;

use super::turn::Turn;
use crate::base::{Direction, Span};
use crate::entity::table::{EntityRow, Move, RowName, SharedState, rows_prefix};
use crate::ledger::{Number, Space};
use crate::state::MAP_PAGE_BYTES_MAX;

/// The most removals that are not committed yet, and the most pages that a turn reads.
const SWEPT_ROWS_MAX: usize = 256;

/// The same limit while the disk is slow. Each row may cost a read, and reminders and posts wait for the end of the turn.
const SWEPT_SLOW_ROWS_MAX: usize = 16;

pub(super) struct Drops {
    /// The marks that were read, and whose maps are not swept yet.
    marks: VecDeque<(RowName, Number)>,
    /// The entries of the first of these maps that are not read yet.
    entries: Span,
    /// The keys of the marks that this round has not read yet.
    round: Option<Vec<u8>>,
    /// Whether the table may have marks that the round has passed.
    has_more: bool,
    removing: usize,
    /// The number of marks in the table.
    count: usize,
}

impl Drops {
    pub(super) fn new(table: &SharedState) -> io::Result<Self> {
        let mut count = 0;
        table.visit_keys(&rows_prefix(Space::Dropped, None), &mut |_| {
            count += 1;
            Ok(true)
        })?;
        Ok(Self {
            marks: VecDeque::new(),
            entries: Span::default(),
            round: None,
            has_more: count > 0,
            removing: 0,
            count,
        })
    }

    /// Returns the number of dropped maps whose entries may still be stored.
    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Takes the commit of a mark.
    pub(super) fn dropped(&mut self) {
        self.count += 1;
        self.has_more = true;
    }

    /// Takes the commit of a removal.
    pub(super) fn removed(&mut self, space: Space) {
        self.removing = self.removing.saturating_sub(1);
        self.count = self.count.saturating_sub((space == Space::Dropped).into());
    }

    /// Removes the next rows. Returns whether it has to run again although it waits for no commit.
    pub(super) fn run(&mut self, turn: &mut Turn<'_>) -> io::Result<bool> {
        let has_work = self.has_more || self.round.is_some() || !self.marks.is_empty();
        if self.removing > 0 || !has_work {
            return Ok(false);
        }
        let mut bytes = 0;
        let rows_max = if turn.table.reads_slowly() { SWEPT_SLOW_ROWS_MAX } else { SWEPT_ROWS_MAX };
        for _ in 0..rows_max {
            if self.removing >= rows_max || bytes >= MAP_PAGE_BYTES_MAX {
                break;
            }
            if !self.marks.is_empty() {
                bytes += self.sweep(rows_max - self.removing, turn)?;
            } else if let Some(from) = self.round.take() {
                self.read_marks(&from, turn.table)?;
            } else if self.has_more && self.removing == 0 {
                // An earlier round would find the marks again whose removal is not committed.
                self.has_more = false;
                self.round = Some(Vec::new());
            } else {
                return Ok(false);
            }
        }
        Ok(self.removing == 0)
    }

    fn read_marks(&mut self, from: &[u8], table: &SharedState) -> io::Result<()> {
        let (keys, next) = table.keys(&rows_prefix(Space::Dropped, None), from)?;
        self.round = next;
        for mark in keys.iter().filter_map(|key| RowName::of_key(Space::Dropped, key)) {
            if let Some(row) = table.entity_row(&mark)? {
                self.marks.push_back((mark, row.number));
            }
        }
        Ok(())
    }

    /// Removes a page of the first map, and its mark after the last one. Returns the size of the values that it has read.
    fn sweep(&mut self, rows_max: usize, turn: &mut Turn<'_>) -> io::Result<usize> {
        let Some((mark, _)) = self.marks.front() else { return Ok(0) };
        let mut prefix = rows_prefix(Space::Entries, Some((mark.entity_type, Some(mark.entity.as_str()))));
        prefix.extend_from_slice(&mark.name);
        let page = turn.table.page(&prefix, &self.entries, Direction::Up, rows_max)?;
        let before = turn.moves.len();
        let bytes = page.rows.iter().map(|(_, value)| value.len()).sum();
        for (key, value) in page.rows {
            let number = EntityRow::decode(&value).ok_or(io::ErrorKind::InvalidData)?.number;
            let row = RowName { space: Space::Entries, name: [&mark.name[..], &key].concat().into(), ..mark.clone() };
            turn.moves.push(Move { row, number, to: None });
        }
        if page.rest.is_none() {
            turn.moves.extend(self.marks.pop_front().map(|(row, number)| Move { row, number, to: None }));
        }
        self.entries = page.rest.unwrap_or_default();
        self.removing += turn.moves.len() - before;
        Ok(bytes)
    }
}
