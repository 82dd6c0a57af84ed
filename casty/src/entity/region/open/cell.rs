//! The running cell of one entity, as its region sees it.

use std::sync::Arc;

use tokio::time::Instant;

use super::sends::{HeldSends, Sends};
use super::{Accepted, Started, Starting};
use crate::actor::scope::Held;
use crate::base::EntityId;
use crate::cell::{CellHandle, Delivery, Undelivered, Write};
use crate::codec::fields::DELETE;
use crate::entity::meters::EntityMeters;
use crate::entity::open_sends::OpenSends;
use crate::entity::settings::EntityTypeSettings;
use crate::ledger::Guard;

/// The memory of an entity without state: its task, its mailbox and its entries in the region.
const ENTITY_BYTES: u32 = 2 << 10;

/// A cell, and the work that it has not completed. It stops when this is dropped.
pub(super) struct Cell {
    handle: Arc<dyn CellHandle>,
    meters: Arc<EntityMeters>,
    settings: EntityTypeSettings,
    sends: Sends,
    has_on_stop: bool,
    /// Whether the region has the changes and sends of `on_stop`.
    has_reported_stop: bool,
    /// The number of deliveries so far.
    delivered: u64,
    /// The deliveries without a report.
    unhandled: usize,
    /// The completions that wait for a commit, a save or a read index.
    incomplete: usize,
    /// The number of the batch that holds the latest record; 0 if there is none.
    last_batch: u64,
    /// The cell's version at its last delete. The table counts from there.
    deleted_at: u64,
    /// When the cell last handled a message, or got one while it had none.
    last_used: Instant,
    /// Whether all fields of the actor are persistent.
    keeps_all: bool,
    /// Whether a handler may have changed a field since the actor was created.
    has_changed: bool,
    /// Whether a database has the row. The region then keeps a copy of it.
    is_external: bool,
    /// The size of the state when the cell was last [weighed](Self::weigh).
    state_bytes: u32,
}

impl Cell {
    pub(super) fn new(starting: &Starting, Started { handle, meters, settings }: Started, now: Instant) -> Self {
        meters.started();
        let (sends, has_on_stop) = (Sends::of(starting.entity_type, &starting.id), starting.run.has_on_stop());
        let (delivered, unhandled, incomplete, last_batch, deleted_at) = Default::default();
        Self {
            handle,
            meters,
            settings,
            sends,
            has_on_stop,
            has_reported_stop: false,
            delivered,
            unhandled,
            incomplete,
            last_batch,
            deleted_at,
            last_used: now,
            keeps_all: starting.run.keeps_all(),
            has_changed: false,
            is_external: starting.location.is_some(),
            state_bytes: 0,
        }
    }

    pub(super) fn handle(&self) -> &Arc<dyn CellHandle> {
        &self.handle
    }

    pub(super) fn settings(&self) -> &EntityTypeSettings {
        &self.settings
    }

    pub(super) fn has_on_stop(&self) -> bool {
        self.has_on_stop
    }

    /// Records that the region has the changes and sends of `on_stop`.
    pub(super) fn reported_stop(&mut self) {
        self.has_reported_stop = true;
    }

    /// Returns whether stopping the cell now would cut off its `on_stop`.
    pub(super) fn has_pending_on_stop(&self) -> bool {
        // The cell reports its end only after it has dropped the actor, so it can outlive the commit of its hook.
        let is_committed = self.has_reported_stop && self.is_settled();
        self.has_on_stop && !is_committed
    }

    /// Counts the `on_stop` of this cell as lost, if it is still pending.
    pub(super) fn count_cut_off(&self) {
        if self.has_pending_on_stop() {
            self.meters.lost_on_stop();
        }
    }

    /// Estimates the memory of the entity. Its state is in the actor, and encoded in its last record.
    pub(super) fn weigh(&mut self, id: &EntityId) -> u32 {
        self.state_bytes = self.handle.progress().state_bytes();
        let copies = if self.is_external { 3 } else { 2 };
        self.state_bytes.saturating_mul(copies).saturating_add(ENTITY_BYTES + id.as_str().len() as u32)
    }

    /// Returns whether the state has changed its size since the cell was [weighed](Self::weigh).
    pub(super) fn is_resized(&self) -> bool {
        self.handle.progress().state_bytes() != self.state_bytes
    }

    pub(super) fn last_used(&self) -> Instant {
        self.last_used
    }

    /// Returns the batch that has to be committed before a read may show the state of this cell.
    pub(super) fn last_batch(&self) -> u64 {
        self.last_batch
    }

    /// Passes a request to the cell. Returns the number of the delivery.
    pub(super) fn deliver(
        &mut self,
        accepted: &mut Accepted,
        guard: Option<Box<Guard>>,
        writable: bool,
        now: Instant,
    ) -> Result<u64, Undelivered> {
        let (request, lineage) = (accepted.id(), std::mem::take(&mut accepted.request.lineage));
        let delivery = Delivery { request, tag: accepted.request.tag, body: &accepted.request.body, guard, lineage };
        self.handle.deliver(delivery, writable)?;
        self.meters.queued(request.session.entity_type, &accepted.request.entity, self.delivered + 1, self.unhandled);
        if self.unhandled == 0 {
            self.last_used = now;
        }
        (self.delivered, self.unhandled) = (self.delivered + 1, self.unhandled + 1);
        Ok(self.delivered)
    }

    /// Records the report about a delivery.
    pub(super) fn handled(&mut self, now: Instant) {
        (self.unhandled, self.last_used) = (self.unhandled - 1, now);
        self.meters.taken();
    }

    /// Records that the cell has handled the message of a timer.
    pub(super) fn ticked(&mut self, now: Instant) {
        self.last_used = now;
    }

    /// Records that a handler may have changed a field.
    pub(super) fn changed(&mut self) {
        self.has_changed = true;
    }

    /// Records that the actor is gone. Returns whether the next one may have other values in the fields that are not persistent.
    pub(super) fn reset(&mut self) -> bool {
        std::mem::take(&mut self.has_changed) && !self.keeps_all
    }

    /// Records that a completion begins to wait, and numbers its sends.
    pub(super) fn expect(&mut self, sends: Vec<Held>, all: &Arc<OpenSends>) -> Option<HeldSends> {
        self.incomplete += 1;
        self.sends.number(sends, all)
    }

    /// Returns the version that the table gives the cell's next record.
    pub(super) fn version_in_table(&mut self, write: &Write) -> u64 {
        let version = write.version - self.deleted_at;
        if write.change.as_deref() == Some(DELETE) {
            self.deleted_at = write.version;
        }
        version
    }

    pub(super) fn recorded_in(&mut self, batch: u64) {
        self.last_batch = batch;
    }

    /// Records that a completion is safe. Returns the sends that may leave now, in the order of their handlers.
    pub(super) fn complete(&mut self, version: Option<u64>, sends: Option<HeldSends>) -> Vec<HeldSends> {
        self.incomplete -= 1;
        version.into_iter().for_each(|version| self.handle.progress().commit(version));
        sends.map_or_else(Vec::new, |sends| self.sends.release(sends))
    }

    /// Returns whether a delivery has no report yet.
    pub(super) fn has_deliveries(&self) -> bool {
        self.unhandled > 0
    }

    /// Returns whether all results of the cell are safe, so that the next cell can start from the row.
    pub(super) fn is_settled(&self) -> bool {
        self.incomplete == 0
    }

    /// Asks the cell to end if it has handled all of its messages, its results are safe, and its sends have left. Otherwise the next cell
    /// could start from an older state, or its sends could overtake those of this cell. Returns whether the cell was asked.
    pub(super) fn passivate_if_idle(&self, is_crowded: bool) -> bool {
        let has_sent = || self.handle.progress().has_come_to(0, self.sends.numbered());
        let is_idle = self.unhandled == 0 && self.is_settled() && has_sent();
        if is_idle {
            self.meters.passivated(is_crowded);
            self.handle.passivate();
        }
        is_idle
    }

    /// Takes the sends that are safe, but wait for earlier ones that never will be. Their handlers do not run again.
    pub(super) fn take_safe_sends(&mut self) -> impl Iterator<Item = HeldSends> + use<> {
        self.sends.take_ready()
    }

    /// Returns the number of deliveries without a report, and of completions that wait.
    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn work(&self) -> (usize, usize) {
        (self.unhandled, self.incomplete)
    }
}

impl Drop for Cell {
    fn drop(&mut self) {
        self.meters.ended(self.unhandled);
        self.handle.stop();
    }
}
