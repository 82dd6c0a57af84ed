//! Finds the entities and entries that an older program cannot read in spite of `back_to`, because they use a variant that it lacks.
//!
//! No row says so, and a write costs nothing more. Instead, the reader of a newer state compares its values with the schemas that the
//! cluster has stored. So an entity is free again as soon as it no longer has such a value.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::declared::{INDEX, KEYS, VALUES, split_name};
use super::hidden_variants::HiddenVariants;
use super::key_type::KeyType;
use super::map::split_entry;
use super::{Layout, Schemas, StateSchema, headers_in};
use crate::base::{BoxError, Page, SmallMap, Span};
use crate::codec::NewVariants;
use crate::codec::events::events_in;
use crate::codec::fields::{StateBytes, version_of};

/// Reads some entries in a span of the map with this id. The highest keys should come first, because new entries tend to have them.
type ReadPage<'a> = &'a dyn Fn(u64, Span) -> Result<Page, BoxError>;

/// The variants that the stored values of a state have gained from one version to a later one.
#[derive(Debug, Default)]
pub(crate) struct Gained {
    /// The names of all of them.
    pub(crate) names: BTreeSet<String>,
    fields: BTreeMap<String, NewVariants>,
    events: Option<NewVariants>,
    /// By the name of the map.
    values: BTreeMap<String, NewVariants>,
    /// The earlier type of the keys, by the name of the map.
    keys: BTreeMap<String, KeyType>,
}

impl Gained {
    /// Compares the types that both versions have. Returns `None` if they have gained no variant.
    pub(crate) fn between(earlier: &StateSchema, later: &StateSchema) -> Option<Self> {
        let mut gained = Self::default();
        let mut in_keys = Vec::new();
        // An entity does not read its indexed values.
        for (field, before) in earlier.fields.iter().filter(|(field, _)| !field.starts_with(INDEX)) {
            let Some(now) = later.fields.get(field).filter(|now| *now != before) else { continue };
            let (name, part) = split_name(field);
            if part == KEYS {
                in_keys.extend(KeyType::gained(before, now).unwrap_or_default());
                gained.keys.extend(KeyType::parse(before).map(|key| (name.to_owned(), key)));
            } else if let Some(variants) = NewVariants::between(before, now) {
                let place = if part == VALUES { &mut gained.values } else { &mut gained.fields };
                place.insert(name.to_owned(), variants);
            }
        }
        if let (Some(before), Some(now)) = (&earlier.events, &later.events) {
            gained.events = NewVariants::between(before, now);
        }
        for variants in gained.fields.values().chain(gained.values.values()).chain(&gained.events) {
            gained.names.extend(variants.names.iter().cloned());
        }
        // The text of a key lacks the name of its enum, which a field may have too.
        in_keys.retain(|variant| !gained.names.iter().any(|name| name.ends_with(&format!("::{variant}"))));
        gained.names.extend(in_keys);
        (!gained.names.is_empty()).then_some(gained)
    }

    fn occur_in_state(&self, state: &StateBytes<'_>, records: &[Bytes]) -> bool {
        let in_field = |(name, variants): (&String, &NewVariants)| {
            state.fields.get(name.as_str()).is_some_and(|value| variants.occur_in(value))
        };
        let in_events = |variants: &NewVariants| {
            records.iter().flat_map(|events| events_in(events)).flatten().any(|event| variants.occur_in(event))
        };
        self.fields.iter().any(in_field) || self.events.as_ref().is_some_and(in_events)
    }

    fn may_be_in_map(&self, name: &str) -> bool {
        self.keys.contains_key(name) || self.values.contains_key(name)
    }
}

/// The versions of a state that have variants which a version within their `back_to` lacks, or may have such variants.
#[derive(Debug)]
pub(crate) struct Variants {
    grown: SmallMap<u32, Grown>,
    hidden: Option<HiddenVariants>,
}

/// A version whose schemas show such variants.
#[derive(Debug)]
struct Grown {
    back_to: u32,
    /// For some versions up to this one: the variants that the version before it lacks.
    since: SmallMap<u32, Gained>,
}

impl Variants {
    /// Finds the versions among those that have a `back_to`. Most states have none. `own` is the layout of this program.
    pub(crate) fn of(schemas: &Schemas, back_to: &BTreeMap<u32, u32>, own: Option<&Layout>) -> Option<Self> {
        let mut versions = SmallMap::new();
        for (&version, &back_to) in back_to {
            let Some(schema) = schemas.get(&version) else { continue };
            let included = schemas.range(back_to.min(version)..=version);
            let mut since = SmallMap::new();
            for ((_, earlier), (next, _)) in included.clone().zip(included.skip(1)) {
                if let Some(gained) = Gained::between(earlier, schema) {
                    since.insert(*next, gained);
                }
            }
            if !since.is_empty() {
                versions.insert(version, Grown { back_to, since });
            }
        }
        let hidden = own.and_then(|layout| HiddenVariants::of(layout, back_to));
        (!versions.is_empty() || hidden.is_some()).then_some(Self { grown: versions, hidden })
    }

    /// Iterates over the versions that an entity may need for its variants.
    pub(crate) fn versions(&self) -> impl Iterator<Item = u32> {
        self.grown_versions().chain(self.hidden.iter().flat_map(|hidden| hidden.newer.keys().copied()))
    }

    /// Iterates over those whose schemas show new variants. All nodes agree on these.
    pub(crate) fn grown_versions(&self) -> impl Iterator<Item = u32> {
        self.grown.values().flat_map(|grown| grown.since.keys().copied())
    }

    /// Returns the oldest version that has all variants of a stored one, unless its `back_to` has them.
    pub(crate) fn needed_at_most(&self, stored: u32) -> Option<u32> {
        self.grown.get(&stored)?.since.keys().next_back().copied()
    }

    /// Returns what an entity needs of a program that runs it, or `None` if its version alone says that. The entries of maps do not count.
    pub(crate) fn need_of(&self, state: &[u8], events: &[Bytes]) -> Option<Need> {
        // The load of a damaged state fails with its own error.
        let decoded = StateBytes::decode(state).ok()?;
        let in_state = |_, gained: &Gained| gained.occur_in_state(&decoded, events);
        let needed = self.newest_used(decoded.version, &in_state, &|hidden| hidden.occur_in_state(&decoded, events));

        let of_hidden = || self.hidden.as_ref()?.newer.get(&decoded.version).copied();
        let back_to = self.grown.get(&decoded.version).map(|grown| grown.back_to).or_else(of_hidden);
        needed.map(Need::Variant).or(back_to.map(Need::BackTo))
    }

    /// Returns the oldest version that has all variants of an entity, if it uses a new one. This may read all entries of its maps.
    pub(crate) fn needed_with_maps(
        &self,
        state: &[u8],
        events: &[Bytes],
        read: ReadPage<'_>,
    ) -> Result<Option<u32>, BoxError> {
        let Some(stored) = version_of(state) else { return Ok(None) };
        let mut needed = match self.need_of(state, events) {
            Some(Need::Variant(version)) => Some(version),
            Some(Need::BackTo(_)) | None => None,
        };

        for (name, header) in headers_in(state).filter(|(name, _)| self.may_be_in_map(stored, name)) {
            let Some(map) = header.id else { continue };
            let mut rest = Some(Span::default());
            // No entry needs a later version than that of its state.
            while let Some(span) = rest.take_if(|_| needed < Some(stored)) {
                let page = read(map, span)?;
                for (key, entry) in &page.rows {
                    needed = needed.max(self.needed_by_entry(stored, (name, header.since), Some(key), entry));
                }
                rest = page.rest;
            }
        }
        Ok(needed)
    }

    /// Returns whether the map with this name may have a new variant in a state of the version `stored`.
    pub(super) fn may_be_in_map(&self, stored: u32, name: &str) -> bool {
        let mut gains = self.grown.get(&stored).into_iter().flat_map(|grown| grown.since.values());
        gains.any(|gained| gained.may_be_in_map(name))
            || self
                .hidden
                .as_ref()
                .is_some_and(|hidden| hidden.newer.contains_key(&stored) && hidden.may_be_in_map(name))
    }

    /// Returns the oldest version that has all variants of an entry, if it uses a new one. Its map has this name, and has been in its
    /// field since this version.
    pub(super) fn needed_by_entry(
        &self,
        stored: u32,
        (name, map_since): (&str, u32),
        key: Option<&[u8]>,
        entry: &[u8],
    ) -> Option<u32> {
        let (version, value) = split_entry(entry);
        let in_entry = |since, gained: &Gained| {
            // An earlier entry may have quite another type, which a function converts.
            let may_be_new = version.max(map_since) >= since;
            gained.keys.get(name).zip(key).is_some_and(|(keys, key)| !keys.has(key))
                || may_be_new && gained.values.get(name).is_some_and(|variants| variants.occur_in(value))
        };
        self.newest_used(stored, &in_entry, &|hidden| hidden.occur_in_entry(name, version, value))
    }

    /// Returns the last version whose variants a part of a state uses. `uses` gets each version with the variants from that one on.
    fn newest_used(
        &self,
        stored: u32,
        uses: &dyn Fn(u32, &Gained) -> bool,
        uses_hidden: &dyn Fn(&HiddenVariants) -> bool,
    ) -> Option<u32> {
        let mut newest_first = self.grown.get(&stored).into_iter().flat_map(|grown| grown.since.iter().rev());
        let needed = newest_first.find(|(since, gained)| uses(**since, gained)).map(|(since, _)| *since);

        let hidden = self.hidden.as_ref().filter(|it| it.newer.contains_key(&stored) && needed <= Some(it.version));
        // Any newer version may have added a hidden variant, and the stored one certainly has it.
        if hidden.is_some_and(uses_hidden) { Some(stored) } else { needed }
    }
}

/// The oldest version whose programs can run one entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// The entity uses no new variant.
    BackTo(u32),
    /// It uses a variant that this version has added.
    Variant(u32),
}

impl Need {
    pub(crate) fn version(self) -> u32 {
        let (Self::BackTo(version) | Self::Variant(version)) = self;
        version
    }
}
