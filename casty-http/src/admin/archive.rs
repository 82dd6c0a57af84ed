//! Makes, lists and drops the points of the archive.

use std::io::Write;

use casty::archive::{At, TimelineId};
use casty::monitor::Monitor;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::body::parse_json;
use crate::problem::{Kind, Problem};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfWritten {
    r#type: String,
    from: At,
    to: Option<At>,
}

pub(super) async fn list(monitor: &Monitor) -> Result<Value, Problem> {
    Ok(json!({ "timelines": monitor.archive()?.list().await? }))
}

pub(super) async fn point(monitor: &Monitor, body: &[u8]) -> Result<Value, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Of {
        #[serde(default)]
        base: bool,
    }

    let Of { base } = parse_json(body)?;
    let archive = monitor.archive()?;
    Ok(json!(if base { archive.base().await? } else { archive.point().await? }))
}

pub(super) async fn verified(monitor: &Monitor, body: &[u8]) -> Result<Value, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Of {
        failure: Option<String>,
    }

    let Of { failure } = parse_json(body)?;
    monitor.archive()?.note_verification(failure.as_deref()).await?;
    Ok(json!({}))
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Dropped {
    Before(At),
    Timeline(TimelineId),
}

impl Dropped {
    pub(super) async fn run(self, monitor: Monitor) -> Result<Value, Problem> {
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
        Ok(answer)
    }
}

impl OfWritten {
    /// Writes a line for each entity. This blocks.
    pub(super) fn write_to(self, monitor: &Monitor, out: &mut dyn Write) -> Result<Value, Problem> {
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
