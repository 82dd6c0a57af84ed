//! Builds a [`Value`] from any type that serde can write.

use std::any::type_name;
use std::cell::Cell;
use std::fmt::{Debug, Display};

use serde::ser::{self, Serialize};

use super::{VALUE_DEPTH_MAX, Value};

#[derive(Debug, thiserror::Error)]
pub(super) enum Stop {
    #[error("the value is too large")]
    TooLarge,
    /// The text of such an error may quote a hidden value.
    #[error("a part cannot be written")]
    Failed,
}

impl ser::Error for Stop {
    fn custom<T: Display>(_: T) -> Self {
        Self::Failed
    }
}

type Built = Result<Value, Stop>;

#[derive(Clone, Copy)]
pub(super) struct Builder<'a> {
    /// The number of parts that may follow.
    room: &'a Cell<usize>,
    depth: usize,
}

impl<'a> Builder<'a> {
    pub(super) fn new(room: &'a Cell<usize>) -> Self {
        Self { room, depth: 0 }
    }

    /// Builds one part. The others are built even if this one fails, so that no hidden part is missed.
    pub(super) fn part<T: Serialize + ?Sized>(self, value: &T) -> Built {
        match value.serialize(self.enter()?) {
            Err(Stop::Failed) => Ok(Value::Unwritable),
            built => built,
        }
    }

    fn enter(self) -> Result<Self, Stop> {
        if self.room.get() == 0 || self.depth >= VALUE_DEPTH_MAX {
            return Err(Stop::TooLarge);
        }
        self.room.set(self.room.get() - 1);
        Ok(Self { depth: self.depth + 1, ..self })
    }

    fn parts(self, variant: Option<&'static str>) -> Result<Parts<'a>, Stop> {
        Ok(Parts { builder: self, variant, elements: Vec::new(), members: Vec::new() })
    }
}

fn literal(value: &dyn Debug) -> Built {
    Ok(Value::Literal(format!("{value:?}").into()))
}

fn of_variant(variant: Option<&'static str>, content: Value) -> Built {
    let Some(name) = variant else { return Ok(content) };
    Ok(Value::Object(vec![(Value::Text(name.into()), content)]))
}

/// Returns whether the elements of a collection with this type name have no lasting position. serde writes it like a `Vec`.
fn is_unordered(type_name: &str) -> bool {
    let outer = type_name.split('<').next().unwrap_or_default();
    outer.ends_with("HashSet") || outer.ends_with("BTreeSet") || outer.ends_with("BinaryHeap")
}

macro_rules! literals {
    ($($method:ident($type:ty))*) => {$(
        fn $method(self, value: $type) -> Built {
            literal(&value)
        }
    )*};
}

impl<'a> ser::Serializer for Builder<'a> {
    type Ok = Value;
    type Error = Stop;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    literals! {
        serialize_bool(bool) serialize_f32(f32) serialize_f64(f64)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
    }

    fn serialize_char(self, value: char) -> Built {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Built {
        Ok(Value::Text(value.into()))
    }

    fn serialize_bytes(self, value: &[u8]) -> Built {
        self.collect_seq(value)
    }

    fn serialize_none(self) -> Built {
        Ok(Value::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Built {
        Ok(match self.part(value)? {
            content @ (Value::Null | Value::Some(_)) => Value::Some(Box::new(content)),
            content => content,
        })
    }

    fn serialize_unit(self) -> Built {
        Ok(Value::Null)
    }

    fn serialize_unit_struct(self, _: &'static str) -> Built {
        Ok(Value::Null)
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Built {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Built {
        self.part(value)
    }

    fn serialize_newtype_variant<T>(self, _: &'static str, _: u32, variant: &'static str, value: &T) -> Built
    where
        T: Serialize + ?Sized,
    {
        of_variant(Some(variant), self.part(value)?)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Built {
        let mut parts = Vec::new();
        for element in elements {
            parts.push(self.part(&element)?);
        }
        Ok(if is_unordered(type_name::<I>()) { Value::Set(parts) } else { Value::List(parts) })
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'a>, Stop> {
        self.parts(None)
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<'a>, Stop> {
        self.parts(None)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Parts<'a>, Stop> {
        self.parts(None)
    }

    fn serialize_tuple_variant(self, _: &'static str, _: u32, name: &'static str, _: usize) -> Result<Parts<'a>, Stop> {
        self.parts(Some(name))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Parts<'a>, Stop> {
        self.parts(None)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Parts<'a>, Stop> {
        self.parts(None)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Parts<'a>, Stop> {
        self.parts(Some(name))
    }
}

/// A list or an object that is being built.
pub(super) struct Parts<'a> {
    builder: Builder<'a>,
    /// The variant whose content this is.
    variant: Option<&'static str>,
    elements: Vec<Value>,
    members: Vec<(Value, Value)>,
}

impl Parts<'_> {
    /// Begins a member. JSON has only texts as keys, also for numbers.
    fn add_key(&mut self, key: Value) {
        let key = if let Value::Literal(text) = key { Value::Text(text) } else { key };
        self.members.push((key, Value::Unwritable));
    }

    fn set_member(&mut self, value: Value) {
        if let Some((_, last)) = self.members.last_mut() {
            *last = value;
        }
    }
}

macro_rules! lists {
    ($($trait:ident::$method:ident)*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = Value;
            type Error = Stop;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Stop> {
                self.elements.push(self.builder.part(value)?);
                Ok(())
            }

            fn end(self) -> Built {
                of_variant(self.variant, Value::List(self.elements))
            }
        }
    )*};
}

lists! {
    SerializeSeq::serialize_element SerializeTuple::serialize_element
    SerializeTupleStruct::serialize_field SerializeTupleVariant::serialize_field
}

macro_rules! structs {
    ($($trait:ident)*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = Value;
            type Error = Stop;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Stop> {
                self.members.push((Value::Text(name.into()), self.builder.part(value)?));
                Ok(())
            }

            fn end(self) -> Built {
                of_variant(self.variant, Value::Object(self.members))
            }
        }
    )*};
}

structs! { SerializeStruct SerializeStructVariant }

impl ser::SerializeMap for Parts<'_> {
    type Ok = Value;
    type Error = Stop;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Stop> {
        self.add_key(self.builder.part(key)?);
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Stop> {
        self.set_member(self.builder.part(value)?);
        Ok(())
    }

    fn end(self) -> Built {
        Ok(Value::Object(self.members))
    }
}
