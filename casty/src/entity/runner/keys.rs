//! Removes the keys that have expired.

use std::io;

use super::agenda::Agenda;
use super::turn::Turn;
use crate::entity::table::Move;
use crate::ledger::Space;

/// The most removals that are not committed yet, and the most rows that a turn reads.
const REMOVALS_MAX: usize = 1_024;

pub(super) struct Keys {
    pub(super) agenda: Agenda,
    removing: usize,
}

impl Keys {
    pub(super) fn new() -> Self {
        Self { agenda: Agenda::new(Space::Keys), removing: 0 }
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
                self.removing += 1;
                turn.moves.push(Move { row: due.row, number: row.number, to: None });
            }
        }
        Ok(())
    }
}
