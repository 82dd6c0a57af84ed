//! Entities with a map and with an index.

use casty::data::Map;
use casty::prelude::*;

/// The size of an entry.
const LINE_BYTES: usize = 100;

/// How many entries one handler adds or removes while a map is prepared.
const STEP: u64 = 10_000;

/// How many entities have each value of the index.
pub const FOUND: usize = 20;

#[persistent(maps(lines))]
pub struct History {
    lines: Map<u64, String>,
}

#[actor(name = "counts.History")]
impl History {
    fn new(_: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    #[message]
    pub fn push(&mut self, line: String) -> u64 {
        self.lines.push(line)
    }

    #[message]
    pub fn page(&self) -> u64 {
        self.lines.iter().rev().take(50).count() as u64
    }

    /// Takes the first entry of a queue, which keeps its length.
    #[message]
    pub fn rotate(&mut self) -> u64 {
        self.lines.pop_first().map_or(0, |(_, line)| self.lines.push(line))
    }

    #[message]
    fn prepare(&mut self, added: u64, bytes: usize, removed: u64) {
        (0..added).for_each(|_| _ = self.lines.push("x".repeat(bytes)));
        (0..removed).for_each(|_| _ = self.lines.pop_first());
    }
}

#[persistent(index(customer))]
pub struct Order {
    customer: Option<usize>,
}

#[actor(name = "counts.Order")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self { customer: None }
    }

    #[message]
    pub fn assign(&mut self, customer: usize) -> u64 {
        self.customer = Some(customer);
        0
    }
}

pub fn line() -> String {
    "x".repeat(LINE_BYTES)
}

/// Adds entries to a map, and removes the first of them.
pub async fn fill(history: EntityRef<History>, added: u64, removed: u64) -> Result<u64, BoxError> {
    for done in (0..added).step_by(STEP as usize) {
        history.prepare(STEP.min(added - done), LINE_BYTES, 0).await?;
    }
    for done in (0..removed).step_by(STEP as usize) {
        history.prepare(0, 0, STEP.min(removed - done)).await?;
    }
    // An entity frees the entries of its last write when its next handler begins.
    Ok(history.page().await?)
}

pub async fn look_up(orders: &Entities<Order>, customer: usize) -> Result<u64, BoxError> {
    match orders.index(Order::BY_CUSTOMER).at(Some(customer)).all().await?.len() {
        FOUND => Ok(0),
        found => Err(format!("a look-up has found {found} orders").into()),
    }
}
