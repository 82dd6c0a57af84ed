//! The hash that determines the placement of entities. It is the same on every machine, in every process and in every
//! version.

use std::hash::{BuildHasherDefault, Hasher};
use std::io::Write;

use twox_hash::XxHash3_64;

/// Returns the XXH3 hash (64 bits, seed 0) of `bytes`. It determines where entities are placed, so it must never
/// change.
pub fn stable_hash(bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot(bytes)
}

/// Returns the XXH3 hash of several parts. Each part is preceded by its length, so that `["ab", "c"]` and `["a", "bc"]`
/// differ.
#[inline]
pub fn stable_hash_parts(parts: &[&[u8]]) -> u64 {
    stable_hash_each(parts.iter().copied())
}

/// Works like [`stable_hash_parts`], for parts that are not in one slice.
#[inline]
pub(crate) fn stable_hash_each<'a>(parts: impl Iterator<Item = &'a [u8]> + Clone) -> u64 {
    /// Up to this size, the parts are joined without a call.
    const JOINED_BYTES: usize = 240;
    let mut joined = [0; JOINED_BYTES];
    let mut rest = &mut joined[..];
    let join = |part: &[u8]| rest.write_all(&(part.len() as u64).to_le_bytes()).and_then(|()| rest.write_all(part));
    if parts.clone().try_for_each(join).is_ok() {
        let length = JOINED_BYTES - rest.len();
        return stable_hash(&joined[..length]);
    }
    hash_long_parts(&mut { parts })
}

fn hash_long_parts(parts: &mut dyn Iterator<Item = &[u8]>) -> u64 {
    // Most rows fit, and joining them takes a third less than a hasher. Shorter parts would not pay for clearing this buffer.
    let mut joined = [0; 1_024];
    let mut length = 0;
    while let Some(part) = parts.next() {
        let Some(room) = joined.get_mut(length..length + size_of::<u64>() + part.len()) else {
            return hash_with_hasher(&joined[..length], &mut std::iter::once(part).chain(parts));
        };
        let (prefix, content) = room.split_at_mut(size_of::<u64>());
        prefix.copy_from_slice(&(part.len() as u64).to_le_bytes());
        content.copy_from_slice(part);
        length += room.len();
    }
    stable_hash(&joined[..length])
}

/// Hashes the parts that are already joined, and further ones.
fn hash_with_hasher(joined: &[u8], parts: &mut dyn Iterator<Item = &[u8]>) -> u64 {
    let mut hash = XxHash3_64::new();
    hash.write(joined);
    for part in parts {
        hash.write(&(part.len() as u64).to_le_bytes());
        hash.write(part);
    }
    hash.finish()
}

/// A hasher for maps in memory whose keys do not come from attackers, so that it needs no protection against
/// collisions.
///
/// It is not salted, so maps have the same order in two runs of a simulation with the same seed.
#[derive(Default, Clone)]
pub struct StableHasher(u64);

impl StableHasher {
    fn mix(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word ^ 0x9e37_79b9_7f4a_7c15) * 0xa076_1d64_78bd_642f;
        self.0 = (product as u64) ^ ((product >> 64) as u64);
    }
}

impl Hasher for StableHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.mix(stable_hash(bytes));
    }

    fn write_u8(&mut self, word: u8) {
        self.mix(word.into());
    }

    fn write_u16(&mut self, word: u16) {
        self.mix(word.into());
    }

    fn write_u32(&mut self, word: u32) {
        self.mix(word.into());
    }

    fn write_u64(&mut self, word: u64) {
        self.mix(word);
    }

    fn write_usize(&mut self, word: usize) {
        self.mix(word as u64);
    }
}

/// A map with [`StableHasher`].
pub type StableMap<K, V> = std::collections::HashMap<K, V, BuildHasherDefault<StableHasher>>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_never_changes() {
        // The values are from the reference implementation. They must not change, so that entities stay in place across
        // versions.
        assert_eq!(stable_hash(b""), 0x2d06_8005_38d3_94c2);
        assert_eq!(stable_hash(b"user-1"), 0x7c76_15c1_1438_e5c9);
    }

    #[test]
    fn short_and_long_parts_are_hashed_in_the_same_way() {
        for part in (0..1_100).map(|length| vec![7; length]) {
            let joined =
                [&1_u64.to_le_bytes()[..], b"a", &(part.len() as u64).to_le_bytes(), &part, &1_u64.to_le_bytes(), b"z"]
                    .concat();
            assert_eq!(stable_hash_parts(&[b"a", &part, b"z"]), stable_hash(&joined));
        }
    }

    #[test]
    fn the_division_into_parts_matters() {
        assert_ne!(stable_hash_parts(&[b"ab", b"c"]), stable_hash_parts(&[b"a", b"bc"]));
    }
}
