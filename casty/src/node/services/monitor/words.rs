//! Writes counts and lists for the sentences of a report.

use std::fmt::Display;

use crate::base::label;

/// A list with more items ends with their number.
const LISTED: usize = 4;

/// Returns "a", "a and b", "a, b and c", or "a, b, c and 9 others". `last` is "and" or "or".
pub(super) fn list(items: impl IntoIterator<Item = impl Display>, last: &str) -> String {
    let mut items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.len() > LISTED {
        let others = items.drain(LISTED - 1..).count();
        items.push(format!("{others} others"));
    }
    match items.split_last() {
        Some((end, first @ [_, ..])) => format!("{} {last} {end}", first.join(", ")),
        _ => items.concat(),
    }
}

/// Returns the form of a word that fits this count.
pub(super) fn form<'a>(count: usize, one: &'a str, many: &'a str) -> &'a str {
    if count == 1 { one } else { many }
}

/// Returns a name as one argument of a command that an operator may paste into a shell.
pub(super) fn argument(name: &str) -> String {
    let name = label(&name).to_string();
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_.:/".contains(char);
    if !name.is_empty() && name.chars().all(is_plain) { name } else { format!("'{}'", name.replace('\'', r"'\''")) }
}

/// Returns a time in seconds, in its largest unit: "3 days".
pub(super) fn span(seconds: u64) -> String {
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds >= 2 * length).unwrap_or((1, "second"));
    format!("{} {unit}{}", seconds / length, if seconds == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_one_argument() {
        assert_eq!(
            ["node-1:8001", "my shop", "a'; b", ""].map(argument),
            ["node-1:8001", "'my shop'", r"'a'\''; b'", "''"]
        );
    }
}
