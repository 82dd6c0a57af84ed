//! Compares two schemas. An alias is no change, and a part that one of them lacks fits everything.

use super::{Kind, Node, Part, Schema, Slot};
use crate::base::StableMap;

/// How well two types must fit. Outside of self-describing values, they differ only by variants at the ends of enums, and by
/// added fields at the ends of structs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    /// Nothing has changed.
    Same,
    /// Nothing has changed, except that the later type may have more variants and added fields.
    Grows,
    /// The later type reads every value of the earlier one, and drops nothing. It may have more optional or added fields, and more variants.
    Reads,
    /// Each type reads every value of the other one, and ignores the fields that it lacks.
    Exchanges,
}

/// The names that two types must share.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    All,
    /// Those of their fields, and of the variants that both have.
    OfParts,
}

impl Fit {
    /// Returns whether the types with these texts fit.
    pub(crate) fn holds(self, earlier: &str, later: &str) -> bool {
        if earlier == later {
            return true;
        }
        let (Some(earlier), Some(later)) = (Schema::parse(earlier), Schema::parse(later)) else { return false };
        self.holds_for(&earlier, &later)
    }

    /// Returns whether two messages fit. Their wire name identifies them, so the names of their outermost types may differ.
    pub(crate) fn holds_for_message(self, earlier: &str, later: &str) -> bool {
        if earlier == later {
            return true;
        }
        let (Some(earlier), Some(mut later)) = (Schema::parse(earlier), Schema::parse(later)) else { return false };
        let (before, now) = (earlier.outermost(), later.outermost());
        let kind = |node: &Node| if node.kind == Kind::UnitStruct { Kind::Struct } else { node.kind };
        if kind(&earlier.nodes[before]) == kind(&later.nodes[now]) {
            later.nodes[now].name.clone_from(&earlier.nodes[before].name);
        }
        self.holds_for(&earlier, &later)
    }

    /// Returns whether a value that a run has stored with the `earlier` type can be read with the `later` one.
    ///
    /// The names of types do not count, and either enum may have further variants. So only a value that has such a variant fails to decode.
    pub(crate) fn holds_for_value(earlier: &str, later: &str) -> bool {
        if earlier == later {
            return true;
        }
        let (Some(earlier), Some(later)) = (Schema::parse(earlier), Schema::parse(later)) else { return false };
        Self::Reads.reads(&later, &earlier, Names::OfParts)
            || Self::Exchanges.reads(&later, &earlier, Names::OfParts)
                && Self::Exchanges.reads(&earlier, &later, Names::OfParts)
    }

    fn holds_for(self, earlier: &Schema, later: &Schema) -> bool {
        let forward = if self == Self::Grows { Self::Reads } else { self };
        forward.reads(later, earlier, Names::All) && (self == Self::Reads || self.reads(earlier, later, Names::All))
    }

    fn reads(self, reader: &Schema, writer: &Schema, names: Names) -> bool {
        let (mut open, mut seen) = (vec![(0, 0, false)], StableMap::default());
        while let Some(pair @ (ours, theirs, is_described)) = open.pop() {
            let (ours, theirs) = (&reader.nodes[ours], &writer.nodes[theirs]);
            if seen.insert(pair, ()).is_some() || ours.kind == Kind::Unknown || theirs.kind == Kind::Unknown {
                continue;
            }
            let Some(parts) = self.parts((reader, ours), (writer, theirs), is_described, names) else { return false };
            let is_described = is_described || ours.kind == Kind::Described;
            open.extend(parts.into_iter().map(|(ours, theirs)| (ours, theirs, is_described)));
        }
        true
    }

    /// Returns the parts that must fit for `reader` to read what `writer` writes, or `None` if it cannot.
    fn parts(
        self,
        (reader_schema, reader): (&Schema, &Node),
        (writer_schema, writer): (&Schema, &Node),
        is_described: bool,
        names: Names,
    ) -> Option<Vec<(Slot, Slot)>> {
        let reader_adds = reader_schema.adds_fields(reader, writer);
        let writer_adds = writer_schema.adds_fields(writer, reader);

        // A unit struct describes itself like a struct that ignores all fields. A unit variant has no name here.
        let is_empty = |node: &Node| is_described && node.kind == Kind::UnitStruct && !node.name.is_empty();
        let kind = |node: &Node| if is_empty(node) || reader_adds || writer_adds { Kind::Struct } else { node.kind };
        if kind(reader) != kind(writer) || reader.accepts != writer.accepts {
            return None;
        }
        if let (Some(ours), Some(theirs)) = (reader.tags, writer.tags) {
            let may_differ = names == Names::OfParts || self == Self::Grows;
            return (ours == theirs || may_differ || self == Self::Reads && ours > theirs).then(Vec::new);
        }
        let can_grow = reader.kind == Kind::Enum || reader_adds || writer_adds;
        let may_grow = can_grow && (names == Names::OfParts || self == Self::Grows);
        let has_grown = can_grow && self == Self::Reads && reader.parts.len() > writer.parts.len();
        if !is_described || !matches!(kind(reader), Kind::Struct | Kind::Enum) {
            let pairs = reader.parts.iter().zip(&writer.parts);
            let fits = (reader.name == writer.name || names == Names::OfParts)
                && (reader.parts.len() == writer.parts.len() || may_grow || has_grown)
                && pairs.clone().all(|(ours, theirs)| ours.names.is_empty() || share_a_name(ours, theirs));
            return fits.then(|| pairs.map(|(ours, theirs)| (ours.slot, theirs.slot)).collect());
        }
        let mut pairs = Vec::new();
        for theirs in &writer.parts {
            match reader.parts.iter().find(|ours| share_a_name(ours, theirs)) {
                // A field is written with its first name.
                Some(ours) if reader.kind == Kind::Struct && !ours.is_named(&theirs.names[0]) => return None,
                Some(ours) if ours.is_optional || !theirs.is_optional => pairs.push((ours.slot, theirs.slot)),
                None if self == Self::Exchanges && (reader.is_open || is_empty(reader)) => {}
                None if may_grow => {}
                _ => return None,
            }
        }
        let is_given = |ours: &Part| ours.is_optional || writer.parts.iter().any(|theirs| share_a_name(ours, theirs));
        (reader.kind == Kind::Enum || reader.parts.iter().all(is_given)).then_some(pairs)
    }
}

impl Schema {
    /// Returns whether `node` is a struct of this schema that has more fields than `other`, and whether all of these are added ones.
    pub(super) fn adds_fields(&self, node: &Node, other: &Node) -> bool {
        let further = node.parts.get(other.parts.len()..).unwrap_or_default();
        node.kind == Kind::Struct
            && matches!(other.kind, Kind::Struct | Kind::UnitStruct)
            && !further.is_empty()
            && further.iter().all(|part| self.nodes[part.slot].kind == Kind::Added)
    }

    /// Returns the type itself, or its content if it is self-describing.
    fn outermost(&self) -> Slot {
        match &self.nodes[0] {
            Node { kind: Kind::Described, parts, .. } => parts.first().map_or(0, |content| content.slot),
            _ => 0,
        }
    }
}

/// Returns the slots that two fitting types have at the same places, and whether they are inside a self-describing value.
pub(super) fn pairs_of(reader: &Schema, writer: &Schema) -> Vec<(Slot, Slot, bool)> {
    let mut pairs = Vec::new();
    let mut open = vec![(0, 0, false)];
    let mut seen = StableMap::default();
    while let Some(pair @ (ours, theirs, is_described)) = open.pop() {
        let ours = &reader.nodes[ours];
        let theirs = &writer.nodes[theirs];
        if seen.insert(pair, ()).is_none()
            && let Some(parts) = Fit::Exchanges.parts((reader, ours), (writer, theirs), is_described, Names::OfParts)
        {
            pairs.push(pair);
            let is_described = is_described || ours.kind == Kind::Described;
            open.extend(parts.into_iter().map(|(ours, theirs)| (ours, theirs, is_described)));
        }
    }
    pairs
}

pub(super) fn share_a_name(one: &Part, other: &Part) -> bool {
    one.names.iter().any(|name| other.is_named(name))
}
