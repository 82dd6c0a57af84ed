//! The steps of a firing that have items: opening one, reading its replies, and finding its undos.

use super::{Halt, Replay};
use crate::codec::{DecodeError, Format, decode};
use crate::ledger::flows::runs::{Batch, Item, ItemEnd, Plan};
use crate::ledger::flows::{Cancelled, Outcome, StepName, Undo};
use crate::ledger::refusal::{FlowFault, StepFault};
use crate::ledger::{Ledger, Refusal, StoredMessage, millis};

/// Takes the stored value of an item, or the cancel of a child.
type TakeReply<'a> = &'a mut dyn FnMut(Outcome<&[u8]>) -> Result<(), DecodeError>;

/// Returns the undo of an item from its stored message and its stored value. There is none if that value is an `Err`.
type MakeUndo<'a> = &'a dyn Fn(&[u8], &[u8]) -> Result<Option<StoredMessage>, Refusal>;

impl Replay {
    /// Opens a fan-out, unless one of its items can never be made. Its record posts the first items.
    pub(crate) fn fan_out(&mut self, ledger: &Ledger, step: StepName<'_>, batch: Result<Batch, Refusal>) {
        debug_assert!(self.run.row.open.is_none(), "a fan-out is opened again");
        let checked = batch.map_err(StepFault::from).and_then(|batch| {
            ledger.check_batch(&batch, self.address())?;
            if self.run.row.bytes + batch.bytes(None) as u64 > self.limits.run_bytes {
                return Err(StepFault::RunTooLarge { max: self.limits.run_bytes });
            }
            Ok(batch)
        });
        match checked {
            Ok(batch) if batch.len() == 0 => self.record(step, "", &[], Undo::Needless),
            Ok(batch) => {
                self.open(step, 0);
                self.plan(Plan::FanOut(batch));
            }
            Err(why) => {
                self.run.row.open = Some(step.opened(millis(self.now), 0));
                self.halt = Some(Halt::Unposted(self.no_step(step, why)));
            }
        }
    }

    /// Passes the reply to each item of the present step to `take`. Returns whether the step has ended with all its replies.
    pub(crate) fn replies(&mut self, format: &Format, take: TakeReply<'_>) -> bool {
        let Some(start) = self.present else { return false };
        // A fan-out that was cut off is replayed only for its undo.
        let Some(entry) = self.entry_at(start).filter(|entry| !entry.is_err) else { return false };
        let unreadable = |error: DecodeError| self.failure(entry.step, Refusal::other(error).into());
        let mut checked = Vec::new();
        let items = Item::all(&self.run.transcript[start..self.passed_bytes]);
        let replies_with = |schema| -> Vec<_> {
            let replied = items.iter().filter(|it| matches!(it.end, Some(ItemEnd::Succeeded | ItemEnd::Refused)));
            replied.filter(|it| it.schema == schema).map(|it| it.value).collect()
        };
        let taken = items.iter().try_for_each(|item| {
            let reply = match item.end {
                Some(ItemEnd::Succeeded | ItemEnd::Refused) => {
                    if !checked.contains(&item.schema) {
                        checked.push(item.schema);
                        self.check_type(entry.step, item.schema, format, &replies_with(item.schema))?;
                    }
                    Ok(item.value)
                }
                Some(ItemEnd::Cancelled | ItemEnd::InDoubt) => {
                    Err(decode::<Cancelled>(item.value).map_err(unreadable)?)
                }
                Some(ItemEnd::Dropped) | None => return Err(Halt::Fails(FlowFault::MalformedTranscript)),
            };
            take(reply).map_err(unreadable)
        });
        taken.map_err(|halt| self.halt = Some(halt)).is_ok()
    }

    /// Makes the undos of the present step's items, if this firing has to. The formats are those of their messages and their values.
    pub(crate) fn undo_items(&mut self, message: &Format, reply: &Format, make: MakeUndo<'_>) {
        if self.wants_undo() {
            match self.undos_of_items(message, reply, make) {
                Ok(batch) => self.plan(Plan::FanOut(batch)),
                Err(halt) => self.halt = Some(halt),
            }
        }
    }

    fn undos_of_items(&self, message: &Format, reply: &Format, make: MakeUndo<'_>) -> Result<Batch, Halt> {
        let start = self.present.unwrap_or_default();
        let entry = self.entry_at(start).ok_or(Halt::Fails(FlowFault::MalformedTranscript))?;
        let window: u16 = decode(entry.value).unwrap_or_default();
        let items = Item::all(&self.run.transcript[start..self.passed_bytes]);
        let succeeded = items.iter().filter(|item| item.end == Some(ItemEnd::Succeeded));
        let messages: Vec<_> = succeeded.map(|item| item.message()).collect();
        self.check_type(entry.step, entry.schema, message, &messages)?;
        let refused = |why| self.failure(entry.step, StepFault::Undo(Box::new(why)));
        let mut undos = Vec::new();
        for item in items.into_iter().rev() {
            if item.end == Some(ItemEnd::Succeeded) {
                self.check_type(entry.step, item.schema, reply, &[item.value])?;
                let Some(undo) = make(item.message(), item.value).map_err(|why| refused(why.into()))? else { continue };
                self.limits.check_size(&undo.body).map_err(refused)?;
                undos.push((item.address(), StoredMessage { seed: item.seed(), ..undo }));
            }
        }
        let batch = Batch::new(undos, window.into());
        batch.check_undos().map_err(refused)?;
        Ok(batch)
    }
}
