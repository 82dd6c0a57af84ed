//! The layout of an actor type's state.

use super::OldState;
use crate::base::BoxError;
use crate::codec::Shape;

/// Migrates state from one version of the layout to the next.
pub type Migration = fn(&mut OldState) -> Result<(), BoxError>;

/// The persistent fields, and how fields of earlier versions are read. `#[persistent]` generates it.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    /// The version, raised whenever the shape of the state changes. The first version is 1.
    pub version: u32,
    /// The fields, in the order in which they are saved.
    pub fields: &'static [FieldOf],
    /// The renamed fields: the name today, and the earlier name.
    pub renamed: &'static [(&'static str, &'static str)],
    /// The fields of earlier versions whose values are dropped.
    pub removed: &'static [&'static str],
    /// The migrations: the version to start from, and the function that migrates it to the next version.
    pub migrations: &'static [(u32, Migration)],
    /// The events that change the state. If there are any, only events may change the persistent fields.
    pub events: Option<EventsOf>,
}

/// A persistent field.
#[derive(Clone, Copy, Debug)]
pub struct FieldOf {
    /// The name of the field, or its index in a tuple struct.
    pub name: &'static str,
    /// Whether the field has a default for state of an earlier version that lacks it.
    pub has_default: bool,
    /// Returns the encoded shape of the field.
    pub shape: fn() -> Shape,
}

/// The events that change a state.
#[derive(Clone, Copy, Debug)]
pub struct EventsOf {
    /// Returns the encoded shape of an event.
    pub shape: fn() -> Shape,
    /// The number of events after which a new snapshot replaces them. At least 1.
    pub snapshot_every: u32,
    /// The versions whose events have another type and are converted to today's type.
    pub upcast: &'static [u32],
}

impl Layout {
    /// The layout of an actor without persistent fields.
    pub const NONE: Self = Self { version: 1, fields: &[], renamed: &[], removed: &[], migrations: &[], events: None };

    /// Returns the name that a field of an earlier version has after all renames.
    pub(crate) fn name_today<'a>(&self, name: &'a str) -> &'a str {
        let renamed = |name: &&'a str| self.renamed.iter().find(|(_, before)| before == name).map(|(now, _)| *now);
        std::iter::successors(Some(name), renamed).take(self.renamed.len() + 1).last().unwrap_or(name)
    }

    pub(super) fn field(&self, name: &str) -> Option<&'static FieldOf> {
        self.fields.iter().find(|field| field.name == name)
    }
}
