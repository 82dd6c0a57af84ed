//! Flows: the verdict on the firing of a run, how runs are stored, woken and stopped, and their calls and answers.
//!
//! A call takes this way. [`Replay::call`] opens the step, and posts the message with its [`Caller`]. The target's handler runs, and
//! [`Ledger::answer_call`] posts its reply back. [`Ledger::judge_answer`] adds that value to the run, and [replays](replay) the function up
//! to the next step that waits. So a call takes two records. After the commit of each, `entity/runner` delivers its post.
//!
//! If that replay cannot be recorded, [`Ledger::take_answer`] only stores the value, and makes the run due.

mod ahead;
mod call;
mod replay;
mod run;
#[cfg(test)]
mod tests;

use std::time::SystemTime;

use bytes::Bytes;

pub(crate) use self::ahead::Ahead;
pub(crate) use self::call::{Answer, Caller, StepAddress};
pub use self::replay::Attempt;
pub(super) use self::replay::Resumed;
use self::replay::STEP_VALUE_BYTES_MAX;
pub(crate) use self::replay::{Polled, Replay, Turn};
pub(crate) use self::run::{Entry, Kind, OpenStep, RunRow, StepName, Stop, page_name};
use super::guard::{Act, Effect};
use super::posts::{Called, Consumed};
use super::refusal::FlowFault;
use super::{
    Action, Address, Completing, Draft, FlowOf, InvocationId, Ledger, Number, Opening, Operation, Payload, Refusal,
};
use super::{ReminderGuard, Seen, Space, StoredMessage, StoredReminder, Trigger, Verdict, When, millis, posts, unpack};
use crate::base::{Level, label};

/// An event in the life of a run, which the metrics count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunEvent {
    Begun,
    /// It has returned no `Err`.
    Ended,
    /// It has returned an `Err` or has stopped, and has posted its undos.
    Undone,
    /// One of its steps has failed for the first time.
    Stuck,
}

/// The firing of a flow whose handler runs.
pub(super) struct FlowFiring {
    /// The name of its reminder.
    name: String,
    /// The id of the step whose closure runs.
    pub(super) step_id: InvocationId,
    /// The time for which the run was planned.
    pub(super) began: u64,
    /// The wire name of the flow.
    flow: &'static str,
    resume: Resume,
    /// The run as it was before this firing.
    before: Standing,
    /// The handler takes it.
    resumed: Option<Resumed>,
    /// Only stores the answer that has caused this firing. The cell takes it if the firing fails, so no answer is lost or blocks its queue.
    pub(super) fallback: Option<Act>,
}

/// Which firing of its run a firing is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resume {
    First,
    Again,
}

/// How far a run has come.
#[derive(Clone, Copy, Debug)]
struct Standing {
    id: InvocationId,
    steps: u16,
    waits_for: Option<Kind>,
    stop: Option<Stop>,
}

impl FlowFiring {
    /// Returns whether the entity was deleted before this firing.
    pub(super) fn is_deleted(&self) -> bool {
        self.before.stop == Some(Stop::Deleted)
    }

    /// Returns whether a post has brought the answer that has caused this firing.
    pub(super) fn handles_post(&self) -> bool {
        self.fallback.as_ref().is_some_and(|act| act.closing.is_some())
    }
}

impl Ledger {
    /// Fails unless the entity may store flows.
    pub(crate) fn allow_flows(&self) -> Result<(), Refusal> {
        self.table()?;
        if self.group.level() < Level::FLOWS {
            return Err(FlowFault::BelowLevel.into());
        }
        Ok(())
    }

    /// Sets the reminder that begins a run with this message, unless it is set. Returns whether a run begins.
    pub(crate) fn begin_flow(&mut self, message: StoredMessage, now: SystemTime) -> Result<bool, Refusal> {
        self.allow_flows()?;
        let name = reminder_name(&message.name);
        if self.is_set(&name)? {
            // So the log shows a post that is dropped, and a flow does not undo a call that has begun nothing.
            self.note_err(false, &|| format!("the flow has not begun, because its reminder `{name}` is set"));
            return Ok(false);
        }
        self.remind(&name, When::now(), Action::Handle(message), now)?;
        Ok(true)
    }

    /// Judges the firing that begins a run. `failures` is the number of its attempts that have failed.
    pub(super) fn begin_run(
        &self,
        guard: &ReminderGuard,
        run: RunRow,
        message: StoredMessage,
        failures: u16,
    ) -> Result<Verdict, Refusal> {
        self.allow_flows()?;
        let flow = self.flow_of(&message)?;
        // The closures of the first firing must see that the reminder has become a run. The firing then stores the row itself.
        let closing = Operation::put(Space::Reminders, &guard.name, run.began, run.pack());
        let transcript = run.tail.clone();
        let resumed =
            Resumed { name: guard.name.clone(), number: guard.number, failures, row: run, message, transcript };
        Ok(Verdict::Run(opening(flow, resumed, Resume::First, Some(closing), None)))
    }

    /// Judges a firing of a run that has begun.
    pub(super) fn judge_run(&self, guard: &ReminderGuard, run: RunRow, seen: &Seen) -> Result<Verdict, Refusal> {
        if let Some(result) = &guard.result {
            // The future of a `run` step has ended. Storing its value replaces the row, and so closes the guard.
            return Ok(self.judge_answer(None, result, seen.is_suspect));
        }
        let Some(transcript) = self.transcript(&guard.name, &run)? else {
            // An operator has discarded the run while a handler stored its row again.
            let closing = Operation::replace(&guard.name, run.next.as_ref());
            return Ok(Verdict::act(Some(closing), Effect::Nothing));
        };
        if let Some(open) = &run.open
            && open.kind == Kind::Call
        {
            // Only an answer ends a call. The function would post it again, so the run just counts as stuck.
            return Err(FlowFault::AwaitsAnswer { step: open.name().to_string() }.into());
        }
        let message = run.message(&transcript).ok_or(FlowFault::MalformedTranscript)?;
        let flow = self.flow_of(&message);
        let needs_no_function = run.stops_in_open_step() || run.open.is_none() && run.may_give_up(&transcript);
        let name = guard.name.clone();
        let resumed = Resumed { name, number: guard.number, failures: seen.failures, row: run, message, transcript };
        match flow {
            Ok(flow) => Ok(Verdict::Run(opening(flow, resumed, Resume::Again, None, None))),
            // The transcript has the undos.
            Err(_) if needs_no_function => Ok(Verdict::act(None, Effect::GiveUp(Box::new(resumed)))),
            Err(why) => Err(why),
        }
    }

    /// Judges the answer to a step. Its record also continues the run, unless `only_stores` is set, or anything is unusual.
    pub(super) fn judge_answer(
        &self,
        closing: Option<Operation>,
        answer: &StoredMessage,
        only_stores: bool,
    ) -> Verdict {
        let fallback = Act { closing: closing.clone(), effect: Effect::TakeAnswer(answer.clone()) };
        if only_stores {
            return Verdict::Act(fallback);
        }
        match self.resumed_by(answer) {
            Ok(Some((flow, resumed))) => Verdict::Run(opening(flow, resumed, Resume::Again, closing, Some(fallback))),
            // The next firing meets the same error, and the runner then shows it.
            Ok(None) | Err(_) => Verdict::Act(fallback),
        }
    }

    /// Returns the run that waits for an answer, with that answer in its transcript, if the run may continue now.
    fn resumed_by(&self, answer: &StoredMessage) -> Result<Option<(&'static FlowOf, Resumed)>, Refusal> {
        let (Answer { step, is_err }, value) = answer.answer().map_err(Refusal::other)?;
        let Some((mut row, open)) = self.run_at(&step)? else { return Ok(None) };
        if row.stop.is_some() || answer.is_unmade() || self.rows()?.holds_reminders() {
            return Ok(None);
        }
        let Some(transcript) = self.transcript(&step.name, &row)? else { return Ok(None) };
        let entry = Entry { step: open.name(), is_err, schema: answer.schema.as_bytes(), value };
        let mut transcript = Vec::from(transcript);
        entry.add_to(&mut transcript);
        row.add(&entry);
        let transcript = Bytes::from(transcript);
        let message = row.message(&transcript).ok_or(FlowFault::MalformedTranscript)?;
        let flow = self.flow_of(&message)?;
        // Only a firing of an open `run` step needs the number of its row.
        Ok(Some((flow, Resumed { name: step.name, number: Number::default(), failures: 0, row, message, transcript })))
    }

    /// Returns the run that waits in this step, and takes the step out of it.
    fn run_at(&self, step: &StepAddress) -> Result<Option<(RunRow, OpenStep)>, Refusal> {
        let Some(mut run) = self.run(&step.name)? else { return Ok(None) };
        if run.id != step.run || run.steps != step.place {
            // An operator has discarded the run that has called, and a later one has its name. Or the step has its value already.
            return Ok(None);
        }
        Ok(run.open.take().map(|open| (run, open)))
    }

    /// Returns the change that takes the place of the running handler, if that has failed.
    pub(crate) fn take_fallback(&mut self) -> Option<Act> {
        self.flow_firing_mut()?.fallback.take()
    }

    /// Returns the flow that continues the runs of this message.
    fn flow_of(&self, message: &StoredMessage) -> Result<&'static FlowOf, Refusal> {
        let tag = self.handlers.tag_of(message)?;
        let flow = self.handlers.flows.iter().find(|flow| flow.tag == tag);
        flow.ok_or_else(|| no_flow(&message.name, message.version))
    }

    /// Returns the name of the reminder that a message of the flow with this method has set, if that name is another one.
    pub(super) fn reminder_of_method(&self, method: &str) -> Result<Option<String>, Refusal> {
        let Some(flow) = self.handlers.flows.iter().find(|flow| flow.method == method) else { return Ok(None) };
        let name = reminder_name(flow.name);
        let Some(row) = self.row(Space::Reminders, &name)? else { return Ok(None) };
        // Another flow, or a handler, may have set a reminder with the same name.
        let StoredReminder { action, .. } = unpack(&row.content).map_err(Refusal::other)?;
        Ok(matches!(action, Action::Handle(message) if message.name == flow.name).then_some(name))
    }

    pub(super) fn flow_firing(&self) -> Option<&FlowFiring> {
        if let Some(Trigger::Flow(firing)) = self.trigger() { Some(firing) } else { None }
    }

    fn flow_firing_mut(&mut self) -> Option<&mut FlowFiring> {
        if let Some(Trigger::Flow(firing)) = &mut self.draft.as_mut()?.trigger { Some(firing) } else { None }
    }

    /// Returns whether the handler continues a run that has outlived its entity. It must store no state.
    #[inline]
    pub(crate) fn fires_deleted_run(&self) -> bool {
        self.flow_firing().is_some_and(FlowFiring::is_deleted)
    }

    /// Returns the replay of the run that the handler has to continue, if the reminder of a flow has fired.
    pub(crate) fn take_replay(&mut self, now: SystemTime) -> Option<Replay> {
        Some(Replay::new(self.flow_firing_mut()?.resumed.take()?, now))
    }

    /// Sets the id that the closure of a step sees.
    fn enter_step(&mut self, id: InvocationId) {
        if let Some(firing) = self.flow_firing_mut() {
            firing.step_id = id;
        }
    }

    /// Returns the run that has the reminder with this name.
    pub(super) fn run(&self, name: &str) -> Result<Option<RunRow>, Refusal> {
        self.row(Space::Reminders, name)?.map_or(Ok(None), |row| row.run())
    }

    /// Returns the transcript of a committed run, unless an operator has discarded the run.
    fn transcript(&self, name: &str, run: &RunRow) -> Result<Option<Bytes>, Refusal> {
        let table = self.table()?;
        run.transcript(name.as_bytes(), |page| {
            Ok(table.row(self.group.entity_type(), self.id(), Space::Steps, &page)?.map(|page| page.content))
        })
    }

    /// Stores the run whose handler runs, until it is due again.
    fn suspend_run(&mut self, name: &str, run: RunRow, due: u64) {
        let draft = self.draft();
        draft.drop_closing_row();
        draft.own.waits = run.waits_for() == Some(Kind::Until);
        draft.own.operations.extend(run.store(name, due));
    }

    /// Stores a run that has opened a `run` step, and passes the future of that step to the runner.
    fn offer_step(&mut self, name: &str, run: RunRow, due: u64, future: Completing) -> Result<(), Refusal> {
        self.suspend_run(name, run, due);
        if let Some(Operation::Put { content, .. }) = self.draft().own.operations.last().cloned() {
            self.rows()?.offer(self.group.entity_type(), self.id(), name, content, future);
        }
        Ok(())
    }

    /// Passes the future of an open `run` step to the runner. The row stays as it is.
    fn run_step(&mut self, name: &str, number: Number, future: Completing) -> Result<(), Refusal> {
        self.rows()?.complete_later(self.group.entity_type(), self.id(), name, number, future);
        Ok(())
    }

    /// Ends the run whose handler runs. The table removes the pages of its transcript.
    fn end_run(&mut self, name: &str, next: Option<&StoredReminder>, event: RunEvent) {
        let draft = self.draft();
        draft.drop_closing_row();
        draft.own.end = Some(event);
        self.follow_run(name, next);
    }

    /// Sets or removes the reminder of a run that has ended.
    fn follow_run(&mut self, name: &str, next: Option<&StoredReminder>) {
        self.draft().own.operations.push(Operation::replace(name, next));
    }

    /// Returns whether `on_start` has to run again, because the run that has just ended has kept it from setting a reminder.
    pub(crate) fn take_restart(&mut self) -> bool {
        self.fires_deleted_run() && self.draft().own.end.is_some() && std::mem::take(&mut self.lacks_setting)
    }

    /// Counts the begin and the end of the run whose firing is recorded.
    pub(super) fn count_run(&self, end: Option<RunEvent>) {
        let Some(firing) = self.flow_firing() else { return };
        if firing.resume == Resume::First {
            self.group.count_run(firing.flow, RunEvent::Begun);
        }
        if let Some(end) = end {
            self.group.count_run(firing.flow, end);
        }
    }

    /// Posts the call of a step.
    fn call(&mut self, to: Address, message: StoredMessage, step: StepAddress, now: SystemTime) -> Result<(), Refusal> {
        let entity_type = self.rows()?.name_of(self.group.entity_type());
        let entity_type = entity_type.ok_or_else(|| Refusal::other("this node does not know the entity type"))?;
        let caller = Caller { entity_type, entity: self.id().clone(), step };
        self.post(to, message.called_by(&caller), now)
    }

    /// Has the record of the running handler post its reply to the flow that has called it.
    pub(crate) fn answer_call(&mut self, reply: &[u8], is_err: bool, now: SystemTime) -> Result<(), Refusal> {
        let Some(Trigger::Post(_, Some(called))) = self.trigger() else {
            debug_assert!(false, "no flow has called the handler");
            return Ok(());
        };
        Refusal::check_size(Payload::Reply, reply.len(), STEP_VALUE_BYTES_MAX)?;
        let schema = self.handlers.schema_of_reply(called.tag, reply)?;
        let step = called.caller.step.clone();
        self.post_answer(StoredMessage::answering(&Answer { step, is_err }, schema, reply), now)
    }

    /// Has the next record tell the flow that has called that its call is not made.
    pub(super) fn answer_withdrawal(
        &mut self,
        consumed: Consumed,
        called: Box<Called>,
        now: SystemTime,
    ) -> Result<(), Refusal> {
        let step = called.caller.step.clone();
        self.draft().trigger = Some(Trigger::Post(consumed, Some(called)));
        self.post_answer(StoredMessage::unmade(step), now)
    }

    fn post_answer(&mut self, message: StoredMessage, now: SystemTime) -> Result<(), Refusal> {
        let Some(Trigger::Post(_, Some(called))) = self.trigger() else { return Ok(()) };
        let Caller { entity_type, entity, .. } = called.caller.clone();
        self.draft().answer = Some(self.addressed(Address { entity_type, entity }, message, millis(now))?);
        Ok(())
    }

    /// Stores the value of an answer, and makes its run due.
    pub(super) fn take_answer(&mut self, message: &StoredMessage, now: SystemTime) -> Result<(), Refusal> {
        let (Answer { step, is_err }, value) = message.answer().map_err(Refusal::other)?;
        let Some((mut run, open)) = self.run_at(&step)? else { return Ok(()) };
        if message.is_unmade() {
            // The function would post the call again. An answer must not wait for room, so the next firing posts the undos.
            run.open = Some(StepName::new(Kind::Undo, "").opened(millis(now), 0));
            self.draft().own.operations.extend(run.store(&step.name, millis(now)));
            return Ok(());
        }
        run.add(&Entry { step: open.name(), is_err, schema: message.schema.as_bytes(), value });
        let draft = self.draft();
        draft.own.operations.extend(run.store(&step.name, millis(now)));
        draft.trigger = Some(Trigger::Answer(step));
        Ok(())
    }

    /// Marks a run as stopped, and sets the reminder that follows it.
    pub(super) fn stop_run(
        &mut self,
        name: &str,
        mut run: RunRow,
        stop: Stop,
        next: Option<StoredReminder>,
        now: SystemTime,
    ) {
        let was_ending = run.stops_in_open_step();
        run.stop = run.stop.max(Some(stop));
        run.next = next;
        let is_firing = self.flow_firing().is_some_and(|firing| firing.name == name);
        // A run between two steps may have failed for long, and may give up now.
        if !was_ending && run.stops_in_open_step() || run.open.is_none() && !is_firing {
            // The run has to fire now, to post its undos.
            self.draft().own.operations.extend(run.store(name, millis(now)));
        } else {
            // The row keeps its number, so the future of an open step continues.
            self.push(Operation::amend(name, run.pack()));
        }
    }

    /// Sets a reminder whose name a run has. The setting applies when the run has ended.
    pub(super) fn set_behind_run(
        &mut self,
        name: &str,
        mut run: RunRow,
        when: When,
        action: Action,
        now: SystemTime,
    ) -> Result<(), Refusal> {
        let (has_time, has_action) = match (&run.next, &action) {
            (Some(next), _) => (next.when == when, next.action == action),
            (None, _) if run.stop.is_some() => (false, false),
            (None, Action::Handle(message)) => (run.reminder.when == when, run.fingerprint == message.fingerprint()),
            (None, _) => (run.reminder.when == when, false),
        };
        let keeps_time = has_time && (when.repeats() || self.is_starting);
        let planned = match &run.next {
            _ if keeps_time && has_action => None,
            _ if !keeps_time => Some(when.first(now)?),
            Some(next) => Some(next.planned),
            None => when.next(run.began, millis(now))?,
        };
        let Some(planned) = planned else { return Ok(()) };
        let next = Some(StoredReminder { planned, when, action });
        if self.is_starting {
            // Each firing of the run may load the entity, so `on_start` must not stop it.
            run.next = next;
            self.push(Operation::amend(name, run.pack()));
        } else {
            self.stop_run(name, run, Stop::Forgotten, next, now);
        }
        Ok(())
    }

    /// Keeps the last record of the cell from waking the runs that wait for a condition.
    pub(crate) fn wake_none(&mut self) {
        self.may_have_waiters = false;
    }

    /// Returns the operations that make the runs due which wait for a condition. A run that fires checks its condition itself.
    pub(super) fn wakes(&self, now: u64) -> Result<Vec<Operation>, Refusal> {
        let mut wakes = Vec::new();
        // An entity that cannot have rows has none.
        let Ok(table) = self.table() else { return Ok(wakes) };
        for name in self.names(&*table)? {
            if self.flow_firing().is_some_and(|firing| firing.name == name) {
                continue;
            }
            let Some(row) = self.row_in(&*table, Space::Reminders, &name)? else { continue };
            let Some(run) = row.run()? else { continue };
            let due = run.reminder.planned;
            // A run that is due before its deadline has been woken already.
            let waits = run.open.as_ref().is_some_and(|open| open.kind == Kind::Until && due == open.deadline);
            if waits && due > now {
                wakes.extend(run.store(&name, now));
            }
        }
        Ok(wakes)
    }
}

impl Draft {
    /// Drops the row with which a run has begun, because its firing stores or ends the run. A post stays handled.
    fn drop_closing_row(&mut self) {
        self.closing.take_if(|closing| closing.row().is_some());
    }
}

/// Returns the opening for a firing of a run.
fn opening(
    flow: &'static FlowOf,
    resumed: Resumed,
    resume: Resume,
    closing: Option<Operation>,
    fallback: Option<Act>,
) -> Opening {
    let row = &resumed.row;
    let body = resumed.message.body.clone();
    let firing = FlowFiring {
        name: resumed.name.clone(),
        step_id: row.id,
        began: row.began,
        flow: flow.name,
        resume,
        before: Standing { id: row.id, steps: row.steps, waits_for: row.waits_for(), stop: row.stop },
        resumed: Some(resumed),
        fallback,
    };
    Opening { tag: flow.tag, body, closing, trigger: Trigger::Flow(Box::new(firing)) }
}

impl Seen {
    /// Decodes the row of a reminder, if it is a run.
    pub(super) fn run(&self) -> Result<Option<RunRow>, Refusal> {
        RunRow::of(&self.content).map_err(Refusal::other)
    }
}

fn no_flow(flow: &str, version: u32) -> Refusal {
    FlowFault::NoFlow { flow: label(&flow).to_string(), version }.into()
}

/// Returns the last part of a wire name in the form of a method: `top_up` for `shop::TopUp`. So all versions of a flow have one name.
fn reminder_name(wire_name: &str) -> String {
    let last = wire_name.rsplit([':', '.']).next().unwrap_or(wire_name);
    let mut name = String::with_capacity(last.len() + 4);
    for letter in last.chars() {
        if letter.is_uppercase() && !name.is_empty() && !name.ends_with('_') {
            name.push('_');
        }
        name.extend(letter.to_lowercase());
    }
    name
}

/// Panics unless a record moves its run only forward, posts a call only when it opens the step, and gives an answer only to that step.
pub(super) fn check(trigger: Option<&Trigger>, operations: &[Operation]) {
    let stored = |name: &str| {
        let last = operations.iter().rfind(|operation| operation.is_on(Space::Reminders, name.as_bytes()));
        RunRow::of(last?.row()?.2?).ok().flatten()
    };
    let mut calls = posts::made_by(operations).filter_map(|post| post.message.caller().ok()?.0);
    match trigger {
        Some(Trigger::Flow(firing)) => {
            let before = firing.before;
            let after = stored(&firing.name);
            let is_changed =
                operations.iter().any(|operation| operation.is_on(Space::Reminders, firing.name.as_bytes()));
            assert!(is_changed || firing.fallback.is_none(), "an answer is dropped");
            if let Some(after) = &after {
                assert_eq!(after.id, before.id, "a firing stores another run");
                assert!(after.steps >= before.steps && after.stop >= before.stop, "a run goes back");
            }
            if let Some(Caller { step, .. }) = calls.next() {
                assert_ne!(before.waits_for, Some(Kind::Call), "an open call is posted again");
                let open = after.map(|after| (after.id, after.steps, after.waits_for()));
                assert_eq!(open, Some((step.run, step.place, Some(Kind::Call))), "no step waits for a call");
            }
        }
        Some(Trigger::Answer(step)) => {
            let after = stored(&step.name).map(|after| (after.id, after.steps, after.waits_for()));
            assert_eq!(after, Some((step.run, step.place + 1, None)), "an answer ends another step");
        }
        _ => {}
    }
    assert!(calls.next().is_none(), "a call is posted without a step of its own");
}
