//! The secret changes while the cluster serves.

use std::time::Duration;

use casty::cluster::{Client, ClientConfig, GroupId};
use casty::monitor::{FindingKind, Health, Status};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, insecure, node, ready};
use casty_tests::fault::PORT;
use casty_tests::health::{all_is_well, finding, finding_about, has, health_with};

use super::calls::Page;
use super::patient;

const OLD: &str = "the secret that has leaked";
const NEW: &str = "the secret that nobody knows";

/// Stops a node, and starts it with other settings at the same address.
async fn restart(
    cluster: &mut Cluster,
    place: usize,
    number: usize,
    settings: impl Fn(NodeConfig) -> NodeConfig,
) -> usize {
    cluster.take(place).shutdown().await;
    let config =
        insecure(&format!("node-{number}:{PORT}")).node_id(format!("node-{number}")).expected_size(3).groups(3);
    let config = config.net(cluster.network.of(number - 1)).seeds(cluster.live().map(|(_, node)| node.address()));
    cluster.add(node(settings(patient(config))).await)
}

async fn connects(cluster: &Cluster, secret: &str) -> bool {
    let config = ClientConfig::new(cluster.live().map(|(_, node)| node.address())).net(cluster.network.of(9));
    Client::connect(config.tls(Tls::insecure()).secret(secret)).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn three_rounds_of_restarts_change_the_secret_and_lose_no_write() {
    let mut cluster = Cluster::start_paused(3, |config| patient(config).secret(OLD)).await;
    let mut places = [0, 1, 2];
    let mut likes = 0;
    for (secret, second) in [(OLD, Some(NEW)), (NEW, Some(OLD)), (NEW, None)] {
        for number in 1..=3 {
            let settings =
                |config: NodeConfig| second.into_iter().fold(config.secret(secret), NodeConfig::second_secret);
            places[number - 1] = restart(&mut cluster, places[number - 1], number, settings).await;
            let node = cluster.node(places[number - 1]);
            ready(node).await;
            let pages = node.entities::<Page>("page").start().await.unwrap();
            health_with(node, |health| health.status == Status::Ok).await;
            likes += 1;
            assert_eq!(pages.entity("ann").like(0).await, Ok(likes));
        }
        if second.is_some() {
            finding(cluster.node(places[0]), Status::Ok, FindingKind::SecondSecret).await;
        }
        assert_eq!([connects(&cluster, OLD).await, connects(&cluster, NEW).await], [second.is_some(), true]);
    }
    finding(cluster.node(places[0]), Status::Ok, FindingKind::WrongSecretOffered).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_wrong_secret_is_reported_as_that_on_both_sides() {
    let mut cluster = Cluster::start_paused(3, |config| patient(config).secret(OLD)).await;
    all_is_well(cluster.node(0)).await;
    cluster.crash(2);
    let config =
        insecure(&format!("node-3:{PORT}")).node_id("node-3").expected_size(3).groups(3).net(cluster.network.of(2));
    let wrong = cluster.add(node(config.seeds([format!("node-1:{PORT}")]).secret(NEW)).await);
    // The report has to stay right when the first attempts are long past.
    tokio::time::sleep(Duration::from_secs(120)).await;
    finding_about(cluster.node(0), Status::Degraded, FindingKind::SecretsDiffer, &["node-3"]).await;
    assert!(cluster.node(0).monitor().cluster().await.health.headline.starts_with("node-3 has another secret."));
    finding(cluster.node(wrong), Status::Unknown, FindingKind::SecretsDiffer).await;

    let right = restart(&mut cluster, wrong, 3, |config| config.secret(OLD)).await;
    all_is_well(cluster.node(right)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_wrong_secret_does_not_recover_beside_the_nodes_that_refuse_it() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| patient(config).secret(OLD)).await;
    all_is_well(cluster.node(0)).await;
    cluster.crash(2);
    cluster.begin_restart_with(&folders, [2], |config| patient(config).secret(NEW)).await;
    eventually(DEADLINE, "the node has opened its data", || cluster.statuses().contains_key(&(2, GroupId::META))).await;
    let is_refused =
        |health: &Health| has(health, FindingKind::SecretsDiffer) && has(health, FindingKind::NodeUnreachable);
    let health = health_with(cluster.node(2), is_refused).await;
    assert!(health.findings.iter().all(|finding| !finding.remedy.contains("casty recover")), "{health}");
    let error = cluster.node(2).recover_group(GroupId::META).await.unwrap_err().to_string();
    assert!(error.contains("runs, and refuses the secret of this node"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn clients_change_their_secret_while_the_nodes_accept_both() {
    let nodes = "the secret of the nodes";
    let cluster =
        Cluster::start_paused(1, |config| config.secret(nodes).client_secret(OLD).second_client_secret(NEW)).await;
    assert!(connects(&cluster, OLD).await && connects(&cluster, NEW).await);
    assert!(!connects(&cluster, "the secret of another cluster").await);
}
