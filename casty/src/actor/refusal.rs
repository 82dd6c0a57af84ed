//! Values that can never be sent or stored, because they are too large, nested too deeply, or not supported by the format.
//!
//! A refusal travels between nodes as the reason of an [`Unavailable`](super::AskFailure::Unavailable), in the form that
//! `Display` writes. The receiving node reads it back.

use std::fmt;
use std::str::FromStr;

use crate::codec::{DecodeError, EncodeError};

/// The part of a request that has a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Payload {
    /// The id of the entity.
    EntityId,
    /// The message.
    Message,
    /// The reply.
    Reply,
    /// The state of the entity, with its id and the reply.
    State,
    /// The message of a reminder or a post.
    StoredMessage,
    /// The name of a reminder.
    ReminderName,
    /// The key of a request.
    Key,
    /// A key in a map.
    MapKey,
    /// A value in a map.
    MapValue,
    /// All maps of the entity together.
    Maps,
    /// The entries that one handler adds to maps, changes or removes. Each counts with 64 bytes more than its key and value.
    MapChanges,
    /// A value in an index.
    IndexedValue,
}

impl Payload {
    const ALL: [Self; 12] = [
        Self::EntityId,
        Self::Message,
        Self::Reply,
        Self::State,
        Self::StoredMessage,
        Self::ReminderName,
        Self::Key,
        Self::MapKey,
        Self::MapValue,
        Self::Maps,
        Self::MapChanges,
        Self::IndexedValue,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::EntityId => "the entity id",
            Self::Message => "the message",
            Self::Reply => "the reply",
            Self::State => "the state of the entity",
            Self::StoredMessage => "the stored message",
            Self::ReminderName => "the name of the reminder",
            Self::Key => "the key",
            Self::MapKey => "a key in a map",
            Self::MapValue => "a value in a map",
            Self::Maps => "the content of the entity's maps",
            Self::MapChanges => "the change of the entity's maps",
            Self::IndexedValue => "an indexed value",
        }
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Why a request can never succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    TooLarge { what: Payload, bytes: u64, max: u64 },
    TooDeep { what: Payload },
}

/// The start of the reason for a request that would make entities wait for each other. The rest says which.
const CYCLE: &str = "it would deadlock: ";

/// The start of the reason for a value that would not read back. The rest says why.
const UNSUPPORTED: &str = "the format does not support it: ";

/// The reason for a request whose key belongs to another one.
pub(crate) const KEY_REUSED: &str = "the key belongs to another request";

/// The reason for the firing of a reminder that its entity finds too early.
pub(crate) const NOT_DUE: &str = "it is not due, because the time of the cluster has gone back";

const TOO_DEEP: &str = " is nested too deeply";

impl Refusal {
    pub(crate) fn too_large(what: Payload, bytes: usize, max: usize) -> Self {
        Self::TooLarge { what, bytes: bytes as u64, max: max as u64 }
    }

    /// Fails with the reason to report if a part is larger than its limit.
    pub(crate) fn check_size(what: Payload, bytes: usize, max: usize) -> Result<(), String> {
        if bytes > max { Err(Self::too_large(what, bytes, max).to_string()) } else { Ok(()) }
    }

    /// Returns the reason to report for a value that cannot be encoded.
    pub(crate) fn reason_to_encode(what: Payload, error: &EncodeError) -> String {
        match error {
            error if error.is_too_deep() => Self::TooDeep { what }.to_string(),
            error if error.is_unsupported => format!("{UNSUPPORTED}{error}"),
            error => error.to_string(),
        }
    }

    /// Returns the reason to report for a value that cannot be decoded.
    pub(crate) fn reason_to_decode(what: Payload, error: &DecodeError) -> String {
        match error {
            DecodeError::TooDeep { .. } => Self::TooDeep { what }.to_string(),
            error => error.to_string(),
        }
    }
}

/// Returns the reason to report for a request to an entity that waits for the answer. `path` says which entity waits for which.
pub(crate) fn reason_of_cycle(path: &str) -> String {
    format!("{CYCLE}{path}")
}

/// Returns the path from a reason of [`reason_of_cycle`].
pub(super) fn path_of_cycle(reason: &str) -> Option<&str> {
    reason.strip_prefix(CYCLE)
}

/// Returns the cause from a reason of [`Refusal::reason_to_encode`], if the format does not support the value.
pub(super) fn cause_of_unsupported(reason: &str) -> Option<&str> {
    reason.strip_prefix(UNSUPPORTED)
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { what, bytes, max } => write!(f, "{what} takes {bytes} bytes, and {max} are allowed"),
            Self::TooDeep { what } => write!(f, "{what}{TOO_DEEP}"),
        }
    }
}

/// The text is not a refusal.
#[derive(Debug)]
pub(crate) struct NotARefusal;

impl FromStr for Refusal {
    type Err = NotARefusal;

    fn from_str(reason: &str) -> Result<Self, NotARefusal> {
        let known = |what: &Payload| Some((*what, reason.strip_prefix(what.name())?));
        let (what, rest) = Payload::ALL.iter().find_map(known).ok_or(NotARefusal)?;
        if rest == TOO_DEEP {
            return Ok(Self::TooDeep { what });
        }
        let sizes = rest.strip_prefix(" takes ").and_then(|rest| rest.strip_suffix(" are allowed"));
        let (bytes, max) = sizes.and_then(|sizes| sizes.split_once(" bytes, and ")).ok_or(NotARefusal)?;
        let number = |digits: &str| digits.parse().map_err(|_| NotARefusal);
        Ok(Self::TooLarge { what, bytes: number(bytes)?, max: number(max)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_read_back_from_its_text() {
        for what in Payload::ALL {
            for refusal in [Refusal::TooDeep { what }, Refusal::TooLarge { what, bytes: u64::MAX, max: 0 }] {
                assert_eq!(refusal.to_string().parse::<Refusal>().ok(), Some(refusal));
            }
        }
    }

    #[test]
    fn other_reasons_are_not_refusals() {
        for reason in ["", "no leader", "the message", "the message takes 1 bytes, and x are allowed"] {
            assert!(reason.parse::<Refusal>().is_err(), "{reason}");
        }
    }
}
