//! Writes the lines of one entity.

use std::io::{self, Write};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::EntityError;
use super::values::{self, Json, Style};
use super::{JsonLines, digits};
use crate::actor::FromId;
use crate::base::EntityId;
use crate::codec::fields::version_of;
use crate::codec::tag;
use crate::entity::EntityTypes;
use crate::state::declared::has_push;
use crate::state::map::Map;
use crate::state::visit::VisitFields;
use crate::state::{self, NewerEntry, Persistent, SortKey, narrow};

/// If the line of an entity would be longer, its values are written as their bytes. An import takes lines of up to 24 MiB.
const READABLE_LINE_BYTES: usize = 23 << 20;

/// Why the lines of an entity are missing or incomplete. No error has a value of the state.
pub(crate) enum Unwritten {
    Entity(EntityError),
    Output(io::Error),
}

/// The state of an entity, and the events after it.
pub(crate) type Encoded = (Bytes, Vec<Bytes>);

/// Writes an entity, and returns the number of its entries.
pub(super) type WriteEntity = fn(&JsonLines, &EntityId, &Encoded, &mut dyn Write) -> Result<u64, Unwritten>;

pub(super) fn entity<A: Persistent + FromId>(
    lines: &JsonLines,
    id: &EntityId,
    state: &Encoded,
    out: &mut dyn Write,
) -> Result<u64, Unwritten> {
    let actor = rebuild::<A>(id, state).map_err(Unwritten::Entity)?;
    let begin = format!(r#"{{"type":{},"id":{}"#, quoted(&lines.entity_type), quoted(id.as_str()));
    let head = |is_short| {
        let mut head = Head { actor: &actor, members: Members::of(lines), is_short };
        A::__visit(&mut head);
        head.members.line(&begin)
    };
    let mut line = head(false)?;
    if line.len() > READABLE_LINE_BYTES {
        line = head(true)?;
    }
    out.write_all(line.as_bytes()).map_err(Unwritten::Output)?;
    let mut entries = Entries { actor: &actor, lines, begin: &begin, out, written: Ok(0), left_out: None };
    A::__visit(&mut entries);
    let written = entries.written?;
    entries.left_out.map_or(Ok(written), |entry| Err(Unwritten::Entity(EntityError::NewerEntry(entry))))
}

/// Creates an actor with a stored state.
pub(super) fn rebuild<A: Persistent + FromId>(id: &EntityId, (state, events): &Encoded) -> Result<A, EntityError> {
    let mut actor = A::create(id).ok_or(EntityError::NoConstructor)?;
    // The error may quote a value.
    state::rebuild(&mut actor, state, events).map_err(|_| EntityError::Undecodable)?;
    Ok(actor)
}

pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The members of an entity's first line, each as `"name":value`.
struct Members<'a> {
    lines: &'a JsonLines,
    fields: Vec<String>,
    maps: Vec<String>,
    hidden: Vec<String>,
    unserializable: Option<&'static str>,
}

impl<'a> Members<'a> {
    fn of(lines: &'a JsonLines) -> Self {
        Self { lines, fields: Vec::new(), maps: Vec::new(), hidden: Vec::new(), unserializable: None }
    }

    /// Returns whether the export has a field. Otherwise the line only names it.
    fn shows(&mut self, name: &str) -> bool {
        let is_shown = self.lines.shown.contains(name);
        if !is_shown {
            self.hidden.push(format!("{}:null", quoted(name)));
        }
        is_shown
    }

    fn add_field(&mut self, name: &'static str, json: Option<Json>) {
        match json {
            Some(Json::Exact(json)) => self.fields.push(format!("{}:{json}", quoted(name))),
            Some(Json::Masked(json)) => self.hidden.push(format!("{}:{json}", quoted(name))),
            None => self.unserializable = Some(name),
        }
    }

    fn add_map(&mut self, name: &str, len: usize, highest: Option<Json>) {
        let mut members = Vec::new();
        if self.lines.has_checks {
            members.push(format!(r#""len":{len}"#));
        }
        if let Some(Json::Exact(json)) = highest {
            members.push(format!(r#""highest":{json}"#));
        }
        self.maps.push(format!("{}:{{{}}}", quoted(name), members.join(",")));
    }

    fn line(&self, begin: &str) -> Result<String, Unwritten> {
        if let Some(name) = self.unserializable {
            return Err(Unwritten::Entity(EntityError::Field(name)));
        }
        if self.fields.len() + self.maps.len() + self.hidden.len() != self.lines.layout.fields.len() {
            return Err(Unwritten::Entity(EntityError::NoFields));
        }
        let mut line =
            format!(r#"{begin},"version":{},"fields":{{{}}}"#, self.lines.layout.version, self.fields.join(","));
        for (name, members) in [("maps", &self.maps), ("hidden", &self.hidden)] {
            if !members.is_empty() {
                line += &format!(r#","{name}":{{{}}}"#, members.join(","));
            }
        }
        Ok(end(line, self.lines))
    }
}

/// Ends a line.
fn end(line: String, lines: &JsonLines) -> String {
    let exact = if lines.has_checks { digits::exact_member(&line) } else { String::new() };
    line + &exact + "}\n"
}

struct Head<'a, A> {
    actor: &'a A,
    members: Members<'a>,
    is_short: bool,
}

impl<A> VisitFields<A> for Head<'_, A> {
    fn field<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &'static str,
        is_self_describing: bool,
        get: fn(&A) -> &T,
    ) {
        if self.members.shows(name) {
            let has_hidden_parts = self.members.lines.has_hidden_parts;
            let json =
                values::write(get(self.actor), Style { is_self_describing, has_hidden_parts, is_short: self.is_short });
            self.members.add_field(name, json);
        }
    }

    fn map<K, V>(&mut self, name: &'static str, get: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
        if self.members.shows(name) {
            let map = get(self.actor);
            // The state of an entity that was last written below level 3 has the highest key of every map, even a removed one.
            let highest = if has_push(K::__describe) { map.highest() } else { None };
            self.members.add_map(name, map.len(), highest.map(|key| values::write_key(&key, true)));
        }
    }
}

struct Entries<'a, A> {
    actor: &'a A,
    lines: &'a JsonLines,
    /// The begin of each line, with the type and the id.
    begin: &'a str,
    out: &'a mut dyn Write,
    written: Result<u64, Unwritten>,
    /// One of the entries that have no line, because they have a new variant.
    left_out: Option<NewerEntry>,
}

impl<A> VisitFields<A> for Entries<'_, A> {
    fn field<T: Serialize + DeserializeOwned>(&mut self, _: &'static str, _: bool, _: fn(&A) -> &T) {}

    fn map<K, V>(&mut self, name: &'static str, get: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
        let Ok(before) = self.written else { return };
        if !self.lines.shown.contains(name) {
            return;
        }
        let has_hidden_parts = self.lines.has_hidden_parts;
        let mut entries = get(self.actor).try_iter().map(|entry| {
            let (key, value) = entry?;
            let value = values::write(&value, Style { has_hidden_parts, ..Style::default() }).ok_or(None)?;
            Ok((values::write_key(&key, has_hidden_parts), value))
        });
        let written = write_entries(self.lines, self.begin, name, &mut entries, &mut self.left_out, self.out);
        self.written = written.map(|written| before + written);
    }
}

fn write_entries(
    lines: &JsonLines,
    begin: &str,
    map: &'static str,
    entries: &mut dyn Iterator<Item = Result<(Json, Json), Option<NewerEntry>>>,
    left_out: &mut Option<NewerEntry>,
    out: &mut dyn Write,
) -> Result<u64, Unwritten> {
    let name = quoted(map);
    let mut written = 0;
    for entry in entries {
        let (key, member, value) = match entry {
            Ok((Json::Exact(key), Json::Exact(value))) => (key, "value", value),
            Ok((Json::Exact(key) | Json::Masked(key), Json::Exact(value) | Json::Masked(value))) => {
                (key, "hidden", value)
            }
            Err(Some(new)) => {
                // The newest version can read them all.
                *left_out = left_out.take().filter(|earlier| earlier.version() >= new.version()).or(Some(new));
                continue;
            }
            Err(None) => return Err(Unwritten::Entity(EntityError::Entry(map))),
        };
        let line = end(format!(r#"{begin},"map":{name},"key":{key},"{member}":{value}"#), lines);
        out.write_all(line.as_bytes()).map_err(Unwritten::Output)?;
        written += 1;
    }
    Ok(written)
}

/// Returns a state with the fields that this program knows.
pub(crate) fn readable(
    (mut state, events): Encoded,
    lines: &JsonLines,
    types: &EntityTypes,
) -> Result<Encoded, EntityError> {
    let layout = lines.layout;
    if version_of(&state) > Some(layout.version) {
        let needed = types.needed_by(tag(&lines.entity_type), &state, &events);
        if needed > layout.version {
            return Err(EntityError::Newer(needed));
        }
        // After a rollback, this program sees only some of the fields.
        narrow(&mut state, layout).map_err(|_| EntityError::Damaged)?;
    }
    Ok((state, events))
}
