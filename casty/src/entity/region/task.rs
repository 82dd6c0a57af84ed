//! The task of a region. It opens and closes the core, passes events to it, and does its I/O.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep};

use super::commit_backlog::large_record_bytes;
use super::expiry::Expiry;
use super::gathering::Gathering;
use super::host::{OnNode, Table};
use super::memory::ROUND_PERIOD;
use super::open::{Batch, ENDINGS_PERIOD, Input, Leaving, Loaded, OpenRegion, Opening, Ready, Remains, Save, Starting};
use super::release::Releaser;
use super::search::LeaderSearch;
use super::unsent::Unsent;
use super::watching::{wait_in_test, watch};
use super::{Condition, Events, Haste, Region, RegionParts, Signal};
use crate::base::{EntityId, NodeKey, ReusableTimeout, disk_wait, label, line, spawn_blocking_boxed, spawn_boxed};
use crate::codec::decode;
use crate::entity::external::SaveError;
use crate::entity::protocol::{Announcement, Leading, Outcome, RouterMessage, append};
use crate::entity::runner::{Course, Runner, RunnerParts};
use crate::entity::table::{
    BatchOutcome, RowName, SharedState, Step, encode_drop_replies, encode_end_sessions, encode_expire, encode_loss,
    encode_split,
};
use crate::entity::{Router, scan};
use crate::ledger::Space;
use crate::net::wire::Kind;
use crate::raft::{LeaderId, Leadership, ProposeError, Proposed, Refusal};

/// How long the removal of a handled post waits for a log entry that it can share.
const REMOVAL_DELAY_MAX: Duration = Duration::from_millis(10);

/// How many times the region yields to other tasks before it begins a proposal or a read index, so that more results share it. That takes
/// microseconds on an idle node, and gives larger batches on a busy one.
const LINGER_YIELDS: usize = 5;

/// After this time, the region does not yield again. Other tasks may take long.
const LINGER_TIME: Duration = Duration::from_millis(5);

/// How many scans one turn answers itself. Further ones get tasks, so that they do not delay the writes.
const SCANS_IN_TURN: usize = 32;

/// How many entities of a closed region are dropped before other tasks run. Each wakes the task of its cell, and these fit into the queue of
/// one worker thread.
const DROPS_IN_TURN: usize = 64;

/// The delay before the region retries a request that the group refused temporarily.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// The task of a region.
pub(super) struct Task {
    region: Arc<Region>,
    parts: Arc<RegionParts>,
    router: Arc<Router>,
    releaser: Releaser,
    /// A leadership that has ended, and in which the region must not reopen. The next leader may still commit the lost
    /// proposal, so this node could not tell whether a repeated request was applied.
    ended_leader: Option<LeaderId>,
    /// How many times the region has opened.
    epoch: u64,
    open: Option<OpenRegion>,
    /// It runs while the region is open.
    runner: Option<Runner>,
    /// The course of the runner, and of the next one.
    course: Course,
    /// How many numbers the region has given to rows. It can open several times in one term.
    numbered: u64,
    ready: Ready,
    /// The batch that is being committed. It stays here when the region closes, because the region must not reopen
    /// before the result is known.
    proposed: Option<Batch>,
    /// Whether a split is being committed. The region stays closed meanwhile.
    is_splitting: bool,
    /// Whether the record of a loss is being committed.
    is_recording_loss: bool,
    /// How many times the task has yielded for the next proposal or read index, and since when.
    lingering: Option<(usize, Instant)>,
    gathering: Gathering,
    /// Until when the next proposal waits for further records.
    gathers_until: Option<Instant>,
    unsent: Unsent,
    /// The search for another leader, as the region left it when it closed.
    search: LeaderSearch,
    /// One for each [pause](super::Pause).
    pauses: Vec<Leaving>,
    /// The number of [holds](super::Hold).
    holds: usize,
    /// Each sender is dropped when its condition is met.
    watchers: Vec<(Condition, oneshot::Sender<()>)>,
    expiry: Expiry,
    /// Permits for the reads of a slow disk.
    loads: Arc<Semaphore>,
    has_stopped: bool,
}

impl Task {
    /// Creates the task of a closed region.
    pub(super) fn new(region: Arc<Region>, parts: Arc<RegionParts>, router: Arc<Router>) -> Self {
        let (releaser, unsent) = (Releaser::start(&parts.system), Unsent::new(region.clone(), parts.clone()));
        let (ended_leader, epoch, open, ready, proposed, search, pauses, holds, watchers) = Default::default();
        Self {
            region,
            parts,
            router,
            releaser,
            ended_leader,
            epoch,
            open,
            runner: None,
            course: Course::Running,
            numbered: 0,
            ready,
            proposed,
            is_splitting: false,
            is_recording_loss: false,
            lingering: None,
            gathering: Gathering::default(),
            gathers_until: None,
            unsent,
            search,
            pauses,
            holds,
            watchers,
            expiry: Expiry::default(),
            loads: Arc::new(Semaphore::new(disk_wait::DISK_READS_MAX)),
            has_stopped: false,
        }
    }

    /// Runs the region until its group stops.
    pub(super) async fn run(mut self) {
        let region = self.region.clone();
        let leadership = self.parts.group.leadership();
        let mut watching = JoinSet::new();
        let env = self.parts.system.env().clone();
        let types = &self.parts.entity_types;
        watching.spawn(
            watch(region.clone(), env.clone(), leadership.clone(), types.learned(), types.programs().watch()).boxed(),
        );
        let (mut events, mut timer) = (Events::default(), ReusableTimeout::default());
        let mut last_check = Instant::now();
        while !self.has_stopped {
            // A hand-over ends with the signal to resume. The new leadership is visible by then, and is looked at after the
            // signals were taken, so only a node that still leads starts entities again.
            std::mem::swap(&mut events, &mut *region.events.lock());
            let (now, leads) = (Instant::now(), *leadership.borrow());
            self.follow(now, leads);
            self.turn(now, &mut events);
            if !region.backlog.is_empty() {
                self.count_backlog();
            }
            if self.lingering.is_some() {
                timer.yield_now().await;
            } else if let Some(until) = self.gathers_until.take() {
                // After the time, the next turn proposes what there is.
                let _ = timer.within(until.saturating_duration_since(now), region.notify.notified()).await;
            } else if let Some(turns) = env.turns().filter(|_| !self.has_stopped) {
                turns.send_modify(|turns| *turns += 1);
                let next_check = self.open.as_ref().and_then(OpenRegion::next_idle_check);
                wait_in_test(&region, next_check, &mut last_check).boxed().await;
            } else if !self.has_stopped {
                region.notify.notified().await;
            }
        }
        self.close();
    }

    /// Lets the cells know how much still waits for a commit.
    fn count_backlog(&self) {
        let unproposed = self.open.as_ref().map_or(0, OpenRegion::unproposed_bytes);
        let proposed = self.proposed.as_ref().map_or(0, Batch::bytes);

        let events = self.region.events.lock();
        let reported = events.inputs.iter().filter_map(|(_, input)| match input {
            Input::Cell(_, report, _) => large_record_bytes(report),
            _ => None,
        });
        self.region.backlog.set(reported.sum::<usize>() + unproposed + proposed);
    }

    /// Opens or closes the region when this node starts or stops leading the group.
    fn follow(&mut self, now: Instant, leadership: Leadership) {
        if self.open.as_ref().is_some_and(|open| Some(open.leader()) != leadership.ours) {
            self.close();
        }
        if let (Some(leader), None, None) = (leadership.ours, &self.open, &self.proposed)
            && self.ended_leader != Some(leader)
            && !self.is_splitting
        {
            self.open(leader);
            self.input(now, Input::Hold(self.holds > 0));
            self.input(now, Input::Drain(!matches!(self.course, Course::Running)));
            // A split can create a region after its stopping node has paused all that it had.
            let leaving = self.router.is_closing().then_some(Leaving::Stop).or(self.pauses.last().copied());
            self.input(now, leaving.map_or(Input::StartSingletons, Input::Pause));
        }
    }

    fn open(&mut self, leader: LeaderId) {
        self.epoch += 1;
        let (region, router, epoch) = (self.region.clone(), self.router.clone(), self.epoch);
        let (parts, group) = (self.parts.clone(), region.group());
        tracing::debug!(target: "casty::entity::region::task", %group, term = leader.term, epoch, "region opened");
        region.loss_term.store(parts.state.loss_term(), Ordering::Release);
        let opening = Opening {
            node: parts.node.clone(),
            group,
            buckets: group.until(parts.state.end()),
            families: router.families().unwrap_or_default(),
            leader,
            epoch,
            numbered: self.numbered,
            table: parts.state.clone(),
            live: parts.live.clone(),
            memory: parts.memory.clone(),
            replies: parts.replies.clone(),
            open_sends: router.open_sends().clone(),
            has_room: Arc::downgrade(&region.notify),
        };
        self.runner = self.start_runner(leader);
        let rows = self.runner.as_ref().map(|runner| runner.shared().clone());
        let table = Arc::new(Table {
            types: self.parts.entity_types.clone(),
            router: router.clone(),
            group: parts.group.clone(),
            rows,
        });
        self.open = Some(OpenRegion::new(
            opening,
            self.search,
            Box::new(OnNode { region, parts, router, term: leader.term, epoch, table }),
        ));
        self.announce(Leading { group, leader, epoch, open: true });
    }

    fn start_runner(&self, leader: LeaderId) -> Option<Runner> {
        let (region, epoch) = (self.region.clone(), self.epoch);
        // In a test cluster, time passes only when the test says so.
        let has_own_time = self.parts.system.env().turns().is_none();
        let started = Runner::start(RunnerParts {
            group: self.parts.group.clone(),
            table: self.parts.state.clone(),
            types: self.parts.entity_types.clone(),
            router: self.router.clone(),
            crowding: self.parts.crowding.clone(),
            carrier: self.parts.carrier.clone(),
            opening: (leader.term, epoch),
            holds_reminders: self.parts.holds_reminders,
            course: self.course(),
            commit: Arc::new(move |steps| {
                let may_wait = has_own_time && steps.iter().all(Step::removes_post);
                region.input(epoch, if may_wait { Input::Removals(steps) } else { Input::Steps(steps) });
            }),
            transport: self.parts.transport.clone(),
        });
        if let Some(error) = started.as_ref().err().filter(|error| error.kind() != ErrorKind::Unsupported) {
            tracing::error!(
                target: "casty::entity::region::task",
                group = %self.region.group(),
                error = %line(&error),
                "cannot read the posts of a group; its reminders and posts wait"
            );
        }
        started.ok()
    }

    fn with_on_stop(&self) -> usize {
        self.open.as_ref().map_or(0, OpenRegion::with_on_stop)
    }

    /// Logs how many hooks a paused region loses by closing. The process may exit before its cells can name themselves.
    fn log_cut_off_hooks(&self) {
        // The count visits every entity, which an orderly move or split should not wait for.
        if self.pauses.is_empty() || self.with_on_stop() == 0 {
            return;
        }

        let entities = self.open.as_ref().map_or(0, OpenRegion::pending_on_stops);
        if entities > 0 {
            tracing::warn!(
                target: "casty::entity::region::task",
                group = %self.region.group(),
                entities,
                "cut off the on_stop of entities, because their group could not wait for them; their changes and sends may be lost"
            );
        }
    }

    fn close(&mut self) {
        self.log_cut_off_hooks();
        let Some(open) = self.open.take() else { return };
        let (group, leader, epoch) = (self.region.group(), open.leader(), self.epoch);
        if self.holds > 0 && open.has_unsafe_results() {
            tracing::warn!(
                target: "casty::entity::region::task",
                %group,
                "the leadership ended before the last changes were committed; early answers and the sends of handlers may be lost"
            );
        } else if open.early_answers() > 0 {
            tracing::warn!(
                target: "casty::entity::region::task",
                %group,
                requests = open.early_answers(),
                "the leadership ended before writes that were answered early were committed; they may be lost; check the load and the network of this node"
            );
        }
        self.runner = None;
        (self.search, self.numbered) = open.close(&mut self.ready);
        self.ready.sends.drain(..).for_each(|(sends, cell)| self.releaser.release(sends, cell));
        if let Some(remains) = self.ready.remains.take() {
            spawn_boxed(drop_little_by_little(remains));
        }
        self.ready = Ready { answers: std::mem::take(&mut self.ready.answers), ..Ready::default() };
        tracing::debug!(target: "casty::entity::region::task", %group, term = leader.term, epoch, "region closed");
        self.region.unstarted.clear();
        self.announce(Leading { group, leader, epoch, open: false });
    }

    /// Announces to all connected nodes whether the region is open. Other nodes get the announcement when their link
    /// comes up.
    fn announce(&self, leading: Leading) {
        // A router must know where the group ends before it sends requests.
        let next = leading.group.at(self.parts.state.end()).map(Leading::unknown);
        let leading: Vec<_> = next.into_iter().chain([leading]).collect();
        self.region.announced.lock().clone_from(&leading);
        self.router.learn(&leading);
        let announcement = Announcement { cluster_id: Some(self.parts.cluster_id), leading, ..Announcement::default() };
        self.parts.transport.broadcast(Kind::ROUTE, &mut |out| append(&announcement, out));
    }

    fn input(&mut self, now: Instant, input: Input) {
        if let Some(open) = &mut self.open {
            open.handle(now, input, &mut self.ready);
        }
    }

    /// Handles new events, and does what follows from them.
    fn turn(&mut self, now: Instant, events: &mut Events) {
        events.signals.drain(..).for_each(|signal| self.signal(now, signal));
        let epoch = self.epoch;
        events.inputs.drain(..).filter(|(of, _)| *of == epoch).for_each(|(_, input)| self.input(now, input));
        // The reports that arrived before a hold belong to handlers for which a drain has waited.
        if self.holds > 0 {
            self.input(now, Input::Hold(true));
        }
        if self.open.is_none() {
            for from in events.frames.drain(..).map(|(from, _)| from).collect::<BTreeSet<_>>() {
                self.ready.answers.entry(from).or_default().push(RouterMessage::Closed { epoch });
            }
        }
        events.frames.drain(..).for_each(|(from, frame)| self.input(now, Input::Frame(from, frame)));
        let (yields, since) = self.lingering.take().unwrap_or((0, now));
        let mut scans = 0;
        while let Some(open) = &mut self.open {
            self.parts.memory.follow_growth(now);
            open.end_turn(now, &mut self.ready);
            if !self.ready.scans.is_empty() {
                scans += self.ready.scans.len();
                self.scan(now, scans <= SCANS_IN_TURN);
                // Answered scans make room for further ones, and all share the next read index.
                continue;
            }
            self.gathers_until = self.gathering.holds(now, open.next_records());
            let can_propose = self.proposed.is_none() && self.gathers_until.is_none();
            let lingers = open.expects_more(can_propose) && yields < LINGER_YIELDS && now < since + LINGER_TIME;
            self.lingering = lingers.then_some((yields + 1, since));
            if !lingers {
                open.begin(can_propose, &mut self.ready);
            }
            let loads = std::mem::take(&mut self.ready.loads);
            self.carry_out();
            if loads.is_empty() {
                break;
            }
            loads.into_iter().for_each(|starting| self.load(now, starting));
        }
        let lost = self.unsent.send(&mut self.ready.answers, &self.router);
        if !lost.is_empty() {
            self.input(now, Input::Dropped(lost));
        }
        if std::mem::take(&mut self.ready.must_close) {
            self.close();
            self.region.notify.notify_one();
        }
        self.region.with_on_stop.store(self.with_on_stop(), Ordering::Relaxed);
        self.watchers.retain(|(is_met, to)| !to.is_closed() && !self.open.as_ref().is_none_or(is_met));
        #[cfg(feature = "sim-core")]
        if crate::base::ThreadRng::is_seeded() {
            let given_up = self.open.as_ref().map_or(0, |open| open.check(self.proposed.as_ref()));
            self.region.given_up.store(given_up, Ordering::Relaxed);
        }
    }

    fn signal(&mut self, now: Instant, signal: Signal) {
        match signal {
            Signal::Proposed(leader, epoch, result) => self.settle(now, leader, epoch, result),
            Signal::Split(first, done) => self.split(first, done),
            Signal::HasSplit(leader, result, done) => {
                self.is_splitting = false;
                if result.as_ref().is_err_and(ends_leadership) {
                    self.ended_leader = Some(leader);
                }
                // The caller may have stopped waiting.
                _ = done.send(result.is_ok());
                self.region.notify.notify_one();
            }
            Signal::RecordLoss(term) => self.record_loss(term),
            Signal::LossProposed => {
                self.is_recording_loss = false;
                let term = self.parts.state.loss_term();
                if self.region.loss_term.swap(term, Ordering::AcqRel) != term {
                    // Followers at the end of a map would otherwise notice the loss only at its next change.
                    self.input(now, Input::WakeFeeds);
                }
            }
            // If the region has closed since, the batch is dropped. It never reached the log.
            Signal::Retry => self.proposed.take().into_iter().for_each(|batch| self.propose(batch)),
            Signal::Lost(peer) => self.input(now, Input::PeerLost(peer)),
            Signal::Room(peer) => {
                self.ready.answers.entry(peer).or_default().splice(..0, self.unsent.take(peer)).for_each(drop)
            }
            Signal::ThinOut => self.input(now, Input::ThinOut),
            Signal::Pause(leaving) => {
                self.pauses.push(leaving);
                self.input(now, Input::Pause(leaving));
            }
            Signal::Resume => {
                self.pauses.pop();
                if self.pauses.is_empty() {
                    self.input(now, Input::Resume);
                }
            }
            Signal::Hold(true) => self.holds += 1,
            Signal::Hold(false) => {
                self.holds -= 1;
                if self.holds == 0 {
                    self.input(now, Input::Hold(false));
                }
            }
            Signal::Steer(course, reached) => {
                // A node that stops without a successor changes no vote, and may have no majority to wait for.
                if matches!(course, Course::HandingOver) {
                    self.input(now, Input::Drain(true));
                }
                self.steer(course, Some(reached));
            }
            Signal::Continue(_turn) => {
                self.input(now, Input::Drain(false));
                self.steer(Course::Running, None);
                self.region.gate.open();
            }
            Signal::Watch(condition, is_met) => self.watchers.push((condition, is_met)),
            Signal::Learned => self.input(now, Input::StartSingletons),
            Signal::Passivate if self.open.as_ref().is_some_and(OpenRegion::has_entities) => {
                self.parts.memory.follow_process(now);
                self.input(now, Input::Passivate);
                self.parts.system.env().report_held_threads();
            }
            Signal::Passivate => {}
            Signal::Expire => {
                self.expire();
                self.input(now, Input::ExpireNotes);
                // Singletons that have ended are restarted.
                self.input(now, Input::StartSingletons);
            }
            Signal::RelieveSessions if self.open.as_ref().is_some_and(OpenRegion::has_crowded_sessions) => {
                self.expire()
            }
            Signal::RelieveSessions => {}
            Signal::EndUnusedSessions => self.input(now, Input::EndUnusedSessions),
            Signal::Stopped => self.has_stopped = true,
        }
    }

    fn steer(&mut self, course: Course, reached: Option<oneshot::Sender<()>>) {
        self.course = course;
        if let Some(runner) = &self.runner {
            runner.steer(self.course(), reached);
        }
    }

    fn course(&self) -> Course {
        match self.course {
            // A stopping node would cut a new attempt off, even if that ends within `drain_timeout`.
            Course::Running if self.parts.carrier.is_closing() => Course::WindingDown,
            course => course,
        }
    }

    /// Begins the work that the core has listed, except for scans, loads and answers.
    fn carry_out(&mut self) {
        if let Some(batch) = self.ready.proposal.take() {
            self.propose(batch);
        }
        if !self.ready.ended_sessions.is_empty()
            && let Some(open) = &self.open
        {
            let command = encode_end_sessions(&std::mem::take(&mut self.ready.ended_sessions));
            self.parts.group.propose(open.leader(), command, Box::new(|_| {}));
        }
        if !self.ready.received_replies.is_empty()
            && let Some(open) = &self.open
        {
            let command = encode_drop_replies(&std::mem::take(&mut self.ready.received_replies));
            self.parts.group.propose(open.leader(), command, Box::new(|_| {}));
        }
        self.ready.sends.drain(..).for_each(|(sends, cell)| self.releaser.release(sends, cell));
        for Save { cell, location, revision, row } in self.ready.saves.drain(..) {
            self.region.input_after(self.epoch, async move {
                let saved = AssertUnwindSafe(location.store.save(&location.key, revision, row)).catch_unwind().await;
                Input::Saved(cell, saved.unwrap_or_else(|_| Err(SaveError::Unknown(location.panicked()))))
            });
        }
        if let Some(number) = self.ready.confirm.take()
            && let Some(leader) = self.open.as_ref().map(OpenRegion::leader)
        {
            let group = self.parts.group.clone();
            self.region.input_after(self.epoch, async move {
                let leads = group.still_leads(leader).await;
                if !leads {
                    // If this node no longer leads, its leadership ends soon, and the region closes.
                    sleep(RETRY_AFTER).await;
                }
                Input::Confirmed(number, leads)
            });
        }
        if let Some(batch) = self.ready.removals_after.take() {
            self.region.input_after(self.epoch, sleep(REMOVAL_DELAY_MAX).map(move |()| Input::RemovalsDue(batch)));
        }
        if std::mem::take(&mut self.ready.endings_progressed) {
            self.region.note_progress();
        }
        if std::mem::take(&mut self.ready.ends_more) {
            self.region.input_after(self.epoch, sleep(ENDINGS_PERIOD).map(|()| Input::EndMore));
        }
        if std::mem::take(&mut self.ready.times_round) {
            self.region.input_after(self.epoch, sleep(ROUND_PERIOD).map(|()| Input::NextRound));
        }
        if let Some(to) = self.ready.hand_over.take() {
            self.hand_over(to);
        }
    }

    /// Answers the listed scans. Those that may take long get a thread.
    fn scan(&mut self, now: Instant, has_time: bool) {
        let has_threads = self.parts.system.env().handler_threads().is_some();
        let time = self.parts.system.env().now();
        for (id, query) in std::mem::take(&mut self.ready.scans) {
            let query = decode(&query);
            let is_quick = query.as_ref().is_ok_and(scan::is_small) && !self.parts.state.reads_slowly();
            let parts = self.parts.clone();
            let answer = move || {
                scan::answer(parts.group.id(), &parts.state, &parts.entity_types, id.session.entity_type, query, time)
            };
            if is_quick && has_time {
                self.input(now, Input::Scanned(id, answer()));
                continue;
            }
            self.region.input_after(self.epoch, async move {
                let outcome = if has_threads && !is_quick { spawn_blocking_boxed(answer).await } else { Ok(answer()) };
                Input::Scanned(id, outcome.unwrap_or(Outcome::Failed))
            });
        }
    }

    /// Reads the row of an entity. If that has to wait for a database or a disk, another task does it.
    fn load(&mut self, now: Instant, mut starting: Box<Starting>) {
        let own = starting.run.layout().map_or(u32::MAX, |layout| layout.version);
        let variants = self.parts.entity_types.variants_after(starting.entity_type, own);
        if let Some(location) = starting.location.clone() {
            return self.region.input_after(self.epoch, async move {
                let loaded = AssertUnwindSafe(location.store.load(&location.key)).catch_unwind().await;
                let loaded = loaded.unwrap_or_else(|_| Err(location.panicked()));
                if let (Ok((_, stored)), Some(variants)) = (&loaded, variants)
                    && let Some(state) = &stored.row().state
                {
                    starting.need = variants.need_of(state, &stored.row().events);
                }
                Input::Loaded(starting, loaded.map_or_else(Loaded::Failed, |row| Loaded::External(Box::new(row))))
            });
        }
        // The search for variants may decode a large state.
        if !self.parts.state.reads_slowly() && variants.is_none() {
            let loaded = read_row(&self.parts.state, starting.entity_type, &starting.id);
            return self.input(now, Input::Loaded(starting, loaded));
        }
        let table = self.parts.state.clone();
        let loads = self.loads.clone();
        let has_threads = self.parts.system.env().handler_threads().is_some();
        self.region.input_after(self.epoch, async move {
            let _permit = loads.acquire().await;
            let entity_type = starting.entity_type;
            let id = starting.id.clone();
            let has_earlier_versions = starting.run.layout().is_some_and(|layout| layout.version > 1);
            let read = move || {
                if has_earlier_versions {
                    // The start of the cell looks for indexed values of these versions, on the task of the region.
                    let row = RowName { space: Space::Indexed, entity_type, entity: id.clone(), name: Bytes::new() };
                    let _ = table.entity_row(&row);
                }
                let loaded = read_row(&table, entity_type, &id);
                let (Loaded::Row(row), Some(variants)) = (&loaded, variants) else { return (loaded, None) };
                let need = row.state.as_ref().and_then(|state| variants.need_of(state, &row.events));
                (loaded, need)
            };
            let loaded = if has_threads { spawn_blocking_boxed(read).await } else { Ok(read()) };
            let (loaded, need) = loaded.unwrap_or((Loaded::Unreadable, None));
            starting.need = need;
            Input::Loaded(starting, loaded)
        });
    }

    /// Hands the leadership to another node, because its program may be able to do what this one cannot.
    fn hand_over(&self, to: NodeKey) {
        let (region, group) = (self.region.clone(), self.parts.group.clone());
        // Otherwise a build of a lower rank would hand the group back.
        self.parts.entity_types.steering().set_passed_on(true);
        let drain_timeout = self.parts.drain_timeout;
        spawn_boxed(async move {
            tracing::info!(
                target: "casty::entity::region::task",
                group = %group.id(),
                to = %label(&to),
                "handing the leadership over, because the program of this node lacks a version, a type or a handler"
            );
            region.thin_out().await;
            if let Err(error) = region.hand_over(&group, to, Haste::Orderly { drain_timeout }).await {
                tracing::warn!(
                    target: "casty::entity::region::task",
                    group = %group.id(),
                    error = %line(&error),
                    "cannot hand the leadership over"
                );
            }
        });
    }

    fn propose(&mut self, mut batch: Batch) {
        let Some(open) = &self.open else { return self.region.notify.notify_one() };
        let (region, leader, epoch) = (self.region.clone(), open.leader(), self.epoch);
        let done = move |result: Result<Proposed, ProposeError>| {
            region.signal(Signal::Proposed(leader, epoch, result.map(|proposed| proposed.output)));
        };
        self.parts.group.propose(leader, batch.command(), Box::new(done));
        self.proposed = Some(batch);
    }

    /// Proposes the record of a loss of entries up to the term `lost`, unless the table has a later one.
    fn record_loss(&mut self, lost: u64) {
        let Some(leader) = self.open.as_ref().map(OpenRegion::leader) else { return };
        // The record has the term of its leader, because no lost record can have had that one.
        let recorded = self.parts.state.loss_term();
        if self.is_recording_loss || recorded > lost || recorded == leader.term {
            return;
        }

        self.is_recording_loss = true;
        let region = self.region.clone();
        let done = move |_| region.signal(Signal::LossProposed);
        self.parts.group.propose(leader, encode_loss(leader.term), Box::new(done));
    }

    /// Closes the region and proposes a split, unless an answer that was sent early would be lost.
    fn split(&mut self, first: u8, done: oneshot::Sender<bool>) {
        let settled = self.open.as_ref().filter(|open| open.is_settled() && self.proposed.is_none());
        let Some(leader) = settled.map(OpenRegion::leader) else { return };
        self.close();
        self.is_splitting = true;
        let region = self.region.clone();
        let done = move |result: Result<Proposed, _>| region.signal(Signal::HasSplit(leader, result.map(drop), done));
        self.parts.group.propose(leader, encode_split(first, true), Box::new(done));
    }

    /// Handles the result of a proposal. After a failure, the region closes and drops all uncommitted state.
    fn settle(&mut self, now: Instant, leader: LeaderId, epoch: u64, result: Result<Bytes, ProposeError>) {
        let Some(mut batch) = self.proposed.take() else { return };
        let (group, is_open) = (self.region.group(), self.open.is_some() && self.epoch == epoch);
        match result.map(|output| BatchOutcome::decode(&output)) {
            Ok(BatchOutcome::Applied) if is_open => {
                if let Some(runner) = self.runner.as_ref().filter(|_| batch.has_steps()) {
                    runner.committed(batch.command());
                }
                // In a test cluster, time passes only when the test says so.
                if let Some(open) = self.open.as_ref().filter(|_| self.parts.system.env().turns().is_none()) {
                    self.gathering.committed(now, batch.len().saturating_add(open.next_records()));
                }
                return self.input(now, Input::Committed(batch));
            }
            Ok(outcome) => {
                if is_open {
                    tracing::warn!(
                        target: "casty::entity::region::task",
                        %group,
                        "the table refused records of a batch; the region reopens"
                    );
                }
                self.close();
                // Routers repeat their requests and get the recorded answers. The messages that the handlers sent have to
                // leave now, because no handler runs again to send them.
                batch.sends_of_applied(&outcome).for_each(|sends| self.releaser.release(sends, None));
            }
            Err(ProposeError::NotProposed {
                why: Refusal::NoQuorum | Refusal::Transferring | Refusal::Busy, ..
            }) if is_open => {
                self.proposed = Some(batch);
                let pause = self.parts.group.clone().reopens_within(RETRY_AFTER);
                return self.region.signal_after(pause.map(|()| Signal::Retry));
            }
            Err(error) => {
                tracing::debug!(
                    target: "casty::entity::region::task",
                    %group,
                    error = %line(&error),
                    "a batch was not committed"
                );
                if ends_leadership(&error) {
                    self.ended_leader = Some(leader);
                }
                self.close();
            }
        }
        // The next turn may open the region again.
        self.region.notify.notify_one();
    }

    /// Has the group drop the sessions of origins that have been gone for too long, or whose room other callers need.
    fn expire(&mut self) {
        let Some(open) = &self.open else { return self.expiry.clear() };
        let (leader, now) = (open.leader(), Instant::now());
        let mut origins = self.expiry.overdue(&open.origins(), &self.parts.origins.live(), now);
        if open.has_crowded_sessions() {
            let is_linked = |peer| self.parts.transport.is_linked(peer);
            let mut evicted = open.origins_to_evict(&|origin| self.expiry.absence(origin, now), &is_linked);
            evicted.retain(|origin| !origins.contains(origin));
            origins.append(&mut evicted);
        }

        for origin in origins {
            if let Ok(command) = encode_expire(origin) {
                tracing::info!(
                    target: "casty::entity::region::task",
                    group = %self.region.group(),
                    origin = %label(&origin),
                    "dropping the sessions of a node that is gone"
                );
                self.input(Instant::now(), Input::Expire(origin));
                self.parts.group.propose(leader, command.into(), Box::new(|_| {}));
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        // A node that stops may abort this task before it has closed the region.
        self.log_cut_off_hooks();
        let waiting = std::mem::replace(&mut *self.region.events.lock(), Events { closed: true, ..Events::default() });
        drop(waiting);
    }
}

/// Drops the entities of a closed region. If all cells were woken together, the groups of this node would wait behind them for seconds.
async fn drop_little_by_little(mut remains: Remains) {
    while (0..DROPS_IN_TURN).all(|_| remains.drop_one()) {
        yield_now().await;
    }
}

fn read_row(table: &SharedState, entity_type: u32, entity: &EntityId) -> Loaded {
    match table.row(entity_type, entity.as_str()) {
        Ok(row) => Loaded::Row(row.unwrap_or_default()),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            Loaded::Failed(format!("cannot read the state of `{}`: {error}", label(entity)))
        }
        Err(error) => {
            tracing::debug!(
                target: "casty::entity::region::task",
                entity = %label(&entity),
                error = %line(&error),
                "cannot read the state of an entity"
            );
            Loaded::Unreadable
        }
    }
}

/// Returns whether the error means that the leadership has ended.
fn ends_leadership(error: &ProposeError) -> bool {
    match error {
        ProposeError::Lost { .. } => true,
        ProposeError::NotProposed { why, .. } => matches!(why, Refusal::NotLeader { .. } | Refusal::Stopped),
    }
}
