//! Serialization of actor references, so that messages can contain them.

use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::exported::Destination;
use super::home::LocalRoute;
use super::stand_in::StandIn;
use super::{Address, ExportError, RemoteType, exchange, export};
use crate::actor::{Actor, ActorRef, ActorTarget, Recipient, Target, WireMessage};
use crate::codec::NO_RETRY;
use crate::codec::sandbox::{self, Purpose};

/// An actor whose references can be put into messages. `#[actor]` implements it.
#[diagnostic::on_unimplemented(
    message = "a reference to `{Self}` cannot be sent to another node: the actor is not registered",
    label = "not registered",
    note = "generic actors, and those with `#[actor(local)]`, work on their own node only"
)]
pub trait Addressed: Actor {
    /// Exports actors of this type, and creates references to them from addresses. It is `None` only in a program that does not
    /// compile.
    const REMOTE: Option<&'static dyn RemoteType>;
}

/// Serializes the address of the actor. From then on other nodes can call the actor, and it no longer stops when its
/// last reference is dropped.
impl<A: Addressed> Serialize for ActorRef<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let address = match self.target() {
            ActorTarget::Local(local) => export::export(Arc::clone(local.cell()) as _, A::REMOTE),
            ActorTarget::Remote(_) => self.target().address(),
        };
        address.map_err(without_address::<S::Error>)?.serialize(serializer)
    }
}

/// Deserializes a reference that can be used on this node. Works only in messages that a node or client receives.
impl<'de, A: Addressed> Deserialize<'de> for ActorRef<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let address = Address::deserialize(deserializer)?;
        if *address.actor != *A::NAME && sandbox::purpose() != Some(Purpose::Trace) {
            return Err(D::Error::custom(format_args!(
                "cannot decode a reference to `{}`: expected one to `{}`",
                address.actor,
                A::NAME
            )));
        }
        let (kind, destination) = (A::REMOTE, destination(address).map_err(D::Error::custom)?);
        let reference = kind.and_then(|kind| kind.reference(destination)?.downcast::<Self>().ok());
        let wrong =
            || D::Error::custom(format_args!("cannot decode a reference to `{}`: the actor has another type", A::NAME));
        reference.map(|reference| *reference).ok_or_else(wrong)
    }
}

impl<M: WireMessage> Serialize for Recipient<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.address().map_err(without_address::<S::Error>)?.serialize(serializer)
    }
}

impl<'de, M: WireMessage> Deserialize<'de> for Recipient<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let address = Address::deserialize(deserializer)?;
        let route = match destination(address.clone()).map_err(D::Error::custom)? {
            Destination::Home(exported) => Arc::new(LocalRoute::new(exported)),
            Destination::Away(route) => route,
        };
        Ok(Self::far(route, address))
    }
}

/// Returns the error for a reference that cannot be encoded.
#[cold]
fn without_address<E: serde::ser::Error>(error: ExportError) -> E {
    match error {
        // Other actors may stop, and make room.
        ExportError::TooMany(_) => E::custom(error),
        _ => E::custom(format_args!("{error}{NO_RETRY}")),
    }
}

/// Resolves an address for the node or client that is decoding on this thread.
fn destination(address: Address) -> Result<Destination, String> {
    if sandbox::purpose().is_some() {
        return Ok(Destination::Away(Arc::new(StandIn(Some(address)))));
    }
    let exchange = exchange::current()
        .ok_or("cannot decode an actor reference here: only a node or client can resolve its address")?;
    Destination::of(exchange, address).map_err(|error| error.to_string())
}
