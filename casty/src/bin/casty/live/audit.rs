//! `casty audit` and `casty events`.

use std::time::SystemTime;

use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use super::ListWord;
use super::admin::{Access, Admin};
use super::names::ScopeArgs;
use crate::output::{Exit, Failure, Text, count, count_of, note, or_empty, span, table, time};
use crate::times::{self, TimeError};

/// The number of ids that a line shows. `--json` has all.
const SHOWN_IDS: usize = 3;

const DAY_MS: u64 = 86_400_000;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    scope: ScopeArgs,
    // The id in `casty audit list TYPE ID`.
    #[arg(hide = true, allow_negative_numbers = true)]
    third_word: Option<String>,
    /// List only changes to this entity type
    #[arg(long = "type", value_name = "TYPE")]
    entity_type: Option<String>,
    /// List only changes that affected, or may have affected, an entity with this id
    #[arg(long = "id", id = "of_id", value_name = "ID", allow_hyphen_values = true)]
    id: Option<String>,
    /// List only changes made by this operator
    #[arg(long, value_name = "NAME")]
    by: Option<String>,
    /// List only changes since this time
    #[arg(long, aliases = ["from", "last"], value_name = "TIME", value_parser = times::past_or_seconds)]
    since: Option<SystemTime>,
    /// List only changes before this time or entry number
    #[arg(long, visible_alias = "until", alias = "to", value_name = "TIME|ENTRY", value_parser = Before::parse)]
    before: Option<Before>,
    /// The maximum number of entries to list
    #[arg(long, default_value_t = 100, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..=1_000))]
    limit: u64,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Events {
    #[command(flatten)]
    list: ListWord,
    #[command(flatten)]
    access: Access,
}

/// Where the list ends.
#[derive(Clone, Copy, Debug)]
enum Before {
    Entry(u64),
    Time(SystemTime),
}

impl Before {
    fn parse(text: &str) -> Result<Self, TimeError> {
        text.parse().map(Self::Entry).or_else(|_| times::past(text).map(Self::Time))
    }

    /// Returns the entry number at which the list ends. The admin service cannot look up a time, so this searches the log.
    fn entry(self, admin: &Admin) -> Result<u64, Failure> {
        let time_ms = match self {
            Self::Entry(number) => return Ok(number),
            Self::Time(time) => times::millis(time),
        };

        let mut before = u64::MAX;
        loop {
            let page: Changes = admin.get("audit", &[("before", &before.to_string()), ("limit", "1000")])?.value;
            if let Some(entry) = page.entries.iter().find(|entry| entry.time_ms < time_ms) {
                return Ok(entry.number.saturating_add(1));
            }
            match page.next {
                Some(next) if next < before => before = next,
                Some(_) => return Err(admin.strange("it repeats a page of the audit log")),
                None => return Ok(0),
            }
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Changes {
    entries: Vec<Entry>,
    next: Option<u64>,
    keep_ms: Option<u64>,
    dropped_until_ms: Option<u64>,
    is_current: bool,
}

#[derive(Deserialize)]
struct Entry {
    number: u64,
    time_ms: u64,
    by: Option<Text>,
    node: Text,
    action: Text,
    detail: Text,
    outcome: Text,
    entities: Vec<Entities>,
}

#[derive(Deserialize)]
struct Entities {
    r#type: Text,
    count: u64,
    ids: Vec<Text>,
    fields: Vec<Text>,
    is_certain: bool,
}

fn joined(texts: &[Text]) -> String {
    texts.iter().map(Text::to_string).collect::<Vec<_>>().join(", ")
}

impl Entities {
    fn describe(&self) -> String {
        let Self { r#type, count, .. } = self;
        let shown = &self.ids[..self.ids.len().min(SHOWN_IDS)];
        let all = count_of(*count, "entity", "entities");
        let which = match shown {
            [] if *count == 0 => format!("any {type}"),
            [] => format!("{all} of {type}"),
            _ if *count > shown.len() as u64 => format!("{type} {} among {all}", joined(shown)),
            _ => format!("{type} {}", joined(shown)),
        };
        let doubt = if self.is_certain { "" } else { "maybe " };
        let colon = if self.fields.is_empty() { "" } else { ": " };
        format!("{doubt}{which}{colon}{}", joined(&self.fields))
    }
}

impl Entry {
    fn row(&self) -> [String; 7] {
        let changed = match self.by {
            Some(_) => self.entities.iter().map(Entities::describe).collect::<Vec<_>>().join("; "),
            None => "maybe any entity, and this record".to_owned(),
        };
        [
            self.number.to_string(),
            time(self.time_ms),
            self.by.as_ref().map_or("(unknown)".to_owned(), Text::to_string),
            self.node.to_string(),
            format!("{} {}", self.action, self.detail).trim_end().to_owned(),
            self.outcome.to_string(),
            changed,
        ]
    }
}

impl Changes {
    /// Returns the entries, and a line for each reason why some may be missing.
    fn describe(&self) -> String {
        let headers = ["ENTRY", "TIME", "BY", "NODE", "ACTION", "OUTCOME", "CHANGED"];
        let mut text = table(headers, self.entries.iter().map(Entry::row));
        if self.keep_ms.is_none() {
            text += "The cluster keeps no audit record below level 3. The logs of the nodes have the changes.\n";
        } else if !self.is_current {
            text += "The newest changes may be missing: the leader of the meta group has not confirmed this list.\n";
        }
        if let Some(until_ms) = self.dropped_until_ms {
            text += &format!("Changes until {} may be missing: the record was full.\n", time(until_ms));
        }
        text
    }

    /// Returns the section of `casty entity`. It is empty if the record is complete, and has no change.
    pub(super) fn section(&self) -> String {
        let text = self.describe() + &or_empty(self.next.map(|_| "`casty audit` lists the earlier ones.\n"));
        if text.is_empty() { text } else { format!("CHANGES BY OPERATORS\n{text}") }
    }
}

pub(super) fn list(options: &Options) -> Result<Exit, Failure> {
    let scope = match (options.scope.name.as_deref(), &options.third_word) {
        (Some("list"), id) => ScopeArgs { name: options.scope.id.clone(), id: id.clone() },
        (_, None) => options.scope.clone(),
        (_, Some(_)) => return Err(Exit::Usage.because("cannot use three arguments; give `TYPE/ID` or `TYPE ID`")),
    };

    let admin = options.access.admin()?;
    let scope = scope.resolve(&admin, options.entity_type.as_deref(), options.id.as_deref())?;
    let before = options.before.map(|before| admin.with_progress(|| before.entry(&admin))).transpose()?;
    let filters = [
        ("type", scope.entity_type),
        ("id", scope.id),
        ("by", options.by.clone()),
        ("since_ms", options.since.map(|since| times::millis(since).to_string())),
        ("before", before.map(|before| before.to_string())),
        ("limit", Some(options.limit.to_string())),
    ];
    let query: Vec<_> = filters.iter().filter_map(|(name, value)| Some((*name, value.as_deref()?))).collect();

    let answer = admin.with_progress(|| admin.get::<Changes>("audit", &query))?;
    let changes = &answer.value;
    admin.print(&answer.json, changes.describe())?;
    let Some(keep_ms) = changes.keep_ms else { return Ok(Exit::Refused) };
    match changes.next {
        _ if admin.prints_json => {}
        Some(next) => note(format_args!("earlier changes follow; use `--before {next}`")),
        None if changes.entries.is_empty() => {
            let keep = if keep_ms >= DAY_MS { count(keep_ms / DAY_MS, "day") } else { span(keep_ms) };
            note(format_args!("no such change is recorded; the audit log keeps changes for {keep}"));
        }
        None => {}
    }
    Ok(if changes.is_current { Exit::Ok } else { Exit::Refused })
}

pub(super) fn events(options: &Events) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Report {
        events: Value,
    }

    #[derive(Deserialize)]
    struct Event {
        time_ms: u64,
        text: Text,
    }

    let admin = options.access.admin()?;
    let Report { events } = admin.with_progress(|| admin.get("cluster", &[]))?.value;
    let listed = Vec::<Event>::deserialize(&events).map_err(|error| admin.strange(error))?;
    let rows = listed.iter().map(|event| [time(event.time_ms), event.text.to_string()]);
    admin.print(&serde_json::json!({ "events": events }).to_string(), table(["TIME", "EVENT"], rows))?;
    if listed.is_empty() && !admin.prints_json {
        note("no events");
    }
    Ok(Exit::Ok)
}
