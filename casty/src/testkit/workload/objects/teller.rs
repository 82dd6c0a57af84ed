//! Tellers move money among three purses with a flow. The purses note each call and each undo.
//!
//! The second program has edited the flow without a new version, so all runs get stuck until the first one returns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::base::stable_hash_parts;
use crate::cell::Flow;
use crate::ledger::Attempt;
use crate::ledger::{InvocationId, When};
use crate::prelude::*;

/// The names of the entity types.
pub(in crate::testkit::workload) const TELLERS: &str = "tellers";
pub(in crate::testkit::workload) const PURSES: &str = "purses";

/// The name under which each transfer replaces the last one.
const SHARED: &str = "shared";

/// Returns a number below `limit` that depends only on a transfer and a purpose.
pub(super) fn choice(transfer: u64, purpose: &str, limit: u64) -> u64 {
    stable_hash_parts(&[&transfer.to_le_bytes(), purpose.as_bytes()]) % limit
}

/// Returns whether a transfer runs under the name [`SHARED`], instead of under its number.
pub(in crate::testkit::workload) fn is_shared(transfer: u64) -> bool {
    choice(transfer, "name", 4) == 0
}

/// The other system of all nodes. Unlike the state of an entity, it keeps what an undone handler has done.
#[derive(Clone, Default)]
pub(in crate::testkit) struct Outside(pub(in crate::testkit::workload) Arc<Mutex<Seen>>);

#[derive(Default)]
pub(in crate::testkit::workload) struct Seen {
    /// The keys with which each transfer has called, and the id of its teller.
    pub(in crate::testkit::workload) keys: BTreeMap<u64, (EntityId, BTreeSet<InvocationId>)>,
    pub(in crate::testkit::workload) faults: Vec<String>,
    /// Whether the time of the cluster may go back by an hour, for which a `sleep` would wait.
    pub(in crate::testkit::workload) skips_pauses: bool,
}

impl Outside {
    /// Answers after a while. The first attempt of some transfers fails.
    async fn notify(self, teller: EntityId, transfer: u64, attempt: Attempt) -> Result<u64, &'static str> {
        let is_first = self.0.lock().keys.entry(transfer).or_insert((teller, BTreeSet::new())).1.insert(attempt.key);
        tokio::time::sleep(Duration::from_millis(choice(transfer, "delay", 200))).await;
        if is_first && choice(transfer, "error", 8) == 0 { Err("no answer") } else { Ok(transfer) }
    }

    fn check(&self, holds: bool, fault: impl FnOnce() -> String) {
        self.0.lock().faults.extend((!holds).then(fault));
    }
}

#[persistent]
#[derive(Default)]
pub(in crate::testkit::workload) struct Purse {
    balance: i64,
    /// How often each transfer has changed this purse, and how often that was undone.
    moves: BTreeMap<u64, (u32, u32)>,
}

#[actor(name = "casty.testkit.Purse", messages = "casty.testkit.purse")]
impl Purse {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Replies with the transfer. Some replies are so long that the journal gets a page.
    #[message(undo_on_err)]
    pub(super) fn change(&mut self, transfer: u64, amount: i64, is_refused: bool) -> Result<(u64, String), ()> {
        self.balance += amount;
        self.moves.entry(transfer).or_default().0 += 1;
        if is_refused { Err(()) } else { Ok((transfer, ".".repeat(700 * choice(transfer, "length", 2) as usize))) }
    }

    #[message]
    pub(super) fn take_back(&mut self, transfer: u64, amount: i64) {
        self.balance -= amount;
        self.moves.entry(transfer).or_default().1 += 1;
    }

    #[message]
    pub(in crate::testkit::workload) fn list_moves(&self) -> (i64, BTreeMap<u64, (u32, u32)>) {
        (self.balance, self.moves.clone())
    }
}

#[message]
#[derive(Clone, Debug, Default)]
pub(in crate::testkit::workload) struct Desk {
    /// The first transfer since the teller was created.
    life: u64,
    /// The transfers that may continue. `None` lets all continue.
    approved: Option<BTreeSet<u64>>,
    /// The transfers that have begun and that nothing has stopped. Each must get to `then`.
    pub(in crate::testkit::workload) open: BTreeSet<u64>,
    pub(in crate::testkit::workload) booked: BTreeSet<u64>,
    /// Whether each transfer that has got to `then` has succeeded.
    pub(in crate::testkit::workload) ended: BTreeMap<u64, bool>,
}

/// Begins a transfer. Its number is unique in the run.
#[message(name = "casty.testkit.teller.Begin")]
pub(in crate::testkit::workload) struct Begin(pub(in crate::testkit::workload) u64);

/// Lets the open transfer that this number selects continue.
#[message(name = "casty.testkit.teller.Approve")]
pub(in crate::testkit::workload) struct Approve(pub(in crate::testkit::workload) u64);

/// Stops the open transfer that this number selects, or the one with the shared name. Replies with the transfer if it had no reminder.
#[message(name = "casty.testkit.teller.Forget")]
pub(in crate::testkit::workload) struct Forget(pub(in crate::testkit::workload) u64);

#[message(name = "casty.testkit.teller.Retire")]
pub(in crate::testkit::workload) struct Retire;

/// Lets all transfers continue, and replies with the desk.
#[message(name = "casty.testkit.teller.Close")]
pub(in crate::testkit::workload) struct Close;

fn outside(provided: Option<Arc<Outside>>) -> Outside {
    provided.as_deref().cloned().unwrap_or_default()
}

macro_rules! teller {
    ($program:ident, is_edited = $is_edited:literal) => {
        pub(in crate::testkit::workload) mod $program {
            use super::*;

            #[persistent]
            pub(in crate::testkit::workload) struct Teller {
                desk: Desk,
            }

            #[actor(name = "casty.testkit.Teller", messages = "casty.testkit.teller")]
            impl Teller {
                fn new(_: EntityId) -> Self {
                    Self { desk: Desk { approved: Some(BTreeSet::new()), ..Desk::default() } }
                }

                #[message(flow, then = Self::ended)]
                async fn transfer(flow: &mut Flow<'_, Self>, transfer: u64, life: u64) -> Result<u64, u64> {
                    let outside = outside(flow.provided());
                    let first = choice(transfer, "purse", 3);
                    let [from, to, fees] =
                        [0, 1, 2].map(|it| flow.entity::<Purse>(PURSES, ((first + it) % 3).to_string()));
                    let amount = 2 + choice(transfer, "amount", 1_000) as i64;
                    let change =
                        |amount, purpose| Change { transfer, amount, is_refused: choice(transfer, purpose, 6) == 0 };

                    let taken =
                        flow.call(&from, change(-amount, "from")).undo(TakeBack { transfer, amount: -amount }).await;
                    let (answered, _) = taken.map_err(|()| transfer)?;
                    outside
                        .check(answered == transfer, || format!("{transfer:#x} has got the answer to {answered:#x}"));
                    if $is_edited {
                        // The handler is refused, so no run stores this step, and all fit the first program.
                        flow.with("audit", |_, ctx| ctx.delete_later("audit", When::every(Duration::ZERO))).await;
                    }
                    // Without its deadline, only a change of the state can wake the run.
                    let patience =
                        if choice(transfer, "wait", 2) == 0 { Duration::MAX } else { Duration::from_millis(900) };
                    let is_approved =
                        |teller: &Self| teller.desk.approved.as_ref().is_none_or(|it| it.contains(&transfer));
                    if !flow.until("approval", When::after(patience), is_approved).await {
                        return Err(transfer);
                    }
                    let given =
                        flow.call(&to, change(amount - 1, "to")).undo(TakeBack { transfer, amount: amount - 1 }).await;
                    given.map_err(|()| transfer)?;
                    let pause = if outside.0.lock().skips_pauses { 0 } else { choice(transfer, "pause", 100) };
                    flow.sleep("pause", When::after(Duration::from_millis(pause))).await;
                    let teller = flow.id();
                    let notified =
                        flow.run("notify", |_, attempt| outside.clone().notify(teller, transfer, attempt)).await;
                    let book = |teller: &mut Self, _: &mut Ctx<Self>| {
                        teller.desk.life == life && teller.desk.booked.insert(notified)
                    };
                    let is_booked = flow.with("book", book).await;
                    outside.check(is_booked, || format!("{transfer:#x} was booked twice, or after a delete"));
                    let fee = flow.call(&fees, Change { transfer, amount: 1, is_refused: false }).await;
                    fee.map(|_| transfer).map_err(|()| transfer)
                }

                fn ended(&mut self, result: Result<u64, u64>, ctx: &mut Ctx<Self>) {
                    let (Ok(transfer) | Err(transfer)) = result;
                    self.desk.open.remove(&transfer);
                    let is_first = self.desk.ended.insert(transfer, result.is_ok()).is_none();
                    outside(ctx.provided()).check(is_first && ctx.exists(), || {
                        format!("{transfer:#x} has ended twice, or after a delete")
                    });
                }

                #[handler]
                fn begin(&mut self, Begin(transfer): Begin, ctx: &mut Ctx<Self>) {
                    if !ctx.exists() {
                        self.desk.life = transfer;
                    }
                    let name = if is_shared(transfer) { SHARED.to_owned() } else { transfer.to_string() };
                    ctx.remind(name, When::now(), Transfer { transfer, life: self.desk.life });
                    if is_shared(transfer) {
                        self.desk.open.retain(|earlier| !is_shared(*earlier));
                    }
                    self.desk.open.insert(transfer);
                }

                #[handler]
                fn approve(&mut self, Approve(dice): Approve) {
                    let chosen = self.choose(dice);
                    if let Some(approved) = &mut self.desk.approved {
                        approved.extend(chosen);
                    }
                }

                #[handler]
                fn forget(&mut self, Forget(dice): Forget, ctx: &mut Ctx<Self>) -> Option<u64> {
                    let transfer = self.choose(dice)?;
                    // Only the state and the reply may note a missing reminder: on a failed disk, `forget` finds nothing, and the
                    // handler is undone.
                    if !ctx.forget(if is_shared(transfer) { SHARED.to_owned() } else { transfer.to_string() }) {
                        return Some(transfer);
                    }
                    self.desk.open.remove(&transfer);
                    None
                }

                #[handler]
                fn retire(&mut self, _: Retire, ctx: &mut Ctx<Self>) {
                    ctx.delete();
                }

                #[handler]
                fn close(&mut self, _: Close, ctx: &mut Ctx<Self>) -> Desk {
                    self.desk.approved = None;
                    if !ctx.exists() {
                        ctx.delete();
                    }
                    self.desk.clone()
                }

                fn choose(&self, dice: u64) -> Option<u64> {
                    self.desk.open.iter().nth(dice as usize % self.desk.open.len().max(1)).copied()
                }
            }
        }
    };
}

teller!(first, is_edited = false);
teller!(edited, is_edited = true);
