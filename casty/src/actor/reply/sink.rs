//! Replies that leave the process as bytes.

use std::sync::Arc;

use super::unanswered::{Unanswered, unanswered};
use crate::actor::message::Encode;
use crate::actor::remote::{EncodingReply, Exchange};
use crate::base::{NodeKey, line};
use crate::codec::{EncodeError, buffer};

/// Receives the encoded reply to one message.
pub trait ReplySink: Send + Sync {
    /// Called once for each port created from this sink.
    fn complete(&self, reply: SinkReply);

    /// Called before [`complete`](Self::complete) if the reply is `()`, `Ok(())` or an `Err`.
    fn note_no_value(&self) {}

    /// Returns the node that gets the reply, and the number of its ask. Reply streams need them to send their items.
    fn destination(&self) -> Option<(Arc<dyn Exchange>, NodeKey, u64)> {
        None
    }
}

/// The result of a message that came as bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SinkReply {
    /// The encoded reply.
    Value(Vec<u8>),
    /// The handler panicked, or its reply could not be encoded.
    Failed,
    /// The actor stopped before it replied.
    Stopped,
    /// The message was not handled, because the mailbox was full.
    Displaced,
    /// The reply is nested too deeply.
    TooDeep,
    /// The caller could not decode the reply.
    Unsupported(Box<EncodeError>),
}

/// A port that encodes its reply. It stores the encoder, so that [`Port`](super::Port) itself needs no bounds on the
/// reply type.
pub(super) struct SinkPort<R> {
    sink: Option<Arc<dyn ReplySink>>,
    encode: Encode<R>,
    form: ReplyForm,
}

/// Tells from the bytes of a reply whether it has a value.
#[derive(Clone, Copy)]
pub(in crate::actor) struct ReplyForm {
    /// Whether the handler returns a value if it succeeds.
    pub(in crate::actor) has_value: bool,
    /// Whether the reply is a `Result`, and its first byte is the index of the variant.
    pub(in crate::actor) begins_with_variant: bool,
}

impl ReplyForm {
    pub(super) const ANY: Self = Self { has_value: true, begins_with_variant: false };
}

impl<R> SinkPort<R> {
    pub(super) fn new(sink: Arc<dyn ReplySink>, encode: Encode<R>, form: ReplyForm) -> Self {
        Self { sink: Some(sink), encode, form }
    }

    pub(super) fn reply(mut self, reply: &R) {
        if let Some(sink) = self.sink.take() {
            complete(&*sink, self.form, &|bytes| (self.encode)(reply, bytes));
        }
    }
}

fn complete(sink: &dyn ReplySink, form: ReplyForm, encode: &dyn Fn(&mut Vec<u8>) -> Result<(), EncodeError>) {
    let mut bytes = buffer();
    let scope = EncodingReply::new(sink.destination());
    let encoded = encode(&mut bytes);
    drop(scope);
    match encoded {
        Ok(()) => {
            if !form.has_value || form.begins_with_variant && bytes.first() != Some(&0) {
                sink.note_no_value();
            }
            sink.complete(SinkReply::Value(bytes));
        }
        Err(error) => {
            tracing::error!(
                target: "casty::actor::reply::sink",
                error = %line(&error),
                "cannot encode the reply of a handler; the caller gets an error"
            );
            sink.complete(match error {
                error if error.is_too_deep() => SinkReply::TooDeep,
                error if error.is_unsupported => SinkReply::Unsupported(Box::new(error)),
                _ => SinkReply::Failed,
            });
        }
    }
}

impl<R> Drop for SinkPort<R> {
    fn drop(&mut self) {
        if let Some(sink) = self.sink.take() {
            sink.complete(match unanswered() {
                Unanswered::Failed => SinkReply::Failed,
                Unanswered::Stopped => SinkReply::Stopped,
                Unanswered::Displaced => SinkReply::Displaced,
            });
        }
    }
}
