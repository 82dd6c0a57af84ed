//! The reports of flows. They have the names of steps, and no values.

use serde::Serialize;

use super::Inspectors;
use crate::base::{EntityId, Level, line};
use crate::codec::tag;
use crate::entity::table::{Place, RunCount, SeenRun};
use crate::ledger::{FlowOf, Kind, OpenStep};

/// The runs of all entity types.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct FlowList {
    /// Their numbers, by type, flow, version and step.
    pub flows: Vec<FlowCount>,
    /// Why the runs of some types are missing.
    pub errors: Vec<String>,
}

/// The runs of one version of a flow that are at the same step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FlowCount {
    /// The type of their entities.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The wire name of the flow's message.
    pub flow: String,
    /// The version of that message.
    pub version: u32,
    /// The [kind](StepReport::kind) of their open step. It is `"planned"` before their reminders have fired, `"due"`
    /// between two steps, `"queued"` and `"undoing"` in these [states](crate::durable::RunState), and `"other"` for all
    /// steps after the first thousand of a type.
    pub kind: &'static str,
    /// The [name](StepReport::name) of their open step.
    pub step: Option<String>,
    /// The number of runs.
    pub runs: u64,
    /// How many of them have failed in their last attempt.
    pub stuck: u64,
    /// When the earliest one has begun, or is planned.
    pub earliest_ms: u64,
    /// The entity of that run.
    pub earliest_id: EntityId,
    /// The steps of this version that have an [`added`](crate::durable::Run::added) guard in this node's program, as a
    /// contract lists them.
    pub added_steps: Vec<&'static str>,
}

/// A run of an entity's flow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunReport {
    /// Its [id](crate::durable::RunId), or the name of the reminder of a `#[message(flow)]`.
    pub name: String,
    /// The wire name of the flow's message.
    pub flow: String,
    /// The version of that message.
    pub version: u32,
    /// The time for which it was planned.
    pub began_ms: u64,
    /// Whether it is cancelled or stopped.
    pub is_stopped: bool,
    /// The number of its steps that have ended.
    pub steps_ended: u32,
    /// These steps, and then the open one. If an entity has thousands of steps, its later runs have only the open one.
    pub steps: Vec<StepReport>,
}

/// A step of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StepReport {
    /// The method that makes it, such as `"call"`, `"attempt"` or `"until"`.
    pub kind: &'static str,
    /// Its name. That of a call is the wire name of its message.
    pub name: String,
    /// The type of a call's target.
    pub target_type: Option<String>,
    /// The id of a call's target.
    pub target_id: Option<EntityId>,
    /// `"open"`, `"ended"`, or `"refused"` for a step without success. [`Monitor::run`](crate::monitor::Monitor::run)
    /// says more.
    pub state: &'static str,
    /// When it was opened, if it is open.
    pub since_ms: Option<u64>,
    /// When an open `until` or `sleep` ends at the latest.
    pub deadline_ms: Option<u64>,
}

impl StepReport {
    fn of(OpenStep { kind, name, target, since, deadline }: OpenStep, state: &'static str) -> Self {
        let (target_type, target_id) = if kind.has_target() { (Some(target.0), Some(target.1)) } else { (None, None) };
        let is_open = state == "open";
        let deadline_ms = (is_open && matches!(kind, Kind::Until | Kind::Sleep)).then_some(deadline);
        Self { kind: kind.name(), name, target_type, target_id, state, since_ms: is_open.then_some(since), deadline_ms }
    }
}

impl RunReport {
    pub(crate) fn of(SeenRun { name, flow, version, began, is_stopped, count, ended, open }: SeenRun) -> Self {
        let ended =
            ended.into_iter().map(|(step, is_err)| StepReport::of(step, if is_err { "refused" } else { "ended" }));
        let steps = ended.chain(open.map(|step| StepReport::of(step, "open"))).collect();
        Self { name, flow, version, began_ms: began, is_stopped, steps_ended: count.into(), steps }
    }
}

impl Inspectors {
    pub(crate) async fn list_flows(&self) -> FlowList {
        let mut list = FlowList { flows: Vec::new(), errors: Vec::new() };
        if self.core.level() < Level::FLOWS {
            // No entity has a flow yet, and some leaders would not understand the question.
            return list;
        }

        for inspector in self.in_groups() {
            let entity_type = &inspector.declaration.name;
            let counts = match inspector.count_runs().await {
                Ok(counts) => counts,
                Err(error) => {
                    list.errors.push(line(&error).to_string());
                    continue;
                }
            };

            let flows = self.entity_types.flows(tag(entity_type)).unwrap_or_default();
            for ((flow, version, place), RunCount { runs, stuck, earliest: (earliest_ms, earliest_id) }) in counts.0 {
                let (kind, step) = match place {
                    Place::Planned => ("planned", None),
                    Place::Due => ("due", None),
                    Place::At(kind, name) => (kind.name(), Some(name)),
                    Place::Elsewhere | Place::Ended { .. } => ("other", None),
                    Place::Queued => ("queued", None),
                    Place::Undoing => ("undoing", None),
                };
                let entity_type = entity_type.clone();
                let source = flows.iter().find(|it| it.name == flow && it.version == version);
                list.flows.push(FlowCount {
                    entity_type,
                    flow,
                    version,
                    kind,
                    step,
                    runs,
                    stuck,
                    earliest_ms,
                    earliest_id,
                    added_steps: source.map(FlowOf::added_steps).unwrap_or_default(),
                });
            }
        }
        list
    }
}
