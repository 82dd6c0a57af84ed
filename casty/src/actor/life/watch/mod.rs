//! Watching and linking: who is notified when an actor stops. Also the signals that an actor receives outside its mailbox.

mod id;
mod sideband;
mod signal;

use std::fmt;

pub use self::id::ActorId;
use self::id::RemoteKey;
pub(in crate::actor) use self::sideband::{Interest, Sideband, Watcher};
pub(in crate::actor) use self::signal::Signal;
use crate::actor::Failure;

/// Reports that a watched actor has stopped. `on_terminated` receives it once for every watched actor.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Terminated {
    /// The actor that stopped. Compare it with [`ActorRef::id`](crate::actor::ActorRef::id).
    pub who: ActorId,
    /// Why the actor stopped.
    pub reason: StopReason,
}

/// Why an actor stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// The actor was stopped or drained, or its last reference was dropped.
    Stopped,
    /// The actor failed, and did not continue or restart.
    Failed(Failure),
    /// `on_start` failed. The actor has handled no messages.
    StartFailed(Failure),
    /// An actor that this one was linked with stopped abnormally.
    Linked {
        /// The linked actor.
        with: ActorId,
    },
    /// The actor's task was dropped at an `.await`, without `on_stop`: the runtime shut down, or the time limit of a
    /// shutdown or of `stop_within` was over. Also the reason for an actor that never started, because the cluster refused its name.
    Aborted,
    /// The actor's node left the cluster, was declared down, or was replaced by a newer incarnation.
    NodeLost,
    /// The actor had stopped earlier, and its node no longer knows why.
    Forgotten,
    /// The actor has not stopped, because it waits for the handler that waits for its end. Only
    /// [`ActorRef::end`](crate::actor::ActorRef::end) returns this.
    StillRunning,
}

impl StopReason {
    /// Returns whether the actor stopped normally, as with [`Stopped`](Self::Stopped). If not, the actors that are linked
    /// with it stop too.
    pub fn is_normal(&self) -> bool {
        matches!(self, Self::Stopped)
    }
}

/// A compact [`StopReason`]: the most common reasons need no box.
#[derive(Clone, Default)]
pub(in crate::actor) enum Ending {
    #[default]
    Aborted,
    Stopped,
    Other(Box<StopReason>),
}

impl From<Ending> for StopReason {
    fn from(ending: Ending) -> Self {
        match ending {
            Ending::Aborted => Self::Aborted,
            Ending::Stopped => Self::Stopped,
            Ending::Other(reason) => *reason,
        }
    }
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("it stopped normally"),
            Self::Failed(failure) => write!(f, "it failed: {failure}"),
            Self::StartFailed(failure) => write!(f, "it could not start: {failure}"),
            Self::Linked { with } => write!(f, "{with}, with which it was linked, stopped"),
            Self::Aborted => f.write_str("its task was dropped before it could stop"),
            Self::NodeLost => f.write_str("its node was lost"),
            Self::Forgotten => f.write_str("it had stopped before, and its node has forgotten why"),
            Self::StillRunning => {
                f.write_str("it has not stopped, because it waits for the handler that waits for its end")
            }
        }
    }
}
