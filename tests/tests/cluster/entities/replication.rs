//! The replication settings of nodes and entity types.

use std::time::Duration;

use casty::GroupId;
use casty::cluster::{Acknowledge, Durability};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};

/// The time within which a write is answered if it does not wait for a quorum. A write that waits is never answered here.
const AT_ONCE: Duration = Duration::from_millis(200);

#[tokio::test(start_paused = true)]
async fn groups_have_the_configured_number_of_replicas() {
    for replicas in [1, 3, 5] {
        let replication = Durability::balanced().replicas(replicas);
        let cluster = Cluster::start_with(5, |config| config.durability(replication.clone())).await;
        let data = cluster.node(0).placements().into_iter().filter(|at| at.group != GroupId::META);
        assert!(data.clone().count() > 0 && data.into_iter().all(|at| at.replicas.len() == replicas));
    }
}

/// Partitions node 0, deposits 1 into an account whose group node 0 leads, and returns whether the deposit was answered.
async fn answered_alone(cluster: &Cluster, accounts: &casty::cluster::Entities<Account>) -> bool {
    let id = cluster.ids_led_by(0, accounts, "account").next().expect("node 0 leads some group");
    let account = accounts.entity(id);
    // Load the account first, so that only the write has to wait.
    account.balance(GetBalance).timeout(DEADLINE).await.expect("the account answers");
    cluster.isolate(0);
    let answer = account.deposit(Deposit { amount: 1 }).timeout(AT_ONCE).await;
    cluster.network.heal();
    eventually(DEADLINE, "every group is led again", || {
        (0..3).all(|number| cluster.node(number).leaders().iter().all(|(_, leader)| leader.is_some()))
    })
    .await;
    answer.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_waits_for_the_quorum_if_its_entity_type_is_configured_so() {
    let by_default = [Durability::balanced(), Durability::high_performance()];
    for (replication, acknowledge) in by_default.into_iter().zip([Acknowledge::Quorum, Acknowledge::Leader]) {
        let other = match acknowledge {
            Acknowledge::Leader => Acknowledge::Quorum,
            Acknowledge::Quorum => Acknowledge::Leader,
        };
        let cluster = Cluster::start_with(3, |config| config.durability(replication.clone())).await;
        let default = cluster.node(0).entities::<Account>("as-all").start().await.unwrap();
        let custom = cluster.node(0).entities::<Account>("of-its-own").acknowledge(other).start().await.unwrap();
        for (accounts, acknowledge) in [(&default, acknowledge), (&custom, other)] {
            let mut answered = false;
            for _ in 0..5 {
                // On a busy machine, the node may notice that it is partitioned before it handles the deposit.
                answered |= answered_alone(&cluster, accounts).await;
            }
            assert_eq!(answered, acknowledge == Acknowledge::Leader, "{accounts:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn early_answered_writes_are_applied_once_while_their_leader_runs() {
    let cluster = Cluster::start_with(3, |config| config.durability(Durability::high_performance())).await;
    let accounts = cluster.entities::<Account>("account").await;
    for round in 1..=50 {
        for user in 0..8 {
            let account = accounts[user % 3].entity(format!("user-{user}"));
            assert_eq!(account.deposit(Deposit { amount: 1 }).timeout(DEADLINE).await, Ok(round));
            assert_eq!(account.balance(GetBalance).timeout(DEADLINE).await, Ok(round), "a reader sees it");
        }
    }
    cluster.quiet().await;
    for user in 0..8 {
        let account = accounts[0].entity(format!("user-{user}"));
        assert_eq!(account.balance(GetBalance).timeout(DEADLINE).await, Ok(50));
    }
}
