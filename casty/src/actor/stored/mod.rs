//! Reminders, keys, posts, flows, the entries of maps and indexed values, which an entity stores beside its state.
//!
//! Each of them is a row of the entity. [Operations](Operation) change these rows, and are committed with the record of their handler.
//! A request with a [guard](Guard) runs only while the guard holds, and its record closes the guard. So it changes its entity once.
//!
//! Logs and tables have the encoding of these types. Variants and fields must keep their order.

mod call;
#[cfg(feature = "cron")]
mod cron;
mod guard;
mod invocation;
mod message;
mod run;
mod when;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::call::{Answer, Caller, StepAddress};
#[cfg(feature = "cron")]
pub use self::cron::CronError;
pub(crate) use self::guard::{
    FOLLOW_UP, FollowUp, Guard, KEYED, KeyGuard, POST, PUT, PostGuard, Put, REMINDER, REWRITE, ReminderGuard, Replaced,
    Replacement,
};
pub use self::invocation::InvocationId;
pub(crate) use self::message::StoredMessage;
pub(crate) use self::run::{Entry, Kind, OpenStep, RunRow, StepName, Stop, page_name};
pub use self::when::When;
pub(crate) use self::when::{millis, time_of};
use crate::base::{EntityId, stable_hash_parts};
use crate::codec::plain::Cursor;
use crate::codec::{DecodeError, decode, decode_prefix, encode_into, tag};
use crate::state::bytes_of;

/// The kind of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Space {
    Reminders,
    Keys,
    Posts,
    /// The entries of maps. Each name is an [`entry_name`]. This and the next spaces belong to level 2.
    Entries,
    /// The maps that are gone, and whose entries are not all removed yet. Each name is a [`map_name`].
    Dropped,
    /// The [`Indexed`] values of an entity, in one row with an empty name.
    Indexed,
    /// The pages of the journals of flows. Each name is a [`page_name`]. They are removed together with their run.
    Steps,
}

/// Tells a row from all earlier ones of its name. The numbers of a group only grow, in the order of its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Number {
    /// The term of the leader that has written the row.
    pub(crate) term: u64,
    pub(crate) count: u64,
}

/// The entities whose posts are numbered together. They stay in one group, also if groups split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Source {
    /// The group that the entities have in a cluster without splits.
    pub(crate) family: u16,
    pub(crate) bucket: u8,
}

/// The post with this `number`, and the numbers above `after` that precede it. These are handled, unused, or meant for another family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PostRange {
    pub(crate) source: Source,
    pub(crate) after: Number,
    pub(crate) number: Number,
}

/// A change beside that of the state, in the record of an entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Operation {
    /// Adds or replaces a row. The region sets its `number`, which also becomes the name of a post. `due` is in [`millis`].
    Put {
        space: Space,
        name: Bytes,
        number: Number,
        due: u64,
        content: Bytes,
    },
    Remove {
        space: Space,
        name: Bytes,
    },
    /// Records in the group that the entity has handled a post.
    Handled(PostRange),
    /// Replaces only the content of a reminder. Its firing keeps its number, its delay and its counts of attempts. Level 2.
    Amend {
        name: Bytes,
        content: Bytes,
    },
}

impl Operation {
    /// The most bytes that an operation takes in a log entry, besides its name and its content.
    pub(crate) const HEADER_BYTES: usize = 64;

    pub(crate) fn put(space: Space, name: &str, due: u64, content: Bytes) -> Self {
        Self::Put { space, name: name.to_owned().into(), number: Number::default(), due, content }
    }

    /// Returns the operation that puts a row without a time, or removes it if there is no content.
    pub(crate) fn set(space: Space, name: Vec<u8>, content: Option<Bytes>) -> Self {
        match content {
            Some(content) => Self::Put { space, name: name.into(), number: Number::default(), due: 0, content },
            None => Self::Remove { space, name: name.into() },
        }
    }

    pub(crate) fn amend(name: &str, content: Bytes) -> Self {
        Self::Amend { name: name.to_owned().into(), content }
    }

    /// Returns the operation that gives a reminder its next setting, or removes it.
    pub(crate) fn replace(name: &str, next: Option<&StoredReminder>) -> Self {
        next.map_or_else(|| Self::forget(name), |next| Self::put(Space::Reminders, name, next.planned, pack(next)))
    }

    pub(crate) fn forget(name: impl AsRef<[u8]>) -> Self {
        Self::Remove { space: Space::Reminders, name: Bytes::copy_from_slice(name.as_ref()) }
    }

    /// Returns the row that this changes, with its new content.
    pub(crate) fn row(&self) -> Option<(Space, &Bytes, Option<&Bytes>)> {
        match self {
            Self::Put { space, name, content, .. } => Some((*space, name, Some(content))),
            Self::Remove { space, name } => Some((*space, name, None)),
            Self::Amend { name, content } => Some((Space::Reminders, name, Some(content))),
            Self::Handled(_) => None,
        }
    }

    /// Returns the most bytes that this takes in a log entry.
    pub(crate) fn bytes(&self) -> usize {
        Self::HEADER_BYTES + self.row().map_or(0, |(_, name, content)| name.len() + content.map_or(0, Bytes::len))
    }
}

/// The content of a reminder's row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredReminder {
    /// The time of the next firing, in [`millis`]. The row is due later if attempts have failed.
    pub(crate) planned: u64,
    pub(crate) when: When,
    pub(crate) action: Action,
}

impl StoredReminder {
    /// Reads only the planned time of a content.
    pub(crate) fn planned_in(content: &[u8]) -> Option<u64> {
        Cursor(content.get(1..)?).number()
    }
}

/// Follows a reminder whose firing has begun, and must end before a new setting applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenFiring {
    /// The setting that replaces the reminder when the firing ends.
    pub(crate) next: Option<StoredReminder>,
}

/// The effect of a reminder when it fires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    Handle(StoredMessage),
    Delete,
    Post(StoredPost),
}

/// The content of a post's row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredPost {
    /// The name of the target's entity type.
    pub(crate) entity_type: String,
    /// With the shard, a node finds the target's group even before it knows the type.
    pub(crate) shard: u32,
    pub(crate) entity: EntityId,
    /// When the post was made, in [`millis`].
    pub(crate) since: u64,
    pub(crate) message: StoredMessage,
}

impl StoredPost {
    /// Returns the hash of the target.
    pub(crate) fn target(&self) -> u64 {
        stable_hash_parts(&[self.entity_type.as_bytes(), self.entity.as_str().as_bytes()])
    }
}

/// Follows a post that the handler of another post has made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chain {
    /// The kind of the first post, with which the work has entered: the hash of its target's type and its message.
    pub(crate) origin: u64,
    /// How many handlers since then have posted more than they consumed.
    pub(crate) fan_outs: u8,
}

impl Chain {
    /// Returns the chain that a post of this message to an entity of this type begins.
    pub(crate) fn begun_by(entity_type: u32, message: &StoredMessage) -> Self {
        Self { origin: stable_hash_parts(&[&entity_type.to_le_bytes(), message.name.as_bytes()]), fan_outs: 0 }
    }

    pub(crate) fn grown(self) -> Self {
        Self { fan_outs: self.fan_outs.saturating_add(1), ..self }
    }
}

/// The room that a post takes in the outbox.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    /// The [hash](StoredPost::target) of its target.
    pub(crate) target: u64,
    pub(crate) bytes: usize,
    pub(crate) chain: Chain,
    /// Whether the handler of a post has made it. Otherwise it begins its chain.
    pub(crate) is_follow_up: bool,
}

impl Claim {
    /// Returns the claim of a post whose row has this chain and this size.
    pub(crate) fn of(post: &StoredPost, chain: Option<Chain>, bytes: usize) -> Self {
        let is_follow_up = chain.is_some();
        let chain = chain.unwrap_or_else(|| Chain::begun_by(tag(&post.entity_type), &post.message));
        Self { target: post.target(), bytes, chain, is_follow_up }
    }
}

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

/// The content of an entity's row in [`Space::Indexed`]: the id of each index that its program has, with the sorted values.
pub(crate) type Indexed = Vec<(u64, Vec<Vec<u8>>)>;

/// Returns the beginning of the names of a map's entries.
pub(crate) fn map_name(map: u64) -> Vec<u8> {
    bytes_of::<u64>(&map)
}

/// Returns the name of the row that has an entry of a map.
pub(crate) fn entry_name(map: u64, key: &[u8]) -> Vec<u8> {
    let mut name = map_name(map);
    name.extend_from_slice(key);
    name
}

/// The first byte of a content that has one value.
const PLAIN: u8 = 0;

/// The first byte of a content whose value is followed by an [`OpenFiring`] or a [`Chain`].
const EXTENDED: u8 = 1;

/// The first byte of a [`RunRow`].
const RUNNING: u8 = 2;

/// Encodes the content of a row.
pub(crate) fn pack(content: &impl Serialize) -> Bytes {
    pack_with(content, None::<&()>)
}

/// Encodes the content of a row with what follows it.
pub(crate) fn pack_with(content: &impl Serialize, extension: Option<&impl Serialize>) -> Bytes {
    let mut out = vec![if extension.is_some() { EXTENDED } else { PLAIN }];
    // These types have only numbers, texts and bytes.
    let _ = encode_into(content, &mut out);
    if let Some(extension) = extension {
        let _ = encode_into(extension, &mut out);
    }
    out.into()
}

/// Decodes the content of a row, without what follows it.
pub(crate) fn unpack<T: DeserializeOwned>(content: &[u8]) -> Result<T, DecodeError> {
    unpack_first(content).map(|(value, _)| value)
}

/// Decodes the content of a row, and what follows it.
pub(crate) fn unpack_with<T: DeserializeOwned, E: DeserializeOwned>(
    content: &[u8],
) -> Result<(T, Option<E>), DecodeError> {
    let (value, rest) = unpack_first(content)?;
    // A run continues after the part that it shares with an open firing.
    let is_run = RunRow::is_in(content);
    let extension = rest.map(|rest| if is_run { decode_prefix(rest).map(|(it, _)| it) } else { decode(rest) });
    Ok((value, extension.transpose()?))
}

fn unpack_first<T: DeserializeOwned>(content: &[u8]) -> Result<(T, Option<&[u8]>), DecodeError> {
    match content.split_first() {
        Some((&PLAIN, rest)) => Ok((decode(rest)?, None)),
        Some((&(EXTENDED | RUNNING), rest)) => decode_prefix(rest).map(|(value, length)| (value, rest.get(length..))),
        _ => Err(DecodeError::Malformed { of: "a row", bytes: content.len(), why: "its format is unknown".to_owned() }),
    }
}
