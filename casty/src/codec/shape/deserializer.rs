//! A deserializer that records what a type asks for.

use std::any::type_name;

use serde::de::value::Error;
use serde::de::{
    DeserializeSeed, EnumAccess, Error as _, IntoDeserializer, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::{Deserializer, forward_to_deserialize_any};

use super::nodes::{Key, Node, Slot};
use super::parts::{Collection, Parts, Slots, inconsistent};
use super::tracer::Tracer;

/// Deserializes one part of a sample value, and records its shape in `slot`.
///
/// The generic functions here are compiled once for each type that a program sends or stores. So they do little, and
/// leave the rest to the [`Tracer`].
pub(super) struct RecordingDeserializer<'t> {
    tracer: &'t mut Tracer,
    slot: Slot,
}

impl<'t> RecordingDeserializer<'t> {
    /// Creates the deserializer of the type itself.
    pub(super) fn root(tracer: &'t mut Tracer) -> Self {
        Self { tracer, slot: 0 }
    }

    fn leaf(&mut self, name: &'static str) {
        self.tracer.nodes.learn(self.slot, |_| Node::Leaf(name));
    }

    /// Deserializes a struct.
    fn structure<'de, V: Visitor<'de>>(self, name: &'static str, parts: Parts, visitor: V) -> Result<V::Value, Error> {
        let tracer = self.tracer;
        let key = if matches!(parts, Parts::Unit) { type_name::<V>() } else { key_of(type_name::<V>()) };
        tracer.begin_struct(self.slot, key, name)?;
        let value = read(tracer, (key, 0), parts, visitor);
        tracer.leave();
        value
    }
}

/// Returns the key of a struct or an enum, from the name of its visitor.
///
/// Messages with fields have their module as their key. In the releases, their visitors have one name in each module, so a summary takes
/// them for one type. Stored fingerprints depend on that.
fn key_of(visitor: &'static str) -> Key {
    let of_type = || visitor.split_once("::_::__Copy>::deserialize::__Visitor")?.0.split_once("::_::_::<impl ");
    let of_method = || {
        // The message is `module::__account_msg_1f::Rename`.
        let (message, _) = visitor.strip_prefix("casty::actor::generated::arguments::Struct<")?.split_once(", (")?;
        message.rsplit_once("::")?.0.rsplit_once("::")
    };
    of_type().or_else(of_method).map_or(visitor, |(module, _)| module)
}

/// Deserializes the parts of a struct or a variant.
fn read<'de, V: Visitor<'de>>(
    tracer: &mut Tracer,
    variant: (Key, usize),
    parts: Parts,
    visitor: V,
) -> Result<V::Value, Error> {
    let slots = tracer.parts(variant, parts)?;
    match parts {
        Parts::Unit => visitor.visit_unit(),
        Parts::Newtype => visitor.visit_newtype_struct(RecordingDeserializer { slot: slots.only()?, tracer }),
        Parts::Tuple(_) | Parts::Struct(_) => visitor.visit_seq(Sequence { tracer, slots }),
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $name:literal)*) => {
        $(fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
            self.leaf($name);
            visitor.$visit(self.tracer.sample.number.into())
        })*
    };
}

impl<'de> Deserializer<'de> for RecordingDeserializer<'_> {
    type Error = Error;

    numbers! {
        deserialize_i16 visit_i16 "i16"
        deserialize_i32 visit_i32 "i32"
        deserialize_i64 visit_i64 "i64"
        deserialize_i128 visit_i128 "i128"
        deserialize_u8 visit_u8 "u8"
        deserialize_u16 visit_u16 "u16"
        deserialize_u32 visit_u32 "u32"
        deserialize_u64 visit_u64 "u64"
        deserialize_u128 visit_u128 "u128"
        deserialize_f32 visit_f32 "f32"
        deserialize_f64 visit_f64 "f64"
    }

    fn deserialize_i8<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.leaf("i8");
        visitor.visit_i8(self.tracer.sample.number.cast_signed())
    }

    fn deserialize_bool<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.leaf("bool");
        visitor.visit_bool(self.tracer.sample.number == 1)
    }

    fn deserialize_char<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.leaf("char");
        visitor.visit_char('a')
    }

    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.leaf("text");
        visitor.visit_borrowed_str(self.tracer.sample.text)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.leaf("bytes");
        visitor.visit_borrowed_bytes(self.tracer.sample.text.as_bytes())
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.leaf("()");
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let slots = self.tracer.begin_collection(self.slot, type_name::<V>(), Collection::Option)?;
        let value = match slots.only() {
            Ok(slot) => visitor.visit_some(RecordingDeserializer { tracer: self.tracer, slot }),
            Err(_) => visitor.visit_none(),
        };
        self.tracer.end_collection();
        value
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let slots = self.tracer.begin_collection(self.slot, type_name::<V>(), Collection::Seq)?;
        let value = visitor.visit_seq(Sequence { tracer: self.tracer, slots });
        self.tracer.end_collection();
        value
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let slots = self.tracer.begin_collection(self.slot, type_name::<V>(), Collection::Map)?;
        let value = visitor.visit_map(Sequence { tracer: self.tracer, slots });
        self.tracer.end_collection();
        value
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        let slots = self.tracer.begin_tuple(self.slot, length)?;
        let value = visitor.visit_seq(Sequence { tracer: self.tracer, slots });
        self.tracer.leave();
        value
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Error> {
        self.structure(name, Parts::Unit, visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Error> {
        self.structure(name, Parts::Newtype, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.structure(name, Parts::Tuple(length), visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.structure(name, Parts::Struct(fields), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let key = key_of(type_name::<V>());
        let variant = self.tracer.begin_enum(self.slot, key, name, variants)?;
        let value = visitor.visit_enum(ChosenVariant { tracer: &mut *self.tracer, key, variant });
        self.tracer.end_enum(key, variant, value.is_ok());
        value
    }

    /// The type asks the format what comes next, but casty's format is not self-describing.
    fn deserialize_any<V: Visitor<'de>>(mut self, _visitor: V) -> Result<V::Value, Error> {
        self.leaf("any");
        Err(Error::custom("the format is not self-describing"))
    }

    forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Deserializes consecutive values.
struct Sequence<'t> {
    tracer: &'t mut Tracer,
    slots: Slots,
}

impl<'de> SeqAccess<'de> for Sequence<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(slot) = self.slots.next() else { return Ok(None) };
        seed.deserialize(RecordingDeserializer { tracer: self.tracer, slot }).map(Some)
    }
}

impl<'de> MapAccess<'de> for Sequence<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.next_element_seed(seed)?.ok_or_else(inconsistent)
    }
}

/// Deserializes an enum value whose variant is chosen.
struct ChosenVariant<'t> {
    tracer: &'t mut Tracer,
    key: Key,
    variant: usize,
}

impl<'de> EnumAccess<'de> for ChosenVariant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let index = u32::try_from(self.variant).unwrap_or(u32::MAX);
        let index: serde::de::value::U32Deserializer<Error> = index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for ChosenVariant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.tracer.parts((self.key, self.variant), Parts::Unit).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        let slot = self.tracer.parts((self.key, self.variant), Parts::Newtype)?.only()?;
        seed.deserialize(RecordingDeserializer { tracer: self.tracer, slot })
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        read(self.tracer, (self.key, self.variant), Parts::Tuple(length), visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        read(self.tracer, (self.key, self.variant), Parts::Struct(fields), visitor)
    }
}
