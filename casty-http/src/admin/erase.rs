//! Erases an entity, and compacts the files of the nodes.

use casty::monitor::AuditOutcome;
use casty::text::label;
use serde::Deserialize;
use serde_json::{Value, json};

use super::archive::with_versions;
use super::call::{Answer, Call, ok, to_the_end};
use super::data::Change;
use crate::problem::Problem;

/// The id and the texts are personal data, so no log and no record may have them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Erase {
    r#type: String,
    id: String,
    #[serde(default)]
    texts: Vec<String>,
    #[serde(default)]
    dry_run: bool,
}

impl Erase {
    async fn run(self, change: Change) -> Result<Value, Problem> {
        let Self { r#type, id, texts, dry_run } = self;
        let texts: Vec<_> = texts.iter().map(String::as_str).collect();
        if dry_run {
            let remains = change.monitor.remains(&r#type, &id, &texts).await?;
            return Ok(with_versions(json!({ "remains": remains }), &change.monitor).await);
        }
        change.lines_of(&r#type)?;
        tracing::warn!(
            target: "casty_http::admin::erase",
            operator = %label(&change.operator),
            entity_type = %label(&r#type),
            "an operator erases an entity"
        );
        let remains = change.monitor.erase(&r#type, &id, &texts).await?;
        if !remains.is_empty() {
            change.audit.end_as(AuditOutcome::Partial).await;
        }
        Ok(with_versions(json!({ "remains": remains }), &change.monitor).await)
    }
}

pub(super) async fn erase(call: Call) -> Answer {
    let erase = call.json::<Erase>()?.run(Change::of(&call));
    ok(&to_the_end(call.permit, erase).await?)
}

pub(super) async fn compact(call: Call) -> Answer {
    call.refuse_arguments()?;
    let compact = compact_nodes(Change::of(&call));
    ok(&to_the_end(call.permit, compact).await?)
}

async fn compact_nodes(change: Change) -> Result<Value, Problem> {
    let nodes = change.monitor.compact().await;
    // This node leads the compaction, so one that has stopped does not complete later.
    if nodes.is_err() {
        change.audit.end_as(AuditOutcome::Failed).await;
    }
    Ok(json!({ "nodes": nodes? }))
}
