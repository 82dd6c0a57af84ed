//! Waits for mirrors, lists their refused rows, and copies or retires them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use casty::mirror::{Mirror, MirrorError, RefusedRow};
use casty::monitor::{Monitor, MonitorError};
use casty::text::label;
use futures_util::{FutureExt, Stream, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::Config;
use super::call::{Answer, Call, accepted, ok, to_the_end};
use super::output::{last_line, of_parts};
use crate::body::{JSON_LINES, invalid};
use crate::problem::{Kind, Problem};

/// The most requests that wait for mirrors at a time.
pub(super) const MIRROR_WAITS_MAX: usize = 64;

/// The longest time for which one request waits for a mirror.
const MIRROR_WAIT_MAX: Duration = Duration::from_secs(24 * 3_600);

/// How long a request waits that names no time.
const DEFAULT_WAIT: Duration = Duration::from_secs(60);

/// The time between two lines of a wait. They also keep a proxy from closing the connection.
const PROGRESS_PERIOD: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfMirror {
    name: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wait {
    name: String,
    timeout_ms: Option<u64>,
}

impl From<MirrorError> for Problem {
    fn from(error: MirrorError) -> Self {
        let kind = if matches!(error, MirrorError::Unavailable { .. }) { Kind::Unavailable } else { Kind::Refused };
        Self::new(kind, error.to_string())
    }
}

pub(super) async fn views(call: Call) -> Answer {
    ok(&call.query::<OfMirror>()?.views(&call.monitor, &call.config).await?)
}

pub(super) async fn refused(call: Call) -> Answer {
    ok(&call.query::<OfMirror>()?.refused(&call.monitor, &call.config).await?)
}

pub(super) async fn wait(call: Call) -> Answer {
    let wait: Wait = call.query()?;
    let lines = wait.begin(call.monitor, &call.config, call.mirror_waits).await?;
    Ok(of_parts(&call.head, JSON_LINES, lines))
}

pub(super) async fn copy(call: Call) -> Answer {
    let of: OfMirror = call.json()?;
    to_the_end(call.permit, of.copy(call.monitor, call.config, call.operator)).await?;
    accepted(&json!({}))
}

pub(super) async fn retire(call: Call) -> Answer {
    let of: OfMirror = call.json()?;
    to_the_end(call.permit, of.retire(call.monitor, call.config, call.operator)).await?;
    accepted(&json!({}))
}

impl OfMirror {
    async fn views(self, monitor: &Monitor, config: &Config) -> Result<Value, Problem> {
        let Some(sql) = find(monitor, config, &self.name).await?.views() else {
            let detail = format!(
                "cannot write the views of the mirror `{}`: its sink has none, or this node does not run it; ask a node that does",
                label(&self.name)
            );
            return Err(Problem::new(Kind::Refused, detail));
        };
        Ok(json!({ "sql": sql }))
    }

    async fn refused(self, monitor: &Monitor, config: &Config) -> Result<Value, Problem> {
        let mut rows = find(monitor, config, &self.name).await?.refused().await?;
        for row in &mut rows {
            hide_key(row, config);
        }
        Ok(json!({ "rows": rows }))
    }

    async fn copy(self, monitor: Monitor, config: Arc<Config>, operator: Arc<str>) -> Result<(), Problem> {
        let result = find(&monitor, &config, &self.name).await?.copy().await;
        // An order that fails may have reached some groups.
        tracing::warn!(
            target: "casty_http::admin::mirrors",
            operator = %label(&operator),
            mirror = %label(&self.name),
            is_certain = result.is_ok(),
            "an operator has begun a new copy of a mirror"
        );
        Ok(result?)
    }

    async fn retire(self, monitor: Monitor, config: Arc<Config>, operator: Arc<str>) -> Result<(), Problem> {
        let result = find(&monitor, &config, &self.name).await?.retire().await;
        tracing::warn!(
            target: "casty_http::admin::mirrors",
            operator = %label(&operator),
            mirror = %label(&self.name),
            is_certain = result.is_ok(),
            "an operator has retired a mirror"
        );
        Ok(result?)
    }
}

async fn find(monitor: &Monitor, config: &Config, name: &str) -> Result<Mirror, Problem> {
    match monitor.mirror(name).await {
        // The program may still start the mirror, and a caller that waits through a restart must ask again.
        Err(MonitorError::NotFound(_)) if !config.is_ready => {
            let detail = format!("cannot find the mirror `{}`: this node is not ready; try again", label(&name));
            Err(Problem::new(Kind::Unavailable, detail))
        }
        found => Ok(found?),
    }
}

/// Removes the key of an entry, unless operators may see its map. A mirror may have fields that they may not see.
fn hide_key(row: &mut RefusedRow, config: &Config) {
    let Some(entry) = &mut row.entry else { return };
    let map = entry.split_once('[').map_or("", |(map, _)| map);
    if !config.shown.get(&row.entity_type).is_some_and(|shown| shown.shows(map)) {
        *entry = format!("{map}[…]");
    }
}

impl Wait {
    /// Returns a line with the mirror's report for each second, and then one with the result.
    ///
    /// One request covers the whole wait. Each of several short ones would also wait for the writes since the one before, and with a slow
    /// sink none might succeed.
    async fn begin(
        self,
        monitor: Monitor,
        config: &Config,
        waits: Arc<Semaphore>,
    ) -> Result<impl Stream<Item = Bytes> + Send + use<>, Problem> {
        let patience = self.timeout_ms.map_or(DEFAULT_WAIT, Duration::from_millis).min(MIRROR_WAIT_MAX);
        if patience.is_zero() {
            return Err(invalid("the query", "`timeout_ms` is 0", "give the groups time to answer"));
        }
        let busy = |_| Problem::new(Kind::Unavailable, "cannot wait for the mirror: too many others wait; try again");
        let permit = waits.try_acquire_owned().map_err(busy)?;
        let mirror = find(&monitor, config, &self.name).await?;
        let result = caught_up(mirror, patience).inspect(move |_| drop(permit)).boxed();
        Ok(stream::unfold(Some((result, monitor, self.name)), |waiting| async move {
            let (mut result, monitor, name) = waiting?;
            tokio::select! {
                biased;
                result = &mut result => Some((format!("{}\n", last_line(result)).into(), None)),
                line = progress(&monitor, &name) => Some((format!("{line}\n").into(), Some((result, monitor, name)))),
            }
        }))
    }
}

async fn caught_up(mirror: Mirror, patience: Duration) -> Result<Value, Problem> {
    let Ok(result) = timeout(patience, mirror.caught_up()).await else {
        let detail = format!(
            "the mirror `{}` has not caught up in time, and continues; see `casty mirror`, or wait longer",
            label(&mirror.name())
        );
        return Err(Problem::new(Kind::UnknownOutcome, detail));
    };
    result?;
    Ok(json!({}))
}

async fn progress(monitor: &Monitor, name: &str) -> Value {
    sleep(PROGRESS_PERIOD).await;
    let report = monitor.cluster().await;
    json!({ "mirror": report.mirrors.iter().find(|mirror| mirror.name == name) })
}
