//! The signals that an actor receives outside its mailbox. They are handled before the queued messages.

use super::{Interest, Terminated};
use crate::actor::Failure;
use crate::actor::life::supervision::Halt;
use crate::actor::waits::waiting::UnlimitedWait;

/// A signal from the framework to an actor.
pub(in crate::actor) enum Signal {
    /// A watched actor has stopped.
    Terminated(Terminated),
    /// A linked actor has stopped.
    LinkEnded(Terminated),
    /// A child or a future of the actor failed, or the actor called `Ctx::fail`. The number is the instance that has to fail.
    Failed(Failure, u64),
    /// The actor restarts together with its siblings.
    Halt(Halt),
    /// The program waits until the actor has started. This signal is handled after `on_start`.
    Started {
        notify: tokio::sync::oneshot::Sender<()>,
        /// Dropped before the actor continues, because its next handler may already send to the actor that has waited.
        _wait: Option<UnlimitedWait>,
    },
    /// A test inspects the actor.
    #[cfg(feature = "testkit")]
    Look(crate::actor::life::inspect::Look),
    /// A test waits until the actor has nothing to do.
    #[cfg(feature = "testkit")]
    WhenIdle(tokio::sync::oneshot::Sender<()>),
}

impl Interest {
    /// Returns the signal that reports the end of an actor to a watcher with this interest.
    pub(in crate::actor) fn signal(self, terminated: Terminated) -> Signal {
        match self {
            Self::Watch => Signal::Terminated(terminated),
            Self::Link => Signal::LinkEnded(terminated),
        }
    }
}
