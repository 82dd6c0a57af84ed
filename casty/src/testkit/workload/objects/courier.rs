//! A courier pays other couriers by post, and sets alarms. It notes each post and each reminder that breaks a guarantee.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use crate::base::Level;
use crate::ledger::{JUMP_TOLERANCE, When, millis};
use crate::prelude::*;
use crate::testkit::workload::TrueDelays;

/// The name of the entity type.
pub(super) const COURIERS: &str = "couriers";

/// How much a node's own clock may differ from the time of the cluster, and so from one reading to the next.
const CLOCK_SLACK: Duration = Duration::from_millis(110);

/// How a reminder works.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::testkit::workload) enum Kind {
    Once,
    /// It fires twice, and is then forgotten.
    Twice,
    /// A future completes its firing.
    Slow,
}

#[message]
#[derive(Clone, Debug)]
pub(in crate::testkit::workload) struct Alarm {
    number: u64,
    kind: Kind,
    not_before: SystemTime,
}

#[message]
#[derive(Clone, Debug, Default)]
pub(in crate::testkit::workload) struct Accounts {
    /// Each payment has an amount of its own, so the sum shows one that is missing or doubled.
    pub(in crate::testkit::workload) balance: i64,
    /// The number of payments, by the other courier.
    pub(in crate::testkit::workload) sent: BTreeMap<String, u64>,
    pub(in crate::testkit::workload) received: BTreeMap<String, u64>,
    /// By the name of the reminder.
    alarms: BTreeMap<String, Alarm>,
    /// The numbers of the slow alarms whose futures have to end before a later setting applies, by the same names.
    calls: BTreeMap<String, u64>,
    pub(in crate::testkit::workload) faults: Vec<String>,
}

#[persistent]
pub(in crate::testkit::workload) struct Courier {
    accounts: Accounts,
}

#[actor(name = "casty.testkit.Courier", messages = "casty.testkit.courier")]
impl Courier {
    fn new(_: EntityId) -> Self {
        Self { accounts: Accounts::default() }
    }

    /// Makes some payments. They are undone if the amount is a multiple of seven.
    #[message(undo_on_err)]
    pub(in crate::testkit::workload) fn pay(
        &mut self,
        to: String,
        amount: i64,
        times: u64,
        ctx: &mut Ctx<Self>,
    ) -> Result<(), ()> {
        let (target, sent) = (ctx.entity::<Self>(COURIERS, &*to), self.accounts.sent.entry(to).or_default());
        for _ in 0..times {
            *sent += 1;
            self.accounts.balance -= amount;
            ctx.post(&target, Credit { from: ctx.id().into(), number: *sent, amount });
        }
        if amount % 7 == 0 { Err(()) } else { Ok(()) }
    }

    #[message]
    fn credit(&mut self, from: String, number: u64, amount: i64) {
        let last = self.accounts.received.insert(from.clone(), number).unwrap_or(0);
        self.accounts.balance += amount;
        self.check(number == last + 1, || format!("post {number} of {from} came after post {last}"));
    }

    /// Sets a reminder. `number` is unique in the run.
    #[message]
    pub(in crate::testkit::workload) fn arm(
        &mut self,
        name: String,
        number: u64,
        kind: Kind,
        delay: Duration,
        ctx: &mut Ctx<Self>,
    ) {
        let delay = if kind == Kind::Twice { Duration::from_secs(1) + delay } else { delay };
        let when = if kind == Kind::Twice { When::every(delay) } else { When::after(delay) };
        if kind == Kind::Twice {
            // An equal period would keep its time.
            ctx.forget(&name);
            self.accounts.calls.remove(&name);
        } else {
            TrueDelays::of(ctx).begin(number, delay);
        }
        self.accounts.alarms.insert(name.clone(), Alarm { number, kind, not_before: ctx.now() + delay });
        ctx.remind(&name, when, Ring { name: name.clone(), number });
    }

    #[message]
    pub(in crate::testkit::workload) fn disarm(&mut self, name: String, ctx: &mut Ctx<Self>) {
        self.accounts.calls.remove(&name);
        let agrees = ctx.forget(&name) == self.accounts.alarms.remove(&name).is_some();
        self.check(agrees, || format!("`forget` is wrong about {name}"));
    }

    #[message]
    fn ring(&mut self, name: String, number: u64, ctx: &mut Ctx<Self>) {
        if let Some(&open) = self.accounts.calls.get(&name) {
            // The future was lost, and begins again.
            self.check(open == number, || format!("{name} has fired for {number} before {open} was completed"));
            return complete_later(name, number, ctx);
        }
        let Some(alarm) = self.accounts.alarms.get(&name).filter(|alarm| alarm.number == number).cloned() else {
            return self.check(false, || format!("{name} has fired for {number}, which is over"));
        };
        // No delay is as long as a jump. So only after a jump back can one end that much before the time that it was set for.
        let planned = ctx.planned_time().unwrap_or(alarm.not_before);
        let follows_jump = planned + JUMP_TOLERANCE <= alarm.not_before + CLOCK_SLACK;
        // While the time is in doubt, a delay is stored by the later clock. So it can also end after a smaller step back.
        let rest = TrueDelays::of(ctx).rest(number);
        let has_passed = rest.is_some_and(|rest| rest <= CLOCK_SLACK);
        self.check(ctx.now() + CLOCK_SLACK >= alarm.not_before || follows_jump || has_passed, || {
            let [now, planned, not_before] = [ctx.now(), planned, alarm.not_before].map(millis);
            format!("{name} has fired {rest:?} early: at {now} ms, planned for {planned}, and set for {not_before}")
        });
        match alarm.kind {
            Kind::Once => {
                self.accounts.alarms.remove(&name);
                ctx.forget(&name);
            }
            Kind::Twice => {
                let next = ctx.reminders().into_iter().find(|reminder| reminder.name == name);
                let not_before = next.map_or(planned, |reminder| reminder.next);
                let has_period = not_before >= planned + Duration::from_secs(1);
                self.check(has_period, || format!("{name} repeats too early"));
                self.accounts.alarms.insert(name, Alarm { number, kind: Kind::Once, not_before });
            }
            Kind::Slow => {
                // At earlier levels, the next setting cancels the future.
                if ctx.level() >= Level::OPEN_FIRINGS {
                    self.accounts.calls.insert(name.clone(), number);
                }
                complete_later(name, number, ctx);
            }
        }
    }

    #[message]
    fn rung(&mut self, name: String, number: u64) {
        let is_open = self.accounts.calls.remove(&name) == Some(number);
        let is_set = self.accounts.alarms.get(&name).is_some_and(|alarm| alarm.number == number);
        if is_set {
            self.accounts.alarms.remove(&name);
        }
        self.check(is_open || is_set, || format!("{name} was completed for {number}, which is over"));
    }

    /// Deletes a courier that has only alarms, and has seen no fault.
    #[message]
    pub(in crate::testkit::workload) fn retire(&mut self, ctx: &mut Ctx<Self>) {
        if self.accounts.faults.is_empty() {
            ctx.delete();
        }
    }

    /// Returns the accounts, and the reminders that are due.
    #[message]
    pub(in crate::testkit::workload) fn report(&self, ctx: &Ctx<Self>) -> (Accounts, Vec<String>) {
        let (mut accounts, reminders) = (self.accounts.clone(), ctx.reminders());
        if !reminders.iter().map(|reminder| &reminder.name).eq(accounts.alarms.keys()) {
            accounts.faults.push(format!("the reminders are {reminders:?}, and the alarms {:?}", accounts.alarms));
        }
        // The time of the cluster can have gone back, because all its clocks differ.
        let soon = ctx.now() + Duration::from_secs(5);
        (
            accounts,
            reminders.into_iter().filter(|reminder| reminder.next <= soon).map(|reminder| reminder.name).collect(),
        )
    }

    fn check(&mut self, holds: bool, fault: impl FnOnce() -> String) {
        self.accounts.faults.extend((!holds && self.accounts.faults.len() < 4).then(fault));
    }
}

fn complete_later(name: String, number: u64, ctx: &mut Ctx<Courier>) {
    let call = async move { tokio::time::sleep(Duration::from_millis(number % 300)).await };
    ctx.complete_later(call, move |()| Rung { name, number });
}
