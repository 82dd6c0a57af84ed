//! The messages of a topic as a stream.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use futures_util::Stream;
use tokio::sync::mpsc;

use crate::actor::Message;
use crate::actor::topic::{Delivered, Subscriber};

/// The messages of a topic, in the order of their publication. `Topic::stream` creates it. It does not end while the topic exists.
#[must_use = "a stream does nothing until it is polled"]
pub struct TopicStream<M> {
    messages: mpsc::Receiver<M>,
    missed: Arc<AtomicU64>,
}

/// The side of a stream that the topic has.
pub(in crate::actor) struct StreamSubscriber<M> {
    messages: mpsc::Sender<M>,
    missed: Arc<AtomicU64>,
}

impl<M: Message> TopicStream<M> {
    pub(in crate::actor) fn new(capacity: usize) -> (StreamSubscriber<M>, Self) {
        let (sender, messages) = mpsc::channel(capacity.clamp(1, tokio::sync::Semaphore::MAX_PERMITS));
        let missed = Arc::new(AtomicU64::new(0));
        (StreamSubscriber { messages: sender, missed: Arc::clone(&missed) }, Self { messages, missed })
    }

    /// Waits for the next message. Returns `None` if the topic no longer exists.
    pub async fn next(&mut self) -> Option<M> {
        poll_fn(|cx| self.messages.poll_recv(cx)).await
    }

    /// Returns how many messages were published while the stream was full. They are not in the stream.
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }
}

impl<M> Stream for TopicStream<M> {
    type Item = M;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<M>> {
        self.messages.poll_recv(cx)
    }
}

impl<M: Message> Subscriber<M> for StreamSubscriber<M> {
    fn deliver(&self, msg: M) -> Delivered {
        match self.messages.try_send(msg) {
            Ok(()) => Delivered::Taken,
            Err(mpsc::error::TrySendError::Closed(_)) => Delivered::Stopped,
            Err(mpsc::error::TrySendError::Full(_)) => {
                self.missed.fetch_add(1, Ordering::Relaxed);
                Delivered::Missed
            }
        }
    }

    fn has_stopped(&self) -> bool {
        self.messages.is_closed()
    }

    fn clone_box(&self) -> Box<dyn Subscriber<M>> {
        Box::new(Self { messages: self.messages.clone(), missed: Arc::clone(&self.missed) })
    }
}

impl<M> fmt::Debug for TopicStream<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TopicStream<{}>", std::any::type_name::<M>())
    }
}
