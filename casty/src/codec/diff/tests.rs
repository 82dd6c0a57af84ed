//! Seeded tests of random edits.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use super::*;
use crate::base::repetitions;
use crate::codec::encode;

/// Checks that the splices give the new value, and returns an upper bound of their size in a record.
fn cost<T: Serialize>(old: &T, new: &T) -> usize {
    let (mut old, new) = (encode(old).unwrap(), encode(new).unwrap());
    let splices = diff(&old, &new);
    splice(&mut old, &splices);
    assert!(old == new, "{splices:?}");
    splices.iter().map(|splice| splice.with.len() + 15).sum()
}

/// Returns numbers that are random, equal, periodic or sparse. Their count is often one at which a length gets wider.
fn numbers(rng: &mut StdRng) -> Vec<u64> {
    let count = [250, 251, 65_535, 65_536, rng.random_range(1..3_000)][rng.random_range(0..5)];
    let (kind, period) = (rng.random_range(0..5), rng.random_range(1..100));
    let number = |index: u64| match kind {
        0 => rng.random::<u64>() >> rng.random_range(0..64),
        1 => 0,
        2 => index % period,
        3 => u64::from(index.is_multiple_of(period)),
        _ => u64::from(rng.random_range(0..period) == 0),
    };
    (0..count).map(number).collect()
}

/// Returns a position, which is often at one of the ends.
fn position(rng: &mut StdRng, count: usize) -> usize {
    [0, count - 1, rng.random_range(0..count), rng.random_range(0..count.min(40))][rng.random_range(0..4)]
}

/// Changes, adds or removes an element.
fn edit<T>(rng: &mut StdRng, list: &mut Vec<T>, element: T) {
    let at = position(rng, list.len());
    match rng.random_range(0..4) {
        0 => list[at] = element,
        1 => list.insert(at, element),
        2 => list.push(element),
        _ => drop(list.remove(at)),
    }
}

#[test]
fn one_element_of_a_list_or_a_text_costs_its_own_size() {
    for seed in 0..400 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let old = numbers(rng);
        let (mut new, element) = (old.clone(), [0, 1, u64::MAX][rng.random_range(0..3)]);
        edit(rng, &mut new, element);
        assert!(cost(&("a list in a struct", &old, 7), &("a list in a struct", &new, 7)) <= 100, "seed {seed}");
        let text = |numbers: &[u64]| numbers.iter().map(|number| char::from(*number as u8 % 128)).collect::<String>();
        assert!(cost(&text(&old), &text(&new)) <= 100, "seed {seed}");
    }
}

#[test]
fn one_large_element_of_a_map_costs_its_own_size() {
    for seed in 0..repetitions(50, 200) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let value = |rng: &mut StdRng| vec![rng.random_range(0..2_u8); rng.random_range(0..5_000)];
        let old: BTreeMap<u32, _> = (0..rng.random_range(1..260)).map(|key| (2 * key, value(rng))).collect();
        let (mut new, key, added) = (old.clone(), position(rng, 2 * old.len()) as u32, value(rng));
        let size = if rng.random() { added.len() } else { 0 };
        drop(if size > 0 { new.insert(key, added) } else { new.remove(&key) });
        assert!(cost(&old, &new) <= size + 100, "seed {seed}");
    }
}

#[test]
fn several_edits_cost_a_small_part_of_the_value() {
    for seed in 0..100 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let element = |rng: &mut StdRng| (0..rng.random_range(1..20)).map(|_| rng.random()).collect::<Vec<u64>>();
        let old: Vec<_> = (0..2_000).map(|_| element(rng)).collect();
        let (mut new, edits) = (old.clone(), rng.random_range(2..6));
        for _ in 0..edits {
            let element = element(rng);
            edit(rng, &mut new, element);
        }
        assert!(cost(&old, &new) <= edits * 1_000, "seed {seed}");
    }
}

#[test]
fn a_queue_costs_its_new_element() {
    let old: Vec<_> = (0..1_000).map(|number| format!("{number} ").repeat(100)).collect();
    let new = [&old[1..], &["new".to_owned()]].concat();
    assert!(cost(&old, &new) <= 100);
}

#[test]
fn any_bytes_turn_into_any_others() {
    for seed in 0..2_000 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut bytes = || (0..rng.random_range(0..600)).map(|_| rng.random_ratio(1, 20)).collect::<Vec<_>>();
        cost(&bytes(), &bytes());
    }
}
