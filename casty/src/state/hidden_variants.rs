//! Finds the new variants that no schema names: those behind serde's `tag`, `untagged` or `flatten`.
//!
//! Only the older program can find them. It decodes each such value of a newer version, and has to get the same bytes when it encodes it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Layout;
use super::declared::{VALUES, split_name};
use super::shown::unmasked;
use crate::base::SmallMap;
use crate::codec::events::events_in;
use crate::codec::fields::StateBytes;
use crate::codec::{Format, Shape};

/// The stored types of this program that may hide enums.
#[derive(Debug)]
pub(super) struct HiddenVariants {
    /// The version of this program.
    pub(super) version: u32,
    /// The `back_to` of each newer version whose entities it may run.
    pub(super) newer: BTreeMap<u32, u32>,
    fields: Shapes,
    /// The values of maps.
    values: Shapes,
    events: Option<fn() -> Shape>,
}

/// Types by the name of their field.
type Shapes = SmallMap<&'static str, fn() -> Shape>;

impl HiddenVariants {
    /// Returns `None` if the program has no such types, or meets no newer version.
    pub(super) fn of(layout: &Layout, back_to: &BTreeMap<u32, u32>) -> Option<Self> {
        let version = layout.version;
        let mut newer = back_to.clone();
        newer.retain(|newer, back_to| *back_to <= version && version < *newer);
        if newer.is_empty() {
            return None;
        }
        let hides_enums = |shape: &fn() -> Shape| shape().schema().may_hide_enums();
        let mut fields = Shapes::new();
        let mut values = Shapes::new();
        for field in layout.fields.iter().filter(|field| hides_enums(&field.shape)) {
            let (name, part) = split_name(field.name);
            let place = if part == VALUES { &mut values } else { &mut fields };
            place.insert(name, field.shape);
        }
        let events = layout.events.map(|events| events.shape).filter(hides_enums);
        let is_empty = fields.is_empty() && values.is_empty() && events.is_none();
        (!is_empty).then_some(Self { version, newer, fields, values, events })
    }

    /// Returns whether this program would fail to decode a value of the state, or would change it.
    pub(super) fn occur_in_state(&self, state: &StateBytes<'_>, records: &[Bytes]) -> bool {
        let in_field = |(name, shape): (&&str, &fn() -> Shape)| {
            state.fields.get(*name).is_some_and(|value| !Format::of(*shape).keeps(value))
        };
        let in_events = |shape| {
            records.iter().flat_map(|events| events_in(events)).flatten().any(|event| !Format::of(shape).keeps(event))
        };
        self.fields.iter().any(in_field) || self.events.is_some_and(in_events)
    }

    pub(super) fn may_be_in_map(&self, name: &str) -> bool {
        self.values.get(name).is_some()
    }

    /// Returns the same for a value that this version has written into the map with this name.
    pub(super) fn occur_in_entry(&self, name: &str, version: u32, value: &[u8]) -> bool {
        // An earlier entry may lack optional fields, which its encoding would then gain.
        let shape = self.values.get(name).filter(|_| version > self.version);
        // An operator's view reads entries under a mask, which would change their hidden parts.
        shape.is_some_and(|shape| !unmasked(|| Format::of(*shape).keeps(value)))
    }
}
