//! `casty pause` and `casty resume`.

use clap::Args;
use serde::Deserialize;
use serde_json::json;

use super::admin::Access;
use crate::output::{Exit, Failure, Text};

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The name of the entity type
    #[arg(value_name = "TYPE")]
    entity_type: String,
    /// A flow, as listed by `casty flows` [default: all of the type's reminders, flows and incoming posts]
    flow: Option<String>,
    #[command(flatten)]
    access: Access,
}

#[derive(Deserialize)]
struct Pause {
    r#type: Text,
    flow: Option<Text>,
}

impl Pause {
    fn subject(&self) -> String {
        match &self.flow {
            Some(flow) => format!("The flow {flow} of {}", self.r#type),
            None => format!("The background work of {}", self.r#type),
        }
    }
}

pub(super) fn pause(Options { entity_type, flow, access }: &Options) -> Result<Exit, Failure> {
    let admin = access.admin()?;
    let answer = admin.with_progress(|| admin.post::<Pause>("pause", &json!({ "type": entity_type, "flow": flow })))?;
    admin
        .print(&answer.json, format!("{} is paused. Attempts that have begun still end.\n", answer.value.subject()))?;
    Ok(Exit::Ok)
}

pub(super) fn resume(Options { entity_type, flow, access }: &Options) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Left {
        pauses: Vec<Pause>,
    }

    let admin = access.admin()?;
    let answer = admin.with_progress(|| admin.post::<Left>("resume", &json!({ "type": entity_type, "flow": flow })))?;
    let left = &answer.value.pauses;
    // Another pause may hold all or a part of the work that the operator has named.
    let is_held = left.iter().any(|pause| flow.is_none() || pause.flow.is_none());
    let named = Pause { r#type: Text(entity_type.clone()), flow: flow.clone().map(Text) };
    let mut text =
        format!("{} {}.\n", named.subject(), if is_held { "has no pause of its own now" } else { "continues" });
    for pause in left {
        text += &format!("{} is still paused.\n", pause.subject());
    }
    admin.print(&answer.json, text)?;
    Ok(if is_held { Exit::Refused } else { Exit::Ok })
}
