//! Rewrites the lines of an earlier version of a state, with the migrations, defaults and conversions that its stored bytes would get.

use std::borrow::Cow;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::LineError;
use super::line::{Body, Entry, Line, Member, Place, Whole};
use super::values::{KEY_BYTES, VALUE_BYTES, may_have_placeholder, stored};
use super::{ImportError, JsonLines};
use crate::base::label;
use crate::ledger::MAP_VALUE_BYTES_MAX;
use crate::state::map::{InMap, Map, MapField, value_in};
use crate::state::visit::VisitFields;
use crate::state::{Form, OldField, OldState, Persistent, RawMap, SortKey, StateError, Value, json};

type Fields = Vec<(Box<str>, OldField)>;

/// The functions of an actor type that know its earlier versions.
#[derive(Clone, Copy)]
pub(super) struct History {
    migrate: fn(u32, Fields) -> Result<Fields, StateError>,
    visit: fn(&mut Earlier<'_, '_>),
}

impl History {
    pub(super) fn of<A: Persistent>() -> Self {
        Self { migrate: OldState::upgrade_line::<A>, visit: |earlier| A::__visit(earlier) }
    }
}

/// Gives the lines of one entity the version of the program.
pub(super) fn upgrade(of: &JsonLines, lines: &mut Vec<Line<'_>>) -> Result<(), ImportError> {
    let own = of.layout.version;
    let version =
        lines.iter().find_map(|line| if let Body::Whole(whole) = &line.body { Some(whole.version) } else { None });
    let mut is_earlier = false;
    for line in lines.iter_mut() {
        match &mut line.body {
            Body::Whole(whole) if whole.version < own => {
                is_earlier = true;
                migrate(of, whole).map_err(|cause| ImportError::wrong(line.number, cause.to_string()))?;
            }
            Body::Entry(entry) => {
                // The entries in the later parts of this entity would pass for those of today.
                if of.is_in_parts && entry.version.is_none() && version.is_some_and(|version| version < own) {
                    let cause =
                        "its entity has an earlier version and takes several parts; add the `version` to each entry";
                    return Err(ImportError::wrong(line.number, cause));
                }
                entry.version = entry.version.or(version).filter(|version| *version < own);
                if entry.version.is_some() {
                    is_earlier = true;
                    entry.map = of.layout.name_today(&entry.map).to_owned();
                }
            }
            Body::Whole(_) | Body::Edits(_) => {}
        }
    }
    if !is_earlier {
        return Ok(());
    }
    let is_removed = |entry: &Entry<'_>| entry.version.is_some() && of.layout.removed.contains(&&*entry.map);
    lines.retain(|line| !matches!(&line.body, Body::Entry(entry) if is_removed(entry)));
    let mut earlier = Earlier { of, lines, error: None };
    (of.history.visit)(&mut earlier);
    earlier.error.map_or(Ok(()), Err)
}

/// Passes the fields of a line through the migrations. Its maps only get their names of today.
fn migrate(of: &JsonLines, whole: &mut Whole<'_>) -> Result<(), LineError> {
    let mut fields = Vec::new();
    for mut member in std::mem::take(&mut whole.members) {
        let today = of.layout.name_today(&member.name);
        if member.place != Place::Maps && of.part(today).is_none_or(|(_, part)| part.map.is_none()) {
            let form = if member.place == Place::Hidden { Form::Masked } else { Form::Json };
            fields.push((member.name.into(), OldField { bytes: Bytes::from(member.json.into_owned()), form }));
        } else if !of.layout.removed.contains(&today) {
            member.name = today.to_owned();
            whole.members.push(member);
        }
    }

    let migrated = loop {
        let error = match (of.history.migrate)(whole.version, fields.clone()) {
            Ok(migrated) => break migrated,
            Err(error) => error,
        };
        // In a table, a line has the fields of other types too.
        let is_filler = |(name, value): &(Box<str>, OldField)| {
            matches!(&error, StateError::Unknown { field, .. } if **field == **name) && value.bytes == "null"
        };
        match fields.iter().position(is_filler) {
            Some(position) => fields.remove(position),
            None => return Err(LineError::Migration(whole.version, Box::new(error))),
        };
    };

    // A migration may compute with each field that it does not pass on.
    let is_passed_on =
        |field: &OldField| migrated.iter().any(|(_, other)| other.bytes.as_ptr() == field.bytes.as_ptr());
    let mut taken = fields.iter().filter(|(_, field)| field.form == Form::Json && !is_passed_on(field));
    let has_taken_placeholder = taken.any(|(_, field)| has_placeholder(&String::from_utf8_lossy(&field.bytes)));
    for (name, OldField { bytes, form }) in migrated {
        let json = match form {
            Form::Stored if has_taken_placeholder && has_hidden_parts(of, &name, &bytes) => {
                return Err(LineError::MigratedPlaceholder(whole.version));
            }
            Form::Stored => json::of_bytes(VALUE_BYTES, &bytes),
            Form::Json | Form::Masked => String::from_utf8_lossy(&bytes).into_owned(),
        };
        let place = if form == Form::Masked { Place::Hidden } else { Place::Fields };
        whole.members.push(Member { name: name.into(), place, json: json.into() });
    }
    Ok(())
}

/// Returns whether JSON has the text that stands for a hidden part.
fn has_placeholder(json: &str) -> bool {
    may_have_placeholder(json) && json::parse(json).map_or(true, |value| value.count(Value::is_placeholder) > 0)
}

/// Returns whether these bytes of a field, or of a value in a map, have hidden parts.
fn has_hidden_parts(of: &JsonLines, name: &str, bytes: &[u8]) -> bool {
    let Some((_, part)) = of.part(name) else { return false };
    part.value.value(bytes).map_or_else(|opaque| opaque.has_hidden_parts, |value| value.has_hidden_parts())
}

/// Adds the defaults to lines of an earlier version, and converts their entries.
struct Earlier<'a, 'text> {
    of: &'a JsonLines,
    lines: &'a mut Vec<Line<'text>>,
    error: Option<ImportError>,
}

impl Earlier<'_, '_> {
    /// Adds a member to the line of the entity, unless the line has it. Returns the number of that line if it has added one.
    fn add(&mut self, name: &str, place: Place, json: &dyn Fn() -> Option<String>) -> Option<u64> {
        let own = self.of.layout.version;
        self.lines.iter_mut().find_map(|line| {
            let Body::Whole(whole) = &mut line.body else { return None };
            if whole.version == own || whole.members.iter().any(|member| member.name == name) {
                return None;
            }
            whole.members.push(Member { name: name.to_owned(), place, json: json()?.into() });
            Some(line.number)
        })
    }

    fn add_map(&mut self, name: &str, default: &RawMap) {
        let len = default.header.len;
        let Some(number) = self.add(name, Place::Maps, &|| Some(format!(r#"{{"len":{len}}}"#))) else { return };
        for (key, entry) in default.entries_from(&[]) {
            let key = Cow::from(json::of_bytes(KEY_BYTES, &key));
            let value = Cow::from(json::of_bytes(VALUE_BYTES, value_in(&entry)));
            let entry = Entry { version: None, map: name.to_owned(), key, value, is_masked: false };
            self.lines.push(Line { number, is_exact: true, body: Body::Entry(entry) });
        }
    }

    fn convert(&mut self, map: &str, from: u32, convert: &dyn Fn(&str) -> Result<Vec<u8>, LineError>) {
        for line in self.lines.iter_mut() {
            let Body::Entry(entry) = &mut line.body else { continue };
            if entry.map != map || entry.version != Some(from) {
                continue;
            }
            let converted = match entry.is_masked {
                true => Err(LineError::HiddenValues),
                false => convert(&entry.value),
            };
            let converted = match converted {
                Ok(bytes) if has_placeholder(&entry.value) && has_hidden_parts(self.of, map, &bytes) => {
                    Err(LineError::TakenPlaceholder)
                }
                other => other,
            };
            match converted {
                Ok(bytes) => entry.value = json::of_bytes(VALUE_BYTES, &bytes).into(),
                Err(why) => {
                    let cause = format!("its value of version {from} cannot be converted for `{}`: {why}", label(&map));
                    self.error.get_or_insert(ImportError::wrong(line.number, cause));
                    return;
                }
            }
        }
    }
}

impl<A> VisitFields<A> for Earlier<'_, '_> {
    fn field<T: Serialize + DeserializeOwned>(&mut self, _: &'static str, _: bool, _: fn(&A) -> &T) {}

    fn map<K, V>(&mut self, _: &'static str, _: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
    }

    fn default<T: Serialize>(&mut self, name: &'static str, is_self_describing: bool, default: fn() -> T) {
        self.add(name, Place::Fields, &|| {
            Some(json::of_bytes(VALUE_BYTES, &stored(&default(), is_self_describing).ok()?))
        });
    }

    fn default_of_map<M: MapField>(&mut self, name: &'static str, default: fn() -> M) {
        self.add_map(name, default().raw());
    }

    fn conversion<O: DeserializeOwned, V: InMap>(&mut self, map: &'static str, from: u32, convert: fn(O) -> V) {
        self.convert(map, from, &|json| {
            let old = json::read(json, false, MAP_VALUE_BYTES_MAX)?;
            Ok(stored(&convert(old), false)?)
        });
    }
}
