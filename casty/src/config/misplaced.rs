//! Finds settings of the node that stand in another section. In TOML, a line at the end of a file belongs to its last section.

use super::error::{Problem, Source};
use super::file::{Item, Value};
use super::spelling::{self, letters};
use super::{Found, Loaded, keys};
use crate::base::label;

/// Returns the one of `settings` that a name means, in another spelling or with a typing error.
fn meant<'a>(name: &str, settings: &[&'a str]) -> Option<&'a str> {
    let typed = letters(name);
    // A single word with another letter is another word, such as `role` or `group`.
    let is_meant =
        |setting: &&str| strsim::osa_distance(&typed, &letters(setting)) <= usize::from(setting.contains('_'));
    settings.iter().copied().find(is_meant)
}

/// Returns the setting that a key is named like, with the section of that setting.
fn setting_like(section: &str, name: &str) -> Option<String> {
    if let Some(setting) = meant(name, keys::TOP) {
        return Some(setting.to_owned());
    }
    // Programs have their own keys with such names, so these count only where a dotted key names the section.
    let may_be_of = |own: &str| section == "metadata" || section.rsplit_once('.').is_some_and(|(_, last)| last == own);
    let mut sections = keys::OF_SECTIONS.iter().filter(|(own, _)| may_be_of(own));
    sections.find_map(|(own, settings)| Some(spelling::key(own, meant(name, settings)?)))
}

/// Returns where a setting belongs.
fn place_of(setting: &str) -> String {
    match setting.split_once('.') {
        Some((section, _)) => format!("into the section `{section}`"),
        None => "above the first section".to_owned(),
    }
}

impl Loaded {
    /// Returns whether the file or a variable sets a key.
    fn sets(&self, key: &str) -> bool {
        key.split('.').try_fold(&self.file, Item::get).is_some()
            || self.variables.contains_key(&spelling::variable(key))
    }

    /// Returns a warning if a key is named like a setting, and stands in a section that takes any key.
    pub(super) fn check_free_key(&self, key: &str, source: &Source) -> Option<Problem> {
        let (section, name) = key.rsplit_once('.')?;
        let setting = setting_like(section, name).filter(|setting| section == "metadata" || !self.sets(setting))?;
        let text = format!(
            "`{}` is a key of `{}` here, and does not set `{setting}`; if it is meant for the node, move it {}",
            label(&name),
            label(&section),
            place_of(&setting)
        );
        Some(Problem { source: source.clone(), text })
    }

    /// Returns the errors for settings in sections that nothing has read. Keys that may well be those of another library get a warning.
    pub(super) fn check_unread(&self, found: &mut Found) -> Vec<Problem> {
        let mut all = Vec::new();
        let mut errors = Vec::new();
        list_values("", &self.file, &mut all);
        for (key, source) in all {
            let Some((section, name)) = key.rsplit_once('.') else { continue };
            let contains = |read: &String| key.strip_prefix(read).is_some_and(|rest| rest.starts_with(['.', '[']));
            let Some(setting) = setting_like(section, name) else { continue };
            if self.sets(&setting) || found.sections.iter().any(contains) {
                continue;
            }
            let text = format!(
                "nothing reads the section `{}`, so its `{}` has no effect; move the key {}",
                label(&section),
                label(&name),
                place_of(&setting)
            );
            if setting == name && !section.contains('[') {
                errors.push(Problem { source, text });
            } else {
                found.warn(Problem { source, text });
            }
        }
        errors
    }
}

/// Adds the keys of all values in an item, also of those in lists of tables.
fn list_values(key: &str, item: &Item, all: &mut Vec<(String, Source)>) {
    match &item.value {
        Value::Table(table) => {
            for (name, item) in table {
                list_values(&spelling::key(key, name), item, all);
            }
        }
        Value::List(items) if items.iter().any(|item| matches!(item.value, Value::Table(_))) => {
            for (index, item) in items.iter().enumerate() {
                list_values(&format!("{key}[{index}]"), item, all);
            }
        }
        _ => all.push((key.to_owned(), item.source.clone())),
    }
}
