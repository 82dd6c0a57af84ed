//! Makes, lists and drops the points of the archive.

use std::io::Write;

use casty::archive::{At, TimelineId};
use casty::monitor::Monitor;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use super::call::{Answer, Call, accepted, ok, to_the_end};
use super::output::lines;
use crate::problem::{Kind, Problem};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfWritten {
    r#type: String,
    from: At,
    to: Option<At>,
}

pub(super) async fn list(call: Call) -> Answer {
    ok(&json!({ "timelines": call.monitor.archive()?.list().await? }))
}

pub(super) async fn point(call: Call) -> Answer {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Of {
        #[serde(default)]
        base: bool,
    }

    let Of { base } = call.json()?;
    let archive = call.monitor.archive()?;
    ok(&json!(if base { archive.base().await? } else { archive.point().await? }))
}

pub(super) async fn verified(call: Call) -> Answer {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Of {
        failure: Option<String>,
    }

    let Of { failure } = call.json()?;
    call.monitor.archive()?.note_verification(failure.as_deref()).await?;
    ok(&json!({}))
}

pub(super) async fn report(call: Call) -> Answer {
    ok(&call.monitor.archive()?.report().await?)
}

pub(super) async fn written(call: Call) -> Answer {
    let of: OfWritten = call.query()?;
    Ok(lines(&call.head, call.permit, move |out| of.write_to(&call.monitor, out)))
}

pub(super) async fn drop_points(call: Call) -> Answer {
    let dropped: Dropped = call.json()?;
    ok(&to_the_end(call.permit, dropped.run(call.monitor)).await?)
}

pub(super) async fn retire(call: Call) -> Answer {
    call.monitor.archive()?.retire().await?;
    accepted(&json!({}))
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Dropped {
    Before(At),
    Timeline(TimelineId),
}

impl Dropped {
    async fn run(self, monitor: Monitor) -> Result<Value, Problem> {
        let archive = monitor.archive()?;
        let mut answer = match self {
            Self::Before(at) => json!({ "first": archive.drop_before(at).await? }),
            Self::Timeline(id) => archive.drop_timeline(id).await.map(|()| json!({}))?,
        };
        let others = archive.other_clusters().await.map_err(|error| {
            let detail = format!("the objects are deleted, but other clusters in the archive may have copies: {error}");
            Problem::new(Kind::Unavailable, detail)
        })?;
        answer["other_clusters"] = json!(others);
        Ok(with_versions(answer, &monitor).await)
    }
}

/// Adds to the answer of a deletion that the store of the archive may keep the bytes.
pub(super) async fn with_versions(mut answer: Value, monitor: &Monitor) -> Value {
    if let Ok(archive) = monitor.archive()
        && archive.may_keep_versions().await
    {
        answer["may_keep_versions"] = json!(true);
    }
    answer
}

impl OfWritten {
    /// Writes a line for each entity. This blocks.
    fn write_to(self, monitor: &Monitor, out: &mut dyn Write) -> Result<Value, Problem> {
        let writes = Handle::current().block_on(async {
            // A mistyped name must not look like a type without writes.
            drop(monitor.ids(&self.r#type, "")?);
            monitor.archive()?.written(&self.r#type, self.from, self.to.unwrap_or(At::Latest)).await
        })?;
        for entity in writes.entities {
            writeln!(out, "{}", json!({ "entity": entity }))
                .map_err(|error| Problem::new(Kind::Unavailable, error.to_string()))?;
        }
        Ok(json!({ "after": writes.after, "through": writes.through }))
    }
}
