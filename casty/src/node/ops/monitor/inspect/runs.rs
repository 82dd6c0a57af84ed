//! The reports of single runs, and their lists. They have the names, times and errors of steps, and no values.

use futures_util::{StreamExt, TryStreamExt};
use serde::Serialize;

use super::Inspectors;
use crate::base::{EntityId, Level, label};
use crate::entity::table::{RunFilter, RunLine, RunView};
use crate::ledger::{
    Cancel, CancelCause, History, ItemState, Items, Kind, RunState, StepEnd, StepRecord, UndoState, millis,
};
use crate::node::ops::report::{MonitorError, unread};

/// The runs that [`Monitor::runs`](crate::monitor::Monitor::runs) lists. The default has the first 50 of all.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunQuery {
    /// The type of their entities.
    pub entity_type: Option<String>,
    /// The id of their entity.
    pub id: Option<EntityId>,
    /// The wire name of their flow, its last part, or the name of its method.
    pub flow: Option<String>,
    /// The name of their [step](RunSummary::step). That of a call may also be the last part of its wire name.
    pub step: Option<String>,
    /// Their states. Without any, all states match.
    pub states: Vec<RunState>,
    /// The last run of the previous page.
    pub after: Option<RunName>,
    /// The most runs in the page.
    pub limit: usize,
}

impl Default for RunQuery {
    fn default() -> Self {
        Self { entity_type: None, id: None, flow: None, step: None, states: Vec::new(), after: None, limit: 50 }
    }
}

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

/// A page of runs, in the order of their types, their entities and their ids.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RunList {
    /// The runs.
    pub runs: Vec<RunSummary>,
    /// Whether more runs follow [after](RunQuery::after) the last one.
    pub has_more: bool,
}

/// A run in a list. That of a `#[message(flow)]` is listed only while it is open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunSummary {
    /// Its name.
    #[serde(flatten)]
    pub name: RunName,
    /// The wire name of the flow's message.
    pub flow: String,
    /// The version of that message.
    pub version: u32,
    /// How far it has come.
    pub state: RunState,
    /// The name of its open step or undo. For an ended run, this is its last step.
    pub step: Option<String>,
    /// When it has begun.
    pub began_ms: u64,
    /// When it has ended.
    pub ended_ms: Option<u64>,
    /// Whether a cancel has reached it before its outcome was fixed.
    pub has_cancel: bool,
    /// Whether a step without an undo may have taken effect, so that only a forced cancel ends it.
    pub is_bound: bool,
    /// Whether [`Monitor::stuck`](crate::monitor::Monitor::stuck) lists it.
    pub is_stuck: bool,
    /// The number of steps that may have taken effect against the outcome of an ended run, and are not undone.
    pub left: u32,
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
    fn of(Items { total, succeeded, refused, open, left, named }: Items) -> Self {
        let named = named.into_iter().map(|((target_type, target_id), state)| {
            let state = match state {
                ItemState::Open => "open",
                ItemState::Left => "left",
                ItemState::InDoubt => "in doubt",
            };
            ItemDetails { target_type, target_id, state }
        });
        Self {
            total: total.into(),
            succeeded: succeeded.into(),
            refused: refused.into(),
            open: open.into(),
            left: left.into(),
            named: named.collect(),
        }
    }
}

impl StepDetails {
    fn of(StepRecord { place, step, end, failures, error, undo, items }: StepRecord) -> Self {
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
            items: items.map(ItemCounts::of),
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

impl RunDetails {
    fn of(name: RunName, RunView { history, stuck, has_failed }: RunView, read_ms: u64) -> Self {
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
            ..
        } = history;

        let is_failing =
            |step: &StepRecord| step.awaits_undo() && step.undo.as_ref().is_some_and(|undo| undo.failures > 0);
        // Only an operator can tell a child that is slow from one whose answer is lost.
        let may_skip = has_children || has_failed || stuck.is_some() || steps.iter().any(is_failing);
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
            steps: steps.into_iter().map(StepDetails::of).collect(),
            read_ms,
        }
    }
}

impl RunSummary {
    fn of(entity_type: &str, line: RunLine) -> Self {
        let RunLine { entity, run, flow, version, state, step, began, ended, has_cancel, is_bound, is_stuck, left } =
            line;
        Self {
            name: RunName::new(entity_type, entity, run),
            flow,
            version,
            state,
            step,
            began_ms: began,
            ended_ms: ended,
            has_cancel,
            is_bound,
            is_stuck,
            left,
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

    pub(crate) async fn list_runs(&self, query: &RunQuery) -> Result<RunList, MonitorError> {
        self.check_level_of_runs()?;
        let mut inspectors = match &query.entity_type {
            Some(entity_type) => vec![self.of(entity_type)?],
            None => self.in_groups(),
        };
        // Entities have no flows in a database.
        inspectors.retain(|inspector| inspector.declaration.store.is_none());

        let filter = RunFilter {
            entity: query.id.clone(),
            flow: query.flow.clone(),
            step: query.step.clone(),
            states: query.states.clone(),
            has_short_names: true,
        };

        let mut runs = Vec::new();
        for inspector in inspectors {
            let entity_type = &inspector.declaration.name;
            let after = match &query.after {
                Some(after) if *entity_type < after.entity_type => continue,
                Some(after) if *entity_type == after.entity_type => Some((&after.id, &*after.run)),
                _ => None,
            };
            // One more run shows whether another page follows.
            let mut lines = inspector.list_runs(filter.clone(), after).take(query.limit.saturating_add(1) - runs.len());
            while let Some(line) = lines.try_next().await? {
                runs.push(RunSummary::of(entity_type, line));
            }
            if runs.len() > query.limit {
                runs.truncate(query.limit);
                return Ok(RunList { runs, has_more: true });
            }
        }
        Ok(RunList { runs, has_more: false })
    }

    pub(crate) async fn run_details(&self, name: &RunName) -> Result<RunDetails, MonitorError> {
        self.check_level_of_runs()?;
        let view = self.of(&name.entity_type)?.urgent().run(&name.id, &name.run).await.map_err(unread)?;
        let view =
            view.ok_or_else(|| MonitorError::NotFound(format!("{name}; it may have ended, and is no longer kept")))?;
        Ok(RunDetails::of(name.clone(), view, millis(self.core.env().now())))
    }
}
