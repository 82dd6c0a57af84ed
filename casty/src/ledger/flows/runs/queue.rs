//! The turns of the runs of one flow in one entity.
//!
//! A queued run has the row that it will have when it is open, in [`Space::Queued`]. A large message is a page from the start, so giving
//! a turn moves only a small row. While a flow has runs or its [rate](super::rate) holds the next one back, one more row in that space
//! has its [`Queue`].

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::rate::Pace;
use super::{Cancel, CancelCause, Course, Origin, RunKey};
use crate::base::{Direction, RangeScan, Span, stable_hash};
use crate::ledger::flows::limits::STEP_VALUE_BYTES_MAX;
use crate::ledger::flows::{Form, RunEvent, RunRow, no_flow};
use crate::ledger::{Action, FlowOf, Ledger, Operation, Payload, Refusal, Space, StoredMessage, StoredReminder, When};
use crate::ledger::{Route, RunRules, millis, pack, unpack};

/// The most runs of one flow that wait for their turn in one entity.
const QUEUED_RUNS_MAX: u32 = 65_536;

/// The most bytes of their messages.
const QUEUED_BYTES_MAX: u64 = 1 << 30;

/// The most runs that one record takes out of a queue. More turns than one are free only after a deploy has raised `at_once`.
const OPENED_RUNS: usize = 16;

/// The number of runs that end at a time if a whole queue is cancelled. Each of them opens the next one.
const LEAVING_RUNS: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Queue {
    /// The number of open runs, and of those among them that have a turn.
    open: u32,
    turns: u32,
    /// The number of queued runs, of the children among them, and of their bytes.
    queued: u32,
    children: u32,
    bytes: u64,
    pace: Pace,
    /// The run that has begun last.
    last: RunKey,
    /// No run up to this one is queued.
    passed: RunKey,
    /// The queued runs up to these are cancelled by the program, and by a delete. So one write cancels them all.
    cancelled: RunKey,
    deleted: RunKey,
}

impl Queue {
    pub(super) fn new(flow: u32) -> Self {
        let none = RunKey::of_queue(flow);
        Self { last: none, passed: none, cancelled: none, deleted: none, ..Self::default() }
    }

    /// Returns whether a run may get one of this many turns.
    fn has_turn(&self, turns: u32) -> bool {
        self.turns < turns && !self.pace.is_paused
    }

    fn is_cancelled(&self, key: RunKey) -> bool {
        key <= self.cancelled.max(self.deleted)
    }
}

impl Ledger {
    /// Begins a run of a `#[flow]` with this message. It is open at once if a turn is free.
    pub(crate) fn begin_run(&mut self, message: &StoredMessage, now: SystemTime) -> Result<RunKey, Refusal> {
        self.allow_runs()?;
        Refusal::check_size(Payload::StoredMessage, message.body.len(), STEP_VALUE_BYTES_MAX)?;
        let flow = FlowOf::find(self.handlers.flows, message.tag());
        let Some((flow, rules)) = flow.and_then(|flow| Some((flow, flow.rules?))) else {
            return Err(no_flow(&message.name, message.version));
        };
        let mut queue = self.queue(flow.family)?;
        if queue.queued >= QUEUED_RUNS_MAX || queue.bytes >= QUEUED_BYTES_MAX {
            return Err(Refusal::QueueFull { waiting: queue.queued });
        }
        let children = queue.children;
        let seed = self.next_seed(Route::Run, message, now);
        let now = millis(now);
        let key = queue.last.next(now, stable_hash(&self.invocation_id().to_bytes()) as u32);
        queue.last = key;
        let name = key.name();
        let reminder = StoredReminder { planned: now, when: When::now(), action: Action::Delete };
        let id = seed.map_or_else(|| self.id_of(&[b"run", name.as_bytes()]), |seed| seed.id);
        let mut run = RunRow::begin(id, &reminder, message, None, self.group.level());
        let RunRules { keep, deadline, has_then, .. } = rules;
        let parent = self.adopt(key);
        let is_child = parent.is_some();
        let starter = self.starter_of(message);
        let origin = Origin::of_next_run(self, flow);
        let course = Course { key, has_then, keep, deadline, parent, starter, origin, ..Course::default() };
        run.form = Form::Run(Box::new(course));
        self.draft().own.context_bytes += run.context().bytes();
        if queue.queued == 0 && queue.has_turn(self.turns_of(flow.family)) {
            queue.passed = key;
            self.open_run(&mut queue, run, true, now);
        } else {
            queue.queued += 1;
            queue.children += u32::from(is_child);
            queue.bytes += run.bytes;
            let page = run.take_page(&name);
            self.draft().own.operations.extend(page);
            self.push(Operation::put(Space::Queued, &name, 0, run.pack()));
            self.link_schedule(key, &run);
            // A deploy may have raised `at_once`.
            self.give_turns(&mut queue, 0, now)?;
        }
        self.store_queue(&queue, now);
        if children == 0 && queue.children > 0 {
            self.watch_turns(flow.family, now)?;
        }
        self.draft().own.events.push((flow.name, RunEvent::Begun));
        Ok(key)
    }

    /// Returns whether the flow with this [tag](RunKey::flow) has a queued or an open run.
    pub(super) fn has_runs(&self, flow: u32) -> Result<bool, Refusal> {
        Ok(self.queue(flow)?.open > 0)
    }

    /// Returns how many runs of a flow are open.
    pub(super) fn open_count(&self, flow: u32) -> Result<u32, Refusal> {
        Ok(self.queue(flow)?.open)
    }

    /// Returns how many runs of a flow wait for their turn, unless a cancel has reached all of them.
    pub(crate) fn queued_runs(&self, flow: u32) -> Result<u32, Refusal> {
        let queue = self.queue(flow)?;
        Ok(if queue.is_cancelled(queue.last) { 0 } else { queue.queued })
    }

    /// Returns whether a child waits for a turn of this run's flow.
    pub(super) fn has_queued_children(&self, run: &RunRow) -> Result<bool, Refusal> {
        let Some(course) = run.course() else { return Ok(false) };
        Ok(self.queue(course.key.flow())?.children > 0)
    }

    /// Lets a run begin that has waited for the rate of its flow, and gives the next run its turn.
    pub(in crate::ledger) fn end_pause(&mut self, run: &mut RunRow, now: u64) -> Result<(), Refusal> {
        let Some(course) = run.course_mut() else { return Ok(()) };
        course.pause = None;
        let mut queue = self.queue(course.key.flow())?;
        queue.pace.begin(self.rules_of(course.key.flow()), now);
        self.give_turns(&mut queue, 0, now)?;
        self.store_queue(&queue, now);
        Ok(())
    }

    /// Forgets when the last runs of a deleted entity have begun, so that no row of a queue outlives its runs.
    pub(in crate::ledger) fn forget_paces(&mut self, now: u64) -> Result<(), Refusal> {
        for flow in self.handlers.flows.iter().filter(|flow| flow.rules.is_some_and(|rules| rules.interval.is_some())) {
            let mut queue = self.queue(flow.family)?;
            if std::mem::take(&mut queue.pace.next) > 0 {
                self.store_queue(&queue, now);
            }
        }
        Ok(())
    }

    /// Counts the end of an open run, and gives its turn on.
    pub(super) fn leave_queue(&mut self, course: &Course, now: u64) -> Result<(), Refusal> {
        let mut queue = self.queue(course.key.flow())?;
        queue.open = queue.open.saturating_sub(1);
        queue.turns = queue.turns.saturating_sub(course.has_turn.into());
        // The run may have been cancelled in its pause.
        queue.pace.is_paused &= course.pause.is_none();
        self.give_turns(&mut queue, usize::from(!course.has_turn), now)?;
        self.store_queue(&queue, now);
        Ok(())
    }

    /// Opens a queued run without a turn, so that it ends as cancelled.
    pub(super) fn cancel_queued(&mut self, key: RunKey, cancel: &Cancel, now: u64) -> Result<(), Refusal> {
        let Some(mut run) = self.queued_run(key)? else { return Ok(()) };
        let mut queue = self.queue(key.flow())?;
        run.take_cancel(cancel);
        self.dequeue(&mut queue, key, run, false, now);
        self.store_queue(&queue, now);
        Ok(())
    }

    /// Cancels all queued runs of a flow. They need not wait for an open run that is bound.
    pub(super) fn cancel_queue(&mut self, flow: u32, cause: &CancelCause, now: u64) -> Result<(), Refusal> {
        let mut queue = self.queue(flow)?;
        if queue.queued == 0 {
            return Ok(());
        }
        if *cause == CancelCause::Deleted {
            queue.deleted = queue.last;
        } else {
            queue.cancelled = queue.last;
        }
        let leaving = (queue.open - queue.turns) as usize;
        self.give_turns(&mut queue, LEAVING_RUNS.saturating_sub(leaving), now)?;
        self.store_queue(&queue, now);
        Ok(())
    }

    /// Opens the first queued runs while turns are free. Up to `leaving` of them need no turn if they are cancelled.
    fn give_turns(&mut self, queue: &mut Queue, mut leaving: usize, now: u64) -> Result<(), Refusal> {
        let turns = self.turns_of(queue.last.flow());
        for _ in 0..OPENED_RUNS {
            let may_leave = leaving > 0 && queue.passed < queue.cancelled.max(queue.deleted);
            if queue.queued == 0 || !queue.has_turn(turns) && !may_leave {
                break;
            }
            let Some((key, run)) = self.first_queued(queue.passed)? else {
                // Without this, the flow would never be free of runs.
                *queue = Queue { queued: 0, children: 0, bytes: 0, ..*queue };
                break;
            };
            let leaves = leaving > 0 && queue.is_cancelled(key);
            if !leaves && !queue.has_turn(turns) {
                break;
            }
            leaving -= usize::from(leaves);
            queue.passed = key;
            self.dequeue(queue, key, run, !leaves, now);
        }
        Ok(())
    }

    fn dequeue(&mut self, queue: &mut Queue, key: RunKey, mut run: RunRow, has_turn: bool, now: u64) {
        if key <= queue.cancelled {
            run.take_cancel(&Cancel::by(CancelCause::Program));
        }
        if key <= queue.deleted {
            run.take_cancel(&Cancel::by(CancelCause::Deleted));
        }
        queue.queued = queue.queued.saturating_sub(1);
        queue.children = queue.children.saturating_sub(run.course().is_some_and(|it| it.parent.is_some()).into());
        queue.bytes = queue.bytes.saturating_sub(run.bytes);
        self.unlink_schedule(&run);
        // A scan reads the spaces in the order in which a run passes them. It misses no run if the new row comes first.
        self.open_run(queue, run, has_turn, now);
        self.push(Operation::set(Space::Queued, key.name().into(), None));
    }

    fn open_run(&mut self, queue: &mut Queue, mut run: RunRow, has_turn: bool, now: u64) {
        let Some(course) = run.course_mut() else { return };
        course.has_turn = has_turn;
        let interval = self.rules_of(course.key.flow()).and_then(|rules| rules.interval);
        // A cancelled run makes no step, so it need not wait.
        if let Some(interval) = interval
            && course.cancel.is_none()
        {
            course.pause = Some(queue.pace.admit(interval, now));
        }
        let begins = course.pause.map_or(now, |pause| pause.until);
        course.deadline = course.deadline.map(|time| begins.saturating_add(time));
        queue.open += 1;
        queue.turns += u32::from(has_turn);
        let name = course.key.name();
        self.draft().own.operations.extend(run.store(&name, begins));
    }

    /// Returns the first queued run of a flow after this key.
    fn first_queued(&self, mut after: RunKey) -> Result<Option<(RunKey, RunRow)>, Refusal> {
        let table = self.rows()?;
        loop {
            let span = Span::beyond(after.name().as_bytes(), Direction::Up);
            let mut scan = RangeScan::new(span.clone(), Direction::Up, 1, usize::MAX);
            table.scan(self.group.entity_type(), self.id(), Space::Queued, &[], &mut scan)?;
            let mut firsts: Vec<_> = scan.finish().rows.into_iter().map(|(name, _)| name).collect();
            if let Some(overlay) = &self.overlay {
                firsts.extend(overlay.lock().range(Space::Queued, &span).next().map(|(name, _)| name.to_vec()));
            }
            let drafted = self.drafted().filter_map(Operation::row).filter(|(space, ..)| *space == Space::Queued);
            firsts.extend(drafted.filter(|(_, name, _)| span.contains(name)).map(|(_, name, _)| name.to_vec()));
            let first = firsts.iter().min().and_then(|name| RunKey::of_name(name));
            let Some(key) = first.filter(|key| key.flow() == after.flow()) else { return Ok(None) };
            match self.queued_run(key)? {
                Some(run) => return Ok(Some((key, run))),
                // A record that is not committed has cancelled it.
                None => after = key,
            }
        }
    }

    pub(super) fn queued_run(&self, key: RunKey) -> Result<Option<RunRow>, Refusal> {
        if key == RunKey::of_queue(key.flow()) {
            return Ok(None);
        }
        self.row(Space::Queued, &key.name())?.map_or(Ok(None), |row| row.run())
    }

    /// Returns the rules of the newest version of a flow. Its `at_once` and its `rate` hold for the runs of all versions.
    fn rules_of(&self, flow: u32) -> Option<RunRules> {
        FlowOf::newest(self.handlers.flows, flow)?.rules
    }

    fn turns_of(&self, flow: u32) -> u32 {
        self.rules_of(flow).map_or(1, |rules| rules.at_once.into())
    }

    fn queue(&self, flow: u32) -> Result<Queue, Refusal> {
        match self.row(Space::Queued, &RunKey::of_queue(flow).name())? {
            Some(row) => unpack(&row.content).map_err(Refusal::other),
            None => Ok(Queue::new(flow)),
        }
    }

    fn store_queue(&mut self, queue: &Queue, now: u64) {
        debug_assert!(queue.open > 0 || queue.queued == 0, "queued runs wait for no open one");
        let name = RunKey::of_queue(queue.last.flow()).name();
        // A handler may begin many runs, and only the last content of this row counts.
        self.draft().own.operations.retain(|operation| !operation.is_on(Space::Queued, name.as_bytes()));
        let is_needed = queue.open > 0 || queue.pace.next > now;
        self.push(Operation::set(Space::Queued, name.into(), is_needed.then(|| pack(queue))));
    }
}
