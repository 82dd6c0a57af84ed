//! `casty put-back --backup` and `casty delete` repair one entity.

use casty::durable::RunId;
use casty::monitor::EntityDiff;
use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::admin::{Access, Admin};
use super::diff;
use super::names::{EntityArgs, EntityName};
use super::runs::{self, Summary};
use crate::output::{Exit, Failure, Text, confirm, need_terminal};

#[derive(Args, Clone, Debug)]
pub(crate) struct Delete {
    #[command(flatten)]
    entity: EntityArgs,
    /// Skip the confirmation prompt. Required without a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    access: Access,
}

const NOT_PUT_BACK: &str = "Its reminders, posts and flows";

pub(super) fn put_back(
    admin: &Admin,
    entity: &EntityName,
    backup: &str,
    dry_run: bool,
    yes: bool,
) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Checked {
        diffs: Vec<EntityDiff>,
    }

    #[derive(Deserialize)]
    struct Changed {
        fields: Vec<Text>,
    }

    let body = json!({ "type": entity.entity_type, "id": entity.id, "backup": backup });
    let unchanged = format!("{entity} already has its value from the backup.\n");
    let check = || {
        let mut body = body.clone();
        body["dry_run"] = json!(true);
        let answer = admin.with_progress(|| admin.post::<Checked>("put-back", &body))?;
        let diff = answer.value.diffs.first().map_or_else(|| unchanged.clone(), diff::describe);
        Ok::<_, Failure>((answer.json, diff))
    };
    if dry_run {
        let (json, diff) = check()?;
        admin.print(&json, format!("{diff}{NOT_PUT_BACK} would not be put back.\nNothing was changed.\n"))?;
        return Ok(Exit::Ok);
    }
    if !yes {
        need_terminal()?;
        let diff = match check() {
            Ok((_, diff)) => diff,
            // A node of release 0.1.2 has no dry run.
            Err(Failure { exit: Exit::Usage, .. }) => String::new(),
            Err(failure) => return Err(failure),
        };
        let backup = Text(backup.to_owned());
        confirm(format_args!("{diff}All changes of {entity} since the backup {backup} will be lost. Put it back?"))?;
    }
    let answer = admin.with_progress(|| admin.post::<Changed>("put-back", &body))?;
    let fields: Vec<_> = answer.value.fields.iter().map(Text::to_string).collect();
    let text = match fields.is_empty() {
        true => unchanged,
        false => format!("{entity} has its value from the backup. Replaced: {}.\n", fields.join(", ")),
    };
    admin.print(&answer.json, format!("{text}{NOT_PUT_BACK} were not put back.\n"))?;
    Ok(Exit::Ok)
}

/// The work that a deleted entity had. A node of release 0.1.2 does not say.
#[derive(Deserialize)]
struct Deleted {
    reminders: Option<Vec<String>>,
    flows: Option<Vec<StoppedFlow>>,
    /// A node of release 0.1.3 does not send these two.
    #[serde(default)]
    runs: Vec<Summary>,
    #[serde(default)]
    has_more_runs: bool,
}

#[derive(Deserialize, Serialize)]
struct StoppedFlow {
    name: String,
    called: Vec<String>,
}

pub(super) const UNDOS: &str = "Each of its runs stops and undoes its steps, unless it is past the point of no \
    return. The undos change other entities.";

impl Deleted {
    fn describe(&self) -> String {
        let joined = |names: &[String]| Text(names.join(", "));
        let mut text = String::new();
        if let Some(reminders) = self.reminders.as_deref().filter(|names| !names.is_empty()) {
            text += &format!("Its reminders are removed: {}.\n", joined(reminders));
        }
        let Some(flows) = &self.flows else {
            // A node that does not list them has no point of no return either.
            return format!("{text}Its flows stop and post the undos of their calls, which change other entities.\n");
        };
        for StoppedFlow { name, called } in flows {
            let name = Text(name.clone());
            text += &if name.0.parse::<RunId<()>>().is_ok() {
                format!("Unless it is past the point of no return, its run {name} stops and runs its undos.")
            } else {
                format!("Its flow {name} stops, and posts the undos of its calls.")
            };
            if !called.is_empty() {
                text += &format!(" They may change {}.", joined(called));
            }
            text.push('\n');
        }
        if !self.runs.is_empty() {
            text += &format!("Its runs before the delete:\n{}", runs::excerpt(&self.runs, self.has_more_runs));
        }
        text
    }
}

pub(super) fn delete(Delete { entity, yes, access }: &Delete) -> Result<Exit, Failure> {
    let admin = access.admin()?;
    let entity = entity.resolve(&admin)?;
    if !yes {
        need_terminal()?;
        let runs = runs::unfinished(&admin, &entity);
        confirm(format_args!(
            "This deletes {entity} for good, with its maps and reminders.\n{runs}{UNDOS}\nDelete it?"
        ))?;
    }
    let body = json!({ "type": entity.entity_type, "id": entity.id });
    let answer = admin.with_progress(|| admin.post::<Deleted>("delete", &body))?;
    let deleted = answer.value;
    let mut json = json!({ "type": entity.entity_type, "id": entity.id, "state": "deleted", "reminders": deleted.reminders, "flows": deleted.flows });
    let sent: Map<String, Value> = serde_json::from_str(&answer.json).unwrap_or_default();
    for (name, value) in sent {
        json[name] = value;
    }
    admin.print(&json.to_string(), format!("{entity} is deleted.\n{}", deleted.describe()))?;
    Ok(Exit::Ok)
}
