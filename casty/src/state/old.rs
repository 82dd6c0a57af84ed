//! Stored state, written by this version of a program or an earlier one.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::StateError;
use crate::base::CollectTree;
use crate::codec::fields::StateBytes;
use crate::codec::{decode_stored, encode};

/// The stored fields of an entity, by name. A migration takes values out and puts new ones in.
///
/// ```
/// use casty::actor::OldState;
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
    fields: BTreeMap<Box<str>, Bytes>,
}

impl OldState {
    /// Decodes the stored state of an actor of type `of`.
    pub(super) fn decode(bytes: &Bytes, of: &'static str) -> Result<Self, StateError> {
        let StateBytes { version, fields } =
            StateBytes::decode(bytes).map_err(|source| StateError::Damaged { of, source })?;
        let fields = fields.into_iter().map(|(name, value)| (name.into(), bytes.slice_ref(value))).collect_tree();
        Ok(Self { of, version, fields })
    }

    /// Returns the version of the layout that stored the state.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Returns the names of the fields that have a value.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.keys().map(|name| &**name)
    }

    /// Removes a field and returns its value.
    pub fn take<T: DeserializeOwned>(&mut self, field: &str) -> Result<T, StateError> {
        let value = self.take_optional(field)?;
        value.ok_or_else(|| StateError::Missing { of: self.of, field: field.to_owned(), stored: self.version })
    }

    /// Removes a field and returns its value, or returns `default()` if the field has none.
    pub fn take_or<T: DeserializeOwned>(&mut self, field: &str, default: impl FnOnce() -> T) -> Result<T, StateError> {
        Ok(self.take_optional(field)?.unwrap_or_else(default))
    }

    fn take_optional<T: DeserializeOwned>(&mut self, field: &str) -> Result<Option<T>, StateError> {
        let (of, stored) = (self.of, self.version);
        let unreadable = |source| StateError::Field { of, field: field.to_owned(), stored, source };
        self.fields.remove(field).map(|bytes| decode_stored(&bytes)).transpose().map_err(unreadable)
    }

    /// Sets the value of a field, replacing any existing one.
    pub fn put<T: Serialize + ?Sized>(&mut self, field: &str, value: &T) -> Result<(), StateError> {
        let unwritable = |source| StateError::Put { of: self.of, field: field.to_owned(), source };
        let bytes = encode(value).map_err(unwritable)?;
        self.fields.insert(field.into(), bytes.into());
        Ok(())
    }

    /// Removes a field if it exists.
    pub fn remove(&mut self, field: &str) {
        self.fields.remove(field);
    }

    /// Renames the field `from` to `to`, if `from` has a value and `to` has none.
    pub fn rename(&mut self, from: &str, to: &str) {
        if self.fields.contains_key(to) {
            return;
        }
        if let Some(value) = self.fields.remove(from) {
            self.fields.insert(to.into(), value);
        }
    }

    pub(super) fn of(&self) -> &'static str {
        self.of
    }
}
