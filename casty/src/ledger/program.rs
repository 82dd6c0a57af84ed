//! The messages and the flows that a program has for an entity type.

use super::{Payload, Refusal, StoredMessage};
use crate::codec::{DecodeError, Format, Shape};

/// A message that an actor handles.
#[derive(Clone, Copy, Debug)]
pub struct MessageOf {
    /// The wire tag.
    pub tag: u32,
    /// The wire name.
    pub name: &'static str,
    /// The version.
    pub version: u32,
    /// Returns the shape of the encoded message.
    pub shape: fn() -> Shape,
    /// Returns the shape of the encoded reply.
    pub reply: fn() -> Shape,
}

/// A flow of an actor.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FlowOf {
    pub(crate) tag: u32,
    /// The wire name of its message.
    pub(crate) name: &'static str,
    /// The name of its method.
    pub(crate) method: &'static str,
    /// Its steps and undos in the order of its source, such as `call Hold`.
    pub(crate) steps: &'static [&'static str],
}

impl FlowOf {
    /// Returns whether one of these flows has the message with this tag.
    pub(crate) const fn has(flows: &[Self], tag: u32) -> bool {
        match flows {
            [first, others @ ..] => first.tag == tag || Self::has(others, tag),
            [] => false,
        }
    }
}

/// The handlers of an actor.
#[derive(Debug)]
pub(crate) struct Handlers {
    /// The wire name of the actor.
    pub(crate) actor: &'static str,
    pub(crate) messages: &'static [MessageOf],
    /// The messages among them that are flows.
    pub(crate) flows: &'static [FlowOf],
}

impl Handlers {
    pub(super) fn with_tag(&self, tag: u32) -> Option<&'static MessageOf> {
        self.messages.iter().find(|message| message.tag == tag)
    }

    /// Returns the tag of a stored message, if the actor can read it.
    pub(super) fn tag_of(&self, message: &StoredMessage) -> Result<u32, Refusal> {
        message.tag_in(self.actor, self.messages)
    }

    /// Returns the schema of the reply to a message, unless these bytes would not read back.
    pub(super) fn schema_of_reply(&self, tag: u32, reply: &[u8]) -> Result<&'static str, Refusal> {
        let unknown = || Refusal::other(DecodeError::UnknownTag { actor: self.actor, tag });
        let message = self.with_tag(tag).ok_or_else(unknown)?;
        let format = Format::of(message.reply);
        format.verify_stored(message.name, reply).map_err(|error| Refusal::to_encode(Payload::Reply, &error))?;
        Ok(format.schema())
    }
}
