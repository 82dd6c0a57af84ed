//! `casty erase` and `casty compact` remove the bytes of an entity from the cluster.

use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use serde_json::json;

use super::admin::Access;
use super::archive::VERSIONS_STAY;
use super::names::{EntityArgs, EntityName};
use super::repair::UNDOS;
use crate::output::{self, Exit, Failure, Text, confirm, count, need_terminal, or_empty, table};
use crate::times;

/// The default timeout. Both commands may read all data of the cluster.
const TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

#[derive(Args, Clone, Debug)]
pub(crate) struct Erase {
    #[command(flatten)]
    entity: EntityArgs,
    /// Skip the confirmation prompt. Required without a terminal
    #[arg(long, short)]
    yes: bool,
    /// Also search the data of all entities for this text, such as an email address. Can be repeated
    #[arg(long = "text", value_name = "TEXT")]
    texts: Vec<String>,
    /// Only search, and delete nothing
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for the result [default: `--timeout` if given, or 24h]
    #[arg(long, value_name = "DURATION", value_parser = times::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Compact {
    /// How long to wait for the result [default: `--timeout` if given, or 24h]
    #[arg(long, value_name = "DURATION", value_parser = times::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    access: Access,
}

#[derive(Deserialize)]
struct Remains {
    kind: Text,
    r#type: Text,
    id: Option<Text>,
    rows: u64,
    until_ms: Option<u64>,
}

impl Remains {
    fn until(&self, entity: &EntityName, is_deleted: bool) -> String {
        if let Some(until_ms) = self.until_ms {
            return time(until_ms);
        }
        let is_own = self.r#type.0 == entity.entity_type && self.id.as_ref().is_some_and(|id| id.0 == entity.id);
        let until = match self.kind.0.as_str() {
            "map" if is_own && is_deleted => "the leader has removed the entries",
            "state" | "map" | "index" | "reminder" => "this entity is changed or erased",
            "queued_run" | "open_run" => "the run finishes; see `casty runs`, and `casty status` for a pause",
            "post" => "the post arrives; see `casty stuck`, and `casty status` for a pause",
            "audit" => "`casty erase` has run for this id",
            "reply" => "its caller writes again or pauses, or two minutes after it has stopped",
            "mirror" => "the sink has the change; see `casty mirror`",
            _ => "",
        };
        until.to_owned()
    }
}

/// Returns a time that is rounded up to a second, so that the rows have expired by then.
fn time(milliseconds: u64) -> String {
    output::time(milliseconds.saturating_add(999))
}

pub(super) fn erase(Erase { entity, yes, texts, dry_run, wait, access }: &Erase) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Erased {
        remains: Vec<Remains>,
        #[serde(default)]
        may_keep_versions: bool,
    }

    let admin = access.admin()?;
    let entity = entity.resolve(&admin)?;
    if !yes && !dry_run {
        need_terminal()?;
        let runs = super::runs::unfinished(&admin, &entity);
        confirm(format_args!(
            "This deletes {entity} for good, and its id in the audit record.\n{runs}{UNDOS}\nErase it?"
        ))?;
    }
    let body = json!({ "type": entity.entity_type, "id": entity.id, "texts": texts, "dry_run": dry_run });
    let answer = admin.post_slow::<Erased>("erase", &body, wait.or(access.timeout).unwrap_or(TIMEOUT))?;
    let remains = &answer.value.remains;
    let versions = if answer.value.may_keep_versions { VERSIONS_STAY } else { "" };
    if remains.is_empty() {
        let files = "Deleted bytes stay in the files of the nodes until `casty compact` has run.";
        let audit = if *dry_run { "A dry run does not take the id out of the audit record.\n" } else { "" };
        admin.print(
            &answer.json,
            format!("Nothing of {entity} is left in the current data.\n{audit}{files}\n{versions}"),
        )?;
        return Ok(Exit::Ok);
    }
    let rows = remains.iter().map(|it| {
        let kind = it.kind.to_string().replace('_', " ");
        [kind, it.r#type.to_string(), or_empty(it.id.as_ref()), it.rows.to_string(), it.until(&entity, !dry_run)]
    });
    let rows = table(["LEFT", "TYPE", "ID", ">ROWS", "UNTIL"], rows);
    let next = match remains.iter().filter_map(|it| it.until_ms).max() {
        _ if *dry_run => "Nothing was deleted.".to_owned(),
        _ if remains.iter().all(|it| it.kind.0 == "audit") => "Erase the listed ids too.".to_owned(),
        Some(last) => format!("Run this command again after {}.", time(last)),
        None => "Run this command again later.".to_owned(),
    };
    admin.print(&answer.json, format!("{rows}{entity} is not erased yet. {next}\n{versions}"))?;
    Ok(Exit::Refused)
}

pub(super) fn compact(Compact { wait, access }: &Compact) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Compacted {
        nodes: Vec<Text>,
    }

    let admin = access.admin()?;
    let answer = admin.post_slow::<Compacted>("compact", &json!({}), wait.or(access.timeout).unwrap_or(TIMEOUT))?;
    let nodes = count(answer.value.nodes.len() as u64, "node");
    let text =
        format!("The files of {nodes} are rewritten without deleted data. Backups and the archive still have it.\n");
    admin.print(&answer.json, text)?;
    Ok(Exit::Ok)
}
