//! `casty runs --against FILE` counts the runs that the program with this contract could not continue.

use std::collections::BTreeMap;
use std::path::Path;

use casty::contract::Contract;
use serde::{Deserialize, Serialize};

use super::admin::Admin;
use super::{flows, runs};
use crate::output::{Exit, Failure, Text, count, note, table};

/// The places of runs that are no steps.
const NO_STEPS: [&str; 4] = ["planned", "due", "queued", "undoing"];

/// The runs of one flow that lack the same thing.
#[derive(Serialize)]
struct Stranded {
    r#type: String,
    flow: String,
    version: u32,
    lacks: String,
    runs: u64,
    /// The id of one of their entities.
    id: String,
}

#[derive(Deserialize)]
struct Run {
    version: u32,
    steps: Vec<Step>,
}

#[derive(Deserialize)]
struct Step {
    kind: String,
    name: String,
    undo: Option<Undo>,
}

#[derive(Deserialize)]
struct Undo {
    state: String,
    needs_function: bool,
}

pub(super) fn count_runs(admin: &Admin, path: &Path) -> Result<Exit, Failure> {
    let contract = Contract::read(path).map_err(|error| Exit::Usage.because(error))?;
    let flows::List { flows, mut errors } = admin.with_progress(|| admin.get("flows", &[]))?.value;
    let mut found = BTreeMap::<_, (u64, String)>::new();
    let mut add = |key, runs, id: &Text| found.entry(key).or_insert_with(|| (0, id.0.clone())).0 += runs;
    for count in &flows {
        let flows::Count { r#type, flow, version, kind, step, .. } = count;
        let lacks = match step {
            _ if !contract.has_flow(&flow.0, *version) => "this version".to_owned(),
            Some(step) if !contract.may_have_step(&flow.0, *version, &kind.0, &step.0) => {
                format!("the step {} {}", kind.0, step.0)
            }
            None if !NO_STEPS.contains(&&*kind.0) => {
                errors
                    .push(Text(format!("cannot check {} of {flow}: they are at too many different steps", count.runs)));
                continue;
            }
            _ => continue,
        };
        add((r#type.0.clone(), flow.0.clone(), *version, lacks), count.runs, &count.earliest_id);
    }
    // The counts do not say which undos a run has left.
    let has_undos = flows.iter().any(|count| count.kind.0 == "undoing");
    for listed in if has_undos { runs::undoing(admin)? } else { Vec::new() } {
        let name = [("type", &*listed.r#type.0), ("id", &*listed.id.0), ("run", &*listed.run.0)];
        let Run { version, steps } = admin.get("run", &name)?.value;
        let flow = &listed.flow.0;
        let is_lacking = |step: &&Step| {
            step.undo
                .as_ref()
                .is_some_and(|undo| undo.needs_function && matches!(&*undo.state, "pending" | "under way"))
                && !contract.may_have_step(flow, version, &step.kind, &step.name)
        };
        if let Some(Step { kind, name, .. }) = steps.iter().find(is_lacking)
            && contract.has_flow(flow, version)
        {
            add((listed.r#type.0.clone(), flow.clone(), version, format!("the undo of {kind} {name}")), 1, &listed.id);
        }
    }
    let stranded: Vec<_> = found
        .into_iter()
        .map(|((r#type, flow, version, lacks), (runs, id))| Stranded { r#type, flow, version, lacks, runs, id })
        .collect();
    let json = serde_json::json!({ "stranded": stranded, "errors": errors.iter().map(|it| &it.0).collect::<Vec<_>>() });
    let checked = flows.iter().map(|count| count.runs).sum();
    admin.print(&json.to_string(), describe(&stranded, checked, errors.is_empty()))?;
    errors.iter().for_each(note);
    Ok(match (stranded.is_empty(), errors.is_empty()) {
        (false, _) => Exit::Refused,
        (true, false) => Exit::Unavailable,
        (true, true) => Exit::Ok,
    })
}

fn describe(stranded: &[Stranded], checked: u64, is_complete: bool) -> String {
    if stranded.is_empty() {
        let rest = if is_complete { "" } else { " Other runs could not be checked." };
        return format!("That program has the version and the open step of {}.{rest}\n", count(checked, "run"));
    }
    let text = |text: &String| Text(text.clone()).to_string();
    let row = |it: &Stranded| {
        [text(&it.r#type), text(&it.flow), it.version.to_string(), text(&it.lacks), it.runs.to_string(), text(&it.id)]
    };
    let rows = table(["TYPE", "FLOW", "VERSION", "THE PROGRAM LACKS", "RUNS", "FOR EXAMPLE"], stranded.iter().map(row));
    let runs = count(stranded.iter().map(|it| it.runs).sum(), "run");
    format!("{rows}\nThat program would strand {runs}. Wait until they have come further, or cancel them first.\n")
}
