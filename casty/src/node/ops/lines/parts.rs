//! The fields and maps of an actor type, as functions over bytes. The rest of an import is the same code for all types.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::kinds;
use super::values::{KEY_BYTES, stored};
use super::write::Encoded;
use crate::actor::FromId;
use crate::base::EntityId;
use crate::cell::SNAPSHOT_BYTES_MAX;
use crate::codec::decode_stored;
use crate::codec::described::SelfDescribing;
use crate::ledger::{EFFECT_BYTES_MAX, MAP_VALUE_BYTES_MAX, SORT_KEY_BYTES_MAX};
use crate::state::declared::has_push;
use crate::state::json::{self, JsonError, Origin};
use crate::state::map::{Map, MapField, encode_entry, value_in};
use crate::state::visit::VisitFields;
use crate::state::{self, Layout, Persistent, RawMap, SortKey, Value, bytes_of, key_of, masked};
use crate::storage::mirror::Field;

/// A persistent field, which may be a map.
#[derive(Clone, Copy)]
pub(crate) struct Part {
    pub(crate) name: &'static str,
    /// The type of the field, or of the values of the map.
    pub(crate) value: ValueType,
    pub(crate) map: Option<MapType>,
}

#[derive(Clone, Copy)]
pub(crate) struct MapType {
    /// Its position among the maps.
    pub(super) position: usize,
    pub(crate) key: ValueType,
    pub(super) has_push: bool,
}

/// The type of a field, of a value in a map, or of a key.
#[derive(Clone, Copy)]
pub(crate) struct ValueType {
    encode: fn(&str, &Self) -> Result<Vec<u8>, JsonError>,
    value: fn(&[u8], bool) -> Result<Value, Opaque>,
    /// Describes a field of this type for a mirror.
    pub(crate) field: fn(&str) -> Field,
    pub(super) is_self_describing: bool,
    bytes_max: usize,
    origin: Origin,
}

/// Bytes that give no [`Value`], because they cannot be decoded or have too many parts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Opaque {
    pub(super) has_hidden_parts: bool,
}

impl ValueType {
    /// Returns the bytes in which the value of this JSON is stored.
    pub(super) fn encode(&self, json: &str) -> Result<Vec<u8>, JsonError> {
        let bytes = (self.encode)(json, self)?;
        if bytes.len() > self.bytes_max {
            return Err(JsonError::new(format_args!(
                "it takes {} bytes, and the limit is {}",
                bytes.len(),
                self.bytes_max
            )));
        }
        Ok(bytes)
    }

    /// Returns the same type for JSON that no tool has touched.
    pub(super) fn strict(self) -> Self {
        Self { origin: Origin::Node, ..self }
    }

    pub(super) fn value(&self, bytes: &[u8]) -> Result<Value, Opaque> {
        (self.value)(bytes, self.is_self_describing)
    }

    /// Returns whether two encodings are known to have the same value.
    pub(super) fn is_same(&self, one: &[u8], other: &[u8]) -> bool {
        one == other || self.value(one).is_ok_and(|one| self.value(other).is_ok_and(|other| is_same(&one, &other)))
    }
}

/// Returns whether two values are known to be equal.
pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    one.sorted() == other.sorted() && one.revealed().count(|part| *part == Value::Unwritable) == 0
}

fn encode_field<T: Serialize + DeserializeOwned>(json: &str, of: &ValueType) -> Result<Vec<u8>, JsonError> {
    let value: T = json::read_from(of.origin, json, of.is_self_describing, of.bytes_max)?;
    stored(&value, of.is_self_describing).map_err(JsonError::new)
}

fn encode_value<V: Serialize + DeserializeOwned>(json: &str, of: &ValueType) -> Result<Vec<u8>, JsonError> {
    let value: V = json::read_from(of.origin, json, false, of.bytes_max)?;
    Ok(value_in(&encode_entry(&value).map_err(JsonError::new)?).to_vec())
}

fn encode_key<K: SortKey + DeserializeOwned>(json: &str, _: &ValueType) -> Result<Vec<u8>, JsonError> {
    let key: K = match json::bytes_in(KEY_BYTES, json) {
        Some(bytes) => key_of(&bytes?).ok_or_else(|| JsonError::new("its bytes are no key of this map"))?,
        // serde may take more bytes for a key than its order does.
        None => json::read(json, false, MAP_VALUE_BYTES_MAX)?,
    };
    Ok(bytes_of::<K>(&key))
}

fn value_of<T: Serialize + DeserializeOwned>(bytes: &[u8], is_self_describing: bool) -> Result<Value, Opaque> {
    let value: Option<T> = match is_self_describing {
        true => decode_stored(bytes).ok().map(|SelfDescribing(value)| value),
        false => decode_stored(bytes).ok(),
    };
    shown(value.as_ref(), is_self_describing)
}

fn value_of_key<K: SortKey + Serialize>(bytes: &[u8], _: bool) -> Result<Value, Opaque> {
    shown(key_of::<K>(bytes).as_ref(), false)
}

fn shown<T: Serialize>(value: Option<&T>, is_self_describing: bool) -> Result<Value, Opaque> {
    let value = value.ok_or(Opaque { has_hidden_parts: true })?;
    Value::of(value).ok_or_else(|| Opaque { has_hidden_parts: masked(|| stored(value, is_self_describing)).1 })
}

/// Returns the most bytes that the fields of a state may take with the id of its entity.
pub(super) fn state_bytes_max(layout: &Layout) -> usize {
    if layout.events.is_some() { SNAPSHOT_BYTES_MAX } else { EFFECT_BYTES_MAX }
}

/// Returns the parts of an actor in the order of its fields.
pub(super) fn of<A: Persistent>() -> Vec<Part> {
    let mut parts = Parts(Vec::new());
    A::__visit(&mut parts);
    parts.0
}

struct Parts(Vec<Part>);

impl<A: Persistent> VisitFields<A> for Parts {
    fn field<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &'static str,
        is_self_describing: bool,
        _: fn(&A) -> &T,
    ) {
        let bytes_max = state_bytes_max(A::LAYOUT);
        let value = ValueType {
            encode: encode_field::<T>,
            value: value_of::<T>,
            field: kinds::of::<T>,
            is_self_describing,
            bytes_max,
            origin: Origin::AnyTool,
        };
        self.0.push(Part { name, value, map: None });
    }

    fn map<K, V>(&mut self, name: &'static str, _: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
        let value = ValueType {
            encode: encode_value::<V>,
            value: value_of::<V>,
            field: kinds::of::<V>,
            is_self_describing: false,
            bytes_max: MAP_VALUE_BYTES_MAX,
            origin: Origin::AnyTool,
        };
        let key = ValueType {
            encode: encode_key::<K>,
            value: value_of_key::<K>,
            field: kinds::of::<K>,
            bytes_max: SORT_KEY_BYTES_MAX,
            ..value
        };
        let position = self.0.iter().filter(|part| part.map.is_some()).count();
        self.0.push(Part { name, value, map: Some(MapType { position, key, has_push: has_push(K::__describe) }) });
    }
}

/// A part of a stored entity, as this program has it after its migrations.
#[derive(Clone, Copy)]
pub(super) enum StoredPart<'a> {
    Field(&'a [u8]),
    Map(&'a dyn StoredMap),
}

pub(super) trait StoredMap {
    fn raw(&self) -> &RawMap;

    /// Returns the value of an entry in the type of this program.
    fn value(&self, entry: &[u8]) -> Vec<u8>;
}

impl<K: SortKey + Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> StoredMap for Map<K, V> {
    fn raw(&self) -> &RawMap {
        MapField::raw(self)
    }

    fn value(&self, entry: &[u8]) -> Vec<u8> {
        // An entry that cannot be converted differs from every value.
        self.converted(entry).unwrap_or_else(|| entry.to_vec())
    }
}

/// Loads an entity, and passes each of its parts on. It passes none if the program cannot read the state.
pub(super) type Load = fn(&EntityId, &Encoded, &mut dyn FnMut(StoredPart<'_>)) -> bool;

pub(super) fn load<A: Persistent + FromId>(
    id: &EntityId,
    (state, events): &Encoded,
    take: &mut dyn FnMut(StoredPart<'_>),
) -> bool {
    let Some(mut actor) = A::create(id) else { return false };
    if state::rebuild(&mut actor, state, events).is_err() {
        return false;
    }
    A::__visit(&mut Loaded { actor: &actor, take });
    true
}

struct Loaded<'a, A> {
    actor: &'a A,
    take: &'a mut dyn FnMut(StoredPart<'_>),
}

impl<A> VisitFields<A> for Loaded<'_, A> {
    fn field<T: Serialize + DeserializeOwned>(&mut self, _: &'static str, is_self_describing: bool, get: fn(&A) -> &T) {
        // A field that cannot be encoded has no bytes, from which nothing is decoded either.
        (self.take)(StoredPart::Field(&stored(get(self.actor), is_self_describing).unwrap_or_default()));
    }

    fn map<K, V>(&mut self, _: &'static str, get: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
        (self.take)(StoredPart::Map(get(self.actor)));
    }
}
