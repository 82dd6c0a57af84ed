//! The rules for the rows of an entity.

pub(crate) mod refusal;

pub use self::refusal::Payload;
pub(crate) use self::refusal::{Refusal, Rule};
