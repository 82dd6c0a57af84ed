//! The core of a region: its state in one epoch, without I/O and without a clock.
//!
//! A message takes one way: [`sessions`] → [`cells`] → handler → [`log`] or [`external`] → [`reads`], if needed → `complete`. A scan
//! goes through [`scans`] instead of a cell, and [`starts`] decides whether there is one. The parts return values and never call each other.
//! Only this file moves requests between them. It lends them to [`results`] for the step after a handler.

mod activity;
mod cell;
mod cells;
#[cfg(any(test, feature = "sim-core"))]
mod check;
mod endings;
mod external;
mod in_use;
mod intake;
mod log;
mod notes;
mod pace;
mod pauses;
mod reads;
mod reasons;
mod results;
mod scans;
mod sends;
mod sessions;
mod shares;
mod starts;
#[cfg(test)]
mod tests;
mod types;
mod weights;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

pub(super) use self::cells::Remains;
use self::cells::{Cells, Phase};
use self::external::{External, Step};
pub(super) use self::log::Batch;
use self::log::Log;
use self::notes::Notes;
pub(super) use self::pace::{ENDING_AT_ONCE_MIN, ENDINGS_PERIOD};
use self::reads::Reads;
use self::results::{EarlyAnswer, Results};
use self::scans::Scans;
pub(super) use self::sends::HeldSends;
use self::sessions::{Admitted, Sessions};
use self::starts::{NoCell, Starts, Wanted};
pub(crate) use self::types::Leaving;
use self::types::{Accepted, Answer, Change, Completion, Location, Place};
pub(super) use self::types::{
    CellKey, Input, Loaded, Opening, Outbox, Ready, Requests, Save, Started, Starting, Surroundings,
};
use super::replies::Charge;
use super::search::LeaderSearch;
use crate::base::{Caller, EntityId, NodeKey, RequestId, label, line};
use crate::cell::{HOOK_SHARD, Handled, Reply, Report};
use crate::codec::{encode_transient, tag};
use crate::entity::external::SaveError;
use crate::entity::orders::{FORBIDDEN, Order};
use crate::entity::protocol::Outcome;
use crate::entity::scan::is_scan;
use crate::entity::table::{Move, RowName, Timing};
use crate::entity::types::TypeStatus;
use crate::ledger::{Number, Refusal, Rule};
use crate::raft::LeaderId;

/// How many loads start before the region looks at the memory again. Most end at once, and then their real sizes count.
const LOADS_IN_A_ROW: usize = 16;

/// A region in one epoch. All of its state ends with it.
pub(super) struct OpenRegion {
    starts: Starts,
    sessions: Sessions,
    cells: Cells,
    log: Log,
    external: External,
    scans: Scans,
    reads: Reads,
    notes: Notes,
    /// The reports that wait until a [hold](Input::Hold) ends.
    held: Option<Vec<Input>>,
    /// Whether several results have shared the last batch or read index.
    is_sharing: bool,
    /// The number of writes that are answered and not committed.
    early: usize,
}

impl OpenRegion {
    pub(super) fn new(opening: Opening, search: LeaderSearch, node: Box<dyn Surroundings>) -> Self {
        let sessions = Sessions::new(&opening);
        let cells = Cells::new(&opening);
        let log = Log::after(Number { term: opening.leader.term, count: opening.numbered });
        let (external, scans, reads, notes, held, is_sharing, early) = Default::default();
        let starts =
            Starts { opening, node, search, is_passing_on: false, for_next_leader: Default::default(), leaving: None };
        Self { starts, sessions, cells, log, external, scans, reads, notes, held, is_sharing, early }
    }

    pub(super) fn leader(&self) -> LeaderId {
        self.starts.opening.leader
    }

    pub(super) fn has_entities(&self) -> bool {
        !self.cells.is_empty()
    }

    /// Returns when [`Input::Passivate`] may next find an idle entity.
    pub(super) fn next_idle_check(&self) -> Option<Instant> {
        self.cells.next_check()
    }

    /// Returns whether [`Input::ThinOut`] has no more entities to end.
    pub(super) fn is_thinned_out(&self) -> bool {
        self.cells.is_thinned_out()
    }

    /// Returns whether the entities with an `on_stop` have ended after a pause.
    pub(super) fn is_paused(&self) -> bool {
        self.starts.leaving.is_some() && self.with_on_stop() == 0
    }

    /// Returns the number of entities that have an `on_stop` and have not ended.
    pub(super) fn with_on_stop(&self) -> usize {
        self.cells.with_on_stop()
    }

    /// Counts the entities whose `on_stop` has yet to run or to be committed.
    pub(super) fn pending_on_stops(&self) -> usize {
        let cells = self.cells.iter().filter_map(|(_, entity)| entity.cell());
        cells.filter(|cell| cell.has_pending_on_stop()).count()
    }

    /// Returns whether all results are safe, and their answers and sends are released.
    pub(super) fn is_settled(&self) -> bool {
        self.log.is_committed() && self.reads.is_empty() && self.external.is_saved()
    }

    /// Returns whether results of handlers are not safe yet. Scans and orders continue during a hold, but their routers repeat them.
    pub(super) fn has_unsafe_results(&self) -> bool {
        self.cells.iter().any(|(_, entity)| entity.cell().is_some_and(|cell| !cell.is_settled()))
    }

    /// Returns whether all records are committed, and with them everything that an early answer may have shown.
    pub(super) fn is_committed(&self) -> bool {
        self.log.is_committed()
    }

    /// Returns the number of writes that are answered and not committed.
    pub(super) fn early_answers(&self) -> usize {
        self.early
    }

    /// Returns the origins whose answers the table or the rows of running entities keep.
    pub(super) fn origins(&self) -> BTreeSet<NodeKey> {
        let mut origins = self.sessions.origins();
        origins.extend(self.external.origins().filter(|origin| !self.sessions.is_expired(*origin)));
        origins
    }

    /// Returns whether the sessions take so much room that origins may have to be evicted.
    pub(super) fn has_crowded_sessions(&self) -> bool {
        self.sessions.is_crowded()
    }

    /// Returns the size of the batches that are not proposed yet.
    pub(super) fn unproposed_bytes(&self) -> usize {
        self.log.bytes()
    }

    /// Returns the origins that should expire early. `absence` says how long an origin has belonged to no live node.
    pub(super) fn origins_to_evict(
        &self,
        absence: &dyn Fn(NodeKey) -> Duration,
        is_linked: &dyn Fn(NodeKey) -> bool,
    ) -> Vec<NodeKey> {
        self.sessions.origins_to_evict(absence, is_linked)
    }

    /// Takes one input.
    pub(super) fn handle(&mut self, now: Instant, input: Input, ready: &mut Ready) {
        match input {
            Input::Frame(from, frame) => {
                match self.sessions.frame(from, frame, self.starts.node.types(), &mut ready.answers) {
                    Some(Admitted::Request(accepted)) => self.run(now, accepted, ready),
                    Some(Admitted::GivenUp(key, delivery)) => {
                        if let Some(cell) = self.cells.get(key).and_then(|entity| entity.cell()) {
                            cell.handle().progress().cancel(delivery);
                        }
                    }
                    None => {}
                }
            }
            Input::Cell(..) | Input::Steps(_) | Input::Removals(_) | Input::RemovalsDue(_) if self.held.is_some() => {
                self.held.get_or_insert_default().push(input);
            }
            Input::Cell(key, report, charge) => self.report(now, key, report, charge, ready),
            Input::Steps(steps) => steps.into_iter().for_each(|step| _ = self.log.push_step(&step)),
            Input::Removals(steps) => ready.removals_after = self.log.defer(steps).or(ready.removals_after),
            Input::RemovalsDue(batch) => self.log.end_deferral(batch),
            Input::Loaded(starting, loaded) => self.loaded(now, &starting, loaded, ready),
            Input::Committed(batch) => {
                let mut completions = self.log.commit(batch);
                completions.drain(..).for_each(|completion| self.complete(now, completion, ready));
                self.log.reuse(completions);
                for read in self.reads.committed(self.log.committed()) {
                    self.complete(now, read, ready);
                }
                self.notes.committed(self.log.committed(), &mut ready.answers);
            }
            Input::Saved(key, Ok(())) => {
                for saved in self.external.saved(key) {
                    self.reads.push(saved, 0, self.log.proposed());
                }
            }
            Input::Saved(key, Err(why)) => self.stop_unsaved(now, key, &why, ready),
            Input::Scanned(id, outcome) => {
                self.scans.end(id);
                self.confirm_read(id, outcome);
            }
            Input::Confirmed(number, leads) => {
                for read in self.reads.ended(number, leads, self.log.committed()) {
                    self.complete(now, read, ready);
                }
            }
            Input::PeerLost(peer) => self.sessions.peer_lost(peer),
            Input::Dropped(messages) => messages.iter().for_each(|message| self.sessions.dropped(message)),
            Input::Expire(origin) => self.sessions.expire(origin),
            Input::Hold(true) => _ = self.held.get_or_insert_default(),
            Input::Hold(false) => self.held.take().into_iter().flatten().for_each(|it| self.handle(now, it, ready)),
            Input::Drain(is_draining) => self.reads.set_draining(is_draining, self.log.proposed()),
            // A pause already ends all of them.
            Input::ThinOut if self.starts.leaving.is_some() => {}
            Input::ThinOut => self.cells.thin_out(now),
            Input::EndMore => self.cells.finish_more(now),
            Input::Pause(leaving) => self.pause(now, leaving, ready),
            Input::Resume => self.resume(now, ready),
            Input::Passivate => self.cells.passivate(now),
            Input::NextRound => self.cells.round_is_due(),
            Input::EndUnusedSessions => self.sessions.order_sweep(),
            Input::ExpireNotes => self.notes.expire(now),
            Input::WakeFeeds => self.notes.all_changed(&mut ready.answers),
            Input::StartSingletons => self.start_singletons(now, ready),
        }
    }

    /// Lists the work that the inputs of a turn share, except for that of [`begin`](Self::begin).
    pub(super) fn end_turn(&mut self, now: Instant, ready: &mut Ready) {
        if self.sessions.is_sweep_due(now) {
            ready.ended_sessions = self.sessions.sweep(now, self.starts.node.types());
            self.log.set_memory_limit(self.starts.opening.replies.memory_limit());
        }
        if self.sessions.has_received_replies() {
            ready.received_replies.extend(self.sessions.take_received(self.starts.node.types()));
        }
        for accepted in self.sessions.admit(self.starts.node.types(), &mut ready.answers) {
            self.run(now, accepted, ready);
        }
        while let Some(accepted) = self.scans.next() {
            self.begin_scan(&accepted, ready);
        }
        for key in self.external.take_touched() {
            let Some(stored) = self.external.get(key) else { continue };
            stored.prune(|session| self.sessions.floor(session), |origin| self.sessions.is_expired(origin));
            match stored.next(key) {
                Some(Step::Save(save)) => ready.saves.push(save),
                Some(Step::Saved(reads)) => {
                    for read in reads {
                        self.reads.push(read, 0, self.log.proposed());
                    }
                }
                Some(Step::Failed(why)) => self.stop_unsaved(now, key, &why, ready),
                None => {}
            }
        }
        if self.reads.has_offers() {
            // This node checks its own vote after the handlers.
            let witnesses = self.starts.node.sole_witnesses();
            for read in self.reads.leave_to(&witnesses, self.leader().term, self.log.committed()) {
                self.complete(now, read, ready);
            }
        }
        self.start_loads(now, ready);
        self.cells.endings().end_turn(ready);
    }

    /// Unloads entities if the node needs memory, and lists the loads for which it has room.
    fn start_loads(&mut self, now: Instant, ready: &mut Ready) {
        // A running handler may wait for any of the loads. Results that wait for a slow disk don't, and leave memory when it catches up.
        let must_start = self.cells.take_part_in_round(now) && !self.has_unsafe_results();

        while (must_start || ready.loads.len() < LOADS_IN_A_ROW)
            && let Some(key) = self.cells.next_load(must_start)
        {
            let waiting = self.cells.get(key).map_or(&[][..], |entity| entity.waiting());
            if waiting.is_empty() || !waiting.iter().all(|accepted| self.sessions.place(accepted.id(), Place::Queue)) {
                self.cells.start_load(key, ready);
            } else {
                // All callers have given up. Under overload, such loads would keep the later ones waiting until they give up too.
                let (waiting, _) = self.cells.remove(key, now);
                self.refuse(waiting, &NoCell::Refused(Refusal::GivenUp), ready);
            }
        }
        self.cells.time_next_round(ready);
    }

    /// Returns whether results wait for [`begin`](Self::begin), and others may join them, because several have shared the last batch or
    /// read index.
    pub(super) fn expects_more(&self, can_propose: bool) -> bool {
        self.is_sharing && (can_propose && self.log.has_next() || self.reads.can_begin())
    }

    /// Returns the number of records in the next proposal.
    pub(super) fn next_records(&self) -> usize {
        self.log.next_records()
    }

    /// Lists the next proposal and the next read index.
    pub(super) fn begin(&mut self, can_propose: bool, ready: &mut Ready) {
        let reads = self.reads.waiting();
        ready.confirm = self.reads.begin();
        ready.proposal = if can_propose { self.log.next() } else { None };
        let begun = ready.proposal.as_ref().map(Batch::len).max(ready.confirm.map(|_| reads));
        self.is_sharing = begun.map_or(self.is_sharing, |results| results > 1);
    }

    /// Stops all cells, and releases the sends that are safe. Returns the search and the count of numbers for the next epoch.
    pub(super) fn close(mut self, ready: &mut Ready) -> (LeaderSearch, u64) {
        let (sends, remains) = self.cells.stop_all();
        ready.sends.extend(sends.into_iter().map(|sends| (sends, None)));
        ready.remains = remains;
        (self.starts.search, self.log.numbered())
    }

    /// Passes a request to the cell of its entity, or lets it wait for one.
    fn run(&mut self, now: Instant, mut accepted: Accepted, ready: &mut Ready) {
        let (id, entity) = (accepted.id(), &accepted.request.entity);
        if is_scan(id.session) || accepted.request.tag == FORBIDDEN {
            return self.run_without_cell(now, accepted, ready);
        }
        let (entity_type, callers) = (id.session.entity_type, accepted.request.lineage.callers());
        let is_called = |it: &Caller| it.request.session.entity_type == entity_type && it.entity == *entity;
        let found = self.cells.find(entity_type, entity);
        let cell = found.filter(|_| !callers.is_empty()).and_then(|key| self.cells.get(key)?.cell());
        let waits = |id| self.sessions.is_open(id) || cell.is_some_and(|cell| cell.handle().progress().runs_hook(id));
        // If a handler or hook of the entity waits for this answer, neither would ever continue.
        if let Some(first) = callers.iter().position(|it| is_called(it) && waits(it.request)) {
            let outcome = reasons::cycle(&callers[first..], self.starts.node.types());
            return self.sessions.finish(id, outcome, &mut ready.answers);
        }
        let is_ask = !callers.is_empty();
        // A drain of this group would wait for a caller that runs here.
        let is_hook = |id: RequestId| id.session.shard == HOOK_SHARD && id.session.origin == self.leader().node;
        let is_urgent = callers.iter().any(|it| self.sessions.is_open(it.request) || is_hook(it.request));
        if self.starts.node.types().programs().is_covered()
            && self.starts.passes_on(now, &accepted, ready)
            && !is_urgent
        {
            return self.refuse([accepted], &NoCell::Moves, ready);
        }
        let (shard, is_of_runner) = (id.session.shard, accepted.is_of_runner());
        let wanted =
            Wanted { key: self.cells.next_key(), entity_type, shard, id: entity, is_of_runner, is_awaited: false };
        let key = match found.map_or_else(|| self.activate(now, wanted, ready), Ok) {
            Ok(key) => key,
            Err(why) => return self.refuse([accepted], &why, ready),
        };
        if is_ask {
            // The caller stays in memory until it has the answer, so waiting for memory could be waiting for the caller.
            self.cells.start_load(key, ready);
        }
        if is_urgent && self.starts.leaving == Some(Leaving::HandOver) {
            self.start_for_ending_caller(now, key, &accepted, ready);
        }
        let Some(entity) = self.cells.get(key) else { return };
        if entity.phase() == Phase::HeldForNextLeader
            && let Some(outcome) = self.starts.instead_of_waiting(&accepted, is_urgent)
        {
            return self.sessions.finish(id, outcome, &mut ready.answers);
        }
        let runs = entity.phase() == Phase::Running;
        let Some((cell, ..)) = entity.live().filter(|_| runs) else {
            return match entity.queue(accepted) {
                true => _ = self.sessions.place(id, Place::Queue),
                false => self.sessions.finish(id, Outcome::Full, &mut ready.answers),
            };
        };
        let mut stored = self.external.get(key);
        if let Some(outcome) = stored.as_ref().and_then(|stored| stored.recorded(id)) {
            // The answer reveals a saved change. So it waits for a read index, like the reply of a read.
            let (answer, sends) =
                (Some(Answer { id, outcome, sent_in: None }), cell.expect(Vec::new(), &self.starts.opening.open_sends));
            self.sessions.place(id, Place::Completion);
            return drop(self.external.push(None, Completion { cell: key, version: None, answer, sends }));
        }
        if let Some(stored) = stored.as_mut().filter(|stored| stored.is_full()) {
            stored.prune(|session| self.sessions.floor(session), |origin| self.sessions.is_expired(origin));
            if stored.is_full() {
                return self.sessions.finish(id, Outcome::Full, &mut ready.answers);
            }
        }
        let guard = match accepted.guard(&self.starts.opening) {
            Ok(guard) => guard,
            Err(why) => return self.sessions.finish(id, Outcome::Refused(why), &mut ready.answers),
        };
        match cell.deliver(&mut accepted, guard, stored.is_some() || !self.starts.node.is_full(), now) {
            Ok(delivery) => {
                if self.sessions.place(id, Place::Cell(key, delivery)) {
                    cell.handle().progress().cancel(delivery);
                }
                if is_ask {
                    cell.handle().progress().note_ask(delivery, is_urgent);
                }
            }
            Err(why) => self.sessions.finish(
                id,
                reasons::undelivered(why, &accepted, &self.starts.opening.node),
                &mut ready.answers,
            ),
        }
    }

    /// Lets an entity start during a hand-over if a cell that is ending asks it. The hand-over waits for that cell, so
    /// the ask cannot wait for the next leader.
    #[cold]
    fn start_for_ending_caller(&mut self, now: Instant, key: CellKey, accepted: &Accepted, ready: &mut Ready) {
        let has_ending_caller = accepted.request.lineage.callers().iter().any(|caller| {
            match self.cells.find(caller.request.session.entity_type, &caller.entity) {
                Some(caller) => self.cells.get(caller).is_some_and(|caller| caller.phase() == Phase::Finishing),
                // A hook of another group may also be a timer, which must not keep this group from moving.
                None => self.cells.endings().has_earlier_cells(),
            }
        });
        let Some(entity) = self.cells.get(key) else { return };
        // An entity that is held for another reason must not be loaded again and again.
        if !has_ending_caller || entity.is_awaited {
            return;
        }
        entity.is_awaited = true;

        let session = accepted.id().session;
        let wanted = Wanted {
            key,
            entity_type: session.entity_type,
            shard: session.shard,
            id: entity.id(),
            is_of_runner: false,
            is_awaited: true,
        };
        if entity.phase() == Phase::HeldForNextLeader
            && let Ok(Some(load)) = self.starts.plan(now, wanted, ready)
        {
            entity.load();
            ready.loads.push(load);
        }
    }

    /// Queues a scan, or carries out an order.
    fn run_without_cell(&mut self, now: Instant, accepted: Accepted, ready: &mut Ready) {
        let (id, Accepted { session, request }) = (accepted.id(), &accepted);
        let outcome = match Order::decode(request.tag, &request.body) {
            None if request.tag == FORBIDDEN => reasons::forbidden(),
            None => {
                if self.scans.queue(accepted) {
                    self.sessions.place(id, Place::Scans);
                    return;
                }
                Outcome::Full
            }
            Some(Err(error)) => Outcome::Refused(Refusal::other(error)),
            Some(Ok(Order::Activity)) => {
                activity::of(now, session.entity_type, &request.entity, &mut self.cells, &self.sessions)
            }
            Some(Ok(Order::Watch(watch, awaited))) => {
                let entity = (session.entity_type, &request.entity);
                match self.notes.watch(now, entity, awaited, session.origin, self.sessions.peer(*session), watch) {
                    // A deposed leader would not learn of changes.
                    Some(true) => return self.confirm_read(id, reasons::flag(true)),
                    Some(false) => reasons::flag(false),
                    None => Outcome::Full,
                }
            }
            // The advice of a deposed leader can only be late, so it needs no read index.
            Some(Ok(Order::ReportCall(report))) => {
                match self.starts.node.report_call(session.entity_type, &request.entity, report) {
                    Ok(advice) => Outcome::Value(encode_transient(&advice).unwrap_or_default().into()),
                    Err(why) => Outcome::Refused(why),
                }
            }
            // If this gets lost, the row only waits as it would after a crash.
            Some(Ok(Order::SurvivedTry(survived))) => {
                self.starts.node.report_survived(session.entity_type, &request.entity, survived);
                reasons::flag(true)
            }
            Some(Ok(Order::Repair(repair))) => {
                let entity = request.entity.clone();
                let row =
                    RowName { space: repair.space(), entity_type: session.entity_type, entity, name: repair.name };
                if repair.discards && self.starts.node.belongs_to_run(&row) {
                    Outcome::Refused(Rule::DiscardOfRun.into())
                } else if !repair.discards && self.starts.node.is_carried(&row) {
                    // It is being tried already. The move would erase its mark, and so cut that try off.
                    return self.confirm(id, reasons::flag(true), 0);
                } else if let Some(due) = self.starts.node.time_of_retry(&row) {
                    let to = (!repair.discards).then(|| (Timing { due, ..Timing::default() }, String::new()));
                    let batch = self.log.push_move(Move { row, number: repair.number, to });
                    return self.confirm(id, reasons::flag(true), batch);
                } else {
                    Outcome::Refused(Refusal::other(
                        "this node does not know yet that the cluster has reminders and posts",
                    ))
                }
            }
        };
        self.sessions.finish(id, outcome, &mut ready.answers);
    }

    /// Answers a request without a cell when a batch is committed and the leadership is confirmed.
    fn confirm(&mut self, id: RequestId, outcome: Outcome, batch: u64) {
        self.sessions.place(id, Place::Completion);
        self.reads.push(Completion::without_cell(id, outcome), batch, self.log.proposed());
    }

    /// Does the same for a request that may run again, so that its caller can confirm the leadership.
    fn confirm_read(&mut self, id: RequestId, outcome: Outcome) {
        self.sessions.place(id, Place::Completion);
        self.reads.push_for(self.sessions.witness(id), Completion::without_cell(id, outcome), 0, self.log.proposed());
    }

    /// Lists a scan for the task, unless its caller has given up, or its type has not reached this node yet.
    fn begin_scan(&mut self, accepted: &Accepted, ready: &mut Ready) {
        let id = accepted.id();
        if self.sessions.place(id, Place::Scans) {
            self.sessions.finish(id, Outcome::Refused(Refusal::GivenUp), &mut ready.answers);
        } else if matches!(self.starts.node.status(id.session.entity_type), TypeStatus::Undeclared) {
            self.sessions.resend(id, &mut ready.answers);
        } else {
            return ready.scans.push((id, accepted.request.body.to_vec()));
        }
        self.scans.end(id);
    }

    /// Runs requests that have waited.
    fn run_all(&mut self, now: Instant, waiting: Vec<Accepted>, ready: &mut Ready) {
        for accepted in waiting {
            if self.sessions.resumes(accepted.id(), &mut ready.answers) {
                self.run(now, accepted, ready);
            }
        }
    }

    fn refuse(&mut self, requests: impl IntoIterator<Item = Accepted>, why: &NoCell, ready: &mut Ready) {
        for accepted in requests {
            match why.outcome(&accepted) {
                Some(outcome) => self.sessions.finish(accepted.id(), outcome, &mut ready.answers),
                None => self.sessions.resend(accepted.id(), &mut ready.answers),
            }
        }
    }

    /// Adds an entity, and queues its load unless it starts on the next leader.
    fn activate(&mut self, now: Instant, wanted: Wanted<'_>, ready: &mut Ready) -> Result<CellKey, NoCell> {
        let (entity_type, id) = (wanted.entity_type, wanted.id.clone());
        let load = self.starts.plan(now, wanted, ready)?;
        let is_singleton = load.as_ref().is_some_and(|load| load.is_singleton);

        let key = self.cells.add(entity_type, id, load);
        if is_singleton {
            // It has to run whether there is room or not.
            self.cells.start_load(key, ready);
        }
        Ok(key)
    }

    fn loaded(&mut self, now: Instant, starting: &Starting, loaded: Loaded, ready: &mut Ready) {
        let (key, mut stored) = (starting.key, None);
        let mut requests = self.cells.get(key).map(|entity| entity.requests()).unwrap_or_default();
        // Once the pause is complete, the next leader may start the entity at any moment.
        requests.are_awaited &= !self.is_paused();
        let started = match loaded {
            Loaded::Row(row) => self.starts.start(now, starting, row, requests, ready),
            Loaded::External(loaded) => {
                self.starts.start(now, starting, stored.insert(*loaded).1.row().clone(), requests, ready)
            }
            Loaded::Failed(reason) => Err(NoCell::Refused(Refusal::Other(reason))),
            Loaded::Unreadable => Err(NoCell::Later),
        };
        match started {
            Ok(Some(cell)) => {
                starting
                    .location
                    .clone()
                    .zip(stored)
                    .into_iter()
                    .for_each(|(at, row)| self.external.insert(key, at, row));
                let waiting = self.cells.start(key, cell, starting.is_singleton, now);
                self.run_all(now, waiting, ready);
                if self.starts.leaving.is_some() {
                    self.cells.finish(key, now);
                }
            }
            Ok(None) => {
                // Some of the requests may not wait for the next leader.
                let waiting = self.cells.hold(key);
                self.run_all(now, waiting, ready);
            }
            Err(why) => {
                match &why {
                    NoCell::Refused(reason) if starting.location.is_some() => {
                        tracing::warn!(
                            target: "casty::entity::region::open",
                            reason = %line(&reason),
                            "cannot load an entity"
                        );
                    }
                    NoCell::Refused(reason) if starting.is_singleton => {
                        reasons::warn_of_singleton(&starting.name, reason)
                    }
                    NoCell::Refused(_) | NoCell::Later | NoCell::Moves => {}
                }
                let (waiting, _) = self.cells.remove(key, now);
                self.refuse(waiting, &why, ready);
            }
        }
    }

    /// Starts the singletons of the group that are not running.
    fn start_singletons(&mut self, now: Instant, ready: &mut Ready) {
        for name in self.starts.node.types().singletons() {
            let (id, entity_type) = (EntityId::from(name.as_str()), tag(&name));
            let wanted = Wanted {
                key: self.cells.next_key(),
                entity_type,
                shard: 0,
                id: &id,
                is_of_runner: false,
                is_awaited: false,
            };
            if self.starts.leaving != Some(Leaving::Stop)
                && self.starts.owns(&name, 0, &id)
                && self.cells.find(entity_type, &id).is_none()
                && let Err(NoCell::Refused(reason)) = self.activate(now, wanted, ready)
            {
                self.starts.node.attempts_singleton(entity_type);
                reasons::warn_of_singleton(&name, &reason);
            }
        }
    }

    fn report(&mut self, now: Instant, key: CellKey, report: Report, charge: Option<Charge>, ready: &mut Ready) {
        // Reports of a cell that was stopped are ignored.
        let Some(entity) = self.cells.get(key) else { return };
        let is_finishing = entity.phase() == Phase::Finishing;
        // The read of a subscriber loads the entity again. An actor that has only been read does not notify, or this would never end.
        if matches!(report, Report::Restarted | Report::Gone)
            && let Some((cell, entity_type, id)) = entity.live()
            && cell.reset()
        {
            self.notes.changed(entity_type, id, &mut ready.answers);
        }
        match report {
            Report::Restarted => {}
            Report::Changed => {
                if let Some((cell, entity_type, id)) = entity.live() {
                    cell.changed();
                    self.notes.changed(entity_type, id, &mut ready.answers);
                }
            }
            Report::Handled(handled @ Handled { reply: Reply::Refused(Refusal::NewerEntry(_)), .. }) => {
                self.met_new_entry(now, key, handled, ready);
            }
            Report::Handled(handled) => self.handled(now, key, handled, charge, ready),
            Report::Postponed(id) => {
                entity.live().into_iter().for_each(|(cell, ..)| cell.handled(now));
                self.sessions.postpone(id, charge, &mut ready.answers);
            }
            Report::Gone => {
                if let Some(waiting) = entity.ended() {
                    let left: Vec<_> = self.sessions.in_cell(key).chain(waiting.iter().map(Accepted::id)).collect();
                    left.into_iter().for_each(|id| self.sessions.resend(id, &mut ready.answers));
                }
                if entity.is_over() {
                    self.replace(now, key, ready);
                }
            }
            Report::Stays => {
                let waiting = self.cells.keep(key, now);
                self.run_all(now, waiting, ready);
            }
        }
        if is_finishing {
            self.cells.endings().progressed(key);
        }
    }

    /// Handles the refusal of code that needs a newer program. If the group can move, the next leader gets the request and all later ones.
    #[cold]
    fn met_new_entry(&mut self, now: Instant, key: CellKey, handled: Handled, ready: &mut Ready) {
        let Reply::Refused(Refusal::NewerEntry(entry)) = &handled.reply else { return };
        let Some(entity) = self.cells.get(key) else { return };
        let is_awaited = entity.is_awaited;
        let Some((cell, entity_type, id)) = entity.live() else { return };
        let moves = self.starts.passes_entry_on(now, entity_type, entry, ready);

        // The request stays open, so the end of the cell has it sent again. That would not help a caller for whom the hand-over waits.
        if moves && handled.cause.request().is_some() && !is_awaited {
            self.starts.for_next_leader.insert((entity_type, id.clone()));
            return self.cells.finish_early(key, now);
        }

        cell.handle().progress().continue_after_refusal();
        self.handled(now, key, handled, None, ready);
    }

    /// Passes the result of a handler or hook to the part in which it waits until it is safe.
    fn handled(&mut self, now: Instant, key: CellKey, handled: Handled, charge: Option<Charge>, ready: &mut Ready) {
        let Some((cell, entity_type, entity)) = self.cells.get(key).and_then(|entity| entity.live()) else { return };
        let request = handled.cause.request();
        let is_resized = handled.write.is_some() && cell.is_resized();
        let results = Results {
            key,
            cell,
            entity_type,
            entity,
            sessions: &mut self.sessions,
            log: &mut self.log,
            external: &mut self.external,
            reads: &mut self.reads,
            notes: &mut self.notes,
            open_sends: &self.starts.opening.open_sends,
        };
        match results.push(now, handled, charge, &mut ready.answers) {
            Ok(None) => {}
            Ok(Some(EarlyAnswer { id, outcome })) => {
                // The request stays open. Until the record is committed, no replica can tell that it was answered.
                self.early += 1;
                self.sessions.answer(id, outcome, &mut ready.answers);
            }
            Err(error) => {
                // The cell has a change that cannot be committed. Only a restart from the committed state corrects it.
                tracing::error!(
                    target: "casty::entity::region::open",
                    entity = %label(&entity.as_str()),
                    error = %line(&error),
                    "cannot commit a change; the region reopens"
                );
                ready.must_close = true;
                if let Some(id) = request {
                    let outcome = Outcome::Refused(Refusal::Other(format!("cannot commit the change: {error}")));
                    self.sessions.finish(id, outcome, &mut ready.answers);
                }
            }
        }
        if is_resized {
            self.cells.resize(key);
        }
    }

    /// Releases a result that is safe.
    fn complete(&mut self, now: Instant, completion: Completion, ready: &mut Ready) {
        let Completion { cell: key, version, answer, sends } = completion;
        self.early -= usize::from(answer.as_ref().is_some_and(|answer| answer.sent_in.is_some()));
        answer.into_iter().for_each(|answer| self.sessions.complete(answer, &mut ready.answers));
        let Some(entity) = self.cells.get(key) else { return ready.sends.extend(sends.map(|sends| (sends, None))) };
        if let Some((cell, entity_type, id)) = entity.live() {
            version.into_iter().for_each(|_| self.notes.changed(entity_type, id, &mut ready.answers));
            ready
                .sends
                .extend(cell.complete(version, sends).into_iter().map(|sends| (sends, Some(cell.handle().clone()))));
        }
        if entity.is_over() {
            self.replace(now, key, ready);
        }
    }

    /// Removes an entity. The requests that have waited for it start it again.
    fn replace(&mut self, now: Instant, key: CellKey, ready: &mut Ready) {
        self.external.remove(key);
        let (waiting, _) = self.cells.remove(key, now);
        self.run_all(now, waiting, ready);
    }

    /// Stops a cell whose row was not saved, because its state is ahead of the store. The next request loads the entity again.
    fn stop_unsaved(&mut self, now: Instant, key: CellKey, why: &SaveError, ready: &mut Ready) {
        let Some((at, saving, later)) = self.external.remove(key) else { return };
        tracing::warn!(
            target: "casty::entity::region::open",
            entity = %label(&at.key),
            store = %label(&at.store.name),
            why = %line(&format_args!("{why:?}")),
            "cannot save an entity; it restarts from its store"
        );
        // The save may have succeeded, or another writer has changed the row.
        self.notes.changed(tag(&at.key.entity_type), &at.key.id, &mut ready.answers);
        let (waiting, cell) = self.cells.remove(key, now);
        ready.sends.extend(cell.into_iter().flat_map(|mut cell| cell.take_safe_sends()).map(|sends| (sends, None)));
        let unsaved = later.iter().filter_map(Completion::request).chain(self.sessions.in_cell(key));
        let unsaved = unsaved.chain(waiting.iter().map(Accepted::id)).map(|id| (id, false));
        let in_save =
            saving.iter().filter_map(|completion| Some((completion.request()?, completion.version.is_some())));
        for (id, may_be_saved) in in_save.chain(unsaved).collect::<Vec<_>>() {
            match why {
                SaveError::Conflict => self.sessions.resend(id, &mut ready.answers),
                SaveError::Unknown(reason) if may_be_saved => {
                    self.sessions.finish(id, Outcome::Unknown(reason.clone()), &mut ready.answers)
                }
                SaveError::Unknown(reason) | SaveError::Unavailable(reason) => {
                    self.sessions.finish(id, Outcome::Refused(Refusal::other(reason)), &mut ready.answers);
                }
            }
        }
        if *why == SaveError::Conflict {
            self.start_singletons(now, ready);
        }
    }

    fn pause(&mut self, now: Instant, leaving: Leaving, ready: &mut Ready) {
        let suspects = self.starts.node.is_blocked().then(|| self.cells.iter()).into_iter().flatten();
        let blocking = suspects.filter_map(|(_, entity)| Some((entity.id(), entity.cell()?.handle().holds_thread()?)));
        for (entity, request) in blocking {
            reasons::log_held_thread(self.starts.opening.group, entity);
            self.sessions.report_held_thread(request, &mut ready.answers);
        }
        self.starts.leaving = Some(leaving);
        // The next leader would deliver these posts again.
        self.log.push_deferred();
        self.cells.finish_those_with_on_stop(now);
    }

    fn resume(&mut self, now: Instant, ready: &mut Ready) {
        self.starts.leaving = None;
        self.starts.is_passing_on = false;
        self.starts.for_next_leader.clear();
        self.cells.spare_the_rest();
        let held = self.cells.iter().filter(|(_, entity)| entity.phase() == Phase::HeldForNextLeader);
        held.map(|(key, _)| key).collect::<BTreeSet<_>>().into_iter().for_each(|key| self.replace(now, key, ready));
        self.start_singletons(now, ready);
    }

    /// Checks the invariants of the core. `proposed` is the batch that the task has. Returns how many open requests are given up.
    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn check(&self, proposed: Option<&Batch>) -> usize {
        let completions =
            self.log.completions(proposed).chain(self.external.completions()).chain(self.reads.completions());
        check::check(&self.sessions, &self.cells, &self.scans, completions.collect())
    }
}
