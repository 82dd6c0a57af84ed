//! Reminders on real nodes. `simulation/reminders.rs` has the tests of their times.

use std::time::{Duration, SystemTime};

use casty::actor::Payload;
use casty::cluster::Client;
use casty::durable::{Stuck, StuckKind, When};
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, steady};
use casty_tests::gates::Gate;
use tokio::time::timeout;

use crate::entities::watching::{client_of, reaches};

#[persistent]
struct Clock {
    rung: Vec<String>,
    is_broken: bool,
}

#[actor(name = "reminders.Clock", messages = "reminders")]
impl Clock {
    fn new(_: EntityId) -> Self {
        Self { rung: Vec::new(), is_broken: false }
    }

    #[message]
    fn set(&mut self, names: Vec<String>, when: When, ctx: &mut Ctx<Self>) {
        names.iter().for_each(|name| ctx.remind(name, when.clone(), Ring { name: name.clone() }));
    }

    #[message]
    fn set_large(&mut self, ctx: &mut Ctx<Self>) {
        self.is_broken = true;
        ctx.remind("large", When::now(), Ring { name: "x".repeat(70_000) });
    }

    #[message]
    fn set_in_read(&self, ctx: &mut Ctx<Self>) {
        ctx.delete_later("idle", When::now());
    }

    /// The reminder `slow` calls another system, which is the gate of the entity.
    #[message]
    fn ring(&mut self, name: String, ctx: &mut Ctx<Self>) {
        assert!(!self.is_broken, "the bell is broken");
        if name != "slow" {
            return self.rung.push(name);
        }
        let gate = Gate::of(ctx.id().as_str());
        let call = async move {
            gate.enter();
            gate.pass().await;
        };
        ctx.complete_later(call, |()| Ring { name: "answered".to_owned() });
    }

    #[message]
    fn set_broken(&mut self, is_broken: bool) {
        self.is_broken = is_broken;
    }

    /// Returns the names in their order. A hand-over can delay one reminder behind another.
    #[message]
    fn rung(&self) -> Vec<String> {
        let mut rung = self.rung.clone();
        rung.sort();
        rung
    }

    #[message]
    fn pending(&self, ctx: &Ctx<Self>) -> Vec<(String, SystemTime)> {
        ctx.reminders().into_iter().map(|reminder| (reminder.name, reminder.next)).collect()
    }
}

fn names<const COUNT: usize>(names: [&str; COUNT]) -> Vec<String> {
    names.map(String::from).into()
}

/// Waits until this many reminders or posts of a type are stuck.
pub(super) async fn stuck_of<A: casty::actor::Registered>(entities: &Entities<A>, count: usize) -> Vec<Stuck> {
    let mut looks = tokio::time::interval(Duration::from_millis(20));
    let found = async {
        loop {
            looks.tick().await;
            if let Some(stuck) = entities.stuck().await.ok().filter(|stuck| stuck.len() == count) {
                return stuck;
            }
        }
    };
    timeout(DEADLINE, found).await.expect("the work is stuck")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_reminders_fire_after_a_restart_of_all_nodes_without_a_call() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| steady(config).hold_reminders()).await;
    let clocks = cluster.entities::<Clock>("clock").await.remove(0);
    clocks.entity("saved").set(names(["first"]), When::now()).await.unwrap();
    cluster.node(0).compact_logs().await.unwrap();
    clocks.entity("saved").set(names(["slow"]), When::now()).await.unwrap();
    cluster.quiet().await;
    assert_eq!(clocks.entity("saved").rung().await, Ok(Vec::new()));
    cluster.stop().await;
    cluster.start_again(&folders, 0..3).await;
    eventually(DEADLINE, "the reminder loads its entity", || Gate::of("saved").entered() > 0).await;
    Gate::of("saved").open(100);
    let clocks = cluster.entities::<Clock>("clock").await.remove(0);
    reaches(&mut clocks.subscribe("saved", Rung), names(["answered", "first"])).await;
    assert_eq!(clocks.entity("saved").pending().await, Ok(Vec::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_crash_a_slow_call_is_counted_before_it_is_repeated_and_is_booked_once() {
    let mut cluster = Cluster::start_with(3, steady).await;
    let clocks = cluster.entities::<Clock>("clock").await.remove(0);
    let id = cluster.ids_led_by(1, &clocks, "calling").next().unwrap();
    let (clock, gate) = (clocks.entity(&*id), Gate::of(&id));
    clock.set(names(["slow"]), When::now()).await.unwrap();
    eventually(DEADLINE, "the call begins", || gate.entered() == 1).await;
    let crashed_at = SystemTime::now();
    assert!(clock.pending().await.unwrap()[0].1 <= crashed_at, "the entity answers while the call runs");
    cluster.crash(1);
    eventually(DEADLINE, "the next leader calls again", || gate.entered() >= 2).await;
    let next = clock.pending().await.unwrap()[0].1;
    assert!(next > crashed_at + Duration::from_secs(3), "a third leader would wait");
    gate.open(100);
    reaches(&mut clocks.subscribe(&*id, Pending), Vec::new()).await;
    assert_eq!(clock.rung().await, Ok(names(["answered"])));
}

#[tokio::test(start_paused = true)]
async fn a_setting_is_not_due_before_the_open_firing_that_it_waits_for() {
    let cluster = Cluster::start_with(1, steady).await;
    let clock = cluster.entities::<Clock>("clock").await.remove(0).entity("set back");
    clock.set(names(["slow"]), When::now()).await.unwrap();
    eventually(DEADLINE, "the call begins", || Gate::of("set back").entered() == 1).await;
    let open = clock.pending().await.unwrap()[0].1;
    // A handler makes such a setting after the time of the cluster has gone back.
    clock.set(names(["slow"]), When::at(open - Duration::from_secs(3_600))).await.unwrap();
    let next = clock.pending().await.unwrap()[0].1;
    assert!(next > open - Duration::from_secs(60), "{next:?} is before {open:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_reminder_is_listed_with_its_cause_and_can_be_retried_or_discarded() {
    let cluster = Cluster::start(1).await;
    let clocks = cluster.entities::<Clock>("clock").await.remove(0);
    let (broken, client): (_, Client) = (clocks.entity("broken"), client_of(&cluster).await);
    broken.set_broken(true).await.unwrap();
    broken.set(names(["kept", "unwanted"]), When::now()).await.unwrap();
    clocks.entity("sound").set(names(["on time"]), When::now()).await.unwrap();
    reaches(&mut clocks.subscribe("sound", Rung), names(["on time"])).await;
    let of_client = stuck_of(&client.entities::<Clock>("clock").await.unwrap(), 2).await;
    assert!(of_client[0].discard().await.unwrap_err().to_string().contains("make it on a node"));
    let mut stuck = clocks.stuck().await.unwrap();
    stuck.sort_by_key(Stuck::to_string);
    assert!(matches!(stuck[0].kind(), StuckKind::Reminder { name, .. } if name == "kept"), "{stuck:?}");
    assert_eq!((stuck[0].entity().as_str(), stuck[0].message()), ("broken", Some("reminders::Ring")));
    assert!(stuck[0].reason().contains("the bell is broken") && stuck[0].failures() > 0, "{}", stuck[0]);
    stuck[1].discard().await.unwrap();
    broken.set_broken(false).await.unwrap();
    stuck[0].retry().await.unwrap();
    stuck[1].retry().await.unwrap();
    reaches(&mut clocks.subscribe("broken", Pending), Vec::new()).await;
    assert_eq!((broken.rung().await, clocks.stuck().await.unwrap().len()), (Ok(names(["kept"])), 0));
}

#[tokio::test(start_paused = true)]
async fn a_handler_whose_reminder_cannot_be_stored_is_undone_and_the_error_says_why() {
    let store = MemoryEntityStore::new();
    let cluster = Cluster::start_with(1, |config| config.entity_store("store", store.clone())).await;
    let clocks = cluster.entities::<Clock>("clock").await.remove(0);
    let (clock, later) = (clocks.entity("full"), When::after(Duration::from_secs(3_600)));
    let says = |result: Result<(), AskError>, text| {
        assert!(result.as_ref().unwrap_err().to_string().contains(text), "{result:?}")
    };
    assert!(matches!(clock.set_large().await, Err(AskError::TooLarge { what: Payload::StoredMessage, .. })));
    let long = clock.set(vec!["n".repeat(129)], When::now()).await;
    assert_eq!(long, Err(AskError::TooLarge { what: Payload::ReminderName, bytes: 129, max: 128 }));
    says(clock.set(names(["quick"]), When::every(Duration::from_millis(10))).await, "use `ctx.every`");
    says(clock.ring("slow".to_owned()).await, "in the handler of a reminder");
    assert_eq!((clock.set_in_read().await, clocks.exists("full").await), (Err(AskError::Failed), Ok(false)));
    clock.set((0..255).map(|number| number.to_string()).collect(), later.clone()).await.unwrap();
    says(clock.set(names(["a", "b"]), later.clone()).await, "the entity has 256");
    clock.set(names(["0", "a"]), later.clone()).await.unwrap();
    assert_eq!((clock.pending().await.unwrap().len(), clock.ring("sound".to_owned()).await), (256, Ok(())));
    says(clocks.entity("x".repeat(2_000)).set(names(["a"]), later.clone()).await, "the entity id takes 2000 bytes");

    let stored = cluster.node(0).entities::<Clock>("stored").stored_in("store").start().await.unwrap();
    says(stored.entity("a").set(names(["a"]), later.clone()).await, "a database keeps the entity");
    says(stored.keyed("a", "key").set_broken(true).await, "a database keeps the entity");
    drop(cluster);
    let cluster = Cluster::start_with(1, |config| config.level_max(0)).await;
    let clocks = cluster.entities::<Clock>("clock").await.remove(0);
    says(clocks.entity("a").set(names(["a"]), later).await, "has not risen to the level");
    says(clocks.keyed("a", "key").set_broken(true).await, "has not risen to the level");
}
