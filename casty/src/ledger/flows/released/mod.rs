//! The rules that only `#[message(flow)]` has. Its run takes the row and the name of a reminder, and `forget` [stops](stop) it.
//!
//! Programs rely on these rules, so this form gets no new step or option.

mod stop;

use std::time::SystemTime;

use super::{Kind, Resume, Resumed, RunEvent, RunRow, opening};
use crate::base::Level;
use crate::ledger::guard::Effect;
use crate::ledger::refusal::FlowFault;
use crate::ledger::{Action, Ledger, Operation, Refusal, ReminderGuard, Space, StoredMessage, StoredReminder};
use crate::ledger::{Skipped, Verdict, When, unpack};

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
    pub(in crate::ledger) fn begin_released(
        &self,
        guard: &ReminderGuard,
        run: RunRow,
        message: StoredMessage,
        failures: u16,
    ) -> Result<Verdict, Refusal> {
        self.allow_flows()?;
        // The closures of the first firing must see that the reminder has become a run. The firing then stores the row itself.
        let closing = Operation::put(Space::Reminders, &guard.name, run.began, run.pack());
        let transcript = run.tail.clone();
        let resumed =
            Resumed { number: guard.number, failures, ..Resumed::new(guard.name.clone(), run, message, transcript) };
        Ok(Verdict::Run(opening(self.flow_of(&resumed)?, resumed, Resume::First, Some(closing), None)))
    }

    /// Judges a firing of a run that has begun.
    pub(super) fn judge_released(&self, run: Resumed) -> Result<Verdict, Refusal> {
        if let Some(open) = &run.row.open
            && open.kind == Kind::Call
        {
            // Only an answer ends a call. The function would post it again, so the run just counts as stuck.
            return Err(FlowFault::AwaitsAnswer { step: open.name().to_string() }.into());
        }
        let row = &run.row;
        let needs_no_function = row.stops_in_open_step() || row.open.is_none() && row.may_stop_early(&run.transcript);
        match self.flow_of(&run) {
            Ok(flow) => Ok(Verdict::Run(opening(flow, run, Resume::Again, None, None))),
            // The transcript has the undos.
            Err(_) if needs_no_function => Ok(Verdict::act(None, Effect::GiveUp(Box::new(run)))),
            Err(why) => Err(why),
        }
    }

    /// Returns the name of the reminder that a message of the flow with this method has set, if that name is another one.
    pub(in crate::ledger) fn reminder_of_method(&self, method: &str) -> Result<Option<String>, Refusal> {
        let Some(flow) = self.handlers.flows.iter().find(|flow| flow.method == method && flow.rules.is_none()) else {
            return Ok(None);
        };
        let name = reminder_name(flow.name);
        let Some(row) = self.row(Space::Reminders, &name)? else { return Ok(None) };
        // Another flow, or a handler, may have set a reminder with the same name.
        let StoredReminder { action, .. } = unpack(&row.content).map_err(Refusal::other)?;
        Ok(matches!(action, Action::Handle(message) if message.name == flow.name).then_some(name))
    }

    /// Ends the run whose handler runs. The table removes the pages of its transcript.
    fn end_run(&mut self, name: &str, next: Option<&StoredReminder>, event: RunEvent) {
        let draft = self.draft();
        draft.drop_closing_row();
        draft.own.end = Some(event);
        self.follow_run(name, next);
    }

    /// Notes how many firings of its periodic reminder the run that ends has outlasted.
    fn note_outlasted(&mut self, firings: u64) {
        if firings > 0
            && let Some(firing) = self.flow_firing()
            && let Some(flow) = firing.flow
        {
            self.draft().own.skipped = Some(Skipped { flow: flow.name, reminder: firing.name.clone(), firings });
        }
    }

    /// Sets or removes the reminder of a run that has ended.
    fn follow_run(&mut self, name: &str, next: Option<&StoredReminder>) {
        self.draft().own.operations.push(Operation::replace(name, next));
    }

    /// Returns whether `on_start` has to run again, because the run that has just ended has kept it from setting a reminder.
    pub(crate) fn take_restart(&mut self) -> bool {
        self.fires_deleted_run() && self.draft().own.end.is_some() && std::mem::take(&mut self.lacks_setting)
    }
}

/// Returns the last part of a wire name in the form of a method: `top_up` for `shop::TopUp`. So all versions of a flow have one name.
pub(crate) fn reminder_name(wire_name: &str) -> String {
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
