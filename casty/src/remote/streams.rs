//! Replies with many items: outgoing and incoming streams of this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;

use super::hub::Hub;
use super::protocol::{RemoteMessage, encode_item};
use crate::actor::StreamError;
use crate::actor::remote::{Flowing, Outflow, STREAM_WINDOW, TooManyStreams};
use crate::base::{NodeKey, label};
use crate::net::SendFailure;
use crate::net::wire::Kind;

/// The largest number of outgoing streams of one node.
const OUTFLOWS_MAX: usize = 1 << 16;

/// Replies with many items: outgoing and incoming streams of this node.
pub(super) struct Streams(Mutex<State>);

struct State {
    next: u64,
    /// The outgoing streams, by number.
    outgoing: BTreeMap<u64, Outgoing>,
    /// The incoming streams, by node and number. There are only as many as receivers on this node.
    incoming: BTreeMap<(NodeKey, u64), mpsc::Sender<Flowing>>,
}

/// An outgoing stream.
struct Outgoing {
    to: NodeKey,
    /// The ask that the stream replies to.
    ask: u64,
    stage: Stage,
}

enum Stage {
    /// The receiver has not requested items yet.
    Waiting(Outflow),
    /// A task sends as many items as there are permits.
    Flowing(Arc<Semaphore>, AbortHandle),
}

impl Streams {
    /// Creates an empty table. Outgoing streams are numbered from `first`.
    pub(super) fn counting_from(first: u64) -> Self {
        Self(Mutex::new(State { next: first, outgoing: BTreeMap::new(), incoming: BTreeMap::new() }))
    }

    /// Adds an outgoing stream, which starts when the caller requests the first items. Returns its number.
    pub(super) fn add(&self, to: NodeKey, ask: u64, items: Outflow) -> Result<u64, TooManyStreams> {
        let mut state = self.0.lock();
        if state.outgoing.len() >= OUTFLOWS_MAX {
            return Err(TooManyStreams { max: OUTFLOWS_MAX });
        }
        let stream = state.next;
        state.next += 1;
        state.outgoing.insert(stream, Outgoing { to, ask, stage: Stage::Waiting(items) });
        Ok(stream)
    }

    /// Registers the receiver of an incoming stream.
    pub(super) fn expect(&self, from: NodeKey, stream: u64, to: mpsc::Sender<Flowing>) {
        self.0.lock().incoming.insert((from, stream), to);
    }

    /// Removes an incoming stream.
    pub(super) fn forget(&self, from: NodeKey, stream: u64) {
        let removed = self.0.lock().incoming.remove(&(from, stream));
        drop(removed);
    }

    /// Allows an outgoing stream to send more items, and starts it on the first call.
    pub(super) fn request_items(&self, hub: &Arc<Hub>, by: NodeKey, stream: u64, items: u32) {
        let mut state = self.0.lock();
        let Some(outgoing) = state.outgoing.get_mut(&stream).filter(|outgoing| outgoing.to == by) else { return };
        // A correct caller never requests more than one window at a time.
        let items = items.min(STREAM_WINDOW) as usize;
        if let Stage::Flowing(permits, _) = &outgoing.stage {
            if permits.available_permits() <= STREAM_WINDOW as usize {
                permits.add_permits(items);
            }
            return;
        }
        let permits = Arc::new(Semaphore::new(items));
        // This placeholder is replaced below. The task cannot remove the stream before that, because it has to wait for
        // this lock.
        let idle = Stage::Waiting(Box::pin(futures_util::stream::empty()));
        let Stage::Waiting(outflow) = std::mem::replace(&mut outgoing.stage, idle) else { return };
        let flowing = send_items(Arc::clone(hub), by, stream, outflow, Arc::clone(&permits));
        outgoing.stage = Stage::Flowing(permits, hub.spawn(flowing));
    }

    /// Stops a stream whose caller takes no more items.
    pub(super) fn abandon(&self, by: NodeKey, stream: u64) {
        self.stop(|number, outgoing| number == stream && outgoing.to == by);
    }

    /// Stops the streams of an answer that arrived when no caller waited for it.
    pub(super) fn stop_unclaimed(&self, by: NodeKey, ask: u64) {
        self.stop(|_, outgoing| outgoing.ask == ask && outgoing.to == by);
    }

    /// Stops all streams to and from a node whose link broke.
    pub(super) fn lost(&self, peer: NodeKey) {
        self.stop(|_, outgoing| outgoing.to == peer);
        let mut state = self.0.lock();
        let lost: Vec<_> = state.incoming.extract_if((peer, 0)..=(peer, u64::MAX), |_, _| true).collect();
        drop(state);
        // Dropping the senders notifies the receivers.
        drop(lost);
    }

    /// Handles an item or the end of an incoming stream.
    pub(super) fn receive(&self, from: NodeKey, stream: u64, flowing: Flowing) {
        let mut state = self.0.lock();
        let Some(to) = state.incoming.get(&(from, stream)) else { return };
        let ended = matches!(flowing, Flowing::End(_));
        // There is room for all requested items. The stream is interrupted if its node sends more.
        let broken = to.try_send(flowing).is_err();
        let over = (ended || broken).then(|| state.incoming.remove(&(from, stream)));
        drop(state);
        drop(over);
        if broken {
            tracing::warn!(
                target: "casty::remote::streams",
                from = %label(&from),
                stream,
                "interrupted a stream: its node sent more items than requested"
            );
        }
    }

    fn stop(&self, which: impl Fn(u64, &Outgoing) -> bool) {
        let mut state = self.0.lock();
        let stopped: Vec<_> = state.outgoing.extract_if(.., |number, outgoing| which(*number, outgoing)).collect();
        drop(state);
        for (_, outgoing) in stopped {
            if let Stage::Flowing(_, task) = outgoing.stage {
                task.abort();
            }
        }
    }

    fn done(&self, stream: u64) {
        let done = self.0.lock().outgoing.remove(&stream);
        drop(done);
    }
}

/// Sends the items of a stream as the receiver requests them.
async fn send_items(hub: Arc<Hub>, to: NodeKey, stream: u64, mut items: Outflow, permits: Arc<Semaphore>) {
    let broken = loop {
        let Ok(permit) = permits.acquire().await else { break None };
        permit.forget();
        match items.next().await {
            Some(Ok(item)) => match send(&hub, to, stream, &item).await {
                Ok(()) => {}
                Err(SendFailure::TooLarge { .. }) => break Some(StreamError::Unreadable),
                // The link broke, and the caller was notified.
                Err(_) => break Some(StreamError::Lost),
            },
            Some(Err(error)) => break Some(error),
            None => break None,
        }
    };
    // Drop the source of the items first, so that it stops before the end is sent.
    drop(items);
    let message = RemoteMessage::Dry { stream, broken: broken.map(Into::into) };
    while let Err(SendFailure::Full { .. }) = hub.links().send(to, Kind::ACTOR, &mut |out| message.encode(out)) {
        hub.links().room(to).await;
    }
    hub.streams.done(stream);
}

async fn send(hub: &Hub, to: NodeKey, stream: u64, item: &[u8]) -> Result<(), SendFailure> {
    loop {
        match hub.links().send(to, Kind::ITEM, &mut |out| encode_item(stream, item, out)) {
            Err(SendFailure::Full { .. }) => hub.links().room(to).await,
            sent => return sent,
        }
    }
}
