//! `casty flows` counts the runs of flows by their open step. `casty entity` shows the runs of one entity.

use clap::Args;
use serde::Deserialize;

use super::ListWord;
use super::admin::Access;
use crate::output::{Exit, Failure, Text, note, now_ms, or_empty, span, table};

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    list: ListWord,
    #[command(flatten)]
    access: Access,
}

#[derive(Deserialize)]
pub(super) struct List {
    pub(super) flows: Vec<Count>,
    pub(super) errors: Vec<Text>,
}

#[derive(Deserialize)]
pub(super) struct Count {
    pub(super) r#type: Text,
    pub(super) flow: Text,
    pub(super) version: u32,
    pub(super) kind: Text,
    pub(super) step: Option<Text>,
    pub(super) runs: u64,
    stuck: u64,
    earliest_ms: u64,
    pub(super) earliest_id: Text,
    /// Nodes send this from 0.1.4 on.
    pub(super) added_steps: Option<Vec<Text>>,
}

#[derive(Deserialize)]
pub(super) struct Run {
    name: Text,
    flow: Text,
    version: u64,
    began_ms: u64,
    is_stopped: bool,
    steps_ended: usize,
    steps: Vec<Step>,
}

#[derive(Deserialize)]
struct Step {
    kind: Text,
    name: Text,
    target_type: Option<Text>,
    target_id: Option<Text>,
    state: Text,
    since_ms: Option<u64>,
    deadline_ms: Option<u64>,
}

/// Returns a time as `in 5m` or `3s ago`.
pub(super) fn relative(time_ms: u64, now_ms: u64) -> String {
    match time_ms.checked_sub(now_ms) {
        Some(left) => format!("in {}", span(left)),
        None => format!("{} ago", span(now_ms - time_ms)),
    }
}

impl Run {
    /// Returns a line about the run, and one for each step.
    pub(super) fn describe(&self, now_ms: u64) -> String {
        let Self { name, flow, version, .. } = self;
        let stopped = if self.is_stopped { ", stopped" } else { "" };
        let mut text = format!(
            "FLOW {name} ({flow}, version {version}), begun {} ago{stopped}\n",
            span(now_ms.saturating_sub(self.began_ms))
        );
        let listed = self.steps.iter().filter(|step| step.since_ms.is_none()).count();
        for (number, step) in (self.steps_ended.saturating_sub(listed) + 1..).zip(&self.steps) {
            let Step { kind, name, state, .. } = step;
            let target =
                step.target_type.as_ref().map(|target| format!(" to {target} {}", or_empty(step.target_id.as_ref())));
            let since = step.since_ms.map(|since| format!(" for {}", span(now_ms.saturating_sub(since))));
            let deadline = step.deadline_ms.map(|deadline| format!(", ends {}", relative(deadline, now_ms)));
            text += &format!(
                "{number:4}  {kind} {name}{}: {state}{}{}\n",
                or_empty(target),
                or_empty(since),
                or_empty(deadline)
            );
        }
        text
    }
}

pub(super) fn list(options: &Options) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let answer = admin.with_progress(|| admin.get::<List>("flows", &[]))?;
    let List { flows, errors } = &answer.value;
    let now_ms = now_ms();
    let row = |count: &Count| {
        [
            count.r#type.to_string(),
            count.flow.to_string(),
            count.version.to_string(),
            format!("{}{}", count.kind, or_empty(count.step.as_ref().map(|step| format!(" {step}")))),
            count.runs.to_string(),
            count.stuck.to_string(),
            format!("{}, {}", count.earliest_id, relative(count.earliest_ms, now_ms)),
        ]
    };
    let text = if flows.is_empty() && errors.is_empty() {
        "No flow runs or is planned.\n".to_owned()
    } else {
        table(["TYPE", "FLOW", "VERSION", "STEP", "RUNS", "STUCK", "EARLIEST"], flows.iter().map(row))
    };
    admin.print(&answer.json, text)?;
    errors.iter().for_each(note);
    Ok(if errors.is_empty() { Exit::Ok } else { Exit::Unavailable })
}
