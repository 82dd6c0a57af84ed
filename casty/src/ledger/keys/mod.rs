//! Keys of requests. The row of a key has the first reply, and each repetition gets that reply.

#[cfg(test)]
mod tests;

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Closed, Ledger, Opening, Operation, Payload, Refusal, Rule, Space, Trigger, Verdict};
use super::{millis, pack_with, unpack_with};
use crate::codec::{DecodeError, Format, decode, decode_prefix, encode_transient, tag_of_version};

/// The longest key of a request, in bytes.
const KEY_BYTES_MAX: usize = 256;

/// The largest reply to a request with a key, in bytes.
const KEYED_REPLY_BYTES_MAX: usize = 64 << 10;

/// The longest time for which a key is kept.
const KEEP_MAX: Duration = Duration::from_secs(30 * 86_400);

/// The repetition of a key is recognised if its message is at most this many versions from that of the first request.
const VERSIONS_APART_MAX: u32 = 64;

/// The content of a key's row. From level 3 on, the [scope](KeyGuard::scope) of the key follows it, if it has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredReply {
    /// The tag of the message.
    pub(crate) tag: u32,
    pub(crate) fingerprint: u64,
    /// The schema of the reply.
    pub(crate) schema: String,
    pub(crate) reply: Bytes,
}

/// Holds while the entity has no row for the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyGuard {
    pub(crate) key: String,
    pub(crate) fingerprint: u64,
    /// How long the reply is kept, in milliseconds.
    pub(crate) keep: u64,
    pub(crate) tag: u32,
    pub(crate) message: Bytes,
    /// A hash of the operation to which the key belongs. From level 3 on, it follows the other fields.
    #[serde(skip)]
    pub(crate) scope: Option<u64>,
}

impl KeyGuard {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let encoded = match self.scope {
            Some(scope) => encode_transient(&(self, scope)),
            None => encode_transient(self),
        };
        // This type has only numbers, texts and bytes.
        encoded.unwrap_or_default()
    }

    pub(crate) fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let (guard, length) = decode_prefix(body)?;
        let scope = match &body[length..] {
            [] => None,
            rest => Some(decode(rest)?),
        };
        Ok(Self { scope, ..guard })
    }

    /// Returns the tag of the message in an encoded guard.
    pub(crate) fn tag_in(guard: &[u8]) -> Option<u32> {
        decode_prefix::<(&str, u64, u64, u32)>(guard).ok().map(|((.., tag), _)| tag)
    }
}

impl Ledger {
    pub(super) fn judge_key(&self, guard: &KeyGuard) -> Result<Verdict, Refusal> {
        Refusal::check_size(Payload::Key, guard.key.len(), KEY_BYTES_MAX)?;
        if u128::from(guard.keep) > KEEP_MAX.as_millis() {
            return Err(Rule::Keep { max_days: KEEP_MAX.as_secs() / 86_400 }.into());
        }
        let Some(row) = self.row(Space::Keys, &guard.key)? else {
            let trigger = Trigger::Key(guard.clone());
            // The operation that closes this guard has the reply, so it is made after the handler.
            return Ok(Verdict::Run(Opening { tag: guard.tag, body: guard.message.clone(), closing: None, trigger }));
        };
        let (first, first_scope) = unpack_with::<StoredReply, u64>(&row.content).map_err(Refusal::other)?;
        // The first request or its repetition may be from before level 3, and then has no scope.
        let has_other_scope = first_scope.zip(guard.scope).is_some_and(|(first, present)| first != present);
        if first.fingerprint != guard.fingerprint || has_other_scope || !self.is_same_message(first.tag, guard.tag) {
            return Err(Refusal::KeyReused);
        }
        let message = self.handlers.with_tag(guard.tag);
        let format = message.map(|message| Format::of(message.reply));
        if format.is_some_and(|it| it.reads(&first.schema) && !it.lacks_variant_in(&first.schema, &first.reply)) {
            Ok(Verdict::Closed(Closed::Reply(first.reply)))
        } else {
            Ok(Verdict::Closed(Closed::UnreadableReply { key: guard.key.clone(), schema: first.schema }))
        }
    }

    /// Returns whether the tag of a key's first request is that of the present message, in any version. A caller may be upgraded or
    /// rolled back before it repeats the request.
    fn is_same_message(&self, first: u32, present: u32) -> bool {
        if first == present {
            return true;
        }
        let Some(present) = self.handlers.with_tag(present) else { return false };
        if let Some(first) = self.handlers.with_tag(first) {
            return first.name == present.name;
        }
        // The handler of the other version is gone, and the row has only its tag.
        let lowest = present.version.saturating_sub(VERSIONS_APART_MAX);
        let highest = present.version.saturating_add(VERSIONS_APART_MAX);
        (lowest..=highest).any(|version| tag_of_version(present.name, version) == first)
    }

    /// Closes the guard of a key with the row that has this reply.
    pub(super) fn seal_key(&mut self, reply: &[u8], now: &dyn Fn() -> SystemTime) -> Result<(), Refusal> {
        let Some(guard) = self.trigger().and_then(Trigger::key) else { return Ok(()) };
        Refusal::check_size(Payload::Reply, reply.len(), KEYED_REPLY_BYTES_MAX)?;
        let schema = self.handlers.schema_of_reply(guard.tag, reply)?.to_owned();
        let reply = Bytes::copy_from_slice(reply);
        let kept = StoredReply { tag: guard.tag, fingerprint: guard.fingerprint, schema, reply };
        // The keys of one second expire together, in one log entry.
        let due = (millis(now()) + guard.keep + 1).next_multiple_of(1_000);
        self.draft().closing =
            Some(Operation::put(Space::Keys, &guard.key, due, pack_with(&kept, guard.scope.as_ref())));
        Ok(())
    }
}

/// Panics unless a record puts the key of its request, and changes no other key.
pub(super) fn check(trigger: Option<&Trigger>, operations: &[Operation]) {
    let rows = operations.iter().filter_map(Operation::row).filter(|(space, ..)| *space == Space::Keys);
    let changed: Vec<_> = rows.map(|(_, name, content)| (&**name, content.is_some())).collect();
    match trigger.and_then(Trigger::key) {
        Some(guard) => assert_eq!(changed, [(guard.key.as_bytes(), true)], "a key stays open"),
        None => assert!(changed.is_empty(), "a request without a key changes one"),
    }
}
