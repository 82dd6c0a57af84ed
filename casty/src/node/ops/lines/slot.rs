//! Computes the new value of one field or entry from its stored value: with conditions, paths, and hidden parts.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::ImportError;
use super::error::LineError;
use super::line::LINE_MEMBERS_MAX;
use super::parts::{ValueType, is_same};
use super::path::{child, clear, overlap};
use super::values::{VALUE_BYTES, may_have_placeholder};
use crate::base::{label, line};
use crate::state::json::{self, JsonError, Mistake};
use crate::state::{VALUE_PARTS_MAX, Value};

/// The wishes of all lines for one field or entry.
#[derive(Default)]
pub(super) struct Slot {
    /// The first of these lines.
    pub(super) line: u64,
    /// The new value, if it does not depend on the stored one.
    value: Option<Bytes>,
    edits: Vec<Edit>,
    pub(super) may_be_rounded: bool,
}

/// A wish that needs the stored value.
pub(super) struct Edit {
    pub(super) line: u64,
    /// The path as the line has it.
    pub(super) name: String,
    /// The steps into the value.
    pub(super) steps: Vec<Value>,
    pub(super) action: Action,
}

pub(super) enum Action {
    /// Sets this JSON. Its placeholders get the stored values.
    Set(String),
    /// The same for JSON from `hidden`. Its placeholders stand for stored values, even if the type no longer hides these.
    Unmask(String),
    /// The export has no part of the value.
    Keep,
    Remove,
    /// The stored value has to be this JSON.
    Require(String),
}

impl Action {
    pub(super) fn of_export(json: String, is_masked: bool) -> Self {
        if is_masked && may_have_placeholder(&json) { Self::Unmask(json) } else { Self::Set(json) }
    }
}

impl Edit {
    fn changes(&self) -> bool {
        !matches!(self.action, Action::Require(_))
    }

    fn wrong(&self, why: impl std::fmt::Display) -> ImportError {
        ImportError::wrong(self.line, format!("`{}` is wrong: {}", label(&self.name), line(&why)))
    }
}

impl Slot {
    /// Adds a wish. A whole value without placeholders is encoded at once.
    pub(super) fn add(&mut self, edit: Edit, of: &ValueType) -> Result<(), ImportError> {
        if self.value.is_none() && self.edits.is_empty() {
            self.line = edit.line;
        }
        if edit.changes() {
            let earlier = self.edits.iter().find(|earlier| earlier.changes() && overlap(&earlier.steps, &edit.steps));
            if let Some(earlier) = earlier.map(|earlier| earlier.line).or(self.value.is_some().then_some(self.line)) {
                let cause =
                    format!("line {earlier} has `{}` of this entity too; remove one of the two", label(&edit.name));
                return Err(ImportError::wrong(edit.line, cause));
            }
        }
        if let Action::Set(json) = &edit.action
            && edit.steps.is_empty()
        {
            match of.encode(json) {
                Ok(bytes) if !may_have_placeholder(json) || !has_placeholder(json, &bytes, of) => {
                    if of.is_self_describing
                        && json::bytes_in(VALUE_BYTES, json).is_none()
                        && let (Ok(given), Ok(taken)) = (json::parse(json), of.value(&bytes))
                    {
                        check_members(&given, &taken).map_err(|error| edit.wrong(error))?;
                    }
                    self.value = Some(bytes.into());
                    return Ok(());
                }
                // A hidden number is no text, so its type refuses the placeholder.
                Err(error) if !may_have_placeholder(json) => return Err(edit.wrong(error)),
                Ok(_) | Err(_) => {}
            }
        }
        if edit.steps.iter().any(|step| step.name().is_none()) {
            return Err(edit.wrong("inside a value, a step is a name or a number; set the value as a whole"));
        }
        if self.edits.len() == LINE_MEMBERS_MAX {
            return Err(edit.wrong(format_args!("the lines have more than {LINE_MEMBERS_MAX} paths into one value")));
        }
        self.edits.push(edit);
        Ok(())
    }

    /// Returns whether the new value, or its permission, depends on the stored one.
    pub(super) fn needs_stored(&self) -> bool {
        !self.edits.is_empty()
    }

    /// Returns whether the slot has more than conditions.
    pub(super) fn changes(&self) -> bool {
        self.value.is_some() || self.edits.iter().any(Edit::changes)
    }

    pub(super) fn has_condition(&self) -> bool {
        !self.edits.iter().all(Edit::changes)
    }

    /// Returns whether the lines give the slot a value as a whole.
    pub(super) fn is_whole(&self) -> bool {
        self.value.is_some() || self.edits.iter().any(|edit| edit.changes() && edit.steps.is_empty())
    }

    /// Fails unless all conditions hold. `is_shown` allows errors to quote the stored value.
    pub(super) fn check(&self, old: Option<&[u8]>, of: &ValueType, is_shown: bool) -> Result<(), ImportError> {
        for edit in &self.edits {
            if let Action::Require(json) = &edit.action {
                require(edit, json, old, of, is_shown)?;
            }
        }
        Ok(())
    }

    /// Returns the value after the lines. An entry that does not exist has none.
    pub(super) fn apply(
        &self,
        old: Option<&[u8]>,
        of: &ValueType,
        is_shown: bool,
    ) -> Result<Option<Bytes>, ImportError> {
        let edits: Vec<_> = self.edits.iter().filter(|edit| edit.changes()).collect();
        let Some(first) = edits.first() else { return Ok(self.value.clone().or(old.map(Bytes::copy_from_slice))) };
        match (&first.action, old) {
            (Action::Remove, _) if first.steps.is_empty() => Ok(None),
            (Action::Keep, Some(old)) => Ok(Some(Bytes::copy_from_slice(old))),
            (_, Some(old)) => Ok(Some(edited(&edits, old, of, is_shown)?.into())),
            (_, None) if !first.steps.is_empty() => Err(first.wrong("the entry does not exist")),
            (action, None) => {
                let error =
                    if let Action::Set(json) | Action::Unmask(json) = action { of.encode(json).err() } else { None };
                Err(match error {
                    Some(error) if error.mistake != Mistake::Placeholder => first.wrong(error),
                    _ => first.wrong("it has hidden parts, and no stored value has them; use `casty put-back`"),
                })
            }
        }
    }
}

/// Returns whether JSON, which was encoded as `bytes`, has the placeholder in a hidden part.
pub(super) fn has_placeholder(json: &str, bytes: &[u8], of: &ValueType) -> bool {
    match of.value(bytes) {
        Ok(value) if !value.has_hidden_parts() => false,
        // A `Deserialize` may have changed the text.
        Ok(value) => {
            value.stored_placeholders() > 0 || json::parse(json).is_ok_and(|mut given| fill(&mut given, &value) > 0)
        }
        Err(opaque) => opaque.has_hidden_parts,
    }
}

/// Fails unless the stored value is the one that a condition names. `null` also stands for a missing entry or member.
fn require(edit: &Edit, json: &str, old: Option<&[u8]>, of: &ValueType, is_shown: bool) -> Result<(), ImportError> {
    let mut stored = old.map(|old| of.value(old));
    let found = match &mut stored {
        Some(Ok(stored)) => edit.steps.iter().try_fold(stored, child).cloned(),
        Some(Err(_)) if !edit.steps.is_empty() => return Err(edit.wrong(too_large())),
        Some(Err(_)) | None => None,
    };
    let holds = match old {
        Some(old) if edit.steps.is_empty() && of.encode(json).is_ok_and(|wanted| of.is_same(old, &wanted)) => true,
        // Only the type knows that `1` is `1.0`. So the condition holds if setting its value would change nothing.
        Some(old) if found.is_some() => {
            let set = Edit {
                name: edit.name.clone(),
                steps: edit.steps.clone(),
                action: Action::Set(json.to_owned()),
                ..*edit
            };
            edited(&[&set], old, of, false).is_ok_and(|wanted| of.is_same(old, &wanted))
        }
        Some(_) => match &stored {
            Some(Ok(stored)) if json == "null" => check_missing(edit, stored.clone(), of).map(|()| true)?,
            _ => false,
        },
        None => json == "null",
    };
    if holds {
        return Ok(());
    }
    let now = match found {
        Some(found) if is_shown => format!("is {} now", label(&found)),
        None if is_shown && !matches!(stored, Some(Err(_))) => "has no value".to_owned(),
        _ => "has another value".to_owned(),
    };
    let name = label(&edit.name);
    Err(ImportError::wrong(
        edit.line,
        format!("its condition does not hold: `{name}` {now}, so the entity is not changed; read it again"),
    ))
}

/// Fails if a path that has led to no part is not that of a missing member or element.
fn check_missing(edit: &Edit, mut value: Value, of: &ValueType) -> Result<(), ImportError> {
    let found =
        (0..edit.steps.len()).take_while(|&count| edit.steps[..=count].iter().try_fold(&mut value, child).is_some());
    let found = found.count();
    match edit.steps[..found].iter().try_fold(&mut value, child) {
        Some(Value::Null | Value::List(_)) => return Ok(()),
        Some(Value::Object(members)) if members.iter().all(|(key, _)| key.name().is_some()) => {
            let name = edit.steps.get(found).and_then(Value::name).unwrap_or_default();
            members.push((Value::Text(name.into()), Value::Null));
        }
        _ => return Err(edit.wrong(LineError::NoPart)),
    }
    // Only the type knows whether the object is a map, or a struct whose member is misspelt.
    match of.strict().encode(&value.revealed().to_string()) {
        Err(error) if error.mistake == Mistake::UnknownMember => Err(edit.wrong(error)),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Fails if a type has dropped a member that has a value. serde does not report that inside a tagged enum or a flattened struct.
fn check_members(given: &Value, taken: &Value) -> Result<(), JsonError> {
    match (given, taken) {
        (Value::Object(given), Value::Object(taken)) if taken.iter().all(|(key, _)| key.name().is_some()) => {
            let taken: BTreeMap<_, _> = taken.iter().map(|(key, part)| (key.name(), part)).collect();
            for (key, part) in given {
                match (key.name(), taken.get(&key.name())) {
                    (_, Some(taken)) => check_members(part, taken)?,
                    // A type may leave out an empty value when it is written.
                    (Some(name), None)
                        if !["null", "[]", "{}", "0", "false", r#""""#].contains(&&*part.to_string()) =>
                    {
                        return Err(JsonError::unknown_member(name));
                    }
                    (_, None) => {}
                }
            }
            Ok(())
        }
        (Value::List(given), Value::List(taken)) => {
            given.iter().zip(taken).try_for_each(|(one, other)| check_members(one, other))
        }
        _ => Ok(()),
    }
}

fn too_large() -> String {
    format!(
        "the stored value is unreadable, or has more than {VALUE_PARTS_MAX} parts; replace it as a whole, or use `casty put-back`"
    )
}

/// Returns a stored value after edits that change it.
fn edited(edits: &[&Edit], old: &[u8], of: &ValueType, is_shown: bool) -> Result<Vec<u8>, ImportError> {
    let first = edits[0];
    let stored = of.value(old).map_err(|_| first.wrong(too_large()))?;
    let mut value = stored.clone();
    for edit in edits {
        apply(edit, &mut value).map_err(|why| edit.wrong(why))?;
    }
    if value == stored {
        return Ok(old.to_vec());
    }
    let of = if first.steps.is_empty() { *of } else { of.strict() };
    let encode = |value: &Value| of.encode(&value.revealed().to_string());
    // The parts that the edits do not name pass through JSON too.
    if !encode(&stored).is_ok_and(|again| of.value(&again).is_ok_and(|again| is_same(&stored, &again))) {
        return Err(first.wrong("JSON would change a part of the stored value, such as NaN; replace the whole value, or use `casty put-back`"));
    }
    let lost = "it has the placeholder of a hidden part that the stored value does not have in this place; write the real value, name \
                single parts with `set`, or use `casty put-back`";
    let bytes = encode(&value).map_err(|error| match error.mistake {
        Mistake::Placeholder => first.wrong(lost),
        _ if !is_shown || value.has_hidden_parts() => first.wrong(error.discreet()),
        _ => first.wrong(error),
    })?;
    let new = of.value(&bytes).map_err(|_| first.wrong(too_large()))?;
    check_members(&value, &new).map_err(|error| first.wrong(error))?;
    if !keeps_hidden(&value, &new) {
        return Err(first.wrong("it would move a hidden part to a place that is shown; write the real value there"));
    }
    let shows_placeholder = matches!(first.action, Action::Unmask(_))
        && new.count(Value::is_placeholder) > stored.count(Value::is_placeholder);
    if shows_placeholder || new.stored_placeholders() > stored.stored_placeholders() || fill(&mut value, &new) > 0 {
        return Err(first.wrong(lost));
    }
    let [before, after] = [stored, new].map(|mut value| {
        for edit in edits {
            clear(&mut value, &edit.steps);
        }
        value
    });
    if !is_same(&before, &after) {
        return Err(
            first.wrong("its type would also change parts that the line does not name; set the value as a whole")
        );
    }
    Ok(bytes)
}

/// Returns whether each hidden part of an edited value is also hidden in the value that its type has made of it.
fn keeps_hidden(edited: &Value, new: &Value) -> bool {
    let mut balance = BTreeMap::<Value, i64>::new();
    for (value, weight) in [(edited, 1), (new, -1)] {
        value.walk(&mut |part| {
            if matches!(part, Value::Hidden(_)) {
                *balance.entry(part.sorted()).or_default() += weight;
            }
        });
    }
    balance.values().all(|count| *count <= 0)
}

/// Applies one edit to a value.
fn apply(edit: &Edit, value: &mut Value) -> Result<(), LineError> {
    let given = match &edit.action {
        Action::Set(json) | Action::Unmask(json) => Some(json::parse(json)?),
        Action::Remove => None,
        Action::Keep | Action::Require(_) => return Ok(()),
    };
    let Some((last, way)) = edit.steps.split_last() else {
        set(value, given.unwrap_or(Value::Null));
        return Ok(());
    };
    let parent = way.iter().try_fold(value, child).ok_or(LineError::NoPart)?;
    let Some(given) = given else {
        // A repetition of the line would remove the next element of a list.
        let Value::Object(members) = parent else {
            return Err(LineError::RemovalFromList);
        };
        members.retain(|(key, _)| key.name().is_none() || key.name() != last.name());
        return Ok(());
    };
    if let Some(part) = child(parent, last) {
        set(part, given);
        return Ok(());
    }
    match (parent, last.name()) {
        (Value::Object(members), Some(name)) => members.push((Value::Text(name.into()), given)),
        _ => return Err(LineError::NoPart),
    }
    Ok(())
}

fn set(stored: &mut Value, mut given: Value) {
    // The export of a value with hidden parts can lack more than these, such as a NaN. The stored value is exact.
    if !stored.has_hidden_parts() || given.sorted() != looks(stored) {
        fill(&mut given, stored);
        *stored = given;
    }
}

/// Returns the form in which a stored value equals its exported JSON.
fn looks(stored: &Value) -> Value {
    stored.masked().sorted()
}

/// Replaces the placeholders in `given` by the hidden parts that `stored` has in the same places. Returns how many it has replaced.
fn fill(given: &mut Value, stored: &Value) -> usize {
    let placeholders = |given: &Value| given.count(Value::is_placeholder);
    match (&mut *given, stored) {
        (part, Value::Hidden(_)) if part.is_placeholder() => {
            *part = stored.clone();
            1
        }
        (Value::Object(_), Value::Object(old)) if old.iter().any(|(key, _)| key.has_hidden_parts()) => {
            // Members with hidden keys cannot be told apart.
            if given.sorted() != looks(stored) {
                return 0;
            }
            let count = placeholders(given);
            *given = stored.clone();
            count
        }
        (Value::Object(members), Value::Object(old)) => {
            let old: BTreeMap<_, _> = old.iter().map(|(key, part)| (key, part)).collect();
            members.iter_mut().filter_map(|(key, part)| Some(fill(part, old.get(key)?))).sum()
        }
        // The list may have changed since its export, so an element is not known by its position, but by its visible parts.
        (Value::List(parts), Value::List(old) | Value::Set(old)) => {
            let mut alike = BTreeMap::<_, (VecDeque<_>, Vec<_>)>::new();
            for part in old.iter().filter(|part| part.has_hidden_parts()) {
                alike.entry(looks(part)).or_default().0.push_back(part);
            }
            for part in parts.iter_mut().filter(|part| placeholders(part) > 0) {
                if let Some((_, given)) = alike.get_mut(&part.sorted()) {
                    given.push(part);
                }
            }
            let mut count = 0;
            for (old, given) in alike.into_values().filter(|(old, given)| old.len() == given.len()) {
                for (part, old) in given.into_iter().zip(old) {
                    count += 1;
                    *part = old.clone();
                }
            }
            count
        }
        _ => 0,
    }
}
