//! The names of keys and variables, and which of them a mistyped name means.

use super::PREFIX;

/// Returns the key `name` in `section`, which is empty for the top level.
pub(super) fn key(section: &str, name: &str) -> String {
    if section.is_empty() { name.to_owned() } else { format!("{section}.{name}") }
}

/// Returns the variable that sets a key.
pub(super) fn variable(key: &str) -> String {
    format!("{PREFIX}{}", key.to_ascii_uppercase().replace(|char: char| !char.is_ascii_alphanumeric(), "_"))
}

/// Returns the letters and digits of a name, in lower case.
pub(super) fn letters(name: &str) -> String {
    name.to_lowercase().replace(|char: char| !char.is_alphanumeric(), "")
}

/// Returns the known name that differs from `name` by a typing error, or by words at its end.
pub(super) fn near_miss<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let extends = |long: &str, short: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with('_'));
    let typed = letters(name);
    let errors_allowed = if typed.len() < 6 { 1 } else { 2 };
    let distances = known.into_iter().map(|known| (strsim::osa_distance(&typed, &letters(known)), known));
    let near =
        distances.filter(|(errors, known)| *errors <= errors_allowed || extends(name, known) || extends(known, name));
    near.min().map(|(_, known)| known)
}

/// Returns the known name that is most similar to `name`, unless all are very different.
pub(super) fn nearest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    near_miss(name, known.iter().copied()).or_else(|| {
        let scores = known.iter().map(|known| (strsim::jaro(&letters(name), &letters(known)), *known));
        scores.filter(|(score, _)| *score > 0.75).max_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, known)| known)
    })
}

/// Returns "`a`, `b` or `c`".
pub(super) fn one_of(names: &[&str]) -> String {
    match names {
        [] => "nothing".to_owned(),
        [only] => format!("`{only}`"),
        [first @ .., last] => format!("`{}` or `{last}`", first.join("`, `")),
    }
}
