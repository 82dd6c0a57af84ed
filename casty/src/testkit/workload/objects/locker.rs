//! Two versions of a locker, whose handler records each new state in a journal outside of the cluster. Version 2 adds a field and a map.

use std::mem::swap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::prelude::*;
use crate::state::map::Map;
use crate::testkit::workload::lockers::{Content, Lockers};

/// The keys of the maps are below this.
const KEYS: u64 = 5;

/// Makes the changes that the seed gives. Replies with the stamp of the new state, or fails on purpose.
#[message(name = "casty.testkit.locker.Rearrange")]
pub(in crate::testkit::workload) struct Rearrange {
    pub(in crate::testkit::workload) locker: u64,
    pub(in crate::testkit::workload) seed: u64,
}

#[message(name = "casty.testkit.locker.Open")]
pub(in crate::testkit::workload) struct Open;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Lock {
    #[serde(serialize_with = "crate::state::hidden")]
    code: u64,
}

fn change(map: &mut Map<u64, u64>, stamp: u64, rng: &mut StdRng) {
    let key = rng.random_range(0..KEYS);
    match rng.random_range(0..12) {
        0 | 1 => map.clear(),
        2 => map.extend((0..KEYS).map(|key| (key, stamp))),
        3 | 4 => _ = map.remove(key),
        5..=8 => _ = map.insert(key, stamp),
        _ => {}
    }
}

macro_rules! locker {
    ($version:ident, #[$state:meta] $(, $note:ident, $extra:ident)?) => {
        pub(in crate::testkit::workload) mod $version {
            use super::*;

            #[$state]
            #[derive(Default)]
            pub(in crate::testkit::workload) struct Locker {
                stamp: u64,
                /// Only the mirror of version 1 shows it.
                pin: u64,
                lock: Lock,
                left: Map<u64, u64>,
                right: Map<u64, u64>,
                $($note: u64, $extra: Map<u64, u64>,)?
            }

            impl Locker {
                /// Sets the parts of `content` that this version knows.
                fn describe(&self, content: &mut Content) {
                    content.stamp = self.stamp;
                    content.left = self.left.iter().collect();
                    content.right = self.right.iter().collect();
                    $(
                        content.note = self.$note;
                        content.extra = self.$extra.iter().collect();
                    )?
                }
            }

            #[actor(name = "casty.testkit.Locker", undo_on_err)]
            impl Locker {
                fn new(_: EntityId) -> Self {
                    Self::default()
                }

                #[handler]
                fn rearrange(&mut self, order: Rearrange, ctx: &mut Ctx<Self>) -> Result<u64, ()> {
                    let lockers = ctx.provided::<Lockers>().ok_or(())?;
                    let mut rng = StdRng::seed_from_u64(order.seed);
                    let parent = self.stamp;
                    let (stamp, mut content) = lockers.journal().begin(parent);
                    self.stamp = stamp;
                    self.pin = stamp;
                    self.lock.code = stamp;
                    change(&mut self.left, stamp, &mut rng);
                    change(&mut self.right, stamp, &mut rng);
                    $(
                        self.$note = stamp;
                        change(&mut self.$extra, stamp, &mut rng);
                    )?
                    match rng.random_range(0..16) {
                        0 | 1 => {
                            ctx.delete();
                            lockers.journal().record(order.locker, parent, stamp, None);
                            return Ok(stamp);
                        }
                        2 => return Err(()),
                        3 => swap(&mut self.left, &mut self.right),
                        4 => change(&mut self.left, stamp, &mut rng),
                        _ => {}
                    }
                    self.describe(&mut content);
                    lockers.journal().record(order.locker, parent, stamp, Some(content));
                    Ok(stamp)
                }

                #[handler]
                fn open(&self, _: Open) -> Content {
                    let mut content = Content::default();
                    self.describe(&mut content);
                    content
                }
            }
        }
    };
}

locker!(v1, #[persistent(maps(left, right))]);
locker!(v2, #[persistent(version = 2, back_to = 1, default(note), maps(left, right, extra))], note, extra);
