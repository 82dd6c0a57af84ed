//! Delivers replies to callers. A [`Port`] travels with the message, the caller waits in a slot, and the sweeper ends
//! asks that take too long.

mod deferred;
mod outcome;
mod port;
mod returned;
mod sink;
mod slot;
mod stream;
mod sweeper;
mod unanswered;
mod wire_slot;

#[cfg(test)]
mod tests;

pub(in crate::actor) use deferred::dropped_repliers;
pub use deferred::{Deferred, Replier};
pub use outcome::IntoOutcome;
pub use port::Port;
pub use returned::{DeferredProbe, NotDeferred, Returned};
pub use sink::{ReplySink, SinkReply};
pub use stream::{ReplyStream, StreamError, StreamSendError, StreamSender};
pub use wire_slot::ReplySlot;

pub(super) use sink::ReplyForm;
pub(crate) use slot::{Answer, Wait, pair};
pub(crate) use sweeper::{Due, Sweeper};
pub(crate) use unanswered::drop_displaced;
