//! The reasons why a line cannot be read or written.

use super::line::Place;
use crate::base::label;
use crate::codec::EncodeError;
use crate::state::json::{JsonError, without_place};
use crate::state::{NewerEntry, StateError};

/// Why a line of an import is wrong. The sentences are for the operator who has written it.
#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error("it is not UTF-8; save the file as UTF-8")]
    NotUtf8,
    #[error("it is not one JSON object: {} at column {}; write each object on one line, as `jq -c` does", without_place(.0), .0.column())]
    NotOneObject(serde_json::Error),
    #[error("{}", without_place(.0))]
    NoObject(serde_json::Error),
    #[error("{0}")]
    Value(JsonError),
    #[error(transparent)]
    Unstorable(#[from] EncodeError),
    #[error("`{0}` is wrong: {1}")]
    InMember(&'static str, Box<Self>),
    #[error("it lacks `{0}`")]
    Missing(&'static str),
    #[error("it has `{}` twice", label(.0))]
    Twice(String),
    #[error("it has `{}` in `{}` and in `{}`; remove one", label(.0), .1.name(), .2.name())]
    InTwoPlaces(String, Place, Place),
    #[error("{place} has the unknown member `{}`; use {allowed}", label(.name))]
    UnknownMember { place: &'static str, name: String, allowed: &'static str },
    #[error("{0}; do not let a tool convert ids, which pandas does without `dtype=False`")]
    ConvertedId(Box<Self>),
    #[error("the program has no type `{}` that it allows to repair", label(.0))]
    UnknownType(String),
    #[error(
        "it has version {version} of the state, and this program has {own}; import it through a node of its version"
    )]
    UnknownVersion { version: u32, own: u32 },
    #[error(
        "it has version {version} of the state, and this program has {own}; adapt its paths, its values and its `version`"
    )]
    EditOfOtherVersion { version: u32, own: u32 },
    #[error("its version {0} cannot be migrated: {1}")]
    Migration(u32, Box<StateError>),
    #[error("its version {0} cannot be migrated: {why}", why = Self::TakenPlaceholder)]
    MigratedPlaceholder(u32),
    /// Nobody knows which parts an earlier type has hidden, or what a migration computes from them.
    #[error(
        "it has the text \"hidden\", which may end up in a hidden part; write the real value, or use `casty put-back`"
    )]
    TakenPlaceholder,
    #[error("the line lacks its hidden values; use `casty put-back`")]
    HiddenValues,
    #[error(
        "it has hidden parts; use `casty put-back`, or remove the lines of this map and move it from `maps` to `hidden`"
    )]
    HiddenKey,
    #[error("`exact` is wrong: leave it as it was exported")]
    EditedExact,
    #[error("a tool has rounded its large integers, as `exact` shows; use one that keeps all digits, such as jq 1.7")]
    RoundedIntegers,
    #[error("a tool has rounded its floats, as `exact` shows; use one that keeps all digits, such as jq or DuckDB")]
    RoundedFloats,
    #[error("the stored value has no such part; a hidden part and a set are changed only as a whole")]
    NoPart,
    #[error("only a member can be removed; set a list as a whole")]
    RemovalFromList,
}

impl From<JsonError> for LineError {
    fn from(error: JsonError) -> Self {
        Self::Value(error)
    }
}

/// Why this program cannot write a stored entity as JSON. No error has a value of the state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EntityError {
    #[error("its state and its events are too large to send between nodes; export it from a backup")]
    TooLarge,
    #[error("only version {0} of the state can read it; ask a node of that version, or deploy it again")]
    Newer(u32),
    #[error("its lines are incomplete: {0}")]
    NewerEntry(NewerEntry),
    #[error("its stored state is damaged")]
    Damaged,
    #[error("it has no `new(EntityId)`")]
    NoConstructor,
    #[error("this program cannot decode or migrate its state")]
    Undecodable,
    #[error("only `#[persistent]` lists the fields of a state")]
    NoFields,
    #[error("its field `{0}` cannot be serialized")]
    Field(&'static str),
    #[error("an entry of its map `{0}` cannot be decoded")]
    Entry(&'static str),
    #[error("the program has panicked, or its entries cannot be read; see the log")]
    Panicked,
}
