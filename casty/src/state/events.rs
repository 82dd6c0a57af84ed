//! Event-sourced state.

use std::any::type_name;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::StateError;
use crate::codec::events::events_in;
use crate::codec::{decode_stored, decode_to_convert};
use crate::state::Persistent;

/// An event-sourced actor: its handlers [emit](crate::Ctx::emit) events, and `apply` changes the state for each event.
///
/// `#[persistent(events = …)]` on the struct names the type of the events. A write of an entity records the emitted
/// events instead of the changed fields, so its cost does not depend on the size of the state. After every 1,000
/// events, a snapshot of the fields replaces the events; `snapshot_every = …` sets another number.
///
/// ```
/// use casty::prelude::*;
///
/// #[message]
/// pub enum LedgerEvent {
///     Booked { text: String, cents: i64 },
/// }
///
/// #[persistent(events = LedgerEvent)]
/// pub struct Ledger {
///     lines: Vec<(String, i64)>,
///     cents: i64,
/// }
///
/// impl EventSourced for Ledger {
///     fn apply(&mut self, event: LedgerEvent) {
///         match event {
///             LedgerEvent::Booked { text, cents } => {
///                 self.lines.push((text, cents));
///                 self.cents += cents;
///             }
///         }
///     }
/// }
///
/// #[actor]
/// impl Ledger {
///     fn new(_: EntityId) -> Self {
///         Self { lines: Vec::new(), cents: 0 }
///     }
///
///     #[message]
///     fn book(&mut self, text: String, cents: i64, ctx: &mut Ctx<Self>) -> i64 {
///         ctx.emit(self, LedgerEvent::Booked { text, cents });
///         self.cents
///     }
/// }
/// ```
///
/// `apply` must depend only on the state and the event. It runs again whenever a node loads the entity: the node reads
/// the last snapshot and applies the events after it. So `apply` must not read the clock, send messages or panic. If it
/// panics, the entity cannot be loaded.
///
/// A handler must change the state only through events. Other changes are not recorded, and may or may not be there
/// when the entity is loaded again. If casty is built with debug assertions and the state takes at most 64 KiB, a
/// handler that makes such a change fails as if it had panicked.
#[diagnostic::on_unimplemented(
    message = "nothing applies events to `{Self}`",
    label = "it has no `apply`",
    note = "name its events, `#[persistent(events = …)]`, and write `impl EventSourced for {Self} {{ fn apply(&mut self, event: …) {{ … }} }}`"
)]
pub trait EventSourced: Emits {
    /// Changes the state according to `event`.
    fn apply(&mut self, event: Self::Event);
}

/// The type of the events of an actor's state. `#[persistent(events = …)]` implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no events",
    label = "this state has no event type",
    note = "name their type: `#[persistent(events = …)]` on `struct {Self}`"
)]
pub trait Emits {
    /// The type of the events.
    type Event;
}

/// Decodes an event that version `stored` of the layout recorded. Generated code calls this function.
pub fn read_event<A, O: DeserializeOwned, E>(stored: u32, bytes: &[u8], upcast: fn(O) -> E) -> Result<E, StateError> {
    decode_stored(bytes).map(upcast).map_err(|source| StateError::Event { of: type_name::<A>(), stored, source })
}

/// Works like [`read_event`] for a version whose events have another type. It fails on an added field that `O` lacks.
pub fn upcast_event<A, O: DeserializeOwned, E>(stored: u32, bytes: &[u8], upcast: fn(O) -> E) -> Result<E, StateError> {
    let unreadable = |source| StateError::Event { of: type_name::<A>(), stored, source };
    decode_to_convert(bytes).map(upcast).map_err(unreadable)
}

/// Applies the events of several records. `stored` is the version of the layout that recorded them.
pub(super) fn replay<A: Persistent>(actor: &mut A, stored: u32, records: &[Bytes]) -> Result<(), StateError> {
    for_each(records, type_name::<A>(), &mut |event| actor.replay(stored, event))
}

fn for_each(
    records: &[Bytes],
    of: &'static str,
    apply: &mut dyn FnMut(&[u8]) -> Result<(), StateError>,
) -> Result<(), StateError> {
    for events in records {
        for event in events_in(events) {
            apply(event.map_err(|source| StateError::Damaged { of, source })?)?;
        }
    }
    Ok(())
}
