//! The part of a row that only the run of a `#[flow]` has, and how the answer to a step changes it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::rate::Pause;
use super::schedule::Starter;
use super::{At, Cancel, CancelCause, Fan, GaveUp, Note, Order, Origin, Retry, RunKey};
use crate::base::Level;
use crate::base::line;
use crate::codec::{DecodeError, encode_transient};
use crate::ledger::flows::call::Failure;
use crate::ledger::flows::{Caller, Entry, Form, Kind, OpenStep, RunRow, StepName};
use crate::ledger::refusal::FlowFault;
use crate::ledger::{CLOCK_TOLERANCE, StoredMessage};

/// A step or an undo counts as stuck when it has failed for this long, and so does a call without an answer.
pub(crate) const STUCK_AFTER: Duration = Duration::from_secs(60);

/// The most bytes that a run keeps of the error of a step.
const STEP_ERROR_BYTES_MAX: usize = 512;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Course {
    pub(crate) key: RunKey,
    /// Whether it counts for `at_once`. A run that is cancelled in the queue is opened without a turn.
    pub(crate) has_turn: bool,
    /// Whether its version of the flow has a `then`.
    pub(crate) has_then: bool,
    /// How long it is kept after its end, in milliseconds.
    pub(crate) keep: u64,
    /// When it is cancelled, until that time has come or the run is undoing. While the run is queued, this counts from 0.
    pub(crate) deadline: Option<u64>,
    pub(crate) cancel: Option<Cancel>,
    /// The place of the first step without an undo that may have taken effect.
    pub(crate) bound_by: Option<u16>,
    /// The undo of the open step.
    pub(crate) undo: Undo,
    /// The failures of the open step, or of the present undo.
    pub(crate) tries: Tries,
    pub(crate) undoing: Option<Undoing>,
    /// The items of the open step or undo, if it has any.
    pub(crate) fan: Option<Fan>,
    /// The step of another run that waits for the outcome.
    pub(crate) parent: Option<Caller>,
    /// It has its turn, and waits for the rate of its flow.
    pub(crate) pause: Option<Pause>,
    /// How often `again` has emptied its transcript.
    pub(crate) round: u64,
    /// Whether one of these earlier rounds was bound.
    pub(crate) was_bound: bool,
    /// Whether the open step follows an `added`.
    pub(crate) is_added: bool,
    /// From level 4 on, this and the next fields end the row if they are set.
    #[serde(skip)]
    pub(crate) starter: Option<Starter>,
    #[serde(skip)]
    pub(crate) is_interrupted: bool,
    #[serde(skip)]
    pub(crate) origin: Option<Origin>,
}

/// How a step is taken back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Undo {
    #[default]
    None,
    /// The step is harmless.
    Needless,
    /// An entry of the transcript has the message.
    Message,
    /// A replay finds the closure of `undo_with`.
    Function,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tries {
    pub(crate) failures: u32,
    /// The times of the first and of the last failure.
    first: u64,
    last: u64,
    /// The error of the last failure.
    pub(crate) error: String,
    /// The number of failures since the step counts as stuck.
    stuck: u32,
}

/// The state of a run whose outcome is fixed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Undoing {
    pub(crate) ending: Ending,
    /// The steps from this place on need no undo any more.
    pub(crate) below: u16,
    /// Whether an operator has ordered to pass the present undo, or `then` if no undo is left.
    pub(crate) skips: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ending {
    Succeeded,
    Failed,
    Cancelled,
    /// It is cancelled too, and an operator has skipped all its undos.
    Abandoned,
}

/// How a step has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StepEnd {
    Succeeded,
    /// The handler of a call has returned an `Err`.
    Refused,
    /// An attempt has given up or was cut off, or an operator has skipped the answer to a call. It may have taken effect.
    InDoubt,
    /// A wait was cut off, or a call was not made. It has had no effect.
    Cut,
    /// A fan-out was cut off after some of its items had succeeded.
    Partly,
}

impl Ending {
    /// Returns whether a run with this ending takes back a call or an attempt that has ended so.
    pub(super) fn undoes(self, end: StepEnd) -> bool {
        match end {
            StepEnd::InDoubt | StepEnd::Partly => true,
            StepEnd::Succeeded => self != Self::Succeeded,
            StepEnd::Refused | StepEnd::Cut => false,
        }
    }
}

impl Tries {
    pub(super) fn fail(&mut self, error: &str, now: u64) {
        // A first failure that lies ahead comes from a clock that was ahead.
        if self.failures == 0 || self.first > now {
            self.first = now;
        }
        self.failures = self.failures.saturating_add(1);
        self.last = now;
        self.error = shortened(error).to_owned();
        if u128::from(now - self.first) >= STUCK_AFTER.as_millis() {
            self.stuck = self.stuck.saturating_add(1);
        }
    }
}

/// Returns the part of an error that a run keeps.
pub(in crate::ledger) fn shortened(error: &str) -> &str {
    &error[..error.floor_char_boundary(STEP_ERROR_BYTES_MAX)]
}

impl RunRow {
    /// Returns the course, if this is the run of a `#[flow]`.
    pub(crate) fn course(&self) -> Option<&Course> {
        if let Form::Run(course) = &self.form { Some(course) } else { None }
    }

    pub(in crate::ledger) fn course_mut(&mut self) -> Option<&mut Course> {
        if let Form::Run(course) = &mut self.form { Some(course) } else { None }
    }

    pub(crate) fn undoing(&self) -> Option<&Undoing> {
        self.course()?.undoing.as_ref()
    }

    /// Returns the place that the answer to the open step or undo names. Those of the undos follow those of the steps.
    pub(crate) fn place(&self) -> u16 {
        self.steps.wrapping_add(self.undoing().map_or(0, |undoing| undoing.below))
    }

    /// Sets the undo of the step that has just been opened. An attempt or a fan-out without one binds its run from now on.
    pub(in crate::ledger) fn set_undo(&mut self, undo: Undo) {
        let place = self.steps;
        let binds_at_once = matches!(self.waits_for(), Some(Kind::Attempt | Kind::Calls | Kind::Children));
        let Some(course) = self.course_mut() else { return };
        course.undo = undo;
        if binds_at_once && undo == Undo::None {
            course.bound_by.get_or_insert(place);
        } else if course.bound_by == Some(place) {
            course.bound_by = None;
        }
    }

    /// Adds the entry of a step that has ended, and in a `#[flow]` its note.
    pub(in crate::ledger) fn end_step(&mut self, entry: &Entry<'_>, end: StepEnd, now: u64) {
        let is_wait = matches!(entry.step.kind, Kind::Until | Kind::Sleep);
        let undo = self.course().filter(|_| !is_wait).map_or(Undo::Needless, |course| course.undo);
        self.end_step_with(entry, end, undo, now);
    }

    /// Ends a step that has this undo, whatever was declared for the open step.
    pub(in crate::ledger) fn end_step_with(&mut self, entry: &Entry<'_>, end: StepEnd, undo: Undo, now: u64) {
        let place = self.steps;
        let since = self.open.as_ref().map_or(now, |open| open.since);
        self.add(entry);
        let Some(course) = self.course_mut() else { return };
        course.undo = Undo::None;
        if undo == Undo::None && end == StepEnd::Succeeded {
            course.bound_by.get_or_insert(place);
        }
        let Tries { failures, error, .. } = std::mem::take(&mut course.tries);
        let is_added = std::mem::take(&mut course.is_added);
        self.add_note(Kind::Note, &Note { place, since, until: now, failures, error, end, undo, is_added });
    }

    /// Ends the open step without a value.
    pub(in crate::ledger) fn cut_step(&mut self, now: u64) {
        let (Some(open), Some(course)) = (self.open.clone(), self.course()) else { return };
        let mut end = StepEnd::Cut;
        let mut value = Vec::new();
        if open.kind == Kind::Attempt {
            end = StepEnd::InDoubt;
            let Tries { failures, error, .. } = course.tries.clone();
            // This type has only numbers and texts.
            value =
                encode_transient(&GaveUp { step: open.name.clone(), attempts: failures, error }).unwrap_or_default();
        }
        self.end_step(&Entry { step: open.name(), is_err: true, schema: &[], value: &value }, end, now);
    }

    /// Ends the open call, which can never be made, and cancels the run with this cause.
    pub(in crate::ledger) fn refuse_call(&mut self, cause: &str, now: u64) {
        self.refuse(cause, now);
        self.cut_step(now);
    }

    /// Cancels the run, because its open step cannot be completed. A call that a cancel has withdrawn has no cause.
    pub(super) fn refuse(&mut self, cause: &str, now: u64) {
        let Some(course) = self.course_mut() else { return };
        if !cause.is_empty() {
            course.tries.fail(cause, now);
        }
        let cause = CancelCause::Refused(shortened(cause).to_owned());
        course.cancel.get_or_insert(Cancel { cause, is_forced: false });
    }

    /// Ends the open call or undo without its answer. Nobody knows whether it was made, so a call is not undone.
    pub(super) fn abandon_call(&mut self, now: u64) {
        if self.fan().is_some() {
            self.abandon_items(now);
        } else if self.undoing().is_some() {
            self.end_undo(StepEnd::Cut, now);
        } else if let Some(open) = self.open.clone() {
            self.set_undo(Undo::None);
            self.end_step(&Entry { step: open.name(), is_err: true, schema: &[], value: &[] }, StepEnd::InDoubt, now);
        }
    }

    /// Ends the present undo, and goes on to the steps before it.
    pub(super) fn end_undo(&mut self, end: StepEnd, now: u64) {
        let since = self.open.take().map_or(now, |open| open.since);
        let Some(Course { undoing: Some(undoing), tries, .. }) = self.course_mut() else { return };
        undoing.below = undoing.below.saturating_sub(1);
        undoing.skips = false;
        let place = undoing.below;
        let Tries { failures, error, .. } = std::mem::take(tries);
        let note = Note { place, since, until: now, failures, error, end, undo: Undo::Needless, is_added: false };
        self.add_note(Kind::Undone, &note);
    }

    fn add_note(&mut self, kind: Kind, note: &Note) {
        // This type has only numbers and texts.
        let value = encode_transient(note).unwrap_or_default();
        self.add(&Entry { step: StepName::new(kind, ""), is_err: false, schema: &[], value: &value });
    }

    /// Fixes the outcome of the run.
    pub(in crate::ledger) fn begin_undoing(&mut self, ending: Ending) {
        debug_assert!(self.open.is_none() && self.undoing().is_none(), "the outcome of a run changes");
        let below = self.steps;
        if let Some(course) = self.course_mut() {
            course.deadline = None;
            course.undoing = Some(Undoing { ending, below, skips: false });
        }
    }

    /// Empties the transcript, and begins it again with this message. The run keeps its key, its turn, its deadline and its parent.
    pub(super) fn begin_round(&mut self, message: &StoredMessage, has_then: bool) {
        // The keys of the steps differ from those of all earlier rounds.
        let id = self.id.of_named_step(self.steps, b"again");
        let next = Self::begin(id, &self.reminder, message, None, Level::RUNS);
        *self = Self { began: self.began, stop: self.stop, form: std::mem::take(&mut self.form), ..next };
        if let Some(course) = self.course_mut() {
            course.round += 1;
            course.is_interrupted = false;
            course.has_then = has_then;
            course.was_bound |= course.bound_by.take().is_some();
        }
    }

    /// Returns the reason of a run whose open call or undo has had no answer for a minute.
    pub(super) fn lacks_answer(&self) -> FlowFault {
        let step = self.open.as_ref().map(|open| open.name().to_string()).unwrap_or_default();
        if self.undoing().is_some() { FlowFault::AwaitsUndo { step } } else { FlowFault::AwaitsTarget { step } }
    }

    /// Takes the answer to the open step or undo of a `#[flow]`.
    pub(in crate::ledger) fn take_result(&mut self, answer: &StoredMessage, now: u64) -> Result<(), DecodeError> {
        let (head, value) = answer.answer()?;
        if let Some(item) = head.step.item() {
            return self.take_item(item, answer, now);
        }
        let Some(open) = self.open.clone() else { return Ok(()) };
        let is_undo = self.undoing().is_some();
        let entry = |is_err| Entry { step: open.name(), is_err, schema: answer.schema.as_bytes(), value };
        match answer.failure()? {
            // Only a skip withdraws an undo.
            None if answer.is_unmade() && is_undo => self.end_undo(StepEnd::Cut, now),
            None if answer.is_unmade() => self.refuse_call(&String::from_utf8_lossy(value), now),
            None if is_undo => self.end_undo(StepEnd::Succeeded, now),
            None => self.end_step(&entry(false), StepEnd::Succeeded, now),
            Some(Failure { error, retry_in }) => {
                let Some(course) = self.course_mut() else { return Ok(()) };
                course.tries.fail(&error, now);
                let undo_in = Retry::forever().delay_after(course.tries.failures).unwrap_or_default();
                match (open.kind, retry_in) {
                    (Kind::Call, _) if is_undo => {
                        self.open = Some(OpenStep { kind: Kind::Undo, deadline: now + undo_in, ..open });
                    }
                    (Kind::Call, _) => self.end_step(&entry(true), StepEnd::Refused, now),
                    (_, Some(delay)) => self.open = Some(OpenStep { deadline: now.saturating_add(delay), ..open }),
                    (_, None) => self.cut_step(now),
                }
            }
        }
        Ok(())
    }

    /// Returns when the run of a `#[flow]` fires next, if nothing wakes it.
    pub(in crate::ledger) fn due(&self, now: u64) -> u64 {
        let is_skipping = self.undoing().is_some_and(|undoing| undoing.skips) && !self.withdraws();
        if is_skipping || self.has_work() || matches!(self.order(At::of(self)), Order::Undo | Order::Cut | Order::Stay)
        {
            return now;
        }
        self.wake_time().unwrap_or(now)
    }

    /// Returns whether the run waits to repeat a step or an undo, after a failure whose time has come by a right clock.
    pub(in crate::ledger) fn awaits_retry(&self, now: u64) -> bool {
        let latest = now + 2 * CLOCK_TOLERANCE.as_millis() as u64;
        self.course().is_some_and(|course| course.tries.failures > 0 && course.tries.last <= latest)
    }

    pub(crate) fn has_just_got_stuck(&self) -> bool {
        self.course().is_some_and(|course| course.tries.stuck == 1)
    }

    /// Returns the number of failures and their cause, if the open step or undo has failed for a minute. The table lists it as stuck.
    pub(crate) fn trouble(&self) -> Option<(u16, String)> {
        let Tries { failures, error, .. } = Some(&self.course()?.tries).filter(|tries| tries.stuck > 0)?;
        let name = self.open.as_ref()?.name.as_str();
        let what = if self.undoing().is_some() { "undo" } else { "step" };
        let why = format!("the {what} `{}` keeps failing: {}", line(&name), line(error));
        Some((u16::try_from(*failures).unwrap_or(u16::MAX), why))
    }
}
