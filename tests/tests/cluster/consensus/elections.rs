//! Load and healed partitions must not cause elections.

use std::collections::{BTreeMap, BTreeSet};

use casty::GroupId;
use casty::cluster::GroupPlacement;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use futures_util::future::join_all;

const CALLERS: u64 = 32;
const WRITES_EACH: u64 = 63;
const ENTITIES: u64 = 4;

#[tokio::test(start_paused = true)]
async fn many_concurrent_calls_to_few_entities_are_answered_and_cause_no_election() {
    let cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    cluster.quiet().await;
    let before = cluster.terms();
    let callers = (0..CALLERS).map(|caller| {
        let accounts = accounts[caller as usize % 3].clone();
        tokio::spawn(async move {
            for n in 0..WRITES_EACH {
                let account = accounts.entity(format!("user-{}", (caller + n) % ENTITIES));
                account.deposit(Deposit { amount: 1 }).await.unwrap();
            }
        })
    });
    for caller in join_all(callers).await {
        caller.unwrap();
    }
    let balances = join_all((0..ENTITIES).map(|n| accounts[0].ask(format!("user-{n}"), GetBalance))).await;
    assert_eq!(balances.into_iter().map(Result::unwrap).sum::<u64>(), CALLERS * WRITES_EACH);
    assert_eq!(cluster.terms(), before);
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_node_causes_no_election_when_it_returns() {
    let cluster = Cluster::start(3).await;
    let isolated = cluster.leader_of(GroupId::META, 0).await;
    let others: Vec<_> = cluster.live().map(|(number, _)| number).filter(|number| *number != isolated).collect();
    cluster.isolate(isolated);
    eventually(DEADLINE, "the others lead all groups", || {
        let led = |number: usize| {
            let leaders = cluster.node(number).leaders();
            leaders
                .iter()
                .all(|(_, leader)| leader.as_ref().is_some_and(|leader| *leader != cluster.node(isolated).id()))
        };
        others.iter().all(|number| led(*number)) && cluster.leader_now(GroupId(1), isolated).is_none()
    })
    .await;
    let terms_of_others = || {
        let all = cluster.terms();
        all.into_iter().filter(|((number, _), _)| others.contains(number)).collect::<BTreeMap<_, _>>()
    };
    eventually(DEADLINE, "the other nodes agree on the terms", || {
        let (first, second) = (others[0], others[1]);
        cluster.node(first).groups().iter().all(|(group, status)| status.term == cluster.status(second, *group).term)
    })
    .await;
    let before = terms_of_others();
    cluster.network.heal();
    eventually(DEADLINE, "it knows all leaders", || {
        cluster.node(isolated).leaders().iter().all(|(_, leader)| leader.is_some())
    })
    .await;
    cluster.quiet().await;
    // The groups that the node should lead are handed back to it, which takes one term. If the node had started elections while
    // it was partitioned, the terms of all groups would have grown by the number of its failed attempts.
    let me = cluster.node(isolated).id();
    let leads = |at: &GroupPlacement| at.replicas.first() == Some(&me);
    let should_lead: BTreeSet<_> =
        cluster.node(isolated).placements().iter().filter(|at| leads(at)).map(|at| at.group).collect();
    for ((number, group), term) in terms_of_others() {
        let most = before[&(number, group)] + u64::from(should_lead.contains(&group));
        assert!(term <= most, "group {group} on node {number}: term {term} after {most}");
    }
}
