//! A serde deserializer over the file and the variables. The type that is read says which keys exist, and so which variables count.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde::de::value::{MapAccessDeserializer, SeqDeserializer};
use serde::de::{DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, SeqAccess, Visitor};

use super::error::Source;
use super::fault::{Cause, Fault, without_values};
use super::file::{Item, Table, Value};
use super::spelling::{self, one_of};
use super::units;
use crate::base::CollectTree;

/// The stand-in that an attempt reads instead of a value that has failed before.
pub(super) enum Patch {
    /// Nothing, because the key has no value.
    Absent,
    /// Nothing, because the value is invalid.
    Invalid,
    /// A value that most types accept, because the key is required. The attempt then finds the next mistake.
    Placeholder(Item),
}

/// The state that the attempts to read a section share.
pub(super) struct Attempts<'a> {
    pub(super) section: &'a str,
    pub(super) patches: BTreeMap<String, Patch>,
    pub(super) seen: &'a RefCell<Seen>,
}

/// What the readers have passed.
#[derive(Default)]
pub(super) struct Seen {
    /// The values by their keys, in the notation of TOML.
    pub(super) values: BTreeMap<String, (String, Source)>,
    /// The variables of all keys, whether they are set or not.
    pub(super) variables: BTreeSet<String>,
    /// The keys that no type has.
    pub(super) unknown: BTreeMap<String, Unknown>,
    /// The keys of the file that a type has taken without naming them, as a map does.
    pub(super) free: BTreeMap<String, Source>,
}

pub(super) struct Unknown {
    pub(super) name: String,
    pub(super) source: Source,
    /// The keys of its table.
    pub(super) known: &'static [&'static str],
}

/// Reads the value of one key.
pub(super) struct Reader<'a> {
    pub(super) attempts: &'a Attempts<'a>,
    pub(super) key: String,
    pub(super) item: Option<&'a Item>,
    /// The variables that may set keys below this one.
    pub(super) below: Vec<(&'a str, &'a Item)>,
}

/// Returns whether the variable `name` can set a key below the one that `variable` sets.
pub(super) fn is_below(name: &str, variable: &str) -> bool {
    name.strip_prefix(variable).is_some_and(|rest| rest.starts_with('_'))
}

impl Reader<'_> {
    /// Adds this key to a fault that has none, and removes the values from a message of the program.
    pub(super) fn locate(&self, mut fault: Fault) -> Fault {
        if fault.at.is_none() {
            if let Cause::Custom(message) = &fault.cause {
                let items = self.item.into_iter().chain(self.below.iter().map(|(_, item)| *item));
                let message = without_values(message, &items.flat_map(Item::texts).collect::<Vec<_>>());
                fault.cause = Cause::Invalid(format!("cannot read the value: {message}"));
            }
            fault.at = Some((self.key.clone(), self.source()));
        }
        fault
    }

    fn source(&self) -> Source {
        self.item.map_or(Source::Program, |item| item.source.clone())
    }

    /// Records how the value was understood. A list is recorded as a whole.
    fn record(&self, value: impl Display) {
        if !self.key.contains('[') && !self.attempts.patches.contains_key(&self.key) {
            self.attempts.seen.borrow_mut().values.insert(self.key.clone(), (value.to_string(), self.source()));
        }
    }

    fn text(&self, expected: &str) -> Result<&str, Fault> {
        let item = self.item.ok_or(Cause::Absent)?;
        item.text().ok_or_else(|| Fault::expected(if let Value::Bytes = item.value { "UTF-8" } else { expected }))
    }

    fn parse<T: Display>(&self, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, Fault> {
        let value = parse(self.text(expected)?).ok_or_else(|| Fault::expected(expected))?;
        self.record(&value);
        Ok(value)
    }

    /// Returns a reader for each key that the table or a variable sets. `fields` are the keys of a struct.
    fn entries<'a>(&'a self, table: &'a Table, fields: Option<&'static [&'static str]>) -> Entries<'a> {
        let mut seen = self.attempts.seen.borrow_mut();
        let variable_of = |name: &str| spelling::variable(&spelling::key(&self.key, name));
        let mut names: Vec<String> = match fields {
            Some(fields) => fields.iter().map(|&field| field.to_owned()).collect(),
            None => table.keys().cloned().collect(),
        };
        if let Some(known) = fields {
            for (name, item) in table.iter().filter(|(name, _)| !known.contains(&name.as_str())) {
                let unknown = Unknown { name: name.clone(), source: item.source.clone(), known };
                seen.unknown.insert(spelling::key(&self.key, name), unknown);
            }
        } else {
            let values = table.iter().filter(|(_, item)| !matches!(item.value, Value::Table(_)));
            seen.free.extend(values.map(|(name, item)| (spelling::key(&self.key, name), item.source.clone())));
            let sets_entry = |variable: &str, (name, item): (&String, &Item)| {
                let own = variable_of(name);
                variable == own || matches!(item.value, Value::Table(_)) && is_below(variable, &own)
            };
            let new = self.below.iter().filter(|(variable, _)| !table.iter().any(|entry| sets_entry(variable, entry)));
            let prefix = variable_of("");
            names.extend(new.filter_map(|(variable, _)| variable.strip_prefix(&prefix)).map(str::to_ascii_lowercase));
        }
        let variables: BTreeSet<_> = names.iter().map(|name| variable_of(name)).collect_tree();
        let mut readers = Vec::new();
        for name in names {
            let (key, variable) = (spelling::key(&self.key, &name), variable_of(&name));
            let of_variable = self.below.iter().find(|(other, _)| *other == variable).map(|(_, item)| *item);
            let item = of_variable.or(table.get(&name));
            let mut below = self.below.clone();
            below.retain(|(other, _)| is_below(other, &variable) && !variables.contains(*other));
            let (item, below) = match self.attempts.patches.get(&key) {
                Some(Patch::Placeholder(item)) => (Some(item), Vec::new()),
                None if item.is_some() || !below.is_empty() => (item, below),
                _ => continue,
            };
            readers.push((name, Reader { attempts: self.attempts, key, item, below }));
        }
        seen.variables.extend(variables);
        Entries { readers: readers.into_iter(), value: None }
    }

    fn with_entries<T>(
        &self,
        fields: Option<&'static [&'static str]>,
        visit: impl FnOnce(Entries<'_>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let (inline, empty) = (self.item.and_then(Item::inline), Table::new());
        let entries = match (inline.as_ref().or(self.item.map(|item| &item.value)), fields) {
            (Some(Value::Table(table)), _) => self.entries(table, fields),
            (None, _) => self.entries(&empty, fields),
            (Some(_), Some(fields)) => return Err(Fault::expected(format_args!("a section with {}", one_of(fields)))),
            (Some(_), None) => return Err(Fault::expected("a section")),
        };
        if self.item.is_none() && entries.readers.len() == 0 && self.key != self.attempts.section {
            return Err(Cause::Absent.into());
        }
        visit(entries)
    }

    /// Returns a reader for each item of a list.
    fn elements<'a>(&'a self, items: &'a [Item]) -> Elements<'a> {
        let shown: Vec<_> =
            items.iter().map(|item| item.text().map_or("…".to_owned(), |text| format!("{text:?}"))).collect();
        self.record(format_args!("[{}]", shown.join(", ")));
        let reader = |(index, item)| Reader {
            attempts: self.attempts,
            key: format!("{}[{index}]", self.key),
            item: Some(item),
            below: Vec::new(),
        };
        let mut readers: Vec<_> = items.iter().enumerate().map(reader).collect();
        readers.retain(|reader| !self.attempts.patches.contains_key(&reader.key));
        Elements(readers.into_iter())
    }
}

/// Returns the list in a text. Commas and line breaks separate its items.
fn split(text: &str, source: &Source) -> Value {
    let parts = text.split([',', '\n']).map(str::trim).filter(|part| !part.is_empty());
    Value::List(parts.map(|part| Item { value: Value::Bare(part.to_owned()), source: source.clone() }).collect())
}

macro_rules! integers {
    ($($method:ident $visit:ident $type:ty),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
            let expected = match <$type>::BITS {
                ..32 => format!("a whole number from {} to {}", <$type>::MIN, <$type>::MAX),
                bits if <$type>::MIN == 0 => format!("a whole number that is not negative and fits in {bits} bits"),
                bits => format!("a whole number that fits in {bits} bits"),
            };
            visitor.$visit(self.parse(&expected, |text| {
                let (digits, radix) = units::digits(text);
                <$type>::from_str_radix(&digits, radix).ok()
            })?)
        }
    )*};
}

macro_rules! same_as {
    ($other:ident: $($method:ident($($argument:ty),*)),*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $argument,)* visitor: V) -> Result<V::Value, Fault> {
            self.$other(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &Reader<'_> {
    type Error = Fault;

    integers! {
        deserialize_u8 visit_u8 u8, deserialize_u16 visit_u16 u16, deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64, deserialize_u128 visit_u128 u128, deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16, deserialize_i32 visit_i32 i32, deserialize_i64 visit_i64 i64,
        deserialize_i128 visit_i128 i128
    }
    same_as!(deserialize_f64: deserialize_f32());
    same_as!(deserialize_str: deserialize_char(), deserialize_string(), deserialize_identifier());
    same_as!(deserialize_str: deserialize_bytes(), deserialize_byte_buf());
    same_as!(deserialize_seq: deserialize_tuple(usize), deserialize_tuple_struct(&'static str, usize));
    same_as!(deserialize_unit: deserialize_unit_struct(&'static str), deserialize_ignored_any());

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.item.map(|item| &item.value) {
            None | Some(Value::Table(_)) => self.deserialize_map(visitor),
            Some(Value::List(_)) => self.deserialize_seq(visitor),
            Some(Value::Bare(text)) => match toml::de::DeValue::parse(text).map(toml::Spanned::into_inner) {
                Ok(toml::de::DeValue::Boolean(_)) => self.deserialize_bool(visitor),
                Ok(toml::de::DeValue::Integer(_)) if text.starts_with('-') => self.deserialize_i64(visitor),
                Ok(toml::de::DeValue::Integer(_)) => self.deserialize_u64(visitor),
                Ok(toml::de::DeValue::Float(_)) => self.deserialize_f64(visitor),
                Ok(toml::de::DeValue::Array(_)) => self.deserialize_seq(visitor),
                _ => self.deserialize_str(visitor),
            },
            Some(Value::Quoted(_) | Value::Bytes) => self.deserialize_str(visitor),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_bool(self.parse("`true` or `false`", units::switch)?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_f64(self.parse("a number, such as `1.5`", |text| text.trim().replace('_', "").parse().ok())?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let text = self.text("one value, not a list or a section")?;
        self.record(format_args!("{text:?}"));
        visitor.visit_str(text)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        if self.item.is_none() && self.below.is_empty() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let item = self.item.ok_or(Cause::Absent)?;
        let spelled = item.inline().or_else(|| item.text().map(|text| split(text, &item.source)));
        let Value::List(items) = spelled.as_ref().unwrap_or(&item.value) else { return Err(Fault::expected("a list")) };
        let mut elements = self.elements(items);
        let value = visitor.visit_seq(&mut elements)?;
        match elements.0.len() {
            0 => Ok(value),
            left => Err(Fault::expected(format_args!("a list of {} items", items.len() - left))),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.with_entries(None, |entries| visitor.visit_map(entries))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        if (name, fields) == ("Duration", &["secs", "nanos"]) {
            let duration = match self.key.ends_with("_keep") {
                true => units::retention(self.text("a duration, such as `7d`")?),
                false => units::duration(self.text("a duration, such as `10s`")?),
            };
            let duration = duration.map_err(Cause::Invalid)?;
            self.record(format_args!("\"{}\"", humantime::format_duration(duration)));
            let parts = [duration.as_secs(), duration.subsec_nanos().into()];
            return visitor.visit_seq(SeqDeserializer::new(parts.into_iter()));
        }
        self.with_entries(Some(fields), |entries| visitor.visit_map(entries))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let Some(text) = self.item.filter(|item| item.inline().is_none()).and_then(Item::text) else {
            return self.with_entries(Some(variants), |entries| match entries.readers.len() {
                1 => visitor.visit_enum(MapAccessDeserializer::new(entries)),
                _ => Err(Fault::expected(format_args!("exactly one of {}", one_of(variants)))),
            });
        };
        let alike = || variants.iter().find(|variant| spelling::letters(variant) == spelling::letters(text));
        let variant = variants.iter().find(|variant| **variant == text).or_else(alike).copied().unwrap_or(text);
        self.record(format_args!("{variant:?}"));
        visitor.visit_enum(variant.into_deserializer())
    }
}

struct Entries<'a> {
    readers: std::vec::IntoIter<(String, Reader<'a>)>,
    value: Option<Reader<'a>>,
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Fault;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Fault> {
        let Some((name, value)) = self.readers.next() else { return Ok(None) };
        // The key of a map can be a number, too. Its `[` keeps the reader from recording the key as a value.
        let item = Item { value: Value::Quoted(name), source: value.source() };
        let key = Reader { attempts: value.attempts, key: "[".to_owned(), item: Some(&item), below: Vec::new() };
        let key = seed.deserialize(&key).map_err(|fault| value.locate(fault))?;
        self.value = Some(value);
        Ok(Some(key))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        let reader = self.value.take().ok_or(Cause::Absent)?;
        seed.deserialize(&reader).map_err(|fault| reader.locate(fault))
    }
}

struct Elements<'a>(std::vec::IntoIter<Reader<'a>>);

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Fault;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        self.0.next().map(|reader| seed.deserialize(&reader).map_err(|fault| reader.locate(fault))).transpose()
    }
}
