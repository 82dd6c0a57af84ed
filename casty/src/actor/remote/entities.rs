//! Routes to entities, for references to entities in messages.

use std::sync::Arc;

use super::exchange;
use super::stand_in::StandIn;
use crate::actor::ByteTarget;
use crate::base::{EntityId, label};
use crate::codec::sandbox;

/// The routes to the entities of a cluster, as one of its nodes knows them.
pub trait EntityRoutes: Send + Sync + 'static {
    /// Returns the route to an entity of the type `entity_type`, whose actor is `actor`.
    fn route(&self, entity_type: &str, actor: &str, id: &EntityId) -> Result<Arc<dyn ByteTarget>, NoEntity>;

    /// Like [`route`](Self::route), for an entity that an [`Address`](super::Address) names by the tag of its type.
    fn route_by_tag(&self, _entity_type: u32, _actor: &str, _id: &str) -> Result<Arc<dyn ByteTarget>, NoEntity> {
        Err(NoEntity::NoNode)
    }
}

/// Why an entity type cannot be reached, from a handler or from a reference that is decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoEntity {
    /// The code does not run on a node.
    #[error("cannot reach an entity here: only a running node can resolve it")]
    NoNode,
    /// The node does not know the entity type.
    #[error(
        "cannot reach an entity: this node does not know the entity type `{entity_type}`; if no node has started it, \
         start it with `node.entities(..)`, and otherwise try again; a client must first find it with `client.entities(..)`",
        entity_type = label(.entity_type)
    )]
    Undeclared {
        /// The name of the type.
        entity_type: String,
    },
    /// The entities of the type run another actor than expected.
    #[error(
        "cannot reach an entity: the entities of `{entity_type}` are `{found}`, not `{expected}`",
        entity_type = label(.entity_type), found = label(.found)
    )]
    OtherActor {
        /// The name of the type.
        entity_type: String,
        /// The wire name of the expected actor.
        expected: String,
        /// The wire name of the actor behind the type.
        found: String,
    },
    /// The name belongs to a singleton and not to a type with many entities, or the other way round.
    #[error(
        "cannot reach an entity: `{entity_type}` is {}",
        if *.is_singleton { "a singleton; use `ctx.singleton`" } else { "no singleton; use `ctx.entities`" },
        entity_type = label(.entity_type)
    )]
    OtherKind {
        /// The name of the type.
        entity_type: String,
        /// Whether it is a singleton.
        is_singleton: bool,
    },
}

/// Returns the route to an entity, for the node that is decoding on this thread.
pub(crate) fn entity(entity_type: &str, actor: &str, id: &EntityId) -> Result<Arc<dyn ByteTarget>, NoEntity> {
    if sandbox::purpose().is_some() {
        return Ok(Arc::new(StandIn(None)));
    }
    let entities = exchange::current().and_then(|exchange| exchange.entities()).ok_or(NoEntity::NoNode)?;
    entities.route(entity_type, actor, id)
}
