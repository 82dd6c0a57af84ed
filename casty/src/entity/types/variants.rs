//! The answers about an entity type whose enums have gained variants.

use std::sync::Arc;

use bytes::Bytes;

use super::{Declaration, Declared, EntityTypes, Support};
use crate::base::Level;
use crate::cell::EntityType;
use crate::codec::fields::version_of;
use crate::state::{Gained, Need, NewEntries, Variants};

impl Declared {
    /// Sets the variants, which follow from the schemas, the `back_to` of each version, and the program of this node.
    pub(super) fn find_variants(&mut self) {
        let own = if let Support::Runnable(run, _) = self.support { run.layout() } else { None };
        self.variants = Variants::of(&self.declaration.schemas, &self.back_to, own).map(Arc::new);
    }
}

impl EntityTypes {
    /// Returns the variants of a type, if a program with this version lacks some, and may still run the entities without them.
    pub(crate) fn variants_after(&self, entity_type: u32, program: u32) -> Option<Arc<Variants>> {
        let declared = self.declared.read();
        let variants = declared.get(&entity_type)?.variants.as_ref()?;
        variants.versions().any(|version| version > program).then(|| variants.clone())
    }

    /// Returns the oldest version whose programs can run an entity. They may be unable to read [some entries](Self::new_entries).
    pub(crate) fn needed_by(&self, entity_type: u32, state: &[u8], events: &[Bytes]) -> u32 {
        let need = self.variants_after(entity_type, 0).and_then(|variants| variants.need_of(state, events));
        need.map_or_else(|| self.needed_version(entity_type, version_of(state).unwrap_or(0)), Need::version)
    }

    /// Returns the entries of an entity with this state that a program with this version has to check for variants.
    pub(crate) fn new_entries(&self, entity_type: u32, state: &[u8], program: u32) -> Option<NewEntries> {
        let stored = version_of(state).filter(|stored| *stored > program)?;
        Some(NewEntries { variants: self.variants_after(entity_type, program)?, stored, program })
    }

    /// Returns the id under which tables have the index that has this id in a program.
    pub(crate) fn index_id(&self, entity_type: u32, id: u64) -> u64 {
        self.declared.read().get(&entity_type).and_then(|known| known.kept_indexes.get(&id).copied()).unwrap_or(id)
    }

    /// Returns the level from which a cluster with this declaration may store the `back_to` of this program.
    pub(crate) fn level_of_back_to(&self, declaration: &Declaration) -> u16 {
        let run = self.runner(declaration).filter(|run| run.back_to().is_some());
        let Some(reader) = run.and_then(<dyn EntityType>::reader) else { return Level::BACK_TO };
        let version = reader.shape.version;
        let included = reader.back_to.unwrap_or(version)..version;
        let mut keepers = declaration.schemas.iter().filter(|(keeper, _)| included.contains(keeper));
        if keepers.all(|(_, schema)| Gained::between(schema, &reader.schema).is_none()) {
            Level::BACK_TO
        } else if declaration.schemas.contains_key(&version) {
            Level::VARIANTS
        } else {
            // The schemas were too large to store, so an older program could not find the variants.
            u16::MAX
        }
    }
}
