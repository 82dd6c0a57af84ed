//! Why a request was not applied. Only this folder writes the sentence of a refusal, and only [`wire`] and
//! [`limits`] read one.
//!
//! Texts in the fields are [escaped](crate::base::label) when the refusal is made, so a sentence reads back as the same value.

mod flows;
mod limits;
mod payload;
mod wire;

pub(super) use self::flows::{FlowFault, StepFault};
pub use self::payload::Payload;
use crate::base::{label, line};
use crate::codec::{DecodeError, EncodeError};
use crate::state::NewerEntry;

/// Why a request was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{what} takes {bytes} bytes, and {max} are allowed")]
    TooLarge { what: Payload, bytes: u64, max: u64 },
    #[error("{what} is nested too deeply")]
    TooDeep { what: Payload },
    /// A value would not read back.
    #[error("the format does not support it: {0}")]
    Unsupported(String),
    #[error("the key belongs to another request")]
    KeyReused,
    /// The text says which entity waits for which.
    #[error("it would deadlock: {0}")]
    Cycle(String),
    #[error(transparent)]
    Invalid(#[from] Rule),

    // The other refusals depend on the state of the entity or of the cluster, so a repetition may succeed.
    /// The caller has given up before the handler of an idle entity got a thread. Routers then send less.
    #[error("the node has too much work")]
    TooMuchWork,
    /// The caller has given up behind other requests to the same entity.
    #[error("the caller no longer waits")]
    GivenUp,
    #[error("it is not due, because the time of the cluster has gone back")]
    NotDue,
    #[error("an earlier leader has fired it")]
    FiredByEarlierLeader,
    #[error("an earlier post is not handled")]
    PostOutOfOrder,
    #[error("the entity type `{entity_type}` now has {shards} shards; look it up again")]
    Resharded { entity_type: Box<str>, shards: u32 },
    #[error("cannot use a key: the leader runs casty 0.1.0; upgrade all nodes")]
    LeaderWithoutKeys,
    #[error("{0}; deploy a program with it, and keep it until no stored message needs it")]
    NoHandler(Box<MissingHandler>),
    #[error(transparent)]
    MessageChanged(Box<ChangedMessage>),
    /// A stored message, or a value of a run.
    #[error("a stored value has a variant that this program lacks; deploy the program with that variant again")]
    NewVariant,
    /// The same values.
    #[error("a stored value has an added field that this program lacks; deploy the program with that field again")]
    AddedField,
    #[error(
        "cannot run `{entity}`: it uses a variant that version {version} has added, and its node has an older one; deploy version {version}"
    )]
    EntityWithNewVariant { entity: Box<str>, version: u32 },
    #[error(transparent)]
    NewerEntry(NewerEntry),
    #[error("cannot decode the message: its `Deserialize` panicked: {0}")]
    DecoderPanicked(String),
    /// The handler of a reminder or a post has panicked.
    #[error("the handler has failed: {0}")]
    HandlerFailed(String),
    /// The cell has ended with an error. The text has the id of the entity, and that error.
    #[error("cannot run the entity {0}")]
    EntityFailed(String),
    /// The handler of a reminder or a post has `retry_on_err`.
    #[error("the handler has returned an error: {0}")]
    HandlerErred(String),
    #[error("cannot set a reminder: the entity has {max}; spread them over more entities")]
    TooManyReminders { max: usize },
    #[error("cannot begin a run: {waiting} runs of its flow wait in the entity; spread them over more entities")]
    QueueFull { waiting: u32 },
    #[cfg(not(feature = "cron"))]
    #[error("the program lacks the feature `cron` of casty")]
    NoCron,
    #[error("cannot post to `{0}`: this node does not know the entity type")]
    UnknownTarget(String),
    #[error("cannot store reminders, keys or posts: {0}")]
    NoRows(NoTable),
    #[error(
        "cannot store reminders, keys or posts: the cluster has not risen to the level of casty 0.1.1; upgrade all nodes, and see \
         `NodeConfig::level_after` and `level_max`"
    )]
    RowsBelowLevel,
    #[error("cannot store maps or indexes: {0}")]
    NoData(NoTable),
    #[error("cannot store maps or indexes: this node does not know yet that its cluster has the level for them")]
    DataBelowLevel,
    #[error("cannot store more than {max} indexed values of one entity; let the functions of its indexes return fewer")]
    TooManyIndexedValues { max: usize },
    #[error(
        "cannot move the map `{0}` to another field: it may have values that only its own field converts; move its entries"
    )]
    MapMoved(&'static str),
    #[error("its state is too large for this version, or would not read back")]
    NotRewritten,
    #[error(transparent)]
    Flow(Box<FlowFault>),
    /// A cause on which no code acts, such as a failure of a store, or any other sentence of a peer.
    #[error("{0}")]
    Other(String),
}

/// A rule that a request or its handler breaks in any state. So no repetition can succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rule {
    #[error("cannot post: the handler has made {max} posts; post the rest from a reminder")]
    Posts { max: u64 },
    #[error(
        "cannot set a reminder: its period is {millis} ms, and the shortest is {min_seconds}s; use `ctx.every` for short periods"
    )]
    Period { millis: u64, min_seconds: u64 },
    #[error("cannot set a reminder: its cron pattern never matches again")]
    CronHasEnded,
    #[error("cannot keep a key for more than {max_days} days; choose a shorter time")]
    Keep { max_days: u64 },
    #[error("cannot call `complete_later` here; call it in the handler of a reminder, and set that with `When::now()`")]
    CompleteLaterWithoutFiring,
    #[error("cannot call `complete_later` twice in one handler; set one reminder for each call")]
    CompleteLaterTwice,
    #[error("cannot change a reminder that `complete_later` leaves open; change it in the handler of the result")]
    OpenFiringChanged,
    #[error("{}", Refusal::NoRows(NoTable::InDatabase))]
    OwnerInDatabase,
    #[error("cannot post to `{entity_type}`: a database keeps its entities; use `send`, or ask from a reminder")]
    TargetInDatabase { entity_type: Box<str> },
    #[error("a client may not make this request; make it on a node")]
    OnlyForNodes,
    #[error(
        "cannot discard it: it belongs to the run of a `#[flow]`, whose undos would be lost; use `casty runs cancel`, or `casty runs skip` \
         for an undo"
    )]
    DiscardOfRun,
    #[error(
        "a transient handler cannot change or delete stored state; remove `transient`, or change only fields that are not persistent"
    )]
    TransientChange,
    #[error("a transient handler cannot send, post, or change reminders or flows; remove `transient`")]
    TransientEffect,
}

/// A stored message that the program cannot handle.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{actor}` has no handler for `{message}` of version {version}")]
pub(crate) struct MissingHandler {
    actor: String,
    message: String,
    version: u32,
}

/// A stored message whose type the program has changed without a new version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{message}` of version {version} has changed; restore it, and give the new type another version; it was stored as `{stored}`, and is \
     `{present}`"
)]
pub(crate) struct ChangedMessage {
    pub(super) message: String,
    pub(super) version: u32,
    pub(super) stored: String,
    pub(super) present: &'static str,
}

/// Why an entity cannot have rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoTable {
    #[error("the entity does not run on a node")]
    NoNode,
    #[error("a database keeps the entity, and only its group can store them with its state")]
    InDatabase,
    #[error("this node no longer leads the entity's group")]
    NotLeading,
    #[error("the store of this node cannot list its rows")]
    Unlisted,
}

impl Refusal {
    /// Returns the refusal of a reminder, a key or a post in an entity without a table.
    pub(super) fn of_rows(why: NoTable) -> Self {
        match why {
            NoTable::InDatabase => Rule::OwnerInDatabase.into(),
            NoTable::NoNode | NoTable::NotLeading | NoTable::Unlisted => Self::NoRows(why),
        }
    }

    pub(crate) fn too_large(what: Payload, bytes: usize, max: usize) -> Self {
        Self::TooLarge { what, bytes: bytes as u64, max: max as u64 }
    }

    /// Fails if a part is larger than its limit.
    #[inline]
    pub(crate) fn check_size(what: Payload, bytes: usize, max: usize) -> Result<(), Self> {
        if bytes > max { Err(Self::too_large(what, bytes, max)) } else { Ok(()) }
    }

    /// Returns the refusal of a value that cannot be encoded.
    pub(crate) fn to_encode(what: Payload, error: &EncodeError) -> Self {
        if error.is_too_deep() {
            Self::TooDeep { what }
        } else if error.is_unsupported {
            Self::Unsupported(error.to_string())
        } else {
            // This is not final: a node refuses to encode a reference while it has exported too many actors.
            Self::other(error)
        }
    }

    /// Returns the refusal of a value that cannot be decoded.
    pub(crate) fn to_decode(what: Payload, error: &DecodeError) -> Self {
        match error {
            DecodeError::TooDeep { .. } => Self::TooDeep { what },
            // This is not final: the node may run another version of the program soon.
            error => Self::other(error),
        }
    }

    pub(crate) fn resharded(entity_type: &str, shards: u32) -> Self {
        Self::Resharded { entity_type: label(&entity_type).to_string().into(), shards }
    }

    pub(crate) fn no_handler(actor: &str, message: &str, version: u32) -> Self {
        let missing = MissingHandler { actor: line(&actor).to_string(), message: label(&message).to_string(), version };
        Self::NoHandler(Box::new(missing))
    }

    pub(crate) fn other(cause: impl ToString) -> Self {
        Self::Other(cause.to_string())
    }
}

impl Rule {
    pub(crate) fn target_in_database(entity_type: &str) -> Self {
        Self::TargetInDatabase { entity_type: label(&entity_type).to_string().into() }
    }
}
