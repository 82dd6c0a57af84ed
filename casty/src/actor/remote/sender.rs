//! The sender of a message, which its handler can ask for.

use std::any::Any;
use std::sync::Arc;

use super::Address;
use super::exported::Destination;
use crate::actor::registration::Registry;
use crate::actor::system::Shared;
use crate::actor::{Actor, ActorRef, Target};

/// A reference to the sender, whose type is erased. It is behind one thin pointer, because every idle actor has a slot
/// for one.
#[derive(Clone)]
pub(crate) struct Sender(Arc<Inner>);

struct Inner {
    reference: Box<dyn Any + Send + Sync>,
    /// Returns the address of the sender, if other nodes can call it.
    address: fn(&(dyn Any + Send + Sync)) -> Option<Address>,
}

impl Sender {
    pub(in crate::actor) fn new<A: Actor>(actor: &ActorRef<A>) -> Self {
        Self(Arc::new(Inner { reference: Box::new(actor.clone()), address: address::<A> }))
    }

    /// Returns the reference, if the sender is an `A`.
    pub(in crate::actor) fn reference<A: Actor>(&self) -> Option<&ActorRef<A>> {
        self.0.reference.downcast_ref()
    }

    /// Returns the address of the sender, if other nodes can call it.
    pub(in crate::actor) fn address(&self) -> Option<Address> {
        (self.0.address)(&*self.0.reference)
    }
}

fn address<A: Actor>(reference: &(dyn Any + Send + Sync)) -> Option<Address> {
    reference.downcast_ref::<ActorRef<A>>()?.target().address().ok()
}

/// Returns the sender at an address, if this program knows its type.
pub(super) fn of(shared: &Shared, address: Address) -> Option<Sender> {
    let kind = Registry::get_or_load().get(&address.actor)?.remote?;
    let exchange = shared.env().exchange()?;
    let reference = kind.reference(Destination::of(exchange, address).ok()?)?;
    // Nobody needs this address. If the handler names this actor as the sender of another message, it passes an
    // `ActorRef`, from which `Sender::new` creates another `Sender`.
    Some(Sender(Arc::new(Inner { reference, address: |_| None })))
}
