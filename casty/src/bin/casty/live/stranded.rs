//! `casty runs --against FILE` counts the runs that the program with this contract could not continue.

use std::collections::{BTreeMap, BTreeSet};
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
    state: String,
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

/// An `added` guard that the running program has, and the contract lacks.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Guard<'a> {
    r#type: &'a str,
    flow: &'a str,
    version: u32,
    step: &'a str,
}

impl Step {
    fn undo_needs_function(&self) -> bool {
        self.undo.as_ref().is_some_and(|undo| undo.needs_function && matches!(&*undo.state, "pending" | "under way"))
    }
}

impl Run {
    fn read(admin: &Admin, listed: &runs::Summary) -> Result<Self, Failure> {
        let name = [("type", &*listed.r#type.0), ("id", &*listed.id.0), ("run", &*listed.run.0)];
        Ok(admin.get("run", &name)?.value)
    }

    /// Returns the kind and the name of each step that the function still has to replay.
    fn replayed_steps(&self) -> Vec<(&str, &str)> {
        let count = if self.state == "open" {
            self.steps.len()
        } else {
            self.steps.iter().rposition(Step::undo_needs_function).map_or(0, |last| last + 1)
        };
        self.steps[..count].iter().map(|step| (&*step.kind, &*step.name)).collect()
    }
}

impl<'a> Guard<'a> {
    fn removed_by(contract: &Contract, flows: &'a [flows::Count]) -> BTreeSet<Self> {
        let mut guards = BTreeSet::new();
        for flows::Count { r#type, flow, version, added_steps, .. } in flows {
            for step in added_steps.iter().flatten() {
                if contract.has_unguarded_step(&flow.0, *version, &step.0) {
                    guards.insert(Self { r#type: &r#type.0, flow: &flow.0, version: *version, step: &step.0 });
                }
            }
        }
        guards
    }

    /// Returns the entity of each run that needs this guard.
    fn needed_by(&self, admin: &Admin, contract: &Contract) -> Result<Vec<Text>, Failure> {
        let mut entities = Vec::new();
        for listed in runs::under_way(admin, self.r#type, self.flow)? {
            let run = Run::read(admin, &listed)?;
            if run.version == self.version
                && contract.may_have_skipped(self.flow, self.version, self.step, &run.replayed_steps())
            {
                entities.push(listed.id);
            }
        }
        Ok(entities)
    }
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
        let Run { version, steps, .. } = Run::read(admin, &listed)?;
        let flow = &listed.flow.0;
        let is_lacking =
            |step: &&Step| step.undo_needs_function() && !contract.may_have_step(flow, version, &step.kind, &step.name);
        if let Some(Step { kind, name, .. }) = steps.iter().find(is_lacking)
            && contract.has_flow(flow, version)
        {
            add((listed.r#type.0.clone(), flow.clone(), version, format!("the undo of {kind} {name}")), 1, &listed.id);
        }
    }

    let mut removable = Vec::new();
    for guard in Guard::removed_by(&contract, &flows) {
        let entities = guard.needed_by(admin, &contract)?;
        if let Some(id) = entities.first() {
            let lacks = format!("the `added` guard of {}", guard.step);
            add((guard.r#type.to_owned(), guard.flow.to_owned(), guard.version, lacks), entities.len() as u64, id);
        } else {
            removable.push(guard);
        }
    }

    let stranded: Vec<_> = found
        .into_iter()
        .map(|((r#type, flow, version, lacks), (runs, id))| Stranded { r#type, flow, version, lacks, runs, id })
        .collect();
    let json = serde_json::json!({
        "stranded": stranded,
        "removable_guards": removable,
        "errors": errors.iter().map(|it| &it.0).collect::<Vec<_>>(),
    });
    let checked = flows.iter().map(|count| count.runs).sum();
    let mut text = describe(&stranded, checked, errors.is_empty());
    for Guard { r#type, flow, step, .. } in removable {
        let [entity_type, flow, step] = [r#type, flow, step].map(|name| Text(name.to_owned()));
        text += &format!("The `added` guard of {step} in {flow} can be removed: no run of {entity_type} needs it.\n");
    }
    if flows.iter().any(|count| count.added_steps.is_none()) {
        text += "The `added` guards were not checked, because the node runs a release before 0.1.4.\n";
    }
    admin.print(&json.to_string(), text)?;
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
