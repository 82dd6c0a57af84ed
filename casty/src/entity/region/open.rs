//! An open region. All of its state ends with the leadership.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;

use super::activation::Activation;
use super::batch::{Answer, Batch, BatchEffect, Entry};
use super::cells::{CellKey, Cells};
use super::external::ExternalEntities;
use super::hand_over::Ending;
use super::intake::Intake;
use super::passivation::Idle;
use super::reads::{HandlerResult, Reads};
use super::release::Releaser;
use super::replies::CellEvent;
use super::search::LeaderSearch;
use super::sends::HeldSends;
use super::waiting_requests::WaitingRequests;
use super::{Outbox, ReadIndexResult, Region, RegionParts, Source};
use crate::actor::entity::{Effect, Undelivered, What};
use crate::actor::reply::SinkReply;
use crate::actor::{Payload, Refusal};
use crate::base::{BoxError, NodeKey, RequestId, SessionId, StableMap, label, line, spawn_boxed};
use crate::entity::Router;
use crate::entity::protocol::{Outcome, Request};
use crate::entity::table::{Record, Reply};
use crate::raft::LeaderId;

/// The largest reply, in bytes. Replies of writes are limited to far less, because they are part of the log.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// A region in one leadership.
pub(super) struct OpenRegion {
    pub(super) leader: LeaderId,
    pub(super) epoch: u64,
    /// The batches that are not proposed yet. New records go into the last one; the others are full.
    batches: VecDeque<Batch>,
    /// Whether the region has to close and reopen, because an entity is ahead of what can be committed.
    pub(super) must_close: bool,
    /// The node that may be able to run an entity that this node cannot run. The region's task hands the leadership over to it.
    pub(super) hand_over_to: Option<NodeKey>,
    /// The recent hand-overs for this reason.
    pub(super) search: LeaderSearch,
    pub(super) parts: RegionParts,
    pub(super) region: Arc<Region>,
    pub(super) router: Arc<Router>,
    pub(super) intakes: StableMap<SessionId, Intake>,
    pub(super) cells: Cells,
    pub(super) idle: Idle,
    pub(super) external: ExternalEntities,
    pub(super) reads: Reads,
    /// The number of the last committed batch.
    pub(super) committed: u64,
    pub(super) waiting_requests: WaitingRequests,
    /// Set while this node hands the group over.
    pub(super) ending: Option<Ending>,
    /// Requests whose handlers did not run, because too many replies wait for their callers.
    postponed: Vec<RequestId>,
    /// The origins whose routers confirm when a large reply has arrived.
    pub(super) confirming: BTreeSet<NodeKey>,
}

/// The changes of a handler.
struct Written<'a> {
    version: u64,
    change: Option<&'a [u8]>,
    reply: SinkReply,
    held_sends: Option<HeldSends>,
}

impl OpenRegion {
    /// Creates a region that has just opened.
    pub(super) fn new(
        leader: LeaderId,
        epoch: u64,
        parts: RegionParts,
        region: Arc<Region>,
        router: Arc<Router>,
        search: LeaderSearch,
    ) -> Self {
        Self {
            leader,
            epoch,
            cells: Cells::new(parts.live.clone()),
            idle: Idle::default(),
            batches: VecDeque::from([Batch::new(1)]),
            must_close: false,
            hand_over_to: None,
            search,
            parts,
            region,
            router,
            intakes: StableMap::default(),
            external: ExternalEntities::default(),
            reads: Reads::default(),
            committed: 0,
            waiting_requests: WaitingRequests::default(),
            ending: None,
            postponed: Vec::new(),
            confirming: BTreeSet::new(),
        }
    }

    /// Passes a request to the cell of its entity, and starts the cell if necessary.
    pub(super) fn run(&mut self, session: SessionId, request: &Request, outbox: &mut Outbox) {
        let id = RequestId { session, sequence: request.sequence };
        if let Some(refused) = self.refuse_cycle(session, request) {
            return self.answer(id, refused, outbox);
        }
        let key = match self.cells.find(session.entity_type, &request.entity) {
            Some(key) => key,
            None if self.is_loading(session.entity_type, &request.entity) => {
                return self.queue_until_loaded(session, request, outbox);
            }
            None => match self.activate(session.entity_type, session.shard, &request.entity) {
                Ok(Activation::Live(key)) => key,
                Ok(Activation::Held) => return self.hold(session, request, outbox),
                Ok(Activation::Loading) => return self.queue_until_loaded(session, request, outbox),
                // Either the declaration of the type will reach this node soon, or another node will lead. In both
                // cases the router has to send the request again.
                Ok(Activation::Undeclared | Activation::Unreadable) => return self.request_resend(&[id], outbox),
                Err(reason) => return self.answer(id, Outcome::Unavailable(reason), outbox),
            },
        };
        if self.queue_for_next_cell(key, session, request, outbox) {
            return;
        }
        if self.answer_without_handler(key, (id, request.tag), outbox) {
            return;
        }
        let Some(cell) = self.cells.get_mut(key) else { return };
        let writable = cell.external.is_some() || !self.parts.group.is_full();
        let outcome = match cell.cell.deliver(id, request.tag, &request.body, writable) {
            Ok(()) => {
                (cell.running, cell.last_used) = (cell.running + 1, Instant::now());
                self.region.callers.insert(id, &request.callers);
                cell.meters.queued();
                cell.external.iter_mut().for_each(|external| external.started(id));
                if let Some(intake) = self.intakes.get_mut(&session) {
                    intake.started(request.sequence, request.tag);
                }
                return;
            }
            Err(Undelivered::Malformed(error)) => {
                Outcome::Unavailable(Refusal::reason_to_decode(Payload::Message, &error))
            }
            Err(Undelivered::Panicked(panic)) => Outcome::Unavailable(format!(
                "cannot decode a message to `{}`: its `Deserialize` panicked: {}",
                label(&request.entity),
                line(&panic)
            )),
            // If another node has room, the node hands the group over to it (see `placement`).
            Err(Undelivered::ReadOnly) => {
                let node = &self.parts.node;
                Outcome::Unavailable(format!(
                    "there is no room on the disk of {node}, which leads the entity's group; free some space there"
                ))
            }
            Err(Undelivered::Full) => Outcome::Full,
            Err(Undelivered::Stopped) => Outcome::Unavailable(format!("`{}` is stopping", label(&request.entity))),
        };
        self.answer(id, outcome, outbox);
    }

    /// Handles an event of a cell: a handler has ended, a request was postponed, or the cell has ended or refused to.
    pub(super) fn cell_event(&mut self, source: Source, event: CellEvent, outbox: &mut Outbox, releaser: &Releaser) {
        if source.epoch != self.epoch {
            return;
        }
        let (Effect { request, what, held }, reply) = match event {
            CellEvent::Done(effect, reply) => (effect, reply),
            CellEvent::Postponed(request) => {
                if let Some(cell) = self.cells.get_mut(source.cell) {
                    cell.handled(Some(request));
                    self.postponed.push(request);
                }
                return;
            }
        };
        if let Some(id) = request.filter(|_| reply.is_some() || self.parts.replies.any())
            && self.cells.get_mut(source.cell).is_some()
        {
            self.count_reply(id, reply);
        }
        if let Some(id) = request {
            self.region.callers.remove(id);
            self.region.given_up.remove(id);
        }
        // Effects of a cell that was removed are ignored.
        let Some(cell) = self.cells.get_mut(source.cell) else { return };
        cell.handled(request);
        let held_sends = cell.sends.number(held);
        match (what, request) {
            (What::Write { version, change, reply }, request) => {
                let change = change.as_deref();
                self.write(source.cell, request, Written { version, change, reply, held_sends }, outbox);
            }
            (What::Read { reply }, Some(id)) => {
                let Some(outcome) = outcome_of(reply) else { return };
                if held_sends.is_none() && cell.answers_early() {
                    return self.answer(id, outcome, outbox);
                }
                let ended = HandlerResult { answer: Some((id, outcome)), cell: source.cell, held_sends, version: None };
                match &mut cell.external {
                    Some(external) => {
                        external.read(ended);
                        self.external.schedule_save(source.cell);
                    }
                    None => self.reads.push(ended, cell.last_batch, self.committed),
                }
            }
            (What::Refused { reason }, Some(id)) => self.answer(id, Outcome::Unavailable(reason), outbox),
            (What::Gone, _) => self.end_cell(source.cell, outbox, releaser),
            (What::Stays, _) => self.keep_cell(source.cell, Instant::now(), outbox),
            (What::Read { .. } | What::Refused { .. }, None) => {}
        }
    }

    /// Has routers send the requests again whose handlers did not run.
    pub(super) fn resend_postponed(&mut self, outbox: &mut Outbox) {
        let postponed = std::mem::take(&mut self.postponed);
        self.postpone(&postponed, outbox);
    }

    /// Handles the end of a cell.
    fn end_cell(&mut self, key: CellKey, outbox: &mut Outbox, releaser: &Releaser) {
        let Some(cell) = self.cells.get_mut(key) else { return };
        cell.ended = true;
        cell.waiting.get_or_insert_default();
        if cell.is_settled(self.committed) {
            self.remove(key, outbox, releaser);
        }
    }

    /// Releases the messages that a handler sent, in the order of the cell's handlers.
    fn release_sends(&mut self, key: CellKey, held_sends: HeldSends, releaser: &Releaser) {
        match self.cells.get_mut(key) {
            Some(cell) => {
                let leaving = cell.sends.release(held_sends);
                leaving.into_iter().for_each(|held_sends| releaser.release(held_sends, Some(cell.cell.clone())));
            }
            None => releaser.release(held_sends, None),
        }
    }

    /// Releases all messages that are ready to leave, because the region closes. Their handlers do not run again.
    pub(super) fn release_all_sends(&mut self, releaser: &Releaser) {
        self.cells.take_ready_sends().for_each(|held_sends| releaser.release(held_sends, None));
    }

    fn write(&mut self, key: CellKey, request: Option<RequestId>, written: Written<'_>, outbox: &mut Outbox) {
        let Written { version, change, reply, held_sends } = written;
        let Some(outcome) = outcome_of(reply) else { return };
        let bytes = change.map_or(0, <[u8]>::len);
        if let Some(batch) = self.batches.back().filter(|batch| !batch.has_room_for(bytes)) {
            let number = batch.number + 1;
            self.batches.push_back(Batch::new(number));
        }
        let (Some(cell), Some(batch)) = (self.cells.get_mut(key), self.batches.back_mut()) else { return };
        cell.version = version;
        let early_request = request.filter(|_| cell.answers_early());
        let early_counter = early_request.and_then(|id| self.intakes.get(&id.session)).map(Intake::counter);
        let floor = request.and_then(|id| self.intakes.get(&id.session)).map_or(0, Intake::floor);
        let reply = match &outcome {
            Outcome::Value(bytes) => Reply::Value(bytes),
            _ => Reply::Failed,
        };
        let entry = Entry { entity_type: cell.entity_type, entity: &cell.entity, floor, change, reply };
        let added = match &mut cell.external {
            Some(external) => {
                let (entity_type, entity) = (cell.entity_type, cell.entity.as_str());
                let record = Record { entity_type, entity, version, request, floor, change, reply };
                let answer = request.map(|id| (id, outcome.clone()));
                self.external.schedule_save(key);
                external.write(&record, HandlerResult { answer, cell: key, held_sends, version: Some(version) })
            }
            None => {
                cell.last_batch = batch.number;
                let answer = request.map(|id| Answer { id, outcome: outcome.clone(), early_counter });
                batch.push(&entry, BatchEffect { cell: key, version, answer, held_sends }).map_err(BoxError::from)
            }
        };
        match added {
            Ok(()) => {
                if let Some(id) = early_request {
                    // The request stays pending. Until the record is committed, no replica can tell that it was
                    // answered.
                    self.send_answer(id, outcome, outbox);
                }
            }
            Err(error) => {
                // The cell has a change that cannot be committed. Only a restart from the committed state corrects it.
                tracing::error!(entity = %label(&cell.entity), error = %line(&error), "cannot commit a change; the region reopens");
                self.must_close = true;
                if let Some(id) = request {
                    self.answer(id, Outcome::Unavailable(format!("cannot commit the change: {error}")), outbox);
                }
            }
        }
    }

    /// Returns the batch to propose next, if there is one.
    pub(super) fn next_batch(&mut self) -> Option<Batch> {
        let first = self.batches.pop_front_if(|batch| !batch.is_empty())?;
        if self.batches.is_empty() {
            self.batches.push_back(Batch::new(first.number + 1));
        }
        Some(first)
    }

    /// Handles a committed batch: sends the answers, releases the messages of the handlers, and notifies the cells.
    pub(super) fn committed(&mut self, batch: Batch, outbox: &mut Outbox, releaser: &Releaser) {
        self.committed = batch.number;
        for BatchEffect { cell, version, answer, held_sends } in batch.effects {
            if let Some(Answer { id, outcome, early_counter }) = answer {
                // The caller may have given up after the handler ended.
                self.region.given_up.remove(id);
                match self.intakes.get_mut(&id.session) {
                    Some(intake) if early_counter == Some(intake.counter()) => intake.answered(id.sequence),
                    _ => self.answer(id, outcome, outbox),
                }
            }
            if let Some(held_sends) = held_sends {
                self.release_sends(cell, held_sends, releaser);
            }
            let Some(settled) = self.cells.get_mut(cell) else { continue };
            settled.cell.committed(version);
            if settled.ended && settled.is_settled(self.committed) {
                self.remove(cell, outbox, releaser);
            }
        }
        self.reads.committed(self.committed);
        self.confirm_reads();
    }

    /// Starts a read index for the reads that wait for one.
    pub(super) fn confirm_reads(&mut self) {
        let Some(reads) = self.reads.begin() else { return };
        let (group, leader, epoch) = (self.parts.group.clone(), self.leader, self.epoch);
        let region = self.region.clone();
        spawn_boxed(async move {
            let leads = group.confirm(leader).await.is_ok();
            region.push(|events| events.read_indexes.push(ReadIndexResult { epoch, reads, leads }));
        });
    }

    /// Allows the next read index after a failed one.
    pub(super) fn retry_reads(&mut self) {
        if self.reads.has_failed() {
            self.reads.ended();
        }
    }

    /// Handles the result of a read index.
    pub(super) fn confirmed(&mut self, confirmed: ReadIndexResult, outbox: &mut Outbox, releaser: &Releaser) {
        if confirmed.epoch != self.epoch {
            return;
        }
        if !confirmed.leads {
            // If this node no longer leads, its leadership ends soon, and the region closes.
            self.reads.failed(confirmed.reads);
            self.region.retry_soon();
            return;
        }
        self.reads.ended();
        for HandlerResult { answer, cell, held_sends, version } in confirmed.reads {
            if let Some((id, outcome)) = answer {
                self.answer(id, outcome, outbox);
            }
            if let Some(held_sends) = held_sends {
                self.release_sends(cell, held_sends, releaser);
            }
            if let (Some(version), Some(cell)) = (version, self.cells.get_mut(cell)) {
                cell.cell.committed(version);
            }
        }
    }
}

/// Converts the reply of a handler. Returns `None` if the cell was stopped, in which case the caller gets no answer.
fn outcome_of(reply: SinkReply) -> Option<Outcome> {
    match reply {
        SinkReply::Value(bytes) if bytes.len() > REPLY_BYTES_MAX => {
            let refusal = Refusal::too_large(Payload::Reply, bytes.len(), REPLY_BYTES_MAX);
            Some(Outcome::Unavailable(refusal.to_string()))
        }
        SinkReply::Value(bytes) => Some(Outcome::Value(bytes.into())),
        SinkReply::TooDeep => Some(Outcome::Unavailable(Refusal::TooDeep { what: Payload::Reply }.to_string())),
        SinkReply::Unsupported(error) => Some(Outcome::Unavailable(Refusal::reason_to_encode(Payload::Reply, &error))),
        SinkReply::Failed => Some(Outcome::Failed),
        SinkReply::Displaced => Some(Outcome::Full),
        SinkReply::Stopped => None,
    }
}
