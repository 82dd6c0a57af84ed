//! Turns a stored entity into the changes for a sink, with the keys of an export and legible values.

use bytes::Bytes;

use crate::base::label;
use crate::codec::tag;
use crate::entity::EntityTypes;
use crate::entity::table::mirrors::{MapsOfType, Marked, ReadEntity, RowRefusal};
use crate::node::ops::lines::values::Json;
use crate::node::ops::lines::visit::{Decode, Receiver};
use crate::node::ops::lines::write::{Encoded, quoted, readable};
use crate::node::ops::lines::{JsonLines, UNKNOWN_EXCEPTION};
use crate::node::ops::mirror::MirrorError;
use crate::node::ops::mirror::program::{MirroredType, RenderError, Rendered};
use crate::state::{NewEntries, RawMap};
use crate::storage::mirror::{Change, Field, MapHeader, MapSchema, TypeSchema};

pub(super) struct Mirrored {
    lines: JsonLines,
    /// The maps whose default has entries. An entity of an earlier version has these entries, and has not stored them.
    filled_defaults: Vec<&'static str>,
}

impl Mirrored {
    pub(super) fn new(lines: JsonLines) -> Self {
        Self { filled_defaults: (lines.legible.filled_defaults)(), lines }
    }
}

impl MirroredType for Mirrored {
    fn schema(&self) -> TypeSchema {
        let JsonLines { entity_type, layout, parts, shown, .. } = &self.lines;
        let mut schema =
            TypeSchema { name: entity_type.clone(), version: layout.version, fields: Vec::new(), maps: Vec::new() };
        for part in parts.iter().filter(|part| shown.contains(part.name)) {
            let field = (part.value.field)(part.name);
            let Some(map) = part.map else {
                schema.fields.push(field);
                continue;
            };
            let Field { kind: key, is_enum: is_key_enum, .. } = (map.key.field)(part.name);
            let Field { name, kind: value, is_enum: is_value_enum } = field;
            schema.maps.push(MapSchema { name, key, value, is_key_enum, is_value_enum });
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

    fn check(&self, types: &EntityTypes) -> Result<(), MirrorError> {
        let lines = &self.lines;
        let refused = |why| Err(MirrorError::Type { entity_type: lines.entity_type.clone(), why });

        let Some(declared) = types.named(&lines.entity_type) else {
            return refused("no entity type has this name; start the type first");
        };
        if declared.actor != lines.actor {
            return refused("its entities have another actor; check the type in `JsonLines::of`");
        }
        if declared.store.is_some() {
            return refused("a database keeps its entities; only a type without `stored_in` can have a mirror");
        }
        if lines.has_hidden_parts {
            return refused("hidden values must not leave the node; remove `with_hidden`");
        }
        if lines.parts.len() != lines.layout.fields.len() {
            return refused("only `#[persistent]` lists the fields of a state; use it instead of `State`");
        }
        if lines.has_unknown_exception {
            return refused(UNKNOWN_EXCEPTION);
        }
        Ok(())
    }

    fn render(&self, types: &EntityTypes, entity: &ReadEntity, state: &Encoded) -> Result<Rendered, RenderError> {
        let new_entries = types.new_entries(tag(&self.lines.entity_type), &state.0, self.lines.layout.version);
        let state = readable(state.clone(), &self.lines, types).map_err(|_| RenderError::Newer)?;
        let (fields, maps, rendered) = Default::default();
        let mut changes = Changes { of: self, entity, new_entries, fields, maps, rendered, is_whole: true };
        (self.lines.legible.visit)(&entity.id, &state, &mut changes).map_err(RenderError::Entity)?;
        changes.finish()
    }
}

/// The changes of one entity, while its fields are visited.
struct Changes<'a> {
    of: &'a Mirrored,
    entity: &'a ReadEntity,
    new_entries: Option<NewEntries>,
    /// Each as `"name":value`.
    fields: Vec<String>,
    maps: Vec<MapHeader>,
    rendered: Rendered,
    is_whole: bool,
}

impl Receiver for Changes<'_> {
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

        let new_entries = self.new_entries.as_ref().and_then(|all| all.of_map(name, raw.header.since));
        let mut add = |origin: &Marked, key: &[u8], entry: Option<&Bytes>| {
            let refuse = |key: &str, why: &str| {
                Err(RowRefusal { entry: Some(format!("{name}[{}]", label(&key))), why: why.to_owned() })
            };
            let new = new_entries.as_ref().zip(entry).and_then(|(of_map, entry)| of_map.find(Some(key), entry));
            let change = match (key_json(key), entry) {
                (Some(Json::Exact(key)), _) if let Some(new) = &new => refuse(&key, &new.to_string()),
                (None, _) if let Some(new) = &new => refuse("?", &new.to_string()),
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
}

impl Changes<'_> {
    fn finish(mut self) -> Result<Rendered, RenderError> {
        if !self.is_whole {
            return Err(RenderError::Field);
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
