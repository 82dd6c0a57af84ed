//! The paths of [`Admin`](super::Admin), the role that each needs, and their answers.

use std::sync::Arc;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use casty::monitor::{ClusterReport, MonitorError};
use futures_util::{StreamExt, TryStreamExt};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;

use super::audit::{self, Audit, Request};
use super::backups::{Backup, Backups, Destination};
use super::call::{answer, blocking, ok, to_the_end};
use super::controls::{Goal, OfCanary, OfWork};
use super::data::{Change, Export};
use super::erase::{self, Erase};
use super::mirrors::{OfMirror, Wait};
use super::output::{lines, of_parts, streamed};
use super::pages::{add_slash, file, probe};
use super::put_back::OfPoint;
use super::state::Entity;
use super::stuck::{self, Repair};
use super::{Config, Shared, archive, download, runs};
use crate::body::{JSON_LINES, invalid, parse_json, parse_query, read_json, read_lines};
use crate::console::{ASSETS, PAGE};
use crate::problem::{Kind, Problem};
use crate::tokens::{Holder, Role};

/// The most ids in one page.
const LISTED_IDS_MAX: usize = 1_000;

#[derive(Clone, Copy)]
enum Route {
    Live,
    Ready,
    Metrics,
    Page,
    Asset { content_type: &'static str, text: &'static str },
    Cluster,
    Chart,
    CanStop,
    Top,
    Ids,
    Entity,
    Audit,
    Flows,
    Outcomes,
    Runs,
    Run,
    CancelRuns,
    SkipUndo,
    Stuck,
    Retry,
    Discard,
    Leave,
    Remove,
    RemoveMachine,
    Backup,
    DownloadBackup,
    BackupCopy,
    Export,
    Import,
    PutBack,
    PutBackAt,
    Timelines,
    Written,
    Point,
    Verified,
    ArchiveReport,
    DropPoints,
    Retire,
    Delete,
    Erase,
    Compact,
    Canary,
    StartCanary,
    AcceptCanary,
    StopCanary,
    Pause,
    Resume,
    MirrorViews,
    MirrorWait,
    MirrorRefused,
    MirrorCopy,
    MirrorRetire,
}

impl Route {
    /// Returns the route of a path, and the role that it needs.
    fn of(path: &str, metrics: Option<Role>) -> Option<(Self, Option<Role>)> {
        Some(match path {
            "/livez" => (Self::Live, None),
            "/readyz" => (Self::Ready, None),
            "/metrics" => (Self::Metrics, metrics),
            "/" => (Self::Page, None),
            "/api/v1/cluster" => (Self::Cluster, Some(Role::View)),
            "/api/v1/chart" => (Self::Chart, Some(Role::View)),
            "/api/v1/can-stop" => (Self::CanStop, Some(Role::View)),
            "/api/v1/top" => (Self::Top, Some(Role::Inspect)),
            "/api/v1/entities" => (Self::Ids, Some(Role::Inspect)),
            "/api/v1/entity" => (Self::Entity, Some(Role::Inspect)),
            "/api/v1/audit" => (Self::Audit, Some(Role::Inspect)),
            "/api/v1/flows" => (Self::Flows, Some(Role::Inspect)),
            "/api/v1/outcomes" => (Self::Outcomes, Some(Role::Inspect)),
            "/api/v1/runs" => (Self::Runs, Some(Role::Inspect)),
            "/api/v1/run" => (Self::Run, Some(Role::Inspect)),
            "/api/v1/cancel-runs" => (Self::CancelRuns, Some(Role::Operate)),
            "/api/v1/skip-undo" => (Self::SkipUndo, Some(Role::Operate)),
            "/api/v1/stuck" => (Self::Stuck, Some(Role::Inspect)),
            "/api/v1/retry" => (Self::Retry, Some(Role::Operate)),
            "/api/v1/discard" => (Self::Discard, Some(Role::Operate)),
            "/api/v1/leave" => (Self::Leave, Some(Role::Operate)),
            "/api/v1/remove" => (Self::Remove, Some(Role::Operate)),
            "/api/v1/remove-machine" => (Self::RemoveMachine, Some(Role::Operate)),
            "/api/v1/backup" => (Self::Backup, Some(Role::Operate)),
            "/api/v1/download-backup" => (Self::DownloadBackup, Some(Role::Export)),
            "/api/v1/backup-copy" => (Self::BackupCopy, Some(Role::Export)),
            "/api/v1/export" => (Self::Export, Some(Role::Export)),
            "/api/v1/import" => (Self::Import, Some(Role::Repair)),
            "/api/v1/put-back" => (Self::PutBack, Some(Role::Repair)),
            "/api/v1/archive/put-back" => (Self::PutBackAt, Some(Role::Repair)),
            "/api/v1/archive/timelines" => (Self::Timelines, Some(Role::Inspect)),
            "/api/v1/archive/written" => (Self::Written, Some(Role::Inspect)),
            "/api/v1/archive/point" => (Self::Point, Some(Role::Operate)),
            "/api/v1/archive/verified" => (Self::Verified, Some(Role::Operate)),
            "/api/v1/archive/report" => (Self::ArchiveReport, Some(Role::Operate)),
            "/api/v1/archive/drop" => (Self::DropPoints, Some(Role::Repair)),
            "/api/v1/archive/retire" => (Self::Retire, Some(Role::Repair)),
            "/api/v1/delete" => (Self::Delete, Some(Role::Repair)),
            "/api/v1/canary" => (Self::Canary, Some(Role::View)),
            "/api/v1/canary/start" => (Self::StartCanary, Some(Role::Operate)),
            "/api/v1/canary/accept" => (Self::AcceptCanary, Some(Role::Operate)),
            "/api/v1/canary/stop" => (Self::StopCanary, Some(Role::Operate)),
            "/api/v1/pause" => (Self::Pause, Some(Role::Operate)),
            "/api/v1/resume" => (Self::Resume, Some(Role::Operate)),
            "/api/v1/erase" => (Self::Erase, Some(Role::Repair)),
            "/api/v1/compact" => (Self::Compact, Some(Role::Operate)),
            "/api/v1/mirror/views" => (Self::MirrorViews, Some(Role::Inspect)),
            "/api/v1/mirror/wait" => (Self::MirrorWait, Some(Role::Inspect)),
            "/api/v1/mirror/refused" => (Self::MirrorRefused, Some(Role::Inspect)),
            "/api/v1/mirror/copy" => (Self::MirrorCopy, Some(Role::Repair)),
            "/api/v1/mirror/retire" => (Self::MirrorRetire, Some(Role::Repair)),
            _ => {
                let &(_, content_type, text) =
                    ASSETS.iter().find(|(name, ..)| path.strip_prefix("/assets/") == Some(name))?;
                (Self::Asset { content_type, text }, None)
            }
        })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfNode {
    node: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfMachine {
    name: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfChart {
    node: Option<String>,
    #[serde(default)]
    after_ms: u64,
}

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

/// A request never names the folder of a backup.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

#[derive(Serialize)]
struct Cluster<'a> {
    #[serde(flatten)]
    report: &'a ClusterReport,
    role: Option<Role>,
    backup: Option<Backup>,
}

/// A request that has passed all checks which the routes share.
struct Admitted {
    route: Route,
    head: Parts,
    body: Bytes,
    config: Arc<Config>,
    operator: Option<Holder<Role>>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Shared {
    pub(super) async fn respond(self: Arc<Self>, head: Parts, body: axum::body::Body) -> Result<Response, Problem> {
        let config = self.config.read().clone();
        let Some((route, needed)) = Route::of(head.uri.path(), config.metrics_need_token.then_some(Role::View)) else {
            return Err(Problem::new(Kind::NotFound, "cannot find the path: it is unknown; `/` has the console"));
        };
        let changes = needed >= Some(Role::Operate) && !matches!(route, Route::Export);
        let method = if changes { Method::POST } else { Method::GET };
        if head.method != method && (&head.method, &method) != (&Method::HEAD, &Method::GET) {
            let problem = Problem::new(
                Kind::MethodNotAllowed,
                format!("cannot use this method: the path has another; use {method}"),
            );
            return Ok(problem.allowing(&[method]));
        }
        let operator = match needed {
            Some(needed) => Some(config.access.admit(&head, needed, matches!(route, Route::Export)).await?),
            None => None,
        };
        let body = match route {
            Route::Import | Route::PutBackAt => read_lines(&head.headers, body, &self.budget).await?,
            _ if changes => read_json(&head.headers, body, &self.budget).await?,
            _ => Vec::new(),
        };
        let mut body = Bytes::from(body);
        let mut recorded = None;
        let mut permit = None;
        if let Some(operator) = operator.as_ref().filter(|_| needed > Some(Role::View)) {
            let busy = |_| Problem::new(Kind::Unavailable, "cannot begin the request: too many others run; try again");
            permit = Some(self.requests.clone().try_acquire_owned().map_err(busy)?);
            // The lines of an import may have hidden values.
            let has_json = changes && !matches!(route, Route::Import | Route::PutBackAt);
            let request = Request::new(operator.name.clone(), &head, body, has_json)?;
            body = request.body();
            request.log(head.uri.path());
            if changes && request.is_change() {
                recorded = Some(request);
            }
        }
        let admitted = Admitted { route, head, body, config, operator, permit };
        let Some(request) = recorded else { return self.handle(admitted, Audit::default()).await };
        to_the_end(None, async move {
            let audit = request.begin(&self.monitor, &admitted.config).await?;
            let response = self.handle(admitted, audit.clone()).await;
            let problem = response.as_ref().err().map(|problem| problem.kind);
            audit.end(problem).await;
            response
        })
        .await
    }

    async fn handle(self: Arc<Self>, admitted: Admitted, audit: Audit) -> Result<Response, Problem> {
        let Admitted { route, head, body, config, operator, permit } = admitted;
        let monitor = &self.monitor;
        let accepted = |()| answer(StatusCode::ACCEPTED, &json!({}));
        let name = || operator.as_ref().map(|operator| operator.name.clone()).unwrap_or_default();
        let change =
            || Change { monitor: monitor.clone(), config: config.clone(), operator: name(), audit: audit.clone() };
        match route {
            Route::Live => Ok(probe(monitor.is_alive(), "the node has ended; restart its process")),
            Route::Ready => Ok(probe(config.is_ready && monitor.is_serving(), "the node starts, leaves or stops")),
            Route::Metrics => {
                let missing = || {
                    Problem::new(
                        Kind::NotFound,
                        "cannot find metrics: the program has its own recorder; see `Admin::metrics`",
                    )
                };
                let render = config.render.clone().ok_or_else(missing)?;
                Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], blocking(move || render()).await?)
                    .into_response())
            }
            Route::Page => Ok(add_slash(&head).unwrap_or_else(|| file("text/html; charset=utf-8", PAGE))),
            Route::Asset { content_type, text } => Ok(file(content_type, text)),
            Route::Cluster => {
                let role = operator.map(|operator| operator.role);
                let report = monitor.cluster().await;
                let report = if role >= Some(Role::Inspect) { &report.with_ids() } else { &*report };
                ok(&Cluster { report, role, backup: config.backups.as_ref().and_then(|backups| backups.last()) })
            }
            Route::CanStop => ok(&monitor.can_stop(&query::<OfNode>(&head)?.node).await?),
            Route::Chart => {
                let OfChart { node, after_ms } = query(&head)?;
                ok(&monitor.chart(node.as_deref(), after_ms).await?)
            }
            Route::Top => ok(&monitor.top().await?),
            Route::Ids => self.ids(query(&head)?).await,
            Route::Entity => {
                let OfEntity { r#type, id } = query(&head)?;
                let changes = audit::of_entity(monitor, &r#type, &id).await?;
                let report = monitor.entity(&r#type, &id).await.map_err(|error| audit::explain(error, &changes))?;
                blocking(move || {
                    // The work continues if the caller has gone.
                    let _permit = permit;
                    ok(&Entity::new(report, changes, config.shown.get(&r#type).map(|shown| &**shown)))
                })
                .await?
            }
            Route::Audit => ok(&query::<audit::Filter>(&head)?.list(monitor).await?),
            Route::Flows => ok(&monitor.flows().await?),
            Route::Outcomes => ok(&monitor.outcomes().await?),
            Route::Runs => ok(&monitor.runs(&query::<runs::Filter>(&head)?.into_query()?).await?),
            Route::Run => ok(&monitor.run(&query::<runs::OfRun>(&head)?.into_name()).await?),
            Route::CancelRuns => {
                let cancel = parse_json::<runs::Cancel>(&body)?.run(monitor.clone(), name(), audit);
                answer(StatusCode::ACCEPTED, &to_the_end(permit, cancel).await?)
            }
            Route::SkipUndo => {
                let skip = parse_json::<runs::Skip>(&body)?.run(monitor.clone(), name(), audit);
                answer(StatusCode::ACCEPTED, &to_the_end(permit, skip).await?)
            }
            Route::Stuck => ok(&stuck::list(monitor, &config, query(&head)?).await?),
            Route::Retry | Route::Discard => {
                let discards = matches!(route, Route::Discard);
                let repair =
                    Repair { monitor: monitor.clone(), config: config.clone(), operator: name(), audit, discards };
                answer(StatusCode::ACCEPTED, &to_the_end(permit, repair.run(parse_json(&body)?)).await?)
            }
            Route::Leave | Route::Remove => {
                let OfNode { node } = parse_json(&body)?;
                // Afterwards, the report may no longer have the node.
                let report = monitor.cluster().await;
                match route {
                    Route::Leave => monitor.ask_to_leave(&node).await?,
                    _ => monitor.remove_node(&node).await?,
                }
                let warning =
                    report.nodes.iter().find(|it| it.id.as_str() == node).and_then(|it| it.leave_warning.as_ref());
                answer(StatusCode::ACCEPTED, &warning.map_or(json!({}), |warning| json!({ "warning": warning })))
            }
            Route::RemoveMachine => accepted(monitor.remove_machine(&parse_json::<OfMachine>(&body)?.name).await?),
            Route::Backup => {
                let Nothing {} = parse_json(if body.is_empty() { b"{}" } else { &body })?;
                let missing = || {
                    Problem::new(
                        Kind::Refused,
                        "cannot begin a backup: this node has no folder for it; set `http.backup_dir`, or use `casty backup --into`",
                    )
                };
                answer(
                    StatusCode::ACCEPTED,
                    &json!({ "name": config.backups.clone().ok_or_else(missing)?.begin(monitor, Destination::Node)?.name }),
                )
            }
            Route::DownloadBackup => {
                let Nothing {} = parse_json(if body.is_empty() { b"{}" } else { &body })?;
                let backups = config.backups.clone().map_or_else(|| Backups::temporary(monitor).map(Arc::new), Ok)?;
                let download: download::Download = query(&head)?;
                let begun = backups.begin(monitor, Destination::Download)?;
                let monitor = monitor.clone();
                Ok(streamed(&head, "application/octet-stream", move |out| {
                    let _permit = permit;
                    download.send(&monitor, begun, out)
                }))
            }
            Route::BackupCopy => accepted(parse_json::<download::CopyResult>(&body)?.note(monitor)?),
            Route::Export => {
                let may_be_full = operator.as_ref().is_some_and(|operator| operator.role >= Role::Export);
                let export = Export::prepare(monitor, &config, query(&head)?, may_be_full).await?;
                let monitor = monitor.clone();
                Ok(lines(&head, permit, move |out| export.write_to(&monitor, out)))
            }
            Route::Import => ok(&to_the_end(permit, change().import(query(&head)?, body)).await?),
            Route::PutBack => {
                let of = parse_json(&body)?;
                let change = change();
                blocking(move || {
                    let _permit = permit;
                    ok(&change.put_back(of)?)
                })
                .await?
            }
            Route::PutBackAt => {
                let of: OfPoint = query(&head)?;
                let ids = of.ids_in(&body)?;
                let audit = audit.detach();
                let change = Change { audit: audit.clone(), ..change() };
                Ok(lines(&head, permit, move |out| {
                    let result = change.put_back_at(of, ids, out);
                    Handle::current().block_on(audit.end(result.as_ref().err().map(|problem| problem.kind)));
                    result
                }))
            }
            Route::Written => {
                let of: archive::OfWritten = query(&head)?;
                let monitor = monitor.clone();
                Ok(lines(&head, permit, move |out| of.write_to(&monitor, out)))
            }
            Route::Timelines => ok(&archive::list(monitor).await?),
            Route::Point => ok(&archive::point(monitor, &body).await?),
            Route::Verified => ok(&archive::verified(monitor, &body).await?),
            Route::ArchiveReport => ok(&monitor.archive()?.report().await?),
            Route::DropPoints => {
                ok(&to_the_end(permit, parse_json::<archive::Dropped>(&body)?.run(monitor.clone())).await?)
            }
            Route::Retire => accepted(monitor.archive()?.retire().await?),
            Route::Delete => {
                let OfEntity { r#type, id } = parse_json(&body)?;
                ok(&to_the_end(permit, change().delete(r#type, id)).await?)
            }
            Route::Canary => ok(&monitor.check_canary(&query::<Goal>(&head)?.into()).await?),
            Route::StartCanary => {
                let of: OfCanary = parse_json(&body)?;
                ok(&monitor.start_canary(&of.node, of.groups()).await?)
            }
            Route::AcceptCanary => {
                let Nothing {} = parse_json(if body.is_empty() { b"{}" } else { &body })?;
                ok(&json!({ "build": monitor.accept_canary().await? }))
            }
            Route::StopCanary => {
                let Nothing {} = parse_json(if body.is_empty() { b"{}" } else { &body })?;
                ok(&json!({ "left": monitor.stop_canary().await? }))
            }
            Route::Pause => {
                let OfWork { r#type, flow } = parse_json(&body)?;
                ok(&monitor.pause(&r#type, flow.as_deref()).await?)
            }
            Route::Resume => {
                let OfWork { r#type, flow } = parse_json(&body)?;
                ok(&json!({ "pauses": monitor.resume(&r#type, flow.as_deref()).await? }))
            }
            Route::Erase => ok(&to_the_end(permit, parse_json::<Erase>(&body)?.run(change())).await?),
            Route::Compact => {
                let Nothing {} = parse_json(if body.is_empty() { b"{}" } else { &body })?;
                ok(&to_the_end(permit, erase::compact(change())).await?)
            }
            Route::MirrorViews => ok(&query::<OfMirror>(&head)?.views(monitor, &config).await?),
            Route::MirrorWait => {
                let lines = query::<Wait>(&head)?.begin(monitor.clone(), &config, self.mirror_waits.clone()).await?;
                Ok(of_parts(&head, JSON_LINES, lines))
            }
            Route::MirrorRefused => ok(&query::<OfMirror>(&head)?.refused(monitor, &config).await?),
            Route::MirrorCopy => accepted(
                to_the_end(permit, parse_json::<OfMirror>(&body)?.copy(monitor.clone(), config.clone(), name()))
                    .await?,
            ),
            Route::MirrorRetire => accepted(
                to_the_end(permit, parse_json::<OfMirror>(&body)?.retire(monitor.clone(), config.clone(), name()))
                    .await?,
            ),
        }
    }

    async fn ids(&self, Page { r#type, prefix, after, limit }: Page) -> Result<Response, Problem> {
        let limit = limit.unwrap_or(50);
        if !(1..=LISTED_IDS_MAX).contains(&limit) {
            return Err(invalid(
                "the query",
                format_args!("`limit` is not between 1 and {LISTED_IDS_MAX}"),
                "correct it",
            ));
        }
        let ids = self.monitor.ids(&r#type, &prefix)?;
        let ids = if let Some(after) = after { ids.after(after) } else { ids };
        let mut ids: Vec<_> = ids.take(limit + 1).try_collect().await.map_err(MonitorError::from)?;
        let has_more = ids.len() > limit;
        ids.truncate(limit);
        ok(&json!({ "next": ids.last().filter(|_| has_more), "ids": ids }))
    }
}

fn query<T: DeserializeOwned>(head: &Parts) -> Result<T, Problem> {
    parse_query(head.uri.query().unwrap_or_default())
}
