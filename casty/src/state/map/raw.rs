//! A map without its types: a header, the changes of the running handler, and the way to the stored entries.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::extended::{ExtendedEntry, ReadKeys};
use super::fail::fail;
use crate::base::{BoxError, CollectTree, Direction, Page, RangeScan, RequestId, Span, stable_hash_parts};
use crate::codec::decode;
use crate::codec::fields::StateBytes;
use crate::codec::own::encode;
use crate::codec::plain::{Cursor, put_number};
use crate::state::Layout;
use crate::state::declared::VALUES;
use crate::state::new_entries::{NewEntries, NewEntriesOfMap, NewerEntry};

/// How many rows a range reads first. Each further page has twice as many.
const FIRST_PAGE_ROWS: usize = 16;

/// The most bytes of entries that a range reads at a time.
pub(crate) const MAP_PAGE_BYTES_MAX: usize = 1 << 20;

/// The version in an entry that the running program has written, until a record gives it a real one.
pub(super) const PRESENT: u32 = 0;

/// The low bits of a revision, which count records. If they ever overflow, followers see one needless reset.
const REVISION_COUNT_BITS: u32 = 36;

/// The entries that the maps of one entity have in earlier records. Errors say why they cannot be read.
pub(crate) trait StoredEntries: Send + Sync {
    fn get(&self, map: u64, key: &[u8]) -> Result<Option<Bytes>, BoxError>;

    /// Offers `scan` the entries of a map as its next layers.
    fn scan(&self, map: u64, scan: &mut RangeScan) -> Result<(), BoxError>;

    /// Returns whether the entries cannot be read because another node now runs the entity.
    fn has_moved(&self) -> bool {
        false
    }

    /// Returns the request, hook or timer whose handler runs.
    fn running_handler(&self) -> Option<RequestId> {
        None
    }

    /// Returns a hash of the entity and its cluster, which a restore or a loss of committed entries changes.
    fn owner_hash(&self) -> u64 {
        0
    }
}

/// Ends a handler whose entries cannot be read.
#[cold]
fn fail_to_read(stored: &dyn StoredEntries, what: &str, why: &BoxError) -> ! {
    if stored.has_moved() {
        // This is an ordinary failover, so the panic hook is skipped.
        std::panic::resume_unwind(Box::new(format!("cannot {what} of a map: {why}")));
    }
    fail(what, why)
}

thread_local! {
    /// The entries of the entity whose state this thread restores.
    static RESTORED: RefCell<Option<Restored>> = const { RefCell::new(None) };
}

struct Restored {
    entries: Arc<dyn StoredEntries>,
    new_entries: Option<NewEntries>,
}

/// Gives the maps that this thread restores their entries, until it is dropped.
pub(crate) struct Restoring(Option<Restored>);

impl Restoring {
    pub(crate) fn with(entries: Arc<dyn StoredEntries>, new_entries: Option<NewEntries>) -> Self {
        Self(RESTORED.replace(Some(Restored { entries, new_entries })))
    }
}

impl Drop for Restoring {
    fn drop(&mut self) {
        RESTORED.set(self.0.take());
    }
}

/// The part of a map that is stored with the other fields. Its encoding must not change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Header {
    /// Tells the rows of this map from those of all other maps that the entity has, or has dropped. `None` until an entry is stored.
    pub(crate) id: Option<u64>,
    /// Rises with each record that changes entries, so that the state changes too. Its high bits are the
    /// [salt](RawMap::set_salt).
    revision: u64,
    pub(crate) len: u64,
    /// The size of the keys and values.
    pub(crate) bytes: u64,
    /// The highest key that the map has ever had. A map with entries lacks it after [`RawMap::forget_highest`].
    pub(crate) highest: Option<Vec<u8>>,
    /// The version in which the map came into its field. Earlier entries have the type that the field had then.
    pub(crate) since: u32,
}

/// Changed entries by their keys. Each has the version that wrote it and its value, or is removed.
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Bytes>>;

/// The field of a map in an encoded state. Only an actor that is no entity has entries there.
pub(in crate::state) type Saved = (Header, Vec<(Vec<u8>, Option<Bytes>)>);

/// A map of bytes. Generated code passes it on.
#[derive(Default)]
pub struct RawMap {
    pub(crate) header: Header,
    own: Changes,
    stored: Option<Arc<dyn StoredEntries>>,
    /// No entry is outside of this span. A table keeps removed rows for a while, and a queue would walk over them again and again.
    filled: Mutex<Span>,
    /// Set if a newer version may have stored entries with variants that this program lacks.
    new_entries: Option<Box<NewEntriesOfMap>>,
    /// The version of the program that has loaded the map. A new map has no entries of other versions.
    pub(super) program: u32,
    pub(super) read: Mutex<Option<Box<ReadKeys>>>,
}

/// Returns the version that has written an entry, and its value.
pub(in crate::state) fn split_entry(entry: &[u8]) -> (u32, &[u8]) {
    let mut rest = Cursor(entry);
    let version = rest.number().unwrap_or(PRESENT);
    (version, rest.0)
}

/// Gives an entry of the running program a version.
fn stamp(entry: Bytes, version: u32) -> Bytes {
    let (PRESENT, value) = split_entry(&entry) else { return entry };
    let mut stamped = Vec::with_capacity(value.len() + 5);
    put_number(version.into(), &mut stamped);
    stamped.extend_from_slice(value);
    stamped.into()
}

/// Returns the size of the value in an entry.
pub(crate) fn value_bytes(entry: &[u8]) -> usize {
    split_entry(entry).1.len()
}

/// Returns the encoded value in an entry.
#[cfg(feature = "export")]
pub(crate) fn value_in(entry: &[u8]) -> &[u8] {
    split_entry(entry).1
}

/// Returns the entry of the running program that has this encoded value.
#[cfg(feature = "export")]
pub(crate) fn entry_of_value(value: &[u8]) -> Bytes {
    [&[PRESENT as u8], value].concat().into()
}

/// Returns the names and the headers of all maps in an encoded state, also of those that this program does not know.
pub(crate) fn headers_in(state: &[u8]) -> impl Iterator<Item = (&str, Header)> {
    let fields = StateBytes::decode(state).map(|state| state.fields).unwrap_or_default();
    fields.into_iter().filter_map(|(name, saved)| Some((name.strip_suffix(VALUES)?, decode::<Saved>(saved).ok()?.0)))
}

/// Returns the ids of those maps.
pub(crate) fn maps_in(state: &[u8]) -> Vec<u64> {
    headers_in(state).filter_map(|(_, header)| header.id).collect()
}

/// Returns the encoded field of a map without entries, which has had this highest key.
#[cfg(feature = "export")]
pub(crate) fn empty_map(highest: Option<Vec<u8>>) -> Result<Vec<u8>, crate::codec::EncodeError> {
    encode::<Saved>(&(Header { highest, ..Header::default() }, Vec::new()))
}

/// Returns the encoded field of a map that replaces the map with the `earlier` header, and continues behind its keys.
pub(crate) fn with_highest_of(field: &[u8], earlier: Header) -> Result<Vec<u8>, BoxError> {
    let (mut header, entries): Saved = decode(field)?;
    header.highest = header.highest.max(earlier.highest);
    Ok(encode(&(header, entries))?)
}

/// Returns whether the map with this stored name and encoded field has entries with added fields that `layout` lacks. This panics if the
/// stored entries cannot be read.
pub(crate) fn has_newer_entries(layout: &Layout, name: &str, field: &[u8]) -> Result<bool, BoxError> {
    let values = layout.field(name).ok_or("its state lacks a map")?.shape;
    Ok(RawMap::restored(decode(field)?, None).has_newer_entries(layout.version, values))
}

/// Returns the encoded field of a map after these entries are set or removed. A changed entry keeps the added fields that `layout` lacks.
/// This panics if the stored entries cannot be read.
pub(crate) fn with_entries(
    layout: &Layout,
    name: &str,
    field: &[u8],
    entries: impl Iterator<Item = (Vec<u8>, Option<Bytes>)>,
) -> Result<Vec<u8>, BoxError> {
    let values = layout.field(name).ok_or("its state lacks a map")?.shape;
    let mut map = RawMap::restored(decode(field)?, None);
    let highest = map.header.highest.clone();
    let mut changes_history = false;
    for (key, mut entry) in entries {
        let old = map.get(&key);
        if let Some(changed) = &mut entry
            && let Some(newer) = old.as_ref().and_then(|old| ExtendedEntry::of(old, layout.version, values))
        {
            *changed = newer.changed_to(changed).map_err(|why| format!("cannot change an entry: {why}"))?;
        }
        changes_history |= entry.is_some() && Some(&key) <= highest.as_ref();
        map.set(key, old.as_ref(), entry);
    }

    // A large import takes several records. Followers may have passed these keys in between, so they have to start over.
    if changes_history {
        map.set_salt(map.salt() + 1);
    }
    Ok(encode(&map.saved())?)
}

/// Returns an entry of the map that has this encoded field. This panics if the stored entries cannot be read.
pub(crate) fn entry_in(field: &[u8], key: &[u8]) -> Result<Option<Bytes>, BoxError> {
    Ok(RawMap::restored(decode(field)?, None).get(key))
}

impl RawMap {
    /// Iterates over the keys from `from` on, with their entries.
    #[cfg(feature = "export")]
    pub(crate) fn entries_from(&self, from: &[u8]) -> impl Iterator<Item = (Vec<u8>, Bytes)> + use<'_> {
        let span = Span { from: from.to_vec(), until: None };
        // Each page is a request to another node.
        let mut entries = RawRange { page_rows: 4_096, ..RawRange::new(self, span) };
        std::iter::from_fn(move || entries.next(Direction::Up))
    }

    /// Creates the map of a stored state. `earlier` is its version, unless that is the present one.
    pub(in crate::state) fn restored((header, own): Saved, earlier: Option<u32>) -> Self {
        let version = earlier.unwrap_or(PRESENT);
        let own = own.into_iter().map(|(key, entry)| (key, entry.map(|entry| stamp(entry, version)))).collect_tree();
        let stored = RESTORED.with_borrow(|restored| header.id.and(restored.as_ref()).map(|it| it.entries.clone()));
        Self { header, own, stored, ..Self::default() }
    }

    /// Lets a restored map with this name check its entries for new variants.
    pub(super) fn watch_variants(&mut self, name: &str) {
        let of_map = |restored: &Restored| restored.new_entries.as_ref()?.of_map(name, self.header.since);
        self.new_entries = RESTORED.with_borrow(|restored| restored.as_ref().and_then(of_map)).map(Box::new);
    }

    /// Returns why this program cannot read an entry, if that has a new variant.
    pub(crate) fn new_entry(&self, key: &[u8], entry: &[u8]) -> Option<NewerEntry> {
        self.new_entries.as_ref()?.find(Some(key), entry)
    }

    /// Returns the same for the first such entry. This may read all entries.
    #[cfg(feature = "export")]
    pub(crate) fn first_new_entry(&self) -> Option<NewerEntry> {
        self.new_entries.as_ref()?;
        self.entries_from(&[]).find_map(|(key, entry)| self.new_entry(&key, &entry))
    }

    /// Ends the handler if an entry has a new variant. It has to pass the key too, if it will decode that.
    #[inline]
    pub(super) fn check_variants(&self, key: Option<&[u8]>, entry: &[u8]) {
        if let Some(new_entries) = &self.new_entries {
            new_entries.check(key, entry);
        }
    }

    /// Returns what a state has of this map, in the encoding of [`Saved`].
    pub(in crate::state) fn saved(&self) -> (&Header, &Changes) {
        (&self.header, &self.own)
    }

    /// Returns the changes since the last record.
    #[cfg(feature = "export")]
    pub(crate) fn unstored(&self) -> &Changes {
        &self.own
    }

    /// Returns whether entries have changed since the last record.
    pub(crate) fn has_changes(&self) -> bool {
        !self.own.is_empty()
    }

    /// Returns whether the map reads the rows of another entity, or of another instance of this one.
    pub(crate) fn is_foreign(&self, entries: &Arc<dyn StoredEntries>) -> bool {
        self.stored.as_ref().is_some_and(|stored| !Arc::ptr_eq(stored, entries))
    }

    /// Removes the highest key from the header. Only `push` needs it, and it saves `get` a read of the table.
    pub(crate) fn forget_highest(&mut self) {
        self.header.highest = None;
    }

    /// Tells a new map from earlier ones with its id, which is used again after the rows of a dropped map are removed.
    ///
    /// The salt is the start of the revision. Every release only counts on from there, and so preserves it.
    pub(crate) fn set_salt(&mut self, salt: u64) {
        // The highest bit stays clear, so that the revision cannot overflow.
        self.header.revision = (salt << REVISION_COUNT_BITS) & (u64::MAX >> 1);
    }

    fn salt(&self) -> u64 {
        self.header.revision >> REVISION_COUNT_BITS
    }

    /// Returns a hash that differs for all other maps, and for a restored copy of this one. Users store it in their
    /// cursors, so it must not change. A map has none before its first entry.
    pub(super) fn identity(&self) -> Option<u64> {
        if self.header.id.is_none() && self.header.highest.is_some() {
            // An import has emptied the map, or its entries come from `new`. The stored ones may turn out differently.
            return Some(u64::MAX);
        }
        let owner = self.stored.as_ref()?.owner_hash();
        Some(stable_hash_parts(&[&owner.to_le_bytes(), &self.header.id?.to_le_bytes(), &self.salt().to_le_bytes()]))
    }

    /// Takes the changes for a record of this `version`. From now on, the map reads them from `entries`, under `id`.
    pub(crate) fn seal(&mut self, id: u64, entries: &Arc<dyn StoredEntries>, version: u32) -> Changes {
        if self.header.id.replace(id).is_none() {
            self.header.since = version;
        }
        self.header.revision += u64::from(self.has_changes());
        self.stored.get_or_insert_with(|| entries.clone());
        let mut changes = std::mem::take(&mut self.own);
        for entry in changes.values_mut() {
            *entry = entry.take().map(|entry| stamp(entry, version));
        }
        changes
    }

    pub(super) fn running_handler(&self) -> Option<RequestId> {
        self.stored.as_ref()?.running_handler()
    }

    fn stored(&self) -> Option<(u64, &dyn StoredEntries)> {
        let id = self.header.id?;
        let stored =
            self.stored.as_deref().unwrap_or_else(|| fail("read an entry", &"only its entity has the entries"));
        Some((id, stored))
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Bytes> {
        if self.header.len == 0 || self.header.highest.as_deref().is_some_and(|highest| highest < key) {
            return None;
        }
        if let Some(own) = self.own.get(key) {
            return own.clone();
        }
        let (id, stored) = self.stored()?;
        stored.get(id, key).unwrap_or_else(|why| fail_to_read(stored, "read an entry", &why))
    }

    /// Adds, replaces or removes an entry. `old` is the entry that the key has.
    pub(super) fn set(&mut self, key: Vec<u8>, old: Option<&Bytes>, new: Option<Bytes>) {
        let size = |entry: Option<&Bytes>| entry.map_or(0, |entry| (key.len() + value_bytes(entry)) as u64);
        let header = &mut self.header;
        let knows_highest = header.highest.is_some() || header.len == 0;
        header.len = (header.len + u64::from(new.is_some())).saturating_sub(old.is_some().into());
        header.bytes = (header.bytes + size(new.as_ref())).saturating_sub(size(old));
        if new.is_some() {
            if knows_highest && header.highest.as_ref() < Some(&key) {
                header.highest = Some(key.clone());
            }
            let filled = self.filled.get_mut();
            if key < filled.from {
                filled.from.clone_from(&key);
            }
            if filled.until.as_ref().is_some_and(|until| *until <= key) {
                filled.until = Span::prefixed(key.clone()).until;
            }
        }
        if new.is_none() && header.id.is_none() {
            // No row has to be hidden, and the map of a local actor would keep the key for good.
            self.own.remove(&key);
        } else {
            self.own.insert(key, new);
        }
    }

    /// Returns the first entries of a span.
    fn page(&self, span: &Span, direction: Direction, rows_max: usize) -> Page {
        let filled = self.filled.lock().clone();
        let span = span.clone().and(filled.clone());
        if self.header.len == 0 || span.is_empty() {
            return Page::default();
        }
        let is_at_end = match direction {
            Direction::Up => span.from == filled.from,
            Direction::Down => span.until == filled.until,
        };
        let mut scan = RangeScan::new(span, direction, rows_max, MAP_PAGE_BYTES_MAX);
        let span = scan.next_layer();
        scan.offer_all(self.own.range::<[u8], _>(span.bounds()).map(|(key, entry)| (&**key, entry.as_deref())));
        if let Some((id, stored)) = self.stored() {
            stored.scan(id, &mut scan).unwrap_or_else(|why| fail_to_read(stored, "read the entries", &why));
        }
        let page = scan.finish();
        if is_at_end && let Some((first, _)) = page.rows.first() {
            self.note_end(first, direction);
        } else if is_at_end && let Some(rest) = &page.rest {
            self.note_end(rest.start(direction), direction);
        }
        page
    }

    /// Notes that no entry precedes `key` in this direction.
    fn note_end(&self, key: &[u8], direction: Direction) {
        let mut filled = self.filled.lock();
        match direction {
            Direction::Up => filled.from = key.to_vec(),
            Direction::Down => filled.until = Span::prefixed(key.to_vec()).until,
        }
    }
}

impl fmt::Debug for RawMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Map").field("len", &self.header.len).field("bytes", &self.header.bytes).finish_non_exhaustive()
    }
}

/// The entries of a span, which can be taken from both ends.
pub(super) struct RawRange<'a> {
    map: &'a RawMap,
    /// The keys between `low` and `high`.
    unread: Option<Span>,
    /// The entries that were read from each end, in ascending order.
    low: VecDeque<(Vec<u8>, Bytes)>,
    high: VecDeque<(Vec<u8>, Bytes)>,
    page_rows: usize,
}

impl<'a> RawRange<'a> {
    pub(super) fn new(map: &'a RawMap, span: Span) -> Self {
        Self { map, unread: Some(span), low: VecDeque::new(), high: VecDeque::new(), page_rows: FIRST_PAGE_ROWS }
    }

    /// Returns the first entry of a map in a direction, without reading ahead.
    pub(super) fn end_of(map: &'a RawMap, direction: Direction) -> Option<(Vec<u8>, Bytes)> {
        Self { page_rows: 2, ..Self::new(map, Span::default()) }.next(direction)
    }

    pub(super) fn next(&mut self, direction: Direction) -> Option<(Vec<u8>, Bytes)> {
        loop {
            let entry = if direction == Direction::Up { self.low.pop_front() } else { self.high.pop_back() };
            if entry.is_some() {
                return entry;
            }
            let Some(unread) = self.unread.take() else {
                // The rest was read from the other end.
                return if direction == Direction::Up { self.high.pop_front() } else { self.low.pop_back() };
            };
            let page = self.map.page(&unread, direction, self.page_rows);
            self.page_rows = self.page_rows.saturating_mul(2);
            self.unread = page.rest;
            match direction {
                Direction::Up => self.low.extend(page.rows),
                Direction::Down => self.high.extend(page.rows.into_iter().rev()),
            }
        }
    }
}
