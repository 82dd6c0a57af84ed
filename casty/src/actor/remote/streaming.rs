//! Reply streams between nodes.

use std::any::TypeId;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::mpsc;

use super::exchange::{self, Entered, Exchange};
use crate::actor::{ReplyStream, StreamError};
use crate::base::{NodeKey, label, line};
use crate::codec::described::SelfDescribing;
use crate::codec::sandbox::{self, Purpose};
use crate::codec::{self, Format, Shape, Use};

/// The most items of one stream that a node produces ahead of the caller on another node.
pub const STREAM_WINDOW: u32 = 32;

/// The encoded items of a stream that this node sends.
pub type Outflow = Pin<Box<dyn Stream<Item = Result<Vec<u8>, StreamError>> + Send>>;

/// Too many reply streams of this node are open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot open a reply stream: {max} streams to other nodes are open already, which is the limit; ask again when some have ended"
)]
pub struct TooManyStreams {
    /// The limit.
    pub max: usize,
}

/// A part of a stream of another node. If the channel closes without an [`End`](Self::End), that node is lost.
#[derive(Debug)]
pub enum Flowing {
    /// An item, encoded.
    Item(Bytes),
    /// The end of the stream, with the error if the stream was interrupted.
    End(Option<StreamError>),
}

/// A stream whose items come from another node.
pub(in crate::actor) struct Inflow {
    items: mpsc::Receiver<Flowing>,
    exchange: Arc<dyn Exchange>,
    from: NodeKey,
    stream: u64,
    /// The number of received items for which no further items have been requested yet.
    taken: u32,
    ended: bool,
}

/// The encoded form of a stream in a reply.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Spring")] // The name is part of the shape of replies, which contracts contain.
struct StreamId {
    node: NodeKey,
    stream: u64,
}

impl Inflow {
    fn new(exchange: Arc<dyn Exchange>, StreamId { node: from, stream }: StreamId) -> Self {
        // The channel holds the window and the end.
        let (sender, items) = mpsc::channel(STREAM_WINDOW as usize + 1);
        exchange.inflow(from, stream, sender);
        exchange.pull(from, stream, STREAM_WINDOW);
        Self { items, exchange, from, stream, taken: 0, ended: false }
    }

    pub(in crate::actor) fn poll<T: DeserializeOwned>(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<T, StreamError>>> {
        let flowing = std::task::ready!(self.items.poll_recv(cx));
        let bytes = match flowing {
            Some(Flowing::Item(bytes)) => bytes,
            Some(Flowing::End(end)) => {
                self.ended = true;
                return Poll::Ready(end.map(Err));
            }
            None => {
                self.ended = true;
                return Poll::Ready(Some(Err(StreamError::Lost)));
            }
        };
        self.taken += 1;
        if self.taken >= STREAM_WINDOW / 2 {
            self.exchange.pull(self.from, self.stream, std::mem::take(&mut self.taken));
        }
        let _inside = Entered::new(Some(Arc::clone(&self.exchange)));
        Poll::Ready(Some(codec::decode_reply(&bytes).map_err(|error| {
            tracing::warn!(
                target: "casty::actor::remote::streaming",
                from = %label(&self.from),
                error = %line(&error),
                "cannot decode an item of a reply stream"
            );
            StreamError::Unreadable
        })))
    }
}

impl Drop for Inflow {
    fn drop(&mut self) {
        if !self.ended {
            self.exchange.abandon(self.from, self.stream);
        }
    }
}

/// The shape of each type of items, by the type and by whether its reply describes itself.
///
/// `Serialize` of a stream does not know the `Deserialize` of its items. But each reply is traced or checked before its first item is sent.
static ITEM_SHAPES: Mutex<Vec<(ItemKey, ShapeOf)>> = Mutex::new(Vec::new());

type ItemKey = (TypeId, bool);
type ShapeOf = fn() -> Shape;

fn note_items(key: ItemKey, shape: ShapeOf) {
    let mut shapes = ITEM_SHAPES.lock();
    if shapes.iter().all(|(known, _)| *known != key) {
        shapes.push((key, shape));
    }
}

fn format_of_items(key: ItemKey) -> &'static Format {
    let shape = ITEM_SHAPES.lock().iter().find(|(known, _)| *known == key).map(|(_, shape)| *shape);
    shape.map_or_else(Format::unchecked, Format::of)
}

/// The form of a stream in a schema.
#[derive(Deserialize)]
#[serde(rename = "ReplyStream")]
struct Items<T>(T);

/// Serializes the number of the stream; the items follow one by one, as the caller takes them. Works only in a reply to
/// an ask of another node. If the reply describes itself, so do the items.
impl<T: Serialize + Send + 'static> Serialize for ReplyStream<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let destination = exchange::reply_destination().filter(|_| sandbox::purpose().is_none());
        let misplaced = "cannot encode a reply stream here: it must be an actor's reply to an ask, not part of a message or an entity's reply";
        let (exchange, to, ask) = destination.ok_or_else(|| S::Error::custom(misplaced))?;
        let (is_described, mut format) = (serializer.is_human_readable(), None);
        let encoded = move |item: Result<T, StreamError>| {
            let (item, mut out) = (item?, Vec::new());
            let format = format.get_or_insert_with(|| format_of_items((TypeId::of::<T>(), is_described)));
            let encoded = match is_described {
                true => format.encode(&SelfDescribing(&item), Use::Reply, &mut out),
                false => format.encode(&item, Use::Reply, &mut out),
            };
            encoded.map(|()| out).map_err(|error| {
                tracing::error!(
                    target: "casty::actor::remote::streaming",
                    error = %line(&error),
                    "cannot encode an item of a reply stream; the stream ends with an error"
                );
                StreamError::Unreadable
            })
        };
        let stream = exchange.outflow(to, ask, Box::pin(self.take().map(encoded))).map_err(S::Error::custom)?;
        StreamId { node: exchange.node(), stream }.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned + Send + 'static> Deserialize<'de> for ReplyStream<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_described = deserializer.is_human_readable();
        if let Some(purpose) = sandbox::purpose() {
            let shape = if is_described { Shape::of::<SelfDescribing<T>> } else { Shape::of::<T> };
            note_items((TypeId::of::<T>(), is_described), shape);
            match purpose {
                Purpose::Trace => drop(Items::<T>::deserialize(deserializer)?),
                Purpose::Check => _ = StreamId::deserialize(deserializer)?,
            }
            return Ok(Self::ended());
        }
        let id = StreamId::deserialize(deserializer)?;
        let exchange = exchange::current();
        let exchange = exchange.ok_or_else(|| {
            D::Error::custom("cannot decode a reply stream here: only a node or client can receive its items")
        })?;
        let poll = match is_described {
            true => |inflow: &mut Inflow, cx: &mut Context<'_>| inflow.poll(cx).map_ok(|SelfDescribing(item)| item),
            false => Inflow::poll::<T>,
        };
        Ok(Self::from_remote(Inflow::new(exchange, id), poll))
    }
}
