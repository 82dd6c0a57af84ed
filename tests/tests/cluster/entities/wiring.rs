//! Handlers that reach entity types, topics and the time through their context.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use casty::prelude::*;
use casty::testkit::TestKit;
use casty_tests::bank::{Account, Deposit};
use casty_tests::cluster::{Cluster, DEADLINE, eventually};

static WAITS_FOR_LATE: AtomicBool = AtomicBool::new(false);

#[message]
#[derive(Clone, Debug, PartialEq)]
struct Paid(u64);

#[persistent]
struct Cashier;

#[actor(name = "wiring.Cashier")]
impl Cashier {
    fn new(_: EntityId) -> Self {
        Self
    }

    /// Pays into an account of the type `name`, and publishes its balance.
    #[message]
    async fn pay(&mut self, name: String, ctx: &Ctx<Self>) -> Result<u64, String> {
        WAITS_FOR_LATE.fetch_or(name == "late", Ordering::SeqCst);
        let accounts = ctx.entities::<Account>(&name).await.map_err(|error| error.to_string())?;
        let balance = accounts.entity("till").deposit(Deposit { amount: 1 }).await.unwrap();
        ctx.topic("paid").unwrap().publish(Paid(balance));
        Ok(balance)
    }

    #[message]
    async fn pay_singleton(&mut self, name: String, ctx: &Ctx<Self>) -> Result<u64, String> {
        let account = ctx.singleton::<Account>(&name).await.map_err(|error| error.to_string())?;
        Ok(account.deposit(Deposit { amount: 1 }).await.unwrap())
    }

    #[message]
    fn topic_error(&self, ctx: &Ctx<Self>) -> Option<String> {
        ctx.topic::<Paid>("paid").err().map(|error| error.to_string())
    }

    #[message]
    fn now(&self, ctx: &Ctx<Self>) -> SystemTime {
        ctx.now()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_reaches_types_that_its_node_has_not_started_and_waits_for_a_late_one() {
    let cluster = Cluster::start(3).await;
    let cashiers = cluster.node(0).entities::<Cashier>("cashier").start().await.unwrap();
    let cashier = cashiers.entity(cluster.ids_led_by(1, &cashiers, "cashier").next().unwrap());
    let mut paid = cluster.node(2).topic::<Paid>("paid").unwrap().stream(8);
    let topic = cluster.node(1).topic::<Paid>("paid").unwrap();
    eventually(DEADLINE, "the node of the cashier knows the subscriber", || topic.nodes() == 1).await;
    let start_late = async {
        eventually(DEADLINE, "the handler waits", || WAITS_FOR_LATE.load(Ordering::SeqCst)).await;
        cluster.node(0).entities::<Account>("late").shards(7).start().await.unwrap()
    };
    let (balance, accounts) = tokio::join!(cashier.pay("late".to_owned()).timeout(DEADLINE), start_late);
    assert_eq!(
        (balance, accounts.ask("till", Deposit { amount: 1 }).await),
        (Ok(1), Ok(2)),
        "both reach the same entity"
    );
    assert_eq!(tokio::time::timeout(DEADLINE, paid.next()).await.unwrap(), Some(Paid(1)));

    let bank = cluster.node(2).singleton::<Account>("bank").start().await.unwrap();
    assert_eq!(
        (cashier.pay_singleton("bank".to_owned()).await, bank.deposit(Deposit { amount: 1 }).await),
        (Ok(1), Ok(2))
    );
    let errors = [
        (cashier.pay("bank".to_owned()).await, "`bank` is a singleton; use `ctx.singleton`"),
        (cashier.pay_singleton("late".to_owned()).await, "`late` is no singleton; use `ctx.entities`"),
        (cashier.pay("cashier".to_owned()).await, "the entities of `cashier` are `wiring.Cashier`"),
    ];
    for (paid, expected) in errors {
        assert!(matches!(&paid, Err(AskError::Handler(error)) if error.contains(expected)), "{paid:?}");
    }
    let (before, now, after) = (SystemTime::now(), cashier.now().await.unwrap(), SystemTime::now());
    assert!(before <= now && now <= after);
}

#[tokio::test(start_paused = true)]
async fn without_a_node_there_are_errors_and_a_test_kit_controls_the_time() {
    let kit = TestKit::new("wiring");
    let cashier = kit.spawn(Cashier).await.unwrap();
    let paid = cashier.pay("account".to_owned()).await;
    assert!(matches!(&paid, Err(AskError::Handler(error)) if error.contains("only a running node")), "{paid:?}");
    assert!(cashier.topic_error().await.unwrap().unwrap().contains("does not run on a node"));
    let (before, day) = (cashier.now().await.unwrap(), Duration::from_secs(86_400));
    tokio::time::advance(day).await;
    assert_eq!(cashier.now().await, Ok(before + day));
}
