//! References to entities inside messages and persistent fields.

use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::api::handle::{EntityPath, EntityRef};
use super::{EntityTypes, Router};
use crate::actor::remote::{EntityRoutes, NoEntity, entity};
use crate::actor::{ByteTarget, Registered};
use crate::base::EntityId;

/// Routes from a node to the entities of all types that it knows.
pub(crate) struct RouterRoutes {
    router: Arc<Router>,
    types: EntityTypes,
}

impl RouterRoutes {
    /// Creates the routes to entities of these types through `router`.
    pub(crate) fn new(router: Arc<Router>, types: EntityTypes) -> Self {
        Self { router, types }
    }

    fn path(&self, entity_type: &str, actor: &str, id: EntityId) -> Result<EntityPath, NoEntity> {
        let declaration = self.types.find(entity_type, actor)?;
        self.router.register_type(entity_type);
        Ok(EntityPath::new(self.router.clone(), entity_type, declaration.shards, id))
    }
}

impl EntityRoutes for RouterRoutes {
    fn route(&self, entity_type: &str, actor: &str, id: &EntityId) -> Result<Arc<dyn ByteTarget>, NoEntity> {
        Ok(Arc::new(self.path(entity_type, actor, id.clone())?))
    }

    fn route_by_tag(&self, entity_type: u32, actor: &str, id: &str) -> Result<Arc<dyn ByteTarget>, NoEntity> {
        let undeclared = || NoEntity::Undeclared { entity_type: format!("{entity_type:#010x}") };
        let name = self.types.name(entity_type).ok_or_else(undeclared)?;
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

/// Reads a reference that works on the node that decodes it. Decoding fails outside of a node, and on a node that does
/// not know the entity type.
impl<'de, A: Registered> Deserialize<'de> for EntityRef<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let EncodedRef { entity_type, id } = EncodedRef::<Arc<str>>::deserialize(deserializer)?;
        let route = entity(&entity_type, A::NAME, &id).map_err(D::Error::custom)?;
        Ok(Self::new(route, entity_type, id))
    }
}
