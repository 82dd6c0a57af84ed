//! `casty entities` and `casty entity`.

use clap::Args;
use indicatif::HumanBytes;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::admin::Access;
use super::audit::Changes;
use super::flows::{Run, relative};
use super::names::EntityArgs;
use super::runs::{self, Summary, excerpt};
use super::stuck::Stuck;
use crate::output::{self, Exit, Failure, Text, count, note, or_empty, print, span, table};

/// The number of ids that one request asks for.
const PAGE: u64 = 1_000;

/// The length beyond which a value is shown on several lines.
const VALUE_WIDTH: usize = 80;

#[derive(Args, Clone, Debug)]
pub(crate) struct List {
    /// The name of the entity type
    #[arg(value_name = "TYPE")]
    name: String,
    // The type in `casty entities list TYPE`. On its own, `list` is the name of a type.
    #[arg(hide = true)]
    after_list: Option<String>,
    /// List only the ids that start with this text
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    prefix: Option<String>,
    /// Continue after this id
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    after: Option<String>,
    /// The maximum number of ids to list
    #[arg(long, default_value_t = 100, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
    /// List all ids
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Show {
    #[command(flatten)]
    entity: EntityArgs,
    #[command(flatten)]
    access: Access,
}

#[derive(Deserialize)]
struct Page {
    ids: Vec<Text>,
    next: Option<String>,
}

/// Prints each page when it arrives, so the number of ids does not matter.
pub(super) fn list(options: &List) -> Result<Exit, Failure> {
    let name = match &options.after_list {
        None => &options.name,
        Some(name) if options.name == "list" => name,
        Some(_) => {
            return Err(Exit::Usage
                .because("cannot list several types; give one, or use `casty entity TYPE ID` to show an entity"));
        }
    };

    let admin = options.access.admin()?;
    let progress = admin.progress();
    let limit = if options.all { u64::MAX } else { options.limit };
    let quoted = |id: Option<&str>| output::json(&json!(id).to_string(), false);
    let (mut after, mut listed) = (options.after.clone(), 0);
    let mut text = String::from(if admin.prints_json { "{\"ids\":[" } else { "" });
    loop {
        let size = (limit - listed).min(PAGE).to_string();
        let mut query = vec![("type", name.as_str()), ("limit", &size)];
        query.extend(options.prefix.as_deref().map(|prefix| ("prefix", prefix)));
        query.extend(after.as_deref().map(|after| ("after", after)));
        let Page { ids, next } = admin.get("entities", &query)?.value;
        for id in ids {
            let comma = if listed == 0 { "" } else { "," };
            text += &if admin.prints_json { format!("{comma}{}", quoted(Some(&id.0))) } else { format!("{id}\n") };
            listed += 1;
        }
        if !print(std::mem::take(&mut text))? {
            return Ok(Exit::Ok);
        }
        if next.is_some() && next == after {
            return Err(Exit::Unknown.because("cannot list more ids: the node repeats its last page"));
        }
        after = next;
        if after.is_none() || listed >= limit {
            break;
        }
        progress.set(format!("listed {}", count(listed, "id")));
    }
    drop(progress);
    match after {
        _ if admin.prints_json => drop(print(format_args!("],\"next\":{}}}\n", quoted(after.as_deref())))?),
        Some(last) => note(format_args!("more ids may follow; use `--all`, or `--after` with {}", Text(last))),
        None if listed == 0 => note("no entities"),
        None => {}
    }
    Ok(Exit::Ok)
}

#[derive(Deserialize)]
struct Entity {
    r#type: Text,
    id: Text,
    actor: Text,
    group: u64,
    node: Option<Text>,
    read_ms: u64,
    bytes: u64,
    bytes_max: u64,
    version: Option<u64>,
    current_version: u64,
    fields: Vec<Field>,
    error: Option<Text>,
    live: Option<Live>,
    reminders: Vec<Reminder>,
    /// Nodes of 0.1.1 do not send this.
    #[serde(default)]
    flows: Vec<Run>,
    stuck: Vec<Stuck>,
    /// Nodes of 0.1.1 do not send this either.
    #[serde(default)]
    stuck_incoming: Vec<Stuck>,
    /// Nodes of 0.1.2 do not send this.
    changes: Option<Changes>,
    /// Nodes of 0.1.3 do not send these two.
    #[serde(default)]
    runs: Vec<Summary>,
    #[serde(default)]
    has_more_runs: bool,
}

#[derive(Deserialize)]
struct Field {
    name: Text,
    is_shown: bool,
    /// The source text, because a parsed number could be rounded. `None` is also the value `null`.
    value: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
struct Live {
    handler: Option<Handler>,
    waiting: u64,
}

#[derive(Deserialize)]
struct Handler {
    message: Text,
    running_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Reminder {
    name: Text,
    due_ms: u64,
    repeats: bool,
}

pub(super) fn show(options: &Show) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let name = options.entity.resolve(&admin)?;
    let answer =
        admin.with_progress(|| admin.get::<Entity>("entity", &[("type", &name.entity_type), ("id", &name.id)]));
    // A deleted entity has no report, but its runs are kept until they expire.
    if matches!(answer, Err(Failure { exit: Exit::Refused, .. })) && !admin.prints_json {
        print(runs::recent(&admin, &name))?;
    }

    let answer = answer?;
    let entity = &answer.value;
    let stuck = |title: &str, stuck: &[Stuck]| {
        let items: String = stuck.iter().map(|stuck| stuck.describe(entity.read_ms)).collect();
        if items.is_empty() { items } else { format!("{title}\n{items}") }
    };
    let flows = entity.flows.iter().map(|run| run.describe(entity.read_ms)).collect();
    let mut parts =
        vec![summary(entity), fields(entity), reminders(entity), excerpt(&entity.runs, entity.has_more_runs), flows];
    parts.extend([stuck("STUCK", &entity.stuck), stuck("POSTS THAT FAIL HERE", &entity.stuck_incoming)]);
    parts.extend(entity.changes.as_ref().map(Changes::section));
    parts.retain(|part| !part.is_empty());
    admin.print(&answer.json, parts.join("\n"))?;
    entity.error.iter().for_each(note);
    Ok(if entity.error.is_none() { Exit::Ok } else { Exit::Refused })
}

fn summary(entity: &Entity) -> String {
    let Entity { r#type, id, actor, group, version, current_version, .. } = entity;
    let actor = or_empty((actor != r#type).then(|| format!(" ({actor})")));
    let leader = or_empty(entity.node.as_ref().map(|node| format!(", led by {node}")));
    let program =
        or_empty((*version != Some(*current_version)).then(|| format!(" (the program has {current_version})")));
    let version = version.map_or("unknown".to_owned(), |version| version.to_string());
    let (bytes, bytes_max) = (HumanBytes(entity.bytes), HumanBytes(entity.bytes_max));
    let activity = match &entity.live {
        None => "Not in memory.".to_owned(),
        Some(Live { handler: None, waiting: 0 }) => "In memory, and idle.".to_owned(),
        Some(Live { handler: None, waiting }) => format!("In memory, with {}.", count(*waiting, "waiting request")),
        Some(Live { handler: Some(Handler { message, running_ms }), waiting }) => {
            let time = or_empty(running_ms.map(|time| format!(" for {}", span(time))));
            format!("Handling {message}{time}, with {}.", count(*waiting, "waiting request"))
        }
    };
    format!(
        "{type} {id}{actor}\nIn group {group}{leader}. Version {version}{program}, {bytes} of {bytes_max} at most.\n{activity}\n"
    )
}

fn fields(entity: &Entity) -> String {
    let width = entity.fields.iter().map(|field| field.name.to_string().chars().count()).max().unwrap_or(0);
    let line = |field: &Field| {
        let source = field.value.as_deref().map_or("null", RawValue::get);
        let value = match output::json(source, false) {
            _ if !field.is_shown => "(hidden)".to_owned(),
            _ if entity.error.is_some() && field.value.is_none() => "(unknown)".to_owned(),
            short if short.chars().count() <= VALUE_WIDTH => short,
            _ => value_lines(source).join(&format!("\n{:width$}  ", "")),
        };
        format!("{:width$}  {value}\n", field.name.to_string())
    };
    entity.fields.iter().map(line).collect()
}

/// Returns indented JSON, in which each map entry and each short array or object takes a single line.
fn value_lines(source: &str) -> Vec<String> {
    let mut lines = Vec::new();
    // The first line of each array or object that is still open.
    let mut open = Vec::new();
    for line in output::json(source, true).lines() {
        lines.push(line.to_owned());
        if line.ends_with(['[', '{']) {
            open.push(lines.len() - 1);
        } else if line.trim_start().starts_with([']', '}'])
            && let Some(first) = open.pop()
        {
            // A node shows a map as an object that lists its first and last entries.
            let is_entry =
                matches!(open[..], [_, list] if matches!(lines[list].trim(), r#""first": ["# | r#""last": ["#));
            let is_short = lines[first..].iter().flat_map(|line| line.trim().chars()).nth(VALUE_WIDTH).is_none();
            if is_entry || is_short {
                for rest in lines.split_off(first + 1) {
                    if lines[first].ends_with(',') {
                        lines[first].push(' ');
                    }
                    lines[first].push_str(rest.trim_start());
                }
            }
        }
    }
    lines
}

fn reminders(entity: &Entity) -> String {
    let row = |reminder: &Reminder| {
        let due = relative(reminder.due_ms, entity.read_ms);
        [reminder.name.to_string(), due, or_empty(reminder.repeats.then_some("repeats"))]
    };
    table(["REMINDER", "DUE", ""], entity.reminders.iter().map(row))
}
