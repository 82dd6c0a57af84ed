//! Connects the core of a region with its node: answers its questions, starts its cells, and takes their reports.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::open::{CellKey, Input, Started, Starting, Surroundings};
use super::{Region, RegionParts};
use crate::actor::entity::{CellParts, HandlerOutcome, HandlerTime, Host, Report};
use crate::base::{BoxError, NodeKey, RequestId};
use crate::entity::handle::EntityPath;
use crate::entity::meters::EntityMeters;
use crate::entity::table::Row;
use crate::entity::types::TypeStatus;
use crate::entity::{EntityTypes, Router};

/// The node, as the core of one epoch sees it.
pub(super) struct OnNode {
    pub(super) region: Arc<Region>,
    pub(super) parts: Arc<RegionParts>,
    pub(super) router: Arc<Router>,
    pub(super) epoch: u64,
}

impl Surroundings for OnNode {
    fn types(&self) -> &EntityTypes {
        &self.parts.entity_types
    }

    fn status(&self, entity_type: u32) -> TypeStatus {
        self.types().get(entity_type)
    }

    fn is_full(&self) -> bool {
        self.parts.group.is_full()
    }

    fn is_blocked(&self) -> bool {
        self.parts.system.env().entities_are_blocked()
    }

    fn other_voters(&self) -> Vec<NodeKey> {
        let parts = &self.parts;
        parts
            .group
            .roster()
            .voters
            .into_iter()
            .filter(|node| *node != parts.me && parts.post.is_linked(*node))
            .collect()
    }

    fn start(&self, key: CellKey, starting: &Starting, row: Row) -> Result<Started, BoxError> {
        let (Starting { entity_type, shard, id, name, run, .. }, region) = (starting, self.region.clone());
        let system = self.parts.system.clone();
        let meters = self.types().meters(system.name(), name);
        self.router.register_type(name);
        let route = Arc::new(EntityPath::of(self.router.clone(), region.group(), *entity_type, *shard, id.clone()));
        let host =
            Arc::new(CellHost { region, epoch: self.epoch, key, meters: meters.clone(), has_news: false.into() });
        let Row { version, state, events } = row;
        let handle = run.start(CellParts { id: id.clone(), version, state, events, host, route, system })?;
        Ok(Started { handle, meters, settings: self.types().settings(*entity_type) })
    }
}

/// Passes the reports of one cell to the epoch that has started it.
struct CellHost {
    region: Arc<Region>,
    epoch: u64,
    key: CellKey,
    meters: Arc<EntityMeters>,
    /// Whether the region has reports of the cell that it was not notified of.
    has_news: AtomicBool,
}

impl Host for CellHost {
    fn report(&self, report: Report) {
        let (report, charge) = self.region.replies.record(report);
        self.region.add(|events| events.inputs.push((self.epoch, Input::Cell(self.key, report, charge))));
        self.has_news.store(true, Ordering::Relaxed);
    }

    fn flush(&self) {
        if self.has_news.swap(false, Ordering::Relaxed) {
            self.region.notify.notify_one();
        }
    }

    fn has_room(&self, request: RequestId) -> bool {
        !self.region.replies.is_full(request.session.origin)
    }

    fn measure(&self, message: &'static str, outcome: HandlerOutcome, took: HandlerTime) {
        self.meters.handled(message, outcome, took);
    }

    fn holds_thread(&self, message: &'static str, blocked: Duration) {
        self.meters.blocked(message, blocked);
    }

    fn is_quick(&self, message: &'static str) -> bool {
        self.meters.is_quick(message)
    }
}
