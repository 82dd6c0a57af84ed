//! The slot of a caller with its type erased. A router uses it for replies that come as bytes from another node.

use std::panic::{AssertUnwindSafe, catch_unwind};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::slot::SlotPort;
use crate::actor::error::AskFailure;
use crate::actor::message::Decode;
use crate::actor::{Failure, WireReply};

/// The slot in which a caller waits for one reply. Only the first answer counts; later ones are ignored.
///
/// If the last reference is dropped without an answer, the ask ends with `Stopped`.
pub trait ReplySlot: Send + Sync {
    /// Answers with an encoded reply. If the bytes cannot be decoded, or the decoder panics, the ask ends with
    /// `Unknown`.
    fn complete(&self, bytes: &[u8]);

    /// Ends the ask without a reply.
    fn fail(&self, failure: AskFailure);

    /// Returns when the caller stops waiting, within the sweeper's interval of 10 ms; `None` if no caller waits.
    fn deadline(&self) -> Option<Instant>;

    /// Returns whether no caller waits any more, because it has left or was answered.
    fn is_abandoned(&self) -> bool;
}

/// The actor's side of a slot, until it has answered.
pub(super) struct WireSlot<R: WireReply>(Mutex<Option<SlotPort<R>>>, Decode<R>);

impl<R: WireReply> WireSlot<R> {
    pub(super) fn new(port: SlotPort<R>, decode: Decode<R>) -> Self {
        Self(Mutex::new(Some(port)), decode)
    }

    fn take(&self) -> Option<SlotPort<R>> {
        self.0.lock().take()
    }
}

impl<R: WireReply> ReplySlot for WireSlot<R> {
    fn complete(&self, bytes: &[u8]) {
        let Some(port) = self.take() else { return };
        // `Deserialize` is the user's code and may panic. The task that receives replies must go on with the next one.
        let reason = match catch_unwind(AssertUnwindSafe(|| (self.1)(bytes))) {
            Ok(Ok(reply)) => return port.reply(reply),
            Ok(Err(error)) => format!("cannot decode the reply: {error}"),
            Err(panic) => {
                format!("cannot decode the reply: the decoder panicked: {}", Failure::from_panic(panic).reason)
            }
        };
        port.fail(AskFailure::Unknown { reason });
    }

    fn fail(&self, failure: AskFailure) {
        if let Some(port) = self.take() {
            port.fail(failure);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.lock().as_ref()?.deadline()
    }

    fn is_abandoned(&self) -> bool {
        self.0.lock().as_ref().is_none_or(SlotPort::is_abandoned)
    }
}
