//! A request of a client that crashes every node that handles it.

use casty::cluster::{Durability, Entities};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use casty_tests::gates::Gate;
use casty_tests::journal::*;
use tokio::time::timeout;

use super::support::{CLIENT, client, gateway};

/// Starts five nodes that all hold every group. Returns the cluster, and the entity type as each node sees it.
async fn five_nodes() -> (Cluster, Vec<Entities<Journal>>) {
    let whole = Durability::balanced().replicas(5);
    let cluster = Cluster::start_with(5, |config| config.link_timeout(DEADLINE).durability(whole.clone())).await;
    let journals = cluster.entities::<Journal>("journal").await;
    (cluster, journals)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_request_is_not_sent_to_a_third_leader_after_two_crashes() {
    let (mut cluster, all) = five_nodes().await;
    let client = client(&cluster).await;
    let journals = client.entities::<Journal>("journal").await.unwrap();
    // The first leader that crashes is also the gateway, the node to which the client is connected.
    let served_by = gateway(&cluster, &client).unwrap();
    let id = cluster.ids_led_by(served_by, &all[served_by], "deadly-to-clients").next().unwrap();
    let (gate, group, journal) = (Gate::of(&id), journals.group_of(&id), journals.entity(id.as_str()));
    let asking = tokio::spawn(async move { journal.append_later(AppendLater { n: 1 }).await });
    let mut lost = Vec::new();
    for times in 1..=2 {
        eventually(DEADLINE, "a node handles the request", || gate.entered() == times).await;
        let leader = cluster.leader_of(group, cluster.other_than(&lost)).await;
        cluster.crash(leader);
        lost.push(leader);
    }
    assert_eq!(lost[0], served_by);
    let end = timeout(DEADLINE, asking).await.unwrap().unwrap();
    assert!(matches!(&end, Err(AskError::Unknown { reason }) if reason.contains("two nodes were lost")), "{end:?}");
    assert_eq!(journals.entity(id.as_str()).entries(Entries).await, Ok(vec![]));
    assert_eq!(gate.entered(), 2, "the third leader was not asked");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_gateway_does_not_count_as_a_lost_leader() {
    let (mut cluster, all) = five_nodes().await;
    let client = client(&cluster).await;
    let journals = client.entities::<Journal>("journal").await.unwrap();
    let first = cluster.other_than(&[gateway(&cluster, &client).unwrap()]);
    let id = cluster.ids_led_by(first, &all[first], "harmless-to-clients").next().unwrap();
    let (gate, journal) = (Gate::of(&id), journals.entity(id.as_str()));
    let asking = tokio::spawn(async move { journal.append_later(AppendLater { n: 1 }).await });
    for moved in [false, true] {
        eventually(DEADLINE, "a leader handles the request", || gate.entered() > u64::from(moved)).await;
        let served_by = gateway(&cluster, &client).unwrap();
        cluster.network.sever(CLIENT, &cluster.node(served_by).address());
        let another = || gateway(&cluster, &client).is_some_and(|now| now != served_by);
        eventually(DEADLINE, "another node serves the client", another).await;
        if !moved {
            let leaving = cluster.take(first);
            timeout(DEADLINE, leaving.leave()).await.unwrap().unwrap();
            eventually(DEADLINE, "a node serves the client", || gateway(&cluster, &client).is_some()).await;
        }
    }
    // The group may move once more, and then its new leader runs the handler again.
    gate.open(100);
    assert_eq!(timeout(DEADLINE, asking).await.unwrap().unwrap(), Ok(1));
}
