//! The bucket of a row, by which a table is divided when its group splits.

use super::ordered::is_ordered;
use crate::base::{BUCKETS, Buckets, bucket_of_name};

/// Returns the bucket of the entity that owns a row.
///
/// An [ordered](super::ordered) key ends with it. Any other key has four bytes for the type of the entity, and its id up to the end or to
/// the byte `0xff`.
#[inline]
pub(super) fn bucket_of_key(key: &[u8]) -> u8 {
    if is_ordered(key) {
        return key.last().map_or(0, |bucket| bucket % BUCKETS);
    }
    let id_bytes = key.get(4..).and_then(|id| id.iter().position(|byte| *byte == 0xff));
    bucket_of_name(id_bytes.map_or(key, |bytes| &key[..4 + bytes]))
}

/// Returns whether a row is in these buckets.
pub(super) fn owns(buckets: Buckets, key: &[u8]) -> bool {
    buckets == Buckets::ALL || buckets.has(bucket_of_key(key))
}
