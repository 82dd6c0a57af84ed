//! Tests of groups that split while the cluster runs.

mod busy;
mod calls;
mod causes;
mod obstacles;
mod recovery;

use casty::cluster::{Node, NodeConfig};
use casty_tests::bank::{Deposit, GetBalance};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::support::accounts;

fn one_group(config: NodeConfig) -> NodeConfig {
    config.groups(1)
}

/// Deposits its number into each of so many accounts.
async fn deposit(node: &Node, users: u64) {
    let accounts = accounts(node).await;
    let deposits = stream::iter(0..users).map(|user| accounts.ask(format!("user-{user}"), Deposit { amount: user }));
    deposits.buffer_unordered(64).try_for_each(async |_| Ok(())).await.unwrap();
}

/// Returns how often each account has got its deposit. The first account, whose number is 0, is left out.
async fn rounds(node: &Node, users: u64) -> Vec<u64> {
    let accounts = &accounts(node).await;
    let of = async |user| accounts.ask(format!("user-{user}"), GetBalance).await.unwrap() / user;
    stream::iter(1..users).map(of).buffered(64).collect().await
}

async fn assert_rounds(node: &Node, users: u64, expected: u64) {
    assert_eq!(rounds(node, users).await, vec![expected; users as usize - 1]);
}
