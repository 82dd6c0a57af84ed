//! Lists, shows and deletes entities.

use casty::monitor::MonitorError;
use futures_util::{StreamExt, TryStreamExt};
use serde::Deserialize;
use serde_json::json;

use super::audit;
use super::call::{Answer, Call, blocking, ok, to_the_end};
use super::data::Change;
use super::state::Entity;
use crate::body::invalid;

/// The most ids in one page.
const LISTED_IDS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfEntity {
    r#type: String,
    id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Page {
    r#type: String,
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<usize>,
}

pub(super) async fn top(call: Call) -> Answer {
    ok(&call.monitor.top().await?)
}

pub(super) async fn list(call: Call) -> Answer {
    let Page { r#type, prefix, after, limit } = call.query()?;
    let limit = limit.unwrap_or(50);
    if !(1..=LISTED_IDS_MAX).contains(&limit) {
        return Err(invalid("the query", format_args!("`limit` is not between 1 and {LISTED_IDS_MAX}"), "correct it"));
    }

    let ids = call.monitor.ids(&r#type, &prefix)?;
    let ids = if let Some(after) = after { ids.after(after) } else { ids };
    let mut ids: Vec<_> = ids.take(limit + 1).try_collect().await.map_err(MonitorError::from)?;
    let has_more = ids.len() > limit;
    ids.truncate(limit);
    let next = if has_more { ids.last() } else { None };
    ok(&json!({ "next": next, "ids": ids }))
}

pub(super) async fn show(call: Call) -> Answer {
    let OfEntity { r#type, id } = call.query()?;
    let changes = audit::of_entity(&call.monitor, &r#type, &id).await?;
    let report = call.monitor.entity(&r#type, &id).await.map_err(|error| audit::explain(error, &changes))?;
    blocking(move || {
        // The work continues if the caller has gone.
        let _permit = call.permit;
        ok(&Entity::new(report, changes, call.config.shown.get(&r#type).map(|shown| &**shown)))
    })
    .await?
}

pub(super) async fn delete(call: Call) -> Answer {
    let OfEntity { r#type, id } = call.json()?;
    let delete = Change::of(&call).delete(r#type, id);
    ok(&to_the_end(call.permit, delete).await?)
}
