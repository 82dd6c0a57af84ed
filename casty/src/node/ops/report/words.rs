//! Writes counts and lists for the sentences of a report.

use crate::base::label;
pub(crate) use crate::base::list;

/// Returns the form of a word that fits this count.
pub(crate) fn form<'a>(count: usize, one: &'a str, many: &'a str) -> &'a str {
    if count == 1 { one } else { many }
}

/// Returns a name as one argument of a command that an operator may paste into a shell.
pub(crate) fn argument(name: &str) -> String {
    let name = label(&name).to_string();
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_.:/".contains(char);
    if !name.is_empty() && name.chars().all(is_plain) { name } else { format!("'{}'", name.replace('\'', r"'\''")) }
}

/// Returns a time in seconds, in its largest unit: "3 days".
pub(crate) fn span(seconds: u64) -> String {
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
