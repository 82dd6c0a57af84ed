//! `casty runs` lists, shows and cancels the runs of flows, and skips their undos.

use std::path::PathBuf;
use std::time::SystemTime;

use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use super::admin::{Access, Admin, Answer};
use super::flows::relative;
use super::names::{EntityName, Scope, ScopeArgs};
use super::run_details::{Run, Step};
use crate::output::{Exit, Failure, Text, confirm, count, need_terminal, note, now_ms, or_empty, table};
use crate::times;

/// How many runs one request lists, and how many it cancels.
const PAGE_RUNS: usize = 1_000;
const CANCELS_AT_ONCE: usize = 200;

/// How many runs are listed without `--limit`.
const LISTED_RUNS: u32 = 100;

/// How many runs a question or a result names.
const NAMED_RUNS: usize = 20;

const RUN_ID_DIGITS: usize = 32;

/// The words that `casty flows` prints before the name of a step.
const STEP_KINDS: [&str; 10] =
    ["call", "calls", "child", "children", "attempt", "run", "with", "until", "sleep", "undoing"];

#[derive(Args, Clone, Debug)]
#[command(override_usage = "casty runs [OPTIONS] [TYPE[/ID]] [ID]
       casty runs [OPTIONS] --against <CONTRACT>
       casty runs <COMMAND>")]
pub(crate) struct Options {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    listing: Listing,
    #[command(flatten)]
    filter: Filter,
    /// Count the runs that the program with this contract could not continue, and exit with 1 if there are any
    #[arg(long, value_name = "CONTRACT")]
    against: Option<PathBuf>,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
struct Listing {
    #[command(flatten)]
    scope: ScopeArgs,
    /// The maximum number of runs to list [default: 100]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// List the newest runs first, instead of ordering them by entity
    #[arg(long)]
    newest: bool,
}

#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
struct Filter {
    /// Select only the runs of this entity type
    #[arg(long = "type", id = "of_type", value_name = "TYPE", global = true)]
    entity_type: Option<String>,
    /// Select only the runs of the entity with this id. Requires `--type`
    #[arg(long = "id", id = "of_id", value_name = "ID", global = true, requires = "of_type")]
    id: Option<String>,
    /// Select only the runs of this flow, by its method or message name
    #[arg(long, global = true)]
    flow: Option<String>,
    /// Select only the runs at this step. Give the name without its kind: `pay` for `until pay`
    #[arg(long, global = true)]
    step: Option<String>,
    /// Select only the runs in these states. As in the HTTP API, `running` covers queued, open and undoing
    #[arg(long, alias = "outcome", global = true, value_delimiter = ',',
        value_parser = ["running", "queued", "open", "undoing", "succeeded", "failed", "cancelled"])]
    state: Vec<String>,
    /// Select only the runs that started at or after this time, newest first
    #[arg(long, value_name = "TIME", global = true, value_parser = times::past)]
    since: Option<SystemTime>,
    /// Select only the runs that started before this time, newest first
    #[arg(long, visible_alias = "until", value_name = "TIME", global = true, value_parser = times::past)]
    before: Option<SystemTime>,
    /// Select only the run with this full id, for example from a log line
    #[arg(long = "run", id = "of_run", value_name = "RUN", global = true)]
    run: Option<String>,
    #[arg(skip)]
    newest_first: bool,
    #[arg(skip)]
    parent: Option<Target>,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    /// List runs (the default)
    List(Listing),
    /// Show a run's input, result, steps, undos and children
    #[command(override_usage = "casty runs show [OPTIONS] <TYPE/ID> <RUN>")]
    Show(TargetArgs),
    /// Cancel one run, or all that match the filters, and undo their steps
    #[command(override_usage = "casty runs cancel [OPTIONS] <TYPE/ID> <RUN>
       casty runs cancel [OPTIONS] <--type <TYPE>|--flow <FLOW>|--step <STEP>|--state <STATE>|--since <TIME>|--before <TIME>|--run <RUN>>...")]
    Cancel {
        #[command(flatten)]
        target: TargetArgs,
        /// Also cancel runs that are past the point of no return. Steps without an undo keep their effects
        #[arg(long)]
        force: bool,
        /// Skip the confirmation prompt. Required without a terminal
        #[arg(long, short)]
        yes: bool,
    },
    /// Skip the undo or unanswered call that blocks a run. The step's effect remains
    #[command(override_usage = "casty runs skip [OPTIONS] <TYPE/ID> <RUN>")]
    Skip {
        #[command(flatten)]
        target: TargetArgs,
        /// Skip the confirmation prompt. Required without a terminal
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Args, Clone, Debug)]
struct TargetArgs {
    /// The entity as TYPE/ID or TYPE ID, followed by the run's id from `casty runs`
    #[arg(value_name = "TYPE/ID RUN", allow_negative_numbers = true)]
    words: Vec<String>,
}

/// One run.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    name: String,
    entity: String,
    run: String,
}

impl TargetArgs {
    fn resolve(&self, admin: &Admin) -> Result<Target, Failure> {
        let (entity, run) = match &self.words[..] {
            [name, id, run] => (EntityName::resolve(admin, name, Some(id))?, run),
            [name, run] if name.contains('/') => (EntityName::resolve(admin, name, None)?, run),
            [run] if !run.contains('/') => {
                return Err(Exit::Usage.because(
"cannot tell which run is meant; give `TYPE/ID RUN`, or find its entity with `casty runs --run RUN`"));
            }
            _ => return Err(Exit::Usage.because("cannot tell which run is meant; give `TYPE/ID RUN` or `TYPE ID RUN`")),
        };
        Ok(Target { name: entity.entity_type, entity: entity.id, run: run.clone() })
    }
}

impl Filter {
    /// Returns the query for the page that follows `last`.
    fn query(&self, limit: usize, last: Option<&Summary>) -> Vec<(&'static str, String)> {
        let has_time = self.since.is_some() || self.before.is_some();
        let is_by_time = self.newest_first || has_time || self.run.is_some() || self.parent.is_some();
        let until = match last {
            Some(last) if is_by_time => Some(last.began_ms),
            _ => self.before.map(times::millis),
        };

        let given = [
            ("type", self.entity_type.clone()),
            ("id", self.id.clone()),
            ("flow", self.flow.clone()),
            ("step", self.step.clone()),
            ("state", (!self.state.is_empty()).then(|| self.state.join(","))),
            ("newest_first", self.newest_first.then(|| true.to_string())),
            ("since_ms", self.since.map(|since| times::millis(since).to_string())),
            ("until_ms", until.map(|until| until.to_string())),
            ("run", self.run.clone()),
            ("limit", Some(limit.to_string())),
        ];
        let mut query: Vec<_> = given.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();

        if let Some(Target { name, entity, run }) = self.parent.clone() {
            query.extend([("parent_type", name), ("parent_id", entity), ("parent_run", run)]);
        }
        if let Some(Summary { r#type, id, run, .. }) = last {
            query.extend([("after_type", r#type.0.clone()), ("after_id", id.0.clone()), ("after_run", run.0.clone())]);
        }
        query
    }

    /// Points out likely mistakes after nothing matched. They are not corrected, because a cancel would then reach runs
    /// that it was not given: a step's name may contain spaces, and steps of different kinds may share a name.
    fn print_hints(&self) {
        if let Some((kind, name)) = self.step.as_deref().and_then(|step| step.split_once(' '))
            && STEP_KINDS.contains(&kind)
        {
            note(format_args!("`--step` takes a step's name without its kind; try `{}`", Text(name.to_owned())));
        }
        if let Some(run) = &self.run
            && run.len() < RUN_ID_DIGITS
            && run.chars().all(|digit| digit.is_ascii_hexdigit())
        {
            note(format_args!("`--run` needs the full id, which has {RUN_ID_DIGITS} digits"));
        }
    }

    /// Replaces the state `running`, which the admin service does not know, with these states.
    fn expand_running(&mut self, states: &[&str]) {
        if self.state.iter().any(|state| state == "running") {
            self.state.retain(|state| state != "running" && !states.contains(&state.as_str()));
            self.state.extend(states.iter().map(ToString::to_string));
        }
    }
}

#[derive(Deserialize, Serialize)]
struct List {
    runs: Vec<Box<RawValue>>,
    has_more: bool,
}

#[derive(Deserialize)]
pub(super) struct Summary {
    pub(super) r#type: Text,
    pub(super) id: Text,
    pub(super) run: Text,
    pub(super) flow: Text,
    state: Text,
    step: Option<Text>,
    began_ms: u64,
    has_cancel: bool,
    is_bound: bool,
    is_stuck: bool,
    left: u64,
}

#[derive(Default, Deserialize, Serialize)]
struct Cancelled {
    done: Vec<Box<RawValue>>,
    errors: Vec<String>,
}

pub(super) fn run(options: &Options) -> Result<Exit, Failure> {
    let Options { action, listing, filter, against, access } = options;
    if let (Some(since), Some(before)) = (filter.since, filter.before)
        && since > before
    {
        return Err(Exit::Usage.because("cannot select runs: `--since` is later than `--before`; swap the two times"));
    }

    let has_filter = *filter != Filter::default();
    let has_scope = listing.scope.name.is_some();
    let admin = access.admin()?;
    if let Some(contract) = against {
        if has_filter || has_scope || action.is_some() {
            return Err(
                Exit::Usage.because("cannot check only some runs; give `--against` without filters and commands")
            );
        }
        return super::stranded::count_runs(&admin, contract);
    }

    match action {
        None => list(&admin, listing, filter),
        // A cancel that ignored the entity before it would reach the runs of all entities.
        Some(_) if has_scope => Err(Exit::Usage.because(
            "cannot use an argument before the command; put the command first, as in `casty runs list TYPE ID`",
        )),
        Some(Action::List(own)) => {
            let both = Listing {
                scope: own.scope.clone(),
                limit: own.limit.or(listing.limit),
                newest: own.newest || listing.newest,
            };
            list(&admin, &both, filter)
        }
        Some(Action::Cancel { .. }) if has_filter && (listing.limit.is_some() || listing.newest) => Err(Exit::Usage
            .because(
                "cannot use `--limit` or `--newest`: a cancel reaches all runs that match; narrow the filters instead",
            )),
        Some(Action::Cancel { target, force, yes }) => match (&target.words[..], has_filter) {
            ([_, _, ..], false) => cancel_one(&admin, &target.resolve(&admin)?, *force, *yes),
            ([], true) => cancel_all(&admin, filter, *force, *yes),
            _ => Err(Exit::Usage
                .because("cannot tell which runs are meant; give `TYPE ID RUN`, or filters such as `--flow`")),
        },
        Some(_) if has_filter => Err(Exit::Usage.because("cannot use filters for one run; give only `TYPE ID RUN`")),
        Some(Action::Show(target)) => show(&admin, target.resolve(&admin)?),
        Some(Action::Skip { target, yes }) => skip(&admin, &target.resolve(&admin)?, *yes),
    }
}

fn read(admin: &Admin, Target { name, entity, run }: &Target) -> Result<Answer<Run>, Failure> {
    admin.with_progress(|| admin.get("run", &[("type", name), ("id", entity), ("run", run)]))
}

fn show(admin: &Admin, target: Target) -> Result<Exit, Failure> {
    let answer = read(admin, &target)?;
    let mut text = answer.value.describe();
    if answer.value.has_children() && !admin.prints_json {
        text += &section(admin, "\nRuns that it started:", &Filter { parent: Some(target), ..Filter::default() });
    }
    admin.print(&answer.json, text)?;
    Ok(Exit::Ok)
}

/// Returns the unfinished runs of an entity, for the question before its delete.
pub(super) fn unfinished(admin: &Admin, entity: &EntityName) -> String {
    let filter = Filter {
        entity_type: Some(entity.entity_type.clone()),
        id: Some(entity.id.clone()),
        state: ["queued", "open", "undoing"].map(str::to_owned).into(),
        ..Filter::default()
    };
    section(admin, "Its unfinished runs:", &filter)
}

/// Returns the table of an entity's newest runs. It is empty if there are none, or if they cannot be read.
pub(super) fn recent(admin: &Admin, entity: &EntityName) -> String {
    let filter = Filter {
        entity_type: Some(entity.entity_type.clone()),
        id: Some(entity.id.clone()),
        newest_first: true,
        ..Filter::default()
    };
    listed(admin, &filter, NAMED_RUNS).map(|(runs, all)| excerpt(&runs, all.has_more)).unwrap_or_default()
}

/// Returns the first runs of a filter under a title. The rest of the output is useful even if they cannot be read.
fn section(admin: &Admin, title: &str, filter: &Filter) -> String {
    match listed(admin, filter, NAMED_RUNS) {
        Ok((runs, _)) if runs.is_empty() => String::new(),
        Ok((runs, all)) => format!("{title}\n{}", excerpt(&runs, all.has_more)),
        Err(failure) => format!("{title} unknown ({})\n", failure.text),
    }
}

/// Returns the table of some runs, and says if there are others.
pub(super) fn excerpt(runs: &[Summary], has_more: bool) -> String {
    table_of(runs) + if has_more { "There are more; see `casty runs --newest`.\n" } else { "" }
}

/// Reads the first runs of a filter, a page at a time. Each has its JSON.
fn listed(admin: &Admin, filter: &Filter, limit: usize) -> Result<(Vec<Summary>, List), Failure> {
    let progress = admin.progress();
    let mut runs = Vec::<Summary>::new();
    let mut all = List { runs: Vec::new(), has_more: true };
    while all.has_more && runs.len() < limit {
        let query = filter.query((limit - runs.len()).min(PAGE_RUNS), runs.last());
        let query: Vec<_> = query.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let page = admin.get::<List>("runs", &query)?.value;
        for run in &page.runs {
            runs.push(serde_json::from_str(run.get()).map_err(|error| admin.strange(error))?);
        }
        all.has_more = page.has_more && !page.runs.is_empty();
        all.runs.extend(page.runs);
        progress.set(count(runs.len() as u64, "run"));
    }
    Ok((runs, all))
}

/// Returns all runs that make their undos.
pub(super) fn undoing(admin: &Admin) -> Result<Vec<Summary>, Failure> {
    let filter = Filter { state: vec!["undoing".to_owned()], ..Filter::default() };
    Ok(listed(admin, &filter, usize::MAX)?.0)
}

/// Returns all runs of a flow that have started and not ended.
pub(super) fn under_way(admin: &Admin, entity_type: &str, flow: &str) -> Result<Vec<Summary>, Failure> {
    let filter = Filter {
        entity_type: Some(entity_type.to_owned()),
        flow: Some(flow.to_owned()),
        state: vec!["open".to_owned(), "undoing".to_owned()],
        ..Filter::default()
    };
    Ok(listed(admin, &filter, usize::MAX)?.0)
}

fn list(admin: &Admin, Listing { scope, limit, newest }: &Listing, filter: &Filter) -> Result<Exit, Failure> {
    let Scope { entity_type, id } = scope.resolve(admin, filter.entity_type.as_deref(), filter.id.as_deref())?;
    let mut filter = Filter { entity_type, id, newest_first: *newest, ..filter.clone() };
    filter.expand_running(&["queued", "open", "undoing"]);

    let (runs, all) = listed(admin, &filter, limit.unwrap_or(LISTED_RUNS) as usize)?;
    let mut text = if runs.is_empty() { "No run matches.\n".to_owned() } else { table_of(&runs) };
    if all.has_more {
        text += &format!("\nThese are the first {}. Add a filter, or raise `--limit`.\n", runs.len());
    }
    admin.print(&serde_json::to_string(&all).unwrap_or_default(), text)?;
    if runs.is_empty() {
        filter.print_hints();
    }
    Ok(Exit::Ok)
}

fn table_of(runs: &[Summary]) -> String {
    let now_ms = now_ms();
    let row = |run: &Summary| {
        let is_open = run.state.0 == "open";
        let notes = [
            run.is_stuck.then(|| "stuck".to_owned()),
            (is_open && run.is_bound).then(|| "bound".to_owned()),
            (is_open && run.has_cancel).then(|| "has a cancel".to_owned()),
            (run.left > 0).then(|| format!("{} left", count(run.left, "effect"))),
        ];
        [
            run.r#type.to_string(),
            run.id.to_string(),
            run.run.to_string(),
            run.flow.to_string(),
            run.state.to_string(),
            or_empty(run.step.as_ref()),
            relative(run.began_ms, now_ms),
            notes.into_iter().flatten().collect::<Vec<_>>().join(", "),
        ]
    };
    table(["TYPE", "ID", "RUN", "FLOW", "STATE", "STEP", "BEGUN", "NOTES"], runs.iter().map(row))
}

/// Returns what the cancel of runs does, as the end of a question.
fn warning(is_forced: bool) -> &'static str {
    if is_forced {
        "The undos change other entities and systems. The effects of steps without an undo stay."
    } else {
        "The undos change other entities and systems. A run that is bound by a step without an undo goes on."
    }
}

fn cancel_one(admin: &Admin, target: &Target, is_forced: bool, is_sure: bool) -> Result<Exit, Failure> {
    if !is_sure {
        need_terminal()?;
        confirm(format_args!("{}\n{}\nCancel this run?", read(admin, target)?.value.describe(), warning(is_forced)))?;
    }
    cancel(admin, &[vec![json!({ "type": target.name, "id": target.entity, "run": target.run })]], is_forced)
}

/// Cancels only the runs that were listed before the question.
fn cancel_all(admin: &Admin, filter: &Filter, is_forced: bool, is_sure: bool) -> Result<Exit, Failure> {
    let mut filter = filter.clone();
    filter.expand_running(&["queued", "open"]);
    if filter.state.iter().any(|state| state != "queued" && state != "open") {
        return Err(
            Exit::Usage.because("cannot cancel a run whose outcome is fixed; give only the states `queued` and `open`")
        );
    }
    if filter.state.is_empty() {
        filter.state = vec!["queued".to_owned(), "open".to_owned()];
    }
    if !is_sure {
        need_terminal()?;
    }
    let (runs, _) = listed(admin, &filter, usize::MAX)?;
    if runs.is_empty() {
        filter.print_hints();
        return Err(Exit::Refused.because("cannot find a queued or an open run that matches; nothing was changed"));
    }
    if !is_sure {
        let first = table_of(&runs[..runs.len().min(NAMED_RUNS)]);
        confirm(format_args!("{first}\n{}\nCancel {}?", warning(is_forced), count(runs.len() as u64, "run")))?;
    }
    // An open run gives its turn to a queued one, which could make a step before its own cancel.
    let in_state = |state: &str| {
        let runs = runs.iter().filter(|run| run.state.0 == state);
        runs.map(|run| json!({ "type": run.r#type.0, "id": run.id.0, "run": run.run.0 })).collect()
    };
    cancel(admin, &[in_state("queued"), in_state("open")], is_forced)
}

/// Cancels one list of runs after the other.
fn cancel(admin: &Admin, lists: &[Vec<serde_json::Value>], is_forced: bool) -> Result<Exit, Failure> {
    let progress = admin.progress();
    let total: usize = lists.iter().map(Vec::len).sum();
    let mut all = Cancelled::default();
    for part in lists.iter().flat_map(|runs| runs.chunks(CANCELS_AT_ONCE)) {
        match admin.post::<Cancelled>("cancel-runs", &json!({ "runs": part, "force": is_forced })) {
            Ok(Answer { value: Cancelled { done, errors }, .. }) => {
                all.done.extend(done);
                all.errors.extend(errors);
            }
            Err(failure) if all.done.is_empty() => return Err(failure),
            // The output must still say what was cancelled so far.
            Err(failure) => {
                all.errors.push(failure.text);
                break;
            }
        }
        progress.set(format!("{} of {total}", all.done.len()));
    }
    drop(progress);
    let done: Vec<Run> = all.done.iter().filter_map(|run| serde_json::from_str(run.get()).ok()).collect();
    let bound: Vec<_> = done.iter().filter(|run| run.cancel.as_ref().is_some_and(|cancel| cancel.waits)).collect();
    let mut text = String::new();
    for run in bound.iter().take(NAMED_RUNS) {
        text += &format!("{} goes on, because its step {} has no undo.\n", run.name(), or_empty(run.bound_by));
    }
    if !bound.is_empty() {
        text += &format!(
            "The cancel waits in {}. `--force` ends such a run, and leaves that effect.\n",
            count(bound.len() as u64, "run")
        );
    }
    if done.len() > bound.len() {
        let runs = count((done.len() - bound.len()) as u64, "run");
        text += &format!("The cancel has reached {runs}. `casty runs` shows the outcome after the undos.\n");
    }
    admin.print(&serde_json::to_string(&all).unwrap_or_default(), text)?;
    for error in &all.errors {
        note(Text(error.clone()));
    }
    Ok(if all.errors.is_empty() && bound.is_empty() { Exit::Ok } else { Exit::Refused })
}

fn skip(admin: &Admin, target: &Target, is_sure: bool) -> Result<Exit, Failure> {
    if !is_sure {
        need_terminal()?;
    }
    let run = read(admin, target)?.value;
    let Some(skip) = run.skip else {
        return Err(Exit::Refused.because(format_args!(
            "cannot skip an undo: none of this run has failed, and its state is `{}`",
            run.state
        )));
    };
    let is_due =
        |step: &&Step| step.undo.as_ref().is_some_and(|undo| matches!(&*undo.state.0, "under way" | "pending"));
    let (what, effect) = match run.steps.iter().rfind(|step| step.state.0 == "open" || is_due(step)) {
        // Only a run that needs its deleted entity can skip while its cancel waits.
        _ if run.cancel.as_ref().is_some_and(|cancel| cancel.waits) => {
            ("its further steps and all its undos".to_owned(), "The effects of all its steps stay.")
        }
        Some(step) if step.state.0 == "open" => (
            format!("the answer to step {}, {}", step.number, step.title()),
            "What has no answer may have taken effect, and is not undone.",
        ),
        Some(step) => (
            format!("the undo of step {}, {}", step.number, step.title()),
            "The effect of that step stays, unless a last try succeeds.",
        ),
        None => ("the `then` of the flow".to_owned(), "The entity does not learn the outcome."),
    };
    if !is_sure {
        confirm(format_args!("{}\n{effect}\nSkip {what}?", run.describe()))?;
    }
    let body = json!({ "type": target.name, "id": target.entity, "run": target.run, "skip": skip });
    let answer = admin.with_progress(|| admin.post::<Run>("skip-undo", &body))?;
    admin.print(&answer.json, format!("The run skips {what}. {effect}\n"))?;
    Ok(Exit::Ok)
}
