//! Reads one line of an import. Its errors are for the operator who has written the line.

use std::fmt;

use bytes::Bytes;
use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::values::{self, without_place};
use super::{JsonLines, names};
use crate::base::{label, list};
use crate::cell::SNAPSHOT_BYTES_MAX;
use crate::ledger::{EFFECT_BYTES_MAX, MAP_VALUE_BYTES_MAX, SORT_KEY_BYTES_MAX};
use crate::state::declared::has_push;
use crate::state::map::{Map, empty_map, encode_entry};
use crate::state::visit::VisitFields;
use crate::state::{Persistent, SortKey, bytes_of, split_name, value_bytes};

/// The meaning of a line.
pub(super) enum Read {
    /// The fields and maps. Those that the line keeps are missing.
    Fields(Vec<Field>),
    /// An entry, with the name and the position of its map.
    Entry { map: &'static str, position: usize, key: Vec<u8>, entry: Bytes },
}

/// The new value of a field, or a map without its entries.
pub(super) struct Field {
    pub(super) stored_name: String,
    pub(super) value: Bytes,
    /// The number of entries that the line announces for a map.
    pub(super) len: Option<u64>,
}

impl Field {
    pub(super) fn is_map(&self) -> bool {
        !split_name(&self.stored_name).1.is_empty()
    }
}

/// Returns the stored bytes for the JSON of a field or a map, and the length of a map.
type Encode<'a, 'json> = &'a dyn Fn(&'json str) -> Result<(Vec<u8>, Option<u64>), String>;

/// Reads the members of a line that follow its type and its id.
pub(super) type ReadLine = fn(&JsonLines, Object<'_>) -> Result<Read, String>;

/// The members of a JSON object that have not been taken yet.
#[derive(Default)]
pub(super) struct Object<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members;

        impl<'de> Visitor<'de> for Members {
            type Value = Object<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
                std::iter::from_fn(|| map.next_entry().transpose()).collect::<Result<_, _>>().map(Object)
            }
        }

        deserializer.deserialize_map(Members)
    }
}

impl<'a> Object<'a> {
    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(member, _)| member == name)
    }

    /// Takes the JSON of a member.
    pub(super) fn take(&mut self, name: &str) -> Result<Option<&'a str>, String> {
        let mut found = self.0.extract_if(.., |(member, _)| member == name);
        match (found.next(), found.next()) {
            (_, Some(_)) => Err(format!("it has `{name}` twice")),
            (first, None) => Ok(first.map(|(_, value)| value.get())),
        }
    }

    /// Takes and decodes a member that the line must have.
    pub(super) fn need<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, String> {
        let json = self.take(name)?.ok_or_else(|| format!("it lacks `{name}`"))?;
        values::read(json, false).map_err(|why| format!("`{name}` is wrong: {why}"))
    }

    /// Takes a member that is an object. A missing one is empty.
    fn object(&mut self, name: &str) -> Result<Self, String> {
        self.take(name)?.map_or_else(|| Ok(Self::default()), |json| Self::parse(name, json))
    }

    fn parse(name: &str, json: &'a str) -> Result<Self, String> {
        serde_json::from_str(json).map_err(|error| format!("`{name}` is wrong: {}", without_place(&error)))
    }

    /// Fails if a member is left. `place` names the object, and `allowed` its members.
    fn end(&self, place: &str, allowed: impl fmt::Display) -> Result<(), String> {
        match self.0.first() {
            Some((name, _)) => Err(format!("{place} has the unknown member `{}`; use {allowed}", label(name))),
            None => Ok(()),
        }
    }
}

pub(super) fn line<A: Persistent>(lines: &JsonLines, mut line: Object<'_>) -> Result<Read, String> {
    if line.has("map") {
        let mut entry = Entry::of(line)?;
        A::__visit(&mut entry);
        return entry.finish();
    }
    let mut fields = Fields::of(lines, &mut line)?;
    A::__visit(&mut fields);
    fields.finish(lines)
}

/// The first line of an entity.
struct Fields<'a> {
    fields: Object<'a>,
    /// Whether `fields` are those of the member `set`, so that all others keep their values.
    is_partial: bool,
    maps: Object<'a>,
    hidden: Object<'a>,
    read: Vec<Field>,
    visited: usize,
    /// The first field that the line does not name, and the member in which it belongs.
    missing: Option<(&'static str, &'static str)>,
    error: Option<String>,
}

impl<'a> Fields<'a> {
    fn of(lines: &JsonLines, line: &mut Object<'a>) -> Result<Self, String> {
        let version = line.need::<u32>("version");
        let is_partial = line.has("set");
        let (fields, maps, hidden) = match is_partial {
            true => (line.object("set")?, Object::default(), Object::default()),
            false => (line.object("fields")?, line.object("maps")?, line.object("hidden")?),
        };
        line.end("the line", "`type`, `id`, `version`, and either `set` or `fields`, `maps` and `hidden`")?;
        let version = version?;
        let own = lines.layout.version;
        if version != own {
            return Err(format!(
                "it has version {version} of the state, and this program has {own}; export it again, or adapt its fields and its `version`"
            ));
        }
        Ok(Self { fields, is_partial, maps, hidden, read: Vec::new(), visited: 0, missing: None, error: None })
    }

    /// Adds a field that `encode` makes from its JSON, unless the line keeps the stored value.
    fn add(&mut self, name: &'static str, is_map: bool, encode: Encode<'_, 'a>) {
        self.visited += 1;
        let (object, member, suffix) =
            if is_map { (&mut self.maps, "maps", "[]") } else { (&mut self.fields, "fields", "") };
        let encoded = match (object.take(name), self.hidden.take(name)) {
            (Err(why), _) | (_, Err(why)) => Err(why),
            (Ok(Some(_)), Ok(Some(_))) => Err(format!("it has `{name}` in `{member}` and in `hidden`; remove one")),
            (Ok(Some(json)), Ok(None)) => encode(json).map_err(|why| format!("`{name}` is wrong: {why}")),
            (Ok(None), Ok(Some(_))) => return,
            (Ok(None), Ok(None)) if self.is_partial => return,
            (Ok(None), Ok(None)) => {
                self.missing.get_or_insert((name, member));
                return;
            }
        };
        match encoded {
            Ok((bytes, len)) => {
                self.read.push(Field { stored_name: format!("{name}{suffix}"), value: bytes.into(), len })
            }
            Err(why) => _ = self.error.get_or_insert(why),
        }
    }

    fn finish(self, lines: &JsonLines) -> Result<Read, String> {
        if self.visited != lines.layout.fields.len() {
            return Err("only `#[persistent]` lists the fields of a state".to_owned());
        }
        if let Some(error) = self.error {
            return Err(error);
        }
        // A misspelt name is also a missing one, and this error says more.
        let fields = if self.is_partial { "`set`" } else { "`fields`" };
        for (member, object) in [(fields, &self.fields), ("`maps`", &self.maps), ("`hidden`", &self.hidden)] {
            if !object.0.is_empty() {
                object.end(member, list(names(lines.layout).map(|name| format!("`{name}`")), "and"))?;
            }
        }
        if let Some((name, member)) = self.missing {
            return Err(format!("`{member}` lacks `{name}`; add it, or name it in `hidden` to keep its stored value"));
        }
        let bytes = self.read.iter().map(|field| field.stored_name.len() + field.value.len()).sum();
        let max = if lines.layout.events.is_some() { SNAPSHOT_BYTES_MAX } else { EFFECT_BYTES_MAX };
        check_size("its state", bytes, max)?;
        Ok(Read::Fields(self.read))
    }
}

impl<A> VisitFields<A> for Fields<'_> {
    fn field<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &'static str,
        is_self_describing: bool,
        _: fn(&A) -> &T,
    ) {
        self.add(name, false, &|json| {
            let value: T = values::read(json, is_self_describing)?;
            Ok((values::stored(&value, is_self_describing).map_err(|error| error.to_string())?, None))
        });
    }

    fn map<K, V>(&mut self, name: &'static str, _: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
        self.add(name, true, &|json| {
            let mut map: Object<'_> = serde_json::from_str(json).map_err(|error| without_place(&error))?;
            let highest = map.take("highest")?.map(key::<K>).transpose()?;
            let len = map.has("len").then(|| map.need("len")).transpose()?;
            map.end("it", "only `len` and `highest`, and a line for each entry")?;
            // An export of release 0.1.2 has the highest key of every map, and that may be one that had to be erased.
            let highest = if has_push(K::__describe) { highest } else { None };
            Ok((empty_map(highest).map_err(|error| error.to_string())?, len))
        });
    }
}

/// The line of an entry.
struct Entry<'a> {
    map: String,
    key: &'a str,
    value: &'a str,
    /// The number of maps so far.
    position: usize,
    read: Option<Result<Read, String>>,
}

impl<'a> Entry<'a> {
    fn of(mut line: Object<'a>) -> Result<Self, String> {
        let map: String = line.need("map")?;
        if line.take("hidden")?.is_some() {
            return Err(format!(
                "its entry has hidden parts; change single fields with `set`, or remove the lines of `{}` and move it from `maps` to `hidden`",
                label(&map)
            ));
        }
        let key = line.take("key")?;
        let value = line.take("value")?;
        line.end("the line", "`type`, `id`, `map`, `key` and `value`")?;
        Ok(Self {
            map,
            key: key.ok_or("it lacks `key`")?,
            value: value.ok_or("it lacks `value`")?,
            position: 0,
            read: None,
        })
    }

    fn finish(self) -> Result<Read, String> {
        self.read.unwrap_or_else(|| Err(format!("its type has no map `{}`", label(&self.map))))
    }
}

impl<A> VisitFields<A> for Entry<'_> {
    fn field<T: Serialize + DeserializeOwned>(&mut self, _: &'static str, _: bool, _: fn(&A) -> &T) {}

    fn map<K, V>(&mut self, name: &'static str, _: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
        if name == self.map {
            let read = || {
                let key = key::<K>(self.key).map_err(|why| format!("`key` is wrong: {why}"))?;
                let value: V = values::read(self.value, false).map_err(|why| format!("`value` is wrong: {why}"))?;
                let entry = encode_entry(&value).map_err(|error| error.to_string())?;
                check_size("its value", value_bytes(&entry), MAP_VALUE_BYTES_MAX)?;
                Ok(Read::Entry { map: name, position: self.position, key, entry })
            };
            self.read = Some(read());
        }
        self.position += 1;
    }
}

fn key<K: SortKey + DeserializeOwned>(json: &str) -> Result<Vec<u8>, String> {
    let key = bytes_of::<K>(&values::read::<K>(json, false)?);
    check_size("the key", key.len(), SORT_KEY_BYTES_MAX).map(|()| key)
}

fn check_size(what: &str, bytes: usize, max: usize) -> Result<(), String> {
    if bytes > max { Err(format!("{what} takes {bytes} bytes, and the limit is {max}")) } else { Ok(()) }
}
