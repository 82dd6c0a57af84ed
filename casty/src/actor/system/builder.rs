//! The builder of an actor system.

use std::time::Duration;

use super::env::ASK_TIMEOUT;
use super::provided::Provided;
use crate::actor::mailbox::MAILBOX_CAPACITY;
use crate::actor::{ActorSystem, Env, Shutdown};

/// Builds an [`ActorSystem`] with custom settings.
///
/// A node or a client of a cluster creates its system itself. Of these settings, it has only `ask_timeout`.
#[derive(Clone, Debug)]
#[must_use = "call `build` to get the system"]
pub struct SystemBuilder {
    name: String,
    ask_timeout: Duration,
    mailbox_capacity: usize,
    shutdown: Shutdown,
    detect_ask_cycles: bool,
    time_asks: bool,
    first_number: u64,
    provided: Provided,
}

impl SystemBuilder {
    pub(in crate::actor) fn new(name: String) -> Self {
        let (ask_timeout, shutdown) = (ASK_TIMEOUT, Shutdown::new());
        let mailbox_capacity = MAILBOX_CAPACITY;
        Self {
            name,
            ask_timeout,
            mailbox_capacity,
            shutdown,
            detect_ask_cycles: true,
            time_asks: false,
            first_number: 0,
            provided: Provided::default(),
        }
    }

    /// Sets the default timeout of asks. It is 5 seconds if it is not set.
    pub fn ask_timeout(mut self, timeout: Duration) -> Self {
        self.ask_timeout = timeout;
        self
    }

    /// Sets the default capacity of mailboxes, in messages. It is 1024 if it is not set.
    pub fn mailbox_capacity(mut self, messages: usize) -> Self {
        self.mailbox_capacity = messages;
        self
    }

    /// Sets how the system shuts down. By default, each phase has 10 seconds to handle its queued messages.
    pub fn shutdown(mut self, how: Shutdown) -> Self {
        self.shutdown = how;
        self
    }

    /// Sets whether an ask from a handler fails with `AskError::Cycle` if the called actor already waits for the caller, and a
    /// send that would wait for room in its mailbox with `SendError::Cycle`. The default is `true`. With `false`, a cycle of asks
    /// lasts until the first timeout, and a cycle of sends lasts until one of its actors is stopped.
    pub fn detect_ask_cycles(mut self, yes: bool) -> Self {
        self.detect_ask_cycles = yes;
        self
    }

    /// Sets whether the duration of asks is recorded as the metric `casty_ask_seconds`. The default is `false`, because each
    /// ask then reads the clock twice and looks up the metric, even if no recorder is installed.
    pub fn time_asks(mut self, yes: bool) -> Self {
        self.time_asks = yes;
        self
    }

    /// Gives the actors of the system a value, which they get with [`Ctx::provided`](crate::actor::Ctx::provided). There is one value for
    /// each type.
    pub fn provide<T: Send + Sync + 'static>(mut self, value: T) -> Self {
        self.provided.add(value);
        self
    }

    /// Gives the actors of the system all these values.
    #[cfg(feature = "cluster")]
    pub(crate) fn provide_all(mut self, provided: Provided) -> Self {
        self.provided = provided;
        self
    }

    /// Sets the first number for actors, and for everything else that other nodes know by number. It must be higher than all
    /// numbers that an earlier system of the same node used.
    pub(crate) fn first_number(mut self, number: u64) -> Self {
        self.first_number = number;
        self
    }

    /// Creates the system.
    pub fn build(self) -> ActorSystem {
        if cfg!(panic = "abort") {
            tracing::warn!(
                target: "casty::actor::builder",
                "this program is built with `panic = \"abort\"`, so a panic in one handler ends the whole process; \
                 remove that setting from its Cargo profile"
            );
        }

        ActorSystem::with(
            Env::new(self.name.into(), self.ask_timeout, self.time_asks, self.detect_ask_cycles, self.provided),
            self.mailbox_capacity,
            self.shutdown,
            self.first_number,
        )
    }
}
