//! Estimates how many entities each family has, from the live entities of each type.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{NodeKey, StableMap};
use crate::entity::{ENTITY_TYPES_MAX, EntityTypes, group_of, slot_of};

/// How long the report of a node counts. It sends one each second while it has entities.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);

/// The highest count of a type is remembered for one to two of these periods, so that a short lull moves no groups.
const PEAK_PERIOD: Duration = Duration::from_secs(300);

/// The number of live entities by the tag of their type.
type Counts = Vec<(u32, u64)>;

/// The loads, as a voter of the meta group knows them.
#[derive(Default)]
pub(crate) struct Loads(Mutex<State>);

#[derive(Default)]
struct State {
    reports: StableMap<NodeKey, (Instant, Counts)>,
    types: StableMap<u32, TypeLoad>,
    period_ends: Option<Instant>,
    entities: Vec<f64>,
}

struct TypeLoad {
    /// The part of the type's shards that each family has.
    shares: Vec<f64>,
    /// The highest count in this period, and in the one before.
    peaks: [u64; 2],
}

impl Loads {
    /// Takes the report of a node.
    pub(crate) fn hear(&self, node: NodeKey, mut entities: Counts) {
        let (reports, now) = (&mut self.0.lock().reports, Instant::now());
        entities.truncate(ENTITY_TYPES_MAX);
        reports.retain(|_, (at, _)| now < *at + REPORT_LIFETIME);
        reports.insert(node, (now, entities));
    }

    /// Updates the estimate. Each type counts as one entity at least.
    pub(crate) fn weigh(&self, declared: &EntityTypes, families: u16, now: Instant) {
        let State { reports, types, period_ends, entities } = &mut *self.0.lock();
        if period_ends.is_none_or(|end| end <= now) {
            *period_ends = Some(now + PEAK_PERIOD);
            types.values_mut().for_each(|load| load.peaks = [0, load.peaks[0]]);
        }
        let mut live = StableMap::<u32, u64>::default();
        for (tag, count) in reports.values().flat_map(|(_, counts)| counts) {
            live.entry(*tag).and_modify(|sum| *sum = sum.saturating_add(*count)).or_insert(*count);
        }
        *entities = vec![0.0; families.into()];
        for (tag, name, shards) in declared.all_shards() {
            let load = types.entry(tag).or_insert_with(|| {
                let mut shares = vec![0.0; families.into()];
                for family in (0..shards).map(|shard| group_of(slot_of(&name, shard), families)) {
                    shares[usize::from(family.0) - 1] += 1.0 / f64::from(shards);
                }
                TypeLoad { shares, peaks: [0; 2] }
            });
            load.peaks[0] = load.peaks[0].max(live.get(&tag).copied().unwrap_or(0));
            let peak = load.peaks[0].max(load.peaks[1]).max(1) as f64;
            entities.iter_mut().zip(&load.shares).for_each(|(entities, share)| *entities += peak * share);
        }
    }

    /// Returns the entities of each family. The list is empty before the first estimate.
    pub(super) fn entities(&self) -> Vec<f64> {
        self.0.lock().entities.clone()
    }
}
