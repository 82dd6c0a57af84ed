//! Helpers for the tests of several subjects.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use casty::GroupId;
use casty::cluster::{Entities, Node};
use casty::storage::{LogStore, MemoryStores, StateStore, Stores};
use casty_tests::bank::Account;

/// Starts the entity type `account` on a node.
pub(crate) async fn accounts(node: &Node) -> Entities<Account> {
    node.entities("account").start().await.unwrap()
}

/// Stores that say that they are full when the test wants it.
#[derive(Default)]
pub(crate) struct Filling(pub(crate) AtomicBool);

impl Stores for Filling {
    fn log(&self, group: GroupId) -> io::Result<Arc<dyn LogStore>> {
        MemoryStores.log(group)
    }

    fn state(&self, group: GroupId) -> io::Result<Box<dyn StateStore>> {
        MemoryStores.state(group)
    }

    fn is_full(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
