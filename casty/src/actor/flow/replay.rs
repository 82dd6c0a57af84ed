//! One firing of a flow. It compares the steps of the function with the journal, and makes the steps that follow.
//!
//! This is not generic, so it is compiled once, with casty.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::Attempt;
use crate::actor::entity::{Completing, Ledger, RunEvent};
use crate::actor::stored::{
    Action, Answer, Entry, InvocationId, Kind, Number, RunRow, StepAddress, StepName, Stop, StoredMessage, StoredPost,
    StoredReminder, When, millis,
};
use crate::base::{label, line};
use crate::codec::plain::Cursor;
use crate::codec::{DecodeError, EncodeError, Format};

/// The most steps of one run.
const STEPS_MAX: u16 = 256;

/// A run makes no further step when its arguments, values and undos have this many bytes.
const RUN_BYTES_MAX: u64 = 1 << 20;

/// The largest value of a step, and the largest undo, in bytes.
pub(in crate::actor) const STEP_VALUE_BYTES_MAX: usize = 64 << 10;

/// The longest name of a step that is no call, in bytes.
const STEP_NAME_BYTES_MAX: usize = 128;

/// A call counts as stuck when it has been open for this long.
const CALL_STUCK_AFTER: Duration = Duration::from_secs(60);

/// The advice for a function that does not fit its run.
const RESTORE: &str = "deploy the earlier function again, and give the changed one a new version; if the function is unchanged, its code \
                       between the steps depends on the clock, on chance or on the order of a `HashMap`";

/// A run whose reminder has fired.
pub(in crate::actor) struct Resumed {
    /// The name of its reminder.
    pub(in crate::actor) name: String,
    /// The number of its row.
    pub(in crate::actor) number: Number,
    /// How many attempts of this firing have failed.
    pub(in crate::actor) failures: u16,
    pub(in crate::actor) row: RunRow,
    pub(in crate::actor) message: StoredMessage,
    pub(in crate::actor) journal: Bytes,
}

pub(super) struct Replay {
    run: Resumed,
    now: SystemTime,
    /// The number of steps that the function has passed, and where the last one ends in the journal.
    passed: u16,
    passed_bytes: usize,
    /// Where the step before the present one ends, if the present one has ended.
    present: Option<usize>,
    /// Whether the present step is a call that this firing posts.
    is_calling: bool,
    halt: Option<Halt>,
}

/// A run that has ended, and whose result goes to `then`.
pub(super) struct Ended {
    /// If the run was told to stop: the name of its reminder, and the setting that replaces it.
    stopped: Option<(String, Option<StoredReminder>)>,
}

/// Why the function does not get past a step.
enum Halt {
    /// The step is open, and the run is due at this time.
    Waits(u64),
    /// The step is an open `run`, and this is its future.
    Runs(Completing),
    Stops,
    /// The firing is undone for this reason.
    Fails(String),
}

/// Says whether a step is made in this firing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// It has not ended, and is the next one.
    Due,
    /// It has ended earlier, or the function has halted.
    Nothing,
}

impl Replay {
    pub(super) fn new(run: Resumed, now: SystemTime) -> Self {
        // The journal has the undos, so a run that stops in its open step ends also if it no longer fits its function.
        let halt = run.row.open.as_ref().is_some_and(|open| run.row.stops_at(open.kind)).then_some(Halt::Stops);
        Self { run, now, passed: 0, passed_bytes: 0, present: None, is_calling: false, halt }
    }

    pub(super) fn has_halted(&self) -> bool {
        self.halt.is_some()
    }

    /// Takes the next step of the function.
    pub(super) fn turn(&mut self, step: StepName<'_>) -> Turn {
        self.present = None;
        self.is_calling = false;
        if self.halt.is_some() {
            return Turn::Nothing;
        }
        let mut rest = Cursor(&self.run.journal[self.passed_bytes..]);
        let ended = Entry::read_step(&mut rest).map(|entry| entry.step);
        let stored = ended.or_else(|| Some(self.run.row.open.as_ref()?.name()));
        if let Some(stored) = stored.filter(|stored| *stored != step) {
            self.halt = Some(self.differs(stored, step));
            return Turn::Nothing;
        }
        if ended.is_some() {
            self.pass(self.run.journal.len() - rest.0.len());
            return Turn::Nothing;
        }
        if self.run.row.stops_at(step.kind) {
            self.halt = Some(Halt::Stops);
        } else if self.run.row.open.is_none()
            && let Err(why) = self.check_room(step)
        {
            // The run cannot reach a step at which it may stop, so only this lets it post its undos.
            self.halt = Some(if self.run.row.stop.is_some() { Halt::Stops } else { self.failure(step, why) });
        }
        if self.halt.is_none() { Turn::Due } else { Turn::Nothing }
    }

    /// Passes the step whose entry ends here.
    fn pass(&mut self, end: usize) {
        self.present = Some(self.passed_bytes);
        self.passed += 1;
        self.passed_bytes = end;
    }

    fn check_room(&self, step: StepName<'_>) -> Result<(), String> {
        let advice = "`forget` ends it with its undos; let `then` continue such work in a new run";
        if self.run.row.steps >= STEPS_MAX {
            Err(format!("the run has made {STEPS_MAX} steps; {advice}"))
        } else if self.run.row.bytes > RUN_BYTES_MAX {
            Err(format!("the values of the run have more than {RUN_BYTES_MAX} bytes; {advice}"))
        } else if step.kind != Kind::Call && step.name.len() > STEP_NAME_BYTES_MAX {
            Err(format!("its name has more than {STEP_NAME_BYTES_MAX} bytes"))
        } else {
            Ok(())
        }
    }

    #[cold]
    fn differs(&self, stored: StepName<'_>, now: impl Display) -> Halt {
        let (flow, version) = self.run.row.flow();
        let number = self.passed + 1;
        Halt::Fails(format!(
            "the flow `{}` of version {version} has changed: step {number} was {stored}, and is now {now}; {RESTORE}",
            label(&flow)
        ))
    }

    #[cold]
    fn failure(&self, step: StepName<'_>, why: impl Display) -> Halt {
        Halt::Fails(format!("cannot make the step {step} of the flow `{}`: {why}", label(&self.run.message.name)))
    }

    fn entry_at(&self, start: usize) -> Option<Entry<'_>> {
        Entry::read_step(&mut Cursor(&self.run.journal[start..]))
    }

    /// Returns the value of the present step, if it has ended.
    pub(super) fn value<T>(&mut self, format: &Format, decode: fn(&[u8]) -> Result<T, DecodeError>) -> Option<T> {
        let decoded = decode(self.bytes_of_value(format)?);
        decoded.map_err(|error| self.fail_to_read(&error)).ok()
    }

    fn bytes_of_value(&mut self, format: &Format) -> Option<&[u8]> {
        let entry = Entry::read_step(&mut Cursor(&self.run.journal[self.present?..]))?;
        if entry.schema == format.schema().as_bytes() || format.reads(&String::from_utf8_lossy(entry.schema)) {
            return Some(entry.value);
        }
        let (flow, version) = self.run.row.flow();
        self.halt = Some(Halt::Fails(format!(
            "the flow `{}` of version {version} has changed: step {}, {}, returns another type; restore that type, and give the changed \
             function a new version; the value was a `{}`, and is now a `{}`",
            label(&flow),
            self.passed,
            entry.step,
            line(&String::from_utf8_lossy(entry.schema)),
            format.schema()
        )));
        None
    }

    #[cold]
    fn fail_to_read(&mut self, error: &DecodeError) {
        let entry = self.present.and_then(|start| self.entry_at(start));
        self.halt = entry.map(|entry| self.failure(entry.step, error));
    }

    /// Returns whether the condition of the present wait has held, if the wait has ended.
    pub(super) fn waited(&self) -> Option<bool> {
        Some(self.entry_at(self.present?)?.value == [1])
    }

    /// Ends the step that is due.
    fn record(&mut self, step: StepName<'_>, schema: &str, value: &[u8]) {
        let entry = Entry { step, is_err: false, schema: schema.as_bytes(), value };
        self.run.row.add(&entry);
        let mut journal = Vec::from(std::mem::take(&mut self.run.journal));
        entry.add_to(&mut journal);
        self.run.journal = journal.into();
        self.pass(self.run.journal.len());
    }

    fn open(&mut self, step: StepName<'_>, deadline: u64) {
        self.run.row.open = Some(step.opened(millis(self.now), deadline));
        self.halt = Some(Halt::Waits(deadline));
    }

    fn address(&self) -> StepAddress {
        StepAddress { name: self.run.name.clone(), run: self.run.row.id, place: self.passed }
    }

    /// Returns the id of the step that is due. It is the same in each attempt.
    fn id(&self) -> InvocationId {
        self.run.row.id.of_step(self.passed)
    }

    /// Prepares the context for a closure of the user.
    pub(super) fn enter(&self, ledger: &mut Ledger) {
        ledger.enter_step(self.id());
    }

    /// Ends a `with` whose closure has returned this value.
    pub(super) fn changed(
        &mut self,
        ledger: &mut Ledger,
        step: StepName<'_>,
        format: &Format,
        value: Result<Vec<u8>, EncodeError>,
        is_deleted: bool,
    ) {
        // The closure may have removed or replaced the reminder of its own run.
        if let Some(Some(RunRow { next, stop, .. })) = ledger.attempt(|ledger| ledger.run(&self.run.name)) {
            self.run.row.next = next;
            self.run.row.stop = stop;
        }
        if is_deleted {
            self.run.row.next = None;
            self.run.row.stop = Some(Stop::Deleted);
        }
        match value.map_err(|error| error.to_string()).and_then(checked_size) {
            Ok(value) => self.record(step, format.schema(), &value),
            Err(why) => self.halt = Some(self.failure(step, why)),
        }
    }

    /// Ends a wait if its condition `holds` or its time has come, and otherwise leaves it open.
    pub(super) fn wait(&mut self, step: StepName<'_>, when: &When, holds: bool) {
        let open = self.run.row.open.as_ref().map(|open| open.deadline);
        match open.map_or_else(|| when.first(self.now), Ok) {
            Ok(deadline) if holds || deadline <= millis(self.now) => self.record(step, "", &[holds.into()]),
            Ok(deadline) if open.is_some() => self.halt = Some(Halt::Waits(deadline)),
            Ok(deadline) => self.open(step, deadline),
            Err(why) => self.halt = Some(self.failure(step, why)),
        }
    }

    /// Opens a `run`, or returns its attempt if it is open. So the earlier steps are committed before another system acts.
    pub(super) fn attempt(&mut self, step: StepName<'_>) -> Option<Attempt> {
        if self.run.row.open.is_none() {
            self.open(step, millis(self.now));
            return None;
        }
        Some(Attempt { key: self.id(), failures: self.run.failures.into() })
    }

    /// Takes the future of an attempt, which returns the encoded value.
    pub(super) fn leave_open(&mut self, format: &'static Format, future: BoxFuture<'static, Result<Vec<u8>, String>>) {
        let answer = Answer { step: self.address(), is_err: false };
        let step = self.run.row.open.as_ref().map(|open| open.name().to_string()).unwrap_or_default();
        let completing = future.map(move |value| match value.and_then(checked_size) {
            Ok(value) => Ok(StoredMessage::answering(&answer, format.schema(), &value)),
            Err(why) => Err(format!("the step {step} has failed: {why}")),
        });
        self.halt = Some(Halt::Runs(completing.boxed()));
    }

    /// Opens a call. Its cell does not fire a run whose call is open, so no call is posted twice.
    pub(super) fn call(&mut self, ledger: &mut Ledger, step: StepName<'_>, post: Result<StoredPost, String>) {
        debug_assert!(self.run.row.open.is_none(), "a call is posted again");
        match post.and_then(|post| ledger.call(post, self.address(), self.now)) {
            Ok(()) => {
                self.open(step, millis(self.now + CALL_STUCK_AFTER));
                self.is_calling = true;
            }
            Err(why) => self.halt = Some(self.failure(step, why)),
        }
    }

    pub(super) fn is_calling(&self) -> bool {
        self.is_calling
    }

    /// Stores the undo of the call that this firing posts. So the undo fits its call also after the function has changed.
    pub(super) fn keep_undo(&mut self, undo: Result<StoredMessage, String>) {
        match undo.and_then(|undo| checked_size(&undo.body).map(drop).map(|()| undo)) {
            Ok(undo) => self.run.row.add_undo(&undo),
            // A call must not be made if its undo could not be posted.
            Err(why) => {
                let call = self.run.row.open.as_ref();
                self.halt = call.map(|call| self.failure(call.name(), format_args!("its undo is refused: {why}")));
            }
        }
    }

    /// Adds the effects of the firing to its record. `undoes` is set if the function has returned.
    pub(super) fn finish(self, ledger: &mut Ledger, undoes: Option<bool>) -> Option<Ended> {
        ledger.attempt(|ledger| self.try_finish(ledger, undoes)).flatten()
    }

    fn try_finish(mut self, ledger: &mut Ledger, undoes: Option<bool>) -> Result<Option<Ended>, String> {
        if let (None, Some(_)) = (&self.halt, undoes) {
            let ended = self.entry_at(self.passed_bytes).map(|entry| entry.step);
            let left = ended.or_else(|| Some(self.run.row.open.as_ref()?.name()));
            self.halt = left.map(|left| self.differs(left, "the end of the function"));
        }
        match (self.halt.take(), undoes) {
            (Some(Halt::Fails(why)), _) => Err(why),
            (Some(Halt::Waits(due)), None) => {
                ledger.suspend_run(&self.run.name, self.run.row, due);
                Ok(None)
            }
            (Some(Halt::Runs(future)), None) => ledger.run_step(&self.run.name, self.run.number, future).map(|()| None),
            (Some(Halt::Stops), None) => self.end(ledger, true).map(|_| None),
            (None, Some(undoes)) => self.end(ledger, undoes),
            // A macro can hide these mistakes from the compiler's check.
            (None, None) => Err(self.misuse("awaits a future that is no step; put it into `flow.run`")),
            (Some(_), Some(_)) => Err(self.misuse("has not awaited one of its steps; add `.await`")),
        }
    }

    fn misuse(&self, what: &str) -> String {
        format!("the flow `{}` {what}", label(&self.run.message.name))
    }

    /// Ends the run. Returns nothing if its entity no longer has the life in which the run has begun.
    fn end(self, ledger: &mut Ledger, undoes: bool) -> Result<Option<Ended>, String> {
        if undoes {
            let undos = Entry::undos(&self.run.journal).map_err(|error| format!("cannot read an undo: {error}"))?;
            for (call, message) in undos.into_iter().rev() {
                let (entity_type, entity) = call.opened(0, 0).target;
                ledger.post(StoredPost { entity_type, shard: 0, entity, since: 0, message }, self.now)?;
            }
        }
        self.enter(ledger);
        let Resumed { name, row, message, .. } = self.run;
        let when = row.reminder.when;
        let next = match row.next {
            None if row.stop.is_none() => {
                let planned = when.next(row.began, millis(self.now))?;
                planned.map(|planned| StoredReminder { planned, when, action: Action::Handle(message) })
            }
            next => next,
        };
        ledger.end_run(&name, next.as_ref(), if undoes { RunEvent::Undone } else { RunEvent::Ended });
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
    pub(super) fn after_then(self, ledger: &mut Ledger, is_deleted: bool) {
        if let (Some((name, next)), false) = (self.stopped, is_deleted) {
            ledger.follow_run(&name, next.as_ref());
        }
    }
}

fn checked_size<T: AsRef<[u8]>>(value: T) -> Result<T, String> {
    match value.as_ref().len() {
        ..=STEP_VALUE_BYTES_MAX => Ok(value),
        bytes => Err(format!("the value takes {bytes} bytes, and {STEP_VALUE_BYTES_MAX} are allowed")),
    }
}
