//! Reads sections, and collects all their mistakes.
//!
//! serde stops at the first error. So a section is read again without the value that failed, until an attempt succeeds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;

use serde::de::DeserializeOwned;

use super::error::{Problem, SettingsError, Source};
use super::fault::{Cause, Fault};
use super::file::{Item, Value};
use super::reader::{Attempts, Patch, Reader, Seen, Unknown, is_below};
use super::spelling::{self, near_miss, nearest, one_of};
use super::{FILE_VARIABLE, Loaded, PREFIX, keys};
use crate::base::label;

/// The number of invalid values after which the rest of a section is not checked.
const INVALID_VALUES_MAX: usize = 100;

/// One call of `Settings::node`, `client` or `section`.
pub(super) struct Reading<'a> {
    loaded: &'a Loaded,
    seen: RefCell<Seen>,
    problems: Vec<Problem>,
    warnings: Vec<Problem>,
}

impl<'a> Reading<'a> {
    pub(super) fn new(loaded: &'a Loaded) -> Self {
        Self { loaded, seen: RefCell::default(), problems: Vec::new(), warnings: Vec::new() }
    }

    /// Reads a section, or with an empty name the keys before the first section. Invalid values are reported and left out.
    pub(super) fn section<T: DeserializeOwned>(&mut self, name: &str) -> Option<T> {
        self.loaded.found.lock().sections.insert(name.to_owned());
        let mut section = None;
        self.attempt(name, &mut |reader| T::deserialize(reader).map(|value| section = Some(value)));
        section
    }

    fn attempt(&mut self, section: &str, read: &mut dyn FnMut(&Reader<'_>) -> Result<(), Fault>) {
        let Loaded { file, variables, .. } = self.loaded;
        let item = if section.is_empty() { Some(file) } else { section.split('.').try_fold(file, Item::get) };
        let variable = spelling::variable(section);
        let variables = variables.iter().map(|(name, item)| (name.as_str(), item));
        let below: Vec<_> = variables.filter(|(name, _)| is_below(name, variable.trim_end_matches('_'))).collect();
        let mut attempts = Attempts { section, patches: BTreeMap::new(), seen: &self.seen };
        while self.problems.len() < INVALID_VALUES_MAX {
            let reader = Reader { attempts: &attempts, key: section.to_owned(), item, below: below.clone() };
            let Err(fault) = read(&reader).map_err(|fault| reader.locate(fault)) else { return };
            match patch(&attempts.patches, fault, &mut self.problems) {
                (key, Patch::Absent) if key == section => {
                    return self.problems.push(missing(Source::Program, section));
                }
                (key, patch) if key.len() > section.len() => attempts.patches.insert(key, patch),
                _ => return,
            };
        }
    }

    /// Returns where a key was set. Only the program can have set a key that was not read.
    pub(super) fn source(&self, key: &str) -> Source {
        self.seen.borrow().values.get(key).map_or(Source::Program, |(_, source)| source.clone())
    }

    pub(super) fn refuse(&mut self, key: &str, why: impl Display) {
        self.problems.push(Problem::of_key(self.source(key), key, why));
    }

    /// Leaves the value of a key out of `Settings::values`.
    pub(super) fn hide(&mut self, key: &str) {
        self.seen.get_mut().values.remove(key);
    }

    pub(super) fn warn(&mut self, key: &str, text: impl Display) {
        self.warnings.push(Problem::of_key(self.source(key), key, text));
    }

    /// Returns whether a mistake was found. A key may then seem to be missing because it is mistyped or invalid.
    pub(super) fn has_failed(&self) -> bool {
        !self.problems.is_empty() || self.seen.borrow().unknown.keys().any(|key| !self.is_section(key))
    }

    /// Returns whether a key is a section at the top of the file. Each section has its own reading.
    fn is_section(&self, key: &str) -> bool {
        let is_table = |item: &Item| matches!(item.value, Value::Table(_));
        keys::SECTIONS.contains(&key)
            || self.loaded.file.get(key).is_some_and(|item| match &item.value {
                Value::List(items) => items.first().is_some_and(is_table),
                _ => is_table(item),
            })
    }

    /// Returns the value if there was no mistake. Logs the new warnings.
    pub(super) fn finish<T>(self, value: Option<T>) -> Result<T, SettingsError> {
        let problems = self.conclude();
        value.filter(|_| problems.is_empty()).ok_or_else(|| SettingsError::new(problems))
    }

    fn conclude(mut self) -> Vec<Problem> {
        let seen = self.seen.take();
        for (key, unknown) in &seen.unknown {
            let source = unknown.source.clone();
            if !self.is_section(key) {
                let text = format!("unknown key `{}`; {}", label(key), advice(key, unknown));
                self.problems.push(Problem { source, text });
            } else if let Some(meant) = near_miss(key, keys::SECTIONS.into_iter().chain(["http"]))
                && meant != key
            {
                let text = format!("casty does not read the section `{}`; did you mean `{meant}`?", label(key));
                self.warnings.push(Problem { source, text });
            }
        }
        self.warnings.extend(seen.free.iter().filter_map(|(key, source)| self.loaded.check_free_key(key, source)));
        let known = || seen.variables.iter().map(String::as_str).chain([FILE_VARIABLE]);
        for (name, item) in self.loaded.variables.iter().filter(|(name, _)| !seen.variables.contains(*name)) {
            let typed = name.get(PREFIX.len()..).unwrap_or_default();
            if let Some(meant) = near_miss(typed, known().filter_map(|known| known.strip_prefix(PREFIX))) {
                let text = format!("unknown variable; did you mean `{PREFIX}{meant}`?");
                self.warnings.push(Problem { source: item.source.clone(), text });
            }
        }
        let mut found = self.loaded.found.lock();
        found.values.extend(seen.values);
        self.warnings.into_iter().for_each(|warning| found.warn(warning));
        self.problems
    }
}

/// Reports a fault, unless it follows from an earlier one. Returns how the next attempt gets past it.
fn patch(patches: &BTreeMap<String, Patch>, fault: Fault, problems: &mut Vec<Problem>) -> (String, Patch) {
    let (key, source) = fault.at.unwrap_or((String::new(), Source::Program));
    if patches.contains_key(&key) {
        // The type refuses the placeholder, so the table around it cannot be read.
        return (key.rsplit_once('.').map_or("", |(table, _)| table).to_owned(), Patch::Invalid);
    }
    match fault.cause {
        Cause::Absent => (key, Patch::Absent),
        Cause::Missing(name) => {
            let field = spelling::key(&key, name);
            match patches.get(&field) {
                Some(Patch::Placeholder(_)) => return (key, Patch::Invalid),
                Some(Patch::Invalid) => {}
                Some(Patch::Absent) | None => problems.push(missing(source, &field)),
            }
            (field, Patch::Placeholder(Item { value: Value::Bare("0".to_owned()), source: Source::Program }))
        }
        Cause::Invalid(why) | Cause::Custom(why) => {
            let is_inside = |other: &str| other.strip_prefix(&key).is_some_and(|rest| rest.starts_with(['.', '[']));
            if !patches.iter().any(|(other, patch)| is_inside(other) && !matches!(patch, Patch::Absent)) {
                problems.push(Problem::of_key(source, &key, why));
            }
            (key, Patch::Invalid)
        }
    }
}

fn missing(source: Source, key: &str) -> Problem {
    let variable = if key.contains('[') { String::new() } else { format!(", or set `{}`", spelling::variable(key)) };
    Problem { source, text: format!("missing key `{}`; add it to the file{variable}", label(&key)) }
}

/// Returns what to do about an unknown key.
fn advice(key: &str, Unknown { name, known, .. }: &Unknown) -> String {
    let is_top = key == name;
    let in_section = keys::SECTIONS.into_iter().find(|section| is_top && name.starts_with(&format!("{section}_")));
    if let Some(section) = in_section {
        format!("did you mean `{}`?", name.replacen(&format!("{section}_"), &format!("{section}."), 1))
    } else if !is_top && keys::TOP.contains(&name.as_str()) && near_miss(name, known.iter().copied()).is_none() {
        "if it is meant for the node, move it above the first section".to_owned()
    } else if let Some(meant) = nearest(name, known) {
        format!("did you mean `{meant}`?")
    } else if is_top {
        "remove it, or move it into a section of the program, such as `[app]`".to_owned()
    } else {
        format!("expected {}", one_of(known))
    }
}
