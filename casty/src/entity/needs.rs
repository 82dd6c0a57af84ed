//! The provided values that entity types need. A node that does not start a type itself learns them from its peers.

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::types::ENTITY_TYPES_MAX;
use crate::actor::Provided;
use crate::base::StableMap;

/// The values that one entity type needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TypeNeeds {
    /// The tag of the entity type.
    pub(crate) entity_type: u32,
    /// The names of the Rust types of the values.
    pub(crate) values: Vec<String>,
}

/// The needs that this node knows, by the tag of the entity type.
#[derive(Default)]
pub(crate) struct Needs(RwLock<StableMap<u32, Known>>);

struct Known {
    /// The needs with which this node has started the type.
    own: Option<TypeNeeds>,
    /// The first needed value that this node does not have.
    missing: Option<String>,
}

impl Needs {
    /// Records that this node starts a type, and returns all needs with which it has started the type so far.
    pub(crate) fn start(&self, mut needs: TypeNeeds, provided: &Provided) -> TypeNeeds {
        let mut known = self.0.write();
        let earlier = known.remove(&needs.entity_type).and_then(|known| known.own);
        needs.values.extend(earlier.into_iter().flat_map(|earlier| earlier.values));
        needs.values.sort();
        needs.values.dedup();
        insert(&mut known, &needs, Some(needs.clone()), provided);
        needs
    }

    /// Records the needs with which a peer has started a type. Those of this node take precedence, because the programs may
    /// differ during an upgrade.
    pub(crate) fn learn(&self, needs: &TypeNeeds, provided: &Provided) {
        let mut known = self.0.write();
        if known.get(&needs.entity_type).is_none_or(|known| known.own.is_none()) {
            insert(&mut known, needs, None, provided);
        }
    }

    /// Returns the needs of the types that this node has started.
    pub(crate) fn own(&self) -> Vec<TypeNeeds> {
        self.0.read().values().filter_map(|known| known.own.clone()).collect()
    }

    /// Returns the type of a value that the entities need and this node does not have.
    pub(super) fn missing(&self, entity_type: u32) -> Option<String> {
        self.0.read().get(&entity_type)?.missing.clone()
    }
}

fn insert(known: &mut StableMap<u32, Known>, needs: &TypeNeeds, own: Option<TypeNeeds>, provided: &Provided) {
    if known.len() < ENTITY_TYPES_MAX || known.contains_key(&needs.entity_type) {
        let missing = needs.values.iter().find(|value| !provided.has(value)).cloned();
        known.insert(needs.entity_type, Known { own, missing });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(values: &[&str]) -> TypeNeeds {
        TypeNeeds { entity_type: 1, values: values.iter().map(|&value| value.to_owned()).collect() }
    }

    #[test]
    fn a_node_follows_its_peers_until_it_starts_the_type() {
        let (needs, mut provided) = (Needs::default(), Provided::default());
        provided.add(0_u8);
        needs.learn(&of(&["u8", "Db"]), &provided);
        assert_eq!((needs.missing(1).as_deref(), needs.own()), (Some("Db"), vec![]));
        needs.start(of(&["u8"]), &provided);
        needs.learn(&of(&["Db"]), &provided);
        assert_eq!((needs.missing(1), needs.own()), (None, vec![of(&["u8"])]));
    }

    #[test]
    fn a_second_start_keeps_the_needs_of_the_first() {
        let (needs, provided) = (Needs::default(), Provided::default());
        needs.start(of(&["Db"]), &provided);
        assert_eq!(needs.start(of(&[]), &provided), of(&["Db"]));
        assert_eq!(needs.missing(1).as_deref(), Some("Db"));
    }
}
