//! Why a request was not applied. Only this folder writes the sentence of a refusal, and only [`wire`] reads one.
//!
//! Texts in the fields are [escaped](crate::base::label) when the refusal is made, so a sentence reads back as the same value.

mod payload;
mod wire;

pub use self::payload::Payload;
use crate::base::{label, line};
use crate::codec::{DecodeError, EncodeError};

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
    #[error(
        "cannot store reminders, keys or posts: a database keeps the entity, and only its group can store them with its state"
    )]
    OwnerInDatabase,
    #[error("cannot post to `{entity_type}`: a database keeps its entities; use `send`, or ask from a reminder")]
    TargetInDatabase { entity_type: Box<str> },
    #[error("a client may not make this request; make it on a node")]
    OnlyForNodes,
}

/// A stored message that the program cannot handle.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{actor}` has no handler for `{message}` of version {version}")]
pub(crate) struct MissingHandler {
    actor: String,
    message: String,
    version: u32,
}

impl Refusal {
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

impl From<Refusal> for String {
    fn from(refusal: Refusal) -> Self {
        refusal.to_string()
    }
}
