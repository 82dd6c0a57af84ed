//! Fires the reminders that are due, one at a time for each entity.

use std::collections::VecDeque;
use std::io;

use futures_util::future::{AbortHandle, AbortRegistration};

use super::agenda::{Agenda, Due};
use super::turn::{Request, Setback, Turn};
use crate::actor::entity::Completing;
use crate::actor::stored::{Number, ReminderGuard, Space, StoredMessage, StoredReminder};
use crate::base::{EntityId, StableMap};
use crate::codec::encode;
use crate::entity::table::{Move, RowName, Timing};

/// The most rows that a turn takes from the agenda.
const TURN_ROWS: usize = 1_024;

pub(super) struct Reminders {
    pub(super) agenda: Agenda,
    /// The term and the epoch of the region.
    opening: (u64, u64),
    firings: StableMap<RowName, Firing>,
    /// The entities that have a firing in its handler, with their other reminders that are due.
    busy: StableMap<(u32, EntityId), VecDeque<Due>>,
    busy_max: usize,
    /// Whether no firing may begin.
    pub(super) is_held: bool,
}

struct Firing {
    number: Number,
    timing: Timing,
    phase: Phase,
}

enum Phase {
    /// The [mark](Turn::mark) is not committed yet.
    Marking,
    /// The entity has the request. Its handler may have left a future.
    Asked(Option<Completing>),
    /// The future runs until it ends, or this is dropped.
    Running { _future: Cancel },
    /// The entity has the message of the future.
    Completing,
}

struct Cancel(AbortHandle);

impl Drop for Cancel {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Reminders {
    pub(super) fn new(opening: (u64, u64), busy_max: usize) -> Self {
        let (firings, busy) = Default::default();
        Self { agenda: Agenda::new(Space::Reminders), opening, firings, busy, busy_max, is_held: true }
    }

    pub(super) fn next_time(&self) -> Option<u64> {
        self.agenda.next_time().filter(|_| self.busy.len() < self.busy_max)
    }

    /// Begins the firings that are due.
    pub(super) fn run(&mut self, turn: &mut Turn<'_>) -> io::Result<()> {
        if self.is_held {
            return Ok(());
        }
        for _ in 0..TURN_ROWS {
            let next = if self.busy.len() < self.busy_max { self.agenda.pop(turn.now, turn.table)? } else { None };
            let Some(due) = next else { break };
            match self.busy.get_mut(&(due.row.entity_type, due.row.entity.clone())) {
                Some(waiting) => waiting.push_back(due),
                None => self.begin_first([due].into(), turn)?,
            }
        }
        Ok(())
    }

    /// Fires the first of an entity's reminders that is still due. The others wait for its answer.
    fn begin_first(&mut self, mut waiting: VecDeque<Due>, turn: &mut Turn<'_>) -> io::Result<()> {
        while let Some(due) = waiting.pop_front() {
            if self.is_held {
                self.agenda.add(&due.row, due.timing);
                continue;
            }
            let is_open = |number| self.firings.get(&due.row).is_some_and(|firing| firing.number == number);
            let Some(stored) = due.read(turn.table)?.filter(|stored| !is_open(stored.number)) else { continue };
            let (row, number, timing) = (due.row, stored.number, stored.timing);
            // The row was delayed or retried, and the time of the cluster has gone back.
            if let Some(due) = StoredReminder::planned_in(&stored.content).filter(|planned| *planned > turn.now) {
                turn.moves.push(Move { row, number, to: Some((Timing { due, ..Timing::default() }, String::new())) });
                continue;
            }
            turn.delays.extend((timing.failed == 0 && timing.lost == 0).then(|| turn.now.saturating_sub(timing.due)));
            // An earlier leader may have tried what was due when the runner started.
            let firing = if timing.lost > 0 || timing.due + turn.uptime <= turn.now {
                Firing { number, timing: turn.mark(row.clone(), number, timing), phase: Phase::Marking }
            } else {
                self.ask(&row, number, None, turn);
                Firing { number, timing, phase: Phase::Asked(None) }
            };
            self.busy.insert((row.entity_type, row.entity.clone()), waiting);
            self.firings.insert(row, firing);
            break;
        }
        Ok(())
    }

    fn ask(&self, row: &RowName, number: Number, result: Option<StoredMessage>, turn: &mut Turn<'_>) {
        let guard = ReminderGuard {
            opening: self.opening,
            name: String::from_utf8_lossy(&row.name).into_owned(),
            number,
            result,
        };
        turn.requests.push(Request {
            row: row.clone(),
            number,
            to: None,
            body: encode(&guard).unwrap_or_default(),
            is_suspect: false,
        });
    }

    /// Takes the commit of an operation or a move of a row.
    pub(super) fn committed(&mut self, row: &RowName, moved: Option<Number>, turn: &mut Turn<'_>) -> io::Result<()> {
        let Some(firing) = self.firings.get_mut(row) else { return Ok(()) };
        let number = firing.number;
        match firing.phase {
            Phase::Marking if moved == Some(number) => {
                firing.phase = Phase::Asked(None);
                self.ask(row, number, None, turn);
            }
            Phase::Running { .. } if !stands(row, number, turn)? => _ = self.firings.remove(row),
            _ => {}
        }
        Ok(())
    }

    /// Takes the future of a handler that is not committed yet.
    pub(super) fn left_open(&mut self, row: &RowName, number: Number, future: Completing) {
        if let Some(Firing { phase: Phase::Asked(place), .. }) =
            self.firings.get_mut(row).filter(|it| it.number == number)
        {
            *place = Some(future);
        }
    }

    /// Takes the answer to a request. Returns the future that starts now.
    pub(super) fn answered(
        &mut self,
        row: RowName,
        number: Number,
        answer: Result<(), Setback>,
        turn: &mut Turn<'_>,
    ) -> io::Result<Option<(Completing, AbortRegistration)>> {
        let Some(Firing { timing, phase, .. }) = self.take(&row, number) else { return Ok(None) };
        let (entity, mut started) = ((row.entity_type, row.entity.clone()), None);
        let (was_asked, future) = if let Phase::Asked(future) = phase { (true, future) } else { (false, None) };
        let mut waiting = was_asked.then(|| self.busy.remove(&entity)).flatten().unwrap_or_default();
        let stands = stands(&row, number, turn)?;
        // Its mark may have come due meanwhile. The table has that time until the next move is committed.
        waiting.retain(|due| !stands || due.row != row);
        match (answer, future) {
            _ if !stands => {}
            (Ok(()), Some(future)) => {
                let (cancel, registration) = AbortHandle::new_pair();
                self.firings.insert(row, Firing { number, timing, phase: Phase::Running { _future: Cancel(cancel) } });
                started = Some((future, registration));
            }
            (Ok(()), None) => {
                _ = turn.fail(row, number, timing, Setback::answered("its handler has not ended it".to_owned()))
            }
            (Err(setback), _) => _ = turn.fail(row, number, timing, setback),
        }
        self.begin_first(waiting, turn)?;
        Ok(started)
    }

    /// Takes the result of a future.
    pub(super) fn completed(
        &mut self,
        row: RowName,
        number: Number,
        result: Result<StoredMessage, String>,
        turn: &mut Turn<'_>,
    ) {
        let Some(Firing { timing, .. }) = self.take(&row, number) else { return };
        match result {
            Ok(message) => {
                self.ask(&row, number, Some(message), turn);
                self.firings.insert(row, Firing { number, timing, phase: Phase::Completing });
            }
            Err(why) => _ = turn.fail(row, number, timing, Setback::answered(why)),
        }
    }

    fn take(&mut self, row: &RowName, number: Number) -> Option<Firing> {
        self.firings.get(row).filter(|firing| firing.number == number)?;
        self.firings.remove(row)
    }
}

/// Returns whether a reminder is neither over nor replaced.
fn stands(row: &RowName, number: Number, turn: &Turn<'_>) -> io::Result<bool> {
    Ok(turn.table.entity_row(row)?.is_some_and(|row| row.number == number))
}
