//! Persistent state that the actor's own code converts to and from its fields.

use super::{Layout, OldState, Saver, StateError};
use crate::codec::EncodeError;
use crate::state::Persistent;

/// An actor whose persistent state is not simply a subset of its fields.
///
/// Implement this trait instead of putting [`#[persistent]`](macro@crate::persistent) on the actor, and put
/// `#[persistent]` on the type [`Kept`](Self::Kept). That type has fields and a version like any other state, but
/// cannot have events. `get_state` runs after every handler that may change the state, so it should be cheap.
///
/// ```
/// use casty::state::State;
/// use casty::prelude::*;
///
/// struct Thermometer {
///     millikelvin: u64,
/// }
///
/// #[persistent]
/// struct Reading {
///     kelvin: f64,
/// }
///
/// impl State for Thermometer {
///     type Kept = Reading;
///
///     fn get_state(&self) -> Reading {
///         Reading { kelvin: self.millikelvin as f64 / 1000.0 }
///     }
///
///     fn set_state(&mut self, reading: Reading) {
///         self.millikelvin = (reading.kelvin * 1000.0) as u64;
///     }
/// }
/// ```
pub trait State: Sized {
    /// The type that is stored: a struct with `#[persistent]`.
    type Kept: Persistent;

    /// Returns the state to store.
    fn get_state(&self) -> Self::Kept;

    /// Replaces the actor's state by stored state.
    fn set_state(&mut self, kept: Self::Kept);
}

#[diagnostic::do_not_recommend]
impl<A: State> Persistent for A {
    const LAYOUT: &'static Layout = {
        let layout = <A::Kept as Persistent>::LAYOUT;
        assert!(layout.events.is_none(), "the type `Kept` of `State` cannot have events: remove `events = …`");
        layout
    };

    const __BACK_TO: Option<u32> = A::Kept::__BACK_TO;

    fn save(&self, saver: &mut Saver<'_>) -> Result<(), EncodeError> {
        self.get_state().save(saver)
    }

    fn load(&mut self, state: &mut OldState) -> Result<(), StateError> {
        let mut kept = self.get_state();
        kept.load(state)?;
        self.set_state(kept);
        Ok(())
    }

    fn save_default(field: &str, saver: &mut Saver<'_>) -> Result<(), EncodeError> {
        A::Kept::save_default(field, saver)
    }
}
