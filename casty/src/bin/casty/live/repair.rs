//! `casty put-back` and `casty delete` repair one entity.

use clap::Args;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::admin::Access;
use crate::output::{Exit, Failure, Text, confirm};

#[derive(Args, Clone, Debug)]
struct Target {
    /// The name of the entity type
    #[arg(value_name = "TYPE")]
    name: String,
    /// The id of the entity
    #[arg(allow_negative_numbers = true)]
    id: String,
    /// Do not ask at a terminal
    #[arg(long, short)]
    yes: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct PutBack {
    #[command(flatten)]
    target: Target,
    /// The name of a backup in `http.backup_dir` of the node
    #[arg(long, value_name = "NAME")]
    backup: String,
    #[command(flatten)]
    access: Access,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Delete {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    access: Access,
}

impl Target {
    fn describe(&self) -> String {
        format!("{} {}", Text(self.name.clone()), Text(self.id.clone()))
    }
}

pub(super) fn put_back(PutBack { target, backup, access }: &PutBack) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Changed {
        fields: Vec<Text>,
    }

    let admin = access.admin()?;
    let entity = target.describe();
    if !target.yes {
        confirm(format_args!(
            "All changes of {entity} since the backup {} will be lost. Put it back?",
            Text(backup.clone())
        ))?;
    }
    let body = json!({ "type": target.name, "id": target.id, "backup": backup });
    let answer = admin.with_progress(|| admin.post::<Changed>("put-back", &body))?;
    let fields: Vec<_> = answer.value.fields.iter().map(Text::to_string).collect();
    let text = match fields.is_empty() {
        true => format!("{entity} already has its value from the backup.\n"),
        false => format!("{entity} has its value from the backup. Replaced: {}.\n", fields.join(", ")),
    };
    admin.print(&answer.json, text + "Its reminders, posts and flows were not put back.\n")?;
    Ok(Exit::Ok)
}

pub(super) fn delete(Delete { target, access }: &Delete) -> Result<Exit, Failure> {
    let admin = access.admin()?;
    let entity = target.describe();
    if !target.yes {
        confirm(format_args!("Delete {entity} for good, with its maps, reminders and flows?"))?;
    }
    admin.with_progress(|| admin.post::<IgnoredAny>("delete", &json!({ "type": target.name, "id": target.id })))?;
    let json = json!({ "type": target.name, "id": target.id, "state": "deleted" });
    admin.print(&json.to_string(), format!("{entity} is deleted.\n"))?;
    Ok(Exit::Ok)
}
