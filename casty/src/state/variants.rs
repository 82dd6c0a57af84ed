//! Finds the entities that an older program cannot run in spite of `back_to`, because they use a variant that it lacks.
//!
//! No row says so, and a write costs nothing more. Instead, the reader of a newer state compares its values with the schemas that the
//! cluster has stored. So an entity is free again as soon as it no longer has such a value.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::declared::{INDEX, KEYS, VALUES, split_name};
use super::hidden_variants::HiddenVariants;
use super::key_type::KeyType;
use super::map::split_entry;
use super::{Layout, MAP_PAGE_BYTES_MAX, Schemas, StateSchema, StoredEntries, headers_in};
use crate::base::{BoxError, Direction, Page, RangeScan, SmallMap, Span};
use crate::codec::NewVariants;
use crate::codec::events::events_in;
use crate::codec::fields::StateBytes;

/// Reads some entries in a span of the map with this id. The highest keys should come first, because new entries tend to have them.
pub(crate) type ReadPage<'a> = &'a dyn Fn(u64, Span) -> Result<Page, BoxError>;

/// Works as a [`ReadPage`] of these entries.
pub(crate) fn page_of(entries: &dyn StoredEntries, map: u64, span: Span) -> Result<Page, BoxError> {
    let mut scan = RangeScan::new(span, Direction::Down, 4_096, MAP_PAGE_BYTES_MAX);
    entries.scan(map, &mut scan)?;
    Ok(scan.finish())
}

/// Returns whether the key and the entry of some row in the map with this id meet a condition.
pub(super) fn any_entry(map: u64, read: ReadPage<'_>, meets: &dyn Fn(&[u8], &[u8]) -> bool) -> Result<bool, BoxError> {
    let mut rest = Some(Span::default());
    while let Some(span) = rest {
        let page = read(map, span)?;
        if page.rows.iter().any(|(key, entry)| meets(key, entry)) {
            return Ok(true);
        }
        rest = page.rest;
    }
    Ok(false)
}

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

    /// Returns whether a map has one of the variants, which no version before `since` has.
    fn occur_in_maps(&self, state: &[u8], since: u32, read: ReadPage<'_>) -> Result<bool, BoxError> {
        for (name, header) in headers_in(state) {
            let keys = self.keys.get(name);
            let values = self.values.get(name);
            let Some(map) = header.id else { continue };
            if keys.is_none() && values.is_none() {
                continue;
            }
            let is_new = |key: &[u8], entry: &[u8]| {
                let (version, value) = split_entry(entry);
                // An earlier entry may have quite another type, which a function converts.
                let may_be_new = version.max(header.since) >= since;
                keys.is_some_and(|keys| !keys.has(key)) || may_be_new && values.is_some_and(|it| it.occur_in(value))
            };
            if any_entry(map, read, &is_new)? {
                return Ok(true);
            }
        }
        Ok(false)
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

    /// Returns what an entity needs of a program, or `None` if its version alone says that. This may read all entries of its maps.
    pub(crate) fn need_of(&self, state: &[u8], events: &[Bytes], read: ReadPage<'_>) -> Result<Option<Need>, BoxError> {
        // The load of a damaged state fails with its own error.
        let Ok(decoded) = StateBytes::decode(state) else { return Ok(None) };
        let mut need = None;
        if let Some(grown) = self.grown.get(&decoded.version) {
            need = Some(Need::BackTo(grown.back_to));
            for (&since, gained) in grown.since.iter().rev() {
                if gained.occur_in_state(&decoded, events) || gained.occur_in_maps(state, since, read)? {
                    need = Some(Need::Variant(since));
                    break;
                }
            }
        }
        if let Some(hidden) = &self.hidden
            && let Some(&back_to) = hidden.newer.get(&decoded.version)
            && need.is_none_or(|need| need.version() <= hidden.version)
        {
            if hidden.occur_in_state(&decoded, events) || hidden.occur_in_maps(state, read)? {
                // Any newer version may have added the variant, and the stored one certainly has it.
                return Ok(Some(Need::Variant(decoded.version)));
            }
            need = need.or(Some(Need::BackTo(back_to)));
        }
        Ok(need)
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
