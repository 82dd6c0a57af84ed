//! Passes the fields and maps of an entity to code that does not know its type, with [legible] values.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::EntityError;
use super::legible;
use super::values::{self, Json};
use super::write::{Encoded, rebuild};
use crate::actor::FromId;
use crate::base::EntityId;
use crate::state::map::{Map, MapField};
use crate::state::visit::VisitFields;
use crate::state::{self, Persistent, RawMap, SortKey, key_of};

/// Takes the fields and maps of one entity.
pub(crate) trait Receiver {
    /// Returns whether it wants the field or the map with this name.
    fn shows(&self, name: &str) -> bool;

    /// Takes the JSON of a field, or `None` if that cannot be serialized.
    fn add_field(&mut self, name: &str, json: Option<String>);

    /// Takes a map, and the functions that decode its entries.
    fn add_map(&mut self, name: &'static str, raw: &RawMap, key_json: Decode<'_, Json>, value_json: Decode<'_, String>);
}

/// Returns the JSON of a stored key or entry, if it can be decoded.
pub(crate) type Decode<'a, T> = &'a dyn Fn(&[u8]) -> Option<T>;

/// The functions that depend on the type of the actor.
#[derive(Clone, Copy)]
pub(crate) struct Functions {
    pub(crate) visit: fn(&EntityId, &Encoded, &mut dyn Receiver) -> Result<(), EntityError>,
    /// Returns the maps whose default has entries.
    pub(crate) filled_defaults: fn() -> Vec<&'static str>,
}

impl Functions {
    pub(super) fn of<A: Persistent + FromId>() -> Self {
        Self { visit: visit::<A>, filled_defaults: filled_defaults::<A> }
    }
}

fn visit<A: Persistent + FromId>(
    id: &EntityId,
    state: &Encoded,
    receiver: &mut dyn Receiver,
) -> Result<(), EntityError> {
    A::__visit(&mut Visitor { actor: &rebuild(id, state)?, receiver });
    Ok(())
}

struct Visitor<'a, A> {
    actor: &'a A,
    receiver: &'a mut dyn Receiver,
}

impl<A> VisitFields<A> for Visitor<'_, A> {
    fn field<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &'static str,
        is_self_describing: bool,
        get: fn(&A) -> &T,
    ) {
        if self.receiver.shows(name) {
            self.receiver.add_field(name, legible::write(get(self.actor), is_self_describing));
        }
    }

    fn map<K, V>(&mut self, name: &'static str, get: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
        if self.receiver.shows(name) {
            let map = get(self.actor);
            let key_json = |key: &[u8]| Some(values::write_key(&key_of::<K>(key)?, false));
            let value_json = |entry: &[u8]| legible::write(&map.decode(entry).ok()?, false);
            self.receiver.add_map(name, map.raw(), &key_json, &value_json);
        }
    }
}

fn filled_defaults<A: Persistent>() -> Vec<&'static str> {
    let mut filled = FilledDefaults(Vec::new());
    A::__visit(&mut filled);
    filled.0
}

struct FilledDefaults(Vec<&'static str>);

impl<A> VisitFields<A> for FilledDefaults {
    fn field<T>(&mut self, _: &'static str, _: bool, _: fn(&A) -> &T) {}

    fn map<K, V>(&mut self, _: &'static str, _: fn(&A) -> &Map<K, V>) {}

    fn default_of_map<M: MapField>(&mut self, name: &'static str, default: fn() -> M) {
        if default().raw().has_changes() {
            self.0.push(state::split_name(name).0);
        }
    }
}
