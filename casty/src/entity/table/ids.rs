//! Reads from a table which entities have state.

use std::io;

use serde::{Deserialize, Serialize};

use super::SharedState;
use super::row::{has_state, row_key};
use crate::storage::KeyScan;

/// The most ids in a page.
const PAGE_IDS_MAX: usize = 8_192;

/// The most bytes of ids in a page, unless it has only one.
const PAGE_BYTES_MAX: usize = 256 << 10;

/// The ids that begin with a prefix, from some point on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IdRange {
    pub(crate) prefix: String,
    /// No id is below these bytes.
    pub(crate) from: Vec<u8>,
    /// The most ids that the caller wants.
    pub(crate) limit: usize,
}

/// The first ids of a range, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IdPage {
    pub(crate) ids: Vec<String>,
    /// Where the next page begins, unless this is the last one. Even an empty page may have a next one.
    pub(crate) next: Option<Vec<u8>>,
}

impl SharedState {
    /// Returns whether an entity has state. This may read a disk, and does not hold the table meanwhile.
    pub(crate) fn exists(&self, entity_type: u32, id: &str) -> io::Result<bool> {
        let (rows, key) = (self.lock().rows.clone(), row_key(entity_type, id));
        Ok(rows.get(&key)?.is_some_and(|row| has_state(&key, &row)))
    }

    /// Returns the first entities of a range that have state. This may take milliseconds, and does not hold the table meanwhile.
    pub(crate) fn ids(&self, entity_type: u32, range: &IdRange) -> io::Result<IdPage> {
        let (rows, start) = (self.lock().rows.clone(), row_key(entity_type, ""));
        let (prefix, from) = (row_key(entity_type, &range.prefix), [&*start, &*range.from].concat());
        let mut scan = KeyScan::new(prefix, from, has_state, range.limit.min(PAGE_IDS_MAX), PAGE_BYTES_MAX);
        rows.scan(&mut scan)?;
        let (keys, next) = scan.finish();
        let id_of = |mut key: Vec<u8>| key.split_off(start.len());
        let ids = keys.into_iter().filter_map(|key| String::from_utf8(id_of(key)).ok()).collect();
        Ok(IdPage { ids, next: next.map(id_of) })
    }
}
