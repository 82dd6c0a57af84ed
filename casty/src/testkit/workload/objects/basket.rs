//! A basket, whose two maps have keys that begin alike, and two versions of a badge, of which the second has no index left.

use crate::base::stable_hash;
use crate::prelude::*;
use crate::state::map::Map;

/// The names of the entity types.
pub(in crate::testkit::workload) const BASKETS: &str = "baskets";
pub(in crate::testkit::workload) const BADGES: &str = "badges";

/// Compares the maps with the counts, and then makes the change that this seed gives. Replies with the first difference.
#[message(name = "casty.testkit.basket.Refill")]
pub(in crate::testkit::workload) struct Refill(pub(in crate::testkit::workload) u64);

/// A map of a basket that was deleted and loaded again gets the id of an earlier map, which may have had the other type of keys.
#[persistent(maps(items, options))]
#[derive(Default)]
pub(in crate::testkit::workload) struct Basket {
    /// Has the keys below `item_count`.
    items: Map<u64, ()>,
    item_count: u64,
    /// Has the [`options_of`] each number below `option_count`.
    options: Map<(u64, String), ()>,
    option_count: u64,
}

fn options_of(item: u64) -> [(u64, String); 3] {
    ["A", "a", "é"].map(|option| (item, option.to_owned()))
}

/// Checks that a map has exactly these keys, from both ends.
fn compare<K: crate::state::SortKey + PartialEq + std::fmt::Debug>(
    map: &Map<K, ()>,
    expected: &[K],
) -> Result<(), String> {
    let up: Vec<_> = map.iter().map(|(key, ())| key).collect();
    let mut down: Vec<_> = map.iter().rev().map(|(key, ())| key).collect();
    down.reverse();
    if up == expected && down == expected && map.len() == expected.len() {
        return Ok(());
    }
    Err(format!("`iter` gives {up:?}, and `rev` gives {down:?} instead of {expected:?}"))
}

#[actor(name = "casty.testkit.Basket")]
impl Basket {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[handler]
    fn refill(&mut self, Refill(seed): Refill, ctx: &mut Ctx<Self>) -> Result<(), String> {
        compare(&self.items, &(0..self.item_count).collect::<Vec<_>>())?;
        compare(&self.options, &(0..self.option_count).flat_map(options_of).collect::<Vec<_>>())?;
        let more = 20 + seed % 20;
        match (stable_hash(&seed.to_le_bytes()) >> 16) % 8 {
            0 | 1 if self.item_count == 0 => {
                self.item_count = more;
                self.items.extend((0..more).map(|item| (item, ())));
            }
            2 | 3 if self.option_count == 0 => {
                self.option_count = more;
                self.options.extend((0..more).flat_map(options_of).map(|option| (option, ())));
            }
            4 | 5 => ctx.delete(),
            6 => {
                self.options.clear();
                self.option_count = 0;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Sets the rank of a badge. The rank 0 deletes it.
#[message(name = "casty.testkit.badge.SetRank")]
pub(in crate::testkit::workload) struct SetRank(pub(in crate::testkit::workload) i64);

#[message(name = "casty.testkit.badge.Rank")]
pub(in crate::testkit::workload) struct Rank;

macro_rules! badge {
    ($version:ident, $(#[$state:meta])*) => {
        pub(in crate::testkit::workload) mod $version {
            use super::*;

            $(#[$state])*
            pub(in crate::testkit::workload) struct Badge {
                rank: i64,
            }

            #[actor(name = "casty.testkit.Badge")]
            impl Badge {
                fn new(_: EntityId) -> Self {
                    Self { rank: 0 }
                }

                #[handler]
                fn set_rank(&mut self, SetRank(rank): SetRank, ctx: &mut Ctx<Self>) {
                    self.rank = rank;
                    if rank == 0 {
                        ctx.delete();
                    }
                }

                #[handler]
                fn rank(&self, _: Rank) -> i64 {
                    self.rank
                }
            }
        }
    };
}

badge!(indexed, #[persistent(index(rank))]);
badge!(plain, #[persistent(version = 2, back_to = 1)]);
