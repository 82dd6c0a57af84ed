//! Steps that succeed with a value that cannot be stored.

use casty::durable::{CancelCause, GaveUp, RunState, Stuck};
use casty::testkit::Program;
use casty_tests::cluster::Cluster;
use casty_tests::log::Log;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize, Serializer};

use super::*;

#[message]
#[derive(Clone, Copy, Debug)]
enum Flaw {
    None,
    TooLarge,
    Unreadable,
    SkipsField,
    Unencodable,
    Panics,
}

const FLAWS: [Flaw; 5] = [Flaw::TooLarge, Flaw::Unreadable, Flaw::SkipsField, Flaw::Unencodable, Flaw::Panics];

#[derive(Debug, Serialize, Deserialize)]
struct Receipt {
    text: String,
    fee: Option<Decimal>,
    #[serde(skip_serializing_if = "Option::is_none")]
    number: Option<u32>,
    #[serde(serialize_with = "write_flaw")]
    flaw: Flaw,
}

fn write_flaw<S: Serializer>(flaw: &Flaw, serializer: S) -> Result<S::Ok, S::Error> {
    match flaw {
        Flaw::Unencodable => Err(serde::ser::Error::custom("on purpose")),
        Flaw::Panics => panic!("on purpose"),
        _ => flaw.serialize(serializer),
    }
}

impl Cards {
    /// Returns a receipt that has this flaw until the provider is repaired.
    fn receipt(&self, flaw: Flaw) -> Receipt {
        let flaw = if self.is_repaired() { Flaw::None } else { flaw };
        let mut receipt = Receipt { text: String::new(), fee: None, number: Some(1), flaw };
        match flaw {
            Flaw::TooLarge => receipt.text = "x".repeat(1 << 20),
            Flaw::Unreadable => receipt.fee = Some(Decimal::ONE),
            Flaw::SkipsField => receipt.number = None,
            Flaw::None | Flaw::Unencodable | Flaw::Panics => {}
        }
        receipt
    }

    async fn pay(self, attempt: Attempt, flaw: Flaw) -> Result<Receipt, &'static str> {
        self.clone().charge(attempt, 2 * SECOND).await.map(|_| self.receipt(flaw))
    }

    async fn take_back(self, flaw: Flaw) -> Result<Receipt, &'static str> {
        Ok(self.receipt(flaw))
    }
}

#[persistent]
struct Wallet {
    cents: i64,
}

#[actor(name = "runs.Wallet", messages = "runs.wallet")]
impl Wallet {
    fn new(_: EntityId) -> Self {
        Self { cents: 100 }
    }

    #[message]
    fn add(&mut self, cents: i64) -> i64 {
        self.cents += cents;
        self.cents
    }

    #[message]
    fn book(&mut self, cents: i64, flaw: Flaw, ctx: &mut Ctx<Self>) -> Receipt {
        self.cents += cents;
        Cards::of(ctx.provided()).receipt(flaw)
    }

    #[message(self_describing)]
    fn fee(&self) -> Decimal {
        Decimal::ONE
    }

    #[message]
    fn close(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[flow(deadline = "10m")]
    async fn pay_out(flow: &mut Run<'_, Self>, flaw: Flaw, has_undo: bool) -> Result<(), GaveUp> {
        let cards = Cards::of(flow.provided());
        flow.call(&flow.entity::<Self>("wallet", "source"), Add { cents: -100 }).undo(Add { cents: 100 }).await;
        let pay = |attempt| cards.clone().pay(attempt, flaw);
        if has_undo {
            flow.attempt("hold", Retry::times(2), pay).undo_with(|_| cards.clone().take_back(flaw)).await?;
        } else {
            flow.attempt("wire", Retry::forever(), pay).await?;
        }
        Ok(())
    }

    #[flow(deadline = "1m")]
    async fn delegate(flow: &mut Run<'_, Self>) {
        let child = PayOut { flaw: Flaw::Unreadable, has_undo: true };
        let _ = flow.child(&flow.entity::<Self>("wallet", "ann"), child).await;
    }

    /// Withdraws 100 cents, and gets a receipt from a step of this kind.
    #[flow]
    async fn collect(flow: &mut Run<'_, Self>, kind: String, flaw: Flaw) {
        let cards = Cards::of(flow.provided());
        flow.call(&flow.entity::<Self>("wallet", "source"), Add { cents: -100 }).undo(Add { cents: 100 }).await;
        let target = flow.entity::<Self>("wallet", "target");
        let book = Book { cents: 100, flaw };
        match kind.as_str() {
            "call" => drop(flow.call(&target, book).await),
            "calls" => drop(flow.calls("book", 1, vec![(target, book)]).undo(Add { cents: -100 }).await),
            "child" => drop(flow.child(&target, Print { flaw }).await),
            _ => drop(flow.with("print", |_, _| cards.receipt(flaw)).await),
        }
    }

    #[flow]
    async fn print(flow: &mut Run<'_, Self>, flaw: Flaw) -> Result<Receipt, ()> {
        flow.call(&flow.entity::<Self>("wallet", "source"), Fee).await;
        Ok(Cards::of(flow.provided()).receipt(flaw))
    }

    #[flow]
    async fn regret(flow: &mut Run<'_, Self>, flaw: Flaw) -> Result<(), ()> {
        flow.call(&flow.entity::<Self>("wallet", "source"), Add { cents: -100 }).undo(Book { cents: 100, flaw }).await;
        Err(())
    }
}

async fn open() -> (Shop, Entities<Wallet>) {
    let shop = Shop::open().await;
    let wallets = shop.cluster.entities("wallet").await;
    (shop, wallets)
}

async fn balance(wallets: &Entities<Wallet>) -> i64 {
    wallets.entity("source").add(0).await.unwrap()
}

/// Asserts that the withdrawal stands after this many payments, and returns the run that waits for an operator.
async fn held(wallets: &Entities<Wallet>, cards: &Provider, payments: usize) -> Stuck {
    assert_eq!(balance(wallets).await, 0);
    assert_eq!(cards.attempts.lock().len(), payments);
    let stuck = wallets.stuck().await.unwrap().remove(0);
    assert!(stuck.reason().contains("has succeeded, but its value cannot be stored"), "{stuck}");
    assert!(stuck.reason().contains("casty stuck retry"), "{stuck}");
    stuck
}

#[tokio::test]
async fn an_attempt_is_stuck_at_once_and_only_a_retry_repeats_it() {
    for flaw in FLAWS {
        let (shop, wallets) = open().await;
        let run = wallets.entity("ann").pay_out(flaw, false).await.unwrap();
        shop.pass(5 * SECOND).await;
        held(&wallets, &shop.cards, 1).await.retry().await.unwrap();
        shop.pass(HOUR).await;

        shop.repair();
        shop.cluster.restart().await;
        shop.pass(MINUTE).await;
        shop.cluster.deploy(Program::of::<Wallet>()).await.unwrap();
        shop.pass(HOUR).await;
        held(&wallets, &shop.cards, 2).await.retry().await.unwrap();

        assert_eq!(timeout(HOUR, wallets.outcome("ann", run)).await.unwrap().unwrap(), Ok(Ok(())));
        let attempts = shop.cards.attempts.lock();
        assert!(attempts.iter().map(|(_, attempt)| *attempt).eq([attempts[0].1; 3]), "{flaw:?}");
    }
}

#[tokio::test]
async fn the_cancels_of_others_wait_for_an_operator() {
    for cause in [CancelCause::Deadline, CancelCause::Program, CancelCause::Deleted, CancelCause::Parent] {
        // The program cancels during the attempt, or after it.
        for (delay, retries) in [(SECOND, false), (5 * SECOND, true)] {
            let (shop, wallets) = open().await;
            if cause == CancelCause::Parent {
                wallets.entity("parent").delegate().await.unwrap();
            } else {
                wallets.entity("ann").pay_out(Flaw::Unreadable, true).await.unwrap();
            }
            sleep(delay).await;
            let run = wallets.runs::<PayOut>().all().await.unwrap()[0].id;
            match cause {
                CancelCause::Program => wallets.cancel("ann", run).await.unwrap(),
                CancelCause::Deleted => wallets.entity("ann").close().await.unwrap(),
                _ => {}
            }
            shop.pass(HOUR).await;
            shop.cluster.restart().await;
            shop.pass(MINUTE).await;

            let stuck = held(&wallets, &shop.cards, 1).await;
            if retries {
                stuck.retry().await.unwrap();
            } else {
                shop.cluster.node().monitor().cancel_run(&RunName::new("wallet", "ann", run)).await.unwrap();
            }
            let cancelled = timeout(HOUR, wallets.outcome("ann", run)).await.unwrap().unwrap().unwrap_err();
            assert_eq!((cancelled.left.len(), balance(&wallets).await), (0, 100), "{cause}");
        }
    }
}

#[tokio::test]
async fn only_force_cancels_an_attempt_without_an_undo() {
    let (shop, wallets) = open().await;
    let run = wallets.entity("ann").pay_out(Flaw::Unreadable, false).await.unwrap();
    shop.pass(MINUTE).await;
    let name = RunName::new("wallet", "ann", run);
    shop.cluster.node().monitor().cancel_run(&name).await.unwrap();
    shop.pass(HOUR).await;
    held(&wallets, &shop.cards, 1).await;

    shop.cluster.node().monitor().force_cancel(&name).await.unwrap();
    let cancelled = timeout(HOUR, wallets.outcome("ann", run)).await.unwrap().unwrap().unwrap_err();
    assert_eq!((cancelled.left.len(), balance(&wallets).await), (1, 100));
}

#[tokio::test(start_paused = true)]
async fn an_attempt_stays_held_through_a_split_and_a_failover_also_at_level_3() {
    let cards = Cards::default();
    let mut cluster = Cluster::start_paused(3, |config| config.groups(1).level_max(3).provide(cards.clone())).await;
    let wallets = cluster.entities::<Wallet>("wallet").await;
    cluster.replicated(3).await;
    wallets[0].entity("ann").pay_out(Flaw::Unreadable, true).await.unwrap();
    sleep(5 * SECOND).await;

    let group = cluster.split(1, 1).await;
    let leader = cluster.leader_of(group, 0).await;
    cluster.crash(leader);
    sleep(30 * SECOND).await;
    held(&wallets[cluster.other_than(&[leader])], &cards.0, 1).await;
}

#[tokio::test]
async fn a_step_inside_the_cluster_is_rolled_back_and_waits_for_a_fix() {
    for kind in ["call", "calls", "child", "with"] {
        for flaw in FLAWS {
            let (shop, wallets) = open().await;
            let run = wallets.entity("ann").collect(kind.to_owned(), flaw).await.unwrap();
            shop.pass(2 * MINUTE).await;
            let state = wallets.runs::<Collect>().all().await.unwrap()[0].state;
            assert_eq!((state, balance(&wallets).await), (RunState::Open, 0), "{kind} {flaw:?}");
            assert!(!wallets.stuck().await.unwrap().is_empty(), "{kind} {flaw:?}");

            shop.repair();
            assert_eq!(timeout(HOUR, wallets.outcome("ann", run)).await.unwrap().unwrap(), Ok(()));
            let booked = if kind.starts_with("call") { 200 } else { 100 };
            assert_eq!(wallets.entity("target").add(0).await.unwrap(), booked);
        }
    }
}

#[tokio::test]
async fn nobody_needs_the_reply_to_an_undo() {
    let (_shop, wallets) = open().await;
    for flaw in [Flaw::TooLarge, Flaw::Unreadable, Flaw::SkipsField, Flaw::Unencodable] {
        let run = wallets.entity("ann").regret(flaw).await.unwrap();
        assert_eq!(timeout(MINUTE, wallets.outcome("ann", run)).await, Ok(Ok(Ok(Err(())))), "{flaw:?}");
        assert_eq!(balance(&wallets).await, 100);
    }
}

#[tokio::test]
async fn startup_warns_of_steps_replies_and_outcomes() {
    let log = Log::default();
    let _recording = log.record();
    open().await;
    let warnings = log.lines_with("would not read back");
    let parts = ["Book", "hold", "wire", "child Print", "`with", "its outcome"];
    assert_eq!(warnings.len(), parts.len(), "{warnings:#?}");
    for (warning, part) in warnings.iter().zip(parts) {
        assert!(warning.contains(part), "{warning}");
    }
}
