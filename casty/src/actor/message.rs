//! The traits of messages and replies.

use std::sync::Arc;

use crate::codec::described::SelfDescribing;
use crate::codec::{DecodeError, EncodeError, Format, Shape, Use, decode_reply, encode_checked};
use crate::codec::{buffer, stack};
use crate::ledger::{Refusal, StoredMessage};
use crate::state::ShowFields;

/// A type that can be sent to an actor on the same node.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a message",
    label = "this type cannot be sent to an actor",
    note = "put `#[message]` on its definition; it then gets `Serialize`, `Deserialize` and a wire name"
)]
pub trait Message: Send + Sized + 'static {}

/// Lets many actors share one value without copying it. The handler has to be in an `#[actor(local)]`.
#[diagnostic::do_not_recommend]
impl<T: ?Sized + Send + Sync + 'static> Message for Arc<T> {}

/// A message that can be sent to another node.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent to another node",
    label = "this message has no wire format",
    note = "put `#[message]` on its definition, or `#[actor(local)]` on an actor that never leaves its node"
)]
pub trait WireMessage: Message {
    /// The wire name. It is the same on every node.
    const NAME: &'static str;
    /// The version. It is raised when the shape of the message changes. Two versions count as two different messages. The
    /// first version is 1.
    const VERSION: u32;
    /// The [tag](crate::codec::tag_of_version) of the name and the version.
    const TAG: u32;
    /// Whether the reply to the message is encoded like a [`SelfDescribing`] value.
    #[doc(hidden)]
    const HAS_SELF_DESCRIBING_REPLY: bool = false;

    /// Returns the shape of the encoded message.
    fn shape() -> Shape;

    /// Appends the message to `out`.
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError>;

    /// Decodes a message from `bytes`, all of which must be used.
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError>;

    /// Decodes a message, and passes it to `show`. Returns whether it could.
    #[doc(hidden)]
    fn __show(_bytes: &[u8], _show: &mut impl ShowFields) -> bool {
        false
    }
}

/// Implements [`WireMessage::__show`]. Generated code calls it.
pub fn show_message<M: WireMessage + serde::Serialize>(bytes: &[u8], show: &mut impl ShowFields) -> bool {
    M::decode(bytes).map(|message| show.field(M::NAME, &message)).is_ok()
}

/// A reply that can be sent to another node: any type that serde can serialize and deserialize.
#[diagnostic::on_unimplemented(
    message = "the reply type `{Self}` cannot be sent to another node",
    label = "this reply is not `Serialize` and `Deserialize`",
    note = "if it is your type, put `#[message]` on its definition; a type of another crate may need the feature `serde` of that crate",
    note = "an actor that never leaves its node can use any type: write `#[actor(local)]`"
)]
pub trait WireReply: Send + Sized + 'static {
    /// Returns the shape of the encoded reply.
    fn shape() -> Shape;

    /// Appends the reply to `out`.
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError>;

    /// Decodes a reply from `bytes`, all of which must be used.
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError>;

    /// The encoding of the reply to a message with `self_describing`.
    #[doc(hidden)]
    const SELF_DESCRIBING: ReplyCodec<Self> = ReplyCodec::PLAIN;
}

/// One of the encodings of a reply.
pub struct ReplyCodec<R> {
    pub(crate) shape: fn() -> Shape,
    pub(super) encode: Encode<R>,
    pub(crate) decode: Decode<R>,
}

pub(super) type Encode<R> = fn(&R, &mut Vec<u8>) -> Result<(), EncodeError>;
pub(crate) type Decode<R> = fn(&[u8]) -> Result<R, DecodeError>;

impl<R: WireReply> ReplyCodec<R> {
    pub(super) const PLAIN: Self = Self { shape: R::shape, encode: R::encode, decode: R::decode };

    /// Returns the encoding of the reply to an `M`. Call it in a constant, so that the other one is not compiled.
    pub(crate) const fn to<M: WireMessage>() -> Self {
        if M::HAS_SELF_DESCRIBING_REPLY { R::SELF_DESCRIBING } else { Self::PLAIN }
    }
}

/// Returns the decoder of the reply to an `M`.
pub(crate) const fn reply_decoder<M: WireMessage, R: WireReply>() -> Decode<R> {
    ReplyCodec::to::<M>().decode
}

impl<R> std::fmt::Debug for ReplyCodec<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplyCodec").finish_non_exhaustive()
    }
}

#[diagnostic::do_not_recommend]
impl<T: serde::Serialize + serde::de::DeserializeOwned + Send + 'static> WireReply for T {
    const SELF_DESCRIBING: ReplyCodec<Self> = ReplyCodec {
        shape: Shape::of_written::<SelfDescribing<T>>,
        encode: |reply, out| {
            Format::of(Shape::of_written::<SelfDescribing<T>>).encode(&SelfDescribing(reply), Use::Reply, out)
        },
        decode: |bytes| decode_reply(bytes).map(|SelfDescribing(reply)| reply),
    };

    fn shape() -> Shape {
        Shape::of_written::<T>()
    }

    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        encode_checked(self, Use::Reply, out)
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_reply(bytes)
    }
}

impl StoredMessage {
    /// Encodes a message for a reminder, a post or a flow.
    pub(crate) fn of<M: WireMessage>(message: M) -> Result<Self, Refusal> {
        let stored = Self::of_ref(&message);
        stack::discard(message);
        stored
    }

    /// Does the same, and leaves the message to the caller.
    pub(crate) fn of_ref<M: WireMessage>(message: &M) -> Result<Self, Refusal> {
        let mut body = buffer();
        let encoded = message.encode(&mut body);
        Self::checked(M::NAME, M::VERSION, M::shape, encoded.map(|()| body))
    }
}
