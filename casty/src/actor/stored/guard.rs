//! The conditions of requests that must change their entity once. Such a request has a reserved tag, and its guard as the body.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Chain, Number, PostRange, StoredMessage};
use crate::codec::{DecodeError, decode, decode_prefix, encode, tag};

pub(crate) const KEYED: u32 = tag("casty.keyed");
pub(crate) const REMINDER: u32 = tag("casty.reminder");
pub(crate) const POST: u32 = tag("casty.post");
/// A post whose guard is followed by a [`FollowUp`].
pub(crate) const FOLLOW_UP: u32 = tag("casty.follow-up");
/// Level 2.
pub(crate) const REWRITE: u32 = tag("casty.rewrite");
/// Level 2.
pub(crate) const PUT: u32 = tag("casty.put");

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    Key(KeyGuard),
    Reminder(ReminderGuard),
    Post(PostGuard, Option<FollowUp>),
    /// Always holds, and has no handler. The cell stores the state and its indexed values as its program has them.
    Rewrite,
    /// An operator's change of the state. It has no handler, and needs no condition, because a repetition changes nothing more.
    Put(Put),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Put {
    Delete,
    Change(Replacement),
}

/// New values of an entity's fields and entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replacement {
    /// The version of the state in which they are encoded.
    pub(crate) version: u32,
    /// The fields by their stored names. All others keep their values. A map among them loses its entries.
    pub(crate) fields: Vec<(String, Bytes)>,
    /// The entries that are set afterwards, each with the position of its map and its key.
    pub(crate) entries: Vec<(usize, Vec<u8>, Bytes)>,
}

/// The reply to a [`Replacement`]: the stored names of the fields that have changed, or why the entity does not take it.
pub(crate) type Replaced = Result<Vec<String>, String>;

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
            Some(scope) => encode(&(self, scope)),
            None => encode(self),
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

/// Holds while the row of the reminder has this number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReminderGuard {
    /// The term and the epoch of the region that fires. Routers repeat requests, and no other region may take this one.
    pub(crate) opening: (u64, u64),
    pub(crate) name: String,
    pub(crate) number: Number,
    /// The message that completes a firing which its handler has left open.
    pub(crate) result: Option<StoredMessage>,
}

/// Holds while the group has not handled the post.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PostGuard {
    pub(crate) range: PostRange,
    /// The post of the same source that has to be handled first.
    pub(crate) behind: Option<Number>,
    pub(crate) message: StoredMessage,
}

/// The terms on which the handler of a post gets room for its own posts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FollowUp {
    pub(crate) chain: Chain,
    /// Whether an operator lets the handler exceed the limit on fan-outs.
    pub(crate) is_forced: bool,
}

impl Guard {
    /// Returns whether requests with this tag have a guard.
    #[inline]
    pub(crate) fn has_tag(tag: u32) -> bool {
        tag == KEYED || Self::is_of_runner(tag)
    }

    /// Returns whether requests with this tag fire a reminder, deliver a post, build an index or repair a state. Only nodes may send them.
    #[inline]
    pub(crate) fn is_of_runner(tag: u32) -> bool {
        matches!(tag, REMINDER | POST | FOLLOW_UP | REWRITE | PUT)
    }

    /// Decodes the body of a request that [has a guard](Self::has_tag).
    pub(crate) fn decode(tag: u32, body: &[u8]) -> Result<Self, DecodeError> {
        match tag {
            KEYED => KeyGuard::decode(body).map(Self::Key),
            REMINDER => decode(body).map(Self::Reminder),
            POST => decode(body).map(|guard| Self::Post(guard, None)),
            REWRITE => Ok(Self::Rewrite),
            PUT => decode(body).map(Self::Put),
            _ => decode(body).map(|(guard, follow_up)| Self::Post(guard, Some(follow_up))),
        }
    }
}
