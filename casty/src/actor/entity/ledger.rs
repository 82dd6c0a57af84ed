//! The reminders, keys and posts of one entity, as its cell sees them: the rows of the table, and the operations that are not committed.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use parking_lot::Mutex;

use super::interface::{Completing, Host, Rows, Seen};
use crate::actor::stored::{
    Action, Number, Operation, Source, Space, StoredPost, StoredReminder, When, millis, pack, unpack,
};
use crate::actor::{Payload, Refusal};
use crate::base::EntityId;

/// The most reminders of one entity.
const REMINDERS_MAX: usize = 256;

/// The longest name of a reminder, in bytes.
const REMINDER_NAME_BYTES_MAX: usize = 128;

/// The largest message of a reminder, in bytes.
const REMINDER_BYTES_MAX: usize = 64 << 10;

/// The most posts of one handler.
const POSTS_MAX: usize = 1_024;

/// The largest message of a post, in bytes.
const POST_BYTES_MAX: usize = 1 << 20;

/// The longest id of an entity that has reminders, keys or posts, or that gets posts, in bytes.
const OWNER_ID_BYTES_MAX: usize = 1 << 10;

/// The part of an entity's context that the cell uses too. Errors are the reasons of refusals.
pub(in crate::actor) struct Ledger {
    id: EntityId,
    host: Arc<dyn Host>,
    /// Most entities never need it.
    work: Option<Box<Work>>,
    /// Whether `on_start` runs.
    pub(super) is_starting: bool,
}

#[derive(Default)]
struct Work {
    /// The operations of earlier records, each with its version. Posts are left out.
    uncommitted: VecDeque<(u64, Operation)>,
    /// Closes the guard of the running handler. It precedes the handler's own operations, and stays if these are undone.
    closing: Option<Operation>,
    /// The number of the reminder whose handler runs.
    firing: Option<Number>,
    own: Own,
}

impl Work {
    /// Returns the name and the number of the reminder whose handler runs.
    fn reminder(&self) -> Option<(Bytes, Number)> {
        self.closing.as_ref().and_then(Operation::row).map(|(_, name, _)| name.clone()).zip(self.firing)
    }
}

/// The requests of the running handler.
#[derive(Default)]
struct Own {
    operations: Vec<Operation>,
    /// The target and the size of each post.
    posts: Vec<(u64, usize)>,
    /// The mutex is never locked. It only makes the context `Sync`.
    completing: Mutex<Option<Completing>>,
    /// Why the handler has to be undone.
    refusal: Option<String>,
}

/// Why the operations of a handler cannot be recorded.
pub(super) enum Unsealed {
    Refused(String),
    OutboxFull,
}

impl Ledger {
    pub(super) fn new(id: EntityId, host: Arc<dyn Host>) -> Self {
        Self { id, host, work: None, is_starting: false }
    }

    pub(in crate::actor) fn id(&self) -> &EntityId {
        &self.id
    }

    fn work(&mut self) -> &mut Work {
        self.work.get_or_insert_default()
    }

    /// Returns the table, if the entity can have rows in it.
    pub(super) fn rows(&self) -> Result<Arc<dyn Rows>, String> {
        Refusal::check_size(Payload::EntityId, self.id.as_str().len(), OWNER_ID_BYTES_MAX)?;
        self.host.rows().map_err(|why| format!("cannot store reminders, keys or posts: {why}"))
    }

    /// Iterates over the operations that the table may lack, in their order.
    fn ahead(&self) -> impl DoubleEndedIterator<Item = &Operation> {
        self.work.iter().flat_map(|work| {
            let earlier = work.uncommitted.iter().map(|(_, operation)| operation);
            earlier.chain(&work.closing).chain(&work.own.operations)
        })
    }

    pub(in crate::actor) fn row(&self, space: Space, name: &str) -> Result<Option<Seen>, String> {
        match self.ahead().rev().find(|it| it.row().is_some_and(|row| (row.0, &**row.1) == (space, name.as_bytes()))) {
            Some(Operation::Put { due, content, .. }) => {
                Ok(Some(Seen { number: None, due: *due, content: content.clone() }))
            }
            Some(_) => Ok(None),
            None => self.rows()?.row(self.host.entity_type(), &self.id, space, name),
        }
    }

    /// Returns whether the entity has handled a post.
    pub(super) fn has_handled(&self, source: Source, number: Number) -> Result<bool, String> {
        let covers = |it: &Operation| matches!(it, Operation::Handled(it) if it.source == source && it.after < number && number <= it.number);
        Ok(self.ahead().any(covers) || self.rows()?.has_handled(source, number))
    }

    /// Returns the names of the reminders.
    pub(in crate::actor) fn names(&self) -> Result<BTreeSet<String>, String> {
        let Ok(rows) = self.rows() else { return Ok(BTreeSet::new()) };
        let mut names = rows.reminders(self.host.entity_type(), &self.id)?;
        for (_, name, content) in self.ahead().filter_map(Operation::row).filter(|row| row.0 == Space::Reminders) {
            let name = String::from_utf8_lossy(name);
            _ = if content.is_some() { names.insert(name.into_owned()) } else { names.remove(&*name) };
        }
        Ok(names)
    }

    fn reminder(&self, name: &str) -> Result<Option<StoredReminder>, String> {
        let row = self.row(Space::Reminders, name)?;
        row.map(|row| unpack(&row.content).map_err(|error| error.to_string())).transpose()
    }

    /// Sets a reminder. It keeps its time if it repeats and is equal, or if `on_start` sets it again: a firing starts the entity.
    pub(in crate::actor) fn remind(
        &mut self,
        name: &str,
        when: When,
        mut action: Action,
        now: SystemTime,
    ) -> Result<(), String> {
        Refusal::check_size(Payload::ReminderName, name.len(), REMINDER_NAME_BYTES_MAX)?;
        if let Action::Post(post) = &mut action {
            self.address(post)?;
        }
        if let Action::Handle(message) | Action::Post(StoredPost { message, .. }) = &action {
            Refusal::check_size(Payload::StoredMessage, message.body.len(), REMINDER_BYTES_MAX)?;
        }
        let planned = match self.reminder(name)? {
            Some(old) if old.when == when && (when.repeats() || self.is_starting) => {
                if old.action == action {
                    return Ok(());
                }
                old.planned
            }
            None if self.names()?.len() >= REMINDERS_MAX => {
                return Err(format!(
                    "cannot set a reminder: the entity has {REMINDERS_MAX}; spread them over more entities"
                ));
            }
            _ => when.first(now)?,
        };
        self.push(Operation::put(Space::Reminders, name, planned, pack(&StoredReminder { when, planned, action })));
        Ok(())
    }

    /// Removes a reminder. Returns whether it was set.
    pub(in crate::actor) fn forget(&mut self, name: &str) -> Result<bool, String> {
        let is_set = self.row(Space::Reminders, name)?.is_some();
        if is_set {
            self.push(Operation::forget(name));
        }
        if let Some(work) = self.work.as_mut().filter(|work| work.reminder().is_some_and(|(firing, _)| firing == name))
        {
            work.own.completing = Mutex::default();
        }
        Ok(is_set)
    }

    pub(in crate::actor) fn post(&mut self, mut post: StoredPost, now: SystemTime) -> Result<(), String> {
        Refusal::check_size(Payload::StoredMessage, post.message.body.len(), POST_BYTES_MAX)?;
        if self.work().own.posts.len() == POSTS_MAX {
            return Err(format!("cannot post: the handler has made {POSTS_MAX} posts; post the rest from a reminder"));
        }
        self.address(&mut post)?;
        post.since = millis(now);
        let content = pack(&post);
        self.work().own.posts.push((post.target(), content.len()));
        self.push(Operation::put(Space::Posts, "", post.since, content));
        Ok(())
    }

    /// Sets the shard of a post's target.
    fn address(&self, post: &mut StoredPost) -> Result<(), String> {
        Refusal::check_size(Payload::EntityId, post.entity.as_str().len(), OWNER_ID_BYTES_MAX)?;
        post.shard = self.rows()?.shard_of(&post.entity_type, &post.entity)?;
        Ok(())
    }

    /// Leaves the running reminder open until a future has ended.
    pub(in crate::actor) fn complete_later(&mut self, future: Completing) -> Result<(), String> {
        let work = self.work();
        match (work.firing, work.own.completing.get_mut().replace(future)) {
            (Some(_), None) => Ok(()),
            (Some(_), Some(_)) => Err("cannot call `complete_later` twice in one handler; set one reminder for each call".into()),
            (None, _) => Err("cannot call `complete_later` here; call it in the handler of a reminder, and set that with `When::now()`".into()),
        }
    }

    /// Has the running handler undone, unless it succeeds in all that it asks for.
    pub(in crate::actor) fn attempt<T>(&mut self, ask: impl FnOnce(&mut Self) -> Result<T, String>) -> Option<T> {
        ask(self).map_err(|why| _ = self.work().own.refusal.get_or_insert(why)).ok()
    }

    fn push(&mut self, operation: Operation) {
        self.work().own.operations.push(operation);
    }

    /// Sets the operation that closes the guard of the next record. `firing` is the number of its reminder.
    pub(super) fn close_with(&mut self, closing: Operation, firing: Option<Number>) {
        let work = self.work();
        (work.closing, work.firing) = (Some(closing), firing);
    }

    /// Returns whether the running handler has asked for anything.
    #[inline]
    pub(super) fn has_own(&mut self) -> bool {
        self.work.as_mut().map(|work| &mut work.own).is_some_and(|own| {
            !own.operations.is_empty() || own.refusal.is_some() || own.completing.get_mut().is_some()
        })
    }

    /// Drops what the running handler has asked for. Its guard is closed all the same.
    pub(in crate::actor) fn undo(&mut self) {
        self.work.iter_mut().for_each(|work| work.own = Own::default());
    }

    /// Drops all operations of the next record.
    pub(in crate::actor) fn discard(&mut self) {
        self.work.iter_mut().for_each(|work| (work.own, work.closing, work.firing) = Default::default());
    }

    /// Completes the operations of the next record, and returns their size.
    #[inline]
    pub(super) fn seal(&mut self, is_deleted: bool) -> Result<usize, Unsealed> {
        if self.work.is_none() && !is_deleted { Ok(0) } else { self.seal_work(is_deleted) }
    }

    fn seal_work(&mut self, is_deleted: bool) -> Result<usize, Unsealed> {
        if is_deleted {
            self.names().map_err(Unsealed::Refused)?.iter().for_each(|name| self.push(Operation::forget(name)));
        }
        let (rows, reminder) = (self.rows(), self.work.as_ref().and_then(|work| work.reminder()));
        let Some(Work { closing, own, .. }) = self.work.as_deref_mut() else { return Ok(0) };
        own.refusal.take().map_or(Ok(()), |why| Err(Unsealed::Refused(why)))?;
        // A post may have started the entity.
        let is_posted = self.is_starting || matches!(closing, Some(Operation::Handled(_)));
        if !own.posts.is_empty() && !rows.clone().map_err(Unsealed::Refused)?.has_room(&own.posts, is_posted) {
            return Err(Unsealed::OutboxFull);
        }
        if let Some((future, (name, number))) = own.completing.get_mut().take().zip(reminder)
            && !is_deleted
        {
            if own.operations.iter().filter_map(Operation::row).any(|row| (row.0, row.1) == (Space::Reminders, &name)) {
                let why = "cannot change a reminder that `complete_later` leaves open; change it in the handler of the result";
                return Err(Unsealed::Refused(why.to_owned()));
            }
            let entity_type = self.host.entity_type();
            rows.and_then(|rows| rows.complete_later(entity_type, &self.id, name, number, future))
                .map_err(Unsealed::Refused)?;
            *closing = None;
        }
        Ok(closing.iter().chain(&own.operations).map(Operation::bytes).sum())
    }

    /// Takes the operations of the record with this version.
    #[inline]
    pub(super) fn take(&mut self, version: u64) -> Vec<Operation> {
        if self.work.is_none() { Vec::new() } else { self.take_work(version) }
    }

    fn take_work(&mut self, version: u64) -> Vec<Operation> {
        let work = self.work();
        let Own { operations, posts, .. } = std::mem::take(&mut work.own);
        let operations: Vec<_> = work.closing.take().into_iter().chain(operations).collect();
        let is_read_again = |operation: &&Operation| operation.row().is_none_or(|(space, ..)| space != Space::Posts);
        work.uncommitted.extend(operations.iter().filter(is_read_again).map(|operation| (version, operation.clone())));
        work.firing = None;
        if !posts.is_empty() {
            self.rows().iter().for_each(|rows| rows.add_posts(&posts));
        }
        operations
    }

    /// Drops the operations that the table has, because the records up to this version are committed.
    #[inline]
    pub(super) fn committed(&mut self, version: u64) {
        let Some(work) = &mut self.work else { return };
        while work.uncommitted.pop_front_if(|(of, _)| *of <= version).is_some() {}
        if work.uncommitted.is_empty() && work.closing.is_none() && !self.has_own() {
            self.work = None;
        }
    }
}
