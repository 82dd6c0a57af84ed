//! Stores, wakes and stops the runs of an entity's flows, and carries their calls and answers.

use std::time::SystemTime;

use bytes::Bytes;

use super::{Ledger, Trigger};
use crate::actor::entity::{Completing, Rows, RunEvent, Seen};
use crate::actor::flow::Resumed;
use crate::actor::stored::{
    Action, Caller, Entry, InvocationId, Kind, Number, Operation, RunRow, Space, StepAddress, Stop, StoredMessage,
    StoredPost, StoredReminder, When, millis,
};
use crate::base::Level;

/// The firing of a flow whose handler runs.
pub(in crate::actor::entity) struct FlowFiring {
    /// The name of its reminder.
    name: String,
    /// The id of the step whose closure runs.
    pub(super) id: InvocationId,
    /// The time for which the run was planned.
    pub(super) began: u64,
    /// The wire name of the flow.
    pub(super) flow: &'static str,
    pub(super) is_first: bool,
    /// Whether the entity was deleted before this firing.
    is_deleted: bool,
    /// The handler takes it.
    resumed: Option<Resumed>,
}

impl FlowFiring {
    pub(in crate::actor::entity) fn new(flow: &'static str, resumed: Resumed, is_first: bool) -> Self {
        let RunRow { id, began, stop, .. } = resumed.row;
        let is_deleted = stop == Some(Stop::Deleted);
        Self { name: resumed.name.clone(), id, began, flow, is_first, is_deleted, resumed: Some(resumed) }
    }

    pub(in crate::actor::entity) fn is_deleted(&self) -> bool {
        self.is_deleted
    }
}

impl Ledger {
    /// Fails unless the entity may store flows.
    pub(in crate::actor) fn check_flows(&self) -> Result<(), String> {
        self.table()?;
        if self.host.level() < Level::FLOWS {
            return Err("cannot begin a flow: the cluster has not risen to the level of casty 0.1.2; upgrade all nodes, and see \
                        `NodeConfig::level_after` and `level_max`"
                .to_owned());
        }
        Ok(())
    }

    pub(super) fn flow_firing(&self) -> Option<&FlowFiring> {
        if let Some(Trigger::Flow(firing)) = self.trigger() { Some(firing) } else { None }
    }

    fn flow_firing_mut(&mut self) -> Option<&mut FlowFiring> {
        if let Some(Trigger::Flow(firing)) = &mut self.work.as_mut()?.trigger { Some(firing) } else { None }
    }

    /// Returns whether the handler continues a run that has outlived its entity. It must store no state.
    #[inline]
    pub(in crate::actor::entity) fn fires_deleted_run(&self) -> bool {
        self.flow_firing().is_some_and(FlowFiring::is_deleted)
    }

    /// Takes the run that the handler has to continue.
    pub(in crate::actor) fn take_resumed(&mut self) -> Option<Resumed> {
        self.flow_firing_mut()?.resumed.take()
    }

    /// Sets the id that the closure of a step sees.
    pub(in crate::actor) fn enter_step(&mut self, id: InvocationId) {
        if let Some(firing) = self.flow_firing_mut() {
            firing.id = id;
        }
    }

    /// Returns the run that has the reminder with this name.
    pub(in crate::actor) fn run(&self, name: &str) -> Result<Option<RunRow>, String> {
        self.row(Space::Reminders, name)?.map_or(Ok(None), |row| row.run())
    }

    /// Returns the journal of a committed run, unless an operator has discarded the run.
    pub(in crate::actor::entity) fn journal(&self, name: &str, run: &RunRow) -> Result<Option<Bytes>, String> {
        let table = self.table()?;
        run.journal(name.as_bytes(), |page| {
            Ok(table.row(self.host.entity_type(), self.id(), Space::Steps, &page)?.map(|page| page.content))
        })
    }

    /// Stores the run whose handler runs, until it is due again.
    pub(in crate::actor) fn suspend_run(&mut self, name: &str, run: RunRow, due: u64) {
        let work = self.work();
        work.closing = None;
        work.own.waits = run.open.as_ref().is_some_and(|open| open.kind == Kind::Until);
        work.own.operations.extend(run.store(name, due));
    }

    /// Passes the future of an open `run` step to the runner. The row stays as it is.
    pub(in crate::actor) fn run_step(&mut self, name: &str, number: Number, future: Completing) -> Result<(), String> {
        self.rows()?.complete_later(self.host.entity_type(), self.id(), name, number, future);
        Ok(())
    }

    /// Ends the run whose handler runs. The table removes the pages of its journal.
    pub(in crate::actor) fn end_run(&mut self, name: &str, next: Option<&StoredReminder>, event: RunEvent) {
        let work = self.work();
        work.closing = None;
        work.own.end = Some(event);
        self.follow_run(name, next);
    }

    /// Sets or removes the reminder of a run that has ended.
    pub(in crate::actor) fn follow_run(&mut self, name: &str, next: Option<&StoredReminder>) {
        self.work().own.operations.push(Operation::replace(name, next));
    }

    /// Returns whether `on_start` has to run again, because the run that has just ended has kept it from setting a reminder.
    pub(in crate::actor) fn take_restart(&mut self) -> bool {
        self.fires_deleted_run() && self.work().own.end.is_some() && std::mem::take(&mut self.lacks_setting)
    }

    /// Posts the call of a step.
    pub(in crate::actor) fn call(
        &mut self,
        post: StoredPost,
        step: StepAddress,
        now: SystemTime,
    ) -> Result<(), String> {
        let entity_type =
            self.rows()?.name_of(self.host.entity_type()).ok_or("this node does not know the entity type")?;
        let caller = Caller { entity_type, entity: self.id().clone(), step };
        self.post(StoredPost { message: post.message.called_by(&caller), ..post }, now)
    }

    /// Stores the value of an answer, and makes its run due. An answer for another run or step is dropped.
    pub(in crate::actor::entity) fn take_answer(
        &mut self,
        message: &StoredMessage,
        now: SystemTime,
    ) -> Result<(), String> {
        let (answer, value) = message.answer()?;
        let StepAddress { name, run: id, place } = answer.step;
        let Some(mut run) = self.run(&name)?.filter(|run| run.id == id && run.steps == place) else { return Ok(()) };
        let Some(open) = run.open.take() else { return Ok(()) };
        run.add(&Entry { step: open.name(), is_err: answer.is_err, schema: message.schema.as_bytes(), value });
        self.work().own.operations.extend(run.store(&name, millis(now)));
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
        let open = run.open.as_ref().map(|open| open.kind);
        let was_ending = open.is_some_and(|open| run.stops_at(open));
        run.stop = run.stop.max(Some(stop));
        run.next = next;
        if !was_ending && open.is_some_and(|open| run.stops_at(open)) {
            self.work().own.operations.extend(run.store(name, millis(now)));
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
    ) -> Result<(), String> {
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
    pub(in crate::actor::entity) fn wake_none(&mut self) {
        self.may_have_waiters = false;
    }

    /// Returns the operations that make the runs due which wait for a condition. A run that fires checks its condition itself.
    pub(super) fn wakes(&self, table: &dyn Rows, now: u64) -> Result<Vec<Operation>, String> {
        let mut wakes = Vec::new();
        for name in self.names(table)? {
            if self.flow_firing().is_none_or(|firing| firing.name != name)
                && let Some(row) = self.row_in(table, Space::Reminders, &name)?
                && let Some(run) = row.run()?
                && run
                    .open
                    .as_ref()
                    .is_some_and(|open| open.kind == Kind::Until && run.reminder.planned == open.deadline)
                && run.reminder.planned > now
            {
                wakes.extend(run.store(&name, now));
            }
        }
        Ok(wakes)
    }
}

impl Seen {
    /// Decodes the row of a reminder, if it is a run.
    pub(in crate::actor::entity) fn run(&self) -> Result<Option<RunRow>, String> {
        RunRow::of(&self.content).map_err(|error| error.to_string())
    }
}
