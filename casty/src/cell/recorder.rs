//! Turns the changes of an actor into records, and brings the actor back to its last record.

use std::num::NonZeroU64;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use super::inbox::Shared;
use super::instance::AnyInstance;
use super::replacement::{self, Before};
use super::unwinding::{hook_unwound, unwound};
use super::{Host, Reply, Write};
use crate::actor::Failure;
use crate::base::{BoxError, EntityId, line, stable_hash, stable_hash_parts};
use crate::codec::fields::{DELETE, version_of};
use crate::ledger::{
    Amendment, Data, EFFECT_BYTES_MAX, Fate, Operation, Payload, RecordFacts, Refusal, Replacement, Space, Stamp,
    Unsealed,
};
use crate::state::{Emitted, EmittedEvents, IndexValues, KeptFields, Layout, RecordError, RecordLimits, RecordedState};
use crate::state::{encode_fields, maps_in};

/// The largest snapshot that may precede the events of a new state version, in bytes. The snapshot has a log entry of
/// its own.
pub(crate) const SNAPSHOT_BYTES_MAX: usize = (8 << 20) - (64 << 10);

/// The bytes by which the new fields of a version may take a state beyond its limit when it is stored for an index.
const REWRITE_ROOM: usize = 16 << 10;

/// An entity after the last record that its region has received.
pub(super) struct Records {
    version: u64,
    state: RecordedState,
    stored: Stored,
    /// Most entities have no maps and indexes.
    data: Option<Box<Data>>,
    /// The fingerprint of a restored actor whose fields encode differently from the last record, although no handler
    /// has changed them. For example, a restored `HashMap` has another order.
    restored_as: Option<NonZeroU64>,
}

/// The row of an entity in the table, after its last record.
enum Stored {
    Nothing,
    State,
    /// The actor has the values of `new`, and the cell takes only an operator's repair.
    Unreadable(Box<Unreadable>),
}

/// A stored state that cannot be loaded.
struct Unreadable {
    why: BoxError,
    state: Bytes,
}

/// The committed rows from which a cell starts. [`CellParts`](super::CellParts) explains the fields.
pub(super) struct Committed {
    pub(super) version: u64,
    pub(super) state: Option<Bytes>,
    pub(super) events: Vec<Bytes>,
    pub(super) kept: Option<KeptFields>,
    pub(super) held_maps: Vec<u64>,
    pub(super) may_be_unreadable: bool,
}

/// When a record stores the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stores {
    /// If it has changed.
    Changed,
    /// Also if it is not stored in this version, because something that depends on it leaves the cell.
    Revealed,
    /// The same, and the record has all indexed values.
    Rewritten,
}

impl Records {
    /// Gives a new actor its committed state.
    pub(super) fn load(
        committed: Committed,
        layout: &'static Layout,
        instance: &mut dyn AnyInstance,
        shared: &Shared,
    ) -> Result<Self, BoxError> {
        let Committed { version, state, events, kept, held_maps, may_be_unreadable } = committed;
        let declared = instance.declared();
        // Another version may have stored maps or indexed values, although this one has none.
        let is_of_other_version =
            kept.is_some() || state.as_deref().is_some_and(|it| version_of(it) != Some(layout.version));
        // After a rollback, an earlier version stores its indexed values beside a state of this version.
        let may_be_indexed = state.is_some() && layout.version > 1;
        let mut data = None;
        if !declared.is_empty() || is_of_other_version || may_be_indexed && instance.ledger().has_indexed_values()? {
            let maps = state.as_deref().map(maps_in).unwrap_or_default();
            data = Some(Box::new(Data::new(instance.ledger(), declared, layout, maps, held_maps)));
        }
        let _maps = data.as_deref().map(Data::restoring);
        let mut stored = Stored::Nothing;
        let mut is_current_version = false;
        if let Some(state) = &state {
            match caught(|| shared.deep.watch(|| instance.restore(state, &events))) {
                Ok(is_current) => {
                    stored = Stored::State;
                    is_current_version = is_current;
                }
                // A repair would lose the fields of a newer version.
                Err(why) if may_be_unreadable && kept.is_none() => {
                    stored = Stored::Unreadable(Box::new(Unreadable { why, state: state.clone() }));
                    // The failed attempt may have restored some fields.
                    instance.restart(None, &[])?;
                }
                Err(why) => return Err(why),
            }
        }
        if let Some(data) = &mut data
            && !data.loaded(&mut |visit| instance.maps(visit), state.as_deref().unwrap_or_default())
        {
            if kept.is_some() {
                return Err("its `after_restore` has changed a map in the state of a newer version".into());
            }
            // The entries of a map must not be stored without the fields that have changed with it, so the next record has all.
            is_current_version = false;
        }
        let narrowed = kept.and_then(|kept| Some((kept, state.clone()?)));
        let mut state = RecordedState::new(layout, (state, events), is_current_version, |saver| instance.save(saver))?;
        if let Some((kept, narrowed)) = narrowed {
            state.keep(kept, &narrowed);
        }
        shared.progress.set_state_bytes(state.bytes());
        let records = Self { version, state, stored, data, restored_as: None };
        instance.existence().has_state = records.has_state();
        records.watch(instance);
        Ok(records)
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Returns the stamp. It includes the state, because the versions begin again after a delete.
    pub(super) fn stamp(&self) -> Result<Stamp, BoxError> {
        let (state, events) = match &self.stored {
            Stored::Nothing => (None, &[][..]),
            Stored::State => self.state.snapshot_and_events()?,
            Stored::Unreadable(unreadable) => (Some(unreadable.state.clone()), &[][..]),
        };
        let version = self.version.to_le_bytes();
        let mut parts = vec![&version[..]];
        parts.extend(state.iter().chain(events).map(|bytes| &bytes[..]));
        Ok(Stamp(stable_hash_parts(&parts)))
    }

    pub(super) fn has_state(&self) -> bool {
        !matches!(self.stored, Stored::Nothing)
    }

    pub(super) fn has_data(&self) -> bool {
        self.data.is_some()
    }

    /// Fails if the stored state cannot be loaded. The cell ends with that error.
    pub(super) fn check_readable(&mut self) -> Result<(), BoxError> {
        match std::mem::replace(&mut self.stored, Stored::State) {
            Stored::Unreadable(unreadable) => Err(unreadable.why),
            stored => {
                self.stored = stored;
                Ok(())
            }
        }
    }

    fn has_events(&self) -> bool {
        self.state.layout().events.is_some()
    }

    /// Starts to check that only events change the state, if the state has events.
    fn watch(&self, instance: &mut dyn AnyInstance) {
        if self.has_events() {
            with_emitted(instance, |emitted, instance| emitted.watch(|saver| instance.save(saver)));
        }
    }
}

/// The records of an entity, and the parts of its cell that they are made from.
pub(super) struct Recorder<'a> {
    pub(super) records: &'a mut Records,
    pub(super) instance: &'a mut dyn AnyInstance,
    pub(super) shared: &'a Shared,
    pub(super) host: &'a dyn Host,
    pub(super) id: &'a EntityId,
}

impl Recorder<'_> {
    /// Returns the record of a handler that takes `&mut self`, and has this reply.
    pub(super) fn write(&mut self, reply: &[u8], stores: Stores) -> Result<Write, Unrecorded> {
        let change = self.next_change(reply, stores)?;
        // An entity without persistent fields has no state that a write could store.
        let exists = self.records.state.layout().fields.is_empty();
        Ok(self.next_write_of(change, exists))
    }

    /// Returns a record that has this reply and the operations of the ledger, and leaves the state as it is.
    pub(super) fn write_without_change(&mut self, reply: &[u8]) -> Result<Write, Unrecorded> {
        self.seal(reply, Fate::Stays)?;
        Ok(self.next_write(None))
    }

    /// Returns the record of a request without a handler.
    pub(super) fn write_act(&mut self, fate: Fate) -> Result<Write, Unrecorded> {
        self.seal(&[], fate)?;
        let change = match fate {
            Fate::Stays => None,
            Fate::Deleted => Some(self.deletion()?),
        };
        Ok(self.next_write(change))
    }

    /// Returns a record that has the state in the version of this program, and all indexed values.
    pub(super) fn rewrite(&mut self) -> Result<Write, Unrecorded> {
        if self.records.has_state() {
            let events = EmittedEvents::default();
            // A migration may have changed what a run waits for.
            let operations = self.seal(&[], Fate::Stays)? + self.seal_wakes(&events)?;
            let limits = self.limits(operations);
            let change = self.next_change_with_data(events, limits, Stores::Rewritten)?;
            return Ok(self.next_write(change));
        }
        // Release 0.1.2 could delete an entity and leave its indexed values.
        if let Some(data) = &mut self.records.data {
            data.remove_indexed_values();
            return Ok(self.next_write(None));
        }
        let mut write = self.next_write(None);
        write.operations.push(Operation::set(Space::Indexed, Vec::new(), None));
        Ok(write)
    }

    /// Completes the operations of a record that has this reply and no change. Fails if that record would be too large.
    pub(super) fn seal_reply(&mut self, reply: &[u8]) -> Result<(), Unrecorded> {
        let operations = self.seal(reply, Fate::Stays)?;
        Ok(self.limits(reply.len() + operations).check(0)?)
    }

    /// Returns the change for a record that has this reply. [`next_write`](Self::next_write) has to follow, unless the cell ends.
    pub(super) fn next_change(&mut self, reply: &[u8], mut stores: Stores) -> Result<Option<Vec<u8>>, Unrecorded> {
        let events = with_emitted(self.instance, |emitted, instance| emitted.take(|saver| instance.save(saver)))?;
        if self.instance.ledger().has_own() {
            // A reminder or a post may depend on the state.
            stores = Stores::Revealed;
            if self.instance.ledger().fires_cancellable_with() {
                self.tell_first_store_from_change(&events);
            }
        }
        // Recording the state cannot be undone, so all that may fail comes first.
        let fate = self.instance.existence().fate();
        let mut operations = self.seal(reply, fate)?;
        if fate == Fate::Stays {
            operations += self.seal_wakes(&events)?;
        }
        let limits = self.limits(reply.len() + operations);
        // A large reply can exceed the limit even if the state has not changed.
        limits.check(0)?;
        if fate == Fate::Deleted {
            return self.deletion().map(Some);
        }
        if self.records.data.is_some() {
            return self.next_change_with_data(events, limits, stores);
        }
        record_state(&mut self.records.state, self.instance, self.shared, events, limits, stores)
    }

    /// Returns the change for a record that has the operations of maps and indexes.
    fn next_change_with_data(
        &mut self,
        events: EmittedEvents,
        mut limits: RecordLimits,
        stores: Stores,
    ) -> Result<Option<Vec<u8>>, Unrecorded> {
        let has_state = self.records.has_state();
        let is_new = !has_state || !self.records.state.is_stored();
        let Records { state, data: Some(data), .. } = self.records else { return Ok(None) };
        let instance = &mut *self.instance;
        // The entries that `new` or a default has put into a map do not make a change.
        if is_new && stores == Stores::Changed && !state.is_changed(&events, |saver| instance.save(saver)) {
            return Ok(None);
        }
        let mut prepared = self.shared.deep.watch(|| {
            // The function of an index may read a map, which is not possible between its seal and the record.
            let values = if data.has_indexes() { indexed_values(instance)? } else { IndexValues::default() };
            let prepared =
                data.prepare(values, &mut |visit| instance.maps(visit), state.layout().version, self.host.level());
            prepared.map_err(Unrecorded::from)
        })?;
        data.admit(&mut prepared, has_state, instance.ledger())?;
        // The entries have a limit of their own, so that a full state can move into a map.
        limits.snapshot = limits.snapshot.saturating_sub(prepared.bytes());
        if stores == Stores::Rewritten {
            // A full state also has to get into a new index.
            limits.record += REWRITE_ROOM;
        }
        let change = record_state(state, instance, self.shared, events, limits, stores)?;
        match stores {
            Stores::Rewritten if !state.is_stored() => return Err(Refusal::NotRewritten.into()),
            Stores::Rewritten => data.accept_rewrite(prepared),
            Stores::Changed | Stores::Revealed => data.accept(prepared, change.as_deref()),
        }
        Ok(change)
    }

    /// Returns the change that deletes the entity.
    fn deletion(&mut self) -> Result<Vec<u8>, Unrecorded> {
        if !self.host.may_delete() {
            return Err(RecordError::BelowLevel.into());
        }
        if let Some(data) = &mut self.records.data {
            data.delete(self.instance.ledger())?;
        }
        self.shared.progress.delete();
        self.host.deleted();
        Ok(DELETE.into())
    }

    /// Completes the operations of the record that has this reply, and returns their size.
    #[inline]
    fn seal(&mut self, reply: &[u8], fate: Fate) -> Result<usize, Unrecorded> {
        Ok(self.instance.ledger().seal(reply, fate, &|| self.shared.env.now())?)
    }

    /// Adds the operations that wake waiting runs to a record that may change the state, and returns their size.
    #[inline]
    fn seal_wakes(&mut self, events: &EmittedEvents) -> Result<usize, Unrecorded> {
        if !self.instance.ledger().may_have_waiters() {
            return Ok(0);
        }
        // Finding the waiting runs reads all open ones. After a change, each of them fires once, and most leave the state as it is.
        let state = &self.records.state;
        if state.is_stored() && !state.is_changed(events, |saver| self.instance.save(saver)) {
            return Ok(0);
        }
        Ok(self.instance.ledger().seal_wakes(self.shared.env.now())?)
    }

    /// Tells the ledger if the next record stores the state although no step of a flow has changed it.
    fn tell_first_store_from_change(&mut self, events: &EmittedEvents) {
        let state = &self.records.state;
        if !state.is_stored() && !state.is_changed(events, |saver| self.instance.save(saver)) {
            self.instance.ledger().note_state_is_kept();
        }
    }

    /// Returns the limits of a record whose reply and operations take these bytes.
    fn limits(&mut self, bytes: usize) -> RecordLimits {
        RecordLimits {
            overhead: self.id.as_str().len() + bytes,
            record: EFFECT_BYTES_MAX + self.instance.ledger().room_of_contexts(),
            snapshot: SNAPSHOT_BYTES_MAX,
            may_patch: self.host.may_patch(),
        }
    }

    /// Returns the next record.
    pub(super) fn next_write(&mut self, change: Option<Vec<u8>>) -> Write {
        self.next_write_of(change, false)
    }

    /// Returns the next record of an entity that `exists` after it even if it has no state.
    fn next_write_of(&mut self, mut change: Option<Vec<u8>>, exists: bool) -> Write {
        let records = &mut *self.records;
        let changes_state = change.is_some();
        let has_state = change.as_ref().map_or(records.has_state(), |change| change != DELETE);
        if has_state != records.has_state() {
            records.stored = if has_state { Stored::State } else { Stored::Nothing };
            self.instance.existence().has_state = has_state;
        }
        if !has_state && !records.state.layout().fields.is_empty() && self.host.may_delete() {
            // The table keeps no row for an entity without state.
            change = Some(DELETE.into());
        }
        if changes_state {
            // A deleted actor is replaced only after the report of this record.
            self.shared.progress.set_state_bytes(if has_state { records.state.bytes() } else { 0 });
        }
        records.version += 1;
        let record = RecordFacts { version: records.version, exists: exists || has_state, changes_state };
        let operations = self.instance.ledger().take(record, records.data.as_deref_mut());
        if changes_state || operations.iter().any(|it| matches!(it.row(), Some((Space::Entries, ..)))) {
            records.restored_as = None;
            self.host.changed();
        }
        Write { version: record.version, change, operations }
    }

    /// Gives the persistent fields the values of the last record. Returns `false` if only a new actor can have these values.
    pub(super) fn restore_fields(&mut self) -> Result<bool, BoxError> {
        let Records { state, data, .. } = self.records;
        let instance = &mut *self.instance;
        let emitted = with_emitted(instance, |emitted, instance| emitted.take(|saver| instance.save(saver)));
        if emitted.is_ok_and(|emitted| !state.is_changed(&emitted, |saver| instance.save(saver))) {
            return Ok(true);
        }
        // Without a stored state, the values are those of `new`.
        let (Some(snapshot), events) = state.snapshot_and_events()? else { return Ok(false) };
        let _inside = self.shared.env.enter();
        let maps = data.as_deref().map(Data::restoring);
        self.shared.deep.watch(|| instance.restore(&snapshot, events))?;
        self.records.watch(instance);
        drop(maps);
        self.note_restored();
        Ok(true)
    }

    /// Replaces the actor by a new one with the state of the last record.
    pub(super) fn restart(&mut self) -> Result<(), BoxError> {
        let (snapshot, events) = self.records.state.snapshot_and_events()?;
        let maps = self.records.data.as_deref().map(Data::restoring);
        self.instance.restart(snapshot.as_ref(), events)?;
        drop(maps);
        self.records.watch(self.instance);
        self.note_restored();
        Ok(())
    }

    /// Remembers the restored fields, so that no transient handler is blamed for their difference from the last record.
    fn note_restored(&mut self) {
        self.records.state.note_restored(|saver| self.shared.deep.watch(|| self.instance.save(saver)));
        self.records.restored_as = None;
        if self.instance.has_transient_handlers() && self.has_changed_state() {
            self.records.restored_as = self.fingerprint();
        }
    }

    /// Returns whether the last handler has changed a persistent field or emitted an event. Discards its events.
    pub(super) fn has_changed_state(&mut self) -> bool {
        let events = with_emitted(self.instance, |emitted, instance| emitted.take(|saver| instance.save(saver)));
        let Ok(events) = events else { return true };
        let Records { state, restored_as, .. } = &*self.records;
        if !state.is_changed(&events, |saver| self.instance.save(saver)) {
            return false;
        }
        restored_as.is_none() || *restored_as != self.fingerprint()
    }

    /// Returns a hash of the persistent fields, or `None` if they cannot be encoded.
    fn fingerprint(&self) -> Option<NonZeroU64> {
        let layout = self.records.state.layout();
        let fields = self.shared.deep.watch(|| encode_fields(layout, |saver| self.instance.save(saver))).ok()?;
        Some(NonZeroU64::MIN | stable_hash(&fields))
    }

    /// Replaces the actor of a deleted entity by one from `new`.
    pub(super) fn forget(&mut self) -> Result<(), BoxError> {
        debug_assert!(!self.records.has_state(), "no record has deleted the entity");
        self.instance.ledger().drop_deferred();
        self.instance.restart(None, &[])?;
        self.records.state = self.unstored_state()?;
        self.records.watch(self.instance);
        Ok(())
    }

    /// Returns a recorded state whose next record has all fields of the actor.
    fn unstored_state(&self) -> Result<RecordedState, BoxError> {
        let layout = self.records.state.layout();
        RecordedState::new(layout, (None, Vec::new()), false, |saver| self.instance.save(saver))
    }

    /// Returns the state after a replacement, and the names of the fields that change. The actor stays as it is.
    /// Returns `None` if a value has changed from which the amendment was computed, or if the entity has another stamp.
    pub(super) fn replaced_state(
        &self,
        replacement: &Replacement,
        amendment: Option<&Amendment>,
        stamp: Option<Stamp>,
    ) -> Result<Option<(Bytes, Vec<String>)>, BoxError> {
        if let Some(stamp) = stamp
            && stamp != self.records.stamp()?
        {
            return Ok(None);
        }
        let Records { version: records, state, stored, data, .. } = &*self.records;
        let layout = state.layout();
        if replacement.version != layout.version {
            let own = layout.version;
            let version = replacement.version;
            return Err(format!(
                "its node runs version {own} of the state, not {version}; wait until the deploy has ended"
            )
            .into());
        }
        if self.records.has_events() && state.keeps_newer_fields() {
            return Err("a newer version has stored its events; deploy that version, or delete the entity first".into());
        }
        let is_known = matches!(stored, Stored::State);
        let is_replaced = |field| replacement.fields.iter().any(|(name, _)| name == field);
        if !is_known && !layout.fields.iter().all(|field| is_replaced(field.name)) {
            return Err("it has no readable state, so it needs values for all its fields".into());
        }
        let fields = self.shared.deep.watch(|| encode_fields(layout, |saver| self.instance.save(saver)))?;
        let stored = match stored {
            Stored::Unreadable(unreadable) => &unreadable.state[..],
            Stored::Nothing | Stored::State => &fields[..],
        };
        let _maps = data.as_deref().map(Data::restoring);
        let maps = self.instance.declared().maps;
        let before = Before { fields: &fields, is_known, stored, maps, layout, is_newer: state.keeps_newer_fields() };
        if let Some(amendment) = amendment
            && !(is_known && replacement::has_values_of(amendment, &before, *records)?)
        {
            return Ok(None);
        }
        let removed = amendment.map_or(&[][..], |amendment| &amendment.removed);
        replacement::apply(replacement, removed, &before).map(Some)
    }

    /// Gives a new actor this state, and returns its record. After an error, the actor has to [restart](Self::restart).
    pub(super) fn replace(&mut self, state: &Bytes) -> Result<Write, BoxError> {
        let maps = self.records.data.as_deref().map(Data::restoring);
        self.shared.deep.watch(|| self.instance.restart(Some(state), &[]))?;
        drop(maps);
        self.records.watch(self.instance);
        let change =
            if self.records.has_events() { Some(self.snapshot()?) } else { self.next_change(&[], Stores::Revealed)? };
        if self.records.has_state() {
            self.records.stored = Stored::State;
        }
        Ok(self.next_write(change))
    }

    /// Returns a change that stores the fields of the actor as a new snapshot, because no event describes how they have changed.
    fn snapshot(&mut self) -> Result<Vec<u8>, BoxError> {
        let unstored = self.unstored_state()?;
        let before = std::mem::replace(&mut self.records.state, unstored);
        let why = match self.next_change(&[], Stores::Revealed) {
            Ok(Some(change)) => return Ok(change),
            Ok(None) => "its state is too large, or would not read back".into(),
            Err(why) => why.into(),
        };
        self.records.state = before;
        Err(why)
    }
}

/// Returns the change of the actor's fields since the last record.
#[inline]
fn record_state(
    state: &mut RecordedState,
    instance: &dyn AnyInstance,
    shared: &Shared,
    events: EmittedEvents,
    limits: RecordLimits,
    stores: Stores,
) -> Result<Option<Vec<u8>>, Unrecorded> {
    let change = shared.deep.watch(|| state.next_record(events, |saver| instance.save(saver), limits))?;
    if change.is_none() && stores != Stores::Changed { Ok(state.first_record(limits)) } else { Ok(change) }
}

fn indexed_values(instance: &dyn AnyInstance) -> Result<IndexValues, Unrecorded> {
    let mut values = IndexValues::default();
    // The functions of the indexes are the user's code.
    match catch_unwind(AssertUnwindSafe(|| instance.index(&mut values))) {
        Ok(()) => Ok(values),
        Err(panic) => Err(unwound(panic)),
    }
}

/// Calls `look` with the emitted events and the actor. The events are part of the actor's context, so they are taken out meanwhile.
fn with_emitted<T>(instance: &mut dyn AnyInstance, look: impl FnOnce(&mut Emitted, &dyn AnyInstance) -> T) -> T {
    let mut emitted = instance.emitted().map(std::mem::take).unwrap_or_default();
    let seen = look(&mut emitted, instance);
    if let Some(place) = instance.emitted() {
        *place = emitted;
    }
    seen
}

/// Runs `work`, which calls code of the user outside of a handler: `new`, `Serialize`, `Deserialize` or `after_restore`.
pub(super) fn caught<T>(work: impl FnOnce() -> Result<T, BoxError>) -> Result<T, BoxError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(panicked(panic)))
}

pub(super) fn panicked(panic: Box<dyn std::any::Any + Send>) -> BoxError {
    hook_unwound("the actor", panic)
}

/// Why the effects of a handler cannot be recorded.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unrecorded {
    /// The handler failed.
    #[error("{}", .0.reason)]
    Failed(Failure),
    /// The handler of a reminder or a post has `retry_on_err`, and has returned this error.
    #[error("{}", Refusal::HandlerErred(line(.0).to_string()))]
    Retried(String),
    /// The changes cannot be stored.
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("the outbox has no room for more posts; see `Entities::stuck`")]
    OutboxFull,
    /// The actor cannot continue.
    #[error("{0}")]
    Broken(BoxError),
}

impl Unrecorded {
    pub(super) fn failed(cause: &str) -> Self {
        Self::Failed(Failure::from_text(cause.to_owned()))
    }

    /// Returns the reply to a request that has changed nothing for this reason.
    pub(super) fn to_reply(&self) -> Reply {
        match self {
            Self::OutboxFull | Self::Refused(Refusal::QueueFull { .. }) => Reply::Full,
            Self::Refused(why) => Reply::Refused(why.clone()),
            Self::Failed(_) | Self::Retried(_) | Self::Broken(_) => Reply::Refused(Refusal::other(self)),
        }
    }
}

impl From<Unsealed> for Unrecorded {
    fn from(why: Unsealed) -> Self {
        match why {
            Unsealed::Refused(why) => Self::Refused(why),
            Unsealed::OutboxFull => Self::OutboxFull,
            Unsealed::ForeignMap => {
                Self::failed("a handler has stored a map that an earlier one has moved out of its entity")
            }
        }
    }
}

impl From<RecordError> for Unrecorded {
    fn from(why: RecordError) -> Self {
        match why {
            RecordError::TooLarge { bytes, max } => Refusal::too_large(Payload::State, bytes, max).into(),
            RecordError::Encode(error) if error.is_too_deep() || error.is_unsupported => {
                Refusal::to_encode(Payload::State, &error).into()
            }
            RecordError::BelowLevel => Refusal::other(why).into(),
            RecordError::Protected(newer) => Refusal::NewerEntry(newer).into(),
            RecordError::RuleBroken(why) => Self::Failed(Failure::from_text(why)),
            other => Self::Broken(other.into()),
        }
    }
}
