//! The errors of mirrors.

use crate::base::{debug_as_display, label, line};
use crate::entity::table::mirrors::MIRRORS_MAX;

/// Why a mirror cannot start, or cannot do what a caller asks for.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MirrorError {
    /// This is no valid name.
    #[error("cannot start the mirror `{}`: use up to 63 of `a` to `z`, digits and `_` for its name, and begin with a letter, but not with `pg_`", label(.0))]
    InvalidName(String),
    /// This node already runs a mirror with this name.
    #[error("cannot start the mirror `{0}` twice on one node; stop the first one, or use another name")]
    AlreadyStarted(String),
    /// This node already runs the most mirrors.
    #[error("cannot start more than {MIRRORS_MAX} mirrors; add the types to another mirror")]
    TooMany,
    /// No entity type was added.
    #[error("cannot start a mirror without entity types; call `add`, which needs the feature `export`")]
    NoTypes,
    /// An entity type cannot be mirrored.
    #[error("cannot mirror `{}`: {why}", label(.entity_type))]
    #[non_exhaustive]
    Type {
        /// The name of the entity type.
        entity_type: String,
        /// The cause, and the remedy.
        why: &'static str,
    },
    /// The mirror needs an operator, for example after a restore of either side.
    #[error("the mirror `{mirror}` has stopped: {}. {}", line(.cause), line(.remedy))]
    #[non_exhaustive]
    Stopped {
        /// The name of the mirror.
        mirror: String,
        /// Why it has stopped.
        cause: String,
        /// The action that continues it.
        remedy: String,
    },
    /// The sink has all earlier writes, except for the [refused](super::Mirror::refused) rows.
    #[error("the mirror `{mirror}` lacks refused rows: {rows}; list them with `casty mirror refused {mirror}`")]
    #[non_exhaustive]
    Refused {
        /// The name of the mirror.
        mirror: String,
        /// The number of these rows.
        rows: u64,
    },
    /// A group or the sink has not answered. Other groups may have carried the order out, and repeating it does no harm.
    #[error("cannot reach all of the mirror `{mirror}`: {}; try again", line(.cause))]
    #[non_exhaustive]
    Unavailable {
        /// The name of the mirror.
        mirror: String,
        /// The cause.
        cause: String,
    },
}

debug_as_display!(MirrorError);
