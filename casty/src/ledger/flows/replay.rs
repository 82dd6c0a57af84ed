//! One firing of a flow. It compares the steps of the function with the transcript, and makes the steps that follow.
//!
//! This is not generic, so it is compiled once, with casty.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::{Answer, Entry, Kind, RunEvent, RunRow, StepAddress, StepName, Stop};
use crate::base::{label, line};
use crate::codec::plain::Cursor;
use crate::codec::{DecodeError, EncodeError, Format};
use crate::ledger::refusal::{FlowFault, StepFault};
use crate::ledger::{Action, Address, Completing, Fate, InvocationId, Ledger, Number, Refusal};
use crate::ledger::{StoredMessage, StoredReminder, When, millis};

/// The most steps of one run.
const STEPS_MAX: u16 = 256;

/// A run makes no further step when its arguments, values and undos have this many bytes.
const RUN_BYTES_MAX: u64 = 1 << 20;

/// The largest value of a step, and the largest undo, in bytes.
pub(super) const STEP_VALUE_BYTES_MAX: usize = 64 << 10;

/// The longest name of a step that is no call, in bytes.
const STEP_NAME_BYTES_MAX: usize = 128;

/// A call counts as stuck when it has been open for this long.
const CALL_STUCK_AFTER: Duration = Duration::from_secs(60);

/// One attempt of a [`run`](crate::durable::Flow::run) step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attempt {
    /// The same in all attempts of this step, and different in each other step and run. Give it to the other system as its idempotency
    /// key.
    pub key: InvocationId,
    /// How many earlier attempts have failed. An operator's [retry](crate::durable::Stuck::retry) sets it back to 0.
    pub failures: u32,
}

/// The end of an attempt: its encoded value, or the error of its future.
pub(crate) type Attempted = Result<Result<Vec<u8>, EncodeError>, Refusal>;

/// A run whose reminder has fired.
pub(in crate::ledger) struct Resumed {
    /// The name of its reminder.
    pub(super) name: String,
    /// The number of its row.
    pub(super) number: Number,
    /// How many attempts of this firing have failed.
    pub(super) failures: u16,
    pub(super) row: RunRow,
    pub(super) message: StoredMessage,
    pub(super) transcript: Bytes,
}

pub(crate) struct Replay {
    run: Resumed,
    now: SystemTime,
    /// The number of steps that the function has passed, and where the last one ends in the transcript.
    passed: u16,
    passed_bytes: usize,
    /// Where the step before the present one ends, if the present one has ended.
    present: Option<usize>,
    /// Whether the present step is a call that this firing posts.
    is_calling: bool,
    halt: Option<Halt>,
}

/// A run that has ended, and whose result goes to `then`.
pub(crate) struct Ended {
    /// If the run was told to stop: the name of its reminder, and the setting that replaces it.
    stopped: Option<(String, Option<StoredReminder>)>,
}

/// Why the function does not get past a step.
enum Halt {
    /// The step is open, and the run is due at this time.
    Waits(u64),
    /// The step is an open `run`, and this is its future.
    Runs(Completing),
    /// The same, if this firing has opened the step.
    Offers(Completing),
    Stops,
    /// The firing is undone for this reason.
    Fails(FlowFault),
    /// The present call cannot be posted. The firing fails too, unless the run [may give up](RunRow::may_give_up).
    Unposted(FlowFault),
}

/// How one poll of the function has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Polled {
    /// It waits at a step.
    Suspended,
    Returned,
    /// It has returned an `Err`, so its calls are undone.
    Failed,
}

/// Says whether a step is made in this firing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// It has not ended, and is the next one.
    Due,
    /// It has ended earlier, or the function has halted.
    Nothing,
}

impl Replay {
    pub(in crate::ledger) fn new(run: Resumed, now: SystemTime) -> Self {
        // The transcript has the undos, so a run that stops in its open step ends also if it no longer fits its function.
        let halt = run.row.stops_in_open_step().then_some(Halt::Stops);
        Self { run, now, passed: 0, passed_bytes: 0, present: None, is_calling: false, halt }
    }

    pub(crate) fn has_halted(&self) -> bool {
        self.halt.is_some()
    }

    /// Takes the next step of the function.
    pub(crate) fn turn(&mut self, step: StepName<'_>) -> Turn {
        self.present = None;
        self.is_calling = false;
        if self.halt.is_some() {
            return Turn::Nothing;
        }
        let mut rest = Cursor(&self.run.transcript[self.passed_bytes..]);
        let ended = Entry::read_step(&mut rest).map(|entry| entry.step);
        let stored = ended.or_else(|| Some(self.run.row.open.as_ref()?.name()));
        if let Some(stored) = stored.filter(|stored| *stored != step) {
            self.halt = Some(self.differs(stored, step));
            return Turn::Nothing;
        }
        if ended.is_some() {
            self.pass(self.run.transcript.len() - rest.0.len());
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

    fn check_room(&self, step: StepName<'_>) -> Result<(), StepFault> {
        if self.run.row.steps >= STEPS_MAX {
            Err(StepFault::TooManySteps { max: STEPS_MAX })
        } else if self.run.row.bytes > RUN_BYTES_MAX {
            Err(StepFault::RunTooLarge { max: RUN_BYTES_MAX })
        } else if step.kind != Kind::Call && step.name.len() > STEP_NAME_BYTES_MAX {
            Err(StepFault::NameTooLong { max: STEP_NAME_BYTES_MAX })
        } else {
            Ok(())
        }
    }

    /// Returns the name of the flow, for a refusal.
    fn flow(&self) -> String {
        label(&self.run.message.name).to_string()
    }

    #[cold]
    fn differs(&self, stored: StepName<'_>, present: impl Display) -> Halt {
        Halt::Fails(FlowFault::StepDiffers {
            flow: self.flow(),
            version: self.run.message.version,
            number: self.passed + 1,
            stored: stored.to_string(),
            present: present.to_string(),
        })
    }

    #[cold]
    fn failure(&self, step: StepName<'_>, cause: StepFault) -> Halt {
        Halt::Fails(self.no_step(step, cause))
    }

    #[cold]
    fn no_step(&self, step: StepName<'_>, cause: StepFault) -> FlowFault {
        FlowFault::NoStep { step: step.to_string(), flow: self.flow(), cause }
    }

    fn entry_at(&self, start: usize) -> Option<Entry<'_>> {
        Entry::read_step(&mut Cursor(&self.run.transcript[start..]))
    }

    /// Returns the value of the present step, if it has ended.
    pub(crate) fn value<T>(&mut self, format: &Format, decode: fn(&[u8]) -> Result<T, DecodeError>) -> Option<T> {
        let decoded = decode(self.bytes_of_value(format)?);
        decoded.map_err(|error| self.fail_to_read(&error)).ok()
    }

    fn bytes_of_value(&mut self, format: &Format) -> Option<&[u8]> {
        let entry = Entry::read_step(&mut Cursor(&self.run.transcript[self.present?..]))?;
        if entry.schema == format.schema().as_bytes() || format.reads(&String::from_utf8_lossy(entry.schema)) {
            return Some(entry.value);
        }
        self.halt = Some(Halt::Fails(FlowFault::TypeDiffers {
            flow: self.flow(),
            version: self.run.message.version,
            number: self.passed,
            step: entry.step.to_string(),
            stored: line(&String::from_utf8_lossy(entry.schema)).to_string(),
            present: format.schema().to_owned(),
        }));
        None
    }

    #[cold]
    fn fail_to_read(&mut self, error: &DecodeError) {
        let entry = self.present.and_then(|start| self.entry_at(start));
        self.halt = entry.map(|entry| self.failure(entry.step, Refusal::other(error).into()));
    }

    /// Returns whether the condition of the present wait has held, if the wait has ended.
    pub(crate) fn waited(&self) -> Option<bool> {
        Some(self.entry_at(self.present?)?.value == [1])
    }

    /// Ends the step that is due.
    fn record(&mut self, step: StepName<'_>, schema: &str, value: &[u8]) {
        let entry = Entry { step, is_err: false, schema: schema.as_bytes(), value };
        self.run.row.add(&entry);
        let mut transcript = Vec::from(std::mem::take(&mut self.run.transcript));
        entry.add_to(&mut transcript);
        self.run.transcript = transcript.into();
        self.pass(self.run.transcript.len());
    }

    fn open(&mut self, step: StepName<'_>, deadline: u64) {
        self.run.row.open = Some(step.opened(millis(self.now), deadline));
        self.halt = Some(Halt::Waits(deadline));
    }

    fn address(&self) -> StepAddress {
        StepAddress { name: self.run.name.clone(), run: self.run.row.id, place: self.passed }
    }

    /// Returns the id of the step that is due. It is the same in each attempt.
    fn id(&self, name: &[u8]) -> InvocationId {
        if Entry::has_named_keys(&self.run.transcript) {
            self.run.row.id.of_named_step(self.passed, name)
        } else {
            self.run.row.id.of_step(self.passed)
        }
    }

    /// Prepares the context for the closure of a step.
    pub(crate) fn enter(&self, ledger: &mut Ledger, step: StepName<'_>) {
        ledger.enter_step(self.id(step.name));
    }

    /// Ends a `with` whose closure has returned this value.
    pub(crate) fn changed(
        &mut self,
        ledger: &mut Ledger,
        step: StepName<'_>,
        format: &Format,
        value: Result<Vec<u8>, EncodeError>,
        fate: Fate,
    ) {
        // The closure may have removed or replaced the reminder of its own run.
        if let Some(Some(RunRow { next, stop, .. })) = ledger.attempt(|ledger| ledger.run(&self.run.name)) {
            self.run.row.next = next;
            self.run.row.stop = stop;
        }
        if fate == Fate::Deleted {
            self.run.row.next = None;
            self.run.row.stop = Some(Stop::Deleted);
        }
        match checked_value(value) {
            Ok(value) => self.record(step, format.schema(), &value),
            Err(why) => self.halt = Some(self.failure(step, why)),
        }
    }

    /// Ends a wait if its condition `holds` or its time has come, and otherwise leaves it open.
    pub(crate) fn wait(&mut self, ledger: &Ledger, step: StepName<'_>, when: &When, holds: bool) {
        let now = millis(self.now);
        let open = self.run.row.open.as_ref().map(|open| open.deadline);
        match open.map_or_else(|| when.first(self.now), Ok) {
            // The steps after a wait have limits of their own, so the posts so far are committed first. The next firing checks the
            // condition again, and so it still holds in the step that follows.
            Ok(deadline) if (holds || deadline <= now) && ledger.has_posted() => {
                self.open(step, deadline);
                self.halt = Some(Halt::Waits(now));
            }
            Ok(deadline) if holds || deadline <= now => self.record(step, "", &[holds.into()]),
            Ok(deadline) if open.is_some() => self.halt = Some(Halt::Waits(deadline)),
            Ok(deadline) => self.open(step, deadline),
            Err(why) => self.halt = Some(self.failure(step, why.into())),
        }
    }

    /// Returns the attempt of a `run`, and opens that step unless it is open. Its future starts after the commit of this firing.
    pub(crate) fn attempt(&mut self, step: StepName<'_>) -> Option<Attempt> {
        if self.run.row.open.is_none() {
            self.open(step, millis(self.now));
            if self.run.failures > 0 {
                // The closure of this step may be what fails. The steps before it are then committed without it.
                return None;
            }
        }
        Some(Attempt { key: self.id(step.name), failures: self.run.failures.into() })
    }

    /// Takes the future of an attempt.
    pub(crate) fn leave_open(&mut self, format: &'static Format, future: BoxFuture<'static, Attempted>) {
        let answer = Answer { step: self.address(), is_err: false };
        let step = self.run.row.open.as_ref().map(|open| open.name().to_string()).unwrap_or_default();
        let completing = future.map(move |attempted| match attempted.map(checked_value) {
            Ok(Ok(value)) => Ok(StoredMessage::answering(&answer, format.schema(), &value)),
            Ok(Err(cause)) => Err(FlowFault::Unstorable { step, cause }.into()),
            Err(cause) => Err(FlowFault::StepFailed { step, cause: cause.into() }.into()),
        });
        let has_opened = self.halt.is_some();
        self.halt = Some(if has_opened { Halt::Offers(completing.boxed()) } else { Halt::Runs(completing.boxed()) });
    }

    /// Opens a call. A run whose call is open [does not fire](Ledger::judge_run), so no call is posted twice.
    pub(crate) fn call(
        &mut self,
        ledger: &mut Ledger,
        step: StepName<'_>,
        post: Result<(Address, StoredMessage), Refusal>,
    ) {
        match post.and_then(|(to, message)| ledger.call(to, message, self.address(), self.now)) {
            Ok(()) => {
                debug_assert!(self.run.row.open.is_none(), "a call is posted again");
                self.open(step, millis(self.now + CALL_STUCK_AFTER));
                self.is_calling = true;
            }
            Err(why) => self.halt = Some(Halt::Unposted(self.no_step(step, why.into()))),
        }
    }

    pub(crate) fn is_calling(&self) -> bool {
        self.is_calling
    }

    /// Stores the undo of the call that this firing posts. So the undo fits its call also after the function has changed.
    pub(crate) fn keep_undo(&mut self, undo: Result<StoredMessage, Refusal>) {
        let checked = undo.map_err(StepFault::from).and_then(|undo| check_size(&undo.body).map(|()| undo));
        match checked {
            Ok(undo) => self.run.row.add_undo(&undo),
            // A call must not be made if its undo could not be posted.
            Err(why) => {
                let call = self.run.row.open.as_ref();
                self.halt = call.map(|call| Halt::Unposted(self.no_step(call.name(), StepFault::Undo(Box::new(why)))));
            }
        }
    }

    /// Adds the effects of the firing to its record. Returns the run if it has ended, and `then` has to get its result.
    pub(crate) fn finish(self, ledger: &mut Ledger, polled: Polled) -> Option<Ended> {
        ledger.attempt(|ledger| self.try_finish(ledger, polled)).flatten()
    }

    fn try_finish(mut self, ledger: &mut Ledger, polled: Polled) -> Result<Option<Ended>, Refusal> {
        if self.halt.is_none() && polled != Polled::Suspended {
            // The function has returned, so the run must have no further step.
            let ended = self.entry_at(self.passed_bytes).map(|entry| entry.step);
            let left = ended.or_else(|| Some(self.run.row.open.as_ref()?.name()));
            self.halt = left.map(|left| self.differs(left, "the end of the function"));
        }
        match (self.halt.take(), polled) {
            (Some(Halt::Unposted(_)), Polled::Suspended) if self.run.row.may_give_up(&self.run.transcript) => {
                if self.run.row.open.is_some() {
                    // Only its undo was refused, so the call is the last post of this firing.
                    ledger.drop_last_post();
                }
                self.give_up(ledger).map(|()| None)
            }
            (Some(Halt::Fails(why) | Halt::Unposted(why)), _) => Err(why.into()),
            (Some(Halt::Waits(due)), Polled::Suspended) => {
                ledger.suspend_run(&self.run.name, self.run.row, due);
                Ok(None)
            }
            (Some(Halt::Runs(future)), Polled::Suspended) => {
                ledger.run_step(&self.run.name, self.run.number, future)?;
                Ok(None)
            }
            (Some(Halt::Offers(future)), Polled::Suspended) => {
                ledger.offer_step(&self.run.name, self.run.row, millis(self.now), future)?;
                Ok(None)
            }
            (Some(Halt::Stops), Polled::Suspended) => self.give_up(ledger).map(|()| None),
            (None, Polled::Returned) => self.end(ledger, RunEvent::Ended),
            (None, Polled::Failed) => self.end(ledger, RunEvent::Undone),
            // A macro can hide these mistakes from the compiler's check.
            (None, Polled::Suspended) => Err(FlowFault::AwaitsNoStep { flow: self.flow() }.into()),
            (Some(_), Polled::Returned | Polled::Failed) => Err(FlowFault::StepNotAwaited { flow: self.flow() }.into()),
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
            for (call, message) in undos.into_iter().rev() {
                ledger.post(call.address(), message, self.now)?;
            }
        }
        // `then` has the id of a step without a name.
        ledger.enter_step(self.id(&[]));
        let Resumed { name, row, message, .. } = self.run;
        let when = row.reminder.when;
        let next = match row.next {
            None if row.stop.is_none() => {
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

/// Returns the encoded value of a step, if it can be stored.
fn checked_value(value: Result<Vec<u8>, EncodeError>) -> Result<Vec<u8>, StepFault> {
    let value = value.map_err(Refusal::other)?;
    check_size(&value)?;
    Ok(value)
}

fn check_size(value: &[u8]) -> Result<(), StepFault> {
    if value.len() > STEP_VALUE_BYTES_MAX {
        return Err(StepFault::ValueTooLarge { bytes: value.len(), max: STEP_VALUE_BYTES_MAX });
    }
    Ok(())
}
