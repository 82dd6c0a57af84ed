//! Finds the ranges in which two encodings of a value differ. The time is linear in their length.
//!
//! One changed, added or removed element gives at most two ranges: the element, and the length of its collection. Several changes give
//! several ranges, as long as the unchanged parts between them keep their order.

use std::ops::Range;

/// Equal bytes count only if there are this many in a row. A further range takes less than that in a record.
const ANCHOR: usize = 16;

/// How far behind a difference the first anchor begins. It is longer than any length of a collection.
const FIRST_DISTANCE: usize = 16;

/// An anchor is searched this many times as far as it is from the difference.
const REACH: usize = 16;

/// An anchor can occur more than once. Occurrences up to this far behind the first one are compared. That includes the right one
/// for the first anchor after a length.
const RIVALS: usize = 2 * FIRST_DISTANCE;

/// Replaces a range of bytes by others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Splice<'a> {
    pub(crate) at: Range<usize>,
    pub(crate) with: &'a [u8],
}

/// Returns the splices that turn `old` into `new`, in order.
pub(super) fn diff<'a>(old: &[u8], new: &'a [u8]) -> Vec<Splice<'a>> {
    let end = common_end(old, new);
    let (mut old, mut new) = (&old[..old.len() - end], &new[..new.len() - end]);
    let (mut at, mut splices) = (0, Vec::new());
    loop {
        let same = common_start(old, new);
        (old, new, at) = (&old[same..], &new[same..], at + same);
        if old.is_empty() && new.is_empty() {
            return splices;
        }
        let (removed, added) = next_match(old, new).unwrap_or((old.len(), new.len()));
        splices.push(Splice { at: at..at + removed, with: &new[..added] });
        (old, new, at) = (&old[removed..], &new[added..], at + removed);
    }
}

/// Returns the positions at which `old` and `new` are equal again.
fn next_match(old: &[u8], new: &[u8]) -> Option<(usize, usize)> {
    let distances = std::iter::successors(Some(FIRST_DISTANCE), |distance| distance.checked_mul(4));
    let mut anchors = distances.map_while(|distance| Some((distance, new.get(distance..)?.first_chunk::<ANCHOR>()?)));
    anchors.find_map(|(in_new, anchor)| {
        let first = old.array_windows().take(in_new.saturating_mul(REACH)).position(|window| window == anchor)?;
        let rivals = (first..old.len()).take(RIVALS + 1);
        let in_old = rivals.min_by_key(|in_old| std::cmp::Reverse(common_start(&old[*in_old..], &new[in_new..])))?;
        let before = common_end(&old[..in_old], &new[..in_new]);
        Some((in_old - before, in_new - before))
    })
}

/// The numbers of bytes that are compared at once. Where a block differs, the next smaller size takes over.
const BLOCK: usize = 2_048;
const SMALL_BLOCK: usize = 32;

/// Returns the number of equal bytes at the start.
fn common_start(a: &[u8], b: &[u8]) -> usize {
    fn extend<const N: usize>(a: &[u8], b: &[u8], known: usize) -> usize {
        let pairs = a[known..].as_chunks::<N>().0.iter().zip(b[known..].as_chunks().0);
        known + N * pairs.take_while(|(a, b)| a == b).count()
    }
    let known = extend::<BLOCK>(a, b, 0);
    let known = extend::<SMALL_BLOCK>(a, b, known);
    extend::<1>(a, b, known)
}

/// Returns the number of equal bytes at the end.
fn common_end(a: &[u8], b: &[u8]) -> usize {
    fn extend<const N: usize>(a: &[u8], b: &[u8], known: usize) -> usize {
        let a = a[..a.len() - known].as_rchunks::<N>().1.iter().rev();
        let b = b[..b.len() - known].as_rchunks().1.iter().rev();
        known + N * a.zip(b).take_while(|(a, b)| a == b).count()
    }
    let known = extend::<BLOCK>(a, b, 0);
    let known = extend::<SMALL_BLOCK>(a, b, known);
    extend::<1>(a, b, known)
}

/// Applies splices that are in order and within `bytes`. If none changes the length, no other bytes are touched.
pub(crate) fn splice(bytes: &mut Vec<u8>, splices: &[Splice<'_>]) {
    if splices.iter().all(|Splice { at, with }| at.len() == with.len()) {
        return splices.iter().for_each(|Splice { at, with }| bytes[at.clone()].copy_from_slice(with));
    }
    let length = splices.iter().fold(bytes.len(), |length, Splice { at, with }| length + with.len() - at.len());
    let (mut spliced, mut from) = (Vec::with_capacity(length), 0);
    for Splice { at, with } in splices {
        spliced.extend_from_slice(&bytes[from..at.start]);
        spliced.extend_from_slice(with);
        from = at.end;
    }
    spliced.extend_from_slice(&bytes[from..]);
    *bytes = spliced;
}

#[cfg(test)]
mod tests;
