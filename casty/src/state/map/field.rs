//! A map as a persistent field, as generated code uses it.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::raw::{RawRange, Saved};
use super::{Convert, Map, RawMap};
use crate::base::{Direction, Span};
use crate::codec::{DecodeError, Shape, decode_to_convert};
use crate::state::visit::VisitFields;
use crate::state::{OldState, ShowFields, SortKey, StateError, split_name};

/// How many entries of each end of a map an operator sees.
pub(crate) const SHOWN_ENTRIES: usize = 10;

/// The type of a field in `#[persistent(maps(…))]`.
#[diagnostic::on_unimplemented(
    message = "`maps(…)` names this field, and it is a `{Self}`",
    label = "this is not a `casty::data::Map`",
    note = "a `Vec` or a `BTreeMap` is an ordinary field: remove its name from `maps(…)`"
)]
pub trait MapField: Default {
    /// The type of the values.
    type Value;
    /// Describes the keys.
    const KEY: fn() -> String;
    /// Returns the shape of the values.
    const VALUE: fn() -> Shape;

    /// Returns the map without its types.
    fn raw(&self) -> &RawMap;

    /// Returns the map without its types.
    fn raw_mut(&mut self) -> &mut RawMap;

    /// Takes the map with this stored name out of a state. Returns `None` if the state does not have it.
    fn take(state: &mut OldState, name: &str, convert: Convert<Self::Value>) -> Result<Option<Self>, StateError>;

    /// Shows the size of the map, and its first and last entries.
    fn show(&self, name: &'static str, show: &mut impl ShowFields);

    /// Passes the field to `visit` with the types of its keys and values.
    fn visit<A>(name: &'static str, get: fn(&A) -> &Self, visit: &mut impl VisitFields<A>);

    /// Passes the function to `visit` that converts the values of the version `from`.
    fn visit_conversion<A, O: DeserializeOwned>(
        name: &'static str,
        from: u32,
        convert: fn(O) -> Self::Value,
        visit: &mut impl VisitFields<A>,
    );
}

/// The type of a key or a value.
#[diagnostic::on_unimplemented(
    message = "a `{Self}` cannot be stored in a map",
    label = "`{Self}` is not `Serialize` and `Deserialize`",
    note = "put `#[message]` on the definition of `{Self}`"
)]
pub trait InMap: Serialize + DeserializeOwned {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> InMap for T {}

#[derive(Serialize)]
struct Shown<K, V> {
    len: usize,
    bytes: u64,
    first: Vec<(K, V)>,
    last: Vec<(K, V)>,
}

impl<K, V> MapField for Map<K, V>
where
    K: SortKey + InMap,
    V: InMap,
{
    type Value = V;
    const KEY: fn() -> String = K::__describe;
    const VALUE: fn() -> Shape = Shape::of_written::<V>;

    fn raw(&self) -> &RawMap {
        &self.raw
    }

    fn raw_mut(&mut self) -> &mut RawMap {
        &mut self.raw
    }

    fn take(state: &mut OldState, name: &str, convert: Convert<V>) -> Result<Option<Self>, StateError> {
        Ok(take_raw(state, name)?.map(|raw| Self { raw, convert: Some(convert), key: PhantomData }))
    }

    fn show(&self, name: &'static str, show: &mut impl ShowFields) {
        let mut entries = RawRange::new(&self.raw, Span::default());
        let mut end = |direction| -> Vec<(K, V)> {
            let raw = std::iter::from_fn(|| entries.next(direction)).take(SHOWN_ENTRIES);
            // An entry that cannot be decoded is left out, because the error may quote a hidden value.
            raw.filter_map(|(key, entry)| self.try_pair(&key, &entry).ok()).collect()
        };
        let first = end(Direction::Up);
        let mut last = end(Direction::Down);
        last.reverse();
        show.field(name, &Shown { len: self.len(), bytes: self.bytes(), first, last });
    }

    fn visit<A>(name: &'static str, get: fn(&A) -> &Self, visit: &mut impl VisitFields<A>) {
        visit.map(name, get);
    }

    fn visit_conversion<A, O: DeserializeOwned>(
        name: &'static str,
        from: u32,
        convert: fn(O) -> V,
        visit: &mut impl VisitFields<A>,
    ) {
        visit.conversion(name, from, convert);
    }
}

fn take_raw(state: &mut OldState, name: &str) -> Result<Option<RawMap>, StateError> {
    if !state.names().any(|stored| stored == name) {
        return Ok(None);
    }
    let earlier = (!state.is_current()).then(|| state.version());
    let mut map = RawMap::restored(state.__load::<Saved>(name)?, earlier);
    map.program = state.own_version();
    map.watch_variants(split_name(name).0);
    Ok(Some(map))
}

/// Decodes a value of an earlier version, and converts it. Generated code calls this function.
pub fn convert_entry<O: DeserializeOwned, V>(bytes: &[u8], convert: fn(O) -> V) -> Option<Result<V, DecodeError>> {
    Some(decode_to_convert(bytes).map(convert))
}
