//! Decides what the firing of a flow does, and answers the calls of flows.

use bytes::Bytes;

use super::guards::{Act, OpenGuard, Verdict};
use super::ledger::{FlowFiring, Trigger};
use super::life::CellTask;
use crate::actor::flow::{Resumed, STEP_VALUE_BYTES_MAX};
use crate::actor::stored::{Answer, Kind, Operation, ReminderGuard, RunRow, Space, StoredMessage, StoredPost, millis};
use crate::actor::{Payload, Refusal};
use crate::base::label;

impl CellTask {
    /// Judges a firing of a run that has begun. `failures` is the number of its attempts that have failed.
    pub(super) fn judge_run(&mut self, guard: &ReminderGuard, run: RunRow, failures: u16) -> Result<Verdict, String> {
        if let Some(result) = &guard.result {
            return Ok(Verdict::Act { closing: None, act: Act::TakeAnswer(result.clone()) });
        }
        let Some(journal) = self.ledger().journal(&guard.name, &run)? else {
            // An operator has discarded the run while a handler stored its row again.
            let closing = Operation::replace(&guard.name, run.next.as_ref());
            return Ok(Verdict::Act { closing: Some(closing), act: Act::Nothing });
        };
        if let Some(call) = run.open.as_ref().filter(|open| open.kind == Kind::Call) {
            return Err(format!(
                "it waits for the answer to its step {}; look for a stuck post between the two entities; if that was discarded, discard this run too",
                call.name()
            ));
        }
        let message = run.message(&journal).ok_or("the journal of the flow is malformed")?;
        self.resume(guard, run, journal, message, failures, false)
    }

    /// Judges the firing that begins a run.
    pub(super) fn begin_run(
        &mut self,
        guard: &ReminderGuard,
        run: RunRow,
        message: StoredMessage,
    ) -> Result<Verdict, String> {
        self.ledger().check_flows()?;
        let journal = run.tail.clone();
        self.resume(guard, run, journal, message, 0, true)
    }

    fn resume(
        &self,
        guard: &ReminderGuard,
        row: RunRow,
        journal: Bytes,
        message: StoredMessage,
        failures: u16,
        is_first: bool,
    ) -> Result<Verdict, String> {
        let tag = message.tag_in(self.instance.name(), self.instance.messages())?;
        let Some(flow) = self.instance.flows().iter().find(|flow| flow.tag == tag) else {
            let name = label(&message.name);
            let version = message.version;
            return Err(format!(
                "`{name}` of version {version} is no flow in this program; deploy one that has the flow"
            ));
        };
        // The closures of the first firing must see that the reminder has become a run. The firing then stores the row itself.
        let closing = is_first.then(|| Operation::put(Space::Reminders, &guard.name, row.began, row.pack()));
        let body = message.body.clone();
        let name = guard.name.clone();
        let resumed = Resumed { name, number: guard.number, failures, row, message, journal };
        let trigger = Trigger::Flow(Box::new(FlowFiring::new(flow.name, resumed, is_first)));
        Ok(Verdict::Run { tag, body, closing, trigger, caller: None })
    }

    /// Returns whether the handler that runs was called by a flow.
    pub(super) fn is_called(&self) -> bool {
        matches!(self.guard.as_deref(), Some(OpenGuard::Call { .. }))
    }

    /// Has the record of the running handler post its reply to the flow that has called it.
    pub(super) fn answer_call(&mut self, reply: &[u8], is_err: bool) -> Result<(), String> {
        let Some(OpenGuard::Call { caller, tag }) = self.guard.as_deref() else { return Ok(()) };
        Refusal::check_size(Payload::Reply, reply.len(), STEP_VALUE_BYTES_MAX)?;
        let schema = self.schema_of_stored_reply(*tag, reply)?;
        let answer = StoredPost {
            entity_type: caller.entity_type.clone(),
            shard: 0,
            entity: caller.entity.clone(),
            since: millis(self.core.env.now()),
            message: StoredMessage::answering(&Answer { step: caller.step.clone(), is_err }, schema, reply),
        };
        self.ledger().answer_with(answer)
    }
}
