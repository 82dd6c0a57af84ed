//! The errors of finding an actor or a topic.

use crate::base::label;

/// Why an actor was not found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LookupError {
    /// No running actor has the name.
    #[error(
        "cannot find an actor named `{name}`: none is running in the system `{system}`; spawn it with `.named(\"{name}\")`, and \
         keep a reference to it or add `.keep_running()`",
        system = label(.system), name = label(.name)
    )]
    NotFound {
        /// The name.
        name: String,
        /// The name of the system.
        system: String,
    },
    /// No running actor of the type was spawned with `unique`.
    #[error(
        "cannot find a unique `{actor}`: none is running in the system `{system}`; spawn it with `.unique()`, and keep a \
         reference to it or add `.keep_running()`",
        system = label(.system)
    )]
    NotUnique {
        /// The wire name of the type.
        actor: &'static str,
        /// The name of the system.
        system: String,
    },
    /// The actor with the name has another type.
    #[error(
        "cannot look up the actor `{name}` as a `{expected}`: it is a `{found}`; look it up with that type",
        name = label(.name), found = label(.found)
    )]
    WrongType {
        /// The name.
        name: String,
        /// The requested type.
        expected: &'static str,
        /// The type of the actor.
        found: String,
    },
    /// The name is that of a singleton.
    #[error(
        "cannot look up `{name}`: it is a singleton, and not a named actor; get it with `node.singleton(..)` or `ctx.singleton(..)`",
        name = label(.name)
    )]
    Singleton {
        /// The name.
        name: String,
    },
}

/// Why a topic cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    /// The topic with this name has another message type.
    #[error(
        "cannot use the topic `{name}` for `{expected}`: its messages are `{found}`; choose another name, or use that type",
        name = label(.name), found = label(.found)
    )]
    WrongType {
        /// The name.
        name: String,
        /// The requested message type.
        expected: &'static str,
        /// The message type of the topic.
        found: &'static str,
    },
}
