//! Connects the core of a region with its node: answers its questions, starts its cells, and takes their reports.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tracing::Span;

use super::commit_backlog::large_record_bytes;
use super::open::{CellKey, Input, Requests, Started, Starting, Surroundings};
use super::{Region, RegionParts};
use crate::actor::HandlerTime;
use crate::base::{
    BoxError, CallContext, EntityId, Level, Lineage, NodeKey, RequestId, SessionId, Work, stable_hash_parts,
};
use crate::cell::{CellParts, HOOK_SHARD, HandlerGate, HandlerOutcome, Host, HungHandlers, Report};
use crate::entity::api::handle::EntityPath;
use crate::entity::meters::EntityMeters;
use crate::entity::orders::{Advice, CallReport, Mark, SurvivedTry};
use crate::entity::programs::Lack;
use crate::entity::runner;
use crate::entity::table::{Row, RowName};
use crate::entity::tracer::{Tracer, log_span};
use crate::entity::types::TypeStatus;
use crate::entity::{EntityTypes, Router};
use crate::ledger::{Action, Space, StoredMessage, StoredReminder, millis, unpack};
use crate::ledger::{FlowOf, GroupView, NoTable, Refusal};
use crate::ledger::{Rows, RunEvent, Skipped};
use crate::raft::{Group, LeaderId};
use crate::state::{NewEntries, maps_in, narrow};

/// The node, as the core of one epoch sees it.
pub(super) struct OnNode {
    pub(super) region: Arc<Region>,
    pub(super) parts: Arc<RegionParts>,
    pub(super) router: Arc<Router>,
    pub(super) term: u64,
    pub(super) epoch: u64,
    pub(super) table: Arc<Table>,
}

/// The table of a group, as the cells of one epoch use it. They hold it weakly, because a handler can outlast its node.
pub(super) struct Table {
    pub(super) group: Arc<Group>,
    pub(super) types: EntityTypes,
    pub(super) router: Arc<Router>,
    /// `None` if the store cannot list its rows.
    pub(super) rows: Option<Arc<runner::Shared>>,
}

impl Surroundings for OnNode {
    fn types(&self) -> &EntityTypes {
        &self.parts.entity_types
    }

    fn status(&self, entity_type: u32) -> TypeStatus {
        self.types().get(entity_type)
    }

    fn attempts_singleton(&self, entity_type: u32) {
        self.region.unstarted.attempt(entity_type);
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
            .filter(|node| *node != parts.me && parts.transport.is_linked(*node))
            .collect()
    }

    fn able_voters(&self, entity_type: u32, lack: Lack) -> Vec<NodeKey> {
        let mut able = self.types().programs().able(entity_type, lack);
        if able.is_empty() {
            return able;
        }
        let roster = self.parts.group.roster();
        able.retain(|node| roster.voters.contains(node) && self.parts.transport.is_linked(*node));
        // Callers wait while the next leader catches up.
        if able.iter().any(|node| roster.caught_up.contains(node)) {
            able.retain(|node| roster.caught_up.contains(node));
        }
        able
    }

    fn sole_witnesses(&self) -> Vec<NodeKey> {
        self.parts.group.sole_witnesses(LeaderId { term: self.term, node: self.parts.me })
    }

    fn message_of(&self, reminder: &RowName) -> Option<StoredMessage> {
        let stored: StoredReminder = unpack(&self.parts.state.entity_row(reminder).ok()??.content).ok()?;
        match stored.action {
            Action::Handle(message) => Some(message),
            Action::Post(_) | Action::Delete => None,
        }
    }

    fn meets_newer(&self, starting: &Starting, version: u32) {
        self.types().newer_rows().add(self.region.group(), starting.entity_type, version, &starting.id);
        self.types().newer_rows().note_need(self.region.group(), starting.entity_type, &starting.id, starting.need);
    }

    fn belongs_to_run(&self, row: &RowName) -> bool {
        self.parts.state.belongs_to_run(row).unwrap_or(true)
    }

    fn is_carried(&self, row: &RowName) -> bool {
        matches!(self.parts.state.entity_row(row), Ok(Some(stored)) if Mark::of(&stored.why).is_some())
    }

    fn report_call(&self, entity_type: u32, id: &EntityId, report: CallReport) -> Result<Advice, Refusal> {
        self.table.rows.as_ref().ok_or_else(|| Refusal::other("the group has no runner"))?.report_call(
            entity_type,
            id,
            report,
        )
    }

    fn report_survived(&self, entity_type: u32, id: &EntityId, survived: SurvivedTry) {
        if let Some(runner) = &self.table.rows {
            runner.report_survived(entity_type, id, survived);
        }
    }

    fn time_of_retry(&self, row: &RowName) -> Option<u64> {
        if self.region.level.load(Ordering::Relaxed) < Level::OPERATIONS {
            return None;
        }
        let now = millis(self.router.env().now());
        // The present time may come from a clock that is ahead. A leader with the right time would then wait for it.
        let reminder = self.parts.state.entity_row(row).ok().flatten().filter(|_| row.space == Space::Reminders);
        let planned = reminder.and_then(|stored| StoredReminder::planned_in(&stored.content));
        Some(planned.map_or(now, |planned| planned.min(now)))
    }

    fn start(&self, starting: &Starting, row: Row, requests: Requests) -> Result<Started, BoxError> {
        let &Starting { key, entity_type, shard, ref id, ref name, run, is_singleton, .. } = starting;
        let (region, system, epoch) = (self.region.clone(), self.parts.system.clone(), self.epoch);
        let meters = self.types().meters(system.name(), name);
        self.router.register_type(name);
        let route =
            Arc::new(EntityPath::of(self.router.clone(), region.group().family(), entity_type, shard, id.clone()));
        let session = SessionId { origin: self.parts.me, entity_type, shard: HOOK_SHARD };
        // Other instances of the entity have other sequences, also on other nodes and after a restart.
        let sequence = stable_hash_parts(&[&self.term.to_le_bytes(), &epoch.to_le_bytes(), &key.to_le_bytes()]);
        let table = starting.location.is_none().then(|| Arc::downgrade(&self.table));
        let new_entries = row.state.as_ref().zip(run.layout());
        let new_entries =
            new_entries.and_then(|(state, own)| self.types().new_entries(entity_type, state, own.version));
        let host = Arc::new(CellHost {
            region,
            epoch,
            key,
            entity_type,
            cluster_id: self.parts.cluster_id,
            table,
            new_entries: new_entries.map(Box::new),
            meters: meters.clone(),
            tracer: self.router.settings.tracer.clone(),
            has_news: false.into(),
        });
        let Row { version, mut state, events } = row;
        let whole = state.clone();
        let kept = match (&mut state, run.layout()) {
            (Some(state), Some(layout)) => narrow(state, layout)?,
            _ => None,
        };
        let mut held_maps = Vec::new();
        if let (Some(_), Some(whole), Some(narrowed)) = (kept, whole, &state) {
            let own = maps_in(narrowed);
            held_maps.extend(maps_in(&whole).into_iter().filter(|map| !own.contains(map)));
        }
        let handle = run.start(CellParts {
            id: id.clone(),
            version,
            state,
            events,
            kept,
            held_maps,
            is_singleton,
            first_hook: RequestId { session, sequence },
            callers: requests.callers,
            begins_later: requests.begin_with_guard,
            begins_with_repair: requests.begin_with_repair,
            host,
            route,
            system,
        })?;
        Ok(Started { handle, meters, settings: self.types().settings(entity_type) })
    }
}

/// Passes the reports of one cell to the epoch that has started it.
struct CellHost {
    region: Arc<Region>,
    epoch: u64,
    key: CellKey,
    entity_type: u32,
    cluster_id: u64,
    /// `None` if a database keeps the entity.
    table: Option<Weak<Table>>,
    new_entries: Option<Box<NewEntries>>,
    meters: Arc<EntityMeters>,
    tracer: Option<Tracer>,
    /// Whether the region has reports of the cell that it was not notified of.
    has_news: AtomicBool,
}

impl GroupView for CellHost {
    fn new_entries(&self) -> Option<NewEntries> {
        self.new_entries.as_deref().cloned()
    }

    fn level(&self) -> u16 {
        self.region.level.load(Ordering::Relaxed)
    }

    fn time_doubt(&self) -> Duration {
        self.table.as_ref().and_then(Weak::upgrade).map_or(Duration::ZERO, |table| table.router.env().time_doubt())
    }

    fn founding_id(&self) -> u64 {
        // Without a table, no record is committed.
        self.table.as_ref().and_then(Weak::upgrade).map_or(0, |table| table.types.founding_id())
    }

    fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    fn loss_term(&self) -> u64 {
        self.region.loss_term.load(Ordering::Acquire)
    }

    fn count_run(&self, flow: &'static str, event: RunEvent) {
        self.meters.count_run(flow, event);
    }

    fn count_skipped(&self, id: &EntityId, skipped: &Skipped) {
        self.meters.skipped(id, skipped);
    }

    fn warn_of_unmarked_with(&self, flow: &FlowOf, step: &str) {
        self.meters.unmarked_with(flow, step);
    }

    fn observe(
        &self,
        id: &EntityId,
        work: &Work,
        lineage: &Lineage,
        now: &dyn Fn() -> SystemTime,
    ) -> (Span, CallContext) {
        let entity_type = self.meters.entity_type();
        match &self.tracer {
            Some(tracer) => tracer.observe((entity_type, id), work, lineage, millis(now())),
            None => (log_span(entity_type, work), lineage.context().clone().untraced()),
        }
    }

    fn entity_type(&self) -> u32 {
        self.entity_type
    }

    fn rows(&self) -> Result<Arc<dyn Rows>, NoTable> {
        let table = self.table.as_ref().ok_or(NoTable::InDatabase)?;
        let table = table.upgrade().ok_or(NoTable::NotLeading)?;
        Ok(table.rows.clone().ok_or(NoTable::Unlisted)?)
    }

    fn index_id(&self, id: u64) -> u64 {
        // Without a table, no record is committed.
        let table = self.table.as_ref().and_then(Weak::upgrade);
        table.map_or(id, |table| table.types.index_id(self.entity_type, id))
    }

    fn map_bytes_max(&self) -> u64 {
        let rows = self.table.as_ref().and_then(Weak::upgrade).and_then(|table| table.rows.clone());
        // Without a table, the handler is refused for that reason.
        rows.map_or(u64::MAX, |rows| rows.map_bytes_max(self.entity_type))
    }
}

impl Host for CellHost {
    fn report(&self, report: Report) {
        let (report, charge) = self.region.replies.record(report);
        self.region.add(|events| {
            if let Some(bytes) = large_record_bytes(&report) {
                self.region.backlog.add(bytes);
            }
            events.inputs.push((self.epoch, Input::Cell(self.key, report, charge)));
        });
        self.has_news.store(true, Ordering::Relaxed);
    }

    fn singleton_started(&self) {
        self.region.unstarted.started(self.entity_type);
    }

    fn flush(&self) {
        if self.has_news.swap(false, Ordering::Relaxed) {
            self.region.notify.notify_one();
        }
    }

    fn has_room(&self, request: RequestId) -> bool {
        !self.region.replies.is_full(request.session.origin)
    }

    fn room_for_write(&self) -> Option<BoxFuture<'_, ()>> {
        if self.region.backlog.is_empty() {
            return None;
        }

        // The backlog may be this cell's own reports.
        self.flush();
        Some(self.region.backlog.room(self.region.replies.memory_limit()).boxed())
    }

    fn is_writable(&self) -> bool {
        self.table.as_ref().and_then(Weak::upgrade).is_none_or(|table| !table.group.is_full())
    }

    fn may_patch(&self) -> bool {
        // A database gets the whole row anyway.
        self.table.is_some() && self.region.level.load(Ordering::Relaxed) >= Level::PATCHES
    }

    fn may_delete(&self) -> bool {
        self.region.level.load(Ordering::Relaxed) >= Level::DELETES
    }

    fn gate(&self) -> Option<&HandlerGate> {
        Some(&self.region.gate)
    }

    fn dropped_error(&self, message: &'static str, id: &EntityId, error: &str) {
        self.meters.dropped_error(message, id, error);
    }

    fn changed(&self) {
        self.meters.changed();
    }

    fn panicked(&self, id: &EntityId) {
        self.meters.panicked(self.entity_type, id);
    }

    fn deleted(&self) {
        self.meters.deleted();
    }

    fn extended_on_stop(&self) {
        self.region.note_progress();
    }

    fn lost_on_stop(&self) {
        self.meters.lost_on_stop();
    }

    fn measure(&self, message: &'static str, outcome: HandlerOutcome, took: HandlerTime) {
        self.meters.handled(message, outcome, took);
    }

    fn holds_thread(&self, message: &'static str, blocked: Duration) {
        self.meters.blocked(message, blocked);
    }

    fn hung_handlers(&self) -> Option<&Arc<HungHandlers>> {
        Some(&self.meters.hung)
    }

    fn is_quick(&self, message: &'static str) -> bool {
        self.meters.is_quick(message)
    }
}
