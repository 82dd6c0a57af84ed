//! Finds the added fields that a type has gained.

use super::compare::pairs_of;
use super::{Kind, Schema, Slot};

/// An added field that an earlier form of a type lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewField {
    /// As "`Line.note`".
    pub(crate) place: String,
    pub(crate) may_drop: bool,
    /// Whether its struct can be inside the value, instead of only being the value itself.
    pub(crate) is_inside: bool,
}

impl NewField {
    /// Returns the fields that the schema `later` has and `earlier` lacks. The schemas must fit otherwise.
    pub(crate) fn between(earlier: &str, later: &str) -> Vec<Self> {
        let (Some(earlier), Some(later)) = (Schema::parse(earlier), Schema::parse(later)) else { return Vec::new() };
        let mut fields = Vec::new();
        for (before, now, _) in pairs_of(&earlier, &later) {
            let (before, owner) = (&earlier.nodes[before], &later.nodes[now]);
            if !later.adds_fields(owner, before) {
                continue;
            }

            for part in &owner.parts[before.parts.len()..] {
                let may_drop = later.nodes[part.slot].may_drop;
                fields.push(Self { place: later.place(part.slot), may_drop, is_inside: !later.is_only_outermost(now) });
            }
        }
        fields
    }
}

impl Schema {
    /// Returns whether a node is the type itself, perhaps inside newtypes, and occurs nowhere else.
    fn is_only_outermost(&self, slot: Slot) -> bool {
        // A parsed newtype is a tuple with a name and one part.
        let mut chain = self.walk(|node| node.kind == Kind::Tuple && node.parts.len() == 1 && !node.name.is_empty());
        let is_last = chain.pop() == Some(slot);

        let is_in_chain = |part: Slot| part == slot || chain.contains(&part);
        let mut others = self.nodes.iter().enumerate().filter(|(other, _)| !chain.contains(other));
        is_last && !others.any(|(_, node)| node.parts.iter().any(|part| is_in_chain(part.slot)))
    }
}
