//! The parts of a request that have a limit of size or depth.

use std::fmt;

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
    pub(super) const ALL: [Self; 12] = [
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
