//! Decodes entities for a mirror, with the keys of an export and [`legible`] values.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::values::{self, Json};
use super::write::{Encoded, quoted, readable};
use super::{JsonLines, legible};
use crate::actor::FromId;
use crate::base::{Page, label};
use crate::entity::EntityTypes;
use crate::entity::table::mirrors::{MapsOfType, Marked, ReadEntity, RowRefusal};
use crate::node::ops::mirror::program::{MirroredType, Rendered};
use crate::state::map::{Map, MapField};
use crate::state::visit::VisitFields;
use crate::state::{self, Persistent, RawMap, SortKey, key_of};
use crate::storage::mirror::{Change, Field, MapHeader, MapSchema, TypeSchema};

/// The functions of a mirror that depend on the type of the actor.
#[derive(Clone, Copy)]
pub(super) struct Functions {
    render: fn(&Encoded, &mut Changes<'_>) -> Result<(), &'static str>,
    filled_defaults: fn() -> Vec<&'static str>,
}

struct Mirrored {
    lines: JsonLines,
    /// The maps whose default has entries. An entity of an earlier version has these entries, and has not stored them.
    filled_defaults: Vec<&'static str>,
}

impl Functions {
    pub(super) fn of<A: Persistent + FromId>() -> Self {
        Self { render: render::<A>, filled_defaults: filled_defaults::<A> }
    }
}

impl JsonLines {
    pub(in crate::node) fn mirrored(self) -> Box<dyn MirroredType> {
        Box::new(Mirrored { filled_defaults: (self.mirror.filled_defaults)(), lines: self })
    }
}

impl MirroredType for Mirrored {
    fn schema(&self) -> TypeSchema {
        let JsonLines { entity_type, layout, parts, shown, .. } = &self.lines;
        let mut schema =
            TypeSchema { name: entity_type.clone(), version: layout.version, fields: Vec::new(), maps: Vec::new() };
        for part in parts.iter().filter(|part| shown.contains(part.name)) {
            let name = part.name.to_owned();
            let kind = (part.value.kind)();
            match part.map {
                Some(map) => schema.maps.push(MapSchema { name, key: (map.key.kind)(), value: kind }),
                None => schema.fields.push(Field { name, kind }),
            }
        }
        schema
    }

    fn maps(&self) -> MapsOfType {
        let maps = || self.lines.parts.iter().filter(|part| part.map.is_some());
        match maps().filter(|part| self.lines.shown.contains(part.name)).count() {
            0 => MapsOfType::None,
            shown if shown < maps().count() => MapsOfType::Some,
            _ => MapsOfType::All,
        }
    }

    fn check(&self, types: &EntityTypes) -> Result<(), &'static str> {
        let lines = &self.lines;
        let declared = types.named(&lines.entity_type).ok_or("no entity type has this name; start the type first")?;
        if declared.actor != lines.actor {
            return Err("its entities have another actor; check the type in `JsonLines::of`");
        }
        if declared.store.is_some() {
            return Err("a database keeps its entities; only a type without `stored_in` can have a mirror");
        }
        if lines.has_hidden_parts {
            return Err("hidden values must not leave the node; remove `with_hidden`");
        }
        if lines.parts.len() != lines.layout.fields.len() {
            return Err("only `#[persistent]` lists the fields of a state; use it instead of `State`");
        }
        lines.check_exceptions()
    }

    fn render(&self, types: &EntityTypes, entity: &ReadEntity, state: &Encoded) -> Result<Rendered, &'static str> {
        // Only the entries that go to the sink have to be readable.
        let entries = |map, _| {
            let rows = entity.rows.iter().filter_map(|(row, entry)| {
                let (_, key) = row.map_and_key().filter(|(id, _)| *id == map)?;
                Some((key.to_vec(), entry.clone()?))
            });
            Ok(Page { rows: rows.collect(), rest: None })
        };
        let state = readable(state.clone(), &self.lines, types, &entries)
            .map_err(|_| "a newer program has stored it; deploy that program on all nodes")?;
        let mut changes =
            Changes { of: self, entity, fields: Vec::new(), maps: Vec::new(), rendered: Vec::new(), is_whole: true };
        (self.lines.mirror.render)(&state, &mut changes)?;
        changes.finish()
    }
}

/// The changes of one entity, while its fields are visited.
struct Changes<'a> {
    of: &'a Mirrored,
    entity: &'a ReadEntity,
    /// Each as `"name":value`.
    fields: Vec<String>,
    maps: Vec<MapHeader>,
    rendered: Rendered,
    is_whole: bool,
}

/// Returns the JSON of a stored key or entry, if it can be decoded.
type Decode<'a, T> = &'a dyn Fn(&[u8]) -> Option<T>;

impl Changes<'_> {
    fn shows(&self, name: &str) -> bool {
        self.of.lines.shown.contains(name)
    }

    fn add_field(&mut self, name: &str, json: Option<String>) {
        match json {
            Some(json) => self.fields.push(format!("{}:{json}", quoted(name))),
            None => self.is_whole = false,
        }
    }

    fn add_map(
        &mut self,
        name: &'static str,
        raw: &RawMap,
        key_json: Decode<'_, Json>,
        value_json: Decode<'_, String>,
    ) {
        // A map gets its id with its first stored entry. Until then it has one that no stored map has.
        let unstored = -1 - self.maps.len() as i64;
        let map = raw.header.id.map_or(unstored, u64::cast_signed);
        self.maps.push(MapHeader { name, id: map, len: raw.header.len });
        if self.of.filled_defaults.contains(&name) {
            self.rendered.push((Marked::Fields, Ok(Change::MapDropped { map: unstored })));
        }
        let mut add = |origin: &Marked, key: &[u8], entry: Option<&Bytes>| {
            let refuse = |key: &str, why: &str| {
                Err(RowRefusal { entry: Some(format!("{name}[{}]", label(&key))), why: why.to_owned() })
            };
            let change = match (key_json(key), entry) {
                (Some(Json::Exact(key)), Some(entry)) => match value_json(entry) {
                    Some(value) => Ok(Change::Entry { map, key, value }),
                    None => refuse(&key, "this program cannot decode its value"),
                },
                (Some(Json::Exact(key)), None) => Ok(Change::EntryRemoved { map, key }),
                (Some(Json::Masked(key)), Some(_)) => {
                    refuse(&key, "its key has hidden parts, so it is not unique; leave the map out with `only`")
                }
                (None, Some(_)) => refuse("?", "this program cannot decode its key"),
                // The sink has no such key, or it is one of an earlier map with this id, whose drop removes it.
                (_, None) => return,
            };
            self.rendered.push((origin.clone(), change));
        };
        for (key, entry) in raw.unstored() {
            add(&Marked::Fields, key, entry.as_ref());
        }
        for (row, entry) in &self.entity.rows {
            if let (Marked::Entry(_), Some((id, key))) = (row, row.map_and_key())
                && Some(id) == raw.header.id
            {
                add(row, key, entry.as_ref());
            }
        }
    }

    fn finish(mut self) -> Result<Rendered, &'static str> {
        if !self.is_whole {
            return Err("one of its fields cannot be serialized");
        }
        let fields = format!("{{{}}}", self.fields.join(","));
        let version = self.of.lines.layout.version;
        let mut all = vec![(Marked::Fields, Ok(Change::Entity { version, fields, maps: self.maps }))];
        for row in self.entity.rows.keys() {
            if let (Marked::Drop(_), Some((map, _))) = (row, row.map_and_key()) {
                all.push((row.clone(), Ok(Change::MapDropped { map: map.cast_signed() })));
            }
        }
        all.extend(self.rendered.extract_if(.., |(_, change)| matches!(change, Ok(Change::MapDropped { .. }))));
        all.append(&mut self.rendered);
        Ok(all)
    }
}

fn render<A: Persistent + FromId>((state, events): &Encoded, changes: &mut Changes<'_>) -> Result<(), &'static str> {
    let mut actor = A::create(&changes.entity.id).ok_or("it has no `new(EntityId)`")?;
    state::rebuild(&mut actor, state, events).map_err(|_| "this program cannot decode or migrate its state")?;
    A::__visit(&mut Visitor { actor: &actor, changes });
    Ok(())
}

struct Visitor<'a, 'b, A> {
    actor: &'a A,
    changes: &'a mut Changes<'b>,
}

impl<A> VisitFields<A> for Visitor<'_, '_, A> {
    fn field<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &'static str,
        is_self_describing: bool,
        get: fn(&A) -> &T,
    ) {
        if self.changes.shows(name) {
            self.changes.add_field(name, legible::write(get(self.actor), is_self_describing));
        }
    }

    fn map<K, V>(&mut self, name: &'static str, get: fn(&A) -> &Map<K, V>)
    where
        K: SortKey + Serialize + DeserializeOwned,
        V: Serialize + DeserializeOwned,
    {
        if self.changes.shows(name) {
            let map = get(self.actor);
            let key_json = |key: &[u8]| Some(values::write_key(&key_of::<K>(key)?, false));
            let value_json = |entry: &[u8]| legible::write(&map.decode(entry).ok()?, false);
            self.changes.add_map(name, map.raw(), &key_json, &value_json);
        }
    }
}

fn filled_defaults<A: Persistent>() -> Vec<&'static str> {
    let mut filled = FilledDefaults(Vec::new());
    A::__visit(&mut filled);
    filled.0
}

struct FilledDefaults(Vec<&'static str>);

impl<A> VisitFields<A> for FilledDefaults {
    fn field<T>(&mut self, _: &'static str, _: bool, _: fn(&A) -> &T) {}

    fn map<K, V>(&mut self, _: &'static str, _: fn(&A) -> &Map<K, V>) {}

    fn default_of_map<M: MapField>(&mut self, name: &'static str, default: fn() -> M) {
        if default().raw().has_changes() {
            self.0.push(state::split_name(name).0);
        }
    }
}
