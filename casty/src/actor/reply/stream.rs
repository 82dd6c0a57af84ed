//! Replies that consist of a stream of items.

use std::any::{Any, type_name};
use std::fmt;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::Stream;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Sleep, sleep};

use crate::actor::Failure;
use crate::actor::remote::Inflow;
use crate::base::line;

/// A reply of many items, which the caller takes one by one. A limited number of items is produced ahead of the caller.
///
/// ```
/// # use casty::prelude::*;
/// use casty::ReplyStream;
///
/// struct Ledger(Vec<u64>);
///
/// #[actor(local)]
/// impl Ledger {
///     #[message]
///     fn entries(&self, from: usize) -> ReplyStream<u64> {
///         ReplyStream::from_iter(self.0.clone().into_iter().skip(from))
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// # let system = ActorSystem::new("bank");
/// # let ledger = system.spawn(Ledger(vec![5, 7, 9])).await?;
/// let mut entries = ledger.entries(1).await?;
/// while let Some(entry) = entries.next().await {
///     println!("{}", entry?);
/// }
/// # Ok(())
/// # }
/// ```
///
/// The handler returns the stream at once. Either the caller polls the stream itself ([`new`](Self::new)), or the actor
/// keeps the sender of a [`channel`](Self::channel) and sends items to it while it handles later messages. The timeout
/// of the ask only covers the arrival of the stream; [`item_timeout`](Self::item_timeout) sets a timeout for each item.
///
/// If the actor is on another node, at most 32 items are produced ahead of the caller. When the link to that node
/// breaks, the stream ends with [`StreamError::Lost`].
///
/// A message that contains a stream cannot be sent to another node. The reply of an entity cannot contain a stream,
/// because such replies are stored. So a handler that returns one cannot be called through an `EntityRef`:
///
#[cfg_attr(feature = "cluster", doc = "```compile_fail")]
#[cfg_attr(not(feature = "cluster"), doc = "```ignore")]
/// # use casty::{ReplyStream, prelude::*};
/// # struct Journal;
/// # #[actor]
/// # impl Journal {
/// #     #[message]
/// #     fn entries(&self) -> ReplyStream<u64> { ReplyStream::from_iter([1]) }
/// #     #[message]
/// #     fn count(&self) -> u64 { 1 }
/// # }
/// fn read(journal: &EntityRef<Journal>) {
///     let _request = journal.entries();
/// }
/// # fn main() {
/// #     let _: fn(&EntityRef<Journal>) = read;
/// # }
/// ```
#[must_use = "a stream does nothing until it is polled"]
pub struct ReplyStream<T>(Mutex<Inner<T>>);

/// In a mutex, because the code that sends the stream to another node only has a shared reference to it.
struct Inner<T> {
    source: Source<T>,
    limit: Option<Limit>,
}

enum Source<T> {
    /// A stream that the caller polls.
    Pulled(Pin<Box<dyn Stream<Item = T> + Send>>),
    /// A channel that the actor fills.
    Pushed {
        items: mpsc::Receiver<T>,
        /// Set before the sender is dropped, if the stream is complete.
        finished: Arc<AtomicBool>,
    },
    /// A stream whose items come from another node.
    Remote(Box<Inflow>, PollRemote<T>),
    Ended,
}

/// Decodes the next item of a stream of another node.
type PollRemote<T> = fn(&mut Inflow, &mut Context<'_>) -> Poll<Option<Result<T, StreamError>>>;

/// The timeout of an item.
struct Limit {
    after: Duration,
    /// Runs while the caller waits for an item.
    sleep: Option<Pin<Box<Sleep>>>,
}

/// Why a stream ended early. The error is the last item of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The code that produces the items panicked.
    #[error("the reply stream ended early: the code that produces its items panicked")]
    Failed,
    /// The actor stopped, restarted, or dropped its sender without [`StreamSender::finish`].
    #[error(
        "the reply stream ended early: the actor dropped its sender before the stream was complete; ask again for the rest"
    )]
    Interrupted,
    /// The next item did not arrive in time.
    #[error(
        "the reply stream ended early: no item arrived within {after:?}; ask again for the rest, or allow more time"
    )]
    Timeout {
        /// The timeout.
        after: Duration,
    },
    /// The link to the actor's node broke, or the node is lost.
    #[error("the reply stream ended early: the link to the actor's node broke; ask again for the rest")]
    Lost,
    /// An item could not be encoded, or the node of the caller could not decode it.
    #[error("the reply stream ended early: an item could not be encoded or decoded; see the logs of both nodes")]
    Unreadable,
}

impl<T: Send + 'static> ReplyStream<T> {
    /// Creates a reply from a stream. The caller polls the stream, so each item is produced when it is needed.
    pub fn new(stream: impl Stream<Item = T> + Send + 'static) -> Self {
        Self::of(Source::Pulled(Box::pin(stream)))
    }

    /// Creates a reply from an iterator.
    #[expect(clippy::should_implement_trait, reason = "collecting many items into a reply needs no trait")]
    pub fn from_iter(items: impl IntoIterator<Item = T, IntoIter: Send + 'static>) -> Self {
        Self::new(futures_util::stream::iter(items))
    }

    /// Creates a sender for items, and the reply that yields them. The buffer between them holds `capacity` items, but at
    /// least one. When the buffer is full, [`StreamSender::send`] waits for the caller.
    pub fn channel(capacity: usize) -> (StreamSender<T>, Self) {
        let (sender, items) = mpsc::channel(capacity.clamp(1, tokio::sync::Semaphore::MAX_PERMITS));
        let finished = Arc::new(AtomicBool::new(false));
        let sender = StreamSender { items: sender, finished: Arc::clone(&finished) };
        (sender, Self::of(Source::Pushed { items, finished }))
    }

    /// Ends the stream with [`StreamError::Timeout`] if an item takes longer than `after`, counted from when the caller
    /// first polls for it.
    pub fn item_timeout(mut self, after: Duration) -> Self {
        self.0.get_mut().limit = Some(Limit { after, sleep: None });
        self
    }

    /// Waits for the next item. Returns `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<T, StreamError>> {
        poll_fn(|cx| self.poll_item(cx)).await
    }

    /// Returns a stream that has ended.
    pub(in crate::actor) fn ended() -> Self {
        Self::of(Source::Ended)
    }

    fn of(source: Source<T>) -> Self {
        Self(Mutex::new(Inner { source, limit: None }))
    }

    /// Creates a stream whose items come from another node.
    pub(in crate::actor) fn from_remote(inflow: Inflow, poll: PollRemote<T>) -> Self {
        Self::of(Source::Remote(Box::new(inflow), poll))
    }

    /// Takes the items out of this stream, to send them to another node.
    pub(in crate::actor) fn take(&self) -> Self {
        let inner = std::mem::replace(&mut *self.0.lock(), Inner { source: Source::Ended, limit: None });
        Self(Mutex::new(inner))
    }

    fn poll_item(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, StreamError>>> {
        let Inner { source, limit } = self.0.get_mut();
        let item = match (source.poll(cx), &mut *limit) {
            (Poll::Ready(item), _) => item,
            (Poll::Pending, None) => return Poll::Pending,
            (Poll::Pending, Some(limit)) => {
                ready!(limit.poll(cx));
                Some(Err(StreamError::Timeout { after: limit.after }))
            }
        };
        if let Some(limit) = limit {
            limit.sleep = None;
        }
        if !matches!(item, Some(Ok(_))) {
            // Notify the actor that no more items are needed.
            source.end();
        }
        Poll::Ready(item)
    }
}

impl<T: Send + 'static> Source<T> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, StreamError>>> {
        match self {
            Self::Pulled(stream) => match catch_unwind(AssertUnwindSafe(|| stream.as_mut().poll_next(cx))) {
                Ok(item) => item.map(|item| item.map(Ok)),
                Err(panic) => {
                    log_panic::<T>(panic);
                    Poll::Ready(Some(Err(StreamError::Failed)))
                }
            },
            Self::Pushed { items, finished } => Poll::Ready(match ready!(items.poll_recv(cx)) {
                Some(item) => Some(Ok(item)),
                None if finished.load(Ordering::Acquire) => None,
                None => Some(Err(StreamError::Interrupted)),
            }),
            // `Deserialize` is the user's code and may panic.
            Self::Remote(inflow, poll) => match catch_unwind(AssertUnwindSafe(|| poll(inflow, cx))) {
                Ok(item) => item,
                Err(panic) => {
                    log_panic::<T>(panic);
                    Poll::Ready(Some(Err(StreamError::Unreadable)))
                }
            },
            Self::Ended => Poll::Ready(None),
        }
    }
}

impl<T> Source<T> {
    /// Drops the remaining items. A panic in their destructors does not reach the caller.
    fn end(&mut self) {
        let remaining = std::mem::replace(self, Self::Ended);
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| drop(remaining))) {
            log_panic::<T>(panic);
        }
    }
}

fn log_panic<T>(panic: Box<dyn Any + Send>) {
    let failure = Failure::from_panic(panic);
    tracing::error!(
        target: "casty::actor::reply::stream",
        failure = %line(&failure),
        items = type_name::<T>(),
        "a reply stream panicked"
    );
}

impl Limit {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.sleep.get_or_insert_with(|| Box::pin(sleep(self.after))).as_mut().poll(cx)
    }
}

impl<T: Send + 'static> Stream for ReplyStream<T> {
    type Item = Result<T, StreamError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_item(cx)
    }
}

impl<T> Unpin for ReplyStream<T> {}

impl<T> fmt::Debug for ReplyStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplyStream<{}>", type_name::<T>())
    }
}

/// The sender of a [`ReplyStream::channel`], which the actor keeps.
///
/// If it is dropped without [`finish`](Self::finish), for example because the actor stops or restarts, the stream ends
/// with [`StreamError::Interrupted`] after the items that were sent.
pub struct StreamSender<T> {
    items: mpsc::Sender<T>,
    finished: Arc<AtomicBool>,
}

/// Why an item was not sent. Contains the item. Implements `Error` even if `T` is not `Debug`.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamSendError<T> {
    /// The buffer is full, because the caller has not taken the earlier items.
    #[error("cannot send an item: the buffer of the reply stream is full; wait for the caller with `send`")]
    Full(T),
    /// The caller has dropped the stream.
    #[error("cannot send an item: the caller has dropped the reply stream")]
    Abandoned(T),
}

impl<T> StreamSender<T> {
    /// Sends an item, waiting until there is room. While a handler awaits this, its actor handles no other messages,
    /// and a caller can prolong that by keeping the stream without taking items. Use [`try_send`](Self::try_send) or a
    /// timeout for callers that are not trusted.
    pub async fn send(&self, item: T) -> Result<(), StreamSendError<T>> {
        self.items.send(item).await.map_err(|error| StreamSendError::Abandoned(error.0))
    }

    /// Sends an item if there is room.
    pub fn try_send(&self, item: T) -> Result<(), StreamSendError<T>> {
        self.items.try_send(item).map_err(|error| match error {
            mpsc::error::TrySendError::Full(item) => StreamSendError::Full(item),
            mpsc::error::TrySendError::Closed(item) => StreamSendError::Abandoned(item),
        })
    }

    /// Marks the stream as complete. It ends after the items that were sent.
    pub fn finish(self) {
        self.finished.store(true, Ordering::Release);
    }

    /// Returns whether the caller has dropped the stream.
    pub fn is_abandoned(&self) -> bool {
        self.items.is_closed()
    }

    /// Waits until the caller drops the stream.
    pub fn abandoned(&self) -> impl Future<Output = ()> + Send + '_
    where
        T: Send,
    {
        self.items.closed()
    }
}

impl<T> fmt::Debug for StreamSender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StreamSender<{}>", type_name::<T>())
    }
}

impl<T> fmt::Debug for StreamSendError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full(_) => "Full(..)",
            Self::Abandoned(_) => "Abandoned(..)",
        })
    }
}
