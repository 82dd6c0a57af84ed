//! The errors of spawning, finding, asking and sending.

use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use super::refusal::{cause_of_unsupported, path_of_cycle};
use super::{Payload, Refusal, RegistryError};
use crate::base::{BoxError, label, line};

/// Why an ask returned no reply. `E` is the error type of the handler.
///
/// [`Unavailable`](Self::Unavailable), [`Cycle`](Self::Cycle), [`MailboxFull`](Self::MailboxFull),
/// [`StartFailed`](Self::StartFailed), [`TooLarge`](Self::TooLarge), [`TooDeep`](Self::TooDeep) and
/// [`UnsupportedFormat`](Self::UnsupportedFormat) mean that the request was certainly not applied.
/// [`Timeout`](Self::Timeout), [`Unknown`](Self::Unknown) and [`Stopped`](Self::Stopped) mean that it may have been applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AskError<E = Infallible> {
    /// The handler returned this `Err`.
    #[error("the handler returned an error: {0:?}")]
    Handler(E),
    /// The handler panicked, its reply cannot be encoded, or it changed event-sourced state without an event. The state of an
    /// entity is unchanged. Another actor may have applied the request or a part of it.
    #[error("the handler failed before it replied: the log of the actor's node has the cause")]
    Failed,
    /// No reply came in time.
    #[error("no reply within {after:?}: the request may still be applied; allow more time with `.timeout(..)`")]
    Timeout {
        /// The time limit.
        after: Duration,
    },
    /// There was no room for the request, in the mailbox or on the way to it. By default, an ask waits for room until its
    /// deadline. The request was not applied.
    #[error("there was no room for the request, and nothing was applied; slow down, or ask again later")]
    MailboxFull,
    /// The actor has stopped, or stopped before it replied.
    #[error("the actor has stopped, or stopped before it replied: spawn it again, or look it up again")]
    Stopped,
    /// The actor's `on_start` failed, so the request was not applied. Callers on other nodes get [`Stopped`](Self::Stopped).
    #[error("the actor did not start, and nothing was applied: {reason}; correct the cause, and spawn it again", reason = line(.reason))]
    StartFailed {
        /// The error or the panic of `on_start`.
        reason: String,
    },
    /// The called actor already waits for the caller, directly or through other actors, so neither would ever continue.
    #[error(
        "ask refused: it would deadlock ({path}); use `send` or `pipe_to_self` in one of these actors",
        path = line(.path)
    )]
    Cycle {
        /// Which actor waits for which.
        path: String,
    },
    /// The request was not applied.
    #[error("unavailable, and nothing was applied: {reason}; it is safe to ask again", reason = line(.reason))]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// The request may or may not have been applied.
    #[error("the outcome is unknown: {reason}; read the state before you ask again", reason = line(.reason))]
    Unknown {
        /// What happened.
        reason: String,
    },
    /// The request can never succeed, because a part of it is larger than its limit. Nothing was applied.
    #[error("{what} takes {bytes} bytes, and {max} are allowed; nothing was applied; make it smaller")]
    TooLarge {
        /// The part that is too large.
        what: Payload,
        /// Its size, in bytes.
        bytes: u64,
        /// The limit, in bytes.
        max: u64,
    },
    /// The request can never succeed, because a part of it is nested so deeply that handling it would overflow the stack.
    /// Nothing was applied.
    #[error("{what} is nested too deeply; nothing was applied; make it flatter, or send it as text")]
    TooDeep {
        /// The part that is nested too deeply.
        what: Payload,
    },
    /// The request can never succeed, because its message has an attribute of serde that the format between nodes does not support, such
    /// as `tag`. Nothing was applied.
    #[error("cannot send the message, and nothing was applied: {reason}", reason = line(.reason))]
    UnsupportedFormat {
        /// The type of the message, and what to change.
        reason: String,
    },
}

impl<E> AskError<E> {
    /// Returns the error of the handler. If there is none, returns the reason why the handler gave no reply.
    pub fn into_handler_error(self) -> Result<E, AskError> {
        Err(match self {
            Self::Handler(error) => return Ok(error),
            Self::Failed => AskError::Failed,
            Self::Timeout { after } => AskError::Timeout { after },
            Self::MailboxFull => AskError::MailboxFull,
            Self::Stopped => AskError::Stopped,
            Self::StartFailed { reason } => AskError::StartFailed { reason },
            Self::Cycle { path } => AskError::Cycle { path },
            Self::Unavailable { reason } => AskError::Unavailable { reason },
            Self::Unknown { reason } => AskError::Unknown { reason },
            Self::TooLarge { what, bytes, max } => AskError::TooLarge { what, bytes, max },
            Self::TooDeep { what } => AskError::TooDeep { what },
            Self::UnsupportedFormat { reason } => AskError::UnsupportedFormat { reason },
        })
    }

    /// Returns the status of an HTTP response for this error, for example 504 for a timeout. An error of the handler is 422, because the
    /// request was understood and refused.
    ///
    /// With axum, this is one line: `StatusCode::from_u16(error.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)`.
    pub const fn http_status(&self) -> u16 {
        match self {
            Self::Handler(_) => 422,
            Self::Failed | Self::Cycle { .. } | Self::UnsupportedFormat { .. } => 500,
            Self::MailboxFull | Self::Stopped | Self::StartFailed { .. } | Self::Unavailable { .. } => 503,
            Self::Timeout { .. } | Self::Unknown { .. } => 504,
            Self::TooLarge { .. } | Self::TooDeep { .. } => 413,
        }
    }

    /// Converts the error for the caller of your function. An error of the handler keeps its text and its sources, which
    /// `Display` of an `AskError` does not show, because it works for errors of any type.
    ///
    /// ```
    /// # use casty::prelude::*;
    /// # struct Orders;
    /// # #[actor(local)]
    /// # impl Orders {
    /// #     #[message]
    /// #     fn store(&self, order: u32) -> Result<(), std::num::ParseIntError> {
    /// #         "seven".parse::<u32>().map(|_| ())
    /// #     }
    /// # }
    /// async fn order(orders: &ActorRef<Orders>) -> Result<(), BoxError> {
    ///     orders.store(7).await.map_err(AskError::into_boxed)?;
    ///     Ok(())
    /// }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// # let system = ActorSystem::new("shop");
    /// # let orders = system.spawn(Orders).await.unwrap();
    ///
    /// assert_eq!(order(&orders).await.unwrap_err().to_string(), "invalid digit found in string");
    /// # }
    /// ```
    pub fn into_boxed(self) -> BoxError
    where
        E: Into<BoxError>,
    {
        self.into_handler_error().map_or_else(BoxError::from, Into::into)
    }
}

/// [`AskError`] without the handler's own error. It has one variant for each failure that the framework reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AskFailure {
    /// [`AskError::Failed`].
    Failed,
    /// [`AskError::Timeout`].
    Timeout {
        /// The time limit.
        after: Duration,
    },
    /// [`AskError::MailboxFull`].
    MailboxFull,
    /// [`AskError::Stopped`].
    Stopped,
    /// [`AskError::StartFailed`].
    StartFailed {
        /// The error or the panic of `on_start`.
        reason: String,
    },
    /// [`AskError::Cycle`].
    Cycle {
        /// Which actor waits for which.
        path: String,
    },
    /// [`AskError::Unavailable`].
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// [`AskError::Unknown`].
    Unknown {
        /// What happened.
        reason: String,
    },
    /// [`AskError::TooLarge`].
    TooLarge {
        /// The part that is too large.
        what: Payload,
        /// Its size, in bytes.
        bytes: u64,
        /// The limit, in bytes.
        max: u64,
    },
    /// [`AskError::TooDeep`].
    TooDeep {
        /// The part that is nested too deeply.
        what: Payload,
    },
    /// [`AskError::UnsupportedFormat`].
    UnsupportedFormat {
        /// The type of the message, and what to change.
        reason: String,
    },
}

impl AskFailure {
    /// Returns the value of the `outcome` label in metrics.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Timeout { .. } => "timeout",
            Self::MailboxFull => "mailbox_full",
            Self::Stopped => "stopped",
            Self::StartFailed { .. } => "start_failed",
            Self::Cycle { .. } => "cycle",
            Self::Unavailable { .. } => "unavailable",
            Self::TooLarge { .. } => "too_large",
            Self::TooDeep { .. } => "too_deep",
            Self::UnsupportedFormat { .. } => "unsupported_format",
            Self::Unknown { .. } => "unknown",
        }
    }

    /// Creates the failure for a request that was not applied. `reason` may be the text of a [`Refusal`].
    pub(crate) fn unavailable(reason: impl Into<String>) -> Self {
        let reason = reason.into();
        if let Some(path) = path_of_cycle(&reason) {
            return Self::Cycle { path: path.to_owned() };
        }
        if let Some(cause) = cause_of_unsupported(&reason) {
            return Self::UnsupportedFormat { reason: cause.to_owned() };
        }
        match reason.parse() {
            Ok(Refusal::TooLarge { what, bytes, max }) => Self::TooLarge { what, bytes, max },
            Ok(Refusal::TooDeep { what }) => Self::TooDeep { what },
            Err(_) => Self::Unavailable { reason },
        }
    }
}

impl<E> From<AskFailure> for AskError<E> {
    fn from(failure: AskFailure) -> Self {
        match failure {
            AskFailure::Failed => Self::Failed,
            AskFailure::Timeout { after } => Self::Timeout { after },
            AskFailure::MailboxFull => Self::MailboxFull,
            AskFailure::Stopped => Self::Stopped,
            AskFailure::StartFailed { reason } => Self::StartFailed { reason },
            AskFailure::Cycle { path } => Self::Cycle { path },
            AskFailure::Unavailable { reason } => Self::Unavailable { reason },
            AskFailure::TooLarge { what, bytes, max } => Self::TooLarge { what, bytes, max },
            AskFailure::TooDeep { what } => Self::TooDeep { what },
            AskFailure::UnsupportedFormat { reason } => Self::UnsupportedFormat { reason },
            AskFailure::Unknown { reason } => Self::Unknown { reason },
        }
    }
}

impl fmt::Display for AskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        AskError::<Infallible>::from(self.clone()).fmt(f)
    }
}

impl std::error::Error for AskFailure {}

/// Why a message was not sent. The error contains the message, and implements `Error` whether or not `M` is `Debug`.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError<M> {
    /// The mailbox is full, too many messages are in transit, or a handler of an entity has sent too many messages.
    #[error("cannot send a `{}`: there is no room; wait for room with `send`, or send it later", name::<M>())]
    Full(M),
    /// The actor has stopped.
    #[error("cannot send a `{}`: the actor has stopped; spawn it again, or look it up again", name::<M>())]
    Stopped(M),
    /// The actor cannot be reached.
    #[error("cannot send a `{}`: {reason}; it is safe to send it again", name::<M>(), reason = line(.reason))]
    Unavailable {
        /// The message.
        message: M,
        /// The cause.
        reason: String,
    },
    /// The mailbox is full, and its actor already waits for the sender, directly or through other actors. So there would never
    /// be room.
    #[error(
        "cannot send a `{}`: the mailbox is full, and waiting for room would deadlock ({path}); use `try_send`, or send it \
         from another task",
        name::<M>(), path = line(.path)
    )]
    Cycle {
        /// The message.
        message: M,
        /// Which actor waits for which.
        path: String,
    },
    /// The message is larger than its limit, or the id of its receiver is.
    #[error("cannot send a `{}`: {what} takes {bytes} bytes, and {max} are allowed; make it smaller", name::<M>())]
    TooLarge {
        /// The message.
        message: M,
        /// The part that is too large.
        what: Payload,
        /// Its size, in bytes.
        bytes: u64,
        /// The limit, in bytes.
        max: u64,
    },
    /// The message is nested so deeply that handling it would overflow the stack. It is not returned.
    #[error("cannot send a `{}`: it is nested too deeply; make it flatter, or send it as text", name::<M>())]
    TooDeep,
    /// The message has an attribute of serde that the format between nodes does not support, such as `tag`. It is not returned.
    #[error("cannot send the message: {reason}", reason = line(.reason))]
    UnsupportedFormat {
        /// The type of the message, and what to change.
        reason: String,
    },
    /// The message was consumed before the send failed, so it cannot be returned.
    #[error("lost a `{}`: {reason}", name::<M>(), reason = line(.reason))]
    Lost {
        /// What happened.
        reason: String,
    },
}

impl<M> SendError<M> {
    /// Creates the error for a message that was not sent. `reason` may be the text of a [`Refusal`].
    pub(super) fn unavailable(message: Option<M>, reason: String) -> Self {
        if let Some(cause) = cause_of_unsupported(&reason) {
            return Self::UnsupportedFormat { reason: cause.to_owned() };
        }
        match (reason.parse(), message) {
            (Ok(Refusal::TooDeep { .. }), _) => Self::TooDeep,
            (Ok(Refusal::TooLarge { what, bytes, max }), Some(message)) => Self::TooLarge { message, what, bytes, max },
            (_, Some(message)) => match path_of_cycle(&reason) {
                Some(path) => Self::Cycle { message, path: path.to_owned() },
                None => Self::Unavailable { message, reason },
            },
            (_, None) => Self::Lost { reason },
        }
    }

    /// Returns the message, unless it was lost.
    pub fn into_message(self) -> Option<M> {
        match self {
            Self::Full(message)
            | Self::Stopped(message)
            | Self::Unavailable { message, .. }
            | Self::Cycle { message, .. }
            | Self::TooLarge { message, .. } => Some(message),
            Self::TooDeep | Self::UnsupportedFormat { .. } | Self::Lost { .. } => None,
        }
    }
}

impl<M> fmt::Debug for SendError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full(_) => f.write_str("Full(..)"),
            Self::Stopped(_) => f.write_str("Stopped(..)"),
            Self::Unavailable { reason, .. } => f.debug_struct("Unavailable").field("reason", reason).finish(),
            Self::Cycle { path, .. } => f.debug_struct("Cycle").field("path", path).finish(),
            Self::TooLarge { what, bytes, max, .. } => {
                f.debug_struct("TooLarge").field("what", what).field("bytes", bytes).field("max", max).finish()
            }
            Self::TooDeep => f.write_str("TooDeep"),
            Self::UnsupportedFormat { reason } => f.debug_struct("UnsupportedFormat").field("reason", reason).finish(),
            Self::Lost { reason } => f.debug_struct("Lost").field("reason", reason).finish(),
        }
    }
}

/// Why an actor was not spawned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SpawnError {
    /// A running actor has the name. It is not affected.
    #[error(
        "cannot spawn an actor named `{name}`: a running actor has that name; choose another, or get that actor with `lookup`",
        name = label(.name)
    )]
    NameTaken {
        /// The name.
        name: String,
    },
    /// An actor on another node has the name, or an actor that has just stopped on this node. Names are unique in a cluster.
    #[error(
        "cannot spawn an actor named `{name}`: an actor on node {node} has that name; get it with `lookup`",
        name = label(.name), node = label(.node)
    )]
    NameTakenElsewhere {
        /// The name.
        name: String,
        /// The node that the actor runs on.
        node: String,
    },
    /// The actor cannot be made known to other nodes, which a name requires.
    #[error("cannot spawn an actor named `{name}`: {reason}", name = label(.name), reason = line(.reason))]
    NotExported {
        /// The name.
        name: String,
        /// The cause.
        reason: String,
    },
    /// The cluster did not answer the request for the name.
    #[error(
        "cannot spawn an actor named `{name}`: the cluster did not assign the name within {after:?}; check that a majority \
         of its nodes is running",
        name = label(.name)
    )]
    NameUnavailable {
        /// The name.
        name: String,
        /// How long the spawn waited.
        after: Duration,
    },
    /// A running actor of this type was already spawned with `unique`. It is not affected.
    #[error("cannot spawn another unique `{actor}`: one is running or stopping; get it with `system.unique()`")]
    TypeTaken {
        /// The wire name of the type.
        actor: &'static str,
    },
    /// The system is shut down.
    #[error(
        "cannot spawn an actor: the system `{system}` was shut down; create another system",
        system = label(.system)
    )]
    ShutDown {
        /// The name of the system.
        system: String,
    },
    /// There is no tokio runtime to run the actor on.
    #[error(
        "cannot spawn an actor: this thread is not in a tokio runtime; call it from `#[tokio::main]` or `#[tokio::test]`"
    )]
    NoRuntime,
    /// The closure of `spawn_with` panicked.
    #[error("cannot spawn an actor: the closure that creates it panicked: {reason}", reason = line(.reason))]
    Panicked {
        /// The text of the panic.
        reason: String,
    },
    /// The actor was spawned, but has not started. Only [`Spawn::started`](super::Spawn::started) returns this error.
    #[error("the actor did not start: {reason}; correct the cause, and spawn it again", reason = line(.reason))]
    StartFailed {
        /// The error or the panic of `on_start`.
        reason: String,
    },
    /// The parent has stopped or restarted, or is about to.
    #[error("cannot spawn a child: its parent is about to stop or restart; spawn it earlier, or without a parent")]
    ParentEnded,
    /// An entity tried to spawn a child. The entity's handlers may run again on another node, but the child would not.
    #[error("cannot spawn a child of an entity: use `ctx.system().spawn(..)`, or send to another entity")]
    InEntity,
    /// Not returned: actor types of the program that conflict with each other start, and work only on their own node.
    #[error("cannot spawn an actor: the actor types of the program conflict")]
    Registry(#[from] RegistryError),
}

/// Why an actor was not found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LookupError {
    /// No running actor has the name.
    #[error(
        "cannot find an actor named `{name}`: none is running in the system `{system}`; spawn it with `.named(\"{name}\")`",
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
        "cannot find a unique `{actor}`: none is running in the system `{system}`; spawn it with `.unique()`",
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

fn name<M>() -> &'static str {
    std::any::type_name::<M>()
}
