//! Removes ended runs: each after its time, and the oldest ones if a group has too many.
//!
//! The table does not count their bytes. A runner measures them in a pass over all rows, and then only adds the new ones. So its figure is
//! never too low. If it exceeds the limit, one pass finds the age up to which runs have to go, and the next one removes these.

use std::collections::BTreeMap;
use std::io;

use super::expiry::Expiry;
use super::review::SLOW_PAGE_ROWS;
use super::sweep::PAGE_PERIOD;
use super::turn::Turn;
use crate::base::Span;
use crate::entity::table::{EntityRow, RowName};
use crate::ledger::{History, Space};

/// The most bytes of ended runs in one group.
pub(super) const ENDED_BYTES_MAX: u64 = 64 << 20;

/// A group that has too many keeps this many eighths of its limit, so passes stay rare.
const KEPT_EIGHTHS: u64 = 7;

/// A pass tells the ages of runs apart in steps of this many milliseconds.
const AGE_STEP: u64 = 100;

pub(super) struct Ended {
    pub(super) expiry: Expiry,
    bytes_max: u64,
    /// The bytes that the last pass has found, and those of the runs that have ended since it has begun.
    bytes: u64,
    pass: Option<Pass>,
}

#[derive(Default)]
struct Pass {
    /// The keys that are not read yet, and the uptime at which the next page is.
    rest: Span,
    next_at: u64,
    /// It removes the runs that have ended before this time.
    removes_before: u64,
    /// The bytes of the others, by the time of their end.
    kept: BTreeMap<u64, u64>,
    /// The bytes of the runs that have ended meanwhile, and whose keys it had passed.
    missed: u64,
}

fn bytes_of(name: &RowName, row: &EntityRow) -> u64 {
    // The order row has the key again.
    (2 * (name.entity.as_str().len() + name.name.len()) + row.content.len()) as u64
}

impl Ended {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { expiry: Expiry::new(Space::Ended), bytes_max, bytes: 0, pass: Some(Pass::default()) }
    }

    /// Takes the commit of a record that has ended a run.
    pub(super) fn added(&mut self, name: &RowName, row: &EntityRow) {
        self.expiry.agenda.add(name, row.timing);
        self.bytes += bytes_of(name, row);
        if let Some(pass) = self.pass.as_mut().filter(|pass| !pass.rest.contains(&name.key())) {
            pass.missed += bytes_of(name, row);
        }
    }

    /// Removes what is due. Returns the time at which more is.
    pub(super) fn run(&mut self, turn: &mut Turn<'_>) -> io::Result<Option<u64>> {
        self.expiry.run(turn)?;
        if self.bytes > self.bytes_max && self.pass.is_none() {
            self.pass = Some(Pass::default());
        }
        if self.expiry.room() > 0
            && let Some(pass) = self.pass.take_if(|pass| pass.next_at <= turn.uptime)
        {
            self.pass = self.read_page(pass, turn)?;
        }
        // Without room, the commit of a removal begins the next turn.
        let page_at = match &self.pass {
            Some(pass) if self.expiry.room() > 0 => Some(turn.time_of(pass.next_at)),
            _ => None,
        };
        Ok(self.expiry.next_time().into_iter().chain(page_at).min())
    }

    /// Reads the next rows of a pass. Returns the pass that continues.
    fn read_page(&mut self, mut pass: Pass, turn: &mut Turn<'_>) -> io::Result<Option<Pass>> {
        let room = self.expiry.room();
        let rows_max = if turn.table.reads_slowly() { SLOW_PAGE_ROWS.min(room) } else { room };
        let (rows, rest) = turn.table.rows_in(Space::Ended, pass.rest.clone(), rows_max)?;
        for (name, row) in rows {
            let ended = History::ended_in(&row.content).unwrap_or_default();
            if ended < pass.removes_before {
                self.expiry.remove(name, row.number, turn);
            } else {
                *pass.kept.entry(ended - ended % AGE_STEP).or_default() += bytes_of(&name, &row);
            }
        }
        // A group that is over its limit has to remove runs faster than they end.
        let pause = if self.bytes > self.bytes_max { 1 } else { PAGE_PERIOD.as_millis() as u64 };
        let next_at = turn.uptime + pause;
        if let Some(rest) = rest {
            return Ok(Some(Pass { rest, next_at, ..pass }));
        }
        self.bytes = pass.kept.values().sum::<u64>() + pass.missed;
        // If only a little has expired, another pass would follow soon.
        let kept_max = self.bytes_max / 8 * KEPT_EIGHTHS;
        if self.bytes <= kept_max.midpoint(self.bytes_max) {
            return Ok(None);
        }
        let mut bytes = self.bytes;
        let mut removes_before = 0;
        for (ended, of_age) in pass.kept {
            if bytes <= kept_max {
                break;
            }
            bytes -= of_age;
            removes_before = ended + AGE_STEP;
        }
        Ok(Some(Pass { next_at, removes_before, ..Pass::default() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entity::table::{GroupState, SharedState};
    use crate::ledger::{Number, Operation, pack};
    use crate::storage::MemoryState;

    const DAY: u64 = 86_400_000;

    /// Ends a run of about 100 bytes at this time. Runs at even seconds are kept for a day, and the others for a week.
    fn end(table: &SharedState, second: u64) -> (RowName, EntityRow) {
        let name =
            RowName { space: Space::Ended, entity_type: 1, entity: "a".into(), name: vec![!second as u8].into() };
        let due = if second.is_multiple_of(2) { DAY } else { 7 * DAY };
        let content = pack(&(Some(second * 1_000), vec![0_u8; 90]));
        let number = Number { term: 1, count: second };
        let put = Operation::Put { space: Space::Ended, name: name.name.clone(), number, due, content };
        table.lock().operate(1, "a", &put).unwrap();
        let row = table.entity_row(&name).unwrap().unwrap();
        (name, row)
    }

    /// Runs turns at this time until nothing is due, and returns the seconds of the runs that are left.
    fn settle(ended: &mut Ended, table: &SharedState, now: u64) -> Vec<u64> {
        for step in 0..10 {
            let mut turn = Turn::new(now, now + step * 100, table);
            ended.run(&mut turn).unwrap();
            for removal in turn.moves {
                table.lock().shift(&removal).unwrap();
                ended.expiry.removed();
            }
        }
        assert!(ended.pass.is_none());
        let (rows, _) = table.rows_in(Space::Ended, Span::default(), usize::MAX).unwrap();
        rows.iter().rev().map(|(_, row)| row.number.count).collect()
    }

    #[test]
    fn a_full_group_drops_the_oldest_runs_and_the_others_expire() {
        let table = SharedState::new(GroupState::new(Box::new(MemoryState::new())));
        let (name, row) = end(&table, 1);
        let mut ended = Ended::new(bytes_of(&name, &row) * 16 + 8);
        for second in 2..=10 {
            end(&table, second);
        }
        assert_eq!(settle(&mut ended, &table, 20_000), Vec::from_iter(1..=10));
        for second in 11..=20 {
            let (name, row) = end(&table, second);
            ended.added(&name, &row);
        }
        assert_eq!(settle(&mut ended, &table, 30_000), Vec::from_iter(7..=20));
        assert_eq!(settle(&mut ended, &table, DAY), [7, 9, 11, 13, 15, 17, 19]);
    }
}
