//! Writes a list of items into a sentence.

use std::fmt::Display;

/// A list with more items ends with their number.
const LISTED: usize = 4;

/// Returns "a", "a and b", "a, b and c", or "a, b, c and 9 others". `last` is "and" or "or".
pub(crate) fn list(items: impl IntoIterator<Item = impl Display>, last: &str) -> String {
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
