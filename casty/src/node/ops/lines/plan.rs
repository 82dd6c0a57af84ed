//! Gathers the lines of an import by their entities, and decodes all that does not depend on stored values.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::error::LineError;
use super::line::{Body, Edits, Entry, Line, Member, Object, Place, Whole};
use super::parts::{MapType, Part};
use super::path::Path;
use super::slot::{Action, Edit, Slot, has_placeholder};
use super::upgrade::upgrade;
use super::values::{PLACEHOLDER, may_have_placeholder};
use super::{ImportError, ImportReport, ImportTally, JsonLines};
use crate::base::{EntityId, StableMap, label, line, list};
use crate::ledger::{EFFECT_BYTES_MAX, OWNER_ID_BYTES_MAX};
use crate::state::Value;
use crate::state::json::Mistake;

/// The cause of a line for which the program has panicked.
pub(crate) const PANICKED: &str = "the program has panicked; see its log";

#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) entities: Vec<Planned>,
    pub(crate) report: ImportReport,
}

/// The wishes of all lines of one entity.
pub(crate) struct Planned {
    /// The position of its type among those of the import.
    pub(crate) entity_type: usize,
    pub(crate) id: EntityId,
    /// The first line that is no entry, or else the first line.
    pub(crate) line: u64,
    pub(crate) has_only_entries: bool,
    /// One for each part of the type.
    pub(super) wanted: Vec<Wanted>,
    pub(crate) tally: ImportTally,
}

/// The wishes for one field or map.
#[derive(Default)]
pub(super) struct Wanted {
    pub(super) field: Slot,
    /// Set if the map loses all entries that the lines do not have.
    pub(super) emptied: Option<Emptied>,
    pub(super) entries: BTreeMap<Vec<u8>, Slot>,
    /// A line that has a path into the map.
    path_line: Option<u64>,
}

pub(super) struct Emptied {
    /// The highest key that the map has had.
    pub(super) highest: Option<Vec<u8>>,
}

impl Plan {
    /// Reads all lines. The report has the first one that is wrong.
    pub(crate) fn of(types: &[JsonLines], text: &[u8], first_line: u64) -> Self {
        let mut plan = Self::default();
        let mut entities: Vec<(usize, EntityId, Vec<Line<'_>>)> = Vec::new();
        let mut places = StableMap::default();
        for (number, text) in (first_line..).zip(text.split(|byte| *byte == b'\n')) {
            match Line::read(types, number, text) {
                Ok(Some((entity_type, id, line))) => {
                    let place = *places.entry((entity_type, id.clone())).or_insert(entities.len());
                    if place == entities.len() {
                        entities.push((entity_type, id, Vec::new()));
                    }
                    entities[place].2.push(line);
                }
                Ok(None) => {}
                Err(cause) => {
                    plan.report.fail(ImportError::wrong(number, line(&cause).to_string()));
                    break;
                }
            }
        }
        for (entity_type, id, lines) in entities {
            let first = lines[0].number;
            let add = || plan.add(&types[entity_type], entity_type, id, lines);
            let added =
                catch_unwind(AssertUnwindSafe(add)).unwrap_or_else(|_| Err(ImportError::wrong(first, PANICKED)));
            if let Err(error) = added {
                plan.report.fail(ImportError { cause: line(&error.cause).to_string(), ..error });
            }
        }
        if plan.report.error.is_none() {
            plan.report.error = plan.check_counts(types).err();
        }
        plan
    }

    fn add(
        &mut self,
        of: &JsonLines,
        entity_type: usize,
        id: EntityId,
        mut lines: Vec<Line<'_>>,
    ) -> Result<(), ImportError> {
        let head = lines.iter().find(|line| !matches!(line.body, Body::Entry(_)));
        let has_only_entries = head.is_none();
        let first = head.unwrap_or(&lines[0]).number;
        if of.parts.len() != of.layout.fields.len() {
            return Err(ImportError::wrong(first, "only `#[persistent]` lists the fields of a state"));
        }
        let entries = lines.iter().filter(|line| matches!(line.body, Body::Entry(_))).count();
        self.report.entries += entries as u64;
        self.report.entities += (lines.len() - entries) as u64;
        let id_max = if entries > 0 { OWNER_ID_BYTES_MAX } else { EFFECT_BYTES_MAX };
        if id.as_str().len() > id_max {
            let cause = format!("its id takes {} bytes, and the limit is {id_max}", id.as_str().len());
            return Err(ImportError::wrong(first, cause));
        }
        upgrade(of, &mut lines)?;
        let wanted = of.parts.iter().map(|_| Wanted::default()).collect();
        let mut planned =
            Planned { entity_type, id, line: first, has_only_entries, wanted, tally: ImportTally::default() };
        for Line { number, is_exact, body } in lines {
            let mut adding = Adding { of, planned: &mut planned, report: &mut self.report, number, is_exact };
            match body {
                Body::Whole(whole) => adding.whole(whole)?,
                Body::Edits(edits) => adding.edits(edits)?,
                Body::Entry(entry) => adding.entry(entry)?,
            }
        }
        for (wanted, part) in planned.wanted.iter().zip(&of.parts) {
            if let (Some(line), Some(_)) = (wanted.path_line, &wanted.emptied) {
                let cause = format!("line {first} replaces the whole map `{}`; remove one of the two", part.name);
                return Err(ImportError::wrong(line, cause));
            }
        }
        self.entities.push(planned);
        Ok(())
    }

    /// Fails if lines are missing.
    fn check_counts(&mut self, types: &[JsonLines]) -> Result<(), ImportError> {
        for planned in &self.entities {
            let loose = planned.has_only_entries.then_some(planned.line);
            self.report.first_loose_entry = self.report.first_loose_entry.or(loose);
            if types[planned.entity_type].is_in_parts {
                continue;
            }
            // `sort` puts the line of an entity behind its entries, so a cut removes it first.
            if let Some(line) = loose
                && self.report.maps_with_len > 0
            {
                return Err(ImportError::loose_entry(line));
            }
            planned.tally.finish()?;
        }
        Ok(())
    }
}

/// Adds one line to its entity.
struct Adding<'a> {
    of: &'a JsonLines,
    planned: &'a mut Planned,
    report: &'a mut ImportReport,
    number: u64,
    is_exact: bool,
}

impl Adding<'_> {
    fn wrong(&self, cause: impl Into<String>) -> ImportError {
        ImportError::wrong(self.number, cause)
    }

    fn unknown(&self, member: &str, name: &str) -> ImportError {
        let names = list(self.of.parts.iter().map(|part| format!("`{}`", part.name)), "and");
        self.wrong(format!("`{member}` has the unknown member `{}`; use {names}", label(&name)))
    }

    fn whole(&mut self, Whole { mut members, .. }: Whole<'_>) -> Result<(), ImportError> {
        let of = self.of;
        let mut missing = None;
        for (position, part) in of.parts.iter().enumerate() {
            let place = if part.map.is_some() { Place::Maps } else { Place::Fields };
            let fits = |member: &Member<'_>| {
                let is_hidden = member.place == Place::Hidden && (part.map.is_none() || member.is_kept());
                member.name == part.name
                    && (is_hidden || member.place == place && (place == Place::Fields || !member.is_null()))
            };
            let Some(member) = members.iter().position(fits).map(|found| members.remove(found)) else {
                missing.get_or_insert((part.name, place));
                continue;
            };
            if member.is_kept() {
                self.report.kept.insert(part.name.to_owned());
            } else if let Some(map) = &part.map {
                self.empty(position, part, map, &member.json)?;
            } else {
                self.planned.tally.add_field(self.number, part.name, None)?;
                let action = Action::of_export(member.json.into_owned(), member.place == Place::Hidden);
                self.add(position, None, part.name, Vec::new(), action)?;
            }
        }
        // A misspelt name is also a missing one, and this error says more. In a table, a line has the fields of other types too.
        if let Some(member) = members.iter().find(|member| !member.is_null()) {
            return Err(self.unknown(member.place.name(), &member.name));
        }
        if let Some((name, place)) = missing {
            let member = place.name();
            return Err(self
                .wrong(format!("`{member}` lacks `{name}`; add it, or name it in `hidden` to keep its stored value")));
        }
        Ok(())
    }

    /// Takes the member of `maps` for one map.
    fn empty(&mut self, position: usize, part: &Part, map: &MapType, json: &str) -> Result<(), ImportError> {
        let read = || -> Result<_, LineError> {
            let mut members = Object::parse(json)?;
            let highest = members.take("highest")?;
            let len: Option<u64> = members.decode("len", EFFECT_BYTES_MAX)?;
            members.end("it", "only `len` and `highest`, and a line for each entry")?;
            // An export of release 0.1.2 has the highest key of every map, and that may be one that had to be erased.
            let highest = if map.has_push { highest.map(|key| map.key.encode(key)) } else { None };
            Ok((highest.transpose()?, len))
        };
        let (highest, len) = read().map_err(|why| self.wrong(format!("`{}` is wrong: {why}", part.name)))?;
        self.planned.tally.add_field(self.number, part.name, len)?;
        self.planned.wanted[position].emptied = Some(Emptied { highest });
        *if len.is_some() { &mut self.report.maps_with_len } else { &mut self.report.maps_without_len } += 1;
        Ok(())
    }

    fn edits(&mut self, Edits { set, remove, conditions }: Edits<'_>) -> Result<(), ImportError> {
        for (path, json) in set {
            self.edit("set", &path, Action::Set(json.to_owned()))?;
        }
        for path in remove {
            self.edit("remove", &path, Action::Remove)?;
        }
        for (path, json) in conditions {
            self.edit("if", &path, Action::Require(json.to_owned()))?;
        }
        Ok(())
    }

    /// Takes a path in this member of the line.
    fn edit(&mut self, member: &str, text: &str, action: Action) -> Result<(), ImportError> {
        let path = label(&text);
        let Some(Path { name, mut steps }) = Path::parse(text) else {
            return Err(self.wrong(format!(
                "`{path}` is no path; write it like `profile.cents`, `lines[3]` or `prices[\"a.b\"]`"
            )));
        };
        let (position, part) = self.of.part(name).ok_or_else(|| self.unknown(member, name))?;
        let Some(map) = &part.map else {
            if steps.is_empty() && matches!(action, Action::Remove) {
                return Err(self.wrong(format!("`{path}` is a field, which cannot be removed; set it")));
            }
            return self.add(position, None, text, steps, action);
        };
        if steps.is_empty() {
            return Err(self.wrong(format!("`{path}` is a map; name one of its entries, as in `{path}[KEY]`")));
        }
        let key = self
            .key(map, &steps.remove(0).to_string())
            .map_err(|why| self.wrong(format!("the key in `{path}` is wrong: {why}")))?;
        self.planned.wanted[position].path_line.get_or_insert(self.number);
        self.add(position, Some(key), text, steps, action)
    }

    fn entry(&mut self, Entry { map: name, key, value, is_masked, .. }: Entry<'_>) -> Result<(), ImportError> {
        let Some((position, Part { map: Some(map), .. })) = self.of.part(&name) else {
            return Err(self.wrong(format!("its type has no map `{}`", label(&name))));
        };
        let key = self.key(map, &key).map_err(|why| self.wrong(format!("`key` is wrong: {why}")))?;
        self.planned.tally.add_entry(self.number, &name, &key)?;
        let action = if is_masked && value == PLACEHOLDER {
            Action::Keep
        } else {
            Action::of_export(value.into_owned(), is_masked)
        };
        self.add(position, Some(key), if is_masked { "hidden" } else { "value" }, Vec::new(), action)
    }

    fn key(&self, map: &MapType, json: &str) -> Result<Vec<u8>, LineError> {
        let key = map.key.encode(json);
        let is_masked = |key: &Vec<u8>| may_have_placeholder(json) && has_placeholder(json, key, &map.key);
        if key.as_ref().map_or_else(|error| error.mistake == Mistake::Placeholder, is_masked) {
            return Err(LineError::HiddenKey);
        }
        Ok(key?)
    }

    /// Adds a wish for a field, or for the entry with this key.
    fn add(
        &mut self,
        position: usize,
        key: Option<Vec<u8>>,
        name: &str,
        steps: Vec<Value>,
        action: Action,
    ) -> Result<(), ImportError> {
        let wanted = &mut self.planned.wanted[position];
        let slot = match key {
            Some(key) => wanted.entries.entry(key).or_default(),
            None => &mut wanted.field,
        };
        slot.may_be_rounded |= !self.is_exact;
        slot.add(Edit { line: self.number, name: name.to_owned(), steps, action }, &self.of.parts[position].value)
    }
}
