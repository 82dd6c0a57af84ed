//! Streams that deliver each entry of a map once, page by page.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{fmt, vec};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::time::sleep;

use super::handle::{Entities, EntityPath};
use super::shared_reads::{Reading, SharedReads};
use super::subscribe::{Answer, POLL_PERIOD, RepeatedRead, decode_answer, encode_read, is_news};
use crate::actor::{Access, AskError, AskFailure, Handles, Registered, WireMessage, WireReply, reply_decoder};
use crate::base::EntityId;
use crate::entity::Router;
use crate::state::map::{Cursor, Page, Step};

/// An item of [`Entities::follow`]. To continue behind it later, keep its cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Followed<V> {
    /// The next entry.
    Entry {
        /// Its key in the map.
        key: u64,
        /// Its value when it was read.
        value: V,
        /// The position behind it.
        cursor: Cursor,
    },
    /// The oldest entries were removed before this follower read them. The remaining ones follow.
    Gap {
        /// The position before the first remaining entry.
        cursor: Cursor,
    },
    /// The cursor does not belong to the map, which was cleared, deleted, imported or restored, or ends before it.
    /// It is also sent if the map's group may have lost acknowledged writes, as in the recovery of a lost majority.
    /// Discard all earlier entries. The current map follows from its start.
    Reset {
        /// The start of the map.
        cursor: Cursor,
    },
}

impl<V> Followed<V> {
    /// Returns the position from which a new stream delivers the items after this one.
    pub fn cursor(&self) -> Cursor {
        let (Self::Entry { cursor, .. } | Self::Gap { cursor } | Self::Reset { cursor }) = self;
        *cursor
    }
}

impl<A: Registered> Entities<A> {
    /// Returns a stream of the entries in one of the entity's maps: those from a cursor on, and then each new one.
    ///
    /// `message` gets a key, and creates the message for a `&self` handler that returns the
    /// [`page`](crate::data::Map::page) from that key. The handler may also return a `Result` with the page.
    ///
    /// ```
    /// use casty::data::{Cursor, Followed, Map, Page};
    /// use casty::prelude::*;
    ///
    /// #[persistent(maps(lines))]
    /// struct Room {
    ///     lines: Map<u64, String>,
    /// }
    ///
    /// #[actor]
    /// impl Room {
    ///     fn new(_: EntityId) -> Self {
    ///         Self { lines: Map::new() }
    ///     }
    ///
    ///     #[message]
    ///     fn since(&self, from: u64) -> Page<String> {
    ///         self.lines.page(from, 100)
    ///     }
    /// }
    ///
    /// async fn print_lobby(rooms: Entities<Room>) {
    ///     let mut lines = rooms.follow("lobby", Cursor::START, |from| Since { from });
    ///     while let Some(item) = lines.next().await {
    ///         match item {
    ///             Ok(Followed::Entry { value, .. }) => println!("{value:?}"),
    ///             Ok(Followed::Gap { .. }) => println!("(some lines have expired)"),
    ///             Ok(Followed::Reset { .. }) => println!("(the room starts over)"),
    ///             Err(error) => eprintln!("retrying: {error}"),
    ///         }
    ///     }
    /// }
    /// # fn main() {}
    /// ```
    ///
    /// Each pushed entry arrives once and in order, also through failovers, and if you continue from its cursor on
    /// another node. Edits, removals and inserts behind the cursor are not delivered, and an entry that was removed
    /// from the middle is skipped without a gap. With [`Acknowledge::Leader`](crate::entity::Acknowledge::Leader), a
    /// failover can lose delivered entries, and a follower then misses those that reuse their keys.
    ///
    /// A stream that is not polled holds one page, and delays nobody. Streams of one process that wait with the same
    /// message share one read. The stream ends when its node or client stops.
    ///
    /// # Errors
    ///
    /// A failed read is an item, unless it repeats the previous error. The stream keeps its position and retries: after
    /// a second, or after an `Err` of the handler when the entity changes.
    pub fn follow<M: WireMessage, V>(
        &self,
        id: impl Into<EntityId>,
        from: Cursor,
        mut message: impl FnMut(u64) -> M + Send + 'static,
    ) -> Follow<V, A::Error>
    where
        A: Handles<M, Ok = Page<V>, Reply: WireReply>,
    {
        const {
            assert!(
                matches!(A::ACCESS, Access::Read),
                "`follow` repeats its message, so the handler has to take `&self`"
            )
        };
        Follow {
            pages: Pages::new(self.path(id.into()), from, M::TAG, Box::new(move |key| encode_read(message(key)))),
            decode: |router, answer| decode_answer::<A, M>(router, answer, const { reply_decoder::<M, A::Reply>() }),
            entries: vec::IntoIter::default(),
        }
    }
}

/// The stream of [`Entities::follow`]. `E` is the error of the handler.
#[must_use = "nothing is read until it is polled"]
pub struct Follow<V, E = Infallible> {
    pages: Pages,
    decode: DecodePage<V, E>,
    /// The rest of the last page.
    entries: vec::IntoIter<(u64, V)>,
}

type DecodePage<V, E> = fn(&Router, Answer) -> Result<Page<V>, AskError<E>>;

impl<V, E> Follow<V, E> {
    /// Reads on behalf of a caller, whose name the handler gets from [`Ctx::caller`](crate::Ctx::caller). Otherwise it
    /// gets `None`, also within [`with_caller`](crate::cluster::with_caller).
    ///
    /// Only streams with the same name share their reads, so each change costs one read for each caller. A stream that
    /// has already started doesn't go back for entries that were hidden from its earlier caller.
    pub fn for_caller(mut self, name: &str) -> Self {
        // The rest of the last page is another caller's view.
        let unread = std::mem::take(&mut self.entries).next().map(|(key, _)| key);
        self.pages.change_caller(name, unread);
        self
    }

    /// Waits for the next item. Returns `None` after the node or client has stopped.
    ///
    /// # Cancel safety
    ///
    /// No item is lost if this is dropped.
    pub async fn next(&mut self) -> Option<Result<Followed<V>, AskError<E>>> {
        StreamExt::next(self).await
    }

    /// Takes the entries of an answer, and returns the item that precedes them, if there is one.
    fn turn_page(&mut self, answer: Answer) -> Result<Option<Followed<V>>, AskError<E>> {
        let Page { mut entries, extent } = (self.decode)(&self.pages.path.router, answer)?;
        match extent.step_from(self.pages.cursor) {
            Step::Reset => {
                self.pages.move_to(Cursor::START, false);
                Ok(Some(Followed::Reset { cursor: Cursor::START }))
            }
            Step::Stuck => {
                let reason = "the handler's page ends before the cursor; pass the key in the message to `Map::page`";
                Err(AskError::Invalid { reason: reason.to_owned() })
            }
            Step::Advance { gap, next, is_at_end } => {
                // The handler chooses where its page starts.
                entries.retain(|(key, _)| *key >= self.pages.cursor.key());
                self.entries = entries.into_iter();
                self.pages.move_to(next, is_at_end);
                Ok(gap.map(|cursor| Followed::Gap { cursor }))
            }
        }
    }
}

// The entries are never pinned.
impl<V, E> Unpin for Follow<V, E> {}

impl<V, E> Stream for Follow<V, E> {
    type Item = Result<Followed<V>, AskError<E>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some((key, value)) = self.entries.next() {
                return Poll::Ready(Some(Ok(Followed::Entry { key, value, cursor: self.pages.cursor.behind(key) })));
            }
            // An idle stream does not keep the memory of its last page.
            self.entries = vec::IntoIter::default();

            let Some(answer) = ready!(self.pages.poll_answer(cx)) else { return Poll::Ready(None) };
            if let Some(item) = self.turn_page(answer).transpose() {
                return Poll::Ready(Some(item));
            }
        }
    }
}

impl<V, E> fmt::Debug for Follow<V, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follow").field("id", &self.pages.path.id).finish_non_exhaustive()
    }
}

/// Encodes the message for the page from a key.
type EncodeMessage = Box<dyn FnMut(u64) -> Result<Vec<u8>, AskFailure> + Send>;

/// Reads the encoded pages of one follower. This is not generic, so that it is compiled with casty.
struct Pages {
    path: EntityPath,
    tag: u32,
    message: EncodeMessage,
    caller: Option<Arc<str>>,
    /// Where the next page starts.
    cursor: Cursor,
    /// `None` before the first poll.
    shared: Option<Arc<SharedReads>>,
    reading: Option<BoxFuture<'static, Option<Reading>>>,
    /// The next read waits until more changes than these are known.
    seen: u64,
    /// The last answer, unless it was a page that the follower could use.
    unusable: Option<Answer>,
}

impl Pages {
    fn new(path: EntityPath, cursor: Cursor, tag: u32, message: EncodeMessage) -> Self {
        Self { path, tag, message, caller: None, cursor, shared: None, reading: None, seen: 0, unusable: None }
    }

    /// Makes the next read at once, for this caller. It starts at the key `unread`, if there is one.
    fn change_caller(&mut self, name: &str, unread: Option<u64>) {
        self.caller = Some(name.into());
        self.reading = None;
        self.move_to(unread.map_or(self.cursor, |key| self.cursor.before(key)), false);
    }

    fn move_to(&mut self, cursor: Cursor, is_at_end: bool) {
        self.cursor = cursor;
        self.unusable = None;
        if !is_at_end {
            self.seen = 0;
        }
    }

    fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<Option<Answer>> {
        loop {
            let reading = self.reading.take().unwrap_or_else(|| self.read());
            let reading = ready!(self.reading.insert(reading).poll_unpin(cx));
            self.reading = None;

            let Some(Reading { changes, answer }) = reading else { return Poll::Ready(None) };
            self.seen = changes;
            if is_news(&answer, self.unusable.as_ref()) {
                self.unusable = Some(answer.clone());
                return Poll::Ready(Some(answer));
            }
        }
    }

    fn read(&mut self) -> BoxFuture<'static, Option<Reading>> {
        let shared = self.shared.get_or_insert_with(|| SharedReads::join(&self.path)).clone();
        let has_failed = matches!(self.unusable, Some(Err(_)));
        let seen = if has_failed { 0 } else { self.seen };
        let reading = match (self.message)(self.cursor.key()) {
            Ok(body) => {
                let read = RepeatedRead { tag: self.tag, body: body.into(), caller: self.caller.clone() };
                async move { shared.read(read, seen).await }.boxed()
            }
            Err(failure) => {
                let reading = Reading { changes: 0, answer: Err(failure) };
                std::future::ready((!self.path.router.is_closed()).then_some(reading)).boxed()
            }
        };
        if has_failed { sleep(POLL_PERIOD).then(|()| reading).boxed() } else { reading }
    }
}
