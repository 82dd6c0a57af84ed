//! Undoes a handler with `undo_on_err` that has returned `Err`.

use bytes::Bytes;

use super::{Ctx, Home};
use crate::actor::{Access, Actor};
use crate::base::{BoxError, label, line};
use crate::codec::EncodeError;
use crate::state::{self, Persistent, StateError};

/// Undoes one run of a handler. Generated code uses it.
#[doc(hidden)]
pub struct Undo<A> {
    /// The persistent fields before the handler, if the actor is no entity. The cell of an entity has them already.
    before: Option<Result<Vec<u8>, EncodeError>>,
    /// With this, only `begin` needs a bound, and the compiler reports an actor without state once.
    restore: fn(&mut A, Bytes) -> Result<bool, StateError>,
}

impl<A: Actor> Undo<A> {
    /// Runs before the handler.
    pub fn begin(actor: &A, ctx: &Ctx<A>, access: Access) -> Self
    where
        A: Persistent,
    {
        let saves = access == Access::Write && matches!(ctx.home, Home::Local(_));
        let _inside = saves.then(|| ctx.env().enter());
        Self { before: saves.then(|| state::save(actor)), restore: |actor, bytes| state::restore(actor, bytes) }
    }

    /// Runs after the handler has returned `Err`.
    pub fn run(self, actor: &mut A, ctx: &mut Ctx<A>) {
        if let Home::Entity(entity) = &mut ctx.home {
            (entity.undo, entity.existence.is_deleted) = (true, false);
        }
        let (Some(before), _inside) = (self.before, ctx.env().enter()) else { return };
        let restore = || Ok::<_, BoxError>((self.restore)(actor, before?.into())?);
        if let Err(error) = restore() {
            tracing::error!(
                target: "casty::actor::context::undo",
                actor = %label(&A::NAME),
                error = %line(&error),
                "cannot undo a handler; the actor keeps its changes"
            );
        }
    }
}

impl<A> std::fmt::Debug for Undo<A> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Undo").finish_non_exhaustive()
    }
}

impl<A: Actor> Ctx<A> {
    /// Returns whether the entity's last handler has to be undone.
    pub(crate) fn take_undo(&mut self) -> bool {
        if let Home::Entity(entity) = &mut self.home { std::mem::take(&mut entity.undo) } else { false }
    }
}
