//! All machines lose power while their nodes sync every write, and have their latest entries only in their journals.

use std::fs;
use std::path::Path;

use casty::admin::inspect;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, ready};
use casty_tests::fixtures::unpack;

use crate::support::accounts;

const USERS: u64 = 50;

const MARKER: &str = "journal an earlier start of the machine";

/// Returns a stopped cluster with accounts, and its folders as a loss of power would have left them.
async fn blackout() -> (Cluster, Folders) {
    let (folders, copies) = (Folders::new(3), Folders::new(3));
    let mut cluster = Cluster::start_in_with(&folders, casty_tests::cluster::steady).await;
    let accounts = accounts(cluster.node(0)).await;
    cluster.replicated(3).await;
    for user in 0..USERS {
        assert_eq!(accounts.ask(format!("user-{user}"), Deposit { amount: user }).await, Ok(user));
    }
    cluster.quiet_for_copies(&folders).await;
    for number in 0..3 {
        for file in ["casty.redb", "casty.journal"] {
            fs::copy(folders.path(number).join(file), copies.path(number).join(file)).unwrap();
        }
        fs::write(copies.path(number).join("unsynced"), MARKER).unwrap();
    }
    cluster.stop().await;
    (cluster, copies)
}

async fn assert_serves_all_accounts(cluster: &Cluster) {
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    let accounts = accounts(cluster.node(0)).await;
    for user in 0..USERS {
        let account = accounts.entity(format!("user-{user}"));
        assert_eq!(account.ask(Deposit { amount: 1 }).timeout(DEADLINE).await, Ok(user + 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_three_nodes_serve_all_answered_writes() {
    let (mut cluster, folders) = blackout().await;
    cluster.begin_restart(&folders, 0..2).await;
    assert_serves_all_accounts(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_damaged_journals_get_their_entries_from_the_last_one() {
    let (mut cluster, folders) = blackout().await;
    for journal in (0..2).map(|number| folders.path(number).join("casty.journal")) {
        let mut bytes = fs::read(&journal).unwrap();
        // This is in the first frame of each half.
        for start in [0, bytes.len() / 2] {
            bytes[start + 22] ^= 1;
        }
        fs::write(journal, bytes).unwrap();
    }
    let inspected = [0, 2].map(|number| inspect(folders.path(number)).unwrap().to_string().contains("may be missing"));
    assert_eq!(inspected, [true, false]);
    cluster.begin_restart(&folders, 0..3).await;
    assert_serves_all_accounts(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_does_not_know_of_its_lost_entries_gets_them_again() {
    let (folders, earlier) = (Folders::new(3), Folders::new(1));
    let mut cluster = Cluster::start_in_with(&folders, casty_tests::cluster::steady).await;
    let accounts = accounts(cluster.node(0)).await;
    cluster.replicated(3).await;
    cluster.quiet_for_copies(&folders).await;
    let copy = |from: &Path, to: &Path| {
        for file in ["casty.redb", "casty.journal", "unsynced"] {
            fs::copy(from.join(file), to.join(file)).unwrap();
        }
    };
    copy(folders.path(2), earlier.path(0));
    for user in 0..USERS {
        assert_eq!(accounts.ask(format!("user-{user}"), Deposit { amount: user }).await, Ok(user));
    }
    cluster.quiet().await;
    cluster.take(2).shutdown().await;
    copy(earlier.path(0), folders.path(2));
    cluster.begin_restart(&folders, [2]).await;
    ready(cluster.node(2)).await;
    // Node 0 has led a group all the time, and now needs node 2 for it.
    cluster.crash(1);
    assert_serves_all_accounts(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_synced_journal_of_the_fixture_is_read() {
    let folders = Folders::new(1);
    unpack("3e5f8880/synced.redb", &folders.path(0).join("casty.redb"));
    unpack("3e5f8880/synced.journal", &folders.path(0).join("casty.journal"));
    fs::write(folders.path(0).join("unsynced"), MARKER).unwrap();
    assert_serves_all_accounts(&Cluster::start_in(&folders).await).await;
}
