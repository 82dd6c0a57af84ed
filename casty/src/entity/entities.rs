//! References to entities inside messages and persistent fields.

use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::api::handle::{EntityPath, EntityRef};
use super::{EntityTypes, Router};
use crate::actor::remote::{EntityRoutes, NoEntity, entity};
use crate::actor::{ByteTarget, Registered};
use crate::base::EntityId;

/// The entity types that a node or a client knows.
pub(crate) trait KnownTypes: Send + Sync + 'static {
    /// Returns the name of the type with this tag.
    fn name_of(&self, tag: u32) -> Option<String>;

    /// Returns the number of shards of a type, if `actor` is its actor.
    fn shards_of(&self, name: &str, actor: &str) -> Result<u32, NoEntity>;
}

impl KnownTypes for EntityTypes {
    fn name_of(&self, tag: u32) -> Option<String> {
        self.name(tag)
    }

    fn shards_of(&self, name: &str, actor: &str) -> Result<u32, NoEntity> {
        Ok(self.find(name, actor)?.shards)
    }
}

/// Routes from a node or a client to the entities of all types that it knows.
pub(crate) struct RouterRoutes {
    router: Arc<Router>,
    types: Arc<dyn KnownTypes>,
}

impl RouterRoutes {
    /// Creates the routes to entities of these types through `router`.
    pub(crate) fn new(router: Arc<Router>, types: Arc<dyn KnownTypes>) -> Self {
        Self { router, types }
    }

    fn path(&self, entity_type: &str, actor: &str, id: EntityId) -> Result<EntityPath, NoEntity> {
        let shards = self.types.shards_of(entity_type, actor)?;
        self.router.register_type(entity_type);
        Ok(EntityPath::new(self.router.clone(), entity_type, shards, id))
    }
}

impl EntityRoutes for RouterRoutes {
    fn route(&self, entity_type: &str, actor: &str, id: &EntityId) -> Result<Arc<dyn ByteTarget>, NoEntity> {
        Ok(Arc::new(self.path(entity_type, actor, id.clone())?))
    }

    fn route_by_tag(&self, entity_type: u32, actor: &str, id: &str) -> Result<Arc<dyn ByteTarget>, NoEntity> {
        let undeclared = || NoEntity::Undeclared { entity_type: format!("{entity_type:#010x}") };
        let name = self.types.name_of(entity_type).ok_or_else(undeclared)?;
        let mut path = self.path(&name, actor, id.into())?;
        path.is_from_address = true;
        Ok(Arc::new(path))
    }
}

/// The encoded form of a reference. It names the same entity on every node. Users' state can contain references, so the fingerprint
/// of its type contains the serde name.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Written")]
struct EncodedRef<T> {
    entity_type: T,
    id: EntityId,
}

/// Writes the name of the entity type, and the id.
impl<A: Registered> Serialize for EntityRef<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        EncodedRef { entity_type: &*self.entity_type, id: self.id().clone() }.serialize(serializer)
    }
}

/// Reads a reference that works on the node or the client that decodes it. Decoding fails elsewhere, on a node that does not know the
/// entity type, and on a client that has not looked it up.
impl<'de, A: Registered> Deserialize<'de> for EntityRef<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let EncodedRef { entity_type, id } = EncodedRef::<Arc<str>>::deserialize(deserializer)?;
        let route = entity(&entity_type, A::NAME, &id).map_err(D::Error::custom)?;
        Ok(Self::new(route, entity_type, id))
    }
}
