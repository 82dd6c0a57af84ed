//! The persistent state of actors: which fields it has, how they are stored, and how state of earlier versions is read.
//!
//! State is a set of fields and the version of their [`Layout`]. Each field is encoded separately under its name. When
//! a program reads state of an older version, the layout migrates the state, renames and removes fields, and fills in
//! defaults. A field that is left over or missing after that is an error. `#[persistent]` generates the layout.
//!
//! If [events](EventSourced) change the state, the stored state is a snapshot of the fields and the events after the
//! snapshot. These events have the version of the snapshot.

mod by_hand;
mod common_keys;
pub(crate) mod declared;
mod emitted;
mod error;
mod events;
mod hidden_variants;
mod history;
pub(crate) mod index;
#[cfg(feature = "export")]
pub(crate) mod json;
mod kept;
mod kept_indexes;
mod key_type;
mod layout;
pub(crate) mod map;
mod new_entries;
mod old;
mod persistent;
mod recorded;
mod saver;
mod shape;
mod shown;
pub(crate) mod sort_key;
mod value;
mod variants;
pub(crate) mod visit;

use bytes::Bytes;

pub use by_hand::State;
pub(crate) use declared::split_name;
pub(crate) use emitted::{Emitted, EmittedEvents};
pub use error::StateError;
pub use events::EventSourced;
pub(crate) use kept::{KeptFields, narrow};
pub(crate) use kept_indexes::kept_indexes;
pub use layout::{FieldOf, Layout};
pub(crate) use new_entries::{NewEntries, NewerEntry};
pub use old::OldState;
pub use persistent::Persistent;
pub(crate) use recorded::{RecordError, RecordLimits, RecordedState};
use saver::Captured;
pub use shape::StateMismatch;
pub(crate) use shape::{Reader, Schemas, Standing, StateSchema};
pub use shown::{ShowFields, hidden};
pub(crate) use shown::{masked, show};
pub(crate) use value::Value;
pub(crate) use variants::{Gained, Need, Variants};
#[cfg(feature = "export")]
pub(crate) use {old::Form, old::OldField, value::VALUE_PARTS_MAX};

pub(crate) use self::{
    declared::{Declared, MapOf},
    index::{INDEX_ENTRIES_MAX, IndexOf, IndexValues},
    map::{Changes, MAP_PAGE_BYTES_MAX, RawMap, Restoring, StoredEntries, headers_in, maps_in, value_bytes},
    sort_key::{AsKey, Prefixed, SortKey, bytes_of, key_of},
};
#[cfg(feature = "cluster")]
pub(crate) use self::{
    map::SHOWN_ENTRIES,
    sort_key::{span_of, span_of_prefix},
};

// Generated code and the modules above use these.
#[doc(hidden)]
pub use self::{
    events::{Emits, read_event, upcast_event},
    layout::{EventsOf, Migration},
    saver::Saver,
    shape::StateShape,
};

use crate::codec::EncodeError;

/// Encodes the persistent fields of `actor`. Fails if a field would not read back.
pub fn save<A: Persistent>(actor: &A) -> Result<Vec<u8>, EncodeError> {
    let mut captured = Captured::new(A::LAYOUT);
    captured.capture(|saver| actor.save(saver))?;
    captured.check()?;
    captured.encode()
}

/// Encodes the fields that `save` passes, without a check.
pub(crate) fn encode_fields(
    layout: &'static Layout,
    save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
) -> Result<Vec<u8>, EncodeError> {
    let mut captured = Captured::new(layout);
    captured.capture(save)?;
    captured.encode()
}

/// Replaces the persistent fields of `actor` by stored ones, which this layout or an older one wrote. Returns whether
/// the stored state has the version of this layout. On an error the actor keeps its fields.
pub fn restore<A: Persistent>(actor: &mut A, bytes: impl Into<Bytes>) -> Result<bool, StateError> {
    rebuild(actor, &bytes.into(), &[])
}

/// Replaces the persistent fields of `actor` like [`restore`], and then applies the events of `records`, which follow the
/// state. If an event cannot be applied, the actor has an incomplete state, and the caller must drop it.
pub(crate) fn rebuild<A: Persistent>(actor: &mut A, bytes: &Bytes, records: &[Bytes]) -> Result<bool, StateError> {
    let (mut state, stored) = open(bytes, std::any::type_name::<A>(), A::LAYOUT, A::save_default)?;
    actor.load(&mut state)?;
    events::replay(actor, stored, records)?;
    Ok(stored == A::LAYOUT.version)
}

/// Decodes state and upgrades it to this layout. Also returns the version that was stored.
fn open(
    bytes: &Bytes,
    of: &'static str,
    layout: &'static Layout,
    save_default: old::SaveDefault,
) -> Result<(OldState, u32), StateError> {
    let mut state = OldState::decode(bytes, of, layout, save_default)?;
    let stored = state.version();
    state.upgrade()?;
    Ok((state, stored))
}
