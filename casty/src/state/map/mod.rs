//! A persistent field whose entries stay in the table of their entity's group.

mod cursor;
mod extended;
mod fail;
mod field;
mod page;
mod raw;
#[cfg(test)]
mod tests;

use std::fmt;
use std::iter::FusedIterator;
use std::marker::PhantomData;
use std::ops::RangeBounds;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::cursor::{Cursor, ParseCursorError};
use self::extended::ExtendedEntry;
use self::fail::fail;
pub(crate) use self::field::InMap;
#[cfg(feature = "cluster")]
pub(crate) use self::field::SHOWN_ENTRIES;
pub use self::field::{MapField, convert_entry};
pub use self::page::Page;
pub(crate) use self::page::Step;
pub use self::raw::RawMap;
pub(super) use self::raw::split_entry;
pub(crate) use self::raw::{
    Changes, MAP_PAGE_BYTES_MAX, Restoring, StoredEntries, entry_in, has_newer_entries, headers_in, maps_in,
    value_bytes, with_entries, with_highest_of,
};
use self::raw::{PRESENT, RawRange};
#[cfg(feature = "export")]
pub(crate) use self::raw::{empty_map, entry_of_value, value_in};
use super::sort_key::{bytes_of, key_of, span_of, span_of_prefix};
use super::{AsKey, NewerEntry, Prefixed, SortKey};
use crate::base::{Direction, Span};
use crate::codec::{DecodeError, EncodeError, Shape, Use, decode_stored, encode_checked};

/// Reads a value that an earlier version has written, if that version has a function for it.
type Convert<V> = fn(u32, &[u8]) -> Option<Result<V, DecodeError>>;

/// An ordered map among the persistent fields of an entity, which can have millions of entries.
///
/// It behaves like a `BTreeMap`: its changes are committed with the other fields, and undone with them. But its entries are not loaded
/// with the entity, and a handler pays only for those that it reads or changes. So reads return owned values. Name the field in
/// `#[persistent(maps(…))]`. [The guide](crate::guide::data#maps) has the limits, and says how the type of the values can change.
///
/// ```
/// use casty::data::Map;
/// use casty::prelude::*;
///
/// #[persistent(maps(lines))]
/// struct Account {
///     cents: i64,
///     lines: Map<u64, i64>,
/// }
///
/// #[actor]
/// impl Account {
///     fn new(_: EntityId) -> Self {
///         Self { cents: 0, lines: Map::new() }
///     }
///
///     #[message]
///     fn book(&mut self, cents: i64) -> u64 {
///         self.cents += cents;
///         self.lines.push(cents)
///     }
///
///     #[message]
///     fn statement(&self, before: u64) -> Vec<(u64, i64)> {
///         self.lines.range(..before).rev().take(50).collect()
///     }
/// }
/// ```
///
/// # Panics
///
/// A method panics if a value would not read back, if a stored entry cannot be decoded, or if the map was moved out of its entity by an
/// earlier handler. As after any panic, the handler is undone. A read also panics in an `on_stop` that runs after its node has lost the
/// entity's group.
///
/// After a rollback, a method that would return an entry with a [new variant](crate::guide::deploys#a-new-variant) undoes its handler
/// too, and the caller gets `Unavailable`.
pub struct Map<K, V> {
    raw: RawMap,
    convert: Option<Convert<V>>,
    key: PhantomData<fn() -> K>,
}

impl<K, V> Map<K, V> {
    /// Creates an empty map.
    pub fn new() -> Self {
        Self { raw: RawMap::default(), convert: None, key: PhantomData }
    }

    /// Returns the number of entries, without reading any.
    pub fn len(&self) -> usize {
        self.raw.header.len as usize
    }

    /// Returns whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.raw.header.len == 0
    }

    /// Returns the size of the encoded keys and values. It counts towards the limit of the entity.
    pub fn bytes(&self) -> u64 {
        self.raw.header.bytes
    }

    /// Removes all entries, in constant time.
    pub fn clear(&mut self) {
        self.raw = RawMap::default();
    }
}

impl<K: SortKey, V: Serialize + DeserializeOwned> Map<K, V> {
    /// Returns the value of a key.
    pub fn get(&self, key: impl AsKey<K>) -> Option<V> {
        let key = bytes_of(&key);
        let entry = self.raw.get(&key)?;
        self.raw.note_read(&key, &entry);
        Some(self.value_of(&entry))
    }

    /// Returns whether the map has a key, without decoding its value.
    pub fn contains_key(&self, key: impl AsKey<K>) -> bool {
        self.raw.get(&bytes_of(&key)).is_some()
    }

    /// Sets the value of a key, and returns the one that it had.
    ///
    /// If the handler has read the entry before, this counts as a change in place. So after a rollback, the entry keeps the
    /// [added fields](crate::guide::deploys#a-field-inside-a-type) that this program lacks. Remove the entry first if the new value is unrelated.
    pub fn insert(&mut self, key: impl AsKey<K>, value: V) -> Option<V> {
        let key = bytes_of(&key);
        let old = self.raw.get(&key);
        let before = old.as_ref().map(|entry| self.value_of(entry));

        let newer = old.as_ref().and_then(|old| self.raw.newer_if_read(&key, old, Shape::of_written::<V>));
        let entry = keeping(newer.and_then(|newer| Some((newer, entry_of(before.as_ref()?)))), entry_of(&value));
        self.raw.set(key, old.as_ref(), Some(entry));
        before
    }

    /// Changes the value of a key, and returns the result of `change`. Returns `None` if the map does not have the key.
    pub fn update<T>(&mut self, key: impl AsKey<K>, change: impl FnOnce(&mut V) -> T) -> Option<T> {
        let key = bytes_of(&key);
        let old = self.raw.get(&key)?;
        let mut value = self.value_of(&old);
        let newer =
            ExtendedEntry::of(&old, self.raw.program, Shape::of_written::<V>).map(|newer| (newer, entry_of(&value)));

        let result = change(&mut value);
        self.raw.set(key, Some(&old), Some(keeping(newer, entry_of(&value))));
        Some(result)
    }

    /// Removes a key, and returns its value.
    pub fn remove(&mut self, key: impl AsKey<K>) -> Option<V> {
        let key = bytes_of(&key);
        let old = self.raw.get(&key)?;
        let value = self.value_of(&old);
        self.raw.set(key, Some(&old), None);
        Some(value)
    }

    /// Returns the entry with the lowest key.
    pub fn first(&self) -> Option<(K, V)> {
        RawRange::end_of(&self.raw, Direction::Up).map(|(key, entry)| self.pair_of(&key, &entry))
    }

    /// Returns the entry with the highest key.
    pub fn last(&self) -> Option<(K, V)> {
        RawRange::end_of(&self.raw, Direction::Down).map(|(key, entry)| self.pair_of(&key, &entry))
    }

    /// Removes the entry with the lowest key, and returns it.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        let (key, old) = RawRange::end_of(&self.raw, Direction::Up)?;
        let pair = self.pair_of(&key, &old);
        self.raw.set(key, Some(&old), None);
        Some(pair)
    }

    /// Iterates over all entries, in the order of their keys. It reads only a little more than it returns.
    pub fn iter(&self) -> Range<'_, K, V> {
        self.span(Span::default())
    }

    /// Iterates over the entries in a range of keys. A range that ends before it begins is empty.
    pub fn range(&self, range: impl RangeBounds<K>) -> Range<'_, K, V> {
        self.span(span_of(&range))
    }

    /// Iterates over the entries whose tuple has this first part, or whose text begins with this one.
    pub fn prefix(&self, prefix: impl AsKey<K::Prefix>) -> Range<'_, K, V>
    where
        K: Prefixed,
    {
        self.span(span_of_prefix::<K>(&prefix))
    }

    fn span(&self, span: Span) -> Range<'_, K, V> {
        Range { map: self, raw: RawRange::new(&self.raw, span) }
    }

    fn pair_of(&self, key: &[u8], entry: &[u8]) -> (K, V) {
        self.raw.check_variants(Some(key), entry);
        self.raw.note_read(key, entry);
        let key = key_of(key).unwrap_or_else(|| fail("decode a key", &"its type has changed"));
        (key, self.known_value_of(entry))
    }

    /// Decodes an entry for an operator. The error has the cause if that is a new variant.
    fn try_pair(&self, key: &[u8], entry: &[u8]) -> Result<(K, V), Option<NewerEntry>> {
        match self.raw.new_entry(key, entry) {
            Some(new) => Err(Some(new)),
            None => key_of(key).zip(self.decode(entry).ok()).ok_or(None),
        }
    }

    fn value_of(&self, entry: &[u8]) -> V {
        self.raw.check_variants(None, entry);
        self.known_value_of(entry)
    }

    fn known_value_of(&self, entry: &[u8]) -> V {
        self.decode(entry).unwrap_or_else(|error| fail("decode a value", &error))
    }

    pub(crate) fn decode(&self, entry: &[u8]) -> Result<V, DecodeError> {
        let (version, value) = split_entry(entry);
        let version = if version == PRESENT { PRESENT } else { version.max(self.raw.header.since) };
        self.convert.and_then(|convert| convert(version, value)).unwrap_or_else(|| decode_stored(value))
    }
}

impl<V: Serialize + DeserializeOwned> Map<u64, V> {
    /// Adds a value under the next key, and returns that key.
    ///
    /// The first key is 0. Each further one is above all keys that the map has had since it was last [cleared](Self::clear).
    pub fn push(&mut self, value: V) -> u64 {
        let next = self.raw.header.highest.as_deref().map_or(Some(0), |highest| key_of::<u64>(highest)?.checked_add(1));
        let next = next.unwrap_or_else(|| fail("find the next key", &"it has had the highest one"));
        self.raw.set(bytes_of::<u64>(&next), None, Some(entry_of(&value)));
        next
    }

    /// Returns up to `limit` entries from the key `from` on, for a caller that
    /// [follows](crate::cluster::Entities::follow) this map.
    ///
    /// The page ends early with the entry that reaches 64 KiB, or before one with a variant that this program lacks. A
    /// `limit` of 0 counts as 1. No page has the key `u64::MAX`, because no cursor lies behind it.
    pub fn page(&self, from: u64, limit: usize) -> Page<V> {
        let Page { entries, extent } = Page::read(&self.raw, from, limit);
        Page { entries: entries.into_iter().map(|(key, entry)| (key, self.value_of(&entry))).collect(), extent }
    }
}

fn entry_of<V: Serialize + DeserializeOwned>(value: &V) -> Bytes {
    encode_entry(value).unwrap_or_else(|error| fail("store a value", &error))
}

/// Returns the entry to store for a changed one. If the stored entry has unknown fields, `newer` has it, and its encoding before the change.
fn keeping(newer: Option<(ExtendedEntry, Bytes)>, changed: Bytes) -> Bytes {
    let Some((newer, before)) = newer else { return changed };
    newer.written_back(&before, &changed)
}

/// Encodes a value as an entry of the running program.
pub(crate) fn encode_entry<V: Serialize + DeserializeOwned>(value: &V) -> Result<Bytes, EncodeError> {
    let mut entry = vec![PRESENT as u8];
    encode_checked(value, Use::Stored, &mut entry)?;
    Ok(entry.into())
}

#[cfg(feature = "export")]
impl<K: SortKey, V: Serialize + DeserializeOwned> Map<K, V> {
    /// Iterates over all entries. Those that cannot be decoded are errors.
    pub(crate) fn try_iter(&self) -> impl Iterator<Item = Result<(K, V), Option<NewerEntry>>> {
        // An export reads the rows later than the header. The entries that were pushed meanwhile do not fit its fields and its length.
        let until = self.raw.header.highest.clone().and_then(|highest| Span::prefixed(highest).until);
        let mut entries = RawRange::new(&self.raw, Span { from: Vec::new(), until });
        let raw = std::iter::from_fn(move || entries.next(Direction::Up));
        raw.map(|(key, entry)| self.try_pair(&key, &entry))
    }

    /// Returns the value of an entry as this program would store it, or `None` if it cannot be decoded.
    pub(crate) fn converted(&self, entry: &[u8]) -> Option<Vec<u8>> {
        let (version, value) = split_entry(entry);
        let version = if version == PRESENT { PRESENT } else { version.max(self.raw.header.since) };
        match self.convert.and_then(|convert| convert(version, value)) {
            Some(converted) => crate::codec::encode(&converted.ok()?).ok(),
            // It may have added fields that this program lacks.
            None if crate::codec::may_have_tail(value) => crate::codec::encode(&decode_stored::<V>(value).ok()?).ok(),
            None => Some(value.to_vec()),
        }
    }

    /// Returns the highest key that the map has ever had.
    pub(crate) fn highest(&self) -> Option<K> {
        key_of(self.raw.header.highest.as_deref()?)
    }
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V> fmt::Debug for Map<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.raw.fmt(f)
    }
}

impl<K: SortKey, V: Serialize + DeserializeOwned> Extend<(K, V)> for Map<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<'a, K: SortKey, V: Serialize + DeserializeOwned> IntoIterator for &'a Map<K, V> {
    type Item = (K, V);
    type IntoIter = Range<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// An iterator over entries of a [`Map`]. With `rev`, it begins at the highest key.
#[must_use = "nothing is read until it is iterated"]
pub struct Range<'a, K, V> {
    map: &'a Map<K, V>,
    raw: RawRange<'a>,
}

impl<K: SortKey, V: Serialize + DeserializeOwned> Iterator for Range<'_, K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        self.raw.next(Direction::Up).map(|(key, entry)| self.map.pair_of(&key, &entry))
    }

    fn last(mut self) -> Option<(K, V)> {
        self.next_back()
    }
}

impl<K: SortKey, V: Serialize + DeserializeOwned> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<(K, V)> {
        self.raw.next(Direction::Down).map(|(key, entry)| self.map.pair_of(&key, &entry))
    }
}

impl<K: SortKey, V: Serialize + DeserializeOwned> FusedIterator for Range<'_, K, V> {}

impl<K, V> fmt::Debug for Range<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Range").finish_non_exhaustive()
    }
}
