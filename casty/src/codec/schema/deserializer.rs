//! A deserializer that gives a type sample values, and reports to the [`Tracer`] what the type asks for.
//!
//! The generic functions here are compiled once for each type that a program sends or stores. So they decide nothing.

use std::any::type_name;
use std::fmt::{self, Display};
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::mem::discriminant;

use serde::de::value::SeqDeserializer;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;

use super::Kind;
use super::tracer::{Ask, Key, Plan, Tracer};

/// Decodes one sample value of `T`.
pub(super) fn run<T: DeserializeOwned>(tracer: &mut Tracer) {
    drop(part(tracer, 0, PhantomData::<T>));
}

/// Why the decoding of a sample value has ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Halt {
    /// The tracer has ended it.
    Stopped,
    /// The type has rejected the sample.
    Rejected,
    /// A struct needs this field.
    Missing(&'static str),
    /// A struct has received the field with this name twice.
    Duplicate(&'static str),
}

impl Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the sample value is not accepted")
    }
}

impl std::error::Error for Halt {}

impl de::Error for Halt {
    fn custom<T: Display>(_: T) -> Self {
        Self::Rejected
    }

    fn missing_field(field: &'static str) -> Self {
        Self::Missing(field)
    }

    fn duplicate_field(field: &'static str) -> Self {
        Self::Duplicate(field)
    }
}

/// Decodes a part of the current value.
fn part<'de, S: DeserializeSeed<'de>>(tracer: &mut Tracer, index: usize, seed: S) -> Result<S::Value, Halt> {
    let depth = tracer.enter(index)?;
    let value = seed.deserialize(&mut *tracer);
    tracer.leave(depth, value.as_ref().err().copied());
    value
}

/// Describes a request of the visitor `V`.
fn ask<'de, V: Visitor<'de>>(kind: Kind, name: &'static str, length: usize, names: &'static [&'static str]) -> Ask {
    // The name of a visitor alone is not enough: all `#[message]` types of a module have the same.
    Ask { kind, name, length, names, visitor: [type_name::<V>(), type_name::<V::Value>()] }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $kind:ident),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
            visitor.$visit(self.leaf(Kind::$kind)?.number.into())
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Tracer {
    type Error = Halt;

    numbers! {
        deserialize_u8 visit_u8 U8, deserialize_u16 visit_u16 U16, deserialize_u32 visit_u32 U32, deserialize_u64 visit_u64 U64,
        deserialize_u128 visit_u128 U128, deserialize_i16 visit_i16 I16, deserialize_i32 visit_i32 I32,
        deserialize_i64 visit_i64 I64, deserialize_i128 visit_i128 I128, deserialize_f32 visit_f32 F32,
        deserialize_f64 visit_f64 F64
    }

    fn deserialize_i8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        visitor.visit_i8(self.leaf(Kind::I8)?.number.cast_signed())
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        visitor.visit_bool(self.leaf(Kind::Bool)?.number == 1)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        self.leaf(Kind::Char)?;
        visitor.visit_char('a')
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        visitor.visit_borrowed_str(self.text(type_name::<V::Value>())?.text)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        visitor.visit_borrowed_bytes(self.leaf(Kind::Bytes)?.bytes)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        self.leaf(Kind::Unit)?;
        visitor.visit_unit()
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        if let Some(index) = self.next_tag() {
            return visitor.visit_seq(Tag(self, index));
        }
        match self.any(type_name::<V::Value>())?.text {
            "" => visitor.visit_seq(SeqDeserializer::new(std::iter::once(()))),
            text => visitor.visit_borrowed_str(text),
        }
    }

    forward_to_deserialize_any! { identifier ignored_any }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        if self.begin(&ask::<V>(Kind::Option, "", 1, &[]))? == Plan::Nothing {
            return visitor.visit_none();
        }
        self.enter(0)?;
        visitor.visit_some(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        self.begin(&ask::<V>(Kind::Seq, "", 1, &[]))?;
        visitor.visit_seq(self)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        self.begin(&ask::<V>(Kind::Map, "", 2, &[]))?;
        visitor.visit_map(Entries(self))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Halt> {
        self.begin(&ask::<V>(Kind::Tuple, "", length, &[]))?;
        visitor.visit_seq(self)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Halt> {
        self.begin(&ask::<V>(Kind::UnitStruct, name, 0, &[]))?;
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Halt> {
        self.begin_newtype(ask::<V>(Kind::Newtype, name, 1, &[]))?;
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Halt> {
        self.begin(&ask::<V>(Kind::TupleStruct, name, length, &[]))?;
        visitor.visit_seq(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Halt> {
        match self.begin(&ask::<V>(Kind::Struct, name, 0, fields))? {
            Plan::ByName => visitor.visit_map(Fields(self)),
            Plan::InOrder | Plan::Nothing => visitor.visit_seq(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Halt> {
        self.begin(&ask::<V>(Kind::Enum, name, 0, variants))?;
        visitor.visit_enum(self)
    }

    fn is_human_readable(&self) -> bool {
        self.is_described()
    }
}

impl<'de> SeqAccess<'de> for Tracer {
    type Error = Halt;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Halt> {
        self.next_part().map(|index| part(self, index, seed)).transpose()
    }
}

/// A list that begins with the index of a variant. An enum with `tag` accepts that in place of a map.
struct Tag<'t>(&'t mut Tracer, u32);

impl<'de> SeqAccess<'de> for Tag<'_> {
    type Error = Halt;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Halt> {
        if let Ok(identifier) = seed.deserialize(Key::Index(self.1)) {
            self.0.count_tag(type_name::<S::Value>(), number_of(&identifier));
        }
        Err(Halt::Stopped)
    }
}

/// The entries of a map.
struct Entries<'t>(&'t mut Tracer);

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Halt;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Halt> {
        self.0.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Halt> {
        self.0.next_element_seed(seed)?.ok_or(Halt::Stopped)
    }

    /// Decodes the value even if the key rejects its sample.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>, Halt> {
        let (key, value) = (self.0.next_element_seed(key), self.0.next_element_seed(value));
        Ok(key?.zip(value?))
    }
}

/// Fields of a struct, with their names.
struct Fields<'t>(&'t mut Tracer);

impl<'de> MapAccess<'de> for Fields<'_> {
    type Error = Halt;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Halt> {
        self.0.next_key().map(|key| identify(self.0, key, seed)).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Halt> {
        self.0.next_element_seed(seed)?.ok_or(Halt::Stopped)
    }
}

/// Decodes the identifier of a field or a variant. serde derives an enum for the identifiers, so two names with the same discriminant are
/// aliases.
fn identify<'de, S: DeserializeSeed<'de>>(tracer: &mut Tracer, key: Key, seed: S) -> Result<S::Value, Halt> {
    let identifier = seed.deserialize(key);
    tracer.identified(type_name::<S::Value>(), identifier.as_ref().ok().map(number_of))?;
    identifier
}

/// Returns a number that differs for each variant of an identifier.
fn number_of<T>(identifier: &T) -> u64 {
    let mut number = Number(0);
    discriminant(identifier).hash(&mut number);
    number.0
}

/// Receives a discriminant, which offers no other way to its number.
struct Number(u64);

impl Hasher for Number {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |number, byte| number.rotate_left(8) ^ u64::from(*byte));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl<'de> Deserializer<'de> for Key {
    type Error = Halt;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Halt> {
        match self {
            Self::Name(name) => visitor.visit_borrowed_str(name),
            Self::Index(index) => visitor.visit_u32(index),
        }
    }

    forward_to_deserialize_any! {
        bool u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

impl<'de> EnumAccess<'de> for &mut Tracer {
    type Error = Halt;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Halt> {
        let key = self.next_key().ok_or(Halt::Stopped)?;
        let variant = identify(self, key, seed)?;
        let index = self.next_part().ok_or(Halt::Stopped)?;
        self.enter(index)?;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Tracer {
    type Error = Halt;

    fn unit_variant(self) -> Result<(), Halt> {
        self.begin(&Ask::variant(Kind::UnitStruct, 0)).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Halt> {
        self.begin(&Ask::variant(Kind::Newtype, 1))?;
        part(self, 0, seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Halt> {
        self.deserialize_tuple_struct("", length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value, Halt> {
        self.deserialize_struct("", fields, visitor)
    }
}
