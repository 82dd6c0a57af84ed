//! Serializes the message of a `#[message]` method exactly as serde's derives would. Their code would be expanded again for each method
//! in each `cargo check`.
//!
//! The fields are a list of nested pairs: `(A, (B, ()))`. A message without fields is a unit struct.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{self, DeserializeOwned, DeserializeSeed, Expected, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserializer, Serialize, Serializer};

/// The names of fields.
type Names = &'static [&'static str];

/// The serde code of a message with the fields `L`. If one lacks serde support, the compiler uses [`NotArguments`].
#[derive(Debug)]
pub struct Arguments<L>(PhantomData<L>);

impl<L: List> Arguments<L> {
    /// Serializes the fields as the struct `name`.
    #[inline(always)]
    pub fn casty_write<S: Serializer>(
        to: S,
        name: &'static str,
        fields: Names,
        values: L::Borrowed<'_>,
    ) -> Result<S::Ok, S::Error> {
        if L::LEN == 0 {
            return to.serialize_unit_struct(name);
        }
        let mut to = to.serialize_struct(name, L::LEN)?;
        L::write(values, fields, &mut to)?;
        to.end()
    }

    /// Deserializes the struct `name`, which `make` creates from its fields.
    #[inline(always)]
    pub fn casty_read<'de, D: Deserializer<'de>, M>(
        from: D,
        name: &'static str,
        fields: Names,
        make: impl FnOnce(L) -> M,
    ) -> Result<M, D::Error> {
        let visitor = Struct { name, fields, make, types: PhantomData };
        if const { L::LEN == 0 } {
            from.deserialize_unit_struct(name, visitor)
        } else {
            from.deserialize_struct(name, fields, visitor)
        }
    }
}

/// The fallback for [`Arguments`], in a program that a check refuses.
pub trait NotArguments<L> {
    /// Never runs.
    fn casty_write<S, V, R>(_: S, _: &str, _: Names, _: V) -> R {
        unreachable!()
    }

    /// Never runs.
    fn casty_read<D, M, R>(_: D, _: &str, _: Names, _: impl FnOnce(L) -> M) -> R {
        unreachable!()
    }
}

impl<L> NotArguments<L> for Arguments<L> {}

/// The last fields of a message. Each function gets the names of only these fields.
pub trait List: Sized + 'static {
    /// The number of fields.
    const LEN: usize;
    /// The list of references to the fields.
    type Borrowed<'a>;
    /// The list of an `Option` for each field.
    type Found: Default;

    /// Writes each field.
    fn write<S: SerializeStruct>(values: Self::Borrowed<'_>, names: Names, to: &mut S) -> Result<(), S::Error>;

    /// Reads the fields in their order. The struct `name` has `total` fields.
    fn read<'de, A: SeqAccess<'de>>(from: &mut A, name: &str, total: usize) -> Result<Self, A::Error>;

    /// Reads the value of the field at a position, or skips the value if there is no such field.
    fn read_at<'de, A: MapAccess<'de>>(
        from: &mut A,
        at: usize,
        names: Names,
        found: &mut Self::Found,
    ) -> Result<(), A::Error>;

    /// Returns the fields, unless one is missing that is no `Option`.
    fn complete<E: de::Error>(found: Self::Found, names: Names) -> Result<Self, E>;
}

impl List for () {
    const LEN: usize = 0;
    type Borrowed<'a> = ();
    type Found = ();

    #[inline(always)]
    fn write<S: SerializeStruct>((): (), _: Names, _: &mut S) -> Result<(), S::Error> {
        Ok(())
    }

    #[inline(always)]
    fn read<'de, A: SeqAccess<'de>>(_: &mut A, _: &str, _: usize) -> Result<(), A::Error> {
        Ok(())
    }

    fn read_at<'de, A: MapAccess<'de>>(from: &mut A, _: usize, _: Names, (): &mut ()) -> Result<(), A::Error> {
        from.next_value().map(|IgnoredAny| ())
    }

    fn complete<E: de::Error>((): (), _: Names) -> Result<(), E> {
        Ok(())
    }
}

impl<T: Serialize + DeserializeOwned + 'static, Rest: List> List for (T, Rest) {
    const LEN: usize = 1 + Rest::LEN;
    type Borrowed<'a> = (&'a T, Rest::Borrowed<'a>);
    type Found = (Option<T>, Rest::Found);

    #[inline(always)]
    fn write<S: SerializeStruct>(values: Self::Borrowed<'_>, names: Names, to: &mut S) -> Result<(), S::Error> {
        to.serialize_field(names[0], values.0)?;
        Rest::write(values.1, &names[1..], to)
    }

    #[inline(always)]
    fn read<'de, A: SeqAccess<'de>>(from: &mut A, name: &str, total: usize) -> Result<Self, A::Error> {
        match from.next_element()? {
            Some(first) => Ok((first, Rest::read(from, name, total)?)),
            None => Err(de::Error::invalid_length(total - Self::LEN, &Elements { name, total })),
        }
    }

    fn read_at<'de, A: MapAccess<'de>>(
        from: &mut A,
        at: usize,
        names: Names,
        found: &mut Self::Found,
    ) -> Result<(), A::Error> {
        if at > 0 {
            return Rest::read_at(from, at - 1, &names[1..], &mut found.1);
        }
        if found.0.is_some() {
            return Err(de::Error::duplicate_field(names[0]));
        }
        found.0 = Some(from.next_value()?);
        Ok(())
    }

    fn complete<E: de::Error>(found: Self::Found, names: Names) -> Result<Self, E> {
        let first = match found.0 {
            Some(first) => first,
            None => T::deserialize(Missing(names[0], PhantomData::<E>))?,
        };
        Ok((first, Rest::complete::<E>(found.1, &names[1..])?))
    }
}

/// The visitor of a message. The tracers of shapes tell types apart by the names of their visitors, so it names `M`.
/// `codec::shape` knows its path.
struct Struct<M, L, F> {
    name: &'static str,
    fields: Names,
    make: F,
    types: PhantomData<(M, L)>,
}

impl<'de, M, L: List, F: FnOnce(L) -> M> Visitor<'de> for Struct<M, L, F> {
    type Value = M;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if L::LEN == 0 { "unit struct " } else { "struct " })?;
        f.write_str(self.name)
    }

    #[inline]
    fn visit_unit<E: de::Error>(self) -> Result<M, E> {
        if const { L::LEN > 0 } {
            return Err(E::invalid_type(de::Unexpected::Unit, &self));
        }
        L::complete(L::Found::default(), self.fields).map(self.make)
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<M, A::Error> {
        if const { L::LEN == 0 } {
            return Err(de::Error::invalid_type(de::Unexpected::Seq, &self));
        }
        L::read(&mut from, self.name, L::LEN).map(self.make)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<M, A::Error> {
        if const { L::LEN == 0 } {
            return Err(de::Error::invalid_type(de::Unexpected::Map, &self));
        }
        let mut found = L::Found::default();
        while let Some(field) = from.next_key_seed(Key(self.fields))? {
            L::read_at(&mut from, field as usize, self.fields, &mut found)?;
        }
        L::complete(found, self.fields).map(self.make)
    }
}

/// The expected length of a struct, in an error.
struct Elements<'a> {
    name: &'a str,
    total: usize,
}

impl Expected for Elements<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "struct {} with {} element{}", self.name, self.total, if self.total == 1 { "" } else { "s" })
    }
}

/// The position of a field. The tracer of schemas knows the identifiers of serde's derives by this name, and compares their discriminants.
/// A message with more fields gets those derives.
#[derive(Clone, Copy)]
enum __Field {
    F0,
    F1,
    F2,
    F3,
    F4,
    F5,
    F6,
    F7,
    F8,
    F9,
    F10,
    F11,
    F12,
    F13,
    F14,
    F15,
    Unknown,
}

/// Reads the name or the number of a field.
struct Key(Names);

impl Key {
    fn find(&self, is_wanted: &dyn Fn(u64, &str) -> bool) -> __Field {
        use __Field::*;
        let mut fields = [F0, F1, F2, F3, F4, F5, F6, F7, F8, F9, F10, F11, F12, F13, F14, F15].into_iter().zip(self.0);
        fields.find(|(field, name)| is_wanted(*field as u64, name)).map_or(Unknown, |(field, _)| field)
    }
}

impl<'de> DeserializeSeed<'de> for Key {
    type Value = __Field;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<__Field, D::Error> {
        from.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Key {
    type Value = __Field;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("field identifier")
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<__Field, E> {
        Ok(self.find(&|at, _| at == number))
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<__Field, E> {
        self.visit_bytes(name.as_bytes())
    }

    fn visit_bytes<E: de::Error>(self, name: &[u8]) -> Result<__Field, E> {
        Ok(self.find(&|_, field| field.as_bytes() == name))
    }
}

/// The value of a field that the input lacks: `None` for an `Option`, and otherwise an error.
struct Missing<E>(&'static str, PhantomData<E>);

impl<'de, E: de::Error> Deserializer<'de> for Missing<E> {
    type Error = E;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, E> {
        Err(E::missing_field(self.0))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        visitor.visit_none()
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }
}
