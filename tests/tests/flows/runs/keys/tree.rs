//! Random trees of work, in which each piece starts others in every way that casty has.
//!
//! Copies of a piece have equal messages and targets, so only casty can give them different keys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use casty::durable::{Flow, InvocationId, Outcome, Retry, Run, When};
use casty::prelude::*;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

/// A payment provider, which records the key of each call.
#[derive(Clone, Default)]
pub(super) struct Gateway {
    pub(super) calls: Arc<Mutex<Vec<InvocationId>>>,
    /// Whether the program starts its work in the opposite order.
    pub(super) reverses: bool,
}

impl Gateway {
    pub(super) async fn charge(self: Arc<Self>, key: InvocationId) -> Result<(), String> {
        self.calls.lock().push(key);
        Ok(())
    }

    pub(super) fn keys(&self) -> BTreeSet<InvocationId> {
        self.calls.lock().iter().copied().collect()
    }

    fn ordered<T>(&self, mut items: Vec<T>) -> Vec<T> {
        if self.reverses {
            items.reverse();
        }
        items
    }
}

/// How a piece of work is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Cause {
    Begin,
    Post,
    PostedFlow,
    Call,
    Child,
    Calls,
    Children,
    Again,
    Then,
    Undo,
    UndoByFlow,
    UndoOfCalls,
    UndoOfChildren,
    Reminder,
    RemindedFlow,
    PostLater,
    CompleteLater,
}

use Cause::*;

pub(super) const CAUSES: [Cause; 17] = [
    Begin,
    Post,
    PostedFlow,
    Call,
    Child,
    Calls,
    Children,
    Again,
    Then,
    Undo,
    UndoByFlow,
    UndoOfCalls,
    UndoOfChildren,
    Reminder,
    RemindedFlow,
    PostLater,
    CompleteLater,
];

impl Cause {
    fn sets_reminder(self) -> bool {
        matches!(self, Reminder | RemindedFlow | PostLater | CompleteLater)
    }
}

/// One payment, and the work that follows it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Work {
    pub(super) seed: u64,
    pub(super) depth: u8,
    /// How it starts its parts.
    pub(super) cause: Cause,
}

impl Work {
    /// Returns two equal parts and a different one.
    fn parts(self) -> Vec<Self> {
        let Some(depth) = self.depth.checked_sub(1) else { return Vec::new() };
        let mut rng = StdRng::seed_from_u64(self.seed);
        let mut part = |may_remind: bool| {
            let causes: Vec<_> = CAUSES.into_iter().filter(|cause| may_remind || !cause.sets_reminder()).collect();
            Self { seed: rng.random(), depth, cause: causes[rng.random_range(..causes.len())] }
        };

        // Copies would replace each other's reminders.
        let twin = part(false);
        let single = part(self.depth == DEPTH);
        if self.cause == Again { vec![single] } else { vec![twin, twin, single] }
    }

    pub(super) fn payments(self) -> usize {
        1 + self.parts().into_iter().map(Self::payments).sum::<usize>()
    }

    /// Returns the entity that gets its parts. A run cannot be its own child, so each depth has another one.
    fn target(self) -> String {
        self.depth.to_string()
    }
}

/// The greatest depth of a tree.
pub(super) const DEPTH: u8 = 2;

#[persistent]
#[derive(Default)]
pub(super) struct Payer {
    payments: usize,
}

#[actor(name = "keys.Payer", messages = "keys.payer")]
impl Payer {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[flow(at_once = 200, then = Self::paid)]
    pub(super) async fn pay(flow: &mut Run<'_, Self>, work: Work) -> Result<Work, ()> {
        let gateway = flow.provided::<Gateway>().unwrap();
        flow.attempt("pay", Retry::forever(), |attempt| gateway.clone().charge(attempt.key)).await.map_err(drop)?;
        flow.with("count", |payer, _| payer.payments += 1).await;
        if work.depth == 0 {
            return Ok(work);
        }

        let to = flow.entity::<Self>("payer", work.target());
        let parts = gateway.ordered(work.parts());
        match work.cause {
            Call => {
                for work in work.parts() {
                    flow.call(&to, Relay { work }).await;
                }
            }
            Child => {
                for work in work.parts() {
                    flow.child(&to, Pay { work }).await.map_err(drop)??;
                }
            }
            Calls => {
                flow.calls("parts", 2, parts.into_iter().map(|work| (to.clone(), Relay { work })).collect()).await;
            }
            Children => {
                flow.children("parts", 1, parts.into_iter().map(|work| (to.clone(), Pay { work })).collect()).await;
            }
            Again => return flow.again(Pay { work: parts[0] }).await,
            Then => {}
            _ => flow.with("start", |_, ctx| start_parts(work, ctx)).await,
        }
        Ok(work)
    }

    fn paid(&mut self, outcome: Outcome<Result<Work, ()>>, ctx: &mut Ctx<Self>) {
        let work = outcome.unwrap().unwrap();
        if work.cause == Then {
            start_parts(work, ctx);
        }
    }

    /// Fails, so that its undos start the parts.
    #[flow(at_once = 200)]
    async fn regret(flow: &mut Run<'_, Self>, work: Work) -> Result<(), ()> {
        let gateway = flow.provided::<Gateway>().unwrap();
        flow.attempt("hold", Retry::forever(), |attempt| gateway.clone().charge(attempt.key))
            .undo_with(|undo| gateway.clone().charge(undo.key))
            .await
            .map_err(drop)?;

        let to = flow.entity::<Self>("payer", work.target());
        let parts = gateway.ordered(work.parts()).into_iter();
        match work.cause {
            Undo => {
                for work in work.parts() {
                    flow.call(&to, Reserve { work }).undo(Relay { work }).await;
                }
            }
            UndoByFlow => {
                for work in work.parts() {
                    flow.call(&to, Reserve { work }).undo_with(|()| Pay { work }).await;
                }
            }
            UndoOfCalls => {
                let items = parts.map(|work| (to.clone(), Reserve { work })).collect();
                flow.calls("parts", 2, items).undo_with(|item, ()| Relay { work: item.work }).await;
            }
            _ => {
                let items = parts.map(|work| (to.clone(), Book { work })).collect();
                flow.children("parts", 1, items).undo_with(|item, _| Pay { work: item.work }).await;
            }
        }
        Err(())
    }

    /// Reserves these seats one at a time, and undoes each with the same message.
    #[flow]
    pub(super) async fn call_off(flow: &mut Run<'_, Self>, seats: u64, refund: Work) -> Result<(), ()> {
        let to = flow.entity::<Self>("payer", "1");
        let items = (0..seats).map(|seed| (to.clone(), Reserve { work: Work { seed, ..refund } })).collect();
        flow.calls("seats", 1, items).undo(Pay { work: refund }).await;
        Err(())
    }

    /// Starts the work twice by a call, and twice by an undo.
    #[message(flow, then = Self::undone)]
    pub(super) async fn in_older_form(flow: &mut Flow<'_, Self>, work: Work) -> Result<(), ()> {
        let to = flow.entity::<Self>("payer", "0");
        for _ in 0..2 {
            flow.call(&to, Relay { work }).undo(Relay { work }).await;
        }
        Err(())
    }

    fn undone(&mut self, _: Result<(), ()>) {}

    #[flow]
    async fn book(flow: &mut Run<'_, Self>, work: Work) -> Result<u64, ()> {
        Ok(flow.with("book", |_, _| work.seed).await)
    }

    #[message]
    fn reserve(&mut self, work: Work) {
        assert!(work.depth < DEPTH);
    }

    #[message]
    pub(super) fn relay(&mut self, work: Work, ctx: &mut Ctx<Self>) {
        ctx.begin(Pay { work });
    }

    #[message]
    fn relay_later(&mut self, work: Work, ctx: &mut Ctx<Self>) {
        ctx.complete_later(async {}, move |()| Relay { work });
    }

    #[message]
    pub(super) fn relay_by_timers(&mut self, work: Work, ctx: &mut Ctx<Self>) {
        ctx.after(Duration::ZERO, Relay { work });
        ctx.after(Duration::ZERO, Relay { work });
    }

    #[message]
    pub(super) fn pay_every(&mut self, period: Duration, work: Work, ctx: &mut Ctx<Self>) {
        ctx.remind("period", When::every(period), Pay { work });
    }

    #[message]
    pub(super) fn payments(&self) -> usize {
        self.payments
    }
}

fn start_parts(whole: Work, ctx: &mut Ctx<Payer>) {
    if matches!(whole.cause, Undo | UndoByFlow | UndoOfCalls | UndoOfChildren) {
        ctx.begin(Regret { work: whole });
        return;
    }

    let to = ctx.entity::<Payer>("payer", whole.target());
    let gateway = ctx.provided::<Gateway>().unwrap();
    for (position, work) in gateway.ordered(whole.parts().into_iter().enumerate().collect()) {
        let name = format!("{} {position}", whole.seed);
        match whole.cause {
            Post => ctx.post(&to, Relay { work }),
            PostedFlow => ctx.post(&to, Pay { work }),
            Reminder => ctx.remind(name, When::now(), Relay { work }),
            RemindedFlow => ctx.remind(name, When::now(), Pay { work }),
            PostLater => ctx.post_later(name, When::now(), &to, Relay { work }),
            CompleteLater => ctx.remind(name, When::now(), RelayLater { work }),
            _ => _ = ctx.begin(Pay { work }),
        }
    }
}
