//! The errors of spawning, finding, asking and sending.

mod ask;
mod lookup;
mod send;
mod spawn;

pub use ask::{AskError, AskFailure};
pub use lookup::{LookupError, TopicError};
pub use send::SendError;
pub use spawn::SpawnError;
