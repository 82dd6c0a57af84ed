//! Compares the lines of an import with the stored entities, before anything is written.

use super::plan::Planned;
use super::{ImportError, JsonLines, Overwritten};
use crate::base::label;
use crate::codec::fields::StateBytes;
use crate::entity::Inspector;
use crate::entity::table::Committed;
use crate::ledger::Replacement;
use crate::node::services::monitor::entities::unread;
use crate::state::{headers_in, split_name};

impl Planned {
    /// Fails if the writes need an entity that cannot exist, or does not. In a dry run, it returns the data that they replace.
    ///
    /// The dry run of a file takes several parts, and the entries of one entity may continue in the next part, at its `first_line`.
    pub(super) async fn check(
        &self,
        lines: &JsonLines,
        inspector: &Inspector,
        first_line: u64,
        is_dry: bool,
    ) -> Result<Overwritten, ImportError> {
        let Some((line, first)) = self.writes.first() else { return Ok(Overwritten::default()) };
        let wrong = |cause: &str| Err(ImportError::wrong(*line, cause));
        if inspector.declaration.single && self.id.as_str() != lines.entity_type {
            return wrong(&format!("its type is a singleton, whose only id is `{}`", label(&lines.entity_type)));
        }
        let is_complete = first.fields.len() == lines.layout.fields.len();
        let has_only_entries = first.fields.is_empty() && !first.entries.is_empty();
        let may_continue = has_only_entries && *line == first_line && first_line > 1;
        if is_dry && may_continue || !is_dry && is_complete {
            return Ok(Overwritten::default());
        }
        match inspector.committed(&self.id).await {
            Ok(Some(stored)) if is_dry => Ok(overwritten(&stored, first)),
            Ok(Some(_)) => Ok(Overwritten::default()),
            Ok(None) if is_complete => Ok(Overwritten::default()),
            Ok(None) if has_only_entries => wrong(
                "the entity does not exist; check the id, and put the entries directly behind the line of their entity",
            ),
            Ok(None) => wrong("the entity does not exist, so it needs all its values in `fields` and `maps`"),
            Err(error) => Err(ImportError { line: *line, cause: unread(error).to_string(), is_wrong: false }),
        }
    }
}

fn overwritten(stored: &Committed, replacement: &Replacement) -> Overwritten {
    let (state, events) = stored.state.clone().unwrap_or_default();
    let comparable =
        StateBytes::decode(&state).ok().filter(|it| it.version == replacement.version && events.is_empty());
    let mut overwritten = Overwritten { entities: 1, ..Overwritten::default() };
    for (name, value) in &replacement.fields {
        let before = comparable.as_ref().and_then(|state| state.fields.get(name.as_str()));
        let (name, map_suffix) = split_name(name);
        if !map_suffix.is_empty() {
            overwritten.entries += headers_in(&state).find(|(map, _)| *map == name).map_or(0, |(_, header)| header.len);
        } else if before.is_none_or(|before| **before != **value) {
            overwritten.fields.insert(name.to_owned());
        }
    }
    overwritten
}

impl Overwritten {
    pub(super) fn add(&mut self, other: Self) {
        self.entities += other.entities;
        self.fields.extend(other.fields);
        self.entries += other.entries;
    }
}
