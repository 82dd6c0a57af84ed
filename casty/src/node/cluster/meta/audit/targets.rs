//! The entities of one change, within a bounded size: first by their ids, then by hashes, and at last only by their type.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::base::stable_hash_parts;

/// The most ids that a change keeps, and their size with the names of their fields.
const AUDIT_IDS_MAX: usize = 200;
const AUDIT_ID_BYTES_MAX: usize = 16 << 10;

/// The most hashes that a change keeps.
const AUDIT_HASHES_MAX: usize = 20_000;

/// The most names of fields that a change keeps for a type.
const AUDIT_FIELDS_MAX: usize = 64;

/// The encoded size of a hash, and the largest one of any other number.
pub(super) const NUMBER_BYTES: usize = 9;

/// Entities, by the name of their type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Targets(pub(crate) BTreeMap<String, OfType>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OfType {
    /// It includes the forgotten entities. Without ids and hashes, an entity that comes twice counts twice.
    pub(crate) count: u64,
    /// The fields that have changed in any of them.
    pub(crate) fields: BTreeSet<String>,
    /// The changed fields, by id.
    pub(crate) named: BTreeMap<String, BTreeSet<String>>,
    pub(crate) hashed: BTreeSet<u64>,
    /// Whether any other entity of the type may be among them.
    pub(crate) has_others: bool,
}

/// Returns the hash by which the record knows an entity.
pub(crate) fn hash_of(entity_type: &str, id: &str) -> u64 {
    stable_hash_parts(&[entity_type.as_bytes(), id.as_bytes()])
}

fn bytes_of(names: &BTreeSet<String>) -> usize {
    names.iter().map(|name| name.len() + 3).sum()
}

impl OfType {
    fn add_fields(&mut self, fields: &BTreeSet<String>) {
        for field in fields {
            if self.fields.len() < AUDIT_FIELDS_MAX {
                self.fields.insert(field.clone());
            }
        }
    }

    fn named_bytes(&self) -> usize {
        self.named.iter().map(|(id, fields)| id.len() + NUMBER_BYTES + bytes_of(fields)).sum()
    }

    fn hash_ids(&mut self, entity_type: &str) {
        self.hashed.extend(std::mem::take(&mut self.named).keys().map(|id| hash_of(entity_type, id)));
    }

    fn known(&self) -> usize {
        self.named.len() + self.hashed.len()
    }

    /// Keeps only the count and the fields.
    pub(crate) fn blur(&mut self) {
        self.has_others |= self.known() > 0;
        self.named.clear();
        self.hashed.clear();
    }

    fn merge(&mut self, entity_type: &str, other: Self) {
        let known = self.known() + other.known();
        self.add_fields(&other.fields);
        self.has_others |= other.has_others;
        self.hashed.extend(other.hashed);
        for (id, fields) in other.named {
            self.named.entry(id).or_default().extend(fields);
        }
        if !self.hashed.is_empty() {
            self.hash_ids(entity_type);
        }
        // A large entity is imported in several parts.
        let repeated = (known - self.known()) as u64;
        self.count = self.count.saturating_add(other.count).saturating_sub(repeated);
        if self.has_others {
            self.blur();
        }
    }
}

impl Targets {
    /// Adds one entity, or else any entity of the type.
    pub(crate) fn add(&mut self, entity_type: &str, id: Option<&str>, fields: BTreeSet<String>) {
        let one = match id {
            Some(id) => {
                OfType { count: 1, named: [(id.to_owned(), fields.clone())].into(), fields, ..OfType::default() }
            }
            None => OfType { has_others: true, fields, ..OfType::default() },
        };
        self.merge(Self([(entity_type.to_owned(), one)].into()));
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (entity_type, other) in other.0 {
            self.0.entry(entity_type.clone()).or_default().merge(&entity_type, other);
        }
        if self.sum(|it| it.named.len()) > AUDIT_IDS_MAX || self.sum(OfType::named_bytes) > AUDIT_ID_BYTES_MAX {
            for (entity_type, of_type) in &mut self.0 {
                of_type.hash_ids(entity_type);
            }
        }
        if self.sum(|it| it.hashed.len()) > AUDIT_HASHES_MAX {
            self.drop_hashes();
        }
    }

    pub(super) fn has_hashes(&self) -> bool {
        self.sum(|it| it.hashed.len()) > 0
    }

    pub(crate) fn drop_hashes(&mut self) {
        for of_type in self.0.values_mut().filter(|it| !it.hashed.is_empty()) {
            of_type.blur();
        }
    }

    pub(super) fn knows(&self, hash: u64) -> bool {
        self.0.iter().any(|(entity_type, of_type)| {
            of_type.hashed.contains(&hash) || of_type.named.keys().any(|id| hash_of(entity_type, id) == hash)
        })
    }

    pub(super) fn forget(&mut self, hash: u64) {
        for (entity_type, of_type) in &mut self.0 {
            of_type.hashed.remove(&hash);
            of_type.named.retain(|id, _| hash_of(entity_type, id) != hash);
        }
    }

    /// Returns an upper bound of the encoded size.
    pub(super) fn bytes(&self) -> usize {
        let names: usize = self.0.keys().map(String::len).sum();
        names + self.sum(|it| bytes_of(&it.fields) + it.named_bytes() + (it.hashed.len() + 3) * NUMBER_BYTES)
    }

    fn sum(&self, of: fn(&OfType) -> usize) -> usize {
        self.0.values().map(of).sum()
    }
}
