//! Visits the persistent fields of an actor type with their types, for export and import.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::SortKey;
use super::map::{InMap, Map, MapField};

/// Takes each persistent field of the actor `A`, with the function that finds it in an actor. Generated code calls it.
pub trait VisitFields<A> {
    /// Takes a field that is no map.
    fn field<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &'static str,
        is_self_describing: bool,
        get: fn(&A) -> &T,
    );

    /// Takes a map.
    fn map<K, V>(&mut self, name: &'static str, get: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned;

    /// Takes the default of a field that earlier versions lack.
    fn default<T: Serialize>(&mut self, _name: &'static str, _is_self_describing: bool, _default: fn() -> T) {}

    /// Takes the default of such a map.
    fn default_of_map<M: MapField>(&mut self, _name: &'static str, _default: fn() -> M) {}

    /// Takes the function that converts the values which a map has in the version `from`.
    fn conversion<O: DeserializeOwned, V: InMap>(&mut self, _map: &'static str, _from: u32, _convert: fn(O) -> V) {}
}
