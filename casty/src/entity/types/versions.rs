//! The versions of each entity type's state, and which programs may run them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Declared, EntityTypes, Support};
use crate::actor::registration::MessageOf;
use crate::base::{CollectTree, NodeKey, SmallMap, stable_hash_parts};
use crate::codec::{Format, may_have_tail};
use crate::entity::programs::{ActorOutline, Outline};

/// The versions that an entity type has had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    pub(crate) tag: u32,
    pub(crate) name: String,
    /// For each version: the oldest version whose programs can run it. That is its `back_to`, or else the version itself.
    pub(crate) needs: BTreeMap<u32, u32>,
    /// The versions that single entities need beyond that, because they use new variants.
    pub(crate) with_variants: BTreeSet<u32>,
    pub(crate) has_events: bool,
    pub(crate) is_in_database: bool,
}

impl Versions {
    /// Returns whether a program with one version can run entities that are stored in another one.
    pub(crate) fn runs(&self, program: u32, stored: u32) -> bool {
        program >= self.needs.get(&stored).copied().unwrap_or(stored)
    }

    /// Returns the first version up to `newer` with variants that a program lacks.
    pub(crate) fn lacked_variants(&self, program: u32, newer: u32) -> Option<u32> {
        self.with_variants.iter().copied().find(|version| program < *version && *version <= newer)
    }

    /// Returns the versions that are newer than this one.
    pub(crate) fn after(&self, version: u32) -> impl Iterator<Item = u32> {
        self.needs.keys().copied().filter(move |later| *later > version)
    }
}

impl EntityTypes {
    /// Takes the `back_to` of a declared version. A cluster that has promised an undo keeps that promise, so the value only falls.
    pub(crate) fn learn_back_to(&self, entity_type: u32, version: u32, back_to: u32) {
        if let Some(known) = self.declared.write().get_mut(&entity_type)
            && known.back_to.get(&version).is_none_or(|stored| *stored > back_to)
        {
            known.back_to.insert(version, back_to);
            known.find_variants();
            self.learned.send_replace(());
        }
    }

    /// Returns the oldest version whose programs can run all entities that are stored in this one, and keep the fields that they do not know.
    pub(crate) fn needed_version(&self, entity_type: u32, stored: u32) -> u32 {
        let declared = self.declared.read();
        let Some(known) = declared.get(&entity_type) else { return stored };
        let for_variants = known.variants.as_ref().and_then(|variants| variants.needed_at_most(stored));
        for_variants.or(known.back_to.get(&stored).copied()).unwrap_or(stored)
    }

    /// Returns whether the declaration of a type, as this node has it, ends before a version.
    pub(crate) fn lacks_declaration(&self, entity_type: u32, version: u32) -> bool {
        let declared = self.declared.read();
        let newest = declared.get(&entity_type).and_then(|known| known.declaration.state.last());
        newest.is_some_and(|shape| shape.version < version)
    }

    /// Returns the types that have had several versions.
    pub(crate) fn with_versions(&self) -> Vec<Versions> {
        let versions = |(&tag, Declared { declaration, back_to, variants, .. }): (&u32, &Declared)| {
            let needs = |version| (version, back_to.get(&version).copied().unwrap_or(version));
            Versions {
                tag,
                name: declaration.name.clone(),
                needs: declaration.state.iter().map(|shape| needs(shape.version)).collect_tree(),
                with_variants: variants.iter().flat_map(|it| it.grown_versions()).collect_tree(),
                has_events: declaration.state.last().is_some_and(|shape| shape.events.is_some()),
                is_in_database: declaration.store.is_some(),
            }
        };
        self.declared.read().iter().filter(|(_, known)| known.declaration.state.len() > 1).map(versions).collect()
    }

    /// Returns whether some entities may run only on voters that a group would lose. `me` is this node.
    pub(crate) fn needs_former_voters(&self, me: NodeKey, voters: &[NodeKey], planned: &[NodeKey]) -> bool {
        if !self.programs.are_mixed() {
            return false;
        }
        let own = self.outline();
        self.with_versions().iter().any(|of| {
            let version_of = |node: &NodeKey| match *node == me {
                true => own.actor(of.tag).map(|actor| actor.version),
                false => self.programs.version_of(*node, of.tag),
            };
            // A node that restarts has announced nothing, and may return with the older program.
            let Some(staying) = planned.iter().filter_map(version_of).max() else { return false };
            let serving = voters.iter().filter(|node| **node == me || self.programs.serves(**node));
            serving
                .filter_map(version_of)
                .any(|version| !of.runs(staying, version) || of.lacked_variants(staying, version).is_some())
        })
    }

    /// Returns the tag that a program announces if it has more added fields in a message than this one, provided that `body` has such a field.
    pub(crate) fn lacked_field(&self, entity_type: u32, tag: u32, body: &[u8]) -> Option<u32> {
        if !may_have_tail(body) {
            return None;
        }
        let actor = self.actor(&self.declared.read().get(&entity_type)?.declaration.actor.clone())?;
        let format = Format::of(actor.messages.iter().find(|message| message.tag == tag)?.shape);
        format.lacks_field_in(body).then(|| tag_with_fields(tag, format.shape().schema().protected_fields() + 1))
    }

    /// Returns what this node can run.
    pub(crate) fn outline(&self) -> Outline {
        let mut outline = Outline::default();
        let mut places = SmallMap::new();
        let declared = self.declared.read();
        for (&tag, Declared { declaration, support, .. }) in declared.iter() {
            if let Support::Runnable(run, _) = support
                && self.needs.missing(tag).is_none()
                && let Some(actor) = self.actor(&declaration.actor)
            {
                let place = *places.entry(actor.name).or_insert_with(|| {
                    outline.actors.push(ActorOutline {
                        version: run.layout().map_or(1, |layout| layout.version),
                        messages: actor.messages.iter().flat_map(announced_tags).collect_tree(),
                    });
                    outline.actors.len() as u32 - 1
                });
                outline.types.insert(tag, place);
            }
        }
        outline
    }
}

/// Returns the tag of a message, and another one for each of its added fields that an earlier program must not drop. So a program with
/// more of them has more handlers, as far as the choice of leaders is concerned.
fn announced_tags(message: &MessageOf) -> impl Iterator<Item = u32> {
    let fields = Format::of(message.shape).shape().schema().protected_fields();
    std::iter::once(message.tag).chain((1..=fields).map(|count| tag_with_fields(message.tag, count)))
}

fn tag_with_fields(tag: u32, fields: usize) -> u32 {
    stable_hash_parts(&[b"added fields", &tag.to_le_bytes(), &(fields as u64).to_le_bytes()]) as u32
}
