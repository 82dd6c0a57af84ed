//! The differences between a stored entity and its lines.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde::{Deserialize, Serialize};

use super::path::Step;
use crate::state::Value;

/// The most values that the diff of one entity lists.
pub(super) const LISTED_VALUES_MAX: usize = 100;

/// The most characters that a diff has of one value.
const LISTED_CHARS_MAX: usize = 256;

/// How the lines of an import would change one entity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EntityDiff {
    /// The name of its type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// Its id.
    pub id: String,
    /// Whether it has a stored state.
    pub before: Before,
    /// The fields that get other values.
    pub fields: BTreeSet<String>,
    /// The maps that change.
    pub maps: BTreeMap<String, MapDiff>,
    /// The first values that change.
    pub values: Vec<ValueDiff>,
    /// The number of further ones.
    pub unlisted: u64,
}

/// The state of an entity before an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Before {
    /// The import creates the entity.
    #[default]
    Missing,
    /// The entity has a state.
    Stored,
    /// The program cannot read the state, so its values are unknown.
    Unreadable,
}

/// The numbers of entries that an import would change in one map.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MapDiff {
    /// Those with a new key.
    pub added: u64,
    /// Those that get another value.
    pub changed: u64,
    /// Those that are removed.
    pub removed: u64,
}

/// A value that an import would change. The values are JSON, which is cut if it is long. A hidden one is `"hidden"`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ValueDiff {
    /// Its path, such as `profile.cents` or `lines[3]`.
    pub path: String,
    /// The stored value, unless the import adds it.
    pub old: Option<String>,
    /// The value of the lines, unless the import removes it.
    pub new: Option<String>,
}

impl EntityDiff {
    /// Returns whether the entity would stay as it is.
    pub fn is_empty(&self) -> bool {
        self.before == Before::Stored && self.fields.is_empty() && self.maps.is_empty()
    }

    /// Keeps only the first values.
    pub(crate) fn truncate(&mut self, values_max: usize) {
        self.unlisted += self.values.len().saturating_sub(values_max) as u64;
        self.values.truncate(values_max);
    }

    /// Adds the diff of the next part of this entity.
    pub(super) fn add(&mut self, next: Self) {
        self.fields.extend(next.fields);
        for (name, MapDiff { added, changed, removed }) in next.maps {
            let sum = self.maps.entry(name).or_default();
            sum.added = sum.added.saturating_add(added);
            sum.changed = sum.changed.saturating_add(changed);
            sum.removed = sum.removed.saturating_add(removed);
        }
        self.values.extend(next.values);
        self.unlisted = self.unlisted.saturating_add(next.unlisted);
        self.truncate(LISTED_VALUES_MAX);
    }

    pub(super) fn is_full(&self) -> bool {
        self.values.len() >= LISTED_VALUES_MAX
    }

    /// Lists one value.
    pub(super) fn list(&mut self, path: &str, old: Option<&dyn Display>, new: Option<&dyn Display>) {
        if self.is_full() {
            self.unlisted += 1;
            return;
        }
        let old = old.map(ToString::to_string);
        let new = new.map(ToString::to_string);
        // Two long texts are shown from a little before their first difference.
        let same = old
            .iter()
            .zip(&new)
            .flat_map(|(old, new)| old.chars().zip(new.chars()))
            .take_while(|(old, new)| old == new);
        let same = same.count();
        let skipped = if same > LISTED_CHARS_MAX / 2 { same - LISTED_CHARS_MAX / 8 } else { 0 };
        let cut = |text: String| cut(&text, skipped);
        self.values.push(ValueDiff { path: self::cut(path, 0), old: old.map(cut), new: new.map(cut) });
    }

    /// Lists the smallest parts in which two [sorted](Value::sorted) values differ.
    pub(super) fn compare(&mut self, path: &str, old: Option<&Value>, new: Option<&Value>) {
        match (old, new) {
            _ if old == new => {}
            (Some(Value::Object(old)), Some(Value::Object(new))) => {
                let mut members = BTreeMap::<_, (Option<_>, Option<_>)>::new();
                for (key, part) in old {
                    members.entry(key).or_default().0 = Some(part);
                }
                for (key, part) in new {
                    members.entry(key).or_default().1 = Some(part);
                }
                for (key, (old, new)) in members {
                    self.compare(&format!("{path}{}", Step(key)), old, new);
                }
            }
            (Some(Value::List(old)), Some(Value::List(new))) => {
                // An element that is added or removed moves all later ones.
                let same_end = old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old == new).count();
                let old = &old[..old.len() - same_end];
                let new = &new[..new.len() - same_end];
                for position in 0..old.len().max(new.len()) {
                    self.compare(&format!("{path}[{position}]"), old.get(position), new.get(position));
                }
            }
            (Some(Value::Set(old)), Some(Value::Set(new))) => {
                for removed in old.iter().filter(|part| new.binary_search(part).is_err()) {
                    self.list(&format!("{path}[]"), Some(removed), None);
                }
                for added in new.iter().filter(|part| old.binary_search(part).is_err()) {
                    self.list(&format!("{path}[]"), None, Some(added));
                }
            }
            _ => self.list(path, old.map(|old| old as _), new.map(|new| new as _)),
        }
    }
}

fn cut(text: &str, skipped: usize) -> String {
    let mut rest = text.chars().skip(skipped);
    let shown: String = rest.by_ref().take(LISTED_CHARS_MAX).collect();
    let dots = |has_more: bool| if has_more { "…" } else { "" };
    format!("{}{shown}{}", dots(skipped > 0), dots(rest.next().is_some()))
}
