//! Messages in tables. They outlive the program that has written them, so each has the schema that it was written with.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::actor::registration::MessageOf;
use crate::actor::{Payload, Refusal, WireMessage};
use crate::base::{label, line, stable_hash_parts};
use crate::codec::{EncodeError, Format, Shape, buffer, stack, tag_of_version};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredMessage {
    /// The wire name.
    pub(crate) name: String,
    pub(crate) version: u32,
    pub(crate) schema: String,
    pub(crate) body: Bytes,
}

impl StoredMessage {
    /// Encodes a message. The error is the reason of a refusal.
    pub(crate) fn of<M: WireMessage>(message: M) -> Result<Self, String> {
        let mut body = buffer();
        let encoded = message.encode(&mut body);
        stack::discard(message);
        Self::checked(M::NAME, M::VERSION, M::shape, encoded.map(|()| body))
    }

    fn checked(
        name: &'static str,
        version: u32,
        shape: fn() -> Shape,
        body: Result<Vec<u8>, EncodeError>,
    ) -> Result<Self, String> {
        let format = Format::of(shape);
        let body = body.and_then(|body| format.verify_stored(name, &body).map(|()| body.into()));
        let body = body.map_err(|error| Refusal::to_encode(Payload::StoredMessage, &error).to_string())?;
        Ok(Self { name: name.to_owned(), version, schema: format.schema().to_owned(), body })
    }

    /// Returns the wire tag of the message in its version.
    pub(crate) fn tag(&self) -> u32 {
        tag_of_version(self.wire_name(), self.version)
    }

    /// Returns a hash of all its parts.
    pub(crate) fn fingerprint(&self) -> u64 {
        stable_hash_parts(&[self.name.as_bytes(), &self.version.to_le_bytes(), self.schema.as_bytes(), &self.body])
    }

    /// Returns the tag of the message, if an actor with these messages can read it. The error says what its program lacks.
    pub(crate) fn tag_in(&self, actor: &str, messages: &[MessageOf]) -> Result<u32, String> {
        let name = self.wire_name();
        let name = label(&name);
        let version = self.version;
        let tag = self.tag();
        let Some(message) = messages.iter().find(|message| message.tag == tag) else {
            return Err(Refusal::no_handler(actor, self.wire_name(), version).into());
        };
        let format = Format::of(message.shape);
        if format.reads_message(&self.schema) {
            return Ok(tag);
        }
        Err(format!(
            "`{name}` of version {version} has changed; restore it, and give the new type another version; it was stored as `{}`, and \
             is `{}`",
            line(&self.schema),
            format.schema()
        ))
    }
}
