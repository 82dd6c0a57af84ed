//! The runs of a `#[flow]`. An order follows a script, calls banks, and charges a card in another system.

mod attempts;
mod cancels;
mod clusters;
mod deploys;
mod fans;
mod first_steps;
mod keeping;
mod keys;
mod loops;
mod operators;
mod outcomes;
mod own_entity;
mod pauses;
mod rates;
mod schedules;
mod unstorable;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use casty::durable::{Attempt, AttemptUndo, Cancelled, Outcome, Retry, Run, RunId, Step, When};
use casty::monitor::{RunDetails, RunName};
use casty::prelude::*;
use casty::testkit::TestCluster;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::stage::{HOUR, SECOND};

const MINUTE: Duration = Duration::from_secs(60);

/// The other system. Its clones are one system.
#[derive(Clone, Default)]
struct Cards(Arc<Provider>);

#[derive(Default)]
struct Provider {
    attempts: Mutex<Vec<(Instant, Attempt)>>,
    voids: Mutex<Vec<AttemptUndo<u32>>>,
    /// How many more attempts fail, and how many more voids.
    failures: AtomicU32,
    failing_voids: AtomicU32,
    /// Whether the banks `broken` and `stingy` work, and `then` of the order `clumsy`.
    is_repaired: AtomicBool,
}

fn fails(left: &AtomicU32) -> bool {
    left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
}

impl Cards {
    fn of(provided: Option<Arc<Self>>) -> Self {
        provided.as_deref().cloned().unwrap_or_default()
    }

    async fn charge(self, attempt: Attempt, takes: Duration) -> Result<u32, &'static str> {
        self.0.attempts.lock().push((Instant::now(), attempt));
        sleep(takes).await;
        if fails(&self.0.failures) { Err("the provider is down") } else { Ok(7) }
    }

    async fn void(self, undo: AttemptUndo<u32>) -> Result<(), &'static str> {
        self.0.voids.lock().push(undo);
        if fails(&self.0.failing_voids) { Err("the provider is down") } else { Ok(()) }
    }

    fn is_repaired(&self) -> bool {
        self.0.is_repaired.load(Ordering::Relaxed)
    }
}

#[persistent]
#[derive(Default)]
struct Bank {
    notes: Vec<String>,
}

#[actor(name = "runs.Bank", messages = "runs.bank")]
impl Bank {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Refuses 0. The bank `slow` takes ten seconds. Replies with the number of a receipt.
    #[message(undo_on_err)]
    async fn debit(&mut self, cents: u32, ctx: &mut Ctx<Self>) -> Result<u32, String> {
        self.notes.push(format!("debit {cents}"));
        match ctx.id().as_str() {
            "slow" => sleep(10 * SECOND).await,
            "broken" => assert!(Cards::of(ctx.provided()).is_repaired(), "the bank is broken"),
            _ => {}
        }
        if cents == 0 { Err("nothing to debit".to_owned()) } else { Ok(100 + cents) }
    }

    /// It has no `undo_on_err`.
    #[message]
    fn refund(&mut self, what: u32, ctx: &mut Ctx<Self>) -> Result<(), String> {
        self.notes.push(format!("refund {what}"));
        let refuses = ctx.id().as_str() == "stingy" && !Cards::of(ctx.provided()).is_repaired();
        if refuses { Err("no refunds".to_owned()) } else { Ok(()) }
    }

    #[message]
    fn file(&mut self, paper: String) {
        self.notes.push(format!("file {}", paper.len()));
    }

    #[message]
    fn statement(&self) -> Vec<String> {
        self.notes.clone()
    }
}

/// A step of a script.
#[message]
#[derive(Clone, Debug)]
enum Do {
    /// Debits a bank, and refunds the cents.
    Debit(String, u32),
    /// Debits a bank, and refunds the number of the receipt.
    DebitWithReceipt(String, u32),
    /// Debits a bank without an undo.
    Settle(String, u32),
    Read(String),
    /// Sends so many bytes.
    File(usize),
    /// Makes up to three attempts, each of which takes this time and may take 30 s. It has an undo.
    Hold(Duration),
    /// The same, but the flow goes on if it gives up.
    TryHold,
    /// Makes attempts for ever, without an undo.
    Capture,
    /// The same, marked as harmless.
    Screen,
    /// Gets so many bytes from the other system.
    Fetch(usize),
    Panic,
    Note(String),
    /// Waits for `approve`.
    Until,
    Sleep(Duration),
    Fail,
    CancelItself,
}

fn debit(bank: &str, cents: u32) -> Do {
    Do::Debit(bank.to_owned(), cents)
}

fn settle(bank: &str, cents: u32) -> Do {
    Do::Settle(bank.to_owned(), cents)
}

fn note(text: &str) -> Do {
    Do::Note(text.to_owned())
}

/// A step that flows can share.
fn noted<'f>(flow: &'f mut Run<'_, Order>, text: &str) -> Step<'f, ()> {
    flow.with("note", |order, _| order.notes.push(text.to_owned()))
}

#[persistent]
#[derive(Default)]
struct Order {
    notes: Vec<String>,
    is_approved: bool,
}

#[actor(name = "runs.Order", messages = "runs.order")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[flow(then = Self::ended, deadline = "30d", keep = "2h")]
    async fn checkout(flow: &mut Run<'_, Self>, script: Vec<Do>) -> Result<u32, String> {
        const HOLD: Retry = Retry::times(3).timeout(Duration::from_secs(30));
        let cards = Cards::of(flow.provided());
        let mut sum = 0;
        for step in script {
            match step {
                Do::Debit(bank, cents) => {
                    let bank = flow.entity::<Bank>("bank", bank);
                    sum += flow.call(&bank, Debit { cents }).undo(Refund { what: cents }).await?;
                }
                Do::DebitWithReceipt(bank, cents) => {
                    let bank = flow.entity::<Bank>("bank", bank);
                    sum += flow.call(&bank, Debit { cents }).undo_with(|receipt| Refund { what: receipt }).await?;
                }
                Do::Settle(bank, cents) => {
                    sum += flow.call(&flow.entity::<Bank>("bank", bank), Debit { cents }).await?
                }
                Do::Read(bank) => drop(flow.call(&flow.entity::<Bank>("bank", bank), Statement).await),
                Do::File(bytes) => {
                    flow.call(&flow.entity::<Bank>("bank", "a"), File { paper: "x".repeat(bytes) }).await
                }
                Do::Hold(takes) => {
                    let held = flow
                        .attempt("hold", HOLD, |attempt| cards.clone().charge(attempt, takes))
                        .undo_with(|undo| cards.clone().void(undo))
                        .await;
                    sum += held.map_err(|gave_up| gave_up.to_string())?;
                }
                Do::TryHold => {
                    let held = flow
                        .attempt("hold", HOLD, |attempt| cards.clone().charge(attempt, SECOND))
                        .undo_with(|undo| cards.clone().void(undo))
                        .await;
                    sum += held.unwrap_or(0);
                }
                Do::Capture => {
                    let captured =
                        flow.attempt("capture", Retry::forever(), |it| cards.clone().charge(it, SECOND)).await;
                    sum += captured.map_err(|gave_up| gave_up.to_string())?;
                }
                Do::Screen => {
                    sum += flow
                        .attempt("screen", Retry::forever(), |it| cards.clone().charge(it, SECOND))
                        .undo_nothing()
                        .await
                        .map_err(|gave_up| gave_up.to_string())?;
                }
                Do::Fetch(bytes) => {
                    let fetch = |attempt| {
                        let charged = cards.clone().charge(attempt, SECOND);
                        async move { charged.await.map(|_| "x".repeat(bytes)) }
                    };
                    flow.attempt("fetch", Retry::forever(), fetch).await.map_err(|gave_up| gave_up.to_string())?;
                }
                Do::Panic => {
                    let call = |attempt: Attempt| async move {
                        assert!(attempt.failures > 5, "the client has a bug");
                        Ok::<_, String>(())
                    };
                    flow.attempt("panic", Retry::times(2), call).await.map_err(|gave_up| gave_up.to_string())?;
                }
                Do::Note(text) => noted(flow, &text).await,
                Do::Until => _ = flow.until("approval", When::after(Duration::MAX), |order| order.is_approved).await,
                Do::Sleep(time) => flow.sleep("nap", When::after(time)).await,
                Do::Fail => return Err("on purpose".to_owned()),
                Do::CancelItself => flow.with("cancel", |_, ctx| ctx.cancel_flow::<Checkout>()).await,
            }
        }
        Ok(sum)
    }

    fn ended(&mut self, outcome: Outcome<Result<u32, String>>, ctx: &mut Ctx<Self>) {
        assert!(ctx.id().as_str() != "clumsy" || Cards::of(ctx.provided()).is_repaired(), "it is clumsy");
        self.notes.push(format!("{:?}", outcome.map_err(|cancelled| cancelled.cause)));
    }

    /// Debits the bank `a`, and makes a step that may be late.
    #[flow(deadline = "1h")]
    async fn hurry(flow: &mut Run<'_, Self>, step: Do) {
        let cards = Cards::of(flow.provided());
        let _ = flow.call(&flow.entity::<Bank>("bank", "a"), Debit { cents: 1 }).undo(Refund { what: 1 }).await;
        match step {
            Do::Debit(bank, cents) => drop(flow.call(&flow.entity::<Bank>("bank", bank), Debit { cents }).await),
            Do::Screen => {
                drop(
                    flow.attempt("screen", Retry::forever(), |it| cards.clone().charge(it, SECOND))
                        .undo_nothing()
                        .await,
                );
            }
            _ => _ = flow.until("approval", When::after(Duration::MAX), |order| order.is_approved).await,
        }
    }

    #[flow]
    async fn audit(flow: &mut Run<'_, Self>) {
        let _ = flow.call(&flow.entity::<Bank>("bank", "broken"), Debit { cents: 9 }).await;
    }

    /// A job that takes a minute.
    #[flow(at_once = 4)]
    async fn deliver(flow: &mut Run<'_, Self>, job: u32) {
        flow.sleep("work", When::after(MINUTE)).await;
        noted(flow, &job.to_string()).await;
    }

    #[message]
    fn deliver_many(&mut self, jobs: u32, fails: bool, ctx: &mut Ctx<Self>) -> Vec<RunId<Deliver>> {
        let runs = (0..jobs).map(|job| ctx.begin(Deliver { job })).collect();
        assert!(!fails, "on purpose");
        runs
    }

    #[message]
    fn count_queued(&mut self, cancels: bool, ctx: &mut Ctx<Self>) -> usize {
        if cancels {
            ctx.cancel_flow::<Deliver>();
        }
        ctx.queued_runs::<Deliver>()
    }

    #[message]
    fn repeat(&mut self, every: Duration, script: Vec<Do>, ctx: &mut Ctx<Self>) {
        ctx.remind("repeat", When::every(every), Checkout { script });
    }

    #[message]
    fn approve(&mut self) {
        self.is_approved = true;
    }

    #[message]
    fn abort(&mut self, run: RunId<Checkout>, ctx: &mut Ctx<Self>) {
        ctx.cancel_run(run);
    }

    #[message]
    fn erase(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message]
    fn notes(&self) -> Vec<String> {
        self.notes.clone()
    }
}

struct Shop {
    cluster: TestCluster,
    cards: Arc<Provider>,
    orders: Entities<Order>,
    banks: Entities<Bank>,
    ann: EntityRef<Order>,
}

impl Shop {
    async fn open() -> Self {
        let cards = Cards::default();
        let cluster = TestCluster::start().provide(cards.clone()).await;
        let orders = cluster.entities::<Order>("order").await;
        Self { banks: cluster.entities("bank").await, ann: orders.entity("ann"), orders, cards: cards.0, cluster }
    }

    /// Begins a run of Ann's order, and lets five seconds pass.
    async fn begin(&self, script: impl Into<Vec<Do>>) -> RunId<Checkout> {
        let run = self.ann.checkout(script.into()).await.unwrap();
        self.pass(5 * SECOND).await;
        run
    }

    /// Lets time pass, in which work may fail.
    async fn pass(&self, time: Duration) {
        let _ = self.cluster.try_advance(time).await;
    }

    /// Waits for up to an hour.
    async fn outcome(&self, run: RunId<Checkout>) -> Outcome<Result<u32, String>> {
        timeout(HOUR, self.orders.outcome("ann", run)).await.expect("the run does not end").unwrap()
    }

    async fn cancelled(&self, run: RunId<Checkout>) -> Cancelled {
        self.outcome(run).await.unwrap_err()
    }

    async fn details(&self, run: RunId<Checkout>) -> RunDetails {
        self.cluster.node().monitor().run(&name(run)).await.unwrap()
    }

    async fn bank(&self, id: &str) -> Vec<String> {
        self.banks.entity(id).statement().await.unwrap()
    }

    async fn notes(&self) -> Vec<String> {
        self.ann.notes().await.unwrap()
    }

    fn repair(&self) {
        self.cards.is_repaired.store(true, Ordering::Relaxed);
    }
}

/// Returns the name of a run of Ann's order.
fn name(run: RunId<Checkout>) -> RunName {
    RunName::new("order", "ann", run)
}
