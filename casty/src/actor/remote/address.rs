//! The address of an actor, as messages contain it.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::{EntityId, NodeKey};

/// Takes the place of the node in the address of an entity. Stored schemas contain the shape of an [`Address`], so it has no other variant.
const ANY_NODE: NodeKey = NodeKey(u64::MAX);

/// The address of an actor: the incarnation of its node, and its number there. An address is never reused for another actor.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Address {
    /// The incarnation of the node.
    pub node: NodeKey,
    /// The number of the actor on that node. No other actor has it during the same incarnation.
    pub number: u64,
    /// The wire name of the actor's type.
    pub actor: Arc<str>,
    /// The name given when the actor was spawned.
    pub name: Option<Arc<str>>,
}

impl Address {
    /// Creates the address of an entity from the tag of its type, the wire name of its actor, and its id.
    pub(crate) fn of_entity(entity_type: u32, actor: &str, id: &EntityId) -> Self {
        Self { node: ANY_NODE, number: entity_type.into(), actor: actor.into(), name: Some(id.as_str().into()) }
    }

    /// Returns the tag of the entity type and the id, if this is the address of an entity.
    pub(crate) fn entity(&self) -> Option<(u32, &str)> {
        if self.node != ANY_NODE {
            return None;
        }
        Some((self.number.try_into().ok()?, self.name.as_deref()?))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(id) if self.node == ANY_NODE => write!(f, "{} `{id}`", self.actor),
            Some(name) => write!(f, "{} `{name}` of node {}", self.actor, self.node),
            None => write!(f, "{} #{} of node {}", self.actor, self.number, self.node),
        }
    }
}
