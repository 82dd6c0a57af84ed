//! State machines of the program. Each has its own consensus group, with a copy on every node whose program starts it.

mod access;
mod adapter;
mod error;
mod handle;
mod messages;
mod serve;
mod start;

pub use self::error::{ApplyError, ReplicateError};
pub use self::handle::Replicated;
pub(crate) use self::messages::{Applied, MachineMessage};
pub(crate) use self::start::Machines;
pub use self::start::Replicate;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::BoxError;

/// A state machine that [`Node::replicate`](crate::node::Node::replicate) replicates.
///
/// Every copy applies the same commands in the same order, each exactly once. The result of `apply` must therefore depend only
/// on the state and the command: do not use a clock, random numbers, or the iteration order of a `HashMap`.
pub trait StateMachine: Send + Sync + 'static {
    /// A command that changes the state.
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a command.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Applies a command and returns its output.
    ///
    /// If `apply` panics, the caller gets [`ApplyError::Failed`]. The machine continues with the state that the panic left,
    /// which is the same on every copy.
    ///
    /// An encoded output may have at most 8 MiB. If it is larger, the command is applied, and the caller gets
    /// [`ApplyError::OutputTooLarge`]. The copies keep outputs until their callers confirm them, up to 64 MiB in all.
    fn apply(&mut self, command: Self::Command) -> Self::Output;

    /// Returns the whole state as bytes, 1 GiB at most. They go to copies that need log entries which are no longer in the log.
    fn snapshot(&self) -> Result<Vec<u8>, BoxError>;

    /// Replaces the whole state with a state that [`snapshot`](Self::snapshot) returned on another copy.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError>;
}
