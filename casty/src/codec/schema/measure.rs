//! Finds out whether a value in a readable format is too large to store, without decoding it.
//!
//! `{}` takes two bytes of JSON, and may take hundreds in memory. Each part counts with the fewest bytes in which it can be stored, so no
//! value is refused that fits.

use std::cell::Cell;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::{Kind, Node, Schema};

impl Schema {
    /// Returns whether the value in `input` would take more than `bytes_max` bytes. Its other mistakes are left to its type.
    pub(crate) fn exceeds<'de>(&self, input: impl Deserializer<'de>, is_described: bool, bytes_max: usize) -> bool {
        let room = Cell::new(Some(bytes_max));
        let _ = Measure { schema: self, node: self.nodes.first(), is_described, room: &room }.deserialize(input);
        room.get().is_none()
    }
}

/// Measures one part.
#[derive(Clone, Copy)]
struct Measure<'a> {
    schema: &'a Schema,
    /// `None` if the readable form of the type differs from the stored one.
    node: Option<&'a Node>,
    /// Whether the part is stored with its names and its structure.
    is_described: bool,
    /// The bytes that are left, or `None` if too many are taken.
    room: &'a Cell<Option<usize>>,
}

impl<'a> Measure<'a> {
    fn take<E: de::Error>(self, bytes: usize) -> Result<(), E> {
        self.room.set(self.room.get().and_then(|room| room.checked_sub(bytes)));
        self.room.get().map(drop).ok_or_else(|| E::custom("it is too large"))
    }

    fn kind(self) -> Kind {
        self.node.map_or(Kind::Unknown, |node| node.kind)
    }

    /// Returns the measure of the part at this position.
    fn part(self, position: Option<usize>) -> Self {
        let part = position.and_then(|position| self.node?.parts.get(position));
        Self { node: part.map(|part| &self.schema.nodes[part.slot]), ..self }
    }

    /// Skips the wrappers that a readable format does not show.
    fn content(mut self) -> Self {
        // A type may wrap itself.
        for _ in &self.schema.nodes {
            if !matches!(self.kind(), Kind::Option | Kind::Newtype | Kind::Described | Kind::Added) {
                break;
            }
            self.is_described |= self.kind() == Kind::Described;
            self = self.part(Some(0));
        }
        self
    }

    fn has_bytes(self) -> bool {
        self.is_described || !matches!(self.kind(), Kind::Unit | Kind::UnitStruct | Kind::Added)
    }
}

impl<'de> DeserializeSeed<'de> for Measure<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        input.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($method:ident($type:ty))*) => {$(
        fn $method<E: de::Error>(self, _: $type) -> Result<(), E> {
            // An added field takes no bytes while it has its default.
            self.take((self.kind() != Kind::Added).into())
        }
    )*};
}

impl<'de> Visitor<'de> for Measure<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    // A text takes no more memory than it has bytes in the input.
    scalars! { visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) visit_str(&str) }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.take(self.has_bytes().into())
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut list: S) -> Result<(), S::Error> {
        let this = self.content();
        let is_tuple = matches!(this.kind(), Kind::Tuple | Kind::TupleStruct | Kind::Struct);
        let mut count = 0;
        while list.next_element_seed(this.part(Some(if is_tuple { count } else { 0 })))?.is_some() {
            count += 1;
        }
        this.take((this.is_described || this.kind() == Kind::Seq || count == 0 && !is_tuple).into())
    }

    fn visit_map<M: MapAccess<'de>>(self, mut object: M) -> Result<(), M::Error> {
        let this = self.content();
        let parts = this.node.map_or(&[][..], |node| &node.parts);
        let mut count = 0;
        while let Some(name) = object.next_key::<String>()? {
            let is_map = this.kind() == Kind::Map;
            // A number as a key has fewer bytes than digits.
            this.take(
                usize::from(this.is_described || is_map) + usize::from(this.is_described && !is_map) * name.len(),
            )?;
            let position = if is_map { Some(1) } else { parts.iter().position(|part| part.is_named(&name)) };
            object.next_value_seed(this.part(position))?;
            count += 1;
        }
        if this.kind() != Kind::Struct {
            return this.take((this.is_described || this.kind() != Kind::Unknown || count == 0).into());
        }
        if this.is_described {
            return this.take(1);
        }
        // A field that is missing is stored with its default.
        let stored = (0..parts.len()).filter(|position| this.part(Some(*position)).has_bytes()).count();
        this.take(stored.saturating_sub(count))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::IpAddr;

    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};
    use serde_json::json;

    use super::*;
    use crate::codec::described::SelfDescribing;
    use crate::codec::encode;

    #[derive(Serialize, Deserialize)]
    enum Payment {
        Cash,
        Card { limit: Option<u8>, holder: Option<String>, mark: () },
        Remote(IpAddr, BTreeMap<u64, (bool, ())>),
    }

    /// Returns the fewest bytes with which this JSON passes, and the bytes in which its value is stored.
    fn measured<T: Serialize + DeserializeOwned>(json: serde_json::Value) -> (usize, usize) {
        let schema = Schema::of::<T>();
        let least = (0..).find(|bytes| !schema.exceeds(&json, false, *bytes)).unwrap();
        (least, encode(&T::deserialize(&json).unwrap()).unwrap().len())
    }

    #[test]
    fn a_value_never_counts_for_more_than_it_takes_and_missing_fields_count() {
        assert_eq!(
            measured::<Vec<Payment>>(json!(["Cash", { "Card": { "limit": null, "holder": null, "mark": null } }])),
            (5, 5)
        );
        let (least, stored) = measured::<Payment>(json!({ "Remote": ["10.0.0.1", { "100": [true, null] }] }));
        assert!((5..=stored).contains(&least), "{least} of {stored}");
        let (least, stored) = measured::<SelfDescribing<serde_json::Value>>(json!([{ "a": 1 }, {}, []]));
        assert!((7..=stored).contains(&least), "{least} of {stored}");

        #[derive(Serialize, Deserialize)]
        struct Options {
            first: Option<u8>,
            second: Option<u8>,
            third: Option<u8>,
        }
        assert_eq!(measured::<Vec<Options>>(json!([{}, {}])), (7, 7));
    }
}
