//! Shows how an import or a put-back would change entities.

use std::fmt::Write;

use casty::base::line;
use casty::monitor::{Before, EntityDiff, MapDiff, ValueDiff};

use crate::output::{count, count_of};

/// Returns the lines for one entity.
pub(super) fn describe(diff: &EntityDiff) -> String {
    let state = match diff.before {
        Before::Missing => " (new)",
        Before::Stored => "",
        _ => " (its stored values cannot be read, and are all replaced)",
    };
    let mut text = format!("{} {}{state}\n", line(&diff.entity_type), line(&diff.id));
    for ValueDiff { path, old, new, .. } in &diff.values {
        let path = line(path);
        let _ = match (old, new) {
            (Some(old), Some(new)) => writeln!(text, "  ~ {path}: {} → {}", line(old), line(new)),
            (Some(old), None) => writeln!(text, "  - {path}: {}", line(old)),
            (None, new) => writeln!(text, "  + {path}: {}", line(&new.as_deref().unwrap_or_default())),
        };
    }
    if diff.unlisted > 0 {
        let fields: Vec<_> = diff.fields.iter().map(|name| line(name).to_string()).collect();
        let fields =
            if fields.is_empty() { String::new() } else { format!("; the changed fields are {}", fields.join(", ")) };
        let _ = writeln!(text, "  and {}{fields}", count(diff.unlisted, "further value"));
    }
    for (name, MapDiff { added, changed, removed, .. }) in &diff.maps {
        let added = count_of(*added, "entry", "entries");
        let _ = writeln!(text, "  map {}: {added} added, {changed} changed, {removed} removed", line(name));
    }
    text
}
