//! A fan-out: one open step with many items, of which a window is under way. These are the rules of its row, and [`items`](super::items)
//! makes its records.
//!
//! A child is a fan-out of one item. The undo of a fan-out is another one, which makes its items in *rounds* until none has failed.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::course::Ending;
use super::items::PAGE_ITEMS;
use super::{CancelCause, Cancelled, Course, Retry, StepEnd, Undo};
use crate::base::stable_hash;
use crate::codec::own::encode;
use crate::codec::{DecodeError, decode};
use crate::ledger::flows::limits::RUN_BYTES_MAX;
use crate::ledger::flows::{Entry, Kind, RunRow, StepName};
use crate::ledger::{Address, InvocationId, Seed, StoredMessage};

/// The open fan-out of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fan {
    /// The message of all items, without a body.
    pub(super) message: StoredMessage,
    /// The page of the transcript that has the first items.
    pub(super) first_page: u16,
    pub(super) items: u16,
    pub(super) window: u16,
    /// The items from this one on have not begun in the present round.
    pub(super) next: u16,
    /// The items that wait for their answers.
    pub(super) open: Vec<u16>,
    /// Whether the open children have got their cancel.
    pub(super) has_told: bool,
    has_success: bool,
    /// Whether an item was not made or has lost its value, so that the step cannot return.
    is_cut: bool,
    /// The number of items that were refused, and the last error.
    pub(super) refusals: u32,
    pub(super) error: String,
    /// The hash of the schema of the last value.
    schema: u64,
    round: Round,
    /// The items of an undo that have to be made again.
    failed: Bits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Round {
    First,
    /// Some items of an undo have failed, and wait for their delay.
    Resting,
    /// Only these items are made.
    Later,
}

/// A set of items.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bits(pub(super) Vec<u8>);

/// How an item has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ledger) enum ItemEnd {
    Succeeded,
    /// Its handler or its flow has returned an `Err`.
    Refused,
    /// It is a child that was cancelled, and has left nothing. Its value is that [`Cancelled`].
    Cancelled,
    /// It is a child that has left effects, or an operator has skipped its answer.
    InDoubt,
    /// It has succeeded, the run had no room for its value, and no undo needs that.
    Dropped,
}

/// An item in a transcript.
#[derive(Clone, Copy, Debug)]
pub(in crate::ledger) struct Item<'a> {
    /// Has its target and its message. From level 4 on, its name is its seed.
    call: Entry<'a>,
    /// `None` if it has no answer, or was not made.
    pub(in crate::ledger) end: Option<ItemEnd>,
    pub(in crate::ledger) schema: &'a [u8],
    pub(in crate::ledger) value: &'a [u8],
}

impl Bits {
    pub(super) fn has(&self, item: u16) -> bool {
        self.0.get(usize::from(item / 8)).is_some_and(|byte| byte & 1 << (item % 8) != 0)
    }

    fn add(&mut self, item: u16) {
        let byte = usize::from(item / 8);
        self.0.resize(self.0.len().max(byte + 1), 0);
        self.0[byte] |= 1 << (item % 8);
    }

    fn remove(&mut self, item: u16) {
        if let Some(byte) = self.0.get_mut(usize::from(item / 8)) {
            *byte &= !(1 << (item % 8));
        }
        while self.0.pop_if(|byte| *byte == 0).is_some() {}
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl ItemEnd {
    const ALL: [Self; 5] = [Self::Succeeded, Self::Refused, Self::Cancelled, Self::InDoubt, Self::Dropped];

    pub(super) fn is_success(self) -> bool {
        matches!(self, Self::Succeeded | Self::Dropped)
    }
}

impl<'a> Item<'a> {
    /// Returns the entry of a new item.
    pub(super) fn entry(to: &'a Address, message: &'a [u8], seed: &'a [u8]) -> Entry<'a> {
        let step = StepName { kind: Kind::Item, name: seed, ..StepName::of_call("", &to.entity_type, &to.entity) };
        Entry { step, is_err: false, schema: &[], value: message }
    }

    /// Returns the items in a part of a transcript, with their replies.
    pub(in crate::ledger) fn all(part: &'a [u8]) -> Vec<Self> {
        let mut items = Vec::new();
        let mut schema: &[u8] = &[];
        for entry in Entry::all(part) {
            match (entry.step.kind, entry.step.name) {
                (Kind::Item, _) => items.push(Self { call: entry, end: None, schema: &[], value: &[] }),
                (Kind::Reply, &[high, low, end]) => {
                    // A reply has a schema only if that differs from the one before.
                    if !entry.schema.is_empty() {
                        schema = entry.schema;
                    }
                    if let Some(item) = items.get_mut(usize::from(u16::from_be_bytes([high, low]))) {
                        let end = ItemEnd::ALL.get(usize::from(end)).copied();
                        *item = Self { end, schema, value: entry.value, ..*item };
                    }
                }
                _ => {}
            }
        }
        items
    }

    pub(in crate::ledger) fn address(&self) -> Address {
        self.call.step.address()
    }

    pub(in crate::ledger) fn seed(&self) -> Option<Seed> {
        Some(InvocationId::from_bytes(self.call.step.name.try_into().ok()?).into())
    }

    pub(in crate::ledger) fn message(&self) -> &'a [u8] {
        self.call.value
    }
}

impl Fan {
    pub(super) fn new(message: StoredMessage, first_page: u16, items: u16, window: u16) -> Self {
        Self {
            message: StoredMessage { body: Bytes::new(), seed: None, ..message },
            first_page,
            items,
            window,
            next: 0,
            open: Vec::new(),
            has_told: false,
            has_success: false,
            is_cut: false,
            refusals: 0,
            error: String::new(),
            schema: 0,
            round: Round::First,
            failed: Bits::default(),
        }
    }

    pub(in crate::ledger) fn is_open(&self, item: u16) -> bool {
        self.open.contains(&item)
    }

    /// Returns the next item of the present round.
    fn pending(&self) -> Option<u16> {
        match self.round {
            _ if self.is_cut => None,
            Round::First => (self.next < self.items).then_some(self.next),
            Round::Resting => None,
            Round::Later => (self.next..self.items).find(|item| self.failed.has(*item)),
        }
    }

    /// Notes that an item is posted.
    pub(super) fn begin(&mut self, item: u16) {
        debug_assert!(self.open.len() < self.window.into() && !self.is_open(item), "an item passes the window");
        self.failed.remove(item);
        self.open.push(item);
        self.next = item + 1;
    }

    /// Ends the delay of the items that have failed.
    pub(super) fn end_rest(&mut self) {
        if self.round == Round::Resting {
            self.round = Round::Later;
            self.next = 0;
        }
    }
}

impl RunRow {
    pub(crate) fn fan(&self) -> Option<&Fan> {
        self.course()?.fan.as_ref()
    }

    pub(super) fn fan_mut(&mut self) -> Option<&mut Fan> {
        self.course_mut()?.fan.as_mut()
    }

    /// Returns whether the open step or undo waits for the outcomes of other runs.
    pub(crate) fn has_children(&self) -> bool {
        self.fan().is_some_and(|fan| fan.message.is_child())
    }

    /// Returns whether the undo of a fan-out waits to repeat the items that have failed.
    pub(crate) fn rests(&self) -> bool {
        self.fan().is_some_and(|fan| fan.round == Round::Resting)
    }

    /// Returns whether the open undo has items that are not stored yet. None begins before all are.
    pub(super) fn lacks_items(&self) -> bool {
        self.fan().is_some_and(|fan| self.pages.saturating_sub(fan.first_page) < fan.items.div_ceil(PAGE_ITEMS))
    }

    /// Returns the item that may begin now.
    pub(super) fn next_item(&self) -> Option<u16> {
        let fan = self.fan()?;
        if self.withdraws() || self.lacks_items() || fan.open.len() >= fan.window.into() { None } else { fan.pending() }
    }

    /// Returns whether the cancel of the run still has to be posted to its open children.
    pub(super) fn has_to_tell(&self) -> bool {
        self.has_children() && self.withdraws() && self.fan().is_some_and(|fan| !fan.has_told && !fan.open.is_empty())
    }

    /// Returns whether the fan-out needs a record, although no answer has come and no delay has ended.
    pub(super) fn has_work(&self) -> bool {
        let is_idle = self.fan().is_some_and(|fan| fan.open.is_empty()) && (!self.rests() || self.withdraws());
        is_idle || self.next_item().is_some() || self.has_to_tell()
    }

    /// Returns whether the fan-out can neither go on nor end, because its run has no room for further replies.
    pub(super) fn lacks_room(&self) -> bool {
        self.fan().is_some_and(|fan| fan.is_cut && fan.open.is_empty()) && !self.withdraws()
    }

    /// Takes the answer to an open item.
    pub(super) fn take_item(&mut self, item: u16, answer: &StoredMessage, now: u64) -> Result<(), DecodeError> {
        let (head, value) = answer.answer()?;
        let failure = answer.failure()?;
        let is_undo = self.undoing().is_some();
        let Some(fan) = self.fan_mut() else { return Ok(()) };
        fan.open.retain(|open| *open != item);
        if let Some(failure) = failure {
            fan.refusals = fan.refusals.saturating_add(1);
            fan.error = failure.error;
        }
        if is_undo {
            if head.is_err {
                fan.failed.add(item);
            }
        } else if answer.is_unmade() {
            fan.is_cut = true;
            self.refuse(&String::from_utf8_lossy(value), now);
        } else {
            let end = match head.is_err {
                false => ItemEnd::Succeeded,
                // Only the value of a cancel has no schema.
                true if !answer.schema.is_empty() => ItemEnd::Refused,
                true if decode::<Cancelled>(value)?.left.is_empty() => ItemEnd::Cancelled,
                true => ItemEnd::InDoubt,
            };
            self.keep_reply(item, end, &answer.schema, value);
        }
        self.end_round(now);
        Ok(())
    }

    /// Adds a reply to the transcript. No further item begins if the run has no room for more.
    fn keep_reply(&mut self, item: u16, end: ItemEnd, schema: &str, value: &[u8]) {
        // The items that are under way may bring a window of large values.
        let has_room = self.bytes <= 2 * RUN_BYTES_MAX;
        let is_needed = end == ItemEnd::Succeeded && self.course().is_some_and(|course| course.undo == Undo::Function);
        match end {
            // The closure of an `undo_with` takes the value.
            _ if has_room || is_needed => self.add_reply(item, end, schema, value),
            ItemEnd::Succeeded => self.add_reply(item, ItemEnd::Dropped, "", &[]),
            _ => self.add_reply(item, end, "", &[]),
        }
        let is_full = self.bytes > RUN_BYTES_MAX;
        let Some(fan) = self.fan_mut() else { return };
        if !has_room || is_full && fan.next < fan.items {
            fan.is_cut = true;
        }
    }

    fn add_reply(&mut self, item: u16, end: ItemEnd, schema: &str, value: &[u8]) {
        let Some(fan) = self.fan_mut() else { return };
        fan.has_success |= end.is_success();
        let hash = stable_hash(schema.as_bytes());
        let is_new = !schema.is_empty() && std::mem::replace(&mut fan.schema, hash) != hash;
        let [high, low] = item.to_be_bytes();
        let step = StepName { kind: Kind::Reply, name: &[high, low, end as u8], target: (&[], &[]) };
        self.add(&Entry { step, is_err: false, schema: if is_new { schema.as_bytes() } else { &[] }, value });
    }

    /// Ends the fan-out without the answers to its open items. Nobody knows whether these were made.
    pub(super) fn abandon_items(&mut self, now: u64) {
        let is_undo = self.undoing().is_some();
        let Some(fan) = self.fan_mut() else { return };
        let open = std::mem::take(&mut fan.open);
        if is_undo {
            for item in open {
                fan.failed.add(item);
            }
        } else {
            fan.is_cut |= !open.is_empty();
            for item in open {
                self.add_reply(item, ItemEnd::InDoubt, "", &[]);
            }
        }
        self.end_round(now);
    }

    /// Ends the fan-out or the round of its undo, if no item is open and none may begin.
    pub(super) fn end_round(&mut self, now: u64) {
        let withdraws = self.withdraws();
        let Some(fan) = self.fan().filter(|fan| fan.open.is_empty()) else { return };
        if !withdraws && (fan.pending().is_some() || fan.is_cut || fan.round == Round::Resting) {
            return;
        }
        if self.undoing().is_none() {
            self.end_items(now);
        } else if withdraws || fan.failed.is_empty() {
            self.end_undone_items(now);
        } else if let Some(Course { fan: Some(fan), tries, .. }) = self.course_mut() {
            fan.round = Round::Resting;
            tries.fail(&fan.error, now);
            let delay = Retry::forever().delay_after(tries.failures).unwrap_or_default();
            if let Some(open) = &mut self.open {
                open.deadline = now + delay;
            }
        }
    }

    fn end_items(&mut self, now: u64) {
        let Some(open) = self.open.clone() else { return };
        let Some(Course { fan, tries, cancel, .. }) = self.course_mut() else { return };
        let Some(fan) = fan.take() else { return };
        let is_whole = !fan.is_cut && fan.next == fan.items;
        debug_assert!(is_whole || cancel.is_some(), "a fan-out ends early without a cancel");
        // The reason of a refusal says more than the error of an item.
        if !matches!(cancel.as_ref().map(|cancel| &cancel.cause), Some(CancelCause::Refused(_))) {
            tries.failures = fan.refusals;
            tries.error = fan.error;
        }
        let end = match (is_whole, fan.has_success) {
            (true, true) => StepEnd::Succeeded,
            (true, false) => StepEnd::Refused,
            (false, true) => StepEnd::Partly,
            (false, false) => StepEnd::Cut,
        };
        debug_assert_eq!(Ending::Cancelled.undoes(end), fan.has_success);
        // The undo needs the window, and the schema of the messages.
        let value = encode(&fan.window).unwrap_or_default();
        let entry =
            Entry { step: open.name(), is_err: !is_whole, schema: fan.message.schema.as_bytes(), value: &value };
        self.end_step(&entry, end, now);
    }

    fn end_undone_items(&mut self, now: u64) {
        let lacks_items = self.lacks_items();
        let Some(Fan { mut failed, round, next, items, .. }) = self.course_mut().and_then(|course| course.fan.take())
        else {
            return;
        };
        if lacks_items {
            // It is skipped before its first item, so all items of its step are left.
            return self.end_undo(StepEnd::Cut, now);
        }
        if round == Round::First {
            for item in next..items {
                failed.add(item);
            }
        }
        if failed.is_empty() {
            return self.end_undo(StepEnd::Succeeded, now);
        }
        self.add(&Entry { step: StepName::new(Kind::Left, ""), is_err: false, schema: &[], value: &failed.0 });
        self.end_undo(StepEnd::Cut, now);
    }
}
