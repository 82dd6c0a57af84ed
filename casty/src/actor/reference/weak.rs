//! References that do not keep their actor running.

use std::fmt;
use std::sync::{Arc, Weak};

use crate::actor::life::cell::{AnyCell, Cell};
use crate::actor::{Actor, ActorRef, ActorTarget, RemoteTarget};

/// A reference that does not keep its actor running. [`ActorRef::downgrade`] creates it.
///
/// Give it to a child that has to know its parent. With an [`ActorRef`], the two would keep each other running forever.
pub struct WeakActorRef<A: Actor>(Inner<A>);

enum Inner<A: Actor> {
    Local(Weak<Cell<A>>),
    /// References to an actor on another node never keep it running.
    Remote(Arc<dyn RemoteTarget<A>>),
}

impl<A: Actor> WeakActorRef<A> {
    pub(in crate::actor) fn new(target: &ActorTarget<A>) -> Self {
        Self(match target {
            ActorTarget::Local(local) => Inner::Local(Arc::downgrade(local.cell())),
            ActorTarget::Remote(remote) => Inner::Remote(Arc::clone(remote)),
        })
    }

    /// Returns a reference to the actor. Returns `None` if the actor has stopped or is stopping.
    pub fn upgrade(&self) -> Option<ActorRef<A>> {
        match &self.0 {
            Inner::Local(cell) => cell.upgrade()?.try_reference().map(ActorRef::local),
            Inner::Remote(remote) => (!remote.is_over()).then(|| ActorRef::remote(Arc::clone(remote))),
        }
    }
}

impl<A: Actor> Clone for WeakActorRef<A> {
    fn clone(&self) -> Self {
        Self(match &self.0 {
            Inner::Local(cell) => Inner::Local(Weak::clone(cell)),
            Inner::Remote(remote) => Inner::Remote(Arc::clone(remote)),
        })
    }
}

impl<A: Actor> fmt::Debug for WeakActorRef<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = match &self.0 {
            Inner::Local(cell) => cell.upgrade().map(|cell| cell.core().id()),
            Inner::Remote(remote) => Some(remote.id()),
        };
        match id {
            Some(id) => write!(f, "WeakActorRef({id})"),
            None => write!(f, "WeakActorRef({}, stopped)", A::NAME),
        }
    }
}
