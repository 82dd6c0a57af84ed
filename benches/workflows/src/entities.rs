//! The application that the nodes run.

use std::convert::Infallible;

use casty::durable::{GaveUp, Retry, Run};
use casty::prelude::*;

#[persistent]
pub struct Account {
    cents: i64,
}

#[actor(name = "bench.Account", messages = "bench.account")]
impl Account {
    fn new(_: EntityId) -> Self {
        Self { cents: 0 }
    }

    #[message]
    pub fn add(&mut self, cents: i64) -> i64 {
        self.cents += cents;
        self.cents
    }

    #[message]
    pub fn cents(&self) -> i64 {
        self.cents
    }
}

/// The entity of one workflow.
#[persistent]
pub struct Job {}

#[actor(name = "bench.Job", messages = "bench.job")]
impl Job {
    fn new(_: EntityId) -> Self {
        Self {}
    }

    /// Adds the numbers from 1 to `count`. Unlike a `with`, an `attempt` begins only after the step before it is synced.
    #[flow]
    pub async fn steps(flow: &mut Run<'_, Self>, count: u64) -> Result<u64, GaveUp> {
        let mut sum = 0;
        for number in 1..=count {
            sum += flow.attempt("step", Retry::forever(), |_| async move { Ok::<_, Infallible>(number) }).await?;
        }
        Ok(sum)
    }

    #[flow]
    pub async fn transfer(flow: &mut Run<'_, Self>, from: EntityId, to: EntityId) {
        let from = flow.entity::<Account>("account", from);
        let to = flow.entity::<Account>("account", to);
        flow.call(&from, Add { cents: -1 }).undo(Add { cents: 1 }).await;
        flow.call(&to, Add { cents: 1 }).await;
    }
}

#[persistent(index(customer))]
pub struct Order {
    customer: Option<u64>,
}

#[actor(name = "bench.Order", messages = "bench.order")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self { customer: None }
    }

    #[message]
    pub fn place(&mut self, customer: u64) {
        self.customer = Some(customer);
    }
}

#[persistent]
pub struct Document {
    text: String,
}

#[actor(name = "bench.Document", messages = "bench.document")]
impl Document {
    fn new(_: EntityId) -> Self {
        Self { text: String::new() }
    }

    #[message]
    pub fn put(&mut self, text: String) {
        self.text = text;
    }

    #[message]
    pub fn text(&self) -> String {
        self.text.clone()
    }
}
