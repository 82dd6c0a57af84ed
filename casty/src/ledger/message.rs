//! Messages in tables. They outlive the program that has written them, so each has the schema that it was written with.

use std::fmt;

use bytes::Bytes;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::refusal::ChangedMessage;
use super::{MessageOf, Payload, Refusal, Seed};
use crate::base::{CallContext, label, line, stable_hash_parts};
use crate::codec::{EncodeError, Fit, Format, Shape, tag_of_version};

/// Stands in the place of the name if a seed precedes the message. No wire name has a space.
const SEEDED: &str = " ";

/// Stands in the place of the name if an optional seed and a context precede the message.
const IN_CONTEXT: &str = "  ";

/// The largest message that is read for an operator, or kept as the input of a finished run.
pub(crate) const SHOWN_MESSAGE_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Debug, Eq)]
pub(crate) struct StoredMessage {
    /// The wire name.
    pub(crate) name: String,
    pub(crate) version: u32,
    pub(crate) schema: String,
    pub(crate) body: Bytes,
    /// The seed of its handler, from [level 4](crate::base::Level::SEEDS) on.
    pub(crate) seed: Option<Seed>,
    /// The caller and the trace of a post, from [level 4](crate::base::Level::STORIES) on.
    pub(crate) context: CallContext,
}

/// The seed and the context do not count, so that setting a reminder again with an equal message changes nothing.
impl PartialEq for StoredMessage {
    fn eq(&self, other: &Self) -> bool {
        let Self { name, version, schema, body, seed: _, context: _ } = self;
        *name == other.name && *version == other.version && *schema == other.schema && *body == other.body
    }
}

impl Serialize for StoredMessage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let rest = (self.version, &self.schema, &self.body);
        match self.seed {
            seed if !self.context.is_empty() => {
                (IN_CONTEXT, (seed, &self.context), &self.name, rest).serialize(serializer)
            }
            Some(seed) => (SEEDED, seed, &self.name, rest).serialize(serializer),
            None => (&self.name, rest).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for StoredMessage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The encoding of a tuple has no length, so the visitor may read fewer parts.
        deserializer.deserialize_tuple(4, MessageVisitor)
    }
}

struct MessageVisitor;

impl<'de> Visitor<'de> for MessageVisitor {
    type Value = StoredMessage;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a stored message")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<StoredMessage, A::Error> {
        let missing = || A::Error::custom("a stored message ends early");
        let mut name: String = parts.next_element()?.ok_or_else(missing)?;
        let mut seed = None;
        let mut context = CallContext::NONE;
        if name == IN_CONTEXT {
            (seed, context) = parts.next_element()?.ok_or_else(missing)?;
            name = parts.next_element()?.ok_or_else(missing)?;
        } else if name == SEEDED {
            seed = parts.next_element()?;
            name = parts.next_element()?.ok_or_else(missing)?;
        }

        let (version, schema, body) = parts.next_element()?.ok_or_else(missing)?;
        Ok(StoredMessage { name, version, schema, body, seed, context })
    }
}

impl StoredMessage {
    /// Creates a message without a seed and a context.
    pub(crate) fn new(name: &str, version: u32, schema: &str, body: Bytes) -> Self {
        let context = CallContext::NONE;
        Self { name: name.to_owned(), version, schema: schema.to_owned(), body, seed: None, context }
    }

    /// Returns a message with this encoded body, unless the body would not read back.
    pub(crate) fn checked(
        name: &'static str,
        version: u32,
        shape: fn() -> Shape,
        body: Result<Vec<u8>, EncodeError>,
    ) -> Result<Self, Refusal> {
        let format = Format::of(shape);
        let body = body.and_then(|body| format.verify_stored(name, &body).map(|()| body.into()));
        let body = body.map_err(|error| Refusal::to_encode(Payload::StoredMessage, &error))?;
        Ok(Self::new(name, version, format.schema(), body))
    }

    /// Returns the wire tag of the message in its version.
    pub(crate) fn tag(&self) -> u32 {
        tag_of_version(self.wire_name(), self.version)
    }

    /// Returns a hash of all its parts but the seed and the context.
    pub(crate) fn fingerprint(&self) -> u64 {
        stable_hash_parts(&[self.name.as_bytes(), &self.version.to_le_bytes(), self.schema.as_bytes(), &self.body])
    }

    /// Returns whether two programs have written the same message. Its type may have gained variants between them.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        let reads = |writer: &Self, reader: &Self| Fit::holds_for_value(&writer.schema, &reader.schema);
        self.name == other.name
            && self.version == other.version
            && self.body == other.body
            && (reads(self, other) || reads(other, self))
    }

    /// Returns the tag of the message, if an actor with these messages can read it. The error says what its program lacks.
    pub(crate) fn tag_in(&self, actor: &str, messages: &[MessageOf]) -> Result<u32, Refusal> {
        let tag = self.tag();
        let Some(message) = messages.iter().find(|message| message.tag == tag) else {
            return Err(Refusal::no_handler(actor, self.wire_name(), self.version));
        };
        let format = Format::of(message.shape);
        if self.schema == format.schema() {
            return Ok(tag);
        }
        if format.reads_message(&self.schema) {
            // The body of a flow's call begins with its caller, which the schema does not describe.
            let (_, body) = self.caller().map_err(Refusal::other)?;
            if format.lacks_variant_in(&self.schema, &body) {
                return Err(Refusal::NewVariant);
            }
            return if format.lacks_field_in(&body) { Err(Refusal::AddedField) } else { Ok(tag) };
        }
        Err(Refusal::MessageChanged(Box::new(ChangedMessage {
            message: label(&self.wire_name()).to_string(),
            version: self.version,
            stored: line(&self.schema).to_string(),
            present: format.schema(),
        })))
    }
}
