//! How the run of a `#[message(flow)]` is stopped, and how it ends. It posts all its undos at once, and waits for none.

use std::time::SystemTime;

use crate::base::Level;
use crate::codec::{DecodeError, decode};
use crate::ledger::flows::replay::Halt;
use crate::ledger::flows::{Entry, Form, Kind, Polled, Replay, Resumed, RunEvent, RunRow, StepName, Stop};
use crate::ledger::refusal::FlowFault;
use crate::ledger::{
    Action, Fate, Ledger, Operation, Refusal, Route, Seed, Space, StoredMessage, StoredReminder, When, millis,
};

/// A run that has ended, and whose result goes to `then`.
pub(crate) struct Ended {
    /// If the run was told to stop: the name of its reminder, and the setting that replaces it.
    stopped: Option<(String, Option<StoredReminder>)>,
}

impl<'a> Entry<'a> {
    /// Returns whether the last step of a transcript that has taken effect cannot be undone. It may be the one that decides the flow,
    /// such as the deposit of a transfer. The undos of the earlier calls would then create money.
    fn is_decided(transcript: &'a [u8]) -> bool {
        let mut is_decided = false;
        let mut has_undo = false;
        for entry in Self::all(transcript) {
            match entry.step.kind {
                Kind::Call if !entry.is_err => is_decided = !has_undo,
                Kind::Run => is_decided = true,
                // A stop would have ended the run at this wait, so the flow allows its undos here.
                Kind::Until | Kind::Sleep => is_decided = false,
                _ => {}
            }
            has_undo = entry.step.kind == Kind::Undo;
        }
        is_decided
    }

    /// Returns each call of a transcript that has succeeded and has an undo, with that undo.
    fn undos(transcript: &'a [u8]) -> Result<Vec<(StepName<'a>, StoredMessage)>, DecodeError> {
        let pairs = Self::all(transcript).zip(Self::all(transcript).skip(1));
        pairs
            .filter(|(undo, call)| undo.step.kind == Kind::Undo && !call.is_err)
            .map(|(undo, call)| Ok((call.step, decode(undo.value)?)))
            .collect()
    }
}

impl RunRow {
    /// Returns whether only the run is left of its reminder.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.stop.is_some() && self.next.is_none()
    }

    /// Returns whether the run ends in the step for which it waits, or between two steps if it is forced.
    pub(in crate::ledger) fn stops_in_open_step(&self) -> bool {
        match self.waits_for() {
            Some(Kind::Call) => false,
            Some(kind) => self.stops_at(kind),
            None => self.form == Form::Forced,
        }
    }

    /// Returns whether the run ends with its undos if it cannot continue up to a step at which it [stops](Self::stops_at).
    pub(in crate::ledger) fn may_stop_early(&self, transcript: &[u8]) -> bool {
        self.stop.is_some() && !Entry::is_decided(transcript)
    }

    /// Returns whether the run ends at a step of this kind, instead of making it.
    pub(in crate::ledger) fn stops_at(&self, kind: Kind) -> bool {
        match kind {
            _ if self.form == Form::Forced => true,
            Kind::Undo => true,
            // Another system may have acted, and only `with` can book that.
            Kind::Run | Kind::With => self.is_deleted(),
            Kind::Until | Kind::Sleep => self.stop.is_some(),
            // The reply decides whether a call has to be undone, and the calls after it complete the change.
            _ => false,
        }
    }

    /// Takes the answer to the open step.
    pub(in crate::ledger) fn take_value(&mut self, answer: &StoredMessage, now: u64) -> Result<(), DecodeError> {
        let (head, value) = answer.answer()?;
        let Some(open) = self.open.take() else { return Ok(()) };
        if answer.is_unmade() {
            // The function would post the call again. An answer must not wait for room, so the next firing posts the undos.
            self.open = Some(StepName::new(Kind::Undo, "").opened(now, 0));
        } else {
            self.add(&Entry { step: open.name(), is_err: head.is_err, schema: answer.schema.as_bytes(), value });
        }
        Ok(())
    }
}

impl Ledger {
    /// Stops a run for an operator. With force, it makes no further step, and its open call is withdrawn.
    pub(in crate::ledger) fn cancel_released(
        &mut self,
        name: &str,
        began: u64,
        is_forced: bool,
        now: SystemTime,
    ) -> Result<(), Refusal> {
        let Some(mut run) = self.run(name)?.filter(|run| run.began == began) else { return Ok(()) };
        if !is_forced {
            return self.forget(name, now).map(drop);
        }
        if self.group.level() < Level::RUNS {
            return Err(FlowFault::RunsBelowLevel.into());
        }
        run.form = Form::Forced;
        run.stop = run.stop.max(Some(Stop::Forgotten));
        run.next = None;
        if run.withdraws() {
            self.push(Operation::amend(name, run.pack()));
        } else {
            self.draft().own.operations.extend(run.store(name, millis(now)));
        }
        Ok(())
    }

    /// Marks a run as stopped, and sets the reminder that follows it.
    pub(in crate::ledger) fn stop_run(
        &mut self,
        name: &str,
        mut run: RunRow,
        stop: Stop,
        next: Option<StoredReminder>,
        now: SystemTime,
    ) -> Result<(), Refusal> {
        let is_held = self.row(Space::Reminders, name)?.is_some_and(|row| row.is_held);
        let was_ending = run.stops_in_open_step();
        run.stop = run.stop.max(Some(stop));
        run.next = next;
        let is_firing = self.flow_firing().is_some_and(|firing| firing.name == name);
        // A run between two steps may have failed for long, and may give up now.
        if !was_ending && !is_held && run.stops_in_open_step() || run.open.is_none() && !is_firing {
            // The run has to fire now, to post its undos.
            self.draft().own.operations.extend(run.store(name, millis(now)));
        } else {
            // The row keeps its number, so the future of an open step continues, and so does a hold.
            self.push(Operation::amend(name, run.pack()));
        }
        Ok(())
    }

    /// Returns whether a run has begun with this message.
    fn has_begun_with(&self, name: &str, run: &RunRow, message: &StoredMessage) -> Result<bool, Refusal> {
        if run.fingerprint == message.fingerprint() {
            return Ok(true);
        }
        // The fingerprint covers the schema, which a deploy may have changed.
        let first = self.transcript(name, run)?.and_then(|transcript| run.message(&transcript));
        Ok(first.is_some_and(|first| first.is_same_as(message)))
    }

    /// Sets a reminder whose name a run has. The setting applies when the run has ended.
    pub(in crate::ledger) fn set_behind_run(
        &mut self,
        name: &str,
        mut run: RunRow,
        when: When,
        action: Action,
        now: SystemTime,
    ) -> Result<(), Refusal> {
        let (has_time, has_action) = match (&run.next, &action) {
            (Some(StoredReminder { when: next, action: Action::Handle(set), .. }), Action::Handle(message)) => {
                (*next == when, set.is_same_as(message))
            }
            (Some(next), _) => (next.when == when, next.action == action),
            (None, _) if run.stop.is_some() => (false, false),
            (None, Action::Handle(message)) => (run.reminder.when == when, self.has_begun_with(name, &run, message)?),
            (None, _) => (run.reminder.when == when, false),
        };
        let keeps_time = has_time && (when.repeats() || self.is_starting);
        let planned = match &run.next {
            _ if keeps_time && has_action => None,
            _ if !keeps_time => Some(when.first(now)?),
            Some(next) => Some(next.planned),
            None => when.next(run.began, millis(now))?,
        };
        let Some(planned) = planned else { return Ok(()) };
        let next = Some(StoredReminder { planned, when, action });
        if self.is_starting {
            // Each firing of the run may load the entity, so `on_start` must not stop it.
            run.next = next;
            self.push(Operation::amend(name, run.pack()));
        } else {
            self.stop_run(name, run, Stop::Forgotten, next, now)?;
        }
        Ok(())
    }
}

impl Replay {
    /// Adds the effects of the firing to its record. Returns the run if it has ended, and `then` has to get its result.
    pub(crate) fn finish(self, ledger: &mut Ledger, polled: Polled) -> Option<Ended> {
        ledger.attempt(|ledger| self.try_finish(ledger, polled)).flatten()
    }

    fn try_finish(mut self, ledger: &mut Ledger, polled: Polled) -> Result<Option<Ended>, Refusal> {
        match self.halt_after(polled)? {
            None if polled == Polled::Failed => self.end(ledger, RunEvent::Undone),
            None => self.end(ledger, RunEvent::Ended),
            Some(Halt::Unposted(_)) if self.run.row.may_stop_early(&self.run.transcript) => {
                self.take_call_back(ledger);
                self.give_up(ledger).map(|()| None)
            }
            Some(Halt::Stops) => self.give_up(ledger).map(|()| None),
            Some(halt) => self.suspend(ledger, halt).map(|()| None),
        }
    }

    /// Ends a stopped run with its undos. It has no result.
    pub(in crate::ledger) fn give_up(self, ledger: &mut Ledger) -> Result<(), Refusal> {
        self.end(ledger, RunEvent::Undone).map(drop)
    }

    /// Ends the run. Returns nothing if its entity was deleted after the run has begun.
    fn end(self, ledger: &mut Ledger, event: RunEvent) -> Result<Option<Ended>, Refusal> {
        if event == RunEvent::Undone {
            let undos = Entry::undos(&self.run.transcript).map_err(FlowFault::UnreadableUndo)?;
            for (position, (call, message)) in undos.into_iter().enumerate().rev() {
                let to = call.address();
                let undone = Seed::from(self.run.row.id).vary("call", position as u64);
                let message = message.caused_by(undone, Route::Undo(&to));
                ledger.post_seeded(to, message, self.now)?;
            }
        }
        // `then` has the id of a step without a name.
        ledger.enter_step(self.id(&[]));
        let Resumed { name, row, message, .. } = self.run;
        let when = row.reminder.when;
        let next = match row.next {
            None if row.stop.is_none() => {
                ledger.note_outlasted(when.times_since(row.began, millis(self.now)));
                let planned = when.next(row.began, millis(self.now))?;
                planned.map(|planned| StoredReminder { planned, when, action: Action::Handle(message) })
            }
            next => next,
        };
        ledger.end_run(&name, next.as_ref(), event);
        Ok(match row.stop {
            None => Some(Ended { stopped: None }),
            Some(Stop::Forgotten) => Some(Ended { stopped: Some((name, next)) }),
            Some(Stop::Deleted) => None,
        })
    }
}

impl Ended {
    /// Keeps `then` from setting the reminder of a stopped run again. That would continue a chain of runs which was meant to stop, or drop
    /// the setting that has replaced it.
    pub(crate) fn after_then(self, ledger: &mut Ledger, fate: Fate) {
        if let Some((name, next)) = self.stopped
            && fate == Fate::Stays
        {
            ledger.follow_run(&name, next.as_ref());
        }
    }
}
