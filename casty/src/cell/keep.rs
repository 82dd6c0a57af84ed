//! Which state of an actor outlives its instance.

use bytes::Bytes;

use crate::codec::EncodeError;
use crate::state::{self, Declared, IndexValues, Layout, Persistent, RawMap, Saver, StateError};

/// Defines which state of an actor `A` outlives its instance.
pub(crate) trait Keep<A>: Send + Sync + 'static {
    /// The layout of the state; `None` if there is no state.
    const LAYOUT: Option<&'static Layout>;

    /// Whether the actor has no fields besides its state.
    const KEEPS_ALL: bool = false;

    /// The oldest version whose programs may run this state.
    const BACK_TO: Option<u32> = None;

    /// The maps and the indexes of the state.
    #[doc(hidden)]
    const DECLARED: &'static Declared = &Declared::NONE;

    /// Calls `visit` with each map.
    #[doc(hidden)]
    fn maps(_actor: &mut A, _visit: &mut dyn FnMut(&mut RawMap)) {}

    /// Adds the values of each index.
    #[doc(hidden)]
    fn index(_actor: &A, _values: &mut IndexValues) {}

    /// Passes the persistent fields to `saver`.
    fn save(actor: &A, saver: &mut Saver<'_>) -> Result<(), EncodeError>;

    /// Restores the persistent fields and applies the events of `records`. Returns whether the state was stored in the
    /// current version.
    fn restore(actor: &mut A, kept: &Bytes, records: &[Bytes]) -> Result<bool, StateError>;
}

/// Keeps the persistent fields.
pub(crate) struct Fields;

/// Keeps nothing: each instance starts with the fields that `new` gives it.
pub(crate) struct Nothing;

impl<A: Persistent> Keep<A> for Fields {
    const LAYOUT: Option<&'static Layout> = Some(A::LAYOUT);
    const KEEPS_ALL: bool = A::__KEEPS_ALL;
    const BACK_TO: Option<u32> = A::__BACK_TO;
    const DECLARED: &'static Declared = A::__DECLARED;

    fn maps(actor: &mut A, visit: &mut dyn FnMut(&mut RawMap)) {
        actor.__maps(visit);
    }

    fn index(actor: &A, values: &mut IndexValues) {
        actor.__index(values);
    }

    fn save(actor: &A, saver: &mut Saver<'_>) -> Result<(), EncodeError> {
        actor.save(saver)
    }

    fn restore(actor: &mut A, kept: &Bytes, records: &[Bytes]) -> Result<bool, StateError> {
        state::rebuild(actor, kept, records)
    }
}

impl<A> Keep<A> for Nothing {
    const LAYOUT: Option<&'static Layout> = None;

    fn save(_actor: &A, _saver: &mut Saver<'_>) -> Result<(), EncodeError> {
        Ok(())
    }

    fn restore(_actor: &mut A, _kept: &Bytes, _records: &[Bytes]) -> Result<bool, StateError> {
        Ok(true)
    }
}
