//! The handler's side of a request.

use std::sync::Arc;

use super::sink::{ReplyForm, ReplySink, SinkPort};
use super::slot::SlotPort;
use super::wire_slot::{ReplySlot, WireSlot};
use crate::actor::WireReply;
use crate::actor::message::{Decode, Encode};
use crate::actor::remote::Sender;
use crate::codec::stack;

/// The destination of the reply to one message. It is stored in the mailbox with the message.
///
/// If it is dropped without a reply, the caller gets an error at once: the handler panicked, the actor stopped, or the
/// mailbox was full.
pub struct Port<R: Send + 'static>(Kind<R>);

enum Kind<R: Send + 'static> {
    /// The sender does not want a reply.
    None,
    /// The caller is in this process.
    Slot(SlotPort<R>),
    /// The caller is outside this process, and gets an encoded reply.
    Sink(Box<SinkPort<R>>),
    /// One of the other kinds, with the sender of the message.
    From(Box<(Kind<R>, Sender)>),
}

impl<R: Send + 'static> Port<R> {
    /// Creates the port of a message without a reply.
    pub const fn none() -> Self {
        Self(Kind::None)
    }

    pub(super) fn slot(slot: SlotPort<R>) -> Self {
        Self(Kind::Slot(slot))
    }

    /// Returns whether the message was an ask. The sender must already be split off.
    #[doc(hidden)]
    #[inline]
    pub fn has_caller(&self) -> bool {
        !matches!(self.0, Kind::None)
    }

    /// Sends the reply.
    #[inline]
    pub fn reply(self, reply: R) {
        match self.0 {
            Kind::None => {}
            Kind::Slot(slot) => slot.reply(reply),
            Kind::Sink(sink) => {
                sink.reply(&reply);
                stack::discard(reply);
            }
            Kind::From(inner) => Self(inner.0).reply(reply),
        }
    }

    /// Removes the edge of the wait-for graph from the caller to this actor, because the reply no longer depends on the handler.
    pub(super) fn forget_edge(&self) {
        match &self.0 {
            Kind::Slot(slot) => slot.forget_edge(),
            Kind::From(inner) => {
                if let Kind::Slot(slot) = &inner.0 {
                    slot.forget_edge();
                }
            }
            Kind::None | Kind::Sink(_) => {}
        }
    }

    /// Adds the sender of the message.
    pub(crate) fn with_sender(self, sender: Option<Sender>) -> Self {
        match sender {
            Some(sender) => Self(Kind::From(Box::new((self.0, sender)))),
            None => self,
        }
    }

    /// Separates the sender of the message from the port.
    #[inline]
    pub(crate) fn split_sender(self) -> (Self, Option<Sender>) {
        match self.0 {
            Kind::From(inner) => (Self(inner.0), Some(inner.1)),
            kind => (Self(kind), None),
        }
    }
}

impl<R: WireReply> Port<R> {
    /// Creates a port that passes the encoded reply to `sink`.
    pub fn into_sink(sink: Arc<dyn ReplySink>) -> Self {
        Self::into_sink_with(sink, R::encode, ReplyForm::ANY)
    }

    pub(in crate::actor) fn into_sink_with(sink: Arc<dyn ReplySink>, encode: Encode<R>, form: ReplyForm) -> Self {
        Self(Kind::Sink(Box::new(SinkPort::new(sink, encode, form))))
    }

    /// Returns the slot of the caller with its type erased, so that an encoded reply can answer it. Returns `None` if no
    /// caller in this process waits for a reply.
    pub fn into_slot(self) -> Option<Arc<dyn ReplySlot>> {
        self.into_slot_with(R::decode)
    }

    pub(in crate::actor) fn into_slot_with(self, decode: Decode<R>) -> Option<Arc<dyn ReplySlot>> {
        match self.0 {
            Kind::Slot(slot) => Some(Arc::new(WireSlot::new(slot, decode))),
            Kind::From(inner) => Self(inner.0).into_slot_with(decode),
            Kind::None | Kind::Sink(_) => None,
        }
    }
}
