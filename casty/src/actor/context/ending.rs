//! How an actor fails on purpose, and how it learns why it stops.

use std::fmt::Display;
use std::panic::resume_unwind;
use std::sync::Arc;

use super::{Ctx, Home};
use crate::actor::life::cell::AnyCell;
use crate::actor::life::watch::Signal;
use crate::actor::{Actor, Failure, StopReason};

impl<A: Actor> Ctx<A> {
    /// Fails the actor without a panic, for example because its connection has broken.
    ///
    /// The handler continues, and its caller gets the reply. Before the next message, `on_error` decides what happens, as it does after
    /// a panic. If the instance is already stopping, as in `on_stop`, the error is logged, and a shutdown counts it. To fail a start,
    /// return the error from `on_start` instead: after `fail`, the start succeeds first.
    ///
    /// ```
    /// # use casty::prelude::*;
    /// use std::io::Write;
    ///
    /// struct Journal(std::fs::File);
    ///
    /// #[actor]
    /// impl Journal {
    ///     #[message]
    ///     fn append(&mut self, line: String, ctx: &mut Ctx<Self>) {
    ///         if let Err(error) = writeln!(self.0, "{line}") {
    ///             ctx.fail(error);
    ///         }
    ///     }
    /// }
    /// ```
    ///
    /// # Panics
    ///
    /// In an entity, this unwinds like a panic: the handler's changes are discarded, and its caller gets `AskError::Failed`.
    pub fn fail(&mut self, error: impl Display) {
        self.fail_with_text(error.to_string());
    }

    fn fail_with_text(&mut self, text: String) {
        let Home::Local(cell) = &self.home else { resume_unwind(Box::new(text)) };
        let cell = Arc::clone(cell);
        cell.signal(Signal::Failed(Failure::from_text(text), self.extras().instance));
    }

    /// Returns why the instance stops. Returns `None` outside of `on_stop`.
    ///
    /// `on_stop` also runs before a restart. The reason is then [`StopReason::Failed`] for the actor that has failed, and
    /// [`StopReason::Stopped`] for siblings that restart with it. For an entity, it is always `Stopped`.
    pub fn stop_reason(&self) -> Option<&StopReason> {
        self.extras.as_ref()?.stop_reason.as_deref()
    }

    /// Prepares the context for `on_stop`.
    pub(crate) fn set_stop_reason(&mut self, reason: StopReason) {
        self.extras().stop_reason = Some(Box::new(reason));
    }
}
