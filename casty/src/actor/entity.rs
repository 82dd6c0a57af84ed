//! The released path of the items that run an actor as an entity.

pub use super::system::measured::HandlerTime;
#[doc(hidden)]
pub use crate::cell::CellSpec as Birth;
pub use crate::cell::{CellSpec, Effect, EntityCell, EntityType, Fields, HandlerOutcome, Journal, Keep};
pub use crate::cell::{Nothing, Of, Undelivered, What};
