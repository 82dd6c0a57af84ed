//! Listings of ids.

use std::collections::BTreeSet;

use casty::cluster::{Client, ClientConfig};
use casty::durable::{Ids, ScanError};
use casty::prelude::*;
use casty_tests::bank::{Account, Deposit, GetBalance};
use casty_tests::cluster::{Cluster, DEADLINE, steady};
use futures_util::{StreamExt, TryStreamExt, stream};

async fn create(accounts: &Entities<Account>, ids: &BTreeSet<String>) {
    let deposits = stream::iter(ids).map(|id| accounts.ask(id.as_str(), Deposit { amount: 1 }));
    deposits.buffer_unordered(256).try_for_each(async |_| Ok(())).await.unwrap();
}

async fn all(ids: Ids) -> Vec<String> {
    ids.map_ok(|id| id.as_str().to_owned()).try_collect().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_lists_the_ids_of_one_type_in_order_from_any_point() {
    let cluster = Cluster::start_with(3, steady).await;
    let accounts = cluster.entities::<Account>("account").await.remove(0);
    let odd = ["", "a", "a\0", "a/", "a/\u{10ffff}", "a0", "é"].map(str::to_owned);
    let ids: BTreeSet<_> = (0..60).map(|number| format!("a/{number}")).chain(odd).collect();
    create(&accounts, &ids).await;
    create(&cluster.entities::<Account>("other").await[0], &["a/other".to_owned()].into()).await;
    assert_eq!(accounts.entity("a/only read").balance(GetBalance).await, Ok(0));
    let client = Client::connect(ClientConfig::new([cluster.node(1).address()]).tls(Tls::insecure())).await.unwrap();
    let accounts = client.entities::<Account>("account").await.unwrap();
    for prefix in ["", "a", "a/", "a/5", "b"] {
        let wanted = || ids.iter().filter(|id| id.starts_with(prefix)).cloned();
        assert_eq!(all(accounts.ids(prefix)).await, wanted().collect::<Vec<_>>());
        for last in ["", "a", "a/5", "a/55x", "z"] {
            let rest: Vec<_> = wanted().filter(|id| id.as_str() > last).collect();
            assert_eq!(all(accounts.ids(prefix).after(last)).await, rest, "{prefix:?} after {last:?}");
        }
    }
    for (id, exists) in [("", true), ("a/7", true), ("a/other", false), ("a/only read", false)] {
        assert_eq!(accounts.exists(id).await, Ok(exists), "{id:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_continues_under_a_new_leader_and_fails_without_one() {
    let mut cluster = Cluster::start(3).await;
    let accounts = cluster.node(0).entities::<Account>("account").shards(1).start().await.unwrap();
    let ids: BTreeSet<_> = (0..600).map(|number| format!("{number:03}")).collect();
    create(&accounts, &ids).await;
    cluster.replicated(3).await;
    let leader = cluster.leader_of(accounts.group_of(""), 0).await;
    let caller = cluster.other_than(&[leader]);
    let accounts = cluster.node(caller).entities::<Account>("account").shards(1).start().await.unwrap();
    let (mut first, mut second) = (accounts.ids(""), accounts.ids(""));
    assert_eq!((first.next().await, second.next().await), (Some(Ok("000".into())), Some(Ok("000".into()))));

    cluster.crash(leader);
    // A busy machine may take longer for an election than a request waits for a leader.
    let elected = async { while accounts.exists("000").await.is_err() {} };
    tokio::time::timeout(DEADLINE, elected).await.expect("the group has a new leader");
    assert_eq!(all(first).await, ids.iter().skip(1).cloned().collect::<Vec<_>>());

    cluster.crash(cluster.other_than(&[leader, caller]));
    let mut rest: Vec<_> = second.collect().await;
    assert!(matches!(rest.pop(), Some(Err(ScanError::Unavailable { .. }))));
    assert!(rest.iter().zip(ids.iter().skip(1)).all(|(listed, id)| *listed == Ok(id.as_str().into())));
}
