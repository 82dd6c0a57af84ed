//! The table of the routes of [`Admin`](super::Admin). `tests/fixtures/admin` has a request and an answer for each.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::Method;

use self::Input::{Json, Lines};
use super::access::Needs::{self, AnyExportRole, AtLeast, MetricsRole, NoToken};
use super::audit::Audited::{self, Always, IfPossible, Never, UnlessDry};
use super::audit::Targets::{Erased, InLines, InRuns, Named, OfHandlers, OfKeys, WholeType};
use super::call::{Answer, Call};
use super::{
    archive, audit, backups, cluster, controls, data, download, entities, erase, hung, mirrors, pages, put_back, runs,
    stuck,
};
use crate::body::{IDS_BYTES_MAX, IMPORT_BYTES_MAX};
use crate::tokens::Role::{Export, Inspect, Operate, Repair, View};

static ROUTES: &[Route] = &[
    // Probes, metrics and the console
    get("/livez", NoToken, &pages::live),
    get("/readyz", NoToken, &pages::ready),
    get("/metrics", MetricsRole, &pages::metrics),
    get("/", NoToken, &pages::console),
    get("/assets/", NoToken, &pages::asset),
    // The cluster
    get("/api/v1/cluster", AtLeast(View), &cluster::report),
    get("/api/v1/chart", AtLeast(View), &cluster::chart),
    get("/api/v1/can-stop", AtLeast(View), &cluster::can_stop),
    get("/api/v1/audit", AtLeast(Inspect), &audit::list),
    post("/api/v1/leave", AtLeast(Operate), Json, IfPossible, &cluster::leave),
    post("/api/v1/remove", AtLeast(Operate), Json, IfPossible, &cluster::remove),
    post("/api/v1/remove-machine", AtLeast(Operate), Json, Always(Named), &cluster::remove_machine),
    // Canaries and pauses
    get("/api/v1/canary", AtLeast(View), &controls::check_canary),
    post("/api/v1/canary/start", AtLeast(Operate), Json, Always(Named), &controls::start_canary),
    post("/api/v1/canary/accept", AtLeast(Operate), Json, Always(Named), &controls::accept_canary),
    post("/api/v1/canary/stop", AtLeast(Operate), Json, IfPossible, &controls::stop_canary),
    post("/api/v1/pause", AtLeast(Operate), Json, IfPossible, &controls::pause),
    post("/api/v1/resume", AtLeast(Operate), Json, IfPossible, &controls::resume),
    // Entities
    get("/api/v1/top", AtLeast(Inspect), &entities::top),
    get("/api/v1/entities", AtLeast(Inspect), &entities::list),
    get("/api/v1/entity", AtLeast(Inspect), &entities::show),
    get("/api/v1/export", AnyExportRole, &data::export),
    post("/api/v1/import", AtLeast(Repair), Lines(IMPORT_BYTES_MAX), UnlessDry(InLines), &data::import),
    post("/api/v1/delete", AtLeast(Repair), Json, Always(Named), &entities::delete),
    post("/api/v1/erase", AtLeast(Repair), Json, UnlessDry(Erased), &erase::erase),
    post("/api/v1/compact", AtLeast(Operate), Json, IfPossible, &erase::compact),
    // Runs and stuck work
    get("/api/v1/flows", AtLeast(Inspect), &runs::flows),
    get("/api/v1/outcomes", AtLeast(Inspect), &runs::outcomes),
    get("/api/v1/runs", AtLeast(Inspect), &runs::list),
    get("/api/v1/run", AtLeast(Inspect), &runs::show),
    post("/api/v1/cancel-runs", AtLeast(Operate), Json, Always(InRuns), &runs::cancel_runs),
    post("/api/v1/skip-undo", AtLeast(Operate), Json, Always(Named), &runs::skip_undo),
    get("/api/v1/stuck", AtLeast(Inspect), &stuck::list),
    post("/api/v1/retry", AtLeast(Operate), Json, Always(OfKeys), &stuck::retry),
    post("/api/v1/discard", AtLeast(Operate), Json, Always(OfKeys), &stuck::discard),
    post("/api/v1/abort-handlers", AtLeast(Operate), Json, Always(OfHandlers), &hung::abort),
    // Backups
    post("/api/v1/backup", AtLeast(Operate), Json, Never, &backups::start),
    post("/api/v1/download-backup", AtLeast(Export), Json, Never, &download::start),
    post("/api/v1/backup-copy", AtLeast(Export), Json, Never, &download::confirm),
    post("/api/v1/put-back", AtLeast(Repair), Json, UnlessDry(Named), &put_back::from_backup),
    // The archive
    get("/api/v1/archive/timelines", AtLeast(Inspect), &archive::list),
    get("/api/v1/archive/written", AtLeast(Inspect), &archive::written),
    post("/api/v1/archive/point", AtLeast(Operate), Json, Never, &archive::point),
    post("/api/v1/archive/verified", AtLeast(Operate), Json, Never, &archive::verified),
    post("/api/v1/archive/report", AtLeast(Operate), Json, Never, &archive::report),
    post(
        "/api/v1/archive/put-back",
        AtLeast(Repair),
        Lines(IDS_BYTES_MAX),
        UnlessDry(WholeType),
        &put_back::from_archive,
    ),
    post("/api/v1/archive/drop", AtLeast(Repair), Json, Always(Named), &archive::drop_points),
    post("/api/v1/archive/retire", AtLeast(Repair), Json, Always(Named), &archive::retire),
    // Mirrors
    get("/api/v1/mirror/views", AtLeast(Inspect), &mirrors::views),
    get("/api/v1/mirror/wait", AtLeast(Inspect), &mirrors::wait),
    get("/api/v1/mirror/refused", AtLeast(Inspect), &mirrors::refused),
    post("/api/v1/mirror/copy", AtLeast(Repair), Json, Always(Named), &mirrors::copy),
    post("/api/v1/mirror/retire", AtLeast(Repair), Json, Always(Named), &mirrors::retire),
];

pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    pub(super) needs: Needs,
    pub(super) input: Input,
    pub(super) audited: Audited,
    pub(super) handler: &'static dyn Handler,
}

/// The kind of body that a route takes.
#[derive(Clone, Copy)]
pub(super) enum Input {
    /// No body. The arguments are in the query.
    Query,
    /// A JSON object with the arguments.
    Json,
    /// JSON lines of up to this many bytes. The arguments are in the query.
    Lines(usize),
}

/// An `async fn(Call) -> Answer`.
pub(super) trait Handler: Sync {
    fn handle(&self, call: Call) -> BoxFuture<'static, Answer>;
}

impl<H, F> Handler for H
where
    H: Fn(Call) -> F + Sync,
    F: Future<Output = Answer> + Send + 'static,
{
    fn handle(&self, call: Call) -> BoxFuture<'static, Answer> {
        self(call).boxed()
    }
}

const fn get(path: &'static str, needs: Needs, handler: &'static dyn Handler) -> Route {
    Route { method: Method::GET, path, needs, input: Input::Query, audited: Never, handler }
}

const fn post(
    path: &'static str,
    needs: Needs,
    input: Input,
    audited: Audited,
    handler: &'static dyn Handler,
) -> Route {
    Route { method: Method::POST, path, needs, input, audited, handler }
}

impl Route {
    pub(super) fn of(path: &str) -> Option<&'static Self> {
        ROUTES.iter().find(|route| match route.path {
            // All files of the console share one route.
            "/assets/" => pages::find_asset(path).is_some(),
            exact => exact == path,
        })
    }
}
