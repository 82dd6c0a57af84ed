//! Events that a handler emits.

use serde::Serialize;

use super::{Ctx, Home};
use crate::actor::Actor;
use crate::state::Persistent;
use crate::state::{Emitted, EventSourced};

impl<A: Actor> Ctx<A> {
    /// Emits an event: applies `event` to `actor` at once. `actor` is the `self` of the handler.
    ///
    /// In an entity, the events of a message are recorded together with its reply, in one write, before the reply is sent.
    /// If the handler panics, none of its events are recorded. If it returns an `Err`, its events are recorded, unless
    /// it has `undo_on_err`. An actor that is not an entity records no events.
    pub fn emit(&mut self, actor: &mut A, event: A::Event)
    where
        A: Persistent + EventSourced,
        A::Event: Serialize,
    {
        match &mut self.home {
            Home::Local(_) => actor.apply(event),
            Home::Entity(entity) => entity.emitted.emit(actor, event),
        }
    }

    /// Returns the events that the current handler has emitted, or `None` if the actor is not an entity.
    pub(crate) fn emitted(&mut self) -> Option<&mut Emitted> {
        match &mut self.home {
            Home::Local(_) => None,
            Home::Entity(entity) => Some(&mut entity.emitted),
        }
    }
}
