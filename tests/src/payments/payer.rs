//! The entity that makes the payments.

use std::time::Duration;

use casty::data::Map;
use casty::durable::{GaveUp, Retry, Run, When};
use casty::prelude::*;

use super::provider::{Cause, History, Payment, Provider};

/// The name of the entity type.
pub(crate) const PAYER: &str = "payer";

/// How often a purchase pays for each cause.
pub(super) const OWED: [(Cause, usize); 10] = [
    (Cause::KeyedRequest, 1),
    (Cause::AttemptUndo, 1),
    (Cause::Reminder, 1),
    (Cause::Post, 1),
    (Cause::Twin, 2),
    (Cause::Child, 1),
    (Cause::ChildUndo, 1),
    (Cause::Item(0), 1),
    (Cause::Item(1), 1),
    (Cause::ItemUndo, 2),
];

/// The payment that a caller orders without a request key.
pub(crate) const UNKEYED: Payment = Payment { number: 0, cause: Cause::Unsolvable(History::PlainAsk) };

#[persistent(maps(receipts, queue))]
#[derive(Default)]
pub(crate) struct Payer {
    receipts: Map<u64, Payment>,
    queue: Map<u64, Payment>,
    /// It is 0 at the restore point, 1 in the lost time, and 2 after the restore.
    payee: u32,
    /// Makes the table large enough to split.
    ballast: String,
}

fn provider_of(flow: &Run<'_, Payer>) -> Provider {
    Provider::clone(&flow.provided().expect("the node provides it"))
}

#[actor(name = "tests.Payer", messages = "tests.payer")]
impl Payer {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    pub(crate) fn grow(&mut self, bytes: usize) {
        self.ballast = "x".repeat(bytes);
    }

    #[message]
    pub(crate) fn set_payee(&mut self, payee: u32) {
        self.payee = payee;
    }

    #[flow(at_once = 4)]
    pub(crate) async fn pay(flow: &mut Run<'_, Self>, payment: Payment) -> Result<(), GaveUp> {
        let provider = provider_of(flow);
        flow.attempt("pay", Retry::forever(), |it| provider.clone().pay(it.key.to_string(), payment)).await?;
        flow.with("receipt", |payer, _| payer.receipts.push(payment)).await;
        Ok(())
    }

    /// Makes all payments of `OWED`. It always fails, so that its undos run too.
    #[flow]
    pub(crate) async fn purchase(flow: &mut Run<'_, Self>, number: u32) -> Result<(), ()> {
        let provider = provider_of(flow);
        let me = flow.entity::<Self>(PAYER, flow.id());
        let desk = flow.entity::<Self>(PAYER, format!("desk-{}", number % 3));
        let payment = |cause| Payment { number, cause };
        let pay = |cause| Pay { payment: payment(cause) };

        flow.with("begin", |_, ctx| {
            ctx.remind("pay", When::after(Duration::from_millis(100)), pay(Cause::Reminder));
            ctx.post(&me, pay(Cause::Post));
            ctx.begin(pay(Cause::Twin));
            ctx.begin(pay(Cause::Twin));
        })
        .await;

        let charge = |key: String, cause| provider.clone().pay(key, payment(cause));
        flow.attempt("charge", Retry::forever(), |it| charge(it.key.to_string(), Cause::KeyedRequest))
            .undo_with(|undo| charge(undo.key.to_string(), Cause::AttemptUndo))
            .await
            .map_err(drop)?;
        let _ = flow.child(&desk, pay(Cause::Child)).undo(pay(Cause::ChildUndo)).await;
        let items = vec![(desk.clone(), pay(Cause::Item(0))), (desk.clone(), pay(Cause::Item(1)))];
        flow.children("items", 1 + number as usize % 2, items).undo(pay(Cause::ItemUndo)).await;

        flow.until("begun", When::after(Duration::MAX), |payer| payer.receipts.len() >= 4).await;
        Err(())
    }

    /// Waits for a payee, and then pays in the ways whose keys cannot be right after a restore.
    #[flow]
    pub(crate) async fn gamble(flow: &mut Run<'_, Self>) -> Result<(), ()> {
        let provider = provider_of(flow);
        let me = flow.entity::<Self>(PAYER, flow.id());
        let payment = |number, history| Payment { number, cause: Cause::Unsolvable(history) };
        let charge = |key: String, number, history| provider.clone().pay(key, payment(number, history));

        flow.until("named", When::after(Duration::MAX), |payer| payer.payee > 0).await;
        let payee = flow.with("payee", |payer, _| payer.payee).await;
        flow.attempt("pay", Retry::forever(), |it| charge(it.key.to_string(), payee, History::PayeeFromState))
            .await
            .map_err(drop)?;

        let entry = flow.with("counter", |payer, _| payer.queue.push(payment(payee, History::RewoundCounter))).await;
        let _ = flow.child(&me, PayEntry { entry, nonce: 0 }).await;
        let entry = flow.with("value", |payer, _| payer.queue.push(payment(0, History::NewValue))).await;
        let _ = flow.child(&me, PayEntry { entry, nonce: payee }).await;

        flow.attempt("hold", Retry::forever(), |it| charge(it.key.to_string(), 0, History::VoidedKey))
            .undo_with(|undo| provider.clone().void(undo.step_key.to_string()))
            .await
            .map_err(drop)?;
        if payee == 1 { Err(()) } else { Ok(()) }
    }

    /// Pays an entry of the queue. `nonce` only changes the message, as a timestamp would.
    #[flow]
    async fn pay_entry(flow: &mut Run<'_, Self>, entry: u64, nonce: u32) -> Result<u32, GaveUp> {
        let provider = provider_of(flow);
        let payment = flow.with("read", |payer, _| payer.queue.get(entry).expect("it was pushed")).await;
        flow.attempt("pay", Retry::forever(), |it| provider.clone().pay(it.key.to_string(), payment)).await?;
        Ok(nonce)
    }
}
