//! Compares the lines of an entity with its stored state. That gives the writes and the diff, before anything is written.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use super::diff::{Before, EntityDiff, MapDiff};
use super::parts::{MapType, Opaque, Part, StoredMap, StoredPart, ValueType, is_same, state_bytes_max};
use super::path::Step;
use super::plan::{Planned, Wanted};
use super::slot::Slot;
use super::tally::MapTally;
use super::values::PLACEHOLDER;
use super::write::Encoded;
use super::{ImportError, JsonLines, digits};
use crate::base::{Level, label};
use crate::codec::fields::StateBytes;
use crate::ledger::{Amendment, Operation, Put, Replacement};
use crate::state::Value;
use crate::state::map::{empty_map, entry_of_value};

/// A record gets no further entry after this many bytes of entries.
const IMPORTED_ENTRY_BYTES_MAX: usize = 1 << 20;

/// More keys are found by one walk through the map, because each read of a key is a request.
const SINGLE_READS: usize = 64;

/// The facts that are the same for all entities of a type in an import.
#[derive(Clone, Copy)]
pub(crate) struct Setting {
    pub(crate) level: u16,
    pub(crate) map_bytes_max: u64,
    /// Whether the diff lists values.
    pub(crate) lists: bool,
}

/// The stored state of an entity.
pub(crate) enum Found<'a> {
    Missing,
    Unreadable,
    /// With the number of its records.
    State(&'a Encoded, u64),
}

/// The result for one entity.
pub(crate) struct Resolved {
    /// Each with its first line. There are none if the entity has the values already. Only the first one has fields.
    pub(crate) writes: Vec<(u64, Put)>,
    pub(crate) diff: EntityDiff,
    /// Whether a later version of the type has stored the entity.
    pub(crate) is_newer: bool,
    /// The fields and maps that keep their values, although they get other bytes.
    pub(crate) rewritten: BTreeSet<&'static str>,
    /// The counts of each map, for an entity in several parts.
    pub(crate) maps: Vec<(&'static str, MapTally)>,
}

impl Resolved {
    /// Returns the size of the new values.
    pub(crate) fn bytes(&self) -> usize {
        let mut bytes = 0;
        for (_, put) in &self.writes {
            if let Put::Change(replacement) | Put::Amend(replacement, _) = put {
                bytes += replacement.fields.iter().map(|(_, value)| value.len()).sum::<usize>();
                bytes += replacement.entries.iter().map(|(.., entry)| entry.len()).sum::<usize>();
            }
        }
        bytes
    }
}

impl Planned {
    /// Returns whether the lines have all fields and maps, and so can create the entity.
    pub(crate) fn is_complete(&self) -> bool {
        self.wanted.iter().all(|wanted| wanted.field.is_whole() || wanted.emptied.is_some())
    }

    pub(crate) fn reads_entries(&self) -> bool {
        self.wanted.iter().any(|wanted| wanted.emptied.is_some() || !wanted.entries.is_empty())
    }

    /// Runs the code of the user's types, and may wait for the entries of maps.
    pub(crate) fn resolve(&self, of: &JsonLines, found: &Found<'_>, setting: Setting) -> Result<Resolved, ImportError> {
        if let Found::State(encoded @ (state, events), records) = *found {
            let mut resolver = Resolver::new(self, of, setting, Before::Stored);
            resolver.amendment.records = records;
            resolver.recorded = if events.is_empty() { StateBytes::decode(state).ok() } else { None };
            let mut taken = Ok(());
            let mut take = |part: StoredPart<'_>| {
                if taken.is_ok() {
                    taken = resolver.take(Some(part));
                }
            };
            match catch_unwind(AssertUnwindSafe(|| (of.load)(&self.id, encoded, &mut take))) {
                Ok(true) => return taken.and_then(|()| resolver.finish()),
                // A map panics if its group does not answer.
                Err(_) if resolver.next > 0 => {
                    let cause =
                        "the program has panicked, or cannot read the entries of the entity; see its log".to_owned();
                    return Err(ImportError { line: self.line, cause, is_wrong: false });
                }
                Ok(false) | Err(_) => {}
            }
        }
        let before = if matches!(found, Found::Missing) { Before::Missing } else { Before::Unreadable };
        let mut resolver = Resolver::new(self, of, setting, before);
        for _ in &of.parts {
            resolver.take(None)?;
        }
        resolver.finish()
    }
}

/// The position of a map, a key, and its entry.
type NewEntry = (usize, Vec<u8>, Bytes);

struct Resolver<'a> {
    planned: &'a Planned,
    of: &'a JsonLines,
    setting: Setting,
    /// The stored bytes of the fields, unless events have changed them since.
    recorded: Option<StateBytes<'a>>,
    /// The position of the next part.
    next: usize,
    fields: Vec<(String, Bytes)>,
    /// Each with its line.
    entries: Vec<(u64, NewEntry)>,
    amendment: Amendment,
    /// A line whose entry depends on the stored one.
    amended_entry: Option<u64>,
    /// Whether the entity needs a write although the diff is empty.
    must_write: bool,
    /// The first condition that does not hold.
    unmet: Option<ImportError>,
    /// The bytes of the fields that keep their values.
    kept_bytes: usize,
    /// The bytes that the maps have at least after the import.
    map_bytes: u64,
    /// `None` if no number of the lines can be a rounded one.
    numbers: Option<digits::Replaced>,
    resolved: Resolved,
}

/// One value before and after the import.
struct Change<'a> {
    path: &'a dyn Fn() -> String,
    of: &'a ValueType,
    old: Option<&'a [u8]>,
    new: Option<&'a [u8]>,
    is_shown: bool,
    /// The line of a new value whose numbers may be rounded.
    doubted: Option<u64>,
}

impl<'a> Resolver<'a> {
    fn new(planned: &'a Planned, of: &'a JsonLines, setting: Setting, before: Before) -> Self {
        let id = planned.id.as_str().to_owned();
        let diff = EntityDiff { entity_type: of.entity_type.clone(), id, before, ..EntityDiff::default() };
        let mut slots = planned.wanted.iter().flat_map(|wanted| wanted.entries.values().chain([&wanted.field]));
        let may_be_rounded = before == Before::Stored && slots.any(|slot| slot.may_be_rounded);
        Self {
            planned,
            of,
            setting,
            recorded: None,
            next: 0,
            fields: Vec::new(),
            entries: Vec::new(),
            amendment: Amendment::default(),
            amended_entry: None,
            must_write: false,
            unmet: None,
            kept_bytes: 0,
            map_bytes: 0,
            numbers: may_be_rounded.then(digits::Replaced::default),
            resolved: Resolved {
                is_newer: false,
                writes: Vec::new(),
                diff,
                rewritten: BTreeSet::new(),
                maps: Vec::new(),
            },
        }
    }

    /// Takes the stored value of the next part.
    fn take(&mut self, stored: Option<StoredPart<'_>>) -> Result<(), ImportError> {
        let part = &self.of.parts[self.next];
        let wanted = &self.planned.wanted[self.next];
        self.next += 1;
        match (&part.map, stored) {
            (Some(map), Some(StoredPart::Map(stored))) => self.map(part, map, wanted, Some(stored)),
            (Some(map), _) => self.map(part, map, wanted, None),
            (None, Some(StoredPart::Field(old))) => self.field(part, &wanted.field, Some(old)),
            (None, _) => self.field(part, &wanted.field, None),
        }
    }

    fn apply(&mut self, part: &Part, slot: &Slot, old: Option<&[u8]>) -> Result<Option<Bytes>, ImportError> {
        if slot.needs_stored() && self.resolved.diff.before == Before::Unreadable {
            let cause = "it needs the stored values, which the program cannot read; replace the whole state, or use `casty put-back`";
            return Err(ImportError::wrong(slot.line, cause));
        }
        let is_shown = self.of.shown.contains(part.name);
        if let Err(error) = slot.check(old, &part.value, is_shown) {
            self.unmet.get_or_insert(error);
        }
        slot.apply(old, &part.value, is_shown).map_err(|error| self.unmet.take().unwrap_or(error))
    }

    fn field(&mut self, part: &Part, slot: &Slot, old: Option<&[u8]>) -> Result<(), ImportError> {
        if !slot.changes() {
            self.kept_bytes += old.map_or(0, <[u8]>::len);
        }
        if !slot.changes() && !slot.needs_stored() {
            return Ok(());
        }
        let Some(new) = self.apply(part, slot, old)? else { return Ok(()) };
        let is_changed = self.compare(&Change {
            path: &|| part.name.to_owned(),
            of: &part.value,
            old,
            new: Some(&new),
            is_shown: self.of.shown.contains(part.name),
            doubted: slot.may_be_rounded.then_some(slot.line),
        });
        let recorded = self.recorded.as_ref().and_then(|state| state.fields.get(part.name).copied());
        if is_changed {
            self.resolved.diff.fields.insert(part.name.to_owned());
        } else if recorded != Some(&new) {
            self.resolved.rewritten.insert(part.name);
        }
        if slot.needs_stored() {
            // An earlier level has no conditions. A field with hidden parts that has not changed is left out there.
            if !is_changed && !slot.has_condition() && self.setting.level < Level::AMENDMENTS {
                return Ok(());
            }
            let mut hashes: Vec<_> = old.into_iter().chain(recorded).map(Amendment::hash).collect();
            hashes.extend(old.map(Amendment::unordered_hash));
            self.amendment.fields.push((part.name.to_owned(), hashes));
        }
        if slot.changes() {
            self.fields.push((part.name.to_owned(), new));
        }
        Ok(())
    }

    fn map(
        &mut self,
        part: &Part,
        map: &MapType,
        wanted: &Wanted,
        stored: Option<&dyn StoredMap>,
    ) -> Result<(), ImportError> {
        let header = stored.map(|stored| stored.raw().header.clone()).unwrap_or_default();
        if wanted.emptied.is_none() && wanted.entries.is_empty() {
            self.map_bytes += header.bytes;
            return Ok(());
        }
        // An entry with a new variant is missing from this program's exports and diffs, so nobody has chosen to replace it.
        if wanted.emptied.is_some()
            && let Some(newer) = stored.and_then(|stored| stored.raw().first_new_entry())
        {
            return Err(ImportError::wrong(self.planned.line, newer.to_string()));
        }

        let mut diff = MapDiff::default();
        let mut tally = MapTally::default();
        let mut replaced_bytes = 0;
        let mut entries = StoredEntries::new(stored, wanted);
        for (key, slot) in &wanted.entries {
            let entry = entries.get(key);
            if let Some(newer) = stored.zip(entry.as_ref()).and_then(|(map, entry)| map.raw().new_entry(key, entry)) {
                return Err(ImportError::wrong(slot.line, newer.to_string()));
            }
            let old = stored.zip(entry.as_ref()).map(|(stored, entry)| stored.value(entry));
            let new = self.apply(part, slot, old.as_deref())?;
            let doubted = slot.may_be_rounded.then_some(slot.line);
            if self.compare_entry(part, map, key, old.as_deref(), new.as_deref(), doubted) {
                *match (&old, &new) {
                    (None, _) => &mut diff.added,
                    (_, None) => &mut diff.removed,
                    _ => &mut diff.changed,
                } += 1;
            }
            tally.matched += u64::from(old.is_some());
            if slot.needs_stored() {
                self.amendment.entries.push((map.position, key.clone(), entry.as_deref().map(Amendment::hash)));
                self.amended_entry.get_or_insert(slot.line);
            }
            if slot.changes() {
                replaced_bytes += entry.as_ref().map_or(0, |entry| key.len() + entry.len()) as u64;
            }
            match new {
                _ if !slot.changes() => {}
                Some(new) => {
                    tally.bytes += (key.len() + new.len()) as u64;
                    self.entries.push((slot.line, (map.position, key.clone(), entry_of_value(&new))));
                }
                None => self.amendment.removed.push((map.position, key.clone())),
            }
        }
        if let Some(emptied) = &wanted.emptied {
            let field = empty_map(emptied.highest.clone())
                .map_err(|error| ImportError::wrong(self.planned.line, error.to_string()))?;
            self.fields.push((format!("{}[]", part.name), field.into()));
            tally.emptied = header.len;
            self.must_write |= emptied.highest > header.highest || header.len > tally.matched;
            // The later parts of a large entity have further entries.
            if let Some(stored) = stored
                && !self.of.is_in_parts
            {
                diff.removed = header.len.saturating_sub(tally.matched);
                self.list_removed(part, map, wanted, stored, diff.removed);
            }
        }
        self.map_bytes += tally.bytes;
        // In a later part of a large entity, the stored entries are those that the first part removes.
        if wanted.emptied.is_none() && !self.of.is_in_parts && tally.bytes > replaced_bytes {
            self.map_bytes += header.bytes.saturating_sub(replaced_bytes);
        }
        if diff != MapDiff::default() {
            self.resolved.diff.maps.insert(part.name.to_owned(), diff);
        } else if header.len <= tally.matched || wanted.emptied.is_none() {
            self.resolved.rewritten.insert(part.name);
        }
        self.resolved.maps.push((part.name, tally));
        Ok(())
    }

    /// Lists the first of the entries that a map loses because the lines do not have them.
    fn list_removed(&mut self, part: &Part, map: &MapType, wanted: &Wanted, stored: &dyn StoredMap, count: u64) {
        let is_listed = self.setting.lists && self.of.shown.contains(part.name);
        let mut removed = stored.raw().entries_from(&[]).filter(|(key, _)| !wanted.entries.contains_key(key));
        let mut left = count;
        while left > 0
            && (is_listed && !self.resolved.diff.is_full()
                || self.numbers.is_some() && count - left < SINGLE_READS as u64)
            && let Some((key, entry)) = removed.next()
        {
            self.compare_entry(part, map, &key, Some(&stored.value(&entry)), None, None);
            left -= 1;
        }
        if is_listed {
            self.resolved.diff.unlisted += left;
        }
    }

    fn compare_entry(
        &mut self,
        part: &Part,
        map: &MapType,
        key: &[u8],
        old: Option<&[u8]>,
        new: Option<&[u8]>,
        doubted: Option<u64>,
    ) -> bool {
        if old.is_some() != new.is_some()
            && let Some(numbers) = &mut self.numbers
            && let Ok(key) = map.key.value(key)
        {
            match doubted {
                _ if old.is_some() => numbers.add_old(&key),
                Some(line) => numbers.add_new(&key, line),
                None => {}
            }
        }
        let path = || format!("{}{}", part.name, Step(&map.key.value(key).unwrap_or(Value::Unwritable)));
        let lists = self.setting.lists;
        // Even the keys of a map that the program does not show stay hidden.
        self.setting.lists &= self.of.shown.contains(part.name);
        let is_changed = self.compare(&Change { path: &path, of: &part.value, old, new, is_shown: true, doubted });
        self.setting.lists = lists;
        is_changed
    }

    /// Returns whether a value changes, and lists how.
    fn compare(&mut self, change: &Change<'_>) -> bool {
        let &Change { path, of, old, new, is_shown, doubted } = change;
        if old == new {
            return false;
        }
        let lists = self.setting.lists && !self.resolved.diff.is_full();
        let needs_values = lists || self.numbers.is_some() || old.is_some() && new.is_some();
        let value = |bytes: Option<&[u8]>| if needs_values { bytes.map(|bytes| of.value(bytes)) } else { None };
        let old = value(old);
        let new = value(new);
        if let (Some(Ok(old)), Some(Ok(new))) = (&old, &new)
            && is_same(old, new)
        {
            return false;
        }
        if let Some(numbers) = &mut self.numbers {
            if let Some(Ok(old)) = &old {
                numbers.add_old(old);
            }
            if let (Some(Ok(new)), Some(line)) = (&new, doubted) {
                numbers.add_new(new, line);
            }
        }
        let diff = &mut self.resolved.diff;
        if !lists {
            diff.unlisted += u64::from(self.setting.lists);
            return true;
        }
        let listed = diff.values.len();
        if is_shown && !matches!(old, Some(Err(_))) && !matches!(new, Some(Err(_))) {
            let sorted = |value: &Option<Result<Value, Opaque>>| value.iter().flatten().next().map(Value::sorted);
            diff.compare(&path(), sorted(&old).as_ref(), sorted(&new).as_ref());
        }
        if diff.values.len() == listed {
            let whole: &dyn Display = if is_shown { &"?" } else { &PLACEHOLDER };
            diff.list(&path(), old.is_some().then_some(whole), new.is_some().then_some(whole));
        }
        true
    }

    fn finish(mut self) -> Result<Resolved, ImportError> {
        let first_line = self.planned.line;
        if let Some(error) = self.unmet {
            // The entity has the new values, as it has when an import is repeated.
            return if self.resolved.diff.is_empty() { Ok(self.resolved) } else { Err(error) };
        }
        if let Some((number, line)) = self.numbers.as_ref().and_then(digits::Replaced::rounded) {
            let cause = format!(
                "its number {number} is the stored one after a tool has rounded it; use a tool that keeps all digits, such as jq 1.7, or \
                 `set` the number with an `if`"
            );
            return Err(ImportError::wrong(line, cause));
        }
        let bytes = self.fields.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        let bytes = self.planned.id.as_str().len() + bytes + self.kept_bytes;
        let bytes_max = state_bytes_max(self.of.layout);
        if bytes > bytes_max {
            let cause = format!("its state and its id take {bytes} bytes, and the limit is {bytes_max}");
            return Err(ImportError::wrong(first_line, cause));
        }
        if !self.entries.is_empty() && self.map_bytes > self.setting.map_bytes_max {
            return Err(ImportError::maps_too_large(first_line, self.map_bytes, self.setting.map_bytes_max));
        }
        let replacements = self.replacements();
        // The first write empties the map, and an import that stopped after it would have lost the hidden parts for good.
        if let Some(line) = self.amended_entry
            && (replacements.len() > 1 || self.of.is_in_parts)
            && (!self.resolved.diff.is_empty() || self.must_write || self.of.is_in_parts)
        {
            let cause = "it needs a stored entry, and the entries of its entity take several commits; use `casty put-back`, or change \
                         fewer entries at a time";
            return Err(ImportError::wrong(line, cause));
        }
        if self.resolved.diff.is_empty() && !self.must_write {
            return Ok(self.resolved);
        }
        let is_amended = !self.amendment.fields.is_empty() || !self.amendment.entries.is_empty();
        if is_amended && self.setting.level < Level::AMENDMENTS {
            let cause = format!(
                "it changes a part of a value of `{}`, or has a condition, which needs the level of casty 0.1.3; upgrade all nodes",
                label(&self.of.entity_type)
            );
            return Err(ImportError::wrong(first_line, cause));
        }
        let mut amendment = is_amended.then_some(self.amendment);
        for (line, replacement) in replacements {
            let put = match amendment.take() {
                Some(amendment) => Put::Amend(replacement, amendment),
                None => Put::Change(replacement),
            };
            self.resolved.writes.push((line, put));
        }
        Ok(self.resolved)
    }

    /// Divides the new values among records. In a later one than the first, a map would lose the entries of the earlier ones.
    fn replacements(&mut self) -> Vec<(u64, Replacement)> {
        let version = self.of.layout.version;
        let mut replacements = Vec::new();
        let mut line = self.planned.line;
        let mut replacement = Replacement { version, fields: std::mem::take(&mut self.fields), entries: Vec::new() };
        let mut bytes = 0;
        for (entry_line, entry) in std::mem::take(&mut self.entries) {
            if bytes >= IMPORTED_ENTRY_BYTES_MAX {
                let next = Replacement { version, fields: Vec::new(), entries: Vec::new() };
                replacements.push((line, std::mem::replace(&mut replacement, next)));
                line = entry_line;
                bytes = 0;
            }
            bytes += Operation::HEADER_BYTES + entry.1.len() + entry.2.len();
            replacement.entries.push(entry);
        }
        replacements.push((line, replacement));
        replacements
    }
}

/// Finds the stored entries for keys in ascending order.
enum StoredEntries<'a> {
    None,
    Single(&'a dyn StoredMap),
    Walk(std::iter::Peekable<Box<dyn Iterator<Item = (Vec<u8>, Bytes)> + 'a>>),
}

impl<'a> StoredEntries<'a> {
    fn new(stored: Option<&'a dyn StoredMap>, wanted: &Wanted) -> Self {
        match (stored, wanted.entries.keys().next()) {
            (Some(stored), Some(first)) if wanted.entries.len() > SINGLE_READS => {
                let entries: Box<dyn Iterator<Item = _>> = Box::new(stored.raw().entries_from(first));
                Self::Walk(entries.peekable())
            }
            (Some(stored), _) => Self::Single(stored),
            (None, _) => Self::None,
        }
    }

    fn get(&mut self, key: &[u8]) -> Option<Bytes> {
        match self {
            Self::None => None,
            Self::Single(stored) => stored.raw().get(key),
            Self::Walk(entries) => {
                while entries.next_if(|(next, _)| **next < *key).is_some() {}
                entries.next_if(|(next, _)| next == key).map(|(_, entry)| entry)
            }
        }
    }
}
