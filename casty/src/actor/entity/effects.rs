//! Turns the effects of a handler or hook into a report to the region, or undoes them.

use super::data::Data;
use super::instance::AnyInstance;
use super::ledger::Unsealed;
use super::life::CellTask;
use super::{Cause, EFFECT_BYTES_MAX, Handled, Ledger, Reply, Report, SNAPSHOT_BYTES_MAX, Write};
use crate::actor::reply::SinkReply;
use crate::actor::scope::Held;
use crate::actor::{Access, Failure, Payload, Refusal};
use crate::base::{BoxError, line};
use crate::codec::fields::DELETE;
use crate::state::{Emitted, EmittedEvents, RecordError, RecordLimits};

const DELETE_IN_READ: &str = "a handler that takes `&self` has called `ctx.delete()`; let it take `&mut self`";

const OPERATION_IN_READ: &str =
    "a handler that takes `&self` has changed reminders or has posted; let it take `&mut self`";

impl CellTask {
    pub(super) fn ledger(&mut self) -> &mut Ledger {
        self.instance.ledger()
    }

    /// Passes the effects of a handler that has ended to the region.
    pub(super) fn record_handler(
        &mut self,
        cause: Cause,
        access: Access,
        message: &'static str,
        ended: std::thread::Result<()>,
    ) -> Result<(), HandlerError> {
        let ((reply, has_value), is_undone) = (self.core.take_reply(), self.instance.take_undo());
        let is_called = self.is_called();
        let error = self.ledger().take_err();
        let is_err = error.is_some();
        match error {
            // A flow gets the error of its call, like a caller who asks.
            Some(_) if is_called => {}
            Some(error) if error.retries => return Err(HandlerError::Retried(error.text)),
            Some(error) => self.host.dropped_error(message, &self.scope.id, &error.text),
            None => {}
        }
        if access == Access::Read && ended.is_ok() && self.is_deleted() {
            return Err(HandlerError::Failed(Failure::from_text(DELETE_IN_READ.to_owned())));
        }
        if access == Access::Read && ended.is_ok() && self.ledger().has_own() {
            return Err(HandlerError::Failed(Failure::from_text(OPERATION_IN_READ.to_owned())));
        }
        let reply = match (ended, reply) {
            (Err(panic), _) => return Err(HandlerError::Failed(Failure::from_panic(panic))),
            (Ok(()), Some(SinkReply::Value(reply))) if is_called => {
                self.answer_call(&reply, is_err).map_err(HandlerError::Refused)?;
                Vec::new()
            }
            (Ok(()), Some(_)) if self.is_of_runner() && !is_called => Vec::new(),
            (Ok(()), Some(SinkReply::Value(reply))) => reply,
            (Ok(()), Some(SinkReply::TooDeep)) => {
                return Err(HandlerError::Refused(Refusal::TooDeep { what: Payload::Reply }.to_string()));
            }
            (Ok(()), Some(SinkReply::Unsupported(error))) => {
                return Err(HandlerError::Refused(Refusal::to_encode(Payload::Reply, &error).to_string()));
            }
            (Ok(()), _) if cause == Cause::Timer && is_undone => return self.undo(cause, access, Reply::None),
            (Ok(()), _) if cause == Cause::Timer => {
                let sends = self.scope.take();
                match access {
                    Access::Read => self.report(cause, None, Reply::None, sends),
                    Access::Write => self.record_hook(cause, sends, false)?,
                }
                return Ok(());
            }
            (Ok(()), _) => {
                return Err(HandlerError::Failed(Failure::from_text("cannot encode the reply".to_owned())));
            }
        };
        if is_undone {
            return self.undo(cause, access, Reply::Value(reply));
        }
        let sends = self.scope.take();
        // The run of a deleted entity must not bring it back.
        let access = if self.ledger().fires_deleted_run() { Access::Read } else { access };
        let write = match access {
            Access::Read if self.guard.is_none() => None,
            Access::Read => Some(self.seal(&reply, false).map(|_| self.next_write(None))?),
            Access::Write => {
                let shows = has_value && (is_called || !self.is_of_runner()) || !sends.is_empty();
                let change = self.next_change(&reply, shows)?;
                // An entity without persistent fields has no state that a write could store.
                let exists = self.recorded.layout().fields.is_empty();
                Some(self.next_write_of(change, exists))
            }
        };
        self.report(cause, write, Reply::Value(reply), sends);
        Ok(())
    }

    /// Discards the changes and the sends of a handler that has returned `Err`. The reply to a write gets a record, so that the request
    /// does not run again.
    fn undo(&mut self, cause: Cause, access: Access, reply: Reply) -> Result<(), HandlerError> {
        let has_record = access == Access::Write && cause != Cause::Timer || self.guard.is_some();
        self.ledger().undo();
        if let (Reply::Value(reply), true) = (&reply, has_record) {
            let operations = self.seal(reply, false)?;
            self.limits(reply.len() + operations).check(0)?;
        }
        drop(self.scope.take());
        self.must_restart = access == Access::Write && !self.restore_fields().map_err(HandlerError::Broken)?;
        let write = has_record.then(|| self.next_write(None));
        self.report(cause, write, reply, Vec::new());
        Ok(())
    }

    /// Gives the persistent fields the values of the last record. Returns `false` if only a new instance can have these values.
    pub(super) fn restore_fields(&mut self) -> Result<bool, BoxError> {
        let emitted = self.with_emitted(|emitted, instance| emitted.take(|saver| instance.save(saver)));
        let Self { core, recorded, instance, data, .. } = self;
        if emitted.is_ok_and(|emitted| !recorded.is_changed(&emitted, |saver| instance.save(saver))) {
            return Ok(true);
        }
        let ((Some(state), records), _inside) = (recorded.snapshot_and_events()?, core.env.enter()) else {
            return Ok(false);
        };
        let _maps = data.as_deref().map(Data::restoring);
        core.deep.watch(|| instance.restore(&state, records))?;
        self.watch_state();
        Ok(true)
    }

    /// Passes the effects of a hook or a timer to the region. Without any, it gets no record, unless the state has to be stored.
    pub(super) fn record_hook(&mut self, cause: Cause, sends: Vec<Held>, stores: bool) -> Result<(), HandlerError> {
        let change = self.next_change(&[], stores || !sends.is_empty())?;
        let write = (change.is_some() || !sends.is_empty() || self.ledger().has_own()).then(|| self.next_write(change));
        if write.is_some() || cause == Cause::Timer {
            self.report(cause, write, Reply::None, sends);
        }
        Ok(())
    }

    /// Returns the next record. If the entity has no state after it, the record is a delete, so that the table keeps no row.
    pub(super) fn next_write(&mut self, change: Option<Vec<u8>>) -> Write {
        self.next_write_of(change, false)
    }

    /// Returns the next record of an entity that `exists` after it even if it has no state.
    fn next_write_of(&mut self, mut change: Option<Vec<u8>>, exists: bool) -> Write {
        let is_changed = change.is_some();
        let has_state = change.as_ref().map_or(self.has_state, |change| change != DELETE);
        if has_state != self.has_state {
            self.set_has_state(has_state);
        }
        if !has_state && !self.recorded.layout().fields.is_empty() && self.host.may_delete() {
            change = Some(DELETE.into());
        }
        self.version += 1;
        let version = self.version;
        let mut operations = self.ledger().take(version, exists || has_state, is_changed);
        if let Some(data) = &mut self.data {
            data.record(version, &mut operations);
        }
        Write { version, change, operations }
    }

    pub(super) fn set_has_state(&mut self, has_state: bool) {
        self.has_state = has_state;
        self.instance.existence().into_iter().for_each(|existence| existence.has_state = has_state);
    }

    /// Returns whether the last handler or hook has deleted the entity.
    pub(super) fn is_deleted(&mut self) -> bool {
        self.instance.existence().is_some_and(|existence| existence.is_deleted)
    }

    /// Passes the effects of a handler or a hook to the region.
    pub(super) fn report(&mut self, cause: Cause, write: Option<Write>, reply: Reply, sends: Vec<Held>) {
        self.sends += u64::from(!sends.is_empty());
        let is_guarded = self.guard.take().is_some();
        self.host.report(Report::Handled(Handled { cause, write, reply, sends, is_guarded }));
    }

    pub(super) fn refuse(&mut self, cause: Cause, reason: String) {
        self.ledger().discard();
        self.report(cause, None, Reply::Refused(reason), Vec::new());
    }

    /// Returns the change for a record that has this reply. If the handler `shows` the state, it is stored even if it is unchanged.
    pub(super) fn next_change(&mut self, reply: &[u8], shows: bool) -> Result<Option<Vec<u8>>, HandlerError> {
        let events = self.with_emitted(|emitted, instance| emitted.take(|saver| instance.save(saver)))?;
        let (is_deleted, shows) = (self.is_deleted(), shows || self.ledger().has_own());
        // Recording the state cannot be undone, so all that may fail comes first.
        let operations = self.seal(reply, is_deleted)?;
        let limits = self.limits(reply.len() + operations);
        // A large reply can exceed the limit even if the state has not changed.
        limits.check(0)?;
        if is_deleted {
            return self.deletion().map(Some);
        }
        if self.data.is_some() {
            return self.next_change_with_data(events, limits, if shows { Stores::Shown } else { Stores::Changed });
        }
        let Self { core, recorded, instance, .. } = self;
        let change = core.deep.watch(|| recorded.next_record(events, |saver| instance.save(saver), limits))?;
        Ok(change.or_else(|| shows.then(|| recorded.first_record(limits))?))
    }

    /// Returns the change for a record that has the operations of maps and indexes.
    fn next_change_with_data(
        &mut self,
        events: EmittedEvents,
        limits: RecordLimits,
        stores: Stores,
    ) -> Result<Option<Vec<u8>>, HandlerError> {
        let Self { core, recorded, instance, data: Some(data), has_state, .. } = self else { return Ok(None) };
        // The entries that `new` or a default has put into a map do not make a change.
        let is_new = !*has_state || !recorded.is_stored();
        if is_new && stores == Stores::Changed && !recorded.is_changed(&events, |saver| instance.save(saver)) {
            return Ok(None);
        }
        let prepared = core.deep.watch(|| data.prepare(&mut **instance, recorded.layout().version))?;
        // The entries have a limit of their own, so that a full state can move into a map. A full state also gets into a new index.
        let record = limits.record + if stores == Stores::Rewritten { REWRITE_ROOM } else { 0 };
        let limits = RecordLimits { record, snapshot: limits.snapshot.saturating_sub(prepared.bytes), ..limits };
        let change = core.deep.watch(|| recorded.next_record(events, |saver| instance.save(saver), limits))?;
        let change = change.or_else(|| (stores != Stores::Changed).then(|| recorded.first_record(limits))?);
        if stores == Stores::Rewritten && !recorded.is_stored() {
            return Err(HandlerError::Refused(
                "its state is too large for this version, or would not read back".to_owned(),
            ));
        }
        data.accept(prepared, change.as_deref(), stores == Stores::Rewritten);
        Ok(change)
    }

    /// Returns the change for a record that has the state in the version of this program, and all indexed values.
    pub(super) fn rewritten(&mut self) -> Result<Option<Vec<u8>>, HandlerError> {
        self.next_change_with_data(EmittedEvents::default(), self.limits(0), Stores::Rewritten)
    }

    /// Returns the change that deletes the entity.
    pub(super) fn deletion(&mut self) -> Result<Vec<u8>, HandlerError> {
        if !self.host.may_delete() {
            return Err(RecordError::BelowLevel.into());
        }
        if let Some(data) = &mut self.data {
            data.prepare_deletion().map_err(HandlerError::Refused)?;
        }
        self.core.progress.delete();
        self.host.deleted();
        Ok(DELETE.into())
    }

    /// Returns the limits of a record whose reply and operations take these bytes.
    fn limits(&self, bytes: usize) -> RecordLimits {
        let (overhead, may_patch) = (self.scope.id.as_str().len() + bytes, self.host.may_patch());
        RecordLimits { overhead, record: EFFECT_BYTES_MAX, snapshot: SNAPSHOT_BYTES_MAX, may_patch }
    }

    /// Starts to check that only events change the state, if the state has events.
    pub(super) fn watch_state(&mut self) {
        if self.has_events {
            self.with_emitted(|emitted, instance| emitted.watch(|saver| instance.save(saver)));
        }
    }

    /// Calls `look` with the emitted events and the actor. The events are part of the actor's context, so they are
    /// taken out meanwhile.
    fn with_emitted<T>(&mut self, look: impl FnOnce(&mut Emitted, &dyn AnyInstance) -> T) -> T {
        let mut emitted = self.instance.emitted().map(std::mem::take).unwrap_or_default();
        let seen = look(&mut emitted, &*self.instance);
        if let Some(place) = self.instance.emitted() {
            *place = emitted;
        }
        seen
    }
}

/// The bytes by which the new fields of a version may take a state beyond its limit when it is stored for an index.
const REWRITE_ROOM: usize = 16 << 10;

/// When a record stores the state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stores {
    /// If it has changed.
    Changed,
    /// Also if it is not stored in this version.
    Shown,
    /// The same, and the record has all indexed values.
    Rewritten,
}

/// Why the effects of a handler cannot be recorded.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandlerError {
    /// The handler failed.
    #[error("{}", .0.reason)]
    Failed(Failure),
    /// The handler of a reminder or a post has `retry_on_err`, and has returned this error.
    #[error("the handler has returned an error: {}", line(.0))]
    Retried(String),
    /// The changes cannot be stored. The text may be that of a [`Refusal`].
    #[error("{0}")]
    Refused(String),
    #[error("the outbox has no room for more posts; see `Entities::stuck`")]
    OutboxFull,
    /// The actor cannot continue.
    #[error("{0}")]
    Broken(BoxError),
}

impl From<Unsealed> for HandlerError {
    fn from(why: Unsealed) -> Self {
        match why {
            Unsealed::Refused(why) => Self::Refused(why),
            Unsealed::OutboxFull => Self::OutboxFull,
        }
    }
}

impl From<RecordError> for HandlerError {
    fn from(why: RecordError) -> Self {
        match why {
            RecordError::TooLarge { bytes, max } => {
                Self::Refused(Refusal::too_large(Payload::State, bytes, max).to_string())
            }
            RecordError::Encode(error) if error.is_too_deep() || error.is_unsupported => {
                Self::Refused(Refusal::to_encode(Payload::State, &error).to_string())
            }
            RecordError::BelowLevel => Self::Refused(why.to_string()),
            RecordError::RuleBroken(why) => Self::Failed(Failure::from_text(why)),
            other => Self::Broken(other.into()),
        }
    }
}
