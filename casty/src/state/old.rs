//! Stored state, written by this version of a program or an earlier one.

use std::any::type_name;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::declared::{VALUES, split_name};
use super::saver::{Captured, Saver};
use super::{Layout, Migration, StateError};
use crate::base::{SmallMap, small_map_of};
use crate::codec::fields::StateBytes;
use crate::codec::{DecodeError, Doubt, EncodeError, Format, Use, decode_prefix, decode_stored, decode_to_convert};

/// No stored field is larger, so a migration decodes no larger one in the line of an import.
#[cfg(feature = "export")]
const IMPORTED_FIELD_BYTES: usize = 8 << 20;

/// Passes the default of a field to the saver, if the field has one.
pub(super) type SaveDefault = fn(&str, &mut Saver<'_>) -> Result<(), EncodeError>;

/// The stored fields of an entity, by name. A migration takes values out and puts new ones in.
///
/// An entity may have slept through the version that a migration starts from. The migration still finds a field that this version has
/// renamed under its new name, and a field that it has added with its default.
///
/// ```
/// use casty::state::OldState;
/// use casty::prelude::*;
///
/// // Version 1 stored euros.
/// fn cents(old: &mut OldState) -> Result<(), BoxError> {
///     let euros: u64 = old.take("euros")?;
///     old.put("cents", &(100 * euros))?;
///     Ok(())
/// }
///
/// #[persistent(version = 2, migrate(1 = cents))]
/// struct Account {
///     cents: u64,
/// }
/// ```
#[derive(Clone, Debug)]
pub struct OldState {
    of: &'static str,
    version: u32,
    fields: SmallMap<Box<str>, OldField>,
    layout: &'static Layout,
    save_default: SaveDefault,
    /// The running migration.
    step: Step,
}

/// The value of a field.
#[derive(Clone, Debug)]
pub(crate) struct OldField {
    pub(crate) bytes: Bytes,
    pub(crate) form: Form,
}

/// The format of an [`OldField`]. Only the line of an import has the last two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Stored,
    /// Only a migration that takes the field knows its earlier type.
    #[cfg(feature = "export")]
    Json,
    /// JSON that lacks hidden parts, so no migration may compute with it.
    #[cfg(feature = "export")]
    Masked,
}

impl OldField {
    fn stored(bytes: Bytes) -> Self {
        Self { bytes, form: Form::Stored }
    }
}

/// A migration, and what it has done so far.
#[derive(Clone, Debug, Default)]
struct Step {
    /// The version that the migration starts from.
    from: u32,
    /// Whether the migration has missed a field, and whether it gets the default of such a field.
    has_missed: bool,
    has_defaults: bool,
    /// The fields that the migration has taken with their default, each with the bytes of the default.
    defaults: Vec<(Box<str>, Bytes)>,
    /// The fields that it has put.
    put: Vec<Box<str>>,
}

impl OldState {
    /// Decodes the stored state of an actor of type `of`.
    pub(super) fn decode(
        bytes: &Bytes,
        of: &'static str,
        layout: &'static Layout,
        save_default: SaveDefault,
    ) -> Result<Self, StateError> {
        let StateBytes { version, fields } =
            StateBytes::decode(bytes).map_err(|source| StateError::Damaged { of, source })?;
        let fields = small_map_of(
            fields.into_iter().map(|(name, value)| (name.into(), OldField::stored(bytes.slice_ref(value)))),
        );
        Ok(Self { of, version, fields, layout, save_default, step: Step::default() })
    }

    /// Upgrades the fields in the line of an import, which has this version. Fields that have a default may be missing afterwards.
    #[cfg(feature = "export")]
    pub(crate) fn upgrade_line<A: super::Persistent>(
        version: u32,
        fields: Vec<(Box<str>, OldField)>,
    ) -> Result<Vec<(Box<str>, OldField)>, StateError> {
        let mut state = Self {
            of: type_name::<A>(),
            version,
            fields: small_map_of(fields),
            layout: A::LAYOUT,
            save_default: A::save_default,
            step: Step::default(),
        };
        state.upgrade()?;
        Ok(state.fields.into_iter().collect())
    }

    /// Returns whether the state is stored in the version of the layout.
    pub(super) fn is_current(&self) -> bool {
        self.version == self.layout.version
    }

    /// Returns the version of the layout.
    pub(super) fn own_version(&self) -> u32 {
        self.layout.version
    }

    /// Upgrades the state to the version of the layout. Defaults are filled in later, by [`Persistent::load`](super::Persistent::load).
    pub(super) fn upgrade(&mut self) -> Result<(), StateError> {
        let Self { of, version: stored, layout, .. } = *self;
        if stored > layout.version {
            return Err(StateError::Newer { of, stored, version: layout.version });
        }
        for from in stored..layout.version {
            let Some((_, migrate)) = layout.migrations.iter().find(|(version, _)| *version == from) else { continue };
            self.migrate(from, *migrate).map_err(|why| StateError::Migration { of, from, why })?;
        }
        if stored < layout.version {
            for (_, before) in layout.renamed {
                let today = layout.name_today(before);
                self.rename(before, today);
                self.rename(&format!("{before}{VALUES}"), &format!("{today}{VALUES}"));
            }
            for field in layout.removed {
                self.remove(field);
                self.remove(&format!("{field}{VALUES}"));
            }
        }
        match self.names().find(|name| layout.field(name).is_none()) {
            Some(unknown) => Err(StateError::Unknown { of, field: split_name(unknown).0.to_owned(), stored }),
            None => Ok(()),
        }
    }

    /// Runs a migration. It gets defaults only if it fails without them, because it may handle a missing field itself.
    fn migrate(&mut self, from: u32, migration: Migration) -> Result<(), String> {
        let before = self.fields.clone();
        self.step = Step { from, ..Step::default() };
        let mut migrated = migration(self);
        if migrated.is_err() && self.has_slept() && self.step.has_missed {
            (self.fields, self.step) = (before, Step { from, has_defaults: true, ..Step::default() });
            migrated = migration(self);
        }
        migrated.map_err(|why| why.to_string()).and_then(|()| self.end_step())
    }

    /// Ends a migration. A default is a value of today's version, so a migration must not convert it, nor compute with it if it would.
    fn end_step(&mut self) -> Result<(), String> {
        let has_slept = self.has_slept();
        let Step { defaults, put, .. } = std::mem::take(&mut self.step);
        let is_replaced = |name: &str| put.iter().any(|put| **put != *name && **put == *self.layout.name_today(name));
        self.fields.retain(|name, _| !(has_slept && is_replaced(name)) || put.contains(name));
        for (field, default) in &defaults {
            let is_its_own = |name: &str| self.layout.name_today(name) == self.layout.name_today(field);
            if self.fields.iter().any(|(name, value)| is_its_own(name) && value.bytes == default) {
                continue;
            }
            if let Some(other) =
                put.iter().find(|name| !defaults.iter().any(|(field, _)| field == *name) && !is_its_own(name))
            {
                return Err(format!(
                    "the state has no field `{field}`, and `{other}` may depend on its default of that time; use `take_or(\"{field}\", …)`"
                ));
            }
            self.fields.retain(|name, _| !is_its_own(name));
        }
        Ok(())
    }

    /// Returns whether the entity has slept through the version that the running migration starts from.
    fn has_slept(&self) -> bool {
        self.step.from > self.version
    }

    /// Removes a field, which may still have an earlier name, and returns its bytes.
    fn take_bytes(&mut self, field: &str) -> Option<OldField> {
        if !self.has_slept() || self.fields.contains_key(field) {
            return self.fields.remove(field);
        }
        let (layout, today) = (self.layout, self.layout.name_today(field));
        let name = self.fields.keys().find(|name| layout.name_today(name) == today)?.clone();
        self.fields.remove(&name)
    }

    /// Returns the encoded default of a field that a version has added while the entity slept.
    fn take_default(&mut self, field: &str) -> Option<Bytes> {
        let mut captured = Captured::new(self.layout);
        let save = |saver: &mut Saver<'_>| (self.save_default)(self.layout.name_today(field), saver);
        self.step.has_defaults.then(|| captured.capture(save))?.ok()?;
        let default = Bytes::from(captured.into_first()?);
        self.step.defaults.push((field.into(), default.clone()));
        Some(default)
    }

    /// Returns the version of the layout that stored the state.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Returns the names of the fields that have a value.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.keys().map(|name| &**name)
    }

    /// Removes a field and returns its value. The field is also removed if its value cannot be decoded.
    pub fn take<T: DeserializeOwned>(&mut self, field: &str) -> Result<T, StateError> {
        let bytes = self.take_existing(field)?;
        let value = self.decode_field(field, &bytes);
        if value.is_ok() || self.step.defaults.last().is_none_or(|(last, _)| **last != *field) {
            return value;
        }
        // The default has today's type, so the migration converts the field. Any value will do, because its result is discarded.
        decode_prefix(&[0; 256]).map(|(value, _)| value).map_err(|_| self.missing(field))
    }

    /// Removes a field and returns its value, or returns `default()` if the field has none.
    pub fn take_or<T: DeserializeOwned>(&mut self, field: &str, default: impl FnOnce() -> T) -> Result<T, StateError> {
        self.take_bytes(field).map_or_else(|| Ok(default()), |bytes| self.decode_field(field, &bytes))
    }

    /// Works like [`take`](Self::take) after the last migration. Generated code calls it, and so compiles no reader of JSON.
    #[doc(hidden)]
    pub fn __load<T: DeserializeOwned>(&mut self, field: &str) -> Result<T, StateError> {
        let value = self.take_existing(field)?;
        // The row of a newer version counts as current, and keeps the added fields that this program lacks. An earlier one is replaced.
        let decoded = if self.is_current() { decode_stored(&value.bytes) } else { decode_to_convert(&value.bytes) };
        decoded.map_err(|source| self.unreadable(field, source))
    }

    /// Works like [`take_or`](Self::take_or) after the last migration.
    #[doc(hidden)]
    pub fn __load_or<T: DeserializeOwned>(
        &mut self,
        field: &str,
        default: impl FnOnce() -> T,
    ) -> Result<T, StateError> {
        if self.fields.contains_key(field) { self.__load(field) } else { Ok(default()) }
    }

    fn take_existing(&mut self, field: &str) -> Result<OldField, StateError> {
        let bytes = self.take_bytes(field).or_else(|| self.take_default(field).map(OldField::stored));
        self.step.has_missed |= bytes.is_none();
        bytes.ok_or_else(|| self.missing(field))
    }

    fn missing(&self, field: &str) -> StateError {
        StateError::Missing { of: self.of, field: field.to_owned(), stored: self.version }
    }

    fn unreadable(&self, field: &str, source: DecodeError) -> StateError {
        StateError::Field { of: self.of, field: field.to_owned(), stored: self.version, source }
    }

    fn decode_field<T: DeserializeOwned>(&self, field: &str, value: &OldField) -> Result<T, StateError> {
        match value.form {
            Form::Stored => decode_to_convert(&value.bytes).map_err(|source| self.unreadable(field, source)),
            #[cfg(feature = "export")]
            Form::Json => super::json::read(&String::from_utf8_lossy(&value.bytes), false, IMPORTED_FIELD_BYTES)
                .map_err(|error| self.not_imported(field, &error)),
            #[cfg(feature = "export")]
            Form::Masked => Err(self.not_imported(field, &"the line lacks its hidden values; use `casty put-back`")),
        }
    }

    #[cfg(feature = "export")]
    fn not_imported(&self, field: &str, why: &dyn std::fmt::Display) -> StateError {
        StateError::Migration { of: self.of, from: self.step.from, why: format!("cannot take `{field}`: {why}") }
    }

    /// Sets the value of a field, replacing any existing one. Wrap the value of a `#[self_describing]` field in
    /// [`SelfDescribing`](crate::SelfDescribing).
    pub fn put<T: Serialize + ?Sized>(&mut self, field: &str, value: &T) -> Result<(), StateError> {
        let ((format, used), mut bytes) = (self.format_of(field), Vec::new());
        let written = format.write(value, used, &mut bytes);
        self.put_bytes(field, type_name::<T>(), bytes, written)
    }

    /// Returns the format of a field. It is known only if no later migration can change it.
    fn format_of(&self, field: &str) -> (&'static Format, Use) {
        let is_last = self.layout.migrations.iter().all(|(from, _)| *from <= self.step.from);
        let today = self.layout.field(self.layout.name_today(field)).filter(|_| is_last);
        today.map_or((Format::unchecked(), Use::Other), |today| (Format::of(today.shape), Use::Field(today.name)))
    }

    fn put_bytes(
        &mut self,
        field: &str,
        of: &'static str,
        bytes: Vec<u8>,
        written: Result<Option<Doubt>, EncodeError>,
    ) -> Result<(), StateError> {
        // The value may have another type than the field, and loading the entity decodes it anyway.
        let (format, used) = self.format_of(field);
        let checked = written.and_then(|doubt| match doubt.filter(Doubt::is_certain) {
            None => Ok(()),
            certain => format.verify(of, used, &bytes, certain),
        });
        checked.map_err(|source| StateError::Put { of: self.of, field: field.to_owned(), source })?;
        self.step.put.push(field.into());
        self.fields.insert(field.into(), OldField::stored(bytes.into()));
        Ok(())
    }

    /// Removes a field if it exists.
    pub fn remove(&mut self, field: &str) {
        self.take_bytes(field);
    }

    /// Renames the field `from` to `to`, if `from` has a value and `to` has none.
    pub fn rename(&mut self, from: &str, to: &str) {
        if self.fields.contains_key(to) {
            return;
        }
        if let Some(value) = self.take_bytes(from) {
            self.fields.insert(to.into(), value);
        }
    }
}
