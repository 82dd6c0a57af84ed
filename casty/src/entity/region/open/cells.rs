//! One entry for each entity: its phase, its cell, the requests that wait for it, and the check whether it is idle.
//!
//! Only the region passes messages to cells, so it knows which cells are idle. It asks such a cell to end. Requests for the entity then
//! wait until the cell has ended, or has refused to. An entity is loaded only when the node has memory for it.

use std::collections::{BTreeSet, VecDeque, btree_set, hash_map};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::cell::Cell;
use super::endings::Endings;
use super::pace::ENDING_AT_ONCE_MIN;
use super::weights::{EntityWeight, RegionWeights, RoundDemand};
use super::{Accepted, CellKey, HeldSends, Opening, Ready, Requests, Starting};
use crate::base::{EntityId, StableMap};
use crate::entity::region::LiveEntities;
#[cfg(any(test, feature = "sim-core"))]
use crate::entity::region::memory::MemoryUse;
use crate::ledger::{Guard, PUT};

/// The most requests that wait for one entity while it is loaded, leaves memory, or starts on the next leader.
const WAITING_MAX: usize = 65_536;

/// The number of waiting requests whose callers `on_start` learns.
const CALLING_REQUESTS: usize = 16;

/// The most cells that are checked in a row, so that requests do not have to wait for long.
const LOOKS_MAX: usize = 10_000;

/// The most cells that are checked for each one that has to end because the node has too many. Many cells at the front
/// of the queue may have been used since they were queued.
const CHECKS_PER_END: usize = 8;

/// How many cells are asked to end for each new one, if the node has too many, or the region thins them out.
const ENDS_PER_START: usize = 2;

/// The shortest delay before a cell is checked again that was busy or has refused to end.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The life of an entity. Its requests wait in every phase but [`Running`](Self::Running).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// It has no cell yet.
    Loading,
    /// It gets no cell, because this node hands the group over.
    HeldForNextLeader,
    Running,
    /// The cell was idle, and may end or stay.
    AskedToEnd,
    /// The cell ends after the messages that it has, because the region is about to end.
    Finishing,
    /// The cell has ended. The next one has to start from its records, so it waits until they are safe.
    Settling,
}

/// The entities of an open region.
pub(super) struct Cells {
    live: Arc<LiveEntities>,
    keys: StableMap<(u32, EntityId), CellKey>,
    entities: StableMap<CellKey, Box<Entity>>,
    next: CellKey,
    /// The number of cells that have an `on_stop`.
    with_on_stop: usize,
    endings: Endings,
    /// The cells that may leave memory, by the time of their next check.
    checks: BTreeSet<(Instant, CellKey)>,
    weights: RegionWeights,
    /// The check after which the next round continues, so that cells which never leave cannot hide the others.
    last_unloading: Bound<(Instant, CellKey)>,
    /// The entities whose loads have not started, oldest first. A load that has started out of turn leaves its key here.
    loads: VecDeque<CellKey>,
    /// Whether [`Input::NextRound`](super::Input::NextRound) is on its way.
    has_round_timer: bool,
}

/// The entities of a region that has closed. Their cells run nothing any more, and each leaves memory when it is dropped.
pub(crate) struct Remains {
    keys: hash_map::IntoIter<(u32, EntityId), CellKey>,
    entities: hash_map::IntoIter<CellKey, Box<Entity>>,
    checks: btree_set::IntoIter<(Instant, CellKey)>,
}

/// One entity.
pub(super) struct Entity {
    entity_type: u32,
    id: EntityId,
    phase: Phase,
    is_singleton: bool,
    /// Whether the cell counts among the [`Endings`] that are under way.
    is_ending: bool,
    /// Whether a cell that is ending has asked it, so that it starts in spite of a hand-over.
    pub(super) is_awaited: bool,
    waiting: Vec<Accepted>,
    /// Its load, until that starts.
    load: Option<Box<Starting>>,
    cell: Option<Cell>,
    weight: EntityWeight,
    /// The time of its entry in `checks`, if it has one.
    check_at: Option<Instant>,
    /// The cell has refused to end. It is not asked again before this time, even if the node has too many entities.
    stays_until: Option<Instant>,
}

impl Cells {
    /// Creates an empty collection. Its cells count towards the live entities of the node.
    pub(super) fn new(opening: &Opening) -> Self {
        Self {
            live: opening.live.clone(),
            keys: StableMap::default(),
            entities: StableMap::default(),
            next: 0,
            with_on_stop: 0,
            endings: Endings::default(),
            checks: BTreeSet::new(),
            weights: RegionWeights::new(opening.memory.clone(), opening.has_room.clone()),
            last_unloading: Bound::Unbounded,
            loads: VecDeque::new(),
            has_round_timer: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entities.is_empty()
    }

    /// Returns the number of cells that have an `on_stop`.
    pub(super) fn with_on_stop(&self) -> usize {
        self.with_on_stop
    }

    pub(super) fn endings(&mut self) -> &mut Endings {
        &mut self.endings
    }

    pub(super) fn find(&self, entity_type: u32, id: &EntityId) -> Option<CellKey> {
        self.keys.get(&(entity_type, id.clone())).copied()
    }

    pub(super) fn get(&mut self, key: CellKey) -> Option<&mut Entity> {
        self.entities.get_mut(&key).map(Box::as_mut)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (CellKey, &Entity)> {
        self.entities.iter().map(|(key, entity)| (*key, &**entity))
    }

    /// Returns the key of the next entity that is added.
    pub(super) fn next_key(&self) -> CellKey {
        self.next + 1
    }

    /// Adds an entity without a cell, and queues its load. Without a load, it is held for the next leader.
    pub(super) fn add(&mut self, entity_type: u32, id: EntityId, load: Option<Box<Starting>>) -> CellKey {
        self.next += 1;
        let mut phase = Phase::HeldForNextLeader;
        if load.is_some() {
            phase = Phase::Loading;
            self.loads.push_back(self.next);
        }

        self.keys.insert((entity_type, id.clone()), self.next);
        let entity = Entity {
            entity_type,
            id,
            phase,
            is_singleton: false,
            is_ending: false,
            is_awaited: false,
            waiting: Vec::new(),
            load,
            cell: None,
            weight: EntityWeight::NONE,
            check_at: None,
            stays_until: None,
        };
        self.entities.insert(self.next, entity.into());
        self.next
    }

    /// Returns the entity whose load is next, if the node has room for it, or if it `must_start` all the same.
    pub(super) fn next_load(&mut self, must_start: bool) -> Option<CellKey> {
        while !self.loads.is_empty() && (must_start || self.weights.node().has_room()) {
            let key = self.loads.pop_front()?;
            if self.entities.get(&key).is_some_and(|entity| entity.load.is_some()) {
                return Some(key);
            }
        }
        None
    }

    /// Lists the load of an entity, unless that has already started.
    pub(super) fn start_load(&mut self, key: CellKey, ready: &mut Ready) {
        if let Some(entity) = self.entities.get_mut(&key)
            && let Some(load) = entity.load.take()
        {
            self.weights.reserve(&mut entity.weight, entity.entity_type);
            ready.loads.push(load);
        }
    }

    /// Records that a loaded entity starts on the next leader. Returns the requests that have waited.
    pub(super) fn hold(&mut self, key: CellKey) -> Vec<Accepted> {
        let Some(entity) = self.entities.get_mut(&key) else { return Vec::new() };
        self.weights.release(&mut entity.weight);
        entity.phase = Phase::HeldForNextLeader;
        std::mem::take(&mut entity.waiting)
    }

    /// Gives an entity its cell, and returns the requests that have waited. A singleton does not leave memory when it is idle.
    pub(super) fn start(&mut self, key: CellKey, mut cell: Cell, is_singleton: bool, now: Instant) -> Vec<Accepted> {
        // The new cell has no check yet, so that it can handle its first request before it may end.
        if self.live.is_full() {
            self.make_room(ENDS_PER_START, now);
        }
        if cell.has_on_stop() && !is_singleton && self.endings.join(key) {
            self.finish_next(ENDS_PER_START, now);
        }
        let Some(entity) = self.entities.get_mut(&key) else { return Vec::new() };
        self.live.add();
        self.with_on_stop += usize::from(cell.has_on_stop());
        entity.check_at = if is_singleton { None } else { now.checked_add(cell.settings().passivate_after()) };
        self.checks.extend(entity.check_at.map(|at| (at, key)));
        self.weights.loaded(&mut entity.weight, entity.entity_type, cell.weigh(&entity.id));
        if entity.check_at.is_none() {
            self.weights.stays(&mut entity.weight);
        }
        entity.cell = Some(cell);
        entity.phase = Phase::Running;
        entity.is_singleton = is_singleton;
        std::mem::take(&mut entity.waiting)
    }

    /// Counts the new size of an entity whose state has grown or shrunk.
    pub(super) fn resize(&mut self, key: CellKey) {
        if let Some(entity) = self.entities.get_mut(&key)
            && let Some(cell) = &mut entity.cell
        {
            self.weights.resize(&mut entity.weight, entity.entity_type, cell.weigh(&entity.id));
        }
    }

    /// Handles a cell that has refused to end, and returns the requests that have waited. A cell that has to finish does so all the same.
    pub(super) fn keep(&mut self, key: CellKey, now: Instant) -> Vec<Accepted> {
        let Some(entity) = self.entities.get_mut(&key).filter(|it| it.phase == Phase::AskedToEnd) else {
            return Vec::new();
        };
        let after = entity.cell.as_ref().map_or(Duration::ZERO, |cell| cell.settings().passivate_after());
        (entity.phase, entity.stays_until) = (Phase::Running, Some(now + LOOK_AGAIN_AFTER));
        self.weights.stays(&mut entity.weight);
        entity.check_at = now.checked_add(after.max(LOOK_AGAIN_AFTER));
        self.checks.extend(entity.check_at.map(|at| (at, key)));
        std::mem::take(&mut entity.waiting)
    }

    /// Removes an entity. Returns the requests that have waited, and its cell.
    pub(super) fn remove(&mut self, key: CellKey, now: Instant) -> (Vec<Accepted>, Option<Cell>) {
        let Some(entity) = self.entities.remove(&key) else { return (Vec::new(), None) };
        let Entity { entity_type, id, is_ending, waiting, cell, check_at, mut weight, .. } = *entity;
        self.weights.release(&mut weight);
        self.keys.remove(&(entity_type, id));
        check_at.map(|at| self.checks.remove(&(at, key)));
        self.live.sub(usize::from(cell.is_some()));
        self.with_on_stop -= usize::from(cell.as_ref().is_some_and(Cell::has_on_stop));
        if is_ending {
            self.endings.ended(key, now);
            self.finish_next(0, now);
        }
        (waiting, cell)
    }

    /// Ends cells that have an `on_stop`, until so few are left that a pause can end them at once. Singletons stay.
    pub(super) fn thin_out(&mut self, now: Instant) {
        self.endings.thin_out(self.those_with_on_stop(|entity| !entity.is_singleton));
        self.finish_next(0, now);
    }

    /// Returns whether [`thin_out`](Self::thin_out) has done what it can.
    pub(super) fn is_thinned_out(&self) -> bool {
        self.endings.is_thinned_out(self.with_on_stop)
    }

    /// Ends all cells that have an `on_stop`, after the messages that they have.
    pub(super) fn finish_those_with_on_stop(&mut self, now: Instant) {
        self.endings.end_all(self.those_with_on_stop(|_| true));
        self.finish_next(0, now);
    }

    /// Ends the cells that have waited for the next period.
    pub(super) fn finish_more(&mut self, now: Instant) {
        self.endings.next_period();
        self.finish_next(0, now);
    }

    /// Keeps the cells that have not begun to end.
    pub(super) fn spare_the_rest(&mut self) {
        self.endings.clear();
    }

    fn those_with_on_stop(&self, is_chosen: fn(&Entity) -> bool) -> Vec<CellKey> {
        let chosen = self.iter().filter(|(_, entity)| entity.can_finish() && is_chosen(entity));
        chosen.map(|(key, _)| key).take(self.with_on_stop).collect()
    }

    /// Ends the cells whose turn has come, and at least `wanted` of those that wait.
    fn finish_next(&mut self, mut wanted: usize, now: Instant) {
        while let Some(key) = self.endings.next(wanted > 0) {
            wanted = wanted.saturating_sub(usize::from(self.finish(key, now)));
        }
    }

    /// Ends a cell after the messages that it has, if it runs and has an `on_stop`. Returns whether that is so.
    pub(super) fn finish(&mut self, key: CellKey, now: Instant) -> bool {
        let Some(entity) = self.entities.get_mut(&key).filter(|entity| entity.can_finish()) else { return false };
        if let Some(cell) = &entity.cell {
            cell.handle().finish();
        }
        entity.phase = Phase::Finishing;
        entity.is_ending = true;
        self.endings.began(key, now);
        true
    }

    /// Ends a cell that waits for its verdict, with or without an `on_stop`. It handles no further message.
    pub(super) fn finish_early(&mut self, key: CellKey, now: Instant) {
        if !self.finish(key, now)
            && let Some(entity) = self.entities.get_mut(&key)
            && let Some(cell) = &entity.cell
        {
            cell.handle().finish();
            entity.phase = Phase::Finishing;
        }
    }

    /// Asks cells to end that have been idle for their configured time. Asks more of them if the node has too many, or is over its budget.
    pub(super) fn passivate(&mut self, now: Instant) {
        for _ in 0..LOOKS_MAX {
            if self.checks.first().is_none_or(|(at, _)| *at > now) {
                break;
            }
            self.check_first(now, false);
        }
        self.make_room(self.live.excess(self.entities.len()), now);

        // Rounds leave room beside the busy entities, so they would never find out that those have become idle.
        self.unload(self.weights.excess(), now);
        self.last_unloading = Bound::Unbounded;
    }

    /// Does the region's part in the node's rounds of unloading. Returns whether the node has given up waiting for its entities to leave.
    #[inline]
    pub(super) fn take_part_in_round(&mut self, now: Instant) -> bool {
        match self.weights.next_demand(now) {
            None => false,
            Some(RoundDemand::Unload(wanted)) => {
                let unloaded = self.unload(wanted, now);
                self.weights.add_credit(unloaded.saturating_sub(wanted));
                false
            }
            Some(demand @ (RoundDemand::DropReservations | RoundDemand::GiveUp)) => {
                let gives_up = demand == RoundDemand::GiveUp;
                for entity in self.entities.values_mut() {
                    if entity.cell.is_none() {
                        self.weights.drop_reservation(&mut entity.weight, entity.entity_type);
                    } else if gives_up {
                        self.weights.stays(&mut entity.weight);
                    }
                }
                gives_up
            }
        }
    }

    /// Has the region woken for the next round, if loads wait or the node is short of memory. No other event may come.
    #[inline]
    pub(super) fn time_next_round(&mut self, ready: &mut Ready) {
        // After the loads that it has listed, the task ends the turn again.
        if self.has_round_timer || !ready.loads.is_empty() || self.entities.is_empty() {
            return;
        }
        self.has_round_timer = !self.loads.is_empty() || self.weights.node().is_short();
        ready.times_round = self.has_round_timer;
    }

    /// Notes that the time for the next round has come.
    pub(super) fn round_is_due(&mut self) {
        self.has_round_timer = false;
    }

    /// Asks the idle cells that were used longest ago to end, until they have `wanted` bytes. Returns how many they have.
    fn unload(&mut self, wanted: u64, now: Instant) -> u64 {
        let mut unloaded = 0;
        for _ in 0..LOOKS_MAX {
            if unloaded >= wanted {
                break;
            }
            let Some(&(at, key)) = self.checks.range((self.last_unloading, Bound::Unbounded)).next() else {
                self.last_unloading = Bound::Unbounded;
                break;
            };
            self.last_unloading = Bound::Excluded((at, key));
            self.checks.remove(&(at, key));
            if self.check_cell(at, key, now, true) == Some(Phase::AskedToEnd) {
                unloaded += self.entities.get(&key).map_or(0, |entity| entity.weight.bytes());
            }
        }
        unloaded
    }

    /// Returns the time of the next check. Cells that handle a message do not count. Nor do those that have refused to end, and were not
    /// used since: their timers still run.
    pub(super) fn next_check(&self) -> Option<Instant> {
        let still_stays = |entity: &Entity| match (&entity.cell, entity.stays_until) {
            (Some(cell), _) if cell.has_deliveries() => true,
            (Some(cell), Some(until)) => cell.last_used() + LOOK_AGAIN_AFTER < until,
            _ => false,
        };
        let next = self.checks.iter().find(|(_, key)| !self.entities.get(key).is_some_and(|it| still_stays(it)));
        next.map(|(at, _)| *at)
    }

    fn make_room(&mut self, wanted: usize, now: Instant) {
        let mut asked = 0;
        for _ in 0..wanted.saturating_mul(CHECKS_PER_END).min(LOOKS_MAX) {
            if asked == wanted || self.checks.is_empty() {
                return;
            }
            asked += usize::from(self.check_first(now, true) == Some(Phase::AskedToEnd));
        }
    }

    fn check_first(&mut self, now: Instant, hurry: bool) -> Option<Phase> {
        let (at, key) = self.checks.pop_first()?;
        self.check_cell(at, key, now, hurry)
    }

    /// Checks a cell that was taken out of the queue, and asks it to end if it has been idle for its configured time. If the node needs
    /// room (`hurry`), it is enough that the cell was not used since its check was scheduled. Returns the new phase of a running cell.
    fn check_cell(&mut self, at: Instant, key: CellKey, now: Instant, hurry: bool) -> Option<Phase> {
        let entity = self.entities.get_mut(&key)?;
        entity.check_at = None;
        let cell = entity.cell.as_ref().filter(|_| entity.phase == Phase::Running)?;
        let after = cell.settings().passivate_after();
        let Some(due) = cell.last_used().checked_add(after) else {
            // The program has turned passivation off since the cell started.
            self.weights.stays(&mut entity.weight);
            return None;
        };
        if due > now && !(hurry && due <= at) {
            entity.check_at = Some(due);
        } else if entity.stays_until.is_none_or(|until| until <= now) && cell.passivate_if_idle(due > now) {
            entity.phase = Phase::AskedToEnd;
            self.weights.asked_to_end(&mut entity.weight);
        } else {
            entity.check_at = now.checked_add(after.max(LOOK_AGAIN_AFTER));
        }
        self.checks.extend(entity.check_at.map(|at| (at, key)));
        Some(entity.phase)
    }

    /// Stops all cells. Returns their sends that are safe, and the entities if they are too many to drop at once.
    pub(super) fn stop_all(&mut self) -> (Vec<HeldSends>, Option<Remains>) {
        let are_many = self.entities.len() > ENDING_AT_ONCE_MIN;
        let mut sends = Vec::new();
        let mut stopped = 0;
        for entity in self.entities.values_mut() {
            let Some(cell) = &mut entity.cell else { continue };
            stopped += 1;
            cell.count_cut_off();
            sends.extend(cell.take_safe_sends());
            // A handler that runs may hold something that the next instance needs.
            if are_many && !cell.has_deliveries() {
                cell.handle().progress().abandon();
            } else {
                entity.cell = None;
            }
        }
        self.live.sub(stopped);
        self.weights.release_all();
        let remains = Remains {
            keys: std::mem::take(&mut self.keys).into_iter(),
            entities: std::mem::take(&mut self.entities).into_iter(),
            checks: std::mem::take(&mut self.checks).into_iter(),
        };
        (sends, are_many.then_some(remains))
    }

    /// Panics unless the region has counted the weight of each entity, and has queued each load that waits.
    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn check_memory(&self) {
        self.weights.check(&mut self.entities.values().map(|entity| entity.weight));
        for (key, entity) in self.iter() {
            let id = &entity.id;
            assert_eq!(
                entity.cell.is_none(),
                entity.weight.usage() == MemoryUse::Reserved,
                "{id} is {:?}",
                entity.weight
            );
            // The keys rise, so the queue is sorted.
            assert!(entity.load.is_none() || self.loads.binary_search(&key).is_ok(), "{id} is never loaded");
        }
    }
}

impl Drop for Cells {
    fn drop(&mut self) {
        self.stop_all();
    }
}

impl Remains {
    /// Drops one entity. Returns `false` if none is left.
    pub(crate) fn drop_one(&mut self) -> bool {
        self.keys.next();
        self.checks.next();
        self.entities.next().is_some()
    }
}

impl Entity {
    pub(super) fn id(&self) -> &EntityId {
        &self.id
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    pub(super) fn cell(&self) -> Option<&Cell> {
        self.cell.as_ref()
    }

    /// Returns the cell, with the type and the id of the entity.
    pub(super) fn live(&mut self) -> Option<(&mut Cell, u32, &EntityId)> {
        Some((self.cell.as_mut()?, self.entity_type, &self.id))
    }

    /// Queues a request. Returns `false` if too many are waiting.
    pub(super) fn queue(&mut self, accepted: Accepted) -> bool {
        let has_room = self.waiting.len() < WAITING_MAX;
        self.waiting.extend(has_room.then_some(accepted));
        has_room
    }

    /// Describes the waiting requests.
    pub(super) fn requests(&self) -> Requests {
        let callers = self.waiting.iter().take(CALLING_REQUESTS).flat_map(|it| it.request.lineage.callers());
        let callers: Vec<_> = callers.cloned().collect();
        Requests {
            callers: (!callers.is_empty()).then(|| callers.into()),
            begin_with_guard: self.waiting.first().is_some_and(|first| Guard::has_tag(first.request.tag)),
            begin_with_repair: self.waiting.first().is_some_and(|first| first.request.tag == PUT),
            are_of_runner: !self.waiting.is_empty() && self.waiting.iter().all(Accepted::is_of_runner),
            are_awaited: self.is_awaited,
        }
    }

    /// Returns whether the cell runs, and has an `on_stop`.
    fn can_finish(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::AskedToEnd) && self.cell.as_ref().is_some_and(Cell::has_on_stop)
    }

    /// Records that a held entity is loaded here after all.
    pub(super) fn load(&mut self) {
        self.phase = Phase::Loading;
    }

    /// Records that the cell has ended. If it has left deliveries, this takes the waiting requests, which must not overtake them.
    pub(super) fn ended(&mut self) -> Option<Vec<Accepted>> {
        self.phase = Phase::Settling;
        self.cell.as_ref().is_some_and(Cell::has_deliveries).then(|| std::mem::take(&mut self.waiting))
    }

    /// Returns whether the cell has ended and all its results are safe.
    pub(super) fn is_over(&self) -> bool {
        self.phase == Phase::Settling && self.cell.as_ref().is_some_and(Cell::is_settled)
    }

    pub(super) fn waiting(&self) -> &[Accepted] {
        &self.waiting
    }
}
