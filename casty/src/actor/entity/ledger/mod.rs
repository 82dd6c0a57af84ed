//! The reminders, keys, posts and flows of one entity, as its cell sees them: the rows of the table, and the operations that are not committed.

mod posts;
mod reminders;
mod runs;

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

pub(super) use self::posts::Consumed;
pub(super) use self::reminders::Firing;
pub(super) use self::runs::FlowFiring;
use super::interface::{Completing, Host, Rows, RunEvent, Seen};
use super::progress::CellScope;
use crate::actor::stored::{Claim, InvocationId, Number, Operation, Source, Space, StoredPost, millis};
use crate::actor::{Env, Payload, Refusal};
use crate::base::{EntityId, Level, RequestId};

/// The longest id of an entity that has reminders, keys, posts, maps or indexes, or that gets posts, in bytes.
pub(super) const OWNER_ID_BYTES_MAX: usize = 1 << 10;

/// The part of an entity's context that the cell uses too. Errors are the reasons of refusals.
pub(in crate::actor) struct Ledger {
    scope: Arc<CellScope>,
    host: Arc<dyn Host>,
    /// Most entities never need it.
    work: Option<Box<Work>>,
    /// Whether `on_start` runs.
    pub(super) is_starting: bool,
    /// Whether a run may wait for a condition, so that a change of the state has to wake it.
    pub(super) may_have_waiters: bool,
    /// Whether `on_start` could not set a reminder, because a run of the deleted entity still had its name.
    lacks_setting: bool,
}

#[derive(Default)]
struct Work {
    /// The operations of earlier records, each with its version. Posts are left out.
    uncommitted: VecDeque<(u64, Operation)>,
    /// The reminders that `on_start` has set in an entity without state. They wait for the record that stores the state.
    deferred: Vec<Operation>,
    /// Closes the guard of the running handler. It precedes the handler's own operations, and stays if these are undone.
    closing: Option<Operation>,
    /// Carries the reply of the running handler to the flow that has called it. It stays if the handler is undone.
    answer: Option<StoredPost>,
    trigger: Option<Trigger>,
    own: Own,
}

/// The request with a guard for which a handler runs.
pub(super) enum Trigger {
    Key(InvocationId),
    Firing(Box<Firing>),
    Post(Consumed),
    Flow(Box<FlowFiring>),
}

/// The requests of the running handler.
#[derive(Default)]
struct Own {
    operations: Vec<Operation>,
    /// They become operations and claims when the handler has ended.
    posts: Vec<StoredPost>,
    claims: Vec<Claim>,
    /// The mutex is never locked. It only makes the context `Sync`.
    completing: Mutex<Option<Completing>>,
    /// Why the handler has to be undone.
    refusal: Option<String>,
    error: Option<Unheard>,
    /// Whether its run waits for a condition afterwards.
    waits: bool,
    /// How its run has ended.
    end: Option<RunEvent>,
    /// The operations that wake other runs, once these are known. The record has them only if it changes the state.
    wakes: Option<Vec<Operation>>,
}

/// The `Err` of a reminder's or a post's handler, which no caller gets.
pub(super) struct Unheard {
    pub(super) text: String,
    /// Whether the handler has `retry_on_err`.
    pub(super) retries: bool,
}

/// Why the operations of a handler cannot be recorded.
pub(super) enum Unsealed {
    Refused(String),
    OutboxFull,
}

impl From<String> for Unsealed {
    fn from(why: String) -> Self {
        Self::Refused(why)
    }
}

impl Ledger {
    pub(super) fn new(scope: Arc<CellScope>, host: Arc<dyn Host>) -> Self {
        // Another program may have left runs, although this one has no flows.
        let may_have_waiters = host.rows().is_ok_and(|table| table.has_inherited_reminders(host.entity_type()));
        Self { scope, host, work: None, is_starting: false, may_have_waiters, lacks_setting: false }
    }

    pub(in crate::actor) fn id(&self) -> &EntityId {
        &self.scope.id
    }

    fn work(&mut self) -> &mut Work {
        self.work.get_or_insert_default()
    }

    fn trigger(&self) -> Option<&Trigger> {
        self.work.as_ref()?.trigger.as_ref()
    }

    /// Returns the table, if the entity can have rows in it. It can be read before this node has learned the level of its cluster.
    fn table(&self) -> Result<Arc<dyn Rows>, String> {
        Refusal::check_size(Payload::EntityId, self.id().as_str().len(), OWNER_ID_BYTES_MAX)?;
        self.host.rows().map_err(|why| format!("cannot store reminders, keys or posts: {why}"))
    }

    /// Returns the table, if the entity may write rows to it.
    pub(super) fn rows(&self) -> Result<Arc<dyn Rows>, String> {
        let table = self.table()?;
        if self.host.level() < Level::OPERATIONS {
            return Err("cannot store reminders, keys or posts: the cluster has not risen to the level of casty 0.1.1; upgrade all \
                        nodes, and see `NodeConfig::level_after` and `level_max`"
                .to_owned());
        }
        Ok(table)
    }

    /// Iterates over the operations that the table may lack, in their order.
    fn ahead(&self) -> impl DoubleEndedIterator<Item = &Operation> {
        self.work.iter().flat_map(|work| {
            let earlier = work.uncommitted.iter().map(|(_, operation)| operation);
            earlier.chain(&work.deferred).chain(&work.closing).chain(&work.own.operations)
        })
    }

    /// Returns a row that the handler may change.
    pub(super) fn row(&self, space: Space, name: &str) -> Result<Option<Seen>, String> {
        self.row_in(&*self.rows()?, space, name)
    }

    fn row_in(&self, table: &dyn Rows, space: Space, name: &str) -> Result<Option<Seen>, String> {
        let mut amended = None;
        let mut changes = self.ahead().rev().filter(|it| it.row().is_some_and(|row| row.0 == space && *row.1 == name));
        let row = loop {
            match changes.next() {
                Some(Operation::Amend { content, .. }) => amended = amended.or(Some(content)),
                Some(Operation::Put { due, content, .. }) => {
                    break Some(Seen { number: None, due: *due, failures: 0, content: content.clone() });
                }
                Some(_) => break None,
                None => break table.row(self.host.entity_type(), self.id(), space, name.as_bytes())?,
            }
        };
        Ok(row.map(|row| Seen { content: amended.cloned().unwrap_or(row.content), ..row }))
    }

    /// Returns whether the entity has handled a post.
    pub(super) fn has_handled(&self, source: Source, number: Number) -> Result<bool, String> {
        let covers = |it: &Operation| matches!(it, Operation::Handled(it) if it.source == source && it.after < number && number <= it.number);
        Ok(self.ahead().any(covers) || self.rows()?.has_handled(source, number))
    }

    /// Returns the id of some work of this entity.
    pub(super) fn id_of(&self, work: &[&[u8]]) -> InvocationId {
        let entity_type = self.host.entity_type().to_le_bytes();
        InvocationId::of(&[&[&entity_type[..], self.id().as_str().as_bytes()], work].concat())
    }

    /// Returns the id of the request whose handler runs, or of the hook or timer.
    pub(in crate::actor) fn invocation_id(&self) -> InvocationId {
        match self.trigger() {
            // A post that starts the entity is the trigger of `on_start` only for its posts.
            Some(Trigger::Post(Consumed { id, .. })) if !self.is_starting => *id,
            Some(Trigger::Key(id)) => *id,
            Some(Trigger::Firing(firing)) => firing.id,
            Some(Trigger::Flow(firing)) => firing.id,
            Some(Trigger::Post(_)) | None => {
                let RequestId { session, sequence } = self.scope.request();
                self.id_of(&[b"call", &session.origin.0.to_le_bytes(), &sequence.to_le_bytes()])
            }
        }
    }

    /// Keeps the `Err` of the running handler, if no caller gets it.
    pub(in crate::actor) fn note_err(&mut self, retries: bool, text: &dyn Fn() -> String) {
        if matches!(self.trigger(), Some(Trigger::Firing(_) | Trigger::Post(_))) {
            self.work().own.error = Some(Unheard { text: text(), retries });
        }
    }

    #[inline]
    pub(super) fn take_err(&mut self) -> Option<Unheard> {
        self.work.as_mut()?.own.error.take()
    }

    /// Has the running handler undone, unless it succeeds in all that it asks for.
    pub(in crate::actor) fn attempt<T>(&mut self, ask: impl FnOnce(&mut Self) -> Result<T, String>) -> Option<T> {
        ask(self).map_err(|why| _ = self.work().own.refusal.get_or_insert(why)).ok()
    }

    fn push(&mut self, operation: Operation) {
        self.work().own.operations.push(operation);
    }

    /// Sets the request for which the next handler runs.
    pub(super) fn run_for(&mut self, trigger: Trigger) {
        self.work().trigger = Some(trigger);
    }

    /// Sets the operation that closes the guard of the next record.
    pub(super) fn close_with(&mut self, closing: Operation) {
        self.work().closing = Some(closing);
    }

    /// Returns whether the running handler has asked for anything.
    #[inline]
    pub(super) fn has_own(&mut self) -> bool {
        let Some(Work { own, .. }) = self.work.as_deref_mut() else { return false };
        !own.operations.is_empty()
            || !own.posts.is_empty()
            || own.refusal.is_some()
            || own.completing.get_mut().is_some()
    }

    /// Drops what the running handler has asked for. Its guard is closed all the same.
    pub(in crate::actor) fn undo(&mut self) {
        if let Some(work) = &mut self.work {
            work.own = Own::default();
        }
    }

    /// Drops all operations of the next record.
    pub(in crate::actor) fn discard(&mut self) {
        if let Some(work) = &mut self.work {
            work.own = Own::default();
            work.closing = None;
            work.answer = None;
            work.trigger = None;
        }
    }

    /// Completes the operations of the next record, and returns their size.
    #[inline]
    pub(super) fn seal(&mut self, is_deleted: bool, env: &Env) -> Result<usize, Unsealed> {
        if self.work.is_none() && !is_deleted && !self.may_have_waiters {
            Ok(0)
        } else {
            self.seal_work(is_deleted, env)
        }
    }

    fn seal_work(&mut self, is_deleted: bool, env: &Env) -> Result<usize, Unsealed> {
        if let Some(why) = self.work().own.refusal.take() {
            return Err(Unsealed::Refused(why));
        }
        self.seal_posts()?;
        self.seal_answer();
        if is_deleted {
            self.forget_all(env.now())?;
        } else {
            self.seal_call()?;
        }
        if self.may_have_waiters {
            // An entity that cannot have rows has none.
            let wakes = self.table().map_or(Ok(Vec::new()), |table| self.wakes(&*table, millis(env.now())))?;
            self.work().own.wakes = Some(wakes);
        }
        let Work { deferred, closing, own, .. } = self.work();
        let operations = deferred.iter().chain(&*closing).chain(&own.operations).chain(own.wakes.iter().flatten());
        Ok(operations.map(Operation::bytes).sum())
    }

    /// Takes the operations of the record with this version. They include the deferred reminders if the entity `exists` after it.
    #[inline]
    pub(super) fn take(&mut self, version: u64, exists: bool, is_changed: bool) -> Vec<Operation> {
        if self.work.is_none() { Vec::new() } else { self.take_work(version, exists, is_changed) }
    }

    fn take_work(&mut self, version: u64, exists: bool, is_changed: bool) -> Vec<Operation> {
        let mut own = std::mem::take(&mut self.work().own);
        if let Some(wakes) = own.wakes {
            // A run that is woken sets the flag again if it continues to wait.
            self.may_have_waiters = !is_changed && !wakes.is_empty();
            if is_changed {
                own.operations.extend(wakes);
            }
        }
        self.may_have_waiters |= own.waits;
        if let Some(firing) = self.flow_firing() {
            for event in firing.is_first.then_some(RunEvent::Begun).into_iter().chain(own.end) {
                self.host.count_run(firing.flow, event);
            }
        }
        let work = self.work();
        let mut operations = if exists { std::mem::take(&mut work.deferred) } else { Vec::new() };
        operations.extend(work.closing.take());
        operations.extend(own.operations);
        for operation in &operations {
            // No handler reads a post again, or a page before its commit.
            if operation.row().is_none_or(|(space, ..)| !matches!(space, Space::Posts | Space::Steps)) {
                work.uncommitted.push_back((version, operation.clone()));
            }
        }
        work.trigger = None;
        if !own.claims.is_empty()
            && let Ok(rows) = self.rows()
        {
            rows.add_posts(&own.claims);
        }
        operations
    }

    /// Drops the operations that the table has, because the records up to this version are committed.
    #[inline]
    pub(super) fn committed(&mut self, version: u64) {
        let Some(work) = &mut self.work else { return };
        while work.uncommitted.pop_front_if(|(of, _)| *of <= version).is_some() {}
        let is_empty =
            work.uncommitted.is_empty() && work.deferred.is_empty() && work.closing.is_none() && work.trigger.is_none();
        if is_empty && !self.has_own() {
            self.work = None;
        }
    }
}
