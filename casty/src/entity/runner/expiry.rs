//! Removes the keys, or the ended runs, that have expired.

use std::io;

use super::agenda::Agenda;
use super::turn::Turn;
use crate::entity::table::{Move, RowName};
use crate::ledger::{Number, Space};

/// The most removals that are not committed yet, and the most rows that a turn reads.
const REMOVALS_MAX: usize = 1_024;

pub(super) struct Expiry {
    pub(super) agenda: Agenda,
    removing: usize,
}

impl Expiry {
    pub(super) fn new(space: Space) -> Self {
        Self { agenda: Agenda::new(space), removing: 0 }
    }

    /// Takes the commit of a removal.
    pub(super) fn removed(&mut self) {
        self.removing = self.removing.saturating_sub(1);
    }

    pub(super) fn next_time(&self) -> Option<u64> {
        if self.removing >= REMOVALS_MAX {
            // Only the commit of a removal makes room, and that commit begins a turn.
            return None;
        }
        self.agenda.next_time()
    }

    pub(super) fn run(&mut self, turn: &mut Turn<'_>) -> io::Result<()> {
        for _ in self.removing..REMOVALS_MAX {
            let Some(due) = self.agenda.pop(turn.now, turn.table)? else { break };
            if let Some(row) = due.read(turn.table)? {
                self.remove(due.row, row.number, turn);
            }
        }
        Ok(())
    }

    /// Returns whether all removals are committed.
    pub(super) fn is_settled(&self) -> bool {
        self.removing == 0
    }

    /// Returns how many more removals may wait for their commit.
    pub(super) fn room(&self) -> usize {
        REMOVALS_MAX.saturating_sub(self.removing)
    }

    pub(super) fn remove(&mut self, row: RowName, number: Number, turn: &mut Turn<'_>) {
        self.removing += 1;
        turn.moves.push(Move { row, number, to: None });
    }
}
