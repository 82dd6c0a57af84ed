//! The records of a [fan-out](super::fan): the one that stores its items, and those that fill its window.
//!
//! The items stand in pages of the transcript. A record reads only the pages of the items that it posts, and calls no function of the
//! user. So the cost of a fan-out is linear in its items.

use std::time::SystemTime;

use bytes::Bytes;

use super::fan::{Fan, Item};
use super::{RunKey, STUCK_AFTER};
use crate::base::{LATEST, label};
use crate::codec::tag;
use crate::ledger::flows::{Caller, Kind, RunRow, StepAddress, page_name};
use crate::ledger::refusal::{FlowFault, StepFault};
use crate::ledger::{Address, Ledger, Operation, Refusal, Route, Seed, Space, StoredMessage, Twins, millis};

/// The most items of a fan-out.
const ITEMS_MAX: usize = 10_000;

/// The most bytes of their messages and targets. The same holds for the messages of its `undo`.
pub(in crate::ledger) const ITEM_BYTES_MAX: usize = 2 << 20;

/// The most bytes of the messages that an `undo_with` makes. They are known only when they are due, so they may take several records.
const UNDO_BYTES_MAX: usize = 64 << 20;

/// The most items of a fan-out that are under way.
const WINDOW_MAX: usize = 1_000;

/// How many items a page has.
pub(super) const PAGE_ITEMS: u16 = 32;

/// A record that has this many bytes gets no further post of a fan-out.
const FILL_BYTES: usize = 3 << 19;

/// The items of a new fan-out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    /// The message of all items. Only its body differs.
    message: StoredMessage,
    items: Vec<Unposted>,
    window: u16,
    /// Whether all items have the stored message of an `undo`.
    is_stored: bool,
}

/// An item before it is posted.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Unposted {
    to: Address,
    body: Bytes,
    /// In a page, this is its own seed. In a batch, it is the seed of the item that it undoes.
    seed: Option<Seed>,
}

/// The last page of items that a record has read.
#[derive(Default)]
struct Read {
    page: Option<u16>,
    items: Vec<Unposted>,
}

impl Batch {
    /// Collects posts that have one type of message.
    pub(crate) fn new(posts: Vec<(Address, StoredMessage)>, window: usize) -> Self {
        if window.min(posts.len()) > WINDOW_MAX {
            tracing::warn!(
                target: "casty::ledger::flows::runs::items",
                items = posts.len(),
                allowed = WINDOW_MAX,
                "the window of a fan-out is too large, so fewer items run at a time; set a smaller one"
            );
        }

        let none = || StoredMessage::new("", 1, "", Bytes::new());
        let message = posts.first().map_or_else(none, |(_, message)| message.clone());
        let items =
            posts.into_iter().map(|(to, message)| Unposted { to, body: message.body, seed: message.seed }).collect();
        Self { message, items, window: window.clamp(1, WINDOW_MAX) as u16, is_stored: false }
    }

    /// Returns a batch in which all targets get one undo. Each target comes with the seed of the undone item.
    pub(super) fn of_one(
        message: StoredMessage,
        targets: impl Iterator<Item = (Address, Option<Seed>)>,
        window: u16,
    ) -> Self {
        let items = targets.map(|(to, seed)| Unposted { to, body: message.body.clone(), seed }).collect();
        Self { message, items, window: window.max(1), is_stored: true }
    }

    pub(in crate::ledger) fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns how many bytes the items take in a transcript, if each has this message instead of its own.
    pub(in crate::ledger) fn bytes(&self, other: Option<&StoredMessage>) -> usize {
        bytes_of(&self.items, other)
    }

    /// Fails unless the undos of an `undo_with` can be stored, each page in one record.
    pub(in crate::ledger) fn check_undos(&self) -> Result<(), StepFault> {
        let pages = self.items.chunks(PAGE_ITEMS.into()).map(|page| (bytes_of(page, None), ITEM_BYTES_MAX));
        match pages.chain([(self.bytes(None), UNDO_BYTES_MAX)]).find(|(bytes, max)| bytes > max) {
            Some((bytes, max)) => Err(StepFault::UndosTooLarge { bytes, max }),
            None => Ok(()),
        }
    }

    /// Returns the kind of the open step, if this is an undo.
    pub(super) fn kind(&self) -> Kind {
        if self.message.is_child() { Kind::Children } else { Kind::Calls }
    }

    pub(super) fn wire_name(&self) -> &str {
        self.message.wire_name()
    }

    /// Returns the seed of each item, in a step or in the undo of a step that has this seed.
    fn seeds(&self, step: Seed, is_undo: bool) -> Vec<Seed> {
        let mut twins = Twins::default();
        let mut seeds = Vec::with_capacity(self.len());
        for Unposted { to, body, seed: undone } in &self.items {
            let route = if is_undo { Route::Undo(to) } else { Route::Post(to) };
            seeds.push(twins.distinct(undone.unwrap_or(step).derive(route, self.wire_name(), body)));
        }
        seeds
    }
}

fn bytes_of(items: &[Unposted], other: Option<&StoredMessage>) -> usize {
    // An entry has two bytes and five lengths besides.
    let of_item = |Unposted { to, body, .. }: &Unposted| {
        to.entity_type.len() + to.entity.as_str().len() + other.map_or(body, |other| &other.body).len() + 8
    };
    items.iter().map(of_item).sum()
}

/// Returns the post of an item.
fn call_of(message: &StoredMessage, body: Bytes, caller: &Caller, is_undo: bool) -> StoredMessage {
    let message = StoredMessage { body, ..message.clone() };
    if message.is_child() {
        message.awaited_by(caller)
    } else if is_undo {
        message.undone_by(caller)
    } else {
        message.called_by(caller)
    }
}

impl RunRow {
    /// Returns the seed with which an item of the open fan-out is posted.
    fn seed_of_post(&self, item: u16, stored: Option<Seed>) -> Seed {
        // An item from before level 4 has no seed, but its position is stored.
        let seed = stored.unwrap_or_else(|| Seed::from(self.id.of_step(self.place())).vary("item", item.into()));
        match self.course() {
            // A run that has failed may have voided its keys, so an undo that is a flow needs new ones in each round.
            Some(course) if course.undoing.is_some() && self.has_children() => {
                seed.vary("round", course.tries.failures.into())
            }
            _ => seed,
        }
    }
}

impl Ledger {
    /// Fails unless this step can post each item of a batch. So no item begins if another one can never be made.
    pub(in crate::ledger) fn check_batch(&self, batch: &Batch, step: StepAddress) -> Result<(), StepFault> {
        if batch.len() > ITEMS_MAX {
            return Err(StepFault::TooManyItems { items: batch.len(), max: ITEMS_MAX });
        }
        let bytes = batch.bytes(None);
        if bytes > ITEM_BYTES_MAX {
            return Err(StepFault::ItemsTooLarge { bytes, max: ITEM_BYTES_MAX });
        }
        let is_own_flow = batch.message.is_child() && step.key().map(RunKey::flow) == Some(tag(batch.wire_name()));
        let caller = self.caller(step.of_item(u16::MAX))?;
        for Unposted { to, body, .. } in &batch.items {
            if is_own_flow && to.entity_type == caller.entity_type && to.entity == caller.entity {
                return Err(StepFault::OwnChild);
            }
            self.checked_post(to.clone(), call_of(&batch.message, body.clone(), &caller, false), 0)?;
        }
        Ok(())
    }

    /// Stores the items of the open step or undo of a run. Of a large undo, it stores the next ones for which the record has room.
    pub(super) fn store_items(
        &mut self,
        name: &str,
        run: &mut RunRow,
        batch: Batch,
        step: Seed,
    ) -> Result<(), FlowFault> {
        let seeds = if self.has_seeds() { batch.seeds(step, run.undoing().is_some()) } else { Vec::new() };
        let first_page = run.fan().map_or(run.pages, |fan| fan.first_page);
        let fan = Fan::new(batch.message, first_page, batch.items.len() as u16, batch.window);
        if run.fan().is_some_and(|begun| *begun != fan) {
            // A deploy has changed the closure between two of these records.
            let (flow, version) = run.flow();
            let number = run.undoing().map_or(0, |undoing| undoing.below);
            return Err(FlowFault::NoUndo { flow: label(&flow).to_string(), version, number });
        }
        // Only the undos of a closure can be made again by a later firing.
        let may_pause = run.undoing().is_some() && !batch.is_stored;
        let stored = usize::from(run.pages.saturating_sub(first_page));
        for (position, page) in batch.items.chunks(PAGE_ITEMS.into()).enumerate().skip(stored) {
            if may_pause && position > stored && self.drafted_bytes() + bytes_of(page, None) > FILL_BYTES {
                break;
            }
            for (number, item) in (position * usize::from(PAGE_ITEMS)..).zip(page) {
                let seed = seeds.get(number).map(|seed| seed.id.to_bytes());
                let seed = seed.as_slice().as_flattened();
                run.add(&Item::entry(&item.to, &item.body, seed));
                // A run that fits its limit without seeds must also fit with them.
                run.bytes -= seed.len() as u64;
            }
            self.push(run.end_page(name));
        }
        if let Some(course) = run.course_mut() {
            course.fan = Some(fan);
        }
        Ok(())
    }

    /// Posts a call, an undo or an outcome whose size has been checked. The address of its step may make it larger than a user's post.
    pub(super) fn post_of_step(&mut self, to: Address, message: StoredMessage, now: u64) -> Result<(), Refusal> {
        let post = self.addressed(to, message, now)?;
        self.draft().own.posts.push(post);
        Ok(())
    }

    /// Posts the items for which the window has room, or the cancels of the open children.
    pub(super) fn fill(&mut self, name: &str, run: &mut RunRow, now: SystemTime) -> Result<(), Refusal> {
        let step = StepAddress { name: name.to_owned(), run: run.id, place: run.place() };
        let mut read = Read::default();
        if run.has_to_tell() {
            for item in run.fan().map(|fan| fan.open.clone()).unwrap_or_default() {
                let Unposted { to, .. } = self.item(name, run, item, &mut read)?;
                self.post_seeded(to, StoredMessage::cancelling(&step.clone().of_item(item)), now)?;
            }
            if let Some(fan) = run.fan_mut() {
                fan.has_told = true;
            }
        }
        let is_undo = run.undoing().is_some();
        let mut bytes = self.drafted_bytes() + run.tail.len();
        while self.may_post()
            && let Some(item) = run.next_item()
        {
            let Unposted { to, body, seed } = self.item(name, run, item, &mut read)?;
            let seed = run.seed_of_post(item, seed);
            let Some(fan) = run.fan() else { break };
            let call = call_of(&fan.message, body, &self.caller(step.clone().of_item(item))?, is_undo);
            let call = call.within(run.context());
            bytes += Operation::HEADER_BYTES + to.entity.as_str().len() + call.schema.len() + call.body.len();
            bytes += call.context.bytes();
            if bytes > FILL_BYTES && (self.has_posted() || self.drafted_bytes() + run.tail.len() > FILL_BYTES / 8) {
                // The run stays due, and its next record has room for the item.
                break;
            }
            self.post_of_step(to, StoredMessage { seed: Some(seed), ..call }, millis(now))?;
            if let Some(fan) = run.fan_mut() {
                fan.begin(item);
            }
        }
        Ok(())
    }

    /// Works like [`fill`](Self::fill), in the record of an answer. That must not fail or wait, so a firing takes over if anything is in
    /// the way.
    pub(in crate::ledger) fn refill(&mut self, name: &str, run: &mut RunRow, now: SystemTime) -> Result<(), Refusal> {
        let mut filled = run.clone();
        let is_held = self.rows()?.holds_flow(self.group.entity_type(), run.flow().0);
        if !is_held && self.fill(name, &mut filled, now).is_ok() && self.has_room_for_posts() {
            *run = filled;
        } else {
            self.draft().own.posts.clear();
        }
        self.watch_items(run, millis(now))
    }

    /// Sets the time at which the open fan-out of a run counts as stuck, unless an answer comes before.
    pub(super) fn watch_items(&self, run: &mut RunRow, now: u64) -> Result<(), Refusal> {
        if run.fan().is_none() || run.rests() {
            return Ok(());
        }
        // A child may take months, and is listed itself if it is stuck.
        let is_patient = run.has_children() && !run.is_forced() && !self.has_queued_children(run)?;
        if let Some(open) = &mut run.open {
            open.deadline = if is_patient { LATEST } else { now + STUCK_AFTER.as_millis() as u64 };
        }
        Ok(())
    }

    /// Fails if the fan-out of a run that has fired waits for something which will not come by itself.
    pub(super) fn check_items(&self, run: &RunRow, now: u64) -> Result<(), Refusal> {
        let Some(open) = &run.open else { return Ok(()) };
        let step = open.name().to_string();
        let fault = if run.lacks_room() {
            FlowFault::RepliesTooLarge { step }
        } else if run.has_work() || run.rests() || open.deadline > now {
            return Ok(());
        } else if !run.has_children() {
            run.lacks_answer()
        } else if run.is_forced() {
            FlowFault::AwaitsChildren { step }
        } else if self.is_deadlocked(run, now)? {
            FlowFault::ChildrenWait { step }
        } else {
            return Ok(());
        };
        Err(fault.into())
    }

    /// Returns the target and the message of an item.
    fn item(&self, name: &str, run: &RunRow, item: u16, read: &mut Read) -> Result<Unposted, Refusal> {
        let number = run.fan().ok_or(FlowFault::MalformedTranscript)?.first_page + item / PAGE_ITEMS;
        if read.page != Some(number) {
            let page = self.page(&page_name(name.as_bytes(), number))?;
            let unposted = |item: &Item<'_>| Unposted {
                to: item.address(),
                body: page.slice_ref(item.message()),
                seed: item.seed(),
            };
            read.items = Item::all(&page).iter().map(unposted).collect();
            read.page = Some(number);
        }
        Ok(read.items.get(usize::from(item % PAGE_ITEMS)).ok_or(FlowFault::MalformedTranscript)?.clone())
    }

    /// Returns a page of items. It is committed before any of them is answered, unless the present record stores it.
    fn page(&self, name: &[u8]) -> Result<Bytes, Refusal> {
        if let Some(drafted) = self.drafted().find(|operation| operation.is_on(Space::Steps, name)) {
            return Ok(drafted.row().and_then(|(.., content)| content).ok_or(FlowFault::MalformedTranscript)?.clone());
        }
        let row = self.table()?.row(self.group.entity_type(), self.id(), Space::Steps, name)?;
        Ok(row.ok_or(FlowFault::MalformedTranscript)?.content)
    }
}
