//! Children: actors that an actor spawns and that stop with it.

use std::sync::Arc;

use super::{Ctx, Home};
use crate::actor::life::cell::AnyCell;
use crate::actor::life::constructor::SendConstructor;
use crate::actor::life::spawn::Parent;
use crate::actor::{Actor, Spawn, Strategy};
use crate::base::BoxError;

impl<A: Actor> Ctx<A> {
    /// Spawns a child: an actor that stops before its parent stops or restarts.
    ///
    /// If an actor has children of several types, the type that it spawned last stops first, including `on_stop`, and then the one
    /// before. So a child can still call the children of earlier types while it stops. The place of a type depends on its first child.
    /// All children of one type stop at the same time.
    ///
    /// Like any other actor, a child also stops when the last reference to it is dropped, so keep the reference or call
    /// [`Spawn::keep_running`]. If the child fails, its own `on_error` decides what happens. A child that is spawned by value cannot restart. Use
    /// [`spawn_with`](Self::spawn_with) for a child that can. An entity cannot have children, and the spawn fails.
    pub fn spawn<B: Actor>(&mut self, child: B) -> Spawn<B> {
        let parent = self.parent();
        self.system().spawn(child).child_of(parent)
    }

    /// Spawns a child that can restart after a failure. [`Spawn::restarts`] limits how often.
    ///
    /// `make` is called for every instance. After a restart, the references to the child, its name, its watchers, and the
    /// messages in its mailbox are still valid. Only the failed instance is dropped.
    pub fn spawn_with<B: Actor>(&mut self, make: impl FnMut() -> B + Send + 'static) -> Spawn<B> {
        let parent = self.parent();
        self.system().spawn_with(make).child_of(parent)
    }

    /// Spawns a child from an async constructor that can fail, like [`ActorSystem::spawn_async`](crate::actor::ActorSystem::spawn_async).
    pub fn spawn_async<B: Actor, F>(&mut self, make: F) -> Spawn<B>
    where
        F: AsyncFnOnce(&mut Ctx<B>) -> Result<B, BoxError> + for<'a> SendConstructor<'a, B> + Clone + Send + 'static,
    {
        let parent = self.parent();
        self.system().spawn_async(make).child_of(parent)
    }

    /// Sets which children restart when one of them restarts. The default is [`Strategy::OneForOne`].
    pub fn supervise(&mut self, strategy: Strategy) {
        if let Parent::Family(family) = self.parent() {
            family.set_strategy(strategy);
        }
    }

    fn parent(&mut self) -> Parent {
        let Home::Local(cell) = &self.home else { return Parent::Entity };
        let cell: Arc<dyn AnyCell> = Arc::clone(cell) as _;
        Parent::Family(self.extras().family(&cell))
    }
}
