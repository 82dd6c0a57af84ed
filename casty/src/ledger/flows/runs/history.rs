//! The history of a run. An operator reads it from an open run, and it is all that remains of an ended one.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::course::{Ending, Note};
use super::{Cancel, CancelCause, StepEnd, Undo};
use crate::base::{EntityId, label, line};
use crate::codec::{DecodeError, Format, decode, decode_prefix};
use crate::ledger::flows::{Entry, Form, Kind, OpenStep, RunRow};

/// How a run has ended: with the value that its flow has returned, or [`Cancelled`].
pub type Outcome<R> = Result<R, Cancelled>;

/// The outcome of a run that was cancelled in time. Its undos have been made.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cancelled {
    /// Why it was cancelled.
    pub cause: CancelCause,
    /// The name of the last step that it has begun. That of a call is the wire name of its message.
    pub step: Option<String>,
    /// The steps that may have taken effect, and are not undone. There are some only after a forced cancel or a skip.
    pub left: Vec<LeftStep>,
}

/// A step that may have taken effect, and is not undone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeftStep {
    /// Its name. That of a call is the wire name of its message.
    pub name: String,
    /// The entity type and the id of a call's target.
    pub target: Option<(String, EntityId)>,
    /// Whether it has got no answer. Any other step has taken effect.
    pub is_in_doubt: bool,
}

impl fmt::Display for Cancelled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the run was cancelled")?;
        if let Some(step) = &self.step {
            write!(f, " at the step `{}`", label(step))?;
        }
        write!(f, ": {}", self.cause)?;
        for (position, step) in self.left.iter().enumerate() {
            write!(f, "{} `{}`", if position == 0 { "; not undone:" } else { "," }, label(&step.name))?;
        }
        Ok(())
    }
}

impl std::error::Error for Cancelled {}

/// How far a run has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum RunState {
    /// It waits for its turn.
    Queued,
    /// It makes its steps.
    Open,
    /// Its outcome is fixed, and it makes its undos.
    Undoing,
    /// Its flow has returned no `Err`.
    Succeeded,
    /// Its flow has returned an `Err`, and all its undos are made.
    Failed,
    /// It was [cancelled](Cancelled).
    Cancelled,
}

impl RunState {
    /// Returns whether the run has its outcome, and has made its undos.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::Cancelled)
    }
}

impl fmt::Display for RunState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Queued => "queued",
            Self::Open => "open",
            Self::Undoing => "undoing",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        })
    }
}

/// The content of an ended run's row. It has no arguments and no values of steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    pub(crate) ended: Option<u64>,
    pub(crate) began: u64,
    /// The wire name of the flow.
    pub(crate) flow: String,
    pub(crate) version: u32,
    pub(crate) state: RunState,
    pub(crate) cancel: Option<Cancel>,
    /// The place of the step that keeps a cancel waiting.
    pub(crate) bound_by: Option<u16>,
    pub(crate) deadline: Option<u64>,
    pub(crate) skippable: Option<u16>,
    pub(crate) steps: Vec<StepRecord>,
    /// The schema and the bytes of the value that the flow has returned.
    pub(crate) result: Option<(String, Bytes)>,
}

/// A step of a run. One of a `#[message(flow)]` has times only while it is open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepRecord {
    /// The `deadline` of an ended step is the time of its end.
    pub(crate) step: OpenStep,
    /// `None` while it is open.
    pub(crate) end: Option<StepEnd>,
    pub(crate) failures: u32,
    /// The error of the last failure.
    pub(crate) error: String,
    /// `None` if nothing would have to be taken back.
    pub(crate) undo: Option<UndoRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UndoRecord {
    pub(crate) state: UndoState,
    /// When it was done or skipped.
    pub(crate) ended: Option<u64>,
    pub(crate) failures: u32,
    pub(crate) error: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UndoState {
    /// It is made if the run fails or is cancelled.
    Held,
    /// The outcome is fixed, and it waits for the undos of later steps.
    Pending,
    UnderWay,
    Done,
    Skipped,
    /// The outcome asks for it, and the step has none.
    Lacking,
}

/// A step in a transcript.
pub(super) struct PastStep<'a> {
    pub(super) entry: Entry<'a>,
    /// The encoded message that takes it back.
    pub(super) undo: Option<&'a [u8]>,
    /// Only the steps of a `#[flow]` have notes.
    pub(super) note: Option<Note>,
    undone: Option<Note>,
}

/// Returns the steps of a transcript that have ended.
pub(super) fn past_steps(transcript: &[u8]) -> Vec<PastStep<'_>> {
    let mut steps: Vec<PastStep<'_>> = Vec::new();
    let mut undo = None;
    for entry in Entry::all(transcript) {
        match entry.step.kind {
            Kind::Undo => undo = Some(entry.value),
            Kind::Note | Kind::Undone => {
                let Ok(note) = decode::<Note>(entry.value) else { continue };
                let Some(step) = steps.get_mut(usize::from(note.place)) else { continue };
                let place = if entry.step.kind == Kind::Note { &mut step.note } else { &mut step.undone };
                *place = Some(note);
            }
            kind if kind.is_step() => steps.push(PastStep { entry, undo: undo.take(), note: None, undone: None }),
            _ => {}
        }
    }
    steps
}

impl StepRecord {
    fn of(past: PastStep<'_>, run: &RunRow) -> Self {
        let PastStep { entry, undo, note, undone } = past;
        let Some(Note { place, since, until, failures, error, end, undo }) = note else {
            let end = if entry.is_err { StepEnd::Refused } else { StepEnd::Succeeded };
            let undo = (undo.is_some() && !entry.is_err).then(|| UndoRecord::new(UndoState::Held));
            return Self { step: entry.step.opened(0, 0), end: Some(end), failures: 0, error: String::new(), undo };
        };
        let undo = match (undone, run.undoing()) {
            (Some(Note { until, failures, error, end, .. }), _) => {
                let state = if end == StepEnd::Succeeded { UndoState::Done } else { UndoState::Skipped };
                Some(UndoRecord { state, ended: Some(until), failures, error })
            }
            _ if undo == Undo::Needless => None,
            (None, None) if undo == Undo::None || !Ending::Cancelled.undoes(end) => None,
            (None, None) => Some(UndoRecord::new(UndoState::Held)),
            (None, Some(undoing)) if !undoing.ending.undoes(end) => None,
            (None, Some(_)) if undo == Undo::None => Some(UndoRecord::new(UndoState::Lacking)),
            (None, Some(undoing)) if undoing.below == place + 1 => {
                let tries = run.course().map(|course| course.tries.clone()).unwrap_or_default();
                Some(UndoRecord {
                    failures: tries.failures,
                    error: tries.error,
                    ..UndoRecord::new(UndoState::UnderWay)
                })
            }
            (None, Some(_)) => Some(UndoRecord::new(UndoState::Pending)),
        };
        Self { step: entry.step.opened(since, until), end: Some(end), failures, error, undo }
    }

    pub(crate) fn awaits_undo(&self) -> bool {
        self.undo.as_ref().is_some_and(|undo| matches!(undo.state, UndoState::Pending | UndoState::UnderWay))
    }

    /// Returns whether the step may have taken effect against the outcome of its run, and is not undone.
    pub(crate) fn is_left(&self) -> bool {
        self.undo.as_ref().is_some_and(|undo| matches!(undo.state, UndoState::Skipped | UndoState::Lacking))
    }
}

impl UndoRecord {
    fn new(state: UndoState) -> Self {
        Self { state, ended: None, failures: 0, error: String::new() }
    }
}

impl RunRow {
    /// Returns the state of a run that is not queued and has not ended.
    pub(crate) fn state(&self) -> RunState {
        if self.undoing().is_some() { RunState::Undoing } else { RunState::Open }
    }

    /// Returns the cancel of a run of either form.
    pub(crate) fn cancel(&self) -> Option<Cancel> {
        if let Some(course) = self.course() {
            return course.cancel.clone();
        }
        // The row does not say who has stopped such a run.
        let cause = if self.is_deleted() { CancelCause::Deleted } else { CancelCause::Program };
        self.stop.map(|_| Cancel { cause, is_forced: self.form == Form::Forced })
    }
}

impl History {
    /// Returns what a run of either form has done so far.
    pub(crate) fn of(run: &RunRow, transcript: &[u8], state: RunState) -> Self {
        let course = run.course();
        let mut steps: Vec<_> = past_steps(transcript).into_iter().map(|step| StepRecord::of(step, run)).collect();
        if let Some(open) = run.open.clone().filter(|open| run.undoing().is_none() && open.kind.is_step()) {
            let tries = course.map(|course| course.tries.clone()).unwrap_or_default();
            steps.push(StepRecord { step: open, end: None, failures: tries.failures, error: tries.error, undo: None });
        }
        let (flow, version) = run.flow();
        // The deadline of a queued run is no time yet.
        let deadline = if state == RunState::Queued { None } else { course.and_then(|course| course.deadline) };
        Self {
            ended: None,
            began: run.began,
            flow: flow.to_owned(),
            version,
            state,
            cancel: run.cancel(),
            bound_by: course.and_then(|course| course.bound_by),
            deadline,
            skippable: run.skippable(),
            steps,
            result: None,
        }
    }

    /// Returns the history of a run that has made its last undo.
    pub(super) fn of_ended(run: &RunRow, transcript: &Bytes, now: u64) -> Self {
        let state = match run.undoing().map(|undoing| undoing.ending) {
            Some(Ending::Succeeded) => RunState::Succeeded,
            Some(Ending::Failed) => RunState::Failed,
            Some(Ending::Cancelled | Ending::Abandoned) | None => RunState::Cancelled,
        };
        let result = Entry::all(transcript).find(|entry| entry.step.kind == Kind::Result);
        let result = result.map(|it| (String::from_utf8_lossy(it.schema).into_owned(), transcript.slice_ref(it.value)));
        let history = Self { ended: Some(now), skippable: None, result, ..Self::of(run, transcript, state) };
        let is_skipped = |step: &StepRecord| step.undo.as_ref().is_some_and(|undo| undo.state == UndoState::Skipped);
        if state == RunState::Failed && history.steps.iter().any(is_skipped) {
            // An `Err` tells the program that all undos are made. Only a cancel can name what is left.
            let cancel = Some(Cancel::by(CancelCause::Operator));
            return Self { state: RunState::Cancelled, cancel, result: None, ..history };
        }
        history
    }

    /// Reads only the time of the end from the content of a row.
    pub(crate) fn ended_in(content: &[u8]) -> Option<u64> {
        decode_prefix::<Option<u64>>(content.get(1..)?).ok()?.0
    }

    /// Returns the outcome of an ended run, with the bytes of its value if this format reads them.
    pub(crate) fn outcome(&self, format: &'static Format) -> Result<Outcome<&[u8]>, DecodeError> {
        let Some((schema, value)) = &self.result else { return Ok(Err(self.cancelled())) };
        if schema == format.schema() || format.reads(schema) {
            return Ok(Ok(value));
        }
        let why = format!("the flow has returned a `{}`, and now returns a `{}`", line(schema), format.schema());
        Err(DecodeError::Malformed { of: "the outcome of a run", bytes: value.len(), why })
    }

    fn cancelled(&self) -> Cancelled {
        let left = self.steps.iter().filter(|step| step.is_left()).map(|StepRecord { step, end, .. }| LeftStep {
            name: step.name.clone(),
            target: (step.kind == Kind::Call).then(|| step.target.clone()),
            is_in_doubt: *end == Some(StepEnd::InDoubt),
        });
        Cancelled {
            cause: self.cancel.as_ref().map_or(CancelCause::Program, |cancel| cancel.cause.clone()),
            step: self.steps.last().map(|last| last.step.name.clone()),
            left: left.collect(),
        }
    }
}
