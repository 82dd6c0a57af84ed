//! The history of a run. An operator reads it from an open run, and it remains of an ended one.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::course::Ending;
use super::fan::Bits;
use super::past::{PastStep, past_steps};
use super::{Cancel, CancelCause, Item, ItemEnd, Note, RunKey, StepEnd, Undo};
use crate::base::{EntityId, label, line};
use crate::codec::{DecodeError, Format};
use crate::ledger::Address;
use crate::ledger::flows::{Entry, Form, Kind, OpenStep, RunRow};

/// How many of its last steps a history has. It also has the earlier ones that are left, or whose undo is under way.
const KEPT_STEPS_MAX: usize = 256;

/// The most bytes of the names, targets and errors in a history.
const HISTORY_BYTES_MAX: usize = 512 << 10;

/// How many open items of a fan-out a history names.
const NAMED_OPEN_ITEMS: usize = 20;

/// How a run has ended: with the value that its flow has returned, or [`Cancelled`].
pub type Outcome<R> = Result<R, Cancelled>;

/// The outcome of a run that was cancelled in time. Its undos have been made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Cancelled {
    /// Why it was cancelled.
    pub cause: CancelCause,
    /// The name of the last step that it has begun. That of a call is the wire name of its message.
    pub step: Option<String>,
    /// The steps that may have taken effect, and are not undone. There are some only after a forced cancel or a skip, also in a child.
    /// Each item of a fan-out counts as a step. If a step without an undo has bound an earlier round, the first one has the name `again`.
    pub left: Vec<LeftStep>,
    /// The number of further such steps, if `left` would have exceeded 512 KiB.
    pub more_left: u32,
    /// How far each fan-out among its last 256 steps has come, before the undos.
    pub fan_outs: Vec<FanOutCount>,
}

/// The numbers of the items of a fan-out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FanOutCount {
    /// The name of the step.
    pub name: String,
    /// All its items, also those that have not begun.
    pub items: u32,
    /// The items that have succeeded.
    pub succeeded: u32,
    /// The items that have begun, and were refused, withdrawn or cancelled.
    pub failed: u32,
}

/// A step that may have taken effect, and is not undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeftStep {
    /// Its name. That of a call is the wire name of its message.
    pub name: String,
    /// The entity type and the id of a call's target.
    pub target: Option<(String, EntityId)>,
    /// Whether it has got no answer, or is a child that has left effects itself. Any other step has taken effect.
    pub is_in_doubt: bool,
}

impl fmt::Display for Cancelled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the run was cancelled")?;
        if let Some(step) = &self.step {
            write!(f, " at the step `{}`", label(step))?;
        }
        write!(f, ": {}", self.cause)?;
        for (position, steps) in self.left.chunk_by(|one, other| one.name == other.name).enumerate() {
            write!(f, "{} `{}`", if position == 0 { "; not undone:" } else { "," }, label(&steps[0].name))?;
            if steps.len() > 1 {
                write!(f, " ({} times)", steps.len())?;
            }
        }
        if self.more_left > 0 {
            write!(f, ", and {} more", self.more_left)?;
        }
        Ok(())
    }
}

impl std::error::Error for Cancelled {}

/// How far a run has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum RunState {
    /// It waits for its turn, or for the `rate` of its flow.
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
    /// Whether its open step or undo waits for children.
    pub(crate) has_children: bool,
    /// The entity type, the id and the run that wait for its outcome.
    pub(crate) parent: Option<(String, EntityId, RunKey)>,
    pub(crate) round: u64,
    /// Whether an earlier round has left effects against its outcome. They count as one.
    pub(crate) has_left_round: bool,
    /// The number of [effects](StepRecord::left) that all its steps have left.
    pub(crate) left: u32,
    /// The steps of its present round, as far as there is room.
    pub(crate) steps: Vec<StepRecord>,
    /// The schema and the bytes of the value that the flow has returned.
    pub(crate) result: Option<(String, Bytes)>,
}

/// A step of a run. One of a `#[message(flow)]` has times only while it is open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepRecord {
    pub(crate) place: u16,
    /// The `deadline` of an ended step is the time of its end.
    pub(crate) step: OpenStep,
    /// `None` while it is open.
    pub(crate) end: Option<StepEnd>,
    pub(crate) failures: u32,
    /// The error of the last failure.
    pub(crate) error: String,
    /// `None` if nothing would have to be taken back.
    pub(crate) undo: Option<UndoRecord>,
    pub(crate) items: Option<Items>,
}

/// The items of a fan-out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Items {
    pub(crate) total: u16,
    pub(crate) succeeded: u16,
    /// The number of those that have an answer, and have not succeeded.
    pub(crate) refused: u16,
    /// The number of those that wait for their answer, or for that of their undo.
    pub(crate) open: u16,
    pub(crate) left: u16,
    /// The targets of those that are left or open, as far as there is room.
    pub(crate) named: Vec<((String, EntityId), ItemState)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ItemState {
    Open,
    /// It has taken effect, and is not undone.
    Left,
    InDoubt,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UndoRecord {
    pub(crate) state: UndoState,
    /// Whether only a replay of the function can make it.
    pub(crate) needs_function: bool,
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

impl Items {
    fn of(items: &[Item<'_>]) -> Self {
        let count = |has: fn(ItemEnd) -> bool| items.iter().filter(|item| item.end.is_some_and(has)).count() as u16;
        let succeeded = count(ItemEnd::is_success);
        Self { total: items.len() as u16, succeeded, refused: count(|end| !end.is_success()), ..Self::default() }
    }

    /// Returns the items of an ended step that has this note, and whose undo has this state.
    fn of_ended(past: &PastStep<'_>, note: &Note, undo: Option<UndoState>) -> Self {
        let all = Item::all(past.part);
        let mut items = Self::of(&all);
        if note.undo == Undo::Needless {
            return items;
        }
        // The undo has items of its own, unless an operator has skipped it before it began.
        let of_undo = past.undone.as_ref().map_or(&[][..], |(_, part)| part);
        let skipped = Entry::all(of_undo).find(|entry| entry.step.kind == Kind::Left).map(|it| Bits(it.value.to_vec()));
        let is_not_undone = undo == Some(UndoState::Lacking) || undo == Some(UndoState::Skipped) && skipped.is_none();
        for item in &all {
            match item.end {
                Some(ItemEnd::InDoubt) => items.name(item, ItemState::InDoubt),
                Some(end) if end.is_success() && is_not_undone => items.name(item, ItemState::Left),
                _ => {}
            }
        }
        for (number, item) in (0..).zip(Item::all(of_undo)) {
            if skipped.as_ref().is_some_and(|skipped| skipped.has(number)) {
                items.name(&item, ItemState::Left);
            }
        }
        items
    }

    /// Adds the open items of a run, which are in this part of its transcript.
    fn add_open(&mut self, run: &RunRow, part: &[u8]) {
        let Some(fan) = run.fan() else { return };
        self.open = fan.open.len() as u16;
        let all = Item::all(part);
        for item in fan.open.iter().take(NAMED_OPEN_ITEMS).filter_map(|item| all.get(usize::from(*item))) {
            self.name(item, ItemState::Open);
        }
    }

    fn name(&mut self, item: &Item<'_>, state: ItemState) {
        let Address { entity_type, entity } = item.address();
        self.left += u16::from(state != ItemState::Open);
        self.named.push(((entity_type, entity), state));
    }
}

impl StepRecord {
    fn of(place: u16, past: &PastStep<'_>, run: &RunRow) -> Self {
        let PastStep { entry, undo, note, .. } = past;
        let Some(note) = note else {
            let end = if entry.is_err { StepEnd::Refused } else { StepEnd::Succeeded };
            let undo = (undo.is_some() && !entry.is_err).then(|| UndoRecord::new(UndoState::Held, Undo::Message));
            let step = entry.step.opened(0, 0);
            return Self { place, step, end: Some(end), failures: 0, error: String::new(), undo, items: None };
        };
        let undo = UndoRecord::of(note, past.undone.as_ref().map(|(undone, _)| undone), run);
        let items = entry.step.kind.has_items().then(|| Items::of_ended(past, note, undo.as_ref().map(|it| it.state)));
        let step = entry.step.opened(note.since, note.until);
        Self { place, step, end: Some(note.end), failures: note.failures, error: note.error.clone(), undo, items }
    }

    /// Returns the open step of a run, whose entries are this part of its transcript.
    fn of_open(step: OpenStep, run: &RunRow, part: &[u8]) -> Self {
        let tries = run.course().map(|course| course.tries.clone()).unwrap_or_default();
        let (failures, error) =
            run.fan().map_or((tries.failures, tries.error), |fan| (fan.refusals, fan.error.clone()));
        let items = run.fan().map(|_| Items::of(&Item::all(part)));
        Self { place: run.steps, step, end: None, failures, error, undo: None, items }
    }

    pub(crate) fn awaits_undo(&self) -> bool {
        self.undo.as_ref().is_some_and(|undo| matches!(undo.state, UndoState::Pending | UndoState::UnderWay))
    }

    /// Returns whether the run waits for this step, or for its undo.
    pub(crate) fn is_present(&self) -> bool {
        self.end.is_none() || self.undo.as_ref().is_some_and(|undo| undo.state == UndoState::UnderWay)
    }

    /// Returns how many effects the step may have had against the outcome of its run, which are not undone.
    pub(crate) fn left(&self) -> u16 {
        match (&self.items, &self.undo) {
            (Some(items), _) => items.left,
            (None, Some(undo)) => matches!(undo.state, UndoState::Skipped | UndoState::Lacking).into(),
            (None, None) => 0,
        }
    }

    /// Takes the room for this step, and for as many of its named items as fit. Returns whether the step fits.
    fn fit_into(&mut self, room: &mut usize) -> bool {
        let mut take = |bytes: usize| room.checked_sub(bytes).map(|left| *room = left).is_some();
        let of_target = |(entity_type, id): &(String, EntityId)| 8 + entity_type.len() + id.as_str().len();
        let errors = self.error.len() + self.undo.as_ref().map_or(0, |undo| undo.error.len());
        let fits = take(48 + self.step.name.len() + of_target(&self.step.target) + errors);
        if let Some(items) = &mut self.items {
            // A `LeftStep` repeats the name of the step.
            items.named.retain(|(target, _)| fits && take(self.step.name.len() + of_target(target)));
        }
        fits
    }

    fn fan_out(&self) -> Option<FanOutCount> {
        let Items { total, succeeded, refused, .. } = *self.items.as_ref()?;
        let name = self.step.name.clone();
        Some(FanOutCount { name, items: total.into(), succeeded: succeeded.into(), failed: refused.into() })
    }

    fn left_steps(&self) -> Vec<LeftStep> {
        let left = |target, is_in_doubt| LeftStep { name: self.step.name.clone(), target, is_in_doubt };
        match &self.items {
            Some(items) => {
                let named = items.named.iter().filter(|(_, state)| *state != ItemState::Open);
                named.map(|(target, state)| left(Some(target.clone()), *state == ItemState::InDoubt)).collect()
            }
            None if self.left() == 0 => Vec::new(),
            None => {
                let target = self.step.kind.has_target().then(|| self.step.target.clone());
                vec![left(target, self.end == Some(StepEnd::InDoubt))]
            }
        }
    }
}

impl UndoRecord {
    fn new(state: UndoState, undo: Undo) -> Self {
        Self { state, needs_function: undo == Undo::Function, ended: None, failures: 0, error: String::new() }
    }

    /// Returns the undo of the step that has this note, unless nothing would have to be taken back.
    fn of(note: &Note, undone: Option<&Note>, run: &RunRow) -> Option<Self> {
        let new = |state| Self::new(state, note.undo);
        Some(match (undone, run.undoing()) {
            (Some(Note { until, failures, error, end, .. }), _) => {
                let state = if *end == StepEnd::Succeeded { UndoState::Done } else { UndoState::Skipped };
                Self { ended: Some(*until), failures: *failures, error: error.clone(), ..new(state) }
            }
            _ if note.undo == Undo::Needless => return None,
            (None, None) if note.is_undone_by(Ending::Cancelled) => new(UndoState::Held),
            (None, None) => return None,
            (None, Some(undoing)) if !undoing.ending.undoes(note.end) => return None,
            (None, Some(_)) if note.undo == Undo::None => new(UndoState::Lacking),
            (None, Some(undoing)) if undoing.below == note.place + 1 => {
                let tries = run.course().map(|course| course.tries.clone()).unwrap_or_default();
                Self { failures: tries.failures, error: tries.error, ..new(UndoState::UnderWay) }
            }
            (None, Some(_)) => new(UndoState::Pending),
        })
    }
}

/// Returns the steps for which a history has room. The last step and those that an operator has to know come first.
fn kept(mut steps: Vec<StepRecord>) -> Vec<StepRecord> {
    let count = steps.len();
    let mut room = HISTORY_BYTES_MAX;
    let mut is_kept = vec![false; count];
    for (position, step) in steps.iter_mut().enumerate().rev() {
        if position + 1 == count || step.is_present() || step.left() > 0 {
            is_kept[position] = step.fit_into(&mut room);
        }
    }
    for (position, step) in steps.iter_mut().enumerate().rev().take(KEPT_STEPS_MAX) {
        is_kept[position] = is_kept[position] || step.fit_into(&mut room);
    }
    steps.into_iter().zip(is_kept).filter_map(|(step, is_kept)| is_kept.then_some(step)).collect()
}

impl RunRow {
    /// Returns the state of a run whose row stands among the reminders.
    pub(crate) fn state(&self) -> RunState {
        match self.undoing() {
            Some(_) => RunState::Undoing,
            None if self.pause().is_some() => RunState::Queued,
            None => RunState::Open,
        }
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
        let (past, open_part) = past_steps(transcript);
        let mut steps: Vec<_> = (0..).zip(&past).map(|(place, step)| StepRecord::of(place, step, run)).collect();
        if let Some(open) = run.open.clone().filter(|open| run.undoing().is_none() && open.kind.is_step()) {
            steps.push(StepRecord::of_open(open, run, open_part));
        }
        if let Some(items) = steps.iter_mut().find(|step| step.is_present()).and_then(|step| step.items.as_mut()) {
            items.add_open(run, open_part);
        }
        let parent = course.and_then(|course| course.parent.as_ref());
        let (flow, version) = run.flow();
        let has_left_round = course.is_some_and(|course| course.was_bound)
            && run.undoing().is_some_and(|undoing| undoing.ending != Ending::Succeeded);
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
            has_children: run.has_children(),
            parent: parent
                .and_then(|parent| Some((parent.entity_type.clone(), parent.entity.clone(), parent.step.key()?))),
            round: course.map_or(0, |course| course.round),
            has_left_round,
            left: steps.iter().map(|step| u32::from(step.left())).sum::<u32>() + u32::from(has_left_round),
            steps: kept(steps),
            result: None,
        }
    }

    /// Returns the schema and the bytes of the value in a transcript, if its flow has returned.
    pub(crate) fn result_in(transcript: &Bytes) -> Option<(String, Bytes)> {
        let result = Entry::all(transcript).find(|entry| entry.step.kind == Kind::Result)?;
        Some((String::from_utf8_lossy(result.schema).into_owned(), transcript.slice_ref(result.value)))
    }

    /// Returns the history of a run that has made its last undo.
    pub(super) fn of_ended(run: &RunRow, transcript: &Bytes, now: u64) -> Self {
        let state = match run.undoing().map(|undoing| undoing.ending) {
            Some(Ending::Succeeded) => RunState::Succeeded,
            Some(Ending::Failed) => RunState::Failed,
            Some(Ending::Cancelled | Ending::Abandoned) | None => RunState::Cancelled,
        };
        let result = Self::result_in(transcript);
        let history = Self { ended: Some(now), skippable: None, result, ..Self::of(run, transcript, state) };
        let is_skipped = |step: &PastStep<'_>| step.undone.as_ref().is_some_and(|(it, _)| it.end != StepEnd::Succeeded);
        let has_doubtful_item = |step: &PastStep<'_>| {
            step.note.as_ref().is_some_and(|note| note.undo != Undo::Needless)
                && Item::all(step.part).iter().any(|item| item.end == Some(ItemEnd::InDoubt))
        };
        if state == RunState::Failed
            && past_steps(transcript).0.iter().any(|it| is_skipped(it) || has_doubtful_item(it))
        {
            // An `Err` tells the program that all undos are made. Only a cancel can name what is left.
            let cancel = Some(Cancel::by(CancelCause::Operator));
            return Self { state: RunState::Cancelled, cancel, result: None, ..history };
        }
        history
    }

    /// Returns the outcome of an ended run, with the bytes of its value if this format reads them.
    pub(crate) fn outcome(&self, format: &'static Format) -> Result<Outcome<&[u8]>, DecodeError> {
        let Some((schema, value)) = &self.result else { return Ok(Err(self.cancelled())) };
        if schema == format.schema() || format.reads_value(schema) && !format.lacks_variant_in(schema, value) {
            return Ok(Ok(value));
        }
        let why = format!("the flow has returned a `{}`, and now returns a `{}`", line(schema), format.schema());
        Err(DecodeError::Malformed { of: "the outcome of a run", bytes: value.len(), why })
    }

    pub(super) fn cancelled(&self) -> Cancelled {
        let round =
            self.has_left_round.then(|| LeftStep { name: "again".to_owned(), target: None, is_in_doubt: false });
        let left: Vec<_> = round.into_iter().chain(self.steps.iter().flat_map(StepRecord::left_steps)).collect();
        Cancelled {
            cause: self.cancel.as_ref().map_or(CancelCause::Program, |cancel| cancel.cause.clone()),
            step: self.steps.last().map(|last| last.step.name.clone()),
            more_left: self.left.saturating_sub(left.len() as u32),
            left,
            fan_outs: self.steps.iter().filter_map(StepRecord::fan_out).collect(),
        }
    }
}
