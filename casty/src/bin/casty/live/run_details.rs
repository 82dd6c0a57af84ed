//! Describes one run: why it started, its input, its steps and its result. Nodes of 0.1.3 only send the steps.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::flows::relative;
use crate::output::{self, Text, count, or_empty, span};

#[derive(Deserialize)]
pub(super) struct Run {
    r#type: Text,
    id: Text,
    run: Text,
    flow: Text,
    version: u64,
    pub(super) state: Text,
    began_ms: u64,
    ended_ms: Option<u64>,
    deadline_ms: Option<u64>,
    pub(super) cancel: Option<Cancel>,
    pub(super) bound_by: Option<u64>,
    stuck: Option<Text>,
    pub(super) skip: Option<u64>,
    parent: Option<Parent>,
    round: u64,
    pub(super) steps: Vec<Step>,
    read_ms: u64,
    started_by: Option<Start>,
    caller: Option<Text>,
    traceparent: Option<Text>,
    #[serde(default)]
    is_paused: bool,
    input: Option<Box<RawValue>>,
    input_error: Option<Text>,
    result: Option<Box<RawValue>>,
    result_error: Option<Text>,
}

#[derive(Deserialize)]
struct Start {
    kind: Text,
    handler: Option<Text>,
    reminder: Option<Text>,
    run: Option<Parent>,
}

#[derive(Deserialize)]
struct Parent {
    r#type: Text,
    id: Text,
    run: Text,
}

#[derive(Deserialize)]
pub(super) struct Cancel {
    cause: Text,
    reason: Option<Text>,
    is_forced: bool,
    pub(super) waits: bool,
}

#[derive(Deserialize)]
pub(super) struct Step {
    pub(super) number: u64,
    kind: Text,
    name: Text,
    target_type: Option<Text>,
    target_id: Option<Text>,
    pub(super) state: Text,
    began_ms: Option<u64>,
    ended_ms: Option<u64>,
    deadline_ms: Option<u64>,
    failures: u64,
    error: Option<Text>,
    pub(super) undo: Option<Undo>,
    items: Option<Items>,
    #[serde(default)]
    has_timed_out: bool,
    #[serde(default)]
    is_paused: bool,
}

#[derive(Deserialize)]
struct Items {
    total: u64,
    succeeded: u64,
    refused: u64,
    open: u64,
    left: u64,
    named: Vec<Item>,
    #[serde(default)]
    finished: Vec<Item>,
}

#[derive(Deserialize)]
struct Item {
    target_type: Text,
    target_id: Text,
    state: Text,
}

#[derive(Deserialize)]
pub(super) struct Undo {
    pub(super) state: Text,
    failures: u64,
    error: Option<Text>,
}

fn failures(failures: u64, error: Option<&Text>) -> String {
    or_empty(error.map(|error| format!(", {}: {error}", count(failures, "failure"))))
}

/// Returns a duration, with its milliseconds if it is below a minute.
fn duration(milliseconds: u64) -> String {
    if (1_000..60_000).contains(&milliseconds) {
        return format!("{}s", milliseconds as f64 / 1e3);
    }
    span(milliseconds)
}

impl fmt::Display for Parent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.r#type, self.id, self.run)
    }
}

impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.run, &self.reminder) {
            (Some(run), _) => write!(f, "the run {run}")?,
            (None, Some(name)) => write!(f, "the reminder {name}")?,
            (None, None) if self.kind.0 == "post" => f.write_str("a message posted by an entity")?,
            (None, None) => write!(f, "a {}", self.kind)?,
        }
        if let Some(handler) = &self.handler {
            write!(f, ", in the handler of {handler}")?;
        }
        Ok(())
    }
}

impl Step {
    pub(super) fn title(&self) -> String {
        let target =
            self.target_type.as_ref().map(|target| format!(" to {target} {}", or_empty(self.target_id.as_ref())));
        format!("{} {}{}", self.kind, self.name, or_empty(target))
    }

    fn describe(&self, now_ms: u64) -> String {
        let time = self.began_ms.map(|began| match self.ended_ms {
            Some(ended) => format!(" after {}", duration(ended.saturating_sub(began))),
            None => format!(" for {}", duration(now_ms.saturating_sub(began))),
        });
        let next = if self.kind.0 == "attempt" { "next try" } else { "ends" };
        let deadline = self.deadline_ms.map(|deadline| format!(", {next} {}", relative(deadline, now_ms)));
        let failed = failures(self.failures, self.error.as_ref());
        let state = if self.has_timed_out { "timed out".to_owned() } else { self.state.to_string() };
        let mut text =
            format!("{:4}  {}: {}{}{}{failed}\n", self.number, self.title(), state, or_empty(time), or_empty(deadline));
        if let Some(Undo { state, failures: count, error }) = &self.undo {
            let left = if matches!(&*state.0, "skipped" | "lacking") { ", so the effect is left" } else { "" };
            text += &format!("      undo: {state}{left}{}\n", failures(*count, error.as_ref()));
        }
        if self.is_paused {
            text += "      the target is paused until `casty resume`\n";
        }

        // The line of a child has its target and its state.
        if let Some(Items { total, succeeded, refused, open, left, named, finished }) = &self.items
            && (self.target_type.is_none() || *left > 0)
        {
            let total = count(*total, "item");
            text += &format!("      {total}: {succeeded} succeeded, {refused} refused, {open} open, {left} left\n");
            for Item { target_type, target_id, state } in named.iter().chain(finished) {
                text += &format!("        {state}: {target_type} {target_id}\n");
            }
        }
        text
    }
}

impl Run {
    /// Returns whether it has a step that starts child runs.
    pub(super) fn has_children(&self) -> bool {
        self.steps.iter().any(|step| matches!(&*step.kind.0, "child" | "children"))
    }

    pub(super) fn name(&self) -> String {
        format!("{} {} {}", self.r#type, self.id, self.run)
    }

    /// Returns the lines about its parent or other cause, its caller and its trace.
    fn origin(&self) -> String {
        let mut text = match (&self.parent, &self.started_by) {
            (Some(parent), _) => format!("Parent: {parent}\n"),
            (None, Some(start)) => format!("Started by: {start}\n"),
            (None, None) => String::new(),
        };
        if let Some(caller) = &self.caller {
            text += &format!("Caller: {caller}\n");
        }
        if let Some(trace) = self.traceparent.as_ref().and_then(|header| header.0.split('-').nth(1)) {
            text += &format!("Trace: {}\n", Text(trace.to_owned()));
        }
        text
    }

    /// Returns the lines with its input and its result, or with the reasons why they are not shown.
    fn values(&self) -> String {
        let line = |title: &str, value: Option<&RawValue>, why: Option<&Text>| match (value, why) {
            (Some(value), _) => format!("{title}: {}\n", output::json(value.get(), false)),
            (None, Some(why)) => format!("{title}: ({why})\n"),
            (None, None) => String::new(),
        };

        let variants: BTreeMap<&str, &RawValue> =
            self.result.as_ref().and_then(|result| serde_json::from_str(result.get()).ok()).unwrap_or_default();
        let result = match variants.first_key_value() {
            Some((&"Err", error)) => line("Error", Some(error), None),
            Some((&"Ok", value)) => line("Result", Some(value), None),
            _ => line("Result", self.result.as_deref(), self.result_error.as_ref()),
        };
        line("Input", self.input.as_deref(), self.input_error.as_ref()) + &result
    }

    pub(super) fn describe(&self) -> String {
        let Self { flow, version, state, read_ms: now_ms, .. } = self;
        let ended = self.ended_ms.map(|ended| format!(", ended {}", relative(ended, *now_ms)));
        let deadline = self.deadline_ms.map(|deadline| format!(", deadline {}", relative(deadline, *now_ms)));
        let began = relative(self.began_ms, *now_ms);
        let mut text = format!(
            "{}\n{flow}, version {version}: {state}, begun {began}{}{}\n",
            self.name(),
            or_empty(ended),
            or_empty(deadline)
        );
        text += &self.origin();
        text += &self.values();

        if self.round > 0 {
            text += &format!("Round {}\n", self.round + 1);
        }
        text.extend(self.steps.iter().map(|step| step.describe(*now_ms)));

        if let Some(Cancel { cause, reason, is_forced, .. }) = &self.cancel {
            let reason = or_empty(reason.as_ref().map(|reason| format!(": {reason}")));
            text += &format!("Cancel: {cause}{}{reason}\n", if *is_forced { ", forced" } else { "" });
        }
        if let Some(step) = self.bound_by
            && state.0 == "open"
        {
            text += &format!("Step {step} has no undo, so only a cancel with `--force` ends this run early.\n");
        }
        if let Some(why) = &self.stuck {
            text += &format!("Stuck: {why}\n");
        } else if self.is_paused {
            text += "Its flow is paused until `casty resume`.\n";
        }
        text
    }
}
