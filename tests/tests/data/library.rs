//! The actors of these tests.

use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;

use casty::cluster::Node;
use casty::data::{Entry, Map, SortKey};
use casty::prelude::*;
use casty_tests::cluster::{DEADLINE, eventually};

#[persistent(maps(lines, files), index(length: u64 = Self::length))]
#[derive(Default)]
pub(crate) struct Ledger {
    cents: i64,
    lines: Map<u64, i64>,
    files: Map<String, Vec<u8>>,
}

/// How a handler ends after its changes.
#[message]
#[derive(Clone, Copy)]
pub(crate) enum End {
    Well,
    Error,
    Panic,
}

#[actor(name = "data.Ledger", undo_on_err)]
impl Ledger {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    fn length(&self) -> Option<u64> {
        Some(self.lines.len() as u64).filter(|length| *length > 0)
    }

    /// Replies with the key of the last line.
    #[message]
    pub(crate) fn book(&mut self, amounts: Range<i64>, end: End) -> Result<u64, ()> {
        self.cents += amounts.clone().sum::<i64>();
        let last = amounts.map(|cents| self.lines.push(cents)).fold(0, u64::max);
        match end {
            End::Well => Ok(last),
            End::Error => Err(()),
            End::Panic => panic!("after its changes"),
        }
    }

    #[message]
    pub(crate) fn take_first(&mut self, count: usize) -> Vec<i64> {
        (0..count).filter_map(|_| self.lines.pop_first()).map(|(_, cents)| cents).collect()
    }

    #[message]
    pub(crate) fn statement(&self, before: u64, count: usize) -> Vec<(u64, i64)> {
        self.lines.range(..before).rev().take(count).collect()
    }

    #[message]
    pub(crate) fn lines(&self) -> usize {
        self.lines.len()
    }

    /// Replies with the balance, the number of lines, and their sum.
    #[message]
    pub(crate) fn totals(&self) -> (i64, usize, i64) {
        (self.cents, self.lines.len(), self.lines.iter().map(|(_, cents)| cents).sum())
    }

    #[message]
    pub(crate) fn file(&mut self, names: Vec<String>, bytes: usize) {
        self.cents += 1;
        self.files.extend(names.into_iter().map(|name| (name, vec![7; bytes])));
    }

    #[message]
    pub(crate) fn unfile(&mut self, name: String) -> bool {
        self.files.remove(name).is_some()
    }

    #[message]
    pub(crate) fn names(&self, prefix: String) -> Vec<String> {
        self.files.prefix(prefix).map(|(name, _)| name).collect()
    }

    #[message]
    pub(crate) fn forget_lines(&mut self) {
        self.lines.clear();
    }

    #[message]
    pub(crate) fn close(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }
}

#[message]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, SortKey)]
pub(crate) enum Status {
    #[default]
    Held,
    Paid,
    Refused,
}

#[persistent(index(status, placed: (String, Reverse<Duration>) = Self::placed, tag: String = Self::tags))]
#[derive(Default)]
pub(crate) struct Order {
    customer: String,
    at: Duration,
    status: Status,
    tags: Vec<String>,
}

#[actor(name = "data.Order", undo_on_err)]
impl Order {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    fn placed(&self) -> Option<(String, Reverse<Duration>)> {
        (self.status != Status::Refused).then(|| (self.customer.clone(), Reverse(self.at)))
    }

    fn tags(&self) -> Vec<String> {
        assert!(!self.tags.iter().any(|tag| tag == "panic"), "in the function of an index");
        self.tags.clone()
    }

    #[message]
    pub(crate) fn place(&mut self, customer: String, second: u64) {
        self.customer = customer;
        self.at = Duration::from_secs(second);
    }

    #[message]
    pub(crate) fn settle(&mut self, status: Status, stands: bool) -> Result<(), ()> {
        self.status = status;
        if stands { Ok(()) } else { Err(()) }
    }

    #[message]
    pub(crate) fn label(&mut self, tags: Vec<String>) {
        self.tags = tags;
    }

    #[message]
    pub(crate) fn get_second(&self) -> u64 {
        self.at.as_secs()
    }

    #[message]
    pub(crate) fn cancel(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    /// Counts the orders of its customer.
    #[message]
    pub(crate) async fn count_siblings(&self, ctx: &Ctx<Self>) -> usize {
        ctx.entities::<Self>("order")
            .await
            .unwrap()
            .index(Self::BY_PLACED)
            .prefix(&self.customer)
            .count()
            .await
            .unwrap()
    }
}

pub(crate) fn order_id(number: u64) -> String {
    format!("order-{number:04}")
}

/// Places orders, each at the second of its number, for `ann`, `anna` and `bob` in turn.
pub(crate) async fn place(orders: &Entities<Order>, numbers: Range<u64>) {
    let place = async |number: u64| {
        let customer = ["ann", "anna", "bob"][number as usize % 3].to_owned();
        orders.entity(order_id(number)).place(customer, number).await.unwrap();
    };
    futures_util::future::join_all(numbers.map(place)).await;
}

/// Returns the numbers of these orders.
pub(crate) fn numbers<T>(entries: &[Entry<T>]) -> Vec<u64> {
    entries.iter().map(|entry| entry.id.as_str()["order-".len()..].parse().unwrap()).collect()
}

/// Waits until a node has removed all dropped maps, and has this number of entries.
pub(crate) async fn swept(node: &Node, entries: usize) {
    eventually(DEADLINE, "only the entries of living maps are left", || {
        node.entries_of_maps().unwrap() == Some(entries)
    })
    .await;
}
