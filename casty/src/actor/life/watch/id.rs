//! The identity of an actor.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::actor::life::cell::CellKey;
use crate::actor::remote::Address;
use crate::base::NodeKey;

/// Identifies an actor. On one node, all references to the same actor have equal ids, and different actors have different
/// ids.
///
/// `Display` writes the type of the actor and its name, or its number if it has no name. For an actor on another node it
/// adds the node.
#[derive(Clone)]
pub struct ActorId {
    actor: &'static str,
    name: Option<Arc<str>>,
    identity: Identity,
}

/// The key of an actor on another node: the incarnation of the node, and the actor's number there.
pub(in crate::actor) type RemoteKey = (NodeKey, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Identity {
    /// An actor in a system of this process.
    Local { system: u64, number: u64 },
    /// An actor on another node, in one incarnation of that node.
    Remote { node: NodeKey, number: u64 },
    /// An actor that is identified by its type and name. `scope` tells pools and entity types apart.
    Named { scope: u64 },
}

impl ActorId {
    pub(in crate::actor) fn local(actor: &'static str, name: Option<Arc<str>>, system: u64, number: u64) -> Self {
        Self { actor, name, identity: Identity::Local { system, number } }
    }

    pub(in crate::actor) fn remote(actor: &'static str, address: Address) -> Self {
        let identity = Identity::Remote { node: address.node, number: address.number };
        Self { actor, name: address.name, identity }
    }

    /// Creates an id from the `Display` text of an id on another node.
    pub(crate) fn elsewhere(text: &str) -> Self {
        Self::named("an actor", Some(text))
    }

    pub(in crate::actor) fn named(actor: &'static str, name: Option<&str>) -> Self {
        Self { actor, name: name.map(Arc::from), identity: Identity::Named { scope: 0 } }
    }

    /// Creates the id of a pool or an entity. Others with the same type and name have another `scope`.
    pub(crate) fn scoped(actor: &'static str, name: Option<&str>, scope: u64) -> Self {
        Self { identity: Identity::Named { scope }, ..Self::named(actor, name) }
    }

    /// Returns the key of the actor's cell, if the actor is in this process.
    pub(in crate::actor) fn key(&self) -> Option<CellKey> {
        match self.identity {
            Identity::Local { system, number } => Some((system, number)),
            Identity::Remote { .. } | Identity::Named { .. } => None,
        }
    }

    /// Returns the key of the actor, if it is on another node.
    pub(in crate::actor) fn remote_key(&self) -> Option<RemoteKey> {
        match self.identity {
            Identity::Remote { node, number } => Some((node, number)),
            Identity::Local { .. } | Identity::Named { .. } => None,
        }
    }

    /// Returns the name that the actor was spawned with, or the id of the entity.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }
}

impl PartialEq for ActorId {
    fn eq(&self, other: &Self) -> bool {
        let is_named = matches!(self.identity, Identity::Named { .. });
        self.identity == other.identity && (!is_named || self.actor == other.actor && self.name == other.name)
    }
}

impl Eq for ActorId {}

impl Hash for ActorId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity.hash(state);
        if let Identity::Named { .. } = self.identity {
            (self.actor, &self.name).hash(state);
        }
    }
}

impl fmt::Display for ActorId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.name, self.identity) {
            (Some(name), Identity::Remote { node, .. }) => write!(f, "{} `{name}` of node {node}", self.actor),
            (None, Identity::Remote { node, number }) => write!(f, "{} #{number} of node {node}", self.actor),
            (Some(name), _) => write!(f, "{} `{name}`", self.actor),
            (None, Identity::Local { number, .. }) => write!(f, "{} #{number}", self.actor),
            (None, Identity::Named { .. }) => f.write_str(self.actor),
        }
    }
}

impl fmt::Debug for ActorId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ActorId({self})")
    }
}
