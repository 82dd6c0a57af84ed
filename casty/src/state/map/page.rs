//! Consecutive entries of a map, and what they mean for a follower's cursor.

use std::num::NonZeroU64;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cursor::Cursor;
use super::fail::fail;
use super::raw::{RawMap, RawRange};
use crate::base::Direction;
use crate::codec::encode;
use crate::state::sort_key::{key_of, span_of};

/// A page ends with the entry that reaches this size.
const FOLLOWED_PAGE_BYTES_MAX: usize = 64 << 10;

/// Consecutive entries of a map. A handler returns it from [`Map::page`](super::Map::page), so that callers can
/// [`follow`](crate::cluster::Entities::follow) the map.
// Users' contracts contain the names and the order of these fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemars", schemars(inline, description = "Consecutive entries of a map."))]
pub struct Page<V> {
    /// The keys and values, in ascending order.
    pub(crate) entries: Vec<(u64, V)>,
    pub(crate) extent: PageExtent,
}

/// Where a page lies in its map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct PageExtent {
    /// The [identity](RawMap::identity) of the map, or 0.
    #[cfg_attr(feature = "schemars", schemars(description = "The identity of the map, or 0."))]
    map: u64,
    /// The first key that the map still has, if the page was requested from an earlier one. Otherwise 0.
    trimmed_to: u64,
    /// The key at which the next page starts.
    next: u64,
    /// The key that the next `push` returns. The page is the last one if `next` has reached it.
    end: u64,
}

/// What a follower does with a page.
pub(crate) enum Step {
    /// Its cursor does not belong to this map.
    Reset,
    /// The map has more entries, but the page does not lead to them.
    Stuck,
    /// It delivers the gap, if there is one, and the entries.
    Advance { gap: Option<Cursor>, next: Cursor, is_at_end: bool },
}

impl<V> Page<V> {
    /// Returns the keys and values, in ascending order.
    pub fn entries(&self) -> &[(u64, V)] {
        &self.entries
    }

    /// Converts the page into its keys and values.
    pub fn into_entries(self) -> Vec<(u64, V)> {
        self.entries
    }

    /// Returns the position behind this page. To follow only new entries, start at that of `page(u64::MAX, 1)`.
    ///
    /// A map gets its identity when its first entry is committed. If the handler that pushes that entry also returns a
    /// cursor, a follower that starts there gets a `Reset` and the whole map.
    pub fn cursor(&self) -> Cursor {
        self.extent.cursor_at(self.extent.next)
    }

    /// Converts each value, and hides those for which `convert` returns `None`. Followers skip them without a gap.
    ///
    /// The page ends early with the converted value that reaches 64 KiB, so a conversion may add large data.
    pub fn filter_map<U: Serialize>(self, mut convert: impl FnMut(u64, V) -> Option<U>) -> Page<U> {
        let mut page = Page { entries: Vec::new(), extent: self.extent };
        let mut bytes = 0;
        for (key, value) in self.entries {
            let Some(value) = convert(key, value) else { continue };
            // A value that cannot be encoded fails the reply anyway.
            bytes += encode(&value).map_or(0, |encoded| encoded.len());
            page.entries.push((key, value));
            if bytes >= FOLLOWED_PAGE_BYTES_MAX {
                page.extent.next = key.saturating_add(1);
                break;
            }
        }
        page
    }
}

impl Page<Bytes> {
    /// Reads a page of encoded entries.
    pub(super) fn read(map: &RawMap, from: u64, limit: usize) -> Self {
        let number = |key: &[u8]| key_of::<u64>(key).unwrap_or_else(|| fail("decode a key", &"its type has changed"));
        let end = map.header.highest.as_deref().map_or(0, |highest| number(highest).saturating_add(1));
        let mut extent = PageExtent { map: map.identity().unwrap_or(0), trimmed_to: 0, next: end, end };
        let mut entries = Vec::new();
        if from >= end {
            return Self { entries, extent };
        }

        let mut range = RawRange::new(map, span_of::<u64>(&(from..end)));
        let mut bytes = 0;
        while let Some((key, entry)) = range.next(Direction::Up) {
            // A follower gets all entries before it. Only the page that begins with it fails.
            if !entries.is_empty() && map.new_entry(&key, &entry).is_some() {
                extent.next = number(&key);
                break;
            }
            map.note_read(&key, &entry);
            bytes += key.len() + entry.len();
            let key = number(&key);
            entries.push((key, entry));
            if entries.len() >= limit || bytes >= FOLLOWED_PAGE_BYTES_MAX {
                extent.next = key + 1;
                break;
            }
        }

        // The first key takes another read, which a follower that misses nothing does not need.
        if entries.first().is_none_or(|(key, _)| *key > from) {
            let first = RawRange::end_of(map, Direction::Up).map_or(end, |(key, _)| number(&key));
            if first > from {
                extent.trimmed_to = first;
            }
        }
        Self { entries, extent }
    }
}

impl PageExtent {
    fn cursor_at(&self, key: u64) -> Cursor {
        Cursor::new(key, NonZeroU64::new(self.map))
    }

    /// Returns the step of a follower that has requested this page from `cursor`.
    pub(crate) fn step_from(&self, cursor: Cursor) -> Step {
        if cursor.map.is_some_and(|map| map.get() != self.map) || cursor.key() > self.end {
            return Step::Reset;
        }
        let next = self.next.max(cursor.key());
        let is_at_end = next >= self.end;
        if next == cursor.key() && !is_at_end {
            return Step::Stuck;
        }
        let gap = (self.trimmed_to > cursor.key()).then(|| self.cursor_at(self.trimmed_to));
        Step::Advance { gap, next: self.cursor_at(next), is_at_end }
    }
}
