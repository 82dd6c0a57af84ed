//! The reports of single runs. They have the names, times and errors of steps, but not their values.

use serde::Serialize;

use super::Inspectors;
use super::values::RunValues;
use crate::base::{EntityId, Level, label};
use crate::codec::tag;
use crate::entity::controls::Controls;
use crate::entity::table::RunView;
use crate::ledger::{
    Cancel, CancelCause, History, ItemState, Items, Kind, Origin, RunState, StartedBy, StepEnd, StepRecord, Story,
    UndoState, millis,
};
use crate::node::ops::report::{MonitorError, unread};

/// Names a run in its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunName {
    /// The type of its entity.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The id of its entity.
    pub id: EntityId,
    /// Its [id](crate::durable::RunId), or the name of the reminder of a `#[message(flow)]`.
    pub run: String,
}

impl RunName {
    /// Creates the name of a run.
    pub fn new(entity_type: impl Into<String>, id: impl Into<EntityId>, run: impl ToString) -> Self {
        Self { entity_type: entity_type.into(), id: id.into(), run: run.to_string() }
    }
}

impl std::fmt::Display for RunName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the run `{}` of {}/{}", label(&self.run), label(&self.entity_type), label(&self.id))
    }
}

/// A run with its steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunDetails {
    /// Its name.
    #[serde(flatten)]
    pub name: RunName,
    /// The wire name of the flow's message.
    pub flow: String,
    /// The version of that message.
    pub version: u32,
    /// How far it has come.
    pub state: RunState,
    /// When it has begun.
    pub began_ms: u64,
    /// When it has ended.
    pub ended_ms: Option<u64>,
    /// When the `deadline` of its flow cancels it.
    pub deadline_ms: Option<u64>,
    /// The cancel that has reached it.
    pub cancel: Option<CancelReport>,
    /// The number of the first step without an undo that may have taken effect.
    pub bound_by: Option<u32>,
    /// Why it is stuck.
    pub stuck: Option<String>,
    /// Names the present undo for [`Monitor::skip_undo`](crate::monitor::Monitor::skip_undo), if that has failed.
    /// Without an undo that is under way, it names `then`. In an open run, it names the call whose withdrawal has got
    /// no answer, or all undos if a bound run needs its deleted entity.
    pub skip: Option<u16>,
    /// The run that waits for its outcome.
    pub parent: Option<RunName>,
    /// How often `again` has dropped its steps.
    pub round: u64,
    /// The number of steps and items that may have taken effect against its outcome, and are not undone.
    pub left: u32,
    /// Its last 256 steps, the open one last. Earlier ones are listed if they are left, or if their undo is under way.
    pub steps: Vec<StepDetails>,
    /// When it was read.
    pub read_ms: u64,
    /// What started it. Runs of casty 0.1.3 and those of a `#[message(flow)]` don't store that.
    pub started_by: Option<RunStart>,
    /// The name of its [caller](crate::durable::Run::caller).
    pub caller: Option<String>,
    /// The W3C `traceparent` of its latest trace.
    pub traceparent: Option<String>,
    /// Whether it waits because an operator has paused its flow or its type.
    pub is_paused: bool,
    #[serde(skip)]
    pub(super) values: RunValues,
}

/// What started a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunStart {
    /// `"request"`, `"post"`, `"reminder"`, `"timer"` or `"run"`.
    pub kind: &'static str,
    /// The message whose handler called [`begin`](crate::Ctx::begin), as logs name it.
    pub handler: Option<String>,
    /// The name of the reminder.
    pub reminder: Option<String>,
    /// The other run.
    pub run: Option<RunName>,
}

/// The cancel of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CancelReport {
    /// `"program"`, `"operator"`, `"deadline"`, `"deleted"`, `"refused"` or `"parent"`, as in [`CancelCause`].
    pub cause: &'static str,
    /// Why a call was refused.
    pub reason: Option<String>,
    /// Whether an operator has forced it.
    pub is_forced: bool,
    /// Whether the run goes on, because it is [bound](RunDetails::bound_by).
    pub waits: bool,
}

/// A step of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StepDetails {
    /// Its number. The first one is 1.
    pub number: u32,
    /// The method that makes it, such as `"call"`, `"attempt"` or `"until"`.
    pub kind: &'static str,
    /// Its name. That of a call is the wire name of its message.
    pub name: String,
    /// The type of a call's target.
    pub target_type: Option<String>,
    /// The id of a call's target.
    pub target_id: Option<EntityId>,
    /// `"open"`, `"ended"`, `"refused"` for a call whose handler has returned an `Err`, `"in doubt"` for a step without
    /// an answer, `"cut"` for a step that has had no effect, or `"partly"` for a fan-out that was cut off after some of
    /// its items.
    pub state: &'static str,
    /// When it has begun. The ended steps of a `#[message(flow)]` have no times.
    pub began_ms: Option<u64>,
    /// When it has ended.
    pub ended_ms: Option<u64>,
    /// When an open wait ends at the latest, or an attempt that has failed is made again.
    pub deadline_ms: Option<u64>,
    /// How often it has failed.
    pub failures: u32,
    /// The error of its last failure.
    pub error: Option<String>,
    /// Its undo, unless nothing would have to be taken back.
    pub undo: Option<UndoDetails>,
    /// Its items, if it is a child or a fan-out.
    pub items: Option<ItemCounts>,
    /// Whether it is an `until` that reached its deadline before its condition held.
    pub has_timed_out: bool,
    /// Whether it or its undo waits for a target that an operator has paused.
    pub is_paused: bool,
}

/// The items of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ItemCounts {
    /// The number of all.
    pub total: u32,
    /// The number of those that have succeeded.
    pub succeeded: u32,
    /// The number of those that have ended without success.
    pub refused: u32,
    /// The number of those that wait for their answer, or for that of their undo.
    pub open: u32,
    /// The number of those that may have taken effect against the outcome of the run, and are not undone.
    pub left: u32,
    /// The items that are left, and the first 20 open ones.
    pub named: Vec<ItemDetails>,
    /// Up to ten items of a fan-out that have their answer. The refused ones come first.
    pub finished: Vec<ItemDetails>,
}

/// An item of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ItemDetails {
    /// The type of its target.
    pub target_type: String,
    /// The id of its target.
    pub target_id: EntityId,
    /// `"open"`, `"left"`, or `"in doubt"` for an item without an answer and for a child that has left effects.
    /// A [finished](ItemCounts::finished) item is `"ended"` or `"refused"`.
    pub state: &'static str,
}

/// The undo of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct UndoDetails {
    /// `"held"` until the outcome is fixed, `"pending"` behind the undos of later steps, `"under way"` or `"done"`. The
    /// effect of the step is left if this is `"skipped"`, or `"lacking"` because the step has no undo.
    pub state: &'static str,
    /// Whether it is the closure of an `undo_with`, which needs the version of the flow.
    pub needs_function: bool,
    /// When it was done or skipped.
    pub ended_ms: Option<u64>,
    /// How often it has failed.
    pub failures: u32,
    /// The error of its last failure.
    pub error: Option<String>,
}

fn unless_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

impl ItemCounts {
    fn of(Items { total, succeeded, refused, open, left, named }: Items, place: u16, story: &Story) -> Self {
        let named = named.into_iter().map(|((target_type, target_id), state)| {
            let state = match state {
                ItemState::Open => "open",
                ItemState::Left => "left",
                ItemState::InDoubt => "in doubt",
            };
            ItemDetails { target_type, target_id, state }
        });
        let finished = story.items.iter().filter(|item| item.place == place).map(|item| {
            let (target_type, target_id) = item.target.clone();
            ItemDetails { target_type, target_id, state: if item.has_succeeded { "ended" } else { "refused" } }
        });

        Self {
            total: total.into(),
            succeeded: succeeded.into(),
            refused: refused.into(),
            open: open.into(),
            left: left.into(),
            named: named.collect(),
            finished: finished.collect(),
        }
    }
}

/// Returns whether a run waits for this step or its undo, and a pause holds one of the targets.
fn waits_for_paused(record: &StepRecord, controls: &Controls) -> bool {
    let StepRecord { step, end, items, .. } = record;
    // Only an open `child` has the name of the flow that it waits for.
    let flow = (step.kind == Kind::Child && end.is_none()).then_some(&*step.name);
    let open = items.iter().flat_map(|items| &items.named).filter(|(_, state)| *state == ItemState::Open);
    let mut targets = open.map(|(target, _)| target).chain(step.kind.has_target().then_some(&step.target));
    record.is_present() && targets.any(|(target_type, _)| controls.pauses(tag(target_type), flow))
}

impl StepDetails {
    fn of(record: StepRecord, story: &Story, controls: &Controls) -> Self {
        let is_paused = waits_for_paused(&record, controls);
        let StepRecord { place, step, end, failures, error, undo, items } = record;
        let target = step.kind.has_target().then_some(step.target);
        let (target_type, target_id) = target.unzip();
        let has_times = step.since > 0;
        let has_deadline = matches!(step.kind, Kind::Until | Kind::Sleep) || step.kind == Kind::Attempt && failures > 0;
        let undo = undo.map(|undo| UndoDetails {
            state: match undo.state {
                UndoState::Held => "held",
                UndoState::Pending => "pending",
                UndoState::UnderWay => "under way",
                UndoState::Done => "done",
                UndoState::Skipped => "skipped",
                UndoState::Lacking => "lacking",
            },
            needs_function: undo.needs_function,
            ended_ms: undo.ended,
            failures: undo.failures,
            error: unless_empty(undo.error),
        });

        Self {
            number: u32::from(place) + 1,
            kind: step.kind.name(),
            name: step.name,
            target_type,
            target_id,
            state: match end {
                None => "open",
                Some(StepEnd::Succeeded) => "ended",
                Some(StepEnd::Refused) => "refused",
                Some(StepEnd::InDoubt) => "in doubt",
                Some(StepEnd::Cut) => "cut",
                Some(StepEnd::Partly) => "partly",
            },
            began_ms: has_times.then_some(step.since),
            ended_ms: (has_times && end.is_some()).then_some(step.deadline),
            deadline_ms: (has_deadline && end.is_none()).then_some(step.deadline),
            failures,
            error: unless_empty(error),
            undo,
            items: items.map(|items| ItemCounts::of(items, place, story)),
            has_timed_out: story.timed_out.contains(&place),
            is_paused,
        }
    }
}

impl CancelReport {
    pub(crate) fn of(Cancel { cause, is_forced }: Cancel, is_bound_and_open: bool) -> Self {
        let (cause, reason) = match cause {
            CancelCause::Program => ("program", None),
            CancelCause::Operator => ("operator", None),
            CancelCause::Deadline => ("deadline", None),
            CancelCause::Deleted => ("deleted", None),
            CancelCause::Parent => ("parent", None),
            CancelCause::Refused(why) => ("refused", Some(why)),
        };
        Self { cause, reason, is_forced, waits: is_bound_and_open && !is_forced }
    }
}

impl RunStart {
    fn of(Origin { by, handler, .. }: Origin) -> Self {
        let (kind, reminder, run) = match by {
            StartedBy::Request => ("request", None, None),
            StartedBy::Post => ("post", None, None),
            StartedBy::Reminder(name) => ("reminder", Some(name), None),
            StartedBy::Timer => ("timer", None, None),
            StartedBy::Run(entity_type, id, run) => ("run", None, Some(RunName { entity_type, id, run })),
        };
        Self { kind, handler, reminder, run }
    }
}

impl RunDetails {
    fn of(name: RunName, view: RunView, story: Story, controls: &Controls, read_ms: u64) -> Self {
        let RunView { history, mut stuck, has_failed } = view;
        let History {
            ended,
            began,
            flow,
            version,
            state,
            cancel,
            bound_by,
            deadline,
            skippable,
            has_children,
            parent,
            round,
            left,
            steps,
            result,
            ..
        } = history;

        let is_failing =
            |step: &StepRecord| step.awaits_undo() && step.undo.as_ref().is_some_and(|undo| undo.failures > 0);
        // Only an operator can tell a child that is slow from one whose answer is lost.
        let may_skip = has_children || has_failed || stuck.is_some() || steps.iter().any(is_failing);

        let is_paused = !state.has_ended() && controls.pauses(tag(&name.entity_type), Some(&flow));
        if let Some(why) = &mut stuck {
            controls.explain(why, is_paused);
        }

        let context = story.origin.as_ref().map(|origin| origin.context.clone()).unwrap_or_default();
        Self {
            name,
            flow,
            version,
            state,
            began_ms: began,
            ended_ms: ended,
            deadline_ms: deadline,
            cancel: cancel.map(|cancel| CancelReport::of(cancel, bound_by.is_some() && state == RunState::Open)),
            bound_by: bound_by.map(|place| u32::from(place) + 1),
            stuck: stuck.map(|why| unless_empty(why).unwrap_or_else(|| "it is late".to_owned())),
            skip: if may_skip { skippable } else { None },
            parent: parent.map(|(entity_type, id, run)| RunName::new(entity_type, id, run)),
            round,
            left,
            steps: steps.into_iter().map(|step| StepDetails::of(step, &story, controls)).collect(),
            read_ms,
            started_by: story.origin.map(RunStart::of),
            caller: context.caller().map(ToString::to_string),
            traceparent: context.trace().map(|trace| trace.traceparent().to_owned()),
            is_paused,
            values: RunValues::new(story.input, result),
        }
    }
}

impl Inspectors {
    pub(super) fn check_level_of_runs(&self) -> Result<(), MonitorError> {
        if self.core.level() < Level::RUNS {
            let why = "cannot read or cancel single runs: the cluster has not risen to the level of casty 0.1.3; upgrade all nodes, or use \
                       `casty flows` and `casty entity`";
            return Err(MonitorError::Refused(why.to_owned()));
        }
        Ok(())
    }

    pub(crate) async fn run_details(&self, name: &RunName) -> Result<RunDetails, MonitorError> {
        self.check_level_of_runs()?;
        let inspector = self.of(&name.entity_type)?.urgent();
        let run = inspector.run(&name.id, &name.run, self.core.level()).await.map_err(unread)?;
        let (view, story) =
            run.ok_or_else(|| MonitorError::NotFound(format!("{name}; it may have ended, and is no longer kept")))?;
        let controls = self.entity_types.steering().controls();
        Ok(RunDetails::of(name.clone(), view, story, &controls, millis(self.core.env().now())))
    }
}
