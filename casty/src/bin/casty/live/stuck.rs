//! `casty stuck` lists, retries and discards reminders, posts and flows that keep failing.

use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::admin::{Access, Admin};
use crate::output::{Exit, Failure, Text, count, note, or_empty, span};

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    access: Access,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    /// Try a stuck reminder, post or flow again now
    Retry {
        /// The key that `casty stuck` shows
        key: String,
    },
    /// Delete a stuck reminder, post or flow. It is never handled, and a flow posts no undo
    Discard {
        /// The key that `casty stuck` shows
        key: String,
    },
}

#[derive(Deserialize)]
struct List {
    stuck: Vec<Stuck>,
    /// Nodes of 0.1.1 send neither this nor the next field.
    count: Option<usize>,
    #[serde(default)]
    is_cut: bool,
    errors: Vec<Text>,
}

#[derive(Deserialize)]
pub(super) struct Stuck {
    key: Text,
    r#type: Text,
    id: Text,
    kind: Text,
    name: Option<Text>,
    target_type: Option<Text>,
    target_id: Option<Text>,
    posts: Option<u64>,
    message: Option<Text>,
    since_ms: u64,
    failures: u64,
    reason: Text,
}

impl Stuck {
    /// Returns two lines: what is stuck, and why.
    pub(super) fn describe(&self, now_ms: u64) -> String {
        let Self { key, r#type, id, kind, reason, .. } = self;
        let what = or_empty(self.name.as_ref().or(self.message.as_ref()).map(|what| format!(" {what}")));
        let target =
            self.target_type.as_ref().map(|target| format!(" to {target} {}", or_empty(self.target_id.as_ref())));
        let behind = self.posts.filter(|posts| *posts > 1).map(|posts| format!(", and {} more behind it", posts - 1));
        let (failures, age) = (count(self.failures, "failure"), span(now_ms.saturating_sub(self.since_ms)));
        format!(
            "{key}  {type} {id}: {kind}{what}{}{}\n    {failures} in {age}: {reason}\n",
            or_empty(target),
            or_empty(behind)
        )
    }
}

pub(super) fn run(options: &Options) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let (path, key, result) = match &options.action {
        None => return list(&admin),
        Some(Action::Retry { key }) => ("retry", key, "is tried again now; `casty stuck` lists it if it fails again"),
        Some(Action::Discard { key }) => ("discard", key, "is discarded"),
    };
    let answer = admin.with_progress(|| admin.post::<IgnoredAny>(path, &json!({ "key": key })))?;
    admin.print(&answer.json, format!("{} {result}\n", Text(key.clone())))?;
    Ok(Exit::Ok)
}

fn list(admin: &Admin) -> Result<Exit, Failure> {
    let answer = admin.with_progress(|| admin.get::<List>("stuck", &[]))?;
    let List { stuck, count, is_cut, errors } = &answer.value;
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
    let text = match (stuck.is_empty(), errors.is_empty()) {
        (true, true) => "Nothing is stuck.\n".to_owned(),
        (true, false) => String::new(),
        (false, _) => {
            let mut items: String = stuck.iter().map(|stuck| stuck.describe(now_ms)).collect();
            let count = count.unwrap_or_default().max(stuck.len());
            if count > stuck.len() || *is_cut {
                let bound = if *is_cut { "at least " } else { "" };
                items += &format!("\nThese are {} of {bound}{count}.\n", stuck.len());
            }
            items += "\nRemove the cause, then use `casty stuck retry KEY`. `casty stuck discard KEY` deletes the message.\n";
            if stuck.iter().any(|stuck| stuck.kind.0 == "flow") {
                items += "A flow that is discarded posts no undo, so the calls that it has made stand.\n";
            }
            items
        }
    };
    admin.print(&answer.json, text)?;
    errors.iter().for_each(note);
    Ok(if errors.is_empty() { Exit::Ok } else { Exit::Unavailable })
}
