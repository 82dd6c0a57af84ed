//! The entity types that a client has found. It can decode references to their entities.

use parking_lot::Mutex;

use crate::actor::remote::NoEntity;
use crate::base::SmallMap;
use crate::entity::{Declaration, KnownTypes};

/// The types by their tags. There are at most as many as the cluster has.
#[derive(Default)]
pub(super) struct FoundTypes(Mutex<SmallMap<u32, FoundType>>);

struct FoundType {
    name: String,
    actor: String,
    shards: u32,
}

impl FoundTypes {
    pub(super) fn add(&self, declaration: &Declaration) {
        let Declaration { name, actor, shards, .. } = declaration;
        self.0
            .lock()
            .insert(declaration.tag(), FoundType { name: name.clone(), actor: actor.clone(), shards: *shards });
    }
}

impl KnownTypes for FoundTypes {
    fn name_of(&self, tag: u32) -> Option<String> {
        Some(self.0.lock().get(&tag)?.name.clone())
    }

    fn shards_of(&self, name: &str, actor: &str) -> Result<u32, NoEntity> {
        let entity_type = name.to_owned();
        match self.0.lock().values().find(|found| found.name == name) {
            Some(found) if found.actor == actor => Ok(found.shards),
            Some(found) => {
                Err(NoEntity::OtherActor { entity_type, expected: actor.to_owned(), found: found.actor.clone() })
            }
            None => Err(NoEntity::Undeclared { entity_type }),
        }
    }
}
