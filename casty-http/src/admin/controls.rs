//! The requests about canaries and pauses.

use std::num::NonZeroUsize;
use std::time::Duration;

use casty::monitor::CanaryGoal;
use serde::Deserialize;
use serde_json::json;

use super::call::{Answer, Call, ok};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfWork {
    r#type: String,
    flow: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfCanary {
    node: String,
    groups: Option<NonZeroUsize>,
    #[serde(default)]
    all: bool,
}

impl OfCanary {
    fn groups(&self) -> NonZeroUsize {
        self.groups.unwrap_or(if self.all { NonZeroUsize::MAX } else { NonZeroUsize::MIN })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Goal {
    time_ms: Option<u64>,
    writes: Option<u64>,
    failures: Option<u64>,
}

impl From<Goal> for CanaryGoal {
    fn from(given: Goal) -> Self {
        let mut goal = Self::default();
        goal.time = given.time_ms.map_or(goal.time, Duration::from_millis);
        goal.writes = given.writes.unwrap_or(goal.writes);
        goal.failures = given.failures.unwrap_or(goal.failures);
        goal
    }
}

pub(super) async fn check_canary(call: Call) -> Answer {
    let goal: Goal = call.query()?;
    ok(&call.monitor.check_canary(&goal.into()).await?)
}

pub(super) async fn start_canary(call: Call) -> Answer {
    let of: OfCanary = call.json()?;
    ok(&call.monitor.start_canary(&of.node, of.groups()).await?)
}

pub(super) async fn accept_canary(call: Call) -> Answer {
    call.refuse_arguments()?;
    ok(&json!({ "build": call.monitor.accept_canary().await? }))
}

pub(super) async fn stop_canary(call: Call) -> Answer {
    call.refuse_arguments()?;
    ok(&json!({ "left": call.monitor.stop_canary().await? }))
}

pub(super) async fn pause(call: Call) -> Answer {
    let OfWork { r#type, flow } = call.json()?;
    ok(&call.monitor.pause(&r#type, flow.as_deref()).await?)
}

pub(super) async fn resume(call: Call) -> Answer {
    let OfWork { r#type, flow } = call.json()?;
    ok(&json!({ "pauses": call.monitor.resume(&r#type, flow.as_deref()).await? }))
}
