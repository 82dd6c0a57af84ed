//! Helpers for the tests of several subjects.

use casty::cluster::{Entities, Node};
use casty_tests::bank::Account;

/// Starts the entity type `account` on a node.
pub(crate) async fn accounts(node: &Node) -> Entities<Account> {
    node.entities("account").start().await.unwrap()
}
