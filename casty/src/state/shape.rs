//! The shape of an actor type's state, and whether a program can read the shapes that the cluster has stored.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::declared::{INDEX, KEYS, VALUES, split_name};
use super::key_type::{KeyType, SORTED};
use super::{Declared, Layout};
use crate::base::CollectTree;
use crate::base::stable_hash;
use crate::codec::{Fit, NewField, NewVariants};

/// The shape of the state that one version of a program stores: the fingerprints of its fields and of its events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateShape {
    /// The version of the layout.
    pub version: u32,
    /// The fingerprint of each field's [shape](crate::codec::Shape), by name.
    pub fields: BTreeMap<String, u64>,
    /// The fingerprint of the shape of the events, if the state has events.
    pub events: Option<u64>,
}

/// The [schemas](crate::codec::Schema) of the state that one version of a program stores, as text. Unlike the fingerprints of a
/// [`StateShape`], they cover the whole types. A cluster has them from [level 1](crate::base::Level::SCHEMAS) on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateSchema {
    pub(crate) fields: BTreeMap<String, String>,
    pub(crate) events: Option<String>,
}

/// The schemas of a state by version. A version lacks them if no program of it has run since the cluster reached level 1.
pub(crate) type Schemas = BTreeMap<u32, StateSchema>;

/// Why a program cannot use the stored state of an actor type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StateMismatch {
    /// A field differs between two programs that have the same version.
    #[error(
        "the field `{field}` changed, but the version is still {version}: raise the version of this program's state"
    )]
    SameVersion {
        /// The name of the field.
        field: String,
        /// The version of both.
        version: u32,
    },
    /// A stored field has another type in this program.
    #[error(
        "the type of the field `{field}` differs between the stored version {stored} and version {version} of this \
         program: add `migrate({stored} = …)`"
    )]
    Type {
        /// The name of the field, as it was stored.
        field: String,
        /// The version that is stored.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// The stored state lacks a field of this program.
    #[error(
        "version {stored} has no field `{field}`, and version {version} of this program has no default for it: add \
         `default({field})` or `renamed({field} = …)`"
    )]
    Missing {
        /// The name of the field.
        field: String,
        /// The version that is stored.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// This program lacks a stored field.
    #[error(
        "version {stored} has a field `{field}`, and version {version} of this program does not: add `removed({field})` \
         or `renamed(… = {field})`"
    )]
    Unknown {
        /// The name of the field.
        field: String,
        /// The version that is stored.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// The events differ between two programs that have the same version.
    #[error("the events changed, but the version is still {version}: raise the version of this program's state")]
    SameVersionEvents {
        /// The version of both.
        version: u32,
    },
    /// The stored events have another type in this program.
    #[error(
        "the type of the events differs between the stored version {stored} and version {version} of this program: add \
         `upcast({stored} = …)`"
    )]
    Events {
        /// The version that is stored.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// Events are stored, and this program has none.
    #[error("version {stored} has events, and version {version} of this program does not: add `events = …`")]
    NoEvents {
        /// The version that is stored.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// The cluster has a newer version, and never had the version of this program.
    #[error(
        "version {version} of this program is older than version {stored}, and the cluster never ran it: update the program"
    )]
    Older {
        /// The newest version that the cluster has.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// State is stored, and this program has no state.
    #[error("the cluster stores state of version {stored}, and this program has no persistent state for it")]
    None {
        /// The newest version that the cluster has.
        stored: u32,
    },
    /// `back_to` includes a version that could not run the state of this program, because a field is gone or has another type.
    #[error(
        "version {stored} cannot run the state of version {version}, which has removed, renamed or changed the field `{field}`: \
         raise `back_to` above {stored}, or remove it"
    )]
    BackToField {
        /// The name of the field, as it was stored.
        field: String,
        /// The version that `back_to` includes.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// `back_to` includes a version that has other events.
    #[error(
        "version {stored} cannot run the state of version {version}, which has other events: raise `back_to` above {stored}, or \
         remove it"
    )]
    BackToEvents {
        /// The version that `back_to` includes.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// The values of a stored map have another type in this program.
    #[error(
        "the values of the map `{field}` differ between the stored version {stored} and version {version} of this program: add \
         `maps({field}({stored} = …))`"
    )]
    MapValues {
        /// The name of the map.
        field: String,
        /// The version that is stored.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// A stored field is a map in this program.
    #[error(
        "`{field}` is an ordinary field in the stored version {stored}, and a map in version {version} of this program: keep the \
         field, give the map another name, and move the entries as `casty::guide::data` shows"
    )]
    BecameMap {
        /// The name of the field.
        field: String,
        /// The version that is stored.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// The keys of a stored map have another type in this program.
    #[error(
        "the keys of the map `{field}` differ between the stored version {stored} and version {version} of this program: keep \
         their type, and move the entries to a new map"
    )]
    MapKeys {
        /// The name of the map.
        field: String,
        /// The version that is stored.
        stored: u32,
        /// The version of this program.
        version: u32,
    },
    /// The cluster has declared a singleton without state, and this program has state for it.
    #[error(
        "the cluster runs it without state, and this program has persistent state for it: start it under another name"
    )]
    Stateless,
}

/// How the version of a program compares to the newest version that the cluster has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The program has the newest version.
    Current,
    /// The program has an earlier version.
    Older,
    /// The program has a newer version, and can read all stored ones.
    Newer,
}

/// The state that a program stores, and its declarations about earlier versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reader {
    /// The shape that the program stores.
    pub(crate) shape: StateShape,
    /// The schemas of that shape.
    pub(crate) schema: StateSchema,
    /// The fields that earlier versions may lack.
    pub(crate) defaults: BTreeSet<String>,
    /// The renamed fields: the earlier name, and the name today.
    pub(crate) renamed: BTreeMap<String, String>,
    /// The fields of earlier versions that are dropped.
    pub(crate) removed: BTreeSet<String>,
    /// The versions that have a migration to the next version.
    pub(crate) migrated: BTreeSet<u32>,
    /// The versions whose events are converted to today's type.
    pub(crate) upcast: BTreeSet<u32>,
    /// Each map with a version whose values are converted to today's type.
    pub(crate) converted: BTreeSet<(String, u32)>,
    /// The oldest version whose programs may run this state, and keep the fields that they do not know.
    pub(crate) back_to: Option<u32>,
}

impl Layout {
    /// Returns what a program with this layout stores and reads. Runs the `Deserialize` implementations of the fields.
    pub(crate) fn reader(&self) -> Reader {
        let name = |name: &&str| (*name).to_owned();
        let mut shape = StateShape { version: self.version, fields: BTreeMap::new(), events: None };
        let mut schema = StateSchema::default();
        for field in self.fields {
            let whole = (field.shape)();
            shape.fields.insert(name(&field.name), whole.fingerprint());
            schema.fields.insert(name(&field.name), whole.schema().to_string());
        }
        if let Some(whole) = self.events.map(|events| (events.shape)()) {
            (shape.events, schema.events) = (Some(whole.fingerprint()), Some(whole.schema().to_string()));
        }
        Reader {
            shape,
            schema,
            defaults: self
                .fields
                .iter()
                .filter(|field| field.has_default)
                .map(|field| name(&field.name))
                .collect_tree(),
            renamed: self
                .renamed
                .iter()
                .map(|(_, before)| (name(before), name(&self.name_today(before))))
                .collect_tree(),
            removed: self.removed.iter().map(name).collect_tree(),
            migrated: self.migrations.iter().map(|(from, _)| *from).collect_tree(),
            upcast: self.events.iter().flat_map(|events| events.upcast).copied().collect_tree(),
            converted: BTreeSet::new(),
            back_to: None,
        }
    }
}

impl Reader {
    /// Creates the reader of a program that stores `shape` and declares nothing about earlier versions.
    pub(crate) fn of(shape: StateShape) -> Self {
        let (schema, defaults, renamed, removed, migrated, upcast) = Default::default();
        Self { shape, schema, defaults, renamed, removed, migrated, upcast, converted: BTreeSet::new(), back_to: None }
    }

    /// Adds the keys of the maps and the indexes to the shape, so that an edit of them needs a new version.
    pub(crate) fn with(mut self, declared: &Declared) -> Self {
        let keys = declared.maps.iter().map(|map| (format!("{}{KEYS}", map.name), map.key));
        let indexes = declared.indexes.iter().map(|index| (format!("{INDEX}{})", index.name), index.describe));
        for (name, describe) in keys.chain(indexes) {
            let text = format!("{SORTED}{}", describe());
            self.shape.fields.insert(name.clone(), stable_hash(text.as_bytes()));
            self.schema.fields.insert(name, text);
        }
        for map in declared.maps {
            self.converted.extend(map.converted.iter().map(|from| (map.name.to_owned(), *from)));
        }
        self
    }

    /// Compares the program with every shape that was ever stored, oldest first. Where the stored schemas are known, they decide
    /// instead of the fingerprints.
    pub(crate) fn stands(&self, stored: &[StateShape], schemas: &Schemas) -> Result<Standing, StateMismatch> {
        let version = self.shape.version;
        let newest = stored.last().map_or(0, |shape| shape.version);
        if let Some(same) = stored.iter().find(|shape| shape.version == version) {
            let mut fields = self.shape.fields.keys().chain(same.fields.keys());
            let schema = schemas.get(&version);
            let fits = |field: &str| self.field(field).fits(Fit::Same, Type::field(same, schema, field));
            if let Some(field) = fields.find(|field| !fits(field)) {
                return Err(StateMismatch::SameVersion { field: field.clone(), version });
            }
            if !self.events().fits(Fit::Same, Type::events(same, schema)) {
                return Err(StateMismatch::SameVersionEvents { version });
            }
        } else if newest > version {
            return Err(StateMismatch::Older { stored: newest, version });
        }
        stored
            .iter()
            .filter(|shape| shape.version < version)
            .try_for_each(|older| self.check_readable(older, stored, schemas))?;
        for keeper in stored.iter().filter(|shape| (self.back_to.unwrap_or(version)..version).contains(&shape.version))
        {
            self.check_keeper(keeper, schemas.get(&keeper.version))?;
        }
        Ok(match newest.cmp(&version) {
            Ordering::Equal => Standing::Current,
            Ordering::Greater => Standing::Older,
            Ordering::Less => Standing::Newer,
        })
    }

    /// Checks that the program can read what an older version stored. If the program migrates that version, the fields are
    /// not checked, because the result of a migration is only known when it runs.
    fn check_readable(&self, older: &StateShape, all: &[StateShape], schemas: &Schemas) -> Result<(), StateMismatch> {
        let (stored, version) = (older.version, self.shape.version);
        // A version without schemas borrows those of the next version that has the same fingerprint.
        let since =
            all.iter().filter(|shape| shape.version >= stored).map(|shape| (shape, schemas.get(&shape.version)));
        let events =
            Type::events(older, None).or_same_in(since.clone().map(|(shape, schema)| Type::events(shape, schema)));
        match (older.events, self.shape.events) {
            (Some(_), None) => return Err(StateMismatch::NoEvents { stored, version }),
            (Some(_), Some(_)) if !self.events().fits(Fit::Reads, events) && !self.upcast.contains(&stored) => {
                return Err(StateMismatch::Events { stored, version });
            }
            _ => {}
        }
        // No migration converts the entries of a map.
        self.check_maps(older, schemas.get(&stored))?;
        if self.migrated.range(stored..version).next().is_some() {
            return Ok(());
        }
        let mut filled = BTreeSet::new();
        for field in older.fields.keys().filter(|field| is_plain(field)) {
            let now = self.renamed.get(field).unwrap_or(field);
            let later =
                since.clone().flat_map(|(shape, schema)| [field, now].map(|name| Type::field(shape, schema, name)));
            let theirs = Type::field(older, None, field).or_same_in(later);
            match self.shape.fields.get(now) {
                None if self.removed.contains(now) => {}
                None if self.shape.fields.contains_key(&format!("{now}{VALUES}")) => {
                    return Err(StateMismatch::BecameMap { field: field.clone(), stored, version });
                }
                None => return Err(StateMismatch::Unknown { field: field.clone(), stored, version }),
                Some(_) if !self.field(now).fits(Fit::Reads, theirs) => {
                    return Err(StateMismatch::Type { field: field.clone(), stored, version });
                }
                Some(_) => {
                    filled.insert(now);
                }
            }
        }
        let missing = |field: &&String| is_plain(field) && !self.defaults.contains(*field) && !filled.contains(field);
        match self.shape.fields.keys().find(missing) {
            Some(field) => Err(StateMismatch::Missing { field: field.clone(), stored, version }),
            None => Ok(()),
        }
    }

    /// Checks that the program can read the maps that an older version has stored.
    fn check_maps(&self, older: &StateShape, schema: Option<&StateSchema>) -> Result<(), StateMismatch> {
        let stored = older.version;
        let version = self.shape.version;
        for (before, part) in older.fields.keys().map(|field| split_name(field)).filter(|(_, part)| !part.is_empty()) {
            let field = self.renamed.get(before).map_or(before, String::as_str).to_owned();
            let ours = self.field(&format!("{field}{part}"));
            if ours.fingerprint.is_none() && !self.removed.contains(&field) {
                return Err(StateMismatch::Unknown { field, stored, version });
            }
            if ours.fingerprint.is_none()
                || ours.fits(Fit::Reads, Type::field(older, schema, &format!("{before}{part}")))
            {
                continue;
            }
            if part != VALUES {
                return Err(StateMismatch::MapKeys { field, stored, version });
            }
            if !self.converted.contains(&(field.clone(), stored)) {
                return Err(StateMismatch::MapValues { field, stored, version });
            }
        }
        Ok(())
    }

    /// Checks that a program with an older shape could run the state of this one: all that it knows must be unchanged, except for new
    /// variants and added fields.
    pub(crate) fn check_keeper(&self, keeper: &StateShape, schema: Option<&StateSchema>) -> Result<(), StateMismatch> {
        let stored = keeper.version;
        let version = self.shape.version;
        // A keeper builds its own indexes again.
        for field in keeper.fields.keys().filter(|field| !field.starts_with(INDEX)) {
            if !self.field(field).is_kept_by(Type::field(keeper, schema, field)) {
                return Err(StateMismatch::BackToField { field: field.clone(), stored, version });
            }
        }
        if !self.events().is_kept_by(Type::events(keeper, schema)) {
            return Err(StateMismatch::BackToEvents { stored, version });
        }
        Ok(())
    }

    fn field(&self, name: &str) -> Type<'_> {
        Type::field(&self.shape, Some(&self.schema), name)
    }

    fn events(&self) -> Type<'_> {
        Type::events(&self.shape, Some(&self.schema))
    }
}

/// Returns whether a name in a shape is neither that of a map nor that of an index.
fn is_plain(name: &str) -> bool {
    split_name(name).1.is_empty() && !name.starts_with(INDEX)
}

/// The description of the type of a field or of the events. Without a fingerprint, the state has no such field, or no events.
#[derive(Clone, Copy)]
struct Type<'a> {
    fingerprint: Option<u64>,
    schema: Option<&'a String>,
}

impl<'a> Type<'a> {
    fn field(shape: &StateShape, schema: Option<&'a StateSchema>, name: &str) -> Self {
        Self { fingerprint: shape.fields.get(name).copied(), schema: schema.and_then(|schema| schema.fields.get(name)) }
    }

    fn events(shape: &StateShape, schema: Option<&'a StateSchema>) -> Self {
        Self { fingerprint: shape.events, schema: schema.and_then(|schema| schema.events.as_ref()) }
    }

    /// Returns the first of `others` that has this fingerprint and a schema, or else this type.
    fn or_same_in(self, mut others: impl Iterator<Item = Self>) -> Self {
        others.find(|other| other.fingerprint == self.fingerprint && other.schema.is_some()).unwrap_or(self)
    }

    /// Returns whether a program with the `earlier` type reads each value of this one, or can tell that it has a new variant.
    fn is_kept_by(self, earlier: Self) -> bool {
        let finds_variants = |(earlier, later): (&String, &String)| match KeyType::parse(earlier) {
            Some(key) => key.is_known(),
            None => match NewVariants::between(earlier, later) {
                Some(variants) => variants.can_be_found(),
                None => !NewField::between(earlier, later).is_empty(),
            },
        };
        self.fits(Fit::Same, earlier)
            || self.fits(Fit::Grows, earlier) && earlier.schema.zip(self.schema).is_some_and(finds_variants)
    }

    fn fits(self, fit: Fit, earlier: Self) -> bool {
        match (earlier.schema, self.schema) {
            (Some(earlier), Some(later)) => {
                fit.holds(earlier, later) || fit != Fit::Same && KeyType::gained(earlier, later).is_some()
            }
            _ => earlier.fingerprint == self.fingerprint,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{EventsOf, FieldOf, OldState};
    use super::*;
    use crate::base::BoxError;
    use crate::codec::Shape;

    const NUMBER: FieldOf = FieldOf { name: "number", has_default: false, shape: Shape::of::<u64> };
    const TEXT: FieldOf = FieldOf { name: "text", has_default: false, shape: Shape::of::<String> };
    const FIRST: Layout = Layout { version: 1, fields: &[NUMBER, TEXT], ..Layout::NONE };

    fn stands(layout: &Layout, stored: &[&Layout]) -> Result<Standing, StateMismatch> {
        let shapes: Vec<_> = stored.iter().map(|layout| layout.reader().shape).collect();
        let schemas = stored.iter().map(|layout| (layout.version, layout.reader().schema)).collect();
        let standing = layout.reader().stands(&shapes, &schemas);
        assert_eq!(standing, layout.reader().stands(&shapes, &Schemas::new()), "the fingerprints cover these types");
        standing
    }

    #[test]
    fn a_changed_shape_needs_a_new_version() {
        assert_eq!(stands(&FIRST, &[]), Ok(Standing::Newer));
        assert_eq!(stands(&FIRST, &[&FIRST]), Ok(Standing::Current));
        let other = Layout { fields: &[NUMBER], ..FIRST };
        let differs = |field: &str| Err(StateMismatch::SameVersion { field: field.to_owned(), version: 1 });
        assert_eq!(stands(&other, &[&FIRST]), differs("text"));
        assert_eq!(stands(&FIRST, &[&other]), differs("text"));
        let typed = Layout { fields: &[FieldOf { shape: Shape::of::<u32>, ..NUMBER }, TEXT], ..FIRST };
        assert_eq!(stands(&typed, &[&FIRST]), differs("number"));
    }

    #[test]
    fn a_newer_version_must_declare_every_added_and_removed_field() {
        let second = Layout { version: 2, ..FIRST };
        assert_eq!(stands(&second, &[&FIRST]), Ok(Standing::Newer));
        let fewer = Layout { fields: &[NUMBER], ..second };
        let unknown = StateMismatch::Unknown { field: "text".to_owned(), stored: 1, version: 2 };
        assert_eq!(stands(&fewer, &[&FIRST]), Err(unknown));
        assert_eq!(stands(&Layout { removed: &["text"], ..fewer }, &[&FIRST]), Ok(Standing::Newer));
        const MORE: FieldOf = FieldOf { name: "more", has_default: false, shape: Shape::of::<u8> };
        let more = Layout { fields: &[NUMBER, TEXT, MORE], ..second };
        let missing = StateMismatch::Missing { field: "more".to_owned(), stored: 1, version: 2 };
        assert_eq!(stands(&more, &[&FIRST]), Err(missing));
        let default = Layout { fields: &[NUMBER, TEXT, FieldOf { has_default: true, ..MORE }], ..second };
        assert_eq!(stands(&default, &[&FIRST]), Ok(Standing::Newer));
        let renamed =
            Layout { fields: &[NUMBER, FieldOf { name: "name", ..TEXT }], renamed: &[("name", "text")], ..second };
        assert_eq!(stands(&renamed, &[&FIRST]), Ok(Standing::Newer));
    }

    #[test]
    fn a_changed_field_type_needs_a_migration() {
        fn migrate(_: &mut OldState) -> Result<(), BoxError> {
            Ok(())
        }
        let second = Layout { version: 2, fields: &[FieldOf { shape: Shape::of::<u32>, ..NUMBER }, TEXT], ..FIRST };
        let typed = StateMismatch::Type { field: "number".to_owned(), stored: 1, version: 2 };
        assert_eq!(stands(&second, &[&FIRST]), Err(typed));
        assert_eq!(stands(&Layout { migrations: &[(1, migrate)], ..second }, &[&FIRST]), Ok(Standing::Newer));
    }

    #[test]
    fn changed_events_need_a_new_version_and_an_upcast() {
        const EVENTS: EventsOf = EventsOf { shape: Shape::of::<u64>, snapshot_every: 1, upcast: &[] };
        const OTHER: EventsOf = EventsOf { shape: Shape::of::<u32>, ..EVENTS };
        let first = Layout { events: Some(EVENTS), ..FIRST };
        assert_eq!(stands(&first, &[&first]), Ok(Standing::Current));
        let same = Err(StateMismatch::SameVersionEvents { version: 1 });
        assert_eq!(stands(&FIRST, &[&first]), same);
        assert_eq!(stands(&first, &[&FIRST]), same);
        assert_eq!(stands(&Layout { events: Some(OTHER), ..FIRST }, &[&first]), same);
        let second = |events| Layout { version: 2, events, ..FIRST };
        assert_eq!(stands(&second(Some(EVENTS)), &[&first]), Ok(Standing::Newer));
        assert_eq!(stands(&second(Some(EVENTS)), &[&FIRST]), Ok(Standing::Newer), "the stored version has no events");
        assert_eq!(stands(&second(None), &[&first]), Err(StateMismatch::NoEvents { stored: 1, version: 2 }));
        let typed = Err(StateMismatch::Events { stored: 1, version: 2 });
        assert_eq!(stands(&second(Some(OTHER)), &[&first]), typed);
        let upcast = EventsOf { upcast: &[1], ..OTHER };
        assert_eq!(stands(&second(Some(upcast)), &[&first]), Ok(Standing::Newer));
    }

    #[test]
    fn a_program_must_read_every_stored_version() {
        let second = Layout { version: 2, fields: &[NUMBER], removed: &["text"], ..Layout::NONE };
        let third = Layout { version: 3, removed: &[], ..second };
        assert_eq!(stands(&third, &[&second]), Ok(Standing::Newer));
        let unknown = StateMismatch::Unknown { field: "text".to_owned(), stored: 1, version: 3 };
        assert_eq!(stands(&third, &[&FIRST, &second]), Err(unknown));
    }

    #[test]
    fn back_to_includes_only_versions_whose_fields_and_events_are_unchanged() {
        const MORE: FieldOf = FieldOf { name: "more", has_default: true, shape: Shape::of::<u8> };
        const EVENTS: EventsOf = EventsOf { shape: Shape::of::<u64>, snapshot_every: 1, upcast: &[] };
        let second = Layout { version: 2, fields: &[NUMBER], removed: &["text"], ..FIRST };
        let third = Layout { version: 3, fields: &[NUMBER, MORE], ..second };
        let stored = [FIRST.reader().shape, second.reader().shape];
        let stands = |layout: Layout, back_to| Reader { back_to, ..layout.reader() }.stands(&stored, &Schemas::new());
        assert_eq!(stands(third, Some(2)), Ok(Standing::Newer));
        let removed = StateMismatch::BackToField { field: "text".to_owned(), stored: 1, version: 3 };
        assert_eq!(stands(third, Some(1)), Err(removed));
        let with_events = Layout { events: Some(EVENTS), ..third };
        assert_eq!(stands(with_events, None), Ok(Standing::Newer));
        assert_eq!(stands(with_events, Some(2)), Err(StateMismatch::BackToEvents { stored: 2, version: 3 }));
    }

    #[test]
    fn an_older_program_may_run_if_the_cluster_ran_its_version_before() {
        let second = Layout { version: 2, ..FIRST };
        assert_eq!(stands(&FIRST, &[&FIRST, &second]), Ok(Standing::Older));
        assert_eq!(stands(&FIRST, &[&second]), Err(StateMismatch::Older { stored: 2, version: 1 }));
    }
}
