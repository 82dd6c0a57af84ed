//! Lists and shows the runs of flows, cancels them, and skips their undos.

use std::sync::Arc;

use casty::durable::RunState;
use casty::monitor::{Monitor, MonitorError, RunDetails, RunName, RunQuery};
use casty::text::label;
use futures_util::{FutureExt, StreamExt, stream};
use serde::de::IntoDeserializer;
use serde::de::value::Error as ValueError;
use serde::{Deserialize, Serialize};

use super::audit::Audit;
use super::call::{Answer, Call, accepted, blocking, ok, to_the_end};
use super::state::Run;
use crate::body::invalid;
use crate::problem::Problem;

/// The most runs in one page.
const LISTED_RUNS_MAX: usize = 1_000;

/// The most runs that one request cancels.
const CANCELLED_RUNS_MAX: usize = 200;

/// How many of them are cancelled at a time.
const AT_ONCE: usize = 16;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Filter {
    r#type: Option<String>,
    id: Option<String>,
    flow: Option<String>,
    step: Option<String>,
    /// A list with commas.
    state: Option<String>,
    #[serde(default)]
    newest_first: bool,
    since_ms: Option<u64>,
    until_ms: Option<u64>,
    run: Option<String>,
    parent_type: Option<String>,
    parent_id: Option<String>,
    parent_run: Option<String>,
    limit: Option<usize>,
    after_type: Option<String>,
    after_id: Option<String>,
    after_run: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfRun {
    r#type: String,
    id: String,
    run: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cancel {
    runs: Vec<OfRun>,
    #[serde(default)]
    force: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Skip {
    r#type: String,
    id: String,
    run: String,
    skip: u16,
}

/// The runs that a cancel has reached, and why it has not reached the others.
#[derive(Default, Serialize)]
struct Cancelled {
    done: Vec<RunDetails>,
    errors: Vec<String>,
}

pub(super) async fn flows(call: Call) -> Answer {
    ok(&call.monitor.flows().await?)
}

pub(super) async fn outcomes(call: Call) -> Answer {
    ok(&call.monitor.outcomes().await?)
}

pub(super) async fn list(call: Call) -> Answer {
    ok(&call.monitor.runs(&call.query::<Filter>()?.into_query()?).await?)
}

pub(super) async fn show(call: Call) -> Answer {
    let details = call.monitor.run(&call.query::<OfRun>()?.into_name()).await?;
    blocking(move || {
        // The work continues if the caller has gone.
        let _permit = call.permit;
        let shown = call.config.shown.get(&details.name.entity_type);
        ok(&Run::new(&call.monitor, details, shown.map(|shown| &**shown)))
    })
    .await?
}

pub(super) async fn cancel_runs(call: Call) -> Answer {
    let cancel = call.json::<Cancel>()?.run(call.monitor, call.operator, call.audit);
    accepted(&to_the_end(call.permit, cancel).await?)
}

pub(super) async fn skip_undo(call: Call) -> Answer {
    let skip = call.json::<Skip>()?.run(call.monitor, call.operator, call.audit);
    accepted(&to_the_end(call.permit, skip).await?)
}

impl Filter {
    fn into_query(self) -> Result<RunQuery, Problem> {
        let wrong = |why: &str| invalid("the query", why, "correct it");
        let mut query = RunQuery::default();
        query.limit = self.limit.unwrap_or(query.limit);
        if !(1..=LISTED_RUNS_MAX).contains(&query.limit) {
            return Err(wrong(&format!("`limit` is not between 1 and {LISTED_RUNS_MAX}")));
        }
        if self.id.is_some() && self.r#type.is_none() {
            return Err(wrong("`id` needs `type`"));
        }
        for state in self.state.iter().flat_map(|states| states.split(',')) {
            let state = RunState::deserialize(IntoDeserializer::<ValueError>::into_deserializer(state));
            query.states.push(state.map_err(|_| {
                wrong("a `state` is `queued`, `open`, `undoing`, `succeeded`, `failed` or `cancelled`")
            })?);
        }

        let name = |prefix: &str, parts: [Option<String>; 3]| match parts {
            [Some(entity_type), Some(id), Some(run)] => Ok(Some(RunName::new(entity_type, id, run))),
            [None, None, None] => Ok(None),
            _ => Err(wrong(&format!("`{prefix}_type`, `{prefix}_id` and `{prefix}_run` come together"))),
        };
        query.after = name("after", [self.after_type, self.after_id, self.after_run])?;
        query.parent = name("parent", [self.parent_type, self.parent_id, self.parent_run])?;

        query.newest_first = self.newest_first;
        query.since_ms = self.since_ms;
        query.until_ms = self.until_ms;
        query.run = self.run;
        query.entity_type = self.r#type;
        query.id = self.id.map(Into::into);
        query.flow = self.flow;
        query.step = self.step;
        Ok(query)
    }
}

impl OfRun {
    fn into_name(self) -> RunName {
        RunName::new(self.r#type, self.id, self.run)
    }
}

impl Cancel {
    async fn run(self, monitor: Monitor, operator: Arc<str>, audit: Audit) -> Result<Cancelled, Problem> {
        let Self { runs, force } = self;
        if !(1..=CANCELLED_RUNS_MAX).contains(&runs.len()) {
            return Err(invalid("the body", format_args!("it needs 1 to {CANCELLED_RUNS_MAX} `runs`"), "correct it"));
        }
        let names: Vec<_> = runs.into_iter().map(OfRun::into_name).collect();
        let cancel = |name| cancel(&monitor, name, force, &operator, &audit).boxed();
        let mut cancels = stream::iter(names.iter().map(cancel).collect::<Vec<_>>()).buffered(AT_ONCE);
        let mut cancelled = Cancelled::default();
        let mut errors = Vec::new();
        while let Some(result) = cancels.next().await {
            match result {
                Ok(run) => cancelled.done.push(run),
                Err(error) => errors.push(error),
            }
        }
        audit.end_items(cancelled.done.len(), &errors).await;
        cancelled.errors = errors.iter().map(MonitorError::to_string).collect();
        Ok(cancelled)
    }
}

async fn cancel(
    monitor: &Monitor,
    name: &RunName,
    is_forced: bool,
    operator: &str,
    audit: &Audit,
) -> Result<RunDetails, MonitorError> {
    let cancelled = if is_forced { monitor.force_cancel(name).await } else { monitor.cancel_run(name).await };
    if matches!(cancelled, Ok(_) | Err(MonitorError::Unknown(_))) {
        note(audit, name, cancelled.as_ref().ok());
        tracing::warn!(
            target: "casty_http::admin::runs",
            operator = %label(&operator),
            entity_type = %label(&name.entity_type),
            entity = %label(&audit.id(&name.id)),
            run = %label(&audit.id(&name.run)),
            is_forced,
            is_certain = cancelled.is_ok(),
            "an operator has cancelled a run"
        );
    }
    cancelled
}

/// Notes the entity of a run, which is `None` without an answer. The name of a run may have a value, so only its flow is kept.
fn note(audit: &Audit, name: &RunName, run: Option<&RunDetails>) {
    let flow = run.map(|run| format!("flow {}", run.flow));
    audit.note(&name.entity_type, name.id.as_str(), flow.as_deref().as_slice(), run.is_some());
}

impl Skip {
    async fn run(self, monitor: Monitor, operator: Arc<str>, audit: Audit) -> Result<RunDetails, Problem> {
        let name = RunName::new(self.r#type, self.id, self.run);
        let skipped = monitor.skip_undo(&name, self.skip).await;
        if matches!(skipped, Ok(_) | Err(MonitorError::Unknown(_))) {
            note(&audit, &name, skipped.as_ref().ok());
            tracing::warn!(
                target: "casty_http::admin::runs",
                operator = %label(&operator),
                entity_type = %label(&name.entity_type),
                entity = %label(&audit.id(&name.id)),
                run = %label(&audit.id(&name.run)),
                is_certain = skipped.is_ok(),
                "an operator has skipped an undo of a run"
            );
        }
        Ok(skipped?)
    }
}
