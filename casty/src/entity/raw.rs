//! Asks whose messages and replies stay encoded, for the requests that casty makes itself.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, poll_fn};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::api::handle::EntityPath;
use crate::actor::registration::Outbound;
use crate::actor::reply::ReplySlot;
use crate::actor::{Access, AskFailure, ByteTarget};
use crate::base::deadline;
use crate::codec::decode;
use crate::codec::own::encode;

type Answer = Result<Vec<u8>, AskFailure>;

impl EntityPath {
    /// Asks the region for a [scan](super::scan) or an [order](super::orders).
    pub(super) async fn order<R: DeserializeOwned>(&self, tag: u32, order: &impl Serialize) -> Result<R, AskFailure> {
        let body = encode(order).map_err(|error| AskFailure::Unavailable { reason: error.to_string() })?;
        self.encoded_order(tag, body).await
    }

    /// Does the same with a request that is encoded already.
    pub(super) async fn encoded_order<R: DeserializeOwned>(&self, tag: u32, body: Vec<u8>) -> Result<R, AskFailure> {
        decode(&self.read(tag, body).await?).map_err(|error| AskFailure::Unknown { reason: error.to_string() })
    }

    /// Passes a read to the router, and waits for its reply within the timeout of asks.
    pub(super) fn read(&self, tag: u32, body: Vec<u8>) -> BoxFuture<'_, Answer> {
        self.call(tag, Access::Read, body)
    }

    /// Does the same for a write.
    pub(super) fn write(&self, tag: u32, body: Vec<u8>) -> BoxFuture<'_, Answer> {
        self.call(tag, Access::Write, body)
    }

    fn call(&self, tag: u32, access: Access, body: Vec<u8>) -> BoxFuture<'_, Answer> {
        let (after, (sender, answer)) = (self.ask_timeout(), oneshot::channel());
        let until = deadline(after);
        let reply = std::sync::Arc::new(Slot { sender: Mutex::new(Some(sender)), until });
        let mut read = Some(Outbound { tag, access, body, reply: Some(reply), sender: None });
        let answered = async move {
            let mut waiting = Waiting { path: self, ticket: None };
            let mut answer = answer.map(|answer| answer.unwrap_or(Err(AskFailure::Stopped)));
            tokio::select! {
                biased;
                submitted = poll_fn(|cx| self.poll_submit(cx, &mut read, &mut waiting.ticket)) => match submitted {
                    Ok(()) => answer.await,
                    Err(rejected) => Err(rejected.into_failure()),
                },
                // The window has refused it.
                answer = &mut answer => answer,
            }
        };
        timeout_at(until, answered).map(move |answer| answer.unwrap_or(Err(AskFailure::Timeout { after }))).boxed()
    }
}

/// Takes a request out of the router's queue when its caller gives up.
struct Waiting<'a> {
    path: &'a EntityPath,
    ticket: Option<u64>,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.ticket.into_iter().for_each(|ticket| _ = self.path.cancel(ticket));
    }
}

struct Slot {
    sender: Mutex<Option<oneshot::Sender<Answer>>>,
    until: Instant,
}

impl Slot {
    fn end(&self, end: Answer) {
        // This fails if the caller has given up.
        let _ = self.sender.lock().take().map(|sender| sender.send(end));
    }
}

impl ReplySlot for Slot {
    fn complete(&self, bytes: &[u8]) {
        self.end(Ok(bytes.to_vec()));
    }

    fn fail(&self, failure: AskFailure) {
        self.end(Err(failure));
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.until)
    }

    fn is_abandoned(&self) -> bool {
        self.sender.lock().as_ref().is_none_or(oneshot::Sender::is_closed)
    }
}
