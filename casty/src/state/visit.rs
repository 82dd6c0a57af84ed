//! Visits the persistent fields of an actor type with their types, for export and import.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::SortKey;
use super::map::Map;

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
}
