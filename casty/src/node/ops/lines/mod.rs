//! Exports and imports entities as JSON lines.
//!
//! An entity has one line with its fields, and then one line for each entry of its maps. So no line grows with a map. The first
//! line has the length of each map, so that an import notices missing lines.
//!
//! An import reads each [`line`], gives those of an earlier version an [`upgrade`], and gathers them in a [`plan`]. It then compares each
//! entity with its stored state ([`resolve`]), which gives the [`diff`] of a dry run and the writes. A write that was computed from stored
//! values ([`slot`]) is applied only if the entity still has them.

#[cfg(feature = "sim")]
mod alone;
mod diff;
mod digits;
pub(super) mod error;
mod kinds;
mod legible;
mod line;
mod parts;
mod path;
pub(super) mod plan;
mod report;
pub(super) mod resolve;
mod slot;
pub(super) mod tally;
pub(super) mod undo;
mod upgrade;
pub(super) mod values;
pub(super) mod visit;
pub(super) mod write;

use std::collections::BTreeSet;
use std::fmt;

pub use self::diff::{Before, EntityDiff, MapDiff, ValueDiff};
pub use self::report::{ImportError, ImportReport, ImportedEntity, Overwritten};
pub use self::tally::ImportTally;
pub use self::undo::UndoPoint;
use crate::actor::{FromId, Registered};
use crate::state::{Layout, Persistent, split_name};

/// Why an export or a mirror refuses lines whose [`except`](JsonLines::except) has got an unknown name.
pub(super) const UNKNOWN_EXCEPTION: &str =
    "`except` names a field that its state lacks; use the present name of the field";

/// Writes and reads the entities of one type as JSON lines, for [`Monitor::export`](crate::monitor::Monitor::export) and
/// [`Monitor::import`](crate::monitor::Monitor::import).
///
/// Requires the feature `export`.
///
/// ```text
/// {"type":"account","id":"ann","version":1,"fields":{"cents":70},"maps":{"lines":{"len":2,"highest":1}},"hidden":{"pin":null}}
/// {"type":"account","id":"ann","map":"lines","key":0,"value":100}
/// {"type":"account","id":"ann","map":"lines","key":1,"value":-30}
/// ```
///
/// An import also takes lines that change only the values which they name, and only if their condition holds:
///
/// ```text
/// {"type":"account","id":"ann","version":1,"set":{"profile.cents":75},"remove":["lines[1]"],"if":{"profile.cents":70}}
/// ```
///
/// Values have the JSON of serde. One that this would not give back exactly, such as NaN, is written as `{"$bytes":"…"}`, with its stored
/// bytes in hexadecimal. `hidden` has the fields that are hidden, or have [hidden](crate::state::hidden) parts. An import keeps the stored
/// values of these parts. The lines have no reminders, posts, runs of flows or keys of requests.
#[derive(Clone)]
pub struct JsonLines {
    pub(super) entity_type: String,
    pub(super) actor: &'static str,
    pub(super) layout: &'static Layout,
    /// The fields whose values an export and a diff have.
    pub(super) shown: BTreeSet<&'static str>,
    /// Whether `except` has got a name that is no field.
    pub(super) has_unknown_exception: bool,
    pub(super) has_hidden_parts: bool,
    /// Whether an export has the members with which an import notices missing lines and rounded numbers.
    pub(super) has_checks: bool,
    pub(super) is_in_parts: bool,
    pub(super) undo: Option<UndoPoint>,
    pub(super) write: write::WriteEntity,
    pub(super) parts: Vec<parts::Part>,
    load: parts::Load,
    history: upgrade::History,
    pub(super) legible: visit::Functions,
}

impl JsonLines {
    /// Describes the entity type or the singleton with this name, whose actor is `A`. An export has all fields, without their hidden parts.
    pub fn of<A: Registered + Persistent + FromId>(entity_type: impl Into<String>) -> Self {
        Self {
            entity_type: entity_type.into(),
            actor: A::NAME,
            layout: A::LAYOUT,
            shown: names(A::LAYOUT).collect(),
            has_unknown_exception: false,
            has_hidden_parts: false,
            has_checks: true,
            is_in_parts: false,
            undo: None,
            write: write::entity::<A>,
            parts: parts::of::<A>(),
            load: parts::load::<A>,
            history: upgrade::History::of::<A>(),
            legible: visit::Functions::of::<A>(),
        }
    }

    /// Hides the fields for which `is_shown` returns `false`, in an export, in a mirror and in the diff of a dry run.
    ///
    /// A test such as `field != "pin"` shows that field again when it is renamed. Use [`except`](Self::except) for secrets.
    pub fn only(mut self, is_shown: impl Fn(&str) -> bool) -> Self {
        self.shown.retain(|name| is_shown(name));
        self
    }

    /// Hides these fields and maps, like [`only`](Self::only). A name that the state lacks fails an export and a mirror, and hides all fields
    /// in a diff. So renaming a hidden field does not reveal it.
    pub fn except<'a>(mut self, fields: impl IntoIterator<Item = &'a str>) -> Self {
        for field in fields {
            self.has_unknown_exception |= !names(self.layout).any(|name| name == field);
            self.shown.retain(|name| *name != field && !self.has_unknown_exception);
        }
        self
    }

    /// Lets an export have all fields, with their hidden parts. A diff never has these parts.
    pub fn with_hidden(mut self) -> Self {
        self.shown = names(self.layout).collect();
        self.has_hidden_parts = true;
        self
    }

    /// Lets an import take only a part of an entity's lines, for an entity that is too large for one call. The first part must have the
    /// line with its fields.
    ///
    /// The import then cannot notice missing entries, or a key that is in two parts. An [`ImportTally`] finds both, and gives the diff. If the
    /// entity has an earlier version, each of its entries needs the member `version`.
    pub fn in_parts(mut self) -> Self {
        self.is_in_parts = true;
        self
    }

    /// Lets an import overwrite only values that this point has. It [skips](ImportReport::skipped) each entity that has changed since, and
    /// each one for which the point was not made.
    ///
    /// The first commit of a large entity empties its maps. The later commits and [parts](Self::in_parts) only add entries, and stop at one that
    /// a handler has set meanwhile. Send no further part of a skipped entity.
    pub fn unless_changed_since(mut self, undo: UndoPoint) -> Self {
        self.undo = Some(undo);
        self
    }

    /// Returns the name of the entity type.
    pub fn entity_type(&self) -> &str {
        &self.entity_type
    }

    /// Returns the field or the map with this name, and its position.
    fn part(&self, name: &str) -> Option<(usize, &parts::Part)> {
        self.parts.iter().enumerate().find(|(_, part)| part.name == name)
    }
}

impl fmt::Debug for JsonLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonLines").field("entity_type", &self.entity_type).finish_non_exhaustive()
    }
}

/// Iterates over the names of the fields and maps, as the program has them.
fn names(layout: &'static Layout) -> impl Iterator<Item = &'static str> {
    layout.fields.iter().map(|field| split_name(field.name).0)
}
