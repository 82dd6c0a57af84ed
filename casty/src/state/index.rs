//! The declaration of an index, and the values that an entity has in it.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;

use super::SortKey;
use crate::base::stable_hash_parts;

/// The most entries that an entity has in all its indexes together.
pub(crate) const INDEX_ENTRIES_MAX: usize = 64;

/// An index of the entities of the actor `A`, by values of the type `T`.
///
/// `#[persistent(index(status))]` generates the constant `BY_STATUS`. [The guide](crate::guide::data#secondary-indexes) shows how to look up entities
/// with it.
pub struct Index<A, T> {
    of: IndexOf,
    types: PhantomData<fn() -> (A, T)>,
}

/// An index, without its types.
#[derive(Clone, Copy, Debug)]
pub struct IndexOf {
    /// The name of the index.
    pub name: &'static str,
    /// Describes its values.
    pub describe: fn() -> String,
}

impl IndexOf {
    /// Returns the number under which tables have the index. With another type of values, it is a new index, unless it is
    /// [kept](mod@super::kept_indexes).
    pub(crate) fn id(&self) -> u64 {
        id_of_index(self.name, &(self.describe)())
    }
}

pub(super) fn id_of_index(name: &str, described: &str) -> u64 {
    stable_hash_parts(&[name.as_bytes(), described.as_bytes()])
}

impl<A, T> Index<A, T> {
    /// Creates the constant. Generated code calls this function.
    #[doc(hidden)]
    pub const fn __new(of: IndexOf) -> Self {
        Self { of, types: PhantomData }
    }

    /// Returns the name of the index.
    pub fn name(&self) -> &'static str {
        self.of.name
    }

    #[cfg(feature = "cluster")]
    pub(crate) fn of(&self) -> IndexOf {
        self.of
    }
}

impl<A, T> Clone for Index<A, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<A, T> Copy for Index<A, T> {}

impl<A, T> fmt::Debug for Index<A, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Index").field(&self.of.name).finish()
    }
}

/// The result of the function of an index.
#[diagnostic::on_unimplemented(
    message = "the function of this index returns `{Self}`",
    label = "it has to return any number of `{T}`",
    note = "return an `Option<{T}>`, an array or a `Vec<{T}>`"
)]
pub trait Values<T>: IntoIterator<Item = T> {}

#[diagnostic::do_not_recommend]
impl<T, I: IntoIterator<Item = T>> Values<T> for I {}

/// The encoded values of an entity, for each of its indexes. They are sorted and distinct.
#[derive(Debug, Default)]
pub struct IndexValues(pub(crate) Vec<Vec<Vec<u8>>>);

impl IndexValues {
    /// Adds the next index, which has the value of a field.
    pub fn field<T: SortKey>(&mut self, value: &T) {
        self.0.push(vec![super::bytes_of::<T>(value)]);
    }

    /// Adds the next index, which has the values of a function.
    pub fn all<T: SortKey>(&mut self, values: impl Values<T>) {
        let mut distinct = BTreeSet::new();
        for value in values {
            distinct.insert(super::bytes_of::<T>(&value));
            // One value more than the limit is enough to refuse the handler.
            if distinct.len() > INDEX_ENTRIES_MAX {
                break;
            }
        }
        self.0.push(distinct.into_iter().collect());
    }
}
