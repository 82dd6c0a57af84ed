//! Deletes an entity, and tells whether it exists.

use super::{Ctx, Home};
use crate::actor::{Actor, Env};
use crate::base::label;
use crate::ledger::{Fate, Ledger};

/// The flags that an entity's context shares with its cell.
#[derive(Clone, Copy, Default)]
pub(crate) struct Existence {
    /// Whether the entity has state after its last record.
    pub(crate) has_state: bool,
    /// Whether the current handler has called [`Ctx::delete`].
    pub(crate) is_deleted: bool,
}

impl Existence {
    /// Returns what the current handler has decided for the entity.
    pub(crate) fn fate(self) -> Fate {
        if self.is_deleted { Fate::Deleted } else { Fate::Stays }
    }
}

impl<A: Actor> Ctx<A> {
    /// Deletes the entity when the current handler has ended. After the reply, it has no state. The keys of its requests stay until they expire.
    ///
    /// The reply and the sends of the handler leave as usual. Its reminders, timers, futures and subscriptions to topics end, and `on_stop` does not run.
    /// The next message meets an actor from `new`, and `on_start` runs before it. [The guide](crate::guide::entities#deleting-and-listing)
    /// says where bytes remain. The runs of its flows are [cancelled](crate::guide::flows#cancelling).
    ///
    /// A `&self` handler or `on_start` that calls this fails as if it had panicked. While a cluster is upgraded from casty 0.1.0, the
    /// handler is undone, and its caller gets [`Unavailable`](crate::AskError::Unavailable). An actor that is no entity
    /// [stops](Self::stop).
    pub fn delete(&mut self) {
        match self.existence() {
            Some(existence) => existence.is_deleted = true,
            None => self.stop(),
        }
    }

    /// Returns whether the entity had stored state when the current handler began.
    ///
    /// In an actor that is no entity, it is always true, and logs a warning. Test such a handler in a [test cluster](crate::guide::testing#entities).
    pub fn exists(&self) -> bool {
        if let Home::Entity(entity) = &self.home {
            return entity.existence.has_state;
        }
        warn_of_exists(self.env(), A::NAME);
        true
    }

    /// Returns whether a run of any of this entity's flows is queued, open or undoing. A [delete](Self::delete) would cancel it, so
    /// [check this first](crate::guide::data#unique-values).
    ///
    /// Runs that the current handler has begun count. So does the current run in one of its steps, but not in its `then`.
    ///
    /// # Panics
    ///
    /// Panics if the node cannot read the runs, for example because its disk has failed. The handler is then undone.
    pub fn has_runs(&self) -> bool {
        match &self.home {
            Home::Entity(entity) => has_runs(&entity.ledger),
            Home::Local(_) => false,
        }
    }

    pub(crate) fn fate(&mut self) -> Fate {
        self.existence().map_or(Fate::Stays, |existence| existence.fate())
    }

    pub(crate) fn existence(&mut self) -> Option<&mut Existence> {
        if let Home::Entity(entity) = &mut self.home { Some(&mut entity.existence) } else { None }
    }
}

#[expect(clippy::panic, reason = "a wrong answer could delete an entity that a run needs")]
fn has_runs(ledger: &Ledger) -> bool {
    ledger.has_any_run().unwrap_or_else(|why| panic!("cannot read the runs of an entity: {why}"))
}

#[cold]
fn warn_of_exists(env: &Env, actor: &'static str) {
    if env.is_first_warning(actor, "exists") {
        tracing::warn!(
            target: "casty::actor::context::deleting",
            actor = %label(&actor),
            "`Ctx::exists` is always true in an actor that is no entity; test this handler in a `TestCluster`"
        );
    }
}
