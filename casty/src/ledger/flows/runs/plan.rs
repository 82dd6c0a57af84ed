//! Decides what the next record of an open run does, and makes the records that need no function: those of undos, and the last one.

use std::time::SystemTime;

use super::course::Ending;
use super::past::{PastStep, past_steps};
use super::{At, Batch, History, Item, Order, RunState, STUCK_AFTER, StepEnd, Story};
use crate::base::{Level, label};
use crate::codec::decode;
use crate::ledger::flows::{
    Entry, Kind, OpenStep, Resume, Resumed, RunEvent, StepAddress, StepName, opening, page_name,
};
use crate::ledger::guard::{Act, Effect};
use crate::ledger::refusal::FlowFault;
use crate::ledger::{Address, END_RUN, FlowOf, Ledger, Opening, Operation, Refusal, Space, StoredMessage, Verdict};
use crate::ledger::{Route, Seed, millis, pack_with};

/// The task of the next record of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::ledger) enum Plan {
    /// The function continues.
    #[default]
    Continue,
    /// The function is replayed up to the step at this place, whose `undo_with` makes the next undo.
    FindUndo(u16),
    PostUndo(Address, StoredMessage),
    /// Stores the items of the open step or of the next undo, and posts the first ones.
    FanOut(Batch),
    /// Ends the pause of a run that waits for the rate of its flow.
    Begin,
    /// Begins the next round with this message.
    Again(StoredMessage),
    /// It only stores the run, and fills the window of its fan-out.
    Store,
    End,
}

impl Plan {
    /// Returns the plan that takes a call back with this message.
    pub(in crate::ledger) fn undo_call(to: Address, undo: StoredMessage) -> Self {
        // An undo that is a flow has succeeded only with its outcome.
        if undo.is_child() {
            Self::FanOut(Batch::of_one(undo, [(to, None)].into_iter(), 1))
        } else {
            Self::PostUndo(to, undo)
        }
    }
}

impl PastStep<'_> {
    /// Returns the plan that takes this step back with its stored message.
    fn undo_by(&self, undo: StoredMessage) -> Plan {
        if !self.entry.step.kind.has_items() {
            return Plan::undo_call(self.entry.step.address(), undo);
        }
        let window = decode(self.entry.value).unwrap_or_default();
        let made = Item::all(self.part).into_iter().rev().filter(|item| item.end.is_some_and(|end| end.is_success()));
        Plan::FanOut(Batch::of_one(undo, made.map(|item| (item.address(), item.seed())), window))
    }
}

impl Resumed {
    /// Applies the deadline, the cancel and the skip of the run of a `#[flow]`, and returns what it does next.
    pub(in crate::ledger) fn settle(&mut self, now: u64) -> Result<Plan, FlowFault> {
        let is_late = self.row.pass_deadline(now);
        if self.row.fan().is_some() {
            self.change(|row| row.end_round(now));
        }
        match (self.row.order(At::of(&self.row)), At::of(&self.row)) {
            (_, At::Undoing) if self.row.lacks_items() => {}
            _ if self.row.fan().is_some() => return Ok(Plan::Store),
            (_, At::Undoing) => {}
            (Order::Undo | Order::Cut, _) => self.change(|row| {
                row.cut_step(now);
                row.begin_undoing(Ending::Cancelled);
            }),
            (Order::Stay, _) => return Err(FlowFault::NoEntity),
            // The deadline has made the run due, so the time of its step may not have come.
            (_, At::In(Kind::Call | Kind::Attempt)) if is_late => return Ok(Plan::Store),
            (_, At::In(Kind::Call)) => return Err(self.row.lacks_answer()),
            // An operator's retry may have fired the run early.
            _ if self.row.pause().is_some_and(|pause| !pause.is_over(now)) => return Ok(Plan::Store),
            _ if self.row.pause().is_some() => return Ok(Plan::Begin),
            (Order::GoOn | Order::Withdraw, _) => return Ok(Plan::Continue),
        }
        self.next_undo(now)
    }

    fn next_undo(&mut self, now: u64) -> Result<Plan, FlowFault> {
        if self.row.waits_for() == Some(Kind::Call) {
            return Err(self.row.lacks_answer());
        }
        let transcript = self.transcript.clone();
        for (place, step) in past_steps(&transcript).0.into_iter().enumerate().rev() {
            let undoing = self.row.course_mut().and_then(|course| course.undoing.as_mut());
            let (Some(undoing), Some(note)) = (undoing, &step.note) else { return Err(FlowFault::MalformedTranscript) };
            if place >= undoing.below.into() || !note.is_undone_by(undoing.ending) {
                continue;
            }
            undoing.below = note.place + 1;
            if undoing.skips || undoing.ending == Ending::Abandoned {
                self.change(|row| row.end_undo(StepEnd::Cut, now));
                continue;
            }
            return match step.undo {
                Some(undo) => Ok(step.undo_by(decode(undo).map_err(FlowFault::UnreadableUndo)?)),
                None => Ok(Plan::FindUndo(note.place)),
            };
        }
        Ok(Plan::End)
    }

    /// Returns the seed of the open step, or of the step that is being undone. Unlike the place of an undo, it does not
    /// depend on how far the run has come.
    fn seed_of_step(&self) -> Result<Seed, FlowFault> {
        let (place, step) = match self.row.undoing() {
            Some(undoing) => {
                let place = undoing.below.saturating_sub(1);
                let mut steps = Entry::all(&self.transcript).map(|entry| entry.step).filter(|step| step.kind.is_step());
                (place, steps.nth(place.into()))
            }
            None => (self.row.steps, self.row.open.as_ref().map(OpenStep::name)),
        };
        let step = step.ok_or(FlowFault::MalformedTranscript)?;
        Ok(self.row.id.of_named_step(place, step.name).into())
    }

    /// Returns whether the end of the run calls `then`, if its flow has one.
    fn calls_then(&self) -> bool {
        !self.row.is_deleted() && !self.row.undoing().is_some_and(|undoing| undoing.skips)
    }
}

impl Ledger {
    /// Judges a firing of the run of a `#[flow]`. Only the function and `then` need a handler, so all else works without the program.
    pub(in crate::ledger) fn judge_course(
        &self,
        mut run: Resumed,
        is_suspect: bool,
        now: SystemTime,
    ) -> Result<Verdict, Refusal> {
        let before = run.row.clone();
        run.plan = run.settle(millis(now))?;
        if run.row.fan().is_some() && run.row == before {
            self.check_items(&run.row, millis(now))?;
            if let Some(fan) = run.row.fan_mut() {
                fan.end_rest();
            }
        }
        let flow = self.flow_of(&run);
        // An operator can skip only the undo that the row shows. So the progress is stored first if the next record may fail.
        if run.row.undoing().is_some() && run.row != before && (run.failures > 0 || flow.is_err()) {
            run.plan = Plan::Store;
        }
        match run.plan {
            Plan::Continue | Plan::FindUndo(_) => Ok(Verdict::Run(opening(flow?, run, Resume::Again, None, None))),
            // The first step shares the record that ends the pause. If the step fails or may crash its node, the pause
            // ends alone, because all other runs wait for that.
            Plan::Begin if flow.is_ok() && !is_suspect => {
                let fallback = Act { closing: None, effect: Effect::Advance(Box::new(run.clone())) };
                Ok(Verdict::Run(opening(flow?, run, Resume::Again, None, Some(fallback))))
            }
            Plan::End if run.calls_then() => match self.flow_with_then(&run) {
                // The message of the run is not needed, and its version may be gone.
                Some(flow) => {
                    let opening = opening(flow, run, Resume::Again, None, None);
                    Ok(Verdict::Run(Opening { tag: END_RUN, body: bytes::Bytes::new(), ..opening }))
                }
                // The program that had the flow may have had a `then`.
                None if self.newest_flow(&run).is_none() && run.row.course().is_some_and(|course| course.has_then) => {
                    Err(FlowFault::NoThen { flow: label(&run.message.name).to_string() }.into())
                }
                None => Ok(Verdict::act(None, Effect::Advance(Box::new(run)))),
            },
            Plan::PostUndo(..) | Plan::FanOut(_) | Plan::Begin | Plan::Again(_) | Plan::Store | Plan::End => {
                Ok(Verdict::act(None, Effect::Advance(Box::new(run))))
            }
        }
    }

    fn newest_flow(&self, run: &Resumed) -> Option<&'static FlowOf> {
        FlowOf::newest(self.handlers.flows, run.row.course()?.key.flow())
    }

    /// Returns the version of the flow whose `then` gets the outcome: that of the run, or else the newest one.
    fn flow_with_then(&self, run: &Resumed) -> Option<&'static FlowOf> {
        let own = FlowOf::find(self.handlers.flows, run.message.tag()).filter(|flow| flow.rules.is_some());
        own.or_else(|| self.newest_flow(run)).filter(|flow| flow.rules.is_some_and(|rules| rules.has_then))
    }

    /// Carries out the plan of a run. Returns its history if it has ended, and `then` has to get its outcome.
    pub(in crate::ledger) fn advance(&mut self, mut run: Resumed, now: SystemTime) -> Result<Option<History>, Refusal> {
        match std::mem::take(&mut run.plan) {
            Plan::End => return self.end_course(run, millis(now)),
            Plan::PostUndo(to, undo) => {
                let Address { entity_type, entity } = to.clone();
                run.row.open = Some(OpenStep {
                    kind: Kind::Call,
                    name: undo.name.clone(),
                    target: (entity_type, entity),
                    since: run.row.open.as_ref().map_or(millis(now), |failed| failed.since),
                    deadline: millis(now + STUCK_AFTER),
                });
                let step = StepAddress { name: run.name.clone(), run: run.row.id, place: run.row.place() };
                // A try that fails is rolled back, so all tries can have one seed.
                let undo = undo.caused_by(run.seed_of_step()?, Route::Undo(&to)).within(run.row.context());
                self.post_of_step(to, undo.undone_by(&self.caller(step)?), millis(now))?;
            }
            Plan::FanOut(batch) => {
                if run.row.undoing().is_some() {
                    run.row.open = Some(StepName::new(batch.kind(), batch.wire_name()).opened(millis(now), 0));
                }
                let step = run.seed_of_step()?;
                self.store_items(&run.name, &mut run.row, batch, step)?;
            }
            Plan::Begin => self.end_pause(&mut run.row, millis(now))?,
            Plan::Again(message) => {
                for page in 0..run.row.pages {
                    self.push(Operation::set(Space::Steps, page_name(run.name.as_bytes(), page), None));
                }
                let rules = FlowOf::find(self.handlers.flows, message.tag()).and_then(|flow| flow.rules);
                run.row.begin_round(&message, rules.is_some_and(|rules| rules.has_then));
            }
            // The function has been polled in this record already, so the next firing replays it.
            Plan::Continue | Plan::FindUndo(_) | Plan::Store => {}
        }
        if run.row.fan().is_some() {
            self.fill(&run.name, &mut run.row, now)?;
            self.watch_items(&mut run.row, millis(now))?;
        }
        let due = run.row.due(millis(now));
        self.suspend_run(&run.name, run.row, due);
        Ok(None)
    }

    fn end_course(&mut self, run: Resumed, now: u64) -> Result<Option<History>, Refusal> {
        let course = run.row.course().ok_or(FlowFault::MalformedTranscript)?;
        let history = History::of_ended(&run.row, &run.transcript, now);
        // The runs of one second expire together, in one log entry.
        let expiry = (now + course.keep + 1).next_multiple_of(1_000);
        let rules = FlowOf::find(self.handlers.flows, run.message.tag()).and_then(|flow| flow.rules);
        let keeps_input = rules.is_some_and(|rules| rules.keeps_input);
        let story =
            (self.group.level() >= Level::STORIES).then(|| Story::of(&run.row, &run.transcript, &history, keeps_input));
        // A scan reads the spaces in the order in which a run passes them. It misses no run if the new row comes first.
        self.push(Operation::put(Space::Ended, &run.name, expiry, pack_with(&history, story.as_ref())));
        self.push(Operation::forget(&run.name));
        self.leave_queue(course, now)?;
        self.answer_parent(course, &history, now)?;
        if let Some(flow) = self.newest_flow(&run) {
            let event = if history.state == RunState::Succeeded { RunEvent::Ended } else { RunEvent::Undone };
            self.draft().own.events.push((flow.name, event));
        }
        self.enter_step(run.row.id.of_named_step(run.row.steps, &[]));
        Ok(run.calls_then().then_some(history))
    }
}
