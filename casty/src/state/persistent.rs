//! The trait that `#[persistent]` implements.

use super::visit::VisitFields;
use super::{Declared, IndexValues, Layout, OldState, RawMap, Saver, ShowFields, StateError};
use crate::codec::EncodeError;

/// An actor with persistent state. The state is replicated, stored, and restored on another node.
///
/// [`#[persistent]`](macro@crate::persistent) implements this trait. So does an implementation of
/// [`State`](super::State).
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no persistent state",
    label = "an entity needs persistent state",
    note = "put `#[persistent]` on `struct {Self}` to keep all its fields, or `#[persistent(a, b)]` to keep some"
)]
pub trait Persistent: Sized {
    /// The persistent fields, and how fields of earlier versions are read.
    const LAYOUT: &'static Layout;

    /// Whether the actor has no other fields, so that a restart changes nothing. The name avoids those of users' constants.
    #[doc(hidden)]
    const __KEEPS_ALL: bool = false;

    /// The oldest version whose programs may run this state: `back_to = …`.
    #[doc(hidden)]
    const __BACK_TO: Option<u32> = None;

    /// The maps and the indexes.
    #[doc(hidden)]
    const __DECLARED: &'static Declared = &Declared::NONE;

    /// Calls `visit` with each map.
    #[doc(hidden)]
    fn __maps(&mut self, _visit: &mut dyn FnMut(&mut RawMap)) {}

    /// Adds the values of each index.
    #[doc(hidden)]
    fn __index(&self, _values: &mut IndexValues) {}

    /// Passes each persistent field to `saver`.
    fn save(&self, saver: &mut Saver<'_>) -> Result<(), EncodeError>;

    /// Replaces the persistent fields by those in `state`, which has the version of this layout. On an error the actor
    /// keeps its fields.
    fn load(&mut self, state: &mut OldState) -> Result<(), StateError>;

    /// Passes the default of a field to `saver`, if the field has one.
    #[doc(hidden)]
    fn save_default(_field: &str, _saver: &mut Saver<'_>) -> Result<(), EncodeError> {
        Ok(())
    }

    /// Passes each persistent field to `show`. The name avoids those of users' traits.
    #[doc(hidden)]
    fn __show(&self, _show: &mut impl ShowFields) {}

    /// Passes the name and the type of each persistent field to `visit`.
    #[doc(hidden)]
    fn __visit(_visit: &mut impl VisitFields<Self>) {}

    /// Applies an encoded event. `stored` is the version of the layout that recorded it.
    fn replay(&mut self, _stored: u32, _event: &[u8]) -> Result<(), StateError> {
        Err(StateError::NoEvents { of: std::any::type_name::<Self>() })
    }
}
