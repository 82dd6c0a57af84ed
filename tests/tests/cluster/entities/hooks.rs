//! `on_start` and `on_stop` of an entity have the effects of handlers.

use std::time::Duration;

use casty::actor::DeadReason;
use casty::cluster::{Entities, EntityRef};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use casty_tests::gates::Gate;
use casty_tests::journal::*;
use casty_tests::log::Log;

/// Counts its stops, and tells a journal of each.
#[persistent]
struct Player {
    stops: u64,
    journal: Option<EntityRef<Journal>>,
}

#[actor(name = "hooks.Player")]
impl Player {
    fn new(_: EntityId) -> Self {
        Self { stops: 0, journal: None }
    }

    #[message]
    fn join(&mut self, journal: EntityRef<Journal>) {
        self.journal = Some(journal);
    }

    #[message]
    fn stops(&self) -> u64 {
        self.stops
    }

    #[message]
    fn defer(&mut self, ctx: &mut Ctx<Self>) {
        ctx.stash::<Stops>();
        ctx.set_receive_timeout(Duration::from_secs(1), Idle);
    }

    /// Returns how many stops there were before its turn. It takes a twentieth of a second, unless there was one.
    #[message]
    async fn play(&mut self) -> u64 {
        let begun = std::time::Instant::now();
        while self.stops == 0 && begun.elapsed() < Duration::from_millis(50) {
            tokio::task::yield_now().await;
        }
        self.stops
    }

    #[handler]
    fn idle(&mut self, _: Idle) {}

    async fn on_stop(&mut self) {
        if let Some(journal) = self.journal.take() {
            self.stops += 1;
            journal.send(Append { n: self.stops }).await.unwrap();
        }
    }
}

#[message]
#[derive(Clone)]
struct Idle;

/// Returns a player whose group node 1 leads, and its journal, as node 0 sees them.
async fn joined(cluster: &Cluster, players: &Entities<Player>, name: &str) -> (EntityRef<Player>, EntityRef<Journal>) {
    let player = players.entity(cluster.ids_led_by(1, players, name).next().unwrap());
    let journal = cluster.entities::<Journal>("journal").await[0].entity(name);
    player.join(journal.clone()).await.unwrap();
    (player, journal)
}

#[tokio::test(start_paused = true)]
async fn the_changes_and_sends_of_on_stop_are_committed_when_an_entity_leaves_memory() {
    let cluster = Cluster::start(1).await;
    let players = cluster.node(0).entities::<Player>("player").passivate_after(Duration::from_millis(1));
    let player = players.start().await.unwrap().entity("idle");
    let journal = cluster.entities::<Journal>("journal").await[0].entity("of-idle-player");
    player.join(journal.clone()).await.unwrap();
    eventually(DEADLINE, "the message arrives", || Gate::of("of-idle-player").entered() > 0).await;
    assert_eq!((player.stops().await, journal.entries(Entries).await), (Ok(1), Ok(vec![1])));
}

#[tokio::test(start_paused = true)]
async fn the_changes_and_sends_of_on_stop_are_committed_at_a_hand_over() {
    let mut cluster = Cluster::start(3).await;
    let (player, journal) = joined(&cluster, &cluster.entities("player").await[0], "moved-player").await;
    cluster.take(1).shutdown().await;
    assert_eq!((player.stops().await, journal.entries(Entries).await), (Ok(1), Ok(vec![1])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entity_with_a_long_backlog_ends_in_time_and_leaves_the_rest_to_the_next_instance() {
    let mut cluster = Cluster::start(3).await;
    let (player, _) = joined(&cluster, &cluster.entities("player").await[0], "busy-player").await;
    for _ in 0..240 {
        player.play().send().await.unwrap();
    }
    cluster.take(1).shutdown().await;
    assert_eq!(player.play().await, Ok(1));
    assert_eq!(cluster.node(0).dead_letters().total(), 0);
}

/// Runs a test on a runtime whose threads all record their warnings, because hooks and handlers may run on any of them.
fn with_log(test: impl AsyncFnOnce(&Log)) {
    let (log, mut runtime) = (Log::default(), tokio::runtime::Builder::new_multi_thread());
    let of_threads = log.clone();
    runtime.worker_threads(2).enable_all().on_thread_start(move || std::mem::forget(of_threads.record()));
    runtime.build().unwrap().block_on(test(&log));
}

#[test]
fn after_a_lost_leadership_the_effects_of_on_stop_leave_a_warning_and_a_dead_letter() {
    with_log(async |log| {
        let cluster = Cluster::start(3).await;
        let (player, _) = joined(&cluster, &cluster.entities("player").await[0], "deposed-player").await;
        cluster.tear_off(1);
        eventually(DEADLINE, "the loss is logged", || !log.lines_with("sends of on_stop may be lost").is_empty()).await;
        assert_eq!(cluster.node(1).dead_letters().count(DeadReason::Unavailable), 1);
        assert_eq!(player.stops().timeout(DEADLINE).await, Ok(0));
    });
}

#[test]
fn an_entity_that_stashes_or_sets_a_receive_timeout_gets_a_warning() {
    with_log(async |log| {
        let cluster = Cluster::start(1).await;
        let player = cluster.entities::<Player>("player").await[0].entity("deferring");
        player.defer().await.unwrap();
        assert_eq!(player.stops().await, Ok(0));
        assert_eq!(["method=stash", "method=set_receive_timeout"].map(|method| log.lines_with(method).len()), [1, 1]);
    });
}

/// The invoices and orders, as hooks reach them.
#[derive(Clone, Default)]
struct Books(std::sync::Arc<std::sync::OnceLock<Entities<Book>>>);

/// The `on_start` of an invoice asks the order with its name. The order of `ring` then asks its invoice.
#[persistent]
struct Book {
    has_met_cycle: bool,
}

impl Book {
    /// Returns whether an ask to this book meets a cycle.
    async fn meets_cycle(id: String, ctx: &Ctx<Self>) -> bool {
        let books = ctx.provided::<Books>().unwrap();
        books.0.get().unwrap().entity(id).look().await.unwrap_or_else(|error| matches!(error, AskError::Cycle { .. }))
    }
}

#[actor(name = "hooks.Book")]
impl Book {
    fn new(_: EntityId) -> Self {
        Self { has_met_cycle: false }
    }

    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        if let Some(name) = ctx.id().as_str().strip_prefix("invoice-") {
            self.has_met_cycle = Self::meets_cycle(format!("order-{name}"), ctx).await;
        }
        Ok(())
    }

    #[message]
    async fn place(&self, invoice: String, ctx: &Ctx<Self>) -> bool {
        Self::meets_cycle(invoice, ctx).await
    }

    #[message]
    async fn look(&self, ctx: &Ctx<Self>) -> bool {
        self.has_met_cycle || ctx.id().as_str() == "order-ring" && Self::meets_cycle("invoice-ring".into(), ctx).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_ring_of_asks_through_on_start_is_a_cycle() {
    let provided = Books::default();
    let cluster = Cluster::start_with(1, |config| config.provide(provided.clone())).await;
    let books = cluster.entities::<Book>("book").await.remove(0);
    provided.0.set(books.clone()).unwrap();
    assert_eq!(books.entity("order-1").place("invoice-1".into()).await, Ok(true), "the order waits for the start");
    assert_eq!(books.entity("invoice-ring").look().await, Ok(true), "the order asks the invoice that starts");
    assert_eq!(books.entity("invoice-2").look().await, Ok(false));
}
