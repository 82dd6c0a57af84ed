//! Tests how regions share the memory budget of their node.

use super::*;
use crate::entity::region::memory::{FRUITLESS_ROUNDS_MAX, ROUND_PERIOD};

/// Four entities fit into the budget, and a fifth exceeds the overdraft.
const BUDGET: u64 = 8_500 << 10;
const STATE_BYTES: usize = 1 << 20;

fn node() -> Arc<EntityMemory> {
    Arc::new(EntityMemory::new(EntityBudget::fixed(BUDGET)))
}

impl Test {
    fn on(node: &Arc<EntityMemory>) -> Self {
        Self::with(Kind::Plain, Buckets::ALL, node.clone())
    }

    /// Sends a request to a new entity. The request `n` has the cell `n + 1`.
    fn request_new(&mut self) {
        self.request_to(format!("entity-{}", self.next).into(), None);
    }

    /// Ends all loads that have started, or start meanwhile. Returns their number.
    fn load_all(&mut self) -> usize {
        let mut loaded = 0;
        while let Some(starting) = self.ready.loads.pop() {
            let row = Row { state: Some(vec![0; STATE_BYTES].into()), ..Row::default() };
            self.input(Input::Loaded(starting, Loaded::Row(row)));
            loaded += 1;
        }
        loaded
    }

    /// Sends requests to new entities, and returns how many of them are loaded.
    fn wave(&mut self, requests: usize) -> usize {
        for _ in 0..requests {
            self.request_new();
        }
        self.load_all()
    }

    /// Ends the handler of a read. Its entity is idle after the next confirmation.
    fn read(&mut self, sequence: u64) {
        let cause = Cause::Request(id(sequence));
        let handled = Handled {
            cause,
            write: None,
            reply: Reply::Value(Vec::new()),
            sends: Vec::new(),
            is_guarded: false,
            is_repeatable: true,
        };
        self.report(sequence + 1, Report::Handled(handled));
    }

    fn answer(&mut self, sequences: std::ops::Range<u64>) {
        for sequence in sequences {
            self.read(sequence);
            self.confirm(true);
        }
    }

    fn rounds(&mut self, rounds: u32) {
        for _ in 0..rounds {
            self.now += ROUND_PERIOD;
            self.input(Input::NextRound);
        }
    }

    /// Returns the cells that were asked to end, and have not ended.
    fn asked(&self) -> Vec<CellKey> {
        let keys: Vec<_> = self.cells.lock().keys().copied().collect();
        keys.into_iter().filter(|key| self.calls(*key).ends_with("passivate")).collect()
    }
}

#[test]
fn loads_wait_until_the_oldest_idle_entity_has_left() {
    let mut test = Test::on(&node());
    assert_eq!(test.wave(20), 5);
    assert!(test.ready.times_round);

    test.answer(0..5);
    test.rounds(2);
    assert_eq!((test.asked(), test.load_all()), (vec![1], 0));
    test.report(1, Report::Gone);
    assert_eq!(test.load_all(), 1);
}

#[test]
fn the_ask_of_a_handler_starts_a_load_that_waits() {
    let mut test = Test::on(&node());
    assert_eq!(test.wave(7), 5);

    let callers: crate::base::Callers = Some([Caller { entity: "entity-0".into(), request: id(0) }].into());
    for entity in ["entity-6", "new"] {
        test.request_to(entity.into(), callers.clone());
        assert_eq!(test.load_all(), 1, "{entity}");
    }
    assert_eq!(test.calls(7), "6 7", "the earlier request comes first");
}

#[test]
fn loads_do_not_wait_for_handlers_that_keep_running() {
    let node = node();
    let mut test = Test::on(&node);
    assert_eq!(test.wave(40), 5);
    test.rounds(FRUITLESS_ROUNDS_MAX + 1);
    assert_eq!(test.load_all(), 35);
    assert!(node.busy() > BUDGET);

    test.answer(0..40);
    test.input(Input::Passivate);
    for key in test.asked() {
        test.report(key, Report::Gone);
    }
    assert!(node.loaded() <= BUDGET);
}

#[test]
fn a_stalled_group_lets_only_few_loads_start() {
    let mut test = Test::on(&node());
    assert_eq!(test.wave(40), 5);
    (0..5).for_each(|sequence| test.read(sequence));
    test.rounds(FRUITLESS_ROUNDS_MAX + 1);
    assert_eq!(test.load_all(), 2);
}

#[test]
fn loads_do_not_wait_for_entities_that_refuse_to_end() {
    let node = node();
    let mut test = Test::on(&node);
    assert_eq!(test.wave(6), 5);
    test.answer(0..5);
    for key in 1..=5 {
        test.rounds(2);
        test.report(key, Report::Stays);
    }
    assert_eq!(test.load_all(), 1);
    assert!(node.busy() > BUDGET);
}

#[test]
fn an_idle_region_makes_room_for_another_one_and_a_closed_one_takes_none() {
    let node = node();
    let mut idle = Test::on(&node);
    assert_eq!(idle.wave(4), 4);
    idle.answer(0..4);

    let mut busy = Test::on(&node);
    assert_eq!(busy.wave(10), 1);
    busy.rounds(2);
    idle.input(Input::ExpireNotes);
    assert_eq!(idle.asked(), [1]);
    idle.report(1, Report::Gone);
    busy.rounds(1);
    assert_eq!(busy.load_all(), 1);

    drop(idle);
    busy.rounds(1);
    assert_eq!(busy.load_all(), 3);
    drop(busy);
    assert_eq!((node.loaded(), node.is_short()), (0, false));
}

#[test]
fn a_store_that_hangs_delays_other_loads_only_once() {
    let node = node();
    let mut other = Test::on(&node);
    assert_eq!(other.wave(1), 1);
    let mut hanging = Test::with(Kind::InDatabase, Buckets::ALL, node.clone());
    (0..10).for_each(|_| hanging.request_new());
    assert_eq!(std::mem::take(&mut hanging.ready.loads).len(), 1);

    hanging.rounds(FRUITLESS_ROUNDS_MAX + 1);
    (0..5).for_each(|_| hanging.request_new());
    assert_eq!(hanging.ready.loads.len(), 14);
    assert_eq!((other.wave(3), node.busy()), (3, 0));
}

#[test]
fn an_entity_whose_callers_have_given_up_is_not_loaded() {
    let mut test = Test::on(&node());
    assert_eq!(test.wave(7), 5);
    test.frame(ARRIVED, Call::Skip { sequence: 5 });
    test.answer(0..1);
    test.rounds(2);
    assert_eq!(test.report(1, Report::Gone), ["5 refused"]);
    assert_eq!((test.load_all(), test.calls(7)), (1, "6".to_owned()));
}
