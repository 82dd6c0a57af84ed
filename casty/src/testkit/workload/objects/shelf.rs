//! Three versions of a shelf, which keeps a `BTreeMap` beside each of its maps, changes both alike, and compares them.
//!
//! Version 2 adds a map and an index, and can be undone. Version 3 changes the type of the values.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::mem::swap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::stable_hash;
use crate::prelude::*;
use crate::state::map::Map;

/// The name of the entity type.
pub(in crate::testkit::workload) const SHELVES: &str = "shelves";

/// The keys of the maps are from `-KEYS` to `KEYS`.
const KEYS: u64 = 60;

/// Makes the changes that this seed gives. Replies with the first difference between a map and its copy.
#[message(name = "casty.testkit.shelf.Shuffle")]
pub(in crate::testkit::workload) struct Shuffle(pub(in crate::testkit::workload) u64);

#[message(name = "casty.testkit.shelf.SetMark")]
pub(in crate::testkit::workload) struct SetMark(pub(in crate::testkit::workload) i64);

/// Compares all entries, and replies with the mark and with the length of the left map.
#[message(name = "casty.testkit.shelf.Audit")]
pub(in crate::testkit::workload) struct Audit;

#[message]
#[derive(Debug, PartialEq, Eq)]
pub(in crate::testkit::workload) enum Undone {
    /// The seed has chosen an error.
    OnPurpose,
    Differs(String),
}

/// Returns the values of a shelf in the index `tag`.
pub(in crate::testkit::workload) fn tags(mark: i64, left: usize) -> [i64; 2] {
    [mark, -1_000 - left as i64]
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = stable_hash(&self.0.to_le_bytes());
        (self.0 >> 16) % limit
    }

    fn key(&mut self) -> i64 {
        self.below(2 * KEYS + 1) as i64 - KEYS as i64
    }
}

/// A type of the values. A copy has their numbers.
trait Value: Serialize + DeserializeOwned {
    fn of(number: u64) -> Self;
    fn number(&self) -> u64;
}

impl Value for u64 {
    fn of(number: u64) -> Self {
        number
    }

    fn number(&self) -> u64 {
        *self
    }
}

impl Value for String {
    fn of(number: u64) -> Self {
        number.to_string()
    }

    fn number(&self) -> u64 {
        self.parse().unwrap_or(u64::MAX)
    }
}

type Numbers = BTreeMap<i64, u64>;

/// A map with its copy.
struct Pair<'a, V>(&'a mut Map<i64, V>, &'a mut Numbers);

fn same<T: Debug + PartialEq>(what: &str, of_map: T, of_copy: T) -> Result<(), Undone> {
    if of_map == of_copy {
        Ok(())
    } else {
        Err(Undone::Differs(format!("{what} gives {of_map:?} instead of {of_copy:?}")))
    }
}

fn numbered<V: Value>((key, value): (i64, V)) -> (i64, u64) {
    (key, value.number())
}

fn audit<V: Value>(map: &Map<i64, V>, copy: &Numbers) -> Result<(), Undone> {
    same("len", map.len(), copy.len())?;
    same("iter", &map.iter().map(numbered).collect(), copy)
}

impl<V: Value> Pair<'_, V> {
    fn change(&mut self, dice: &mut Dice) -> Result<(), Undone> {
        let Self(map, copy) = self;
        let key = dice.key();
        let number = dice.below(1_000);
        match dice.below(40) {
            0 => {
                map.clear();
                copy.clear();
                Ok(())
            }
            1..=4 => {
                map.extend((key..key + 30).map(|key| (key, V::of(number))));
                copy.extend((key..key + 30).map(|key| (key, number)));
                Ok(())
            }
            5..=14 => same("insert", map.insert(key, V::of(number)).map(|old| old.number()), copy.insert(key, number)),
            15..=22 => same("remove", map.remove(key).map(|old| old.number()), copy.remove(&key)),
            23..=31 => same("pop_first", map.pop_first().map(numbered), copy.pop_first()),
            _ => {
                let updated = map.update(key, |value| *value = V::of(value.number() + 1));
                same("update", updated, copy.get_mut(&key).map(|value| *value += 1))
            }
        }
    }

    fn compare(&self, dice: &mut Dice) -> Result<(), Undone> {
        let Self(map, copy) = self;
        let from = dice.key();
        let until = from + dice.below(2 * KEYS) as i64;
        let mut expected: Vec<_> = copy.range(from..until).map(|(key, number)| (*key, *number)).collect();
        let range = map.range(from..until).map(numbered);
        if dice.below(2) == 0 {
            same("range", range.collect(), expected)?;
        } else {
            expected.reverse();
            same("a reversed range", range.rev().collect(), expected)?;
        }
        same("first", map.first().map(|(key, _)| key), copy.keys().next().copied())?;
        same("last", map.last().map(|(key, _)| key), copy.keys().next_back().copied())?;
        same("len", map.len(), copy.len())
    }
}

/// The body of [`Shuffle`]. A quarter of the seeds end with an error or a panic.
fn shuffle<A: Actor, V: Value>(
    dice: &mut Dice,
    [mut left, mut right]: [Pair<'_, V>; 2],
    mark: &mut i64,
    ctx: &mut Ctx<A>,
) -> Result<(), Undone> {
    for _ in 0..=dice.below(6) {
        let pair = if dice.below(3) == 0 { &mut right } else { &mut left };
        pair.change(dice)?;
        pair.compare(dice)?;
    }
    if dice.below(3) == 0 {
        *mark = dice.key();
    }
    match dice.below(32) {
        0 => ctx.delete(),
        // In version 3, that is refused for maps with earlier values.
        1 | 2 => {
            swap(left.0, right.0);
            swap(left.1, right.1);
        }
        // Unlike `panic!`, this calls no hook, which would take it for a fault of casty.
        3 | 4 => std::panic::resume_unwind(Box::new("the seed has chosen a panic")),
        5..=10 => return Err(Undone::OnPurpose),
        _ => {}
    }
    Ok(())
}

/// Defines a version, in which the maps have values of this type.
macro_rules! shelf {
    ($version:ident, $(#[$state:meta])* $value:ty $(, $extra:ident, $copy:ident)?) => {
        pub(in crate::testkit::workload) mod $version {
            use super::*;

            $(#[$state])*
            #[derive(Default)]
            pub(in crate::testkit::workload) struct Shelf {
                pub(super) mark: i64,
                pub(super) left: Map<i64, $value>,
                left_copy: Numbers,
                right: Map<i64, $value>,
                right_copy: Numbers,
                $($extra: Map<i64, u64>, $copy: Numbers,)?
            }

            #[actor(name = "casty.testkit.Shelf", undo_on_err)]
            impl Shelf {
                fn new(_: EntityId) -> Self {
                    Self::default()
                }

                #[handler]
                fn shuffle(&mut self, Shuffle(seed): Shuffle, ctx: &mut Ctx<Self>) -> Result<(), Undone> {
                    let mut dice = Dice(seed);
                    $(Pair(&mut self.$extra, &mut self.$copy).change(&mut dice)?;)?
                    let left = Pair(&mut self.left, &mut self.left_copy);
                    let right = Pair(&mut self.right, &mut self.right_copy);
                    shuffle(&mut dice, [left, right], &mut self.mark, ctx)
                }

                #[handler]
                fn set_mark(&mut self, SetMark(mark): SetMark) {
                    self.mark = mark;
                }

                #[handler]
                fn audit(&self, _: Audit) -> Result<(i64, usize), Undone> {
                    audit(&self.left, &self.left_copy)?;
                    audit(&self.right, &self.right_copy)?;
                    $(audit(&self.$extra, &self.$copy)?;)?
                    Ok((self.mark, self.left.len()))
                }
            }
        }
    };
}

shelf!(
    v1,
    #[persistent(maps(left, right), index(mark))]
    u64
);
shelf!(
    v2,
    #[persistent(version = 2, back_to = 1, default(extra_copy), maps(left, right, extra), index(mark, tag: i64 = Self::tags))]
    u64,
    extra,
    extra_copy
);
shelf!(
    v3,
    #[persistent(
        version = 3,
        default(extra_copy),
        maps(left(1 = String::of, 2 = String::of), right(1 = String::of, 2 = String::of), extra),
        index(mark, tag: i64 = Self::tags)
    )]
    String,
    extra,
    extra_copy
);

impl v2::Shelf {
    fn tags(&self) -> [i64; 2] {
        tags(self.mark, self.left.len())
    }
}

impl v3::Shelf {
    fn tags(&self) -> [i64; 2] {
        tags(self.mark, self.left.len())
    }
}
