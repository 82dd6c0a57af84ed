//! Groups that have lost the majority of their replicas while the cluster lives.

use std::future::IntoFuture;

use casty::GroupId;
use casty::admin::{GroupRecovery, RecoverGroupError};
use casty::cluster::{Durability, Entities, NotReady};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually};
use futures_util::future::try_join_all;
use tokio::time::timeout;

use crate::disks::restarts::Tally;

const USERS: u64 = 60;

async fn with_accounts(cluster: &Cluster) -> Vec<Entities<Account>> {
    let accounts = cluster.entities::<Account>("account").await;
    for user in 0..USERS {
        assert_eq!(accounts[0].ask(format!("user-{user}"), Deposit { amount: user }).await, Ok(user));
    }
    cluster.quiet().await;
    accounts
}

/// Returns how many accounts have their money. The others are empty.
async fn intact(accounts: &Entities<Account>) -> u64 {
    let mut intact = 0;
    for user in 1..USERS {
        let balance = accounts.entity(format!("user-{user}")).balance(GetBalance).timeout(DEADLINE).await;
        assert!(balance == Ok(user) || balance == Ok(0), "user-{user}: {balance:?}");
        intact += u64::from(balance == Ok(user));
    }
    intact
}

/// Waits until nodes that have crashed are known to be unreachable, and recovers all groups that have lost their majority.
async fn recover_all(cluster: &Cluster, by: usize, live: usize) -> Vec<GroupRecovery> {
    let node = cluster.node(by);
    eventually(DEADLINE, "the crashed nodes are unreachable", || node.members().len() == live).await;
    let mut recovered = Vec::new();
    for placement in node.placements() {
        match node.recover_group(placement.group).await {
            Ok(recovery) => recovered.push(recovery),
            Err(error) => assert_eq!(error, RecoverGroupError::NotLost { group: placement.group }),
        }
    }
    recovered
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_neighbours_of_six_are_given_up_and_end_when_they_return() {
    let folders = Folders::new(6);
    let mut cluster = Cluster::start_in(&folders).await;
    let accounts = with_accounts(&cluster).await;
    cluster.crash(4);
    cluster.crash(5);
    let recovered = recover_all(&cluster, 0, 4).await;
    assert!(!recovered.is_empty());
    for recovery in &recovered {
        assert!(recovery.from.is_some() && (recovery.found, recovery.replicas) == (1, 3), "{recovery}");
    }
    let removed: usize = recovered.iter().map(|recovery| recovery.removed.len()).sum();
    assert_eq!(removed, 2, "each node is removed once: {recovered:?}");
    assert_eq!(intact(&accounts[1]).await, USERS - 1);
    cluster.begin_restart(&folders, [4, 5]).await;
    for returned in [4, 5] {
        let end = timeout(DEADLINE, cluster.node(returned).ended()).await;
        assert_eq!(end, Ok(NotReady::Removed));
        let stopped =
            timeout(DEADLINE, cluster.take(returned).shutdown_on_ctrl_c()).await.expect("no signal is needed");
        assert_eq!(stopped.unwrap_err().to_string(), NotReady::Removed.to_string());
    }
    cluster.start_again(&folders, [4, 5]).await;
    assert_eq!(intact(&accounts[2]).await, USERS - 1);

    // Their files may have the last copy of some writes.
    let names = std::fs::read_dir(folders.path(4)).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(names.filter(|name| name.to_string_lossy().contains("given-up")).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_meta_group_and_then_the_others_continue_on_the_last_nodes() {
    let mut cluster = Cluster::start(5).await;
    let sums = try_join_all(cluster.live().map(|(_, node)| node.replicate("sum", Tally::default()).into_future()));
    let sums = sums.await.unwrap();
    assert_eq!(sums[0].apply(20_u64).await, Ok(20));
    let accounts = with_accounts(&cluster).await;
    for crashed in [0, 1, 2] {
        cluster.crash(crashed);
    }
    let node = cluster.node(3);
    eventually(DEADLINE, "the meta group has no leader", || node.leader_id().is_none()).await;
    assert_eq!(node.recover_group(GroupId(1)).await, Err(RecoverGroupError::NoMeta));
    let unknown = GroupId(999);
    assert_eq!(node.recover_group(unknown).await, Err(RecoverGroupError::NoSuchGroup { group: unknown }));
    let recovered = recover_all(&cluster, 3, 2).await;
    assert_eq!((recovered[0].group, recovered[0].removed.len()), (GroupId::META, 3), "{recovered:?}");
    assert!(recovered[1..].iter().any(|recovery| recovery.from.is_some()), "{recovered:?}");
    assert!(
        recovered.iter().any(|recovery| recovery.from.is_none()),
        "some group was on lost nodes only: {recovered:?}"
    );
    let left = intact(&accounts[4]).await;
    assert!(left > 0 && left < USERS - 1, "{left}");
    assert!(recovered[1..].iter().all(|recovery| recovery.removed.is_empty()), "{recovered:?}");
    assert_eq!(sums[3].apply(1_u64).await, Ok(21));
    // The cluster admits new nodes, also with the names of lost ones.
    let joined = cluster.join(0, 5).await;
    let sum = cluster.node(joined).replicate("sum", Tally::default()).await.unwrap();
    assert_eq!(sum.apply(1_u64).await, Ok(22));
    cluster.replicated(3).await;
}

#[tokio::test(start_paused = true)]
async fn the_term_of_a_group_grows_when_it_is_recovered_empty_twice() {
    let mut cluster = Cluster::start_with(5, |config| config.durability(Durability::balanced().replicas(1))).await;
    let (group, mut before) = (GroupId(1), 0);
    for live in [4, 3] {
        let holder = cluster.leader_of(group, cluster.other_than(&[])).await;
        cluster.crash(holder);
        let by = cluster.other_than(&[]);
        let recovered = recover_all(&cluster, by, live).await;
        assert!(recovered.iter().any(|recovery| recovery.group == group && recovery.from.is_none()), "{recovered:?}");
        cluster.settled_on(&cluster.live().map(|(number, _)| number).collect::<Vec<_>>()).await;
        let term = cluster.status(cluster.leader_of(group, by).await, group).term;
        assert!(term > before + 100, "term {term} after {before}");
        before = term;
    }
}
