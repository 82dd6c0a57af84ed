//! Decoding of valid messages that were damaged.

use casty_tests::cabinet::decoders;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::support::{each, is_closed, sample};

#[test]
fn valid_samples_are_accepted() {
    for decoder in decoders() {
        for sample in (decoder.samples)() {
            assert!((decoder.run)(&sample), "{}: {sample:?}", decoder.name);
        }
    }
}

#[test]
fn a_truncated_body_is_refused() {
    for decoder in decoders() {
        for sample in (decoder.samples)() {
            for end in 0..sample.len() {
                // The head of a snapshot is also whole without its sections.
                let is_whole = decoder.name == "snapshot" && are_sections(&sample[end..]);
                let accepted = (decoder.run)(&sample[..end]) && !is_whole;
                assert!(!accepted || !is_closed(&decoder), "{}: the first {end} bytes of {sample:?}", decoder.name);
            }
        }
    }
}

/// Returns whether these bytes are sections with the handled posts, the complete indexes, the end of the buckets, the mirrors or the term of
/// a loss: each a kind, a length and a content.
fn are_sections(bytes: &[u8]) -> bool {
    let [1..=5, a, b, c, d, rest @ ..] = bytes else { return false };
    rest.get(u32::from_le_bytes([*a, *b, *c, *d]) as usize..).is_some_and(|rest| rest.is_empty() || are_sections(rest))
}

#[test]
fn a_body_with_trailing_bytes_is_refused() {
    each(
        |decoder| (sample(decoder), vec(any::<u8>(), 1..32)),
        |decoder, (sample, more)| {
            let accepted = (decoder.run)(&[sample, more].concat());
            assert!(!accepted || !is_closed(decoder), "the trailing bytes were accepted");
        },
    );
}

#[test]
fn a_body_with_flipped_bits_is_refused_or_round_trips() {
    let flips = || vec((any::<prop::sample::Index>(), 0..8_u8), 1..8);
    each(
        |decoder| (sample(decoder), flips()),
        |decoder, (mut sample, flips)| {
            for (at, bit) in flips {
                if !sample.is_empty() {
                    let at = at.index(sample.len());
                    sample[at] ^= 1 << bit;
                }
            }
            (decoder.run)(&sample);
        },
    );
}

#[test]
fn parts_of_two_bodies_are_refused_or_round_trip() {
    let cut = || any::<prop::sample::Index>();
    each(
        |decoder| (sample(decoder), sample(decoder), cut(), cut()),
        |decoder, (first, second, end, begin)| {
            let (end, begin) = (end.index(first.len() + 1), begin.index(second.len() + 1));
            (decoder.run)(&[&first[..end], &second[begin..]].concat());
        },
    );
}
