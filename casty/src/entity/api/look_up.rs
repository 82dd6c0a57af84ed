//! Look-ups of entities in an index.

use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready as at_once};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::listing::{FIRST_PAGE, ScanError, Scanner};
use super::subscribe::{decode_answer, encode_read};
use crate::actor::{Access, AskError, AskFailure, Handles, SentTo, WireMessage, WireReply, reply_decoder};
use crate::base::{Direction, EntityId, Span};
use crate::codec::tag;
use crate::entity::scan::Wanted;
use crate::entity::table::IndexRange;
use crate::state::{AsKey, IndexOf, Prefixed, SortKey, bytes_of, key_of, span_of, span_of_prefix};

/// How many entities [`LookUp::ask`] asks at a time.
const ASKED_AT_ONCE: usize = 16;

/// An entity in an index, with the value under which it was found.
///
/// To get the next page of a look-up, pass its last entry to [`LookUp::after`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Entry<T> {
    /// The indexed value.
    pub value: T,
    /// The id of the entity.
    pub id: EntityId,
}

impl<T: SortKey> Entry<T> {
    fn key(&self) -> Vec<u8> {
        let mut key = bytes_of::<T>(&self.value);
        self.id.__write(&mut key);
        key
    }
}

/// A look-up in an index of the entities of `A`, and the stream of its entries. [`Entities::index`](crate::entity::Entities::index) returns it.
///
/// The entries come in the order of their values, and equal values in the order of their ids. A look-up loads no entity. It sees every
/// write that was answered before it began, and has each entry that exists during the whole look-up once. Otherwise it ends with an error.
///
/// With [`Acknowledge::Leader`](crate::entity::Acknowledge::Leader), it sees a write only after its commit.
///
/// It is no snapshot: an entity whose value changes meanwhile can be missing, or appear twice.
///
/// Its error type is [`casty::durable::ScanError`](crate::durable::ScanError).
#[must_use = "nothing is read until it is polled"]
pub struct LookUp<A, T> {
    query: Query,
    keys: Option<Keys>,
    types: PhantomData<fn() -> (A, T)>,
}

type Keys = BoxStream<'static, Result<Vec<u8>, ScanError>>;

/// A look-up without its types, so that it is compiled with casty.
#[derive(Clone)]
struct Query {
    of: Scanner,
    index: IndexOf,
    span: Span,
    direction: Direction,
    limit: usize,
    after: Option<Vec<u8>>,
}

impl Query {
    fn range(&self, counts: bool) -> IndexRange {
        let beyond = self.after.as_ref().map(|after| Span::beyond(after, self.direction)).unwrap_or_default();
        let limit = self.limit.min(if counts { u32::MAX as usize } else { FIRST_PAGE });
        IndexRange {
            index: self.index.id(),
            span: self.span.clone().and(beyond),
            direction: self.direction,
            limit,
            counts,
        }
    }

    /// Returns the keys. The look-up counts as a call until its first key, and a later error as another one.
    fn keys(&self) -> Keys {
        let of = self.of.clone();
        let mut keys = of.clone().merged(Wanted::Index(self.range(false)), self.direction).take(self.limit);
        let mut began = None;
        let mut is_counted = false;
        let next = move |cx: &mut Context<'_>| {
            let began = *began.get_or_insert_with(Instant::now);
            let key = ready!(keys.poll_next_unpin(cx));
            let has_failed = matches!(key, Some(Err(_)));
            if has_failed || !is_counted {
                is_counted = true;
                of.router.count_look_up(tag(&of.name), began, has_failed);
            }
            Poll::Ready(key)
        };
        stream::poll_fn(next).boxed()
    }

    fn count(&self) -> BoxFuture<'static, Result<usize, ScanError>> {
        let of = self.of.clone();
        let counting = of.clone().count(self.range(true), self.limit);
        async move {
            let began = Instant::now();
            let count = counting.await;
            of.router.count_look_up(tag(&of.name), began, count.is_err());
            count
        }
        .boxed()
    }

    /// Returns the keys, each with the answer of its entity to a read.
    fn answers(&self, id_in: fn(&[u8]) -> Option<EntityId>, tag: u32, body: Result<Vec<u8>, AskFailure>) -> Answers {
        let query = self.clone();
        let ask = move |key: Result<Vec<u8>, ScanError>| {
            let (id, key) = match key.and_then(|key| Ok((id_in(&key).ok_or_else(|| query.unreadable())?, key))) {
                Ok(found) => found,
                Err(error) => return at_once(Err(error)).boxed(),
            };
            let path = query.of.path(&id);
            let body = body.clone();
            async move {
                let answer = async { path.read(tag, body?).await.map(Bytes::from) };
                Ok((key, answer.await))
            }
            .boxed()
        };
        // An error keeps its place behind the answers that are under way.
        self.keys().map(ask).buffered(ASKED_AT_ONCE).boxed()
    }

    fn entry<T: SortKey>(&self, key: &[u8]) -> Result<Entry<T>, ScanError> {
        key_of(key).map(|(value, id)| Entry { value, id }).ok_or_else(|| self.unreadable())
    }

    fn unreadable(&self) -> ScanError {
        ScanError::Unreadable { entity_type: self.of.name.to_string(), index: self.index.name }
    }
}

impl<A, T: SortKey> LookUp<A, T> {
    pub(in crate::entity) fn new(of: Scanner, index: IndexOf) -> Self {
        let query =
            Query { of, index, span: Span::default(), direction: Direction::Up, limit: usize::MAX, after: None };
        Self { query, keys: None, types: PhantomData }
    }

    /// Changes the query. A stream that has begun begins again.
    fn with(mut self, change: impl FnOnce(&mut Query)) -> Self {
        change(&mut self.query);
        self.keys = None;
        self
    }

    fn within(self, span: Span) -> Self {
        self.with(|query| query.span = std::mem::take(&mut query.span).and(span))
    }

    /// Keeps the entries that have this value.
    pub fn at(self, value: impl AsKey<T>) -> Self {
        self.within(Span::prefixed(bytes_of(&value)))
    }

    /// Keeps the entries whose values are in a range.
    pub fn range(self, range: impl RangeBounds<T>) -> Self {
        self.within(span_of(&range))
    }

    /// Keeps the entries whose tuple has this first part, or whose text begins with this one.
    pub fn prefix(self, prefix: impl AsKey<T::Prefix>) -> Self
    where
        T: Prefixed,
    {
        self.within(span_of_prefix::<T>(&prefix))
    }

    /// Searches without the entities that are [left out](crate::guide::data#changing-an-index) of the index,
    /// instead of failing with [`ScanError::Incomplete`]. The look-up still fails if the index is not built, or a group does not answer.
    pub fn partial(self) -> Self {
        self.with(|query| query.of.is_partial = true)
    }

    /// Reverses the order.
    pub fn rev(self) -> Self {
        self.with(|query| {
            query.direction = if query.direction == Direction::Up { Direction::Down } else { Direction::Up }
        })
    }

    /// Ends the look-up after this many entries. Each group is then asked for no more than that at first.
    pub fn limit(self, entries: usize) -> Self {
        self.with(|query| query.limit = entries)
    }

    /// Begins after this entry, in the order of the look-up. The entry need not exist.
    pub fn after(self, entry: &Entry<T>) -> Self {
        self.with(|query| query.after = Some(entry.key()))
    }

    /// Returns the next entry, or `None` after the last one and after an error.
    ///
    /// # Cancel safety
    ///
    /// No entry is lost if this is dropped.
    pub async fn next(&mut self) -> Option<Result<Entry<T>, ScanError>> {
        StreamExt::next(self).await
    }

    /// Collects the entries. Set a [`limit`](Self::limit) if there can be many.
    pub async fn all(mut self) -> Result<Vec<Entry<T>>, ScanError> {
        let mut entries = Vec::new();
        while let Some(entry) = self.next().await {
            entries.push(entry?);
        }
        Ok(entries)
    }

    /// Returns the number of entries. The groups count them one by one, but send only their numbers.
    pub fn count(self) -> impl Future<Output = Result<usize, ScanError>> + Send + use<A, T> {
        self.query.count()
    }

    /// Asks the entity of each entry, and returns a stream of the entries with the replies, in the same order.
    ///
    /// The handler has to take `&self`. The entities are loaded, and one may have changed or been deleted since it was found.
    pub fn ask<M: WireMessage>(self, msg: impl SentTo<A, Message = M>) -> ReplyLookUp<A, T, M>
    where
        A: Handles<M, Reply: WireReply>,
    {
        const {
            assert!(
                matches!(A::ACCESS, Access::Read),
                "a look-up only reads its entities, so the handler has to take `&self`"
            )
        };
        let id_in = |key: &[u8]| key_of::<(T, EntityId)>(key).map(|(_, id)| id);
        let answers = self.query.answers(id_in, M::TAG, encode_read(msg.into()));
        ReplyLookUp { query: self.query, answers, types: PhantomData }
    }
}

impl<A, T: SortKey> Stream for LookUp<A, T> {
    type Item = Result<Entry<T>, ScanError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { query, keys, .. } = self.get_mut();
        let key = ready!(keys.get_or_insert_with(|| query.keys()).poll_next_unpin(cx));
        Poll::Ready(key.map(|key| query.entry(&key?)))
    }
}

impl<A, T> fmt::Debug for LookUp<A, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Query { of, index, .. } = &self.query;
        f.debug_struct("LookUp").field("entity_type", &of.name).field("index", &index.name).finish_non_exhaustive()
    }
}

type Answers = BoxStream<'static, Result<(Vec<u8>, Result<Bytes, AskFailure>), ScanError>>;

/// An entry, and the result of asking its entity.
type Replied<A, T, M> = (Entry<T>, Result<<A as Handles<M>>::Ok, AskError<<A as Handles<M>>::Error>>);

/// The stream of [`LookUp::ask`]. An entity that cannot answer has its error beside its entry, and the stream goes on.
#[must_use = "nothing is read until it is polled"]
pub struct ReplyLookUp<A, T, M> {
    query: Query,
    answers: Answers,
    types: PhantomData<fn(M) -> (A, T)>,
}

impl<A: Handles<M, Reply: WireReply>, T: SortKey, M: WireMessage> ReplyLookUp<A, T, M> {
    /// Returns the next entry with the reply of its entity, or `None` after the last one and after an error of the look-up.
    ///
    /// # Cancel safety
    ///
    /// No entry is lost if this is dropped.
    pub async fn next(&mut self) -> Option<Result<Replied<A, T, M>, ScanError>> {
        StreamExt::next(self).await
    }
}

impl<A: Handles<M, Reply: WireReply>, T: SortKey, M: WireMessage> Stream for ReplyLookUp<A, T, M> {
    type Item = Result<Replied<A, T, M>, ScanError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { query, answers, .. } = self.get_mut();
        Poll::Ready(ready!(answers.poll_next_unpin(cx)).map(|answered| {
            let (key, answer) = answered?;
            let reply = decode_answer::<A, M>(&query.of.router, answer, const { reply_decoder::<M, A::Reply>() });
            Ok((query.entry(&key)?, reply))
        }))
    }
}

impl<A, T, M> fmt::Debug for ReplyLookUp<A, T, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Query { of, index, .. } = &self.query;
        f.debug_struct("ReplyLookUp").field("entity_type", &of.name).field("index", &index.name).finish_non_exhaustive()
    }
}
