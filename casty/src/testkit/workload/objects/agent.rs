//! Agents book trips with a `#[flow]`. A trip moves money among the purses, and holds and captures a card in another system.
//! Some trips also have a fan-out of calls and one of children. One of the two programs has an added step.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::guide::{Dismiss, Escort, GUIDES, Guide, purse, tip};
use super::teller::{Change, Purse, TakeBack, choice};
use crate::cell::Run;
use crate::ledger::{Attempt, InvocationId, Outcome, Retry, When};
use crate::prelude::*;

/// The names of the entity types.
pub(in crate::testkit::workload) const AGENTS: &str = "agents";
pub(in crate::testkit::workload) const PURSES: &str = "agents-purses";

/// Some requests take longer than this timeout, so they arrive while their step is in doubt.
const CARD: Retry =
    Retry::times(2).timeout(Duration::from_millis(300)).delays(Duration::from_millis(50), Duration::from_millis(200));

/// The other system of all nodes.
#[derive(Clone, Default)]
pub(in crate::testkit) struct Cards(pub(in crate::testkit::workload) Arc<Mutex<Books>>);

#[derive(Default)]
pub(in crate::testkit::workload) struct Books {
    pub(in crate::testkit::workload) cards: BTreeMap<u64, Card>,
    pub(in crate::testkit::workload) faults: Vec<String>,
    /// Whether the time of the cluster may go back by an hour, for which a `sleep` would wait.
    pub(in crate::testkit::workload) skips_pauses: bool,
}

/// What the other system knows of a trip.
#[derive(Debug, Default)]
pub(in crate::testkit::workload) struct Card {
    /// The keys of its holds, and those that are voided.
    pub(in crate::testkit::workload) held: BTreeSet<InvocationId>,
    pub(in crate::testkit::workload) voided: BTreeSet<InvocationId>,
    pub(in crate::testkit::workload) captured: BTreeSet<InvocationId>,
}

impl Cards {
    /// The request arrives after a while, also if this future is dropped.
    async fn hold(self, trip: u64, attempt: Attempt) -> Result<(), &'static str> {
        let arrives = async move {
            tokio::time::sleep(Duration::from_millis(choice(trip + u64::from(attempt.failures), "hold", 400))).await;
            self.0.lock().cards.entry(trip).or_default().held.insert(attempt.key);
        };
        tokio::spawn(arrives).await.map_err(|_| "the node stops")
    }

    /// The first try for some trips fails.
    async fn void(self, trip: u64, key: InvocationId, failures: u32) -> Result<(), &'static str> {
        if failures == 0 && choice(trip, "void", 4) == 0 {
            return Err("no answer");
        }
        self.0.lock().cards.entry(trip).or_default().voided.insert(key);
        Ok(())
    }

    async fn capture(self, trip: u64, attempt: Attempt) -> Result<(), &'static str> {
        self.0.lock().cards.entry(trip).or_default().captured.insert(attempt.key);
        tokio::time::sleep(Duration::from_millis(choice(trip, "capture", 200))).await;
        if attempt.failures == 0 && choice(trip, "error", 4) == 0 { Err("no answer") } else { Ok(()) }
    }

    fn check(&self, holds: bool, fault: impl FnOnce() -> String) {
        self.0.lock().faults.extend((!holds).then(fault));
    }
}

/// The numbers of the parts of a trip, besides the trip itself. Each part is a transfer of its own.
pub(in crate::testkit::workload) const TIPS: Range<u64> = 1..6;
pub(in crate::testkit::workload) const ESCORTS: Range<u64> = 6..9;
pub(in crate::testkit::workload) const SCREEN: u64 = 9;

/// The bits of a transfer that belong to its trip.
pub(in crate::testkit::workload) const TRIP_BITS: u32 = 60;

fn part(trip: u64, number: u64) -> u64 {
    trip | number << TRIP_BITS
}

/// Returns whether a trip has the fan-outs.
pub(in crate::testkit::workload) fn has_party(trip: u64) -> bool {
    choice(trip, "party", 2) == 0
}

macro_rules! agent {
    ($program:ident, screens = $screens:literal) => {
        pub(in crate::testkit::workload) mod $program {
            use super::*;

            #[persistent]
            #[derive(Default)]
            pub(in crate::testkit::workload) struct Agent {
                booked: BTreeSet<u64>,
                /// The trips whose `then` has got a value.
                ended: BTreeSet<u64>,
            }

            #[actor(name = "casty.testkit.Agent", messages = "casty.testkit.agent")]
            impl Agent {
                fn new(_: EntityId) -> Self {
                    Self::default()
                }

                #[flow(then = Self::ended, at_once = 2, deadline = "3s")]
                pub(in crate::testkit::workload) async fn travel(
                    flow: &mut Run<'_, Self>,
                    trip: u64,
                ) -> Result<u64, u64> {
                    let cards = flow.provided::<Cards>().as_deref().cloned().unwrap_or_default();
                    let first = choice(trip, "purse", 3);
                    let [from, to, fees] =
                        [0, 1, 2].map(|it| flow.entity::<Purse>(PURSES, ((first + it) % 3).to_string()));
                    let change =
                        |amount, purpose| Change { transfer: trip, amount, is_refused: choice(trip, purpose, 8) == 0 };

                    let taken =
                        flow.call(&from, change(-10, "from")).undo(TakeBack { transfer: trip, amount: -10 }).await;
                    taken.map_err(|()| trip)?;
                    let held = flow
                        .attempt("hold", CARD, |attempt| cards.clone().hold(trip, attempt))
                        .undo_with(|undo| cards.clone().void(trip, undo.step_key, undo.failures))
                        .await;
                    held.map_err(|_| trip)?;
                    let pause = if cards.0.lock().skips_pauses { 0 } else { choice(trip, "pause", 4).pow(6) * 5 };
                    flow.sleep("pause", When::after(Duration::from_millis(pause))).await;
                    let given = flow
                        .call(&to, change(9, "to"))
                        .undo_with(|(transfer, _)| TakeBack { transfer, amount: 9 })
                        .await;
                    given.map_err(|()| trip)?;
                    if $screens && flow.added("screen") {
                        let screen =
                            vec![(fees.clone(), Change { transfer: part(trip, SCREEN), amount: 0, is_refused: false })];
                        flow.calls("screen", 1, screen)
                            .undo(TakeBack { transfer: part(trip, SCREEN), amount: 0 })
                            .await;
                    }
                    if has_party(trip) {
                        let item = |number| (purse(flow, part(trip, number)), tip(part(trip, number)));
                        let tips = TIPS.map(item).collect();
                        let tipped = flow
                            .calls("tips", 2, tips)
                            .undo_with(|tip, _| TakeBack { transfer: tip.transfer, amount: 0 })
                            .await;
                        let escort = |number| {
                            let guide =
                                flow.entity::<Guide>(GUIDES, choice(part(trip, number), "guide", 3).to_string());
                            (guide, Escort { tour: part(trip, number), rounds: number % 3 })
                        };
                        let escorts = ESCORTS.map(escort).collect();
                        let escorted = flow.children("escorts", 2, escorts).undo_with(|_, tour| Dismiss { tour }).await;
                        if tipped.iter().any(Result::is_err) || escorted.iter().any(|it| !matches!(it, Ok(Ok(_)))) {
                            return Err(trip);
                        }
                    }

                    let forever = Retry::forever().delays(Duration::from_millis(50), Duration::from_millis(200));
                    flow.attempt("capture", forever, |attempt| cards.clone().capture(trip, attempt))
                        .await
                        .map_err(|_| trip)?;
                    let is_first = flow.with("book", |agent, _| agent.booked.insert(trip)).await;
                    cards.check(is_first, || format!("{trip:#x} was booked twice"));
                    flow.call(&fees, Change { transfer: trip, amount: 1, is_refused: false })
                        .undo(TakeBack { transfer: trip, amount: 1 })
                        .await
                        .map(|_| trip)
                        .map_err(|()| trip)
                }

                fn ended(&mut self, outcome: Outcome<Result<u64, u64>>, ctx: &mut Ctx<Self>) {
                    if let (Ok(Ok(trip) | Err(trip)), Some(cards)) = (outcome, ctx.provided::<Cards>()) {
                        cards.check(self.ended.insert(trip), || format!("{trip:#x} has ended twice"));
                    }
                }

                #[message]
                pub(in crate::testkit::workload) fn cancel_trips(&mut self, ctx: &mut Ctx<Self>) {
                    ctx.cancel_flow::<Travel>();
                }

                #[message]
                pub(in crate::testkit::workload) fn resign(&mut self, ctx: &mut Ctx<Self>) {
                    ctx.delete();
                }

                #[message]
                pub(in crate::testkit::workload) fn has_ended(&self, trip: u64) -> bool {
                    self.ended.contains(&trip)
                }
            }
        }
    };
}

agent!(careless, screens = false);
agent!(screening, screens = true);
