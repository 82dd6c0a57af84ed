//! The log of a healthy cluster.

use std::net::TcpListener;

use casty::cluster::Node;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, insecure, ready};
use casty_tests::log::Log;
use futures_util::future::join_all;

use crate::machines::store::{Put, names};

#[tokio::test]
async fn nodes_that_start_and_move_replicas_log_no_failed_handshakes_and_nothing_of_openraft() {
    let (mut cluster, log) = (Cluster::empty().await, Log::default());
    let _recording = log.record_with("info");
    let free = |_| TcpListener::bind("127.0.42.3:0").or_else(|_| TcpListener::bind("127.0.0.1:0")).unwrap();
    let addresses = [(); 4].map(free).map(|listener| listener.local_addr().unwrap().to_string());
    let start = async |number: usize| {
        let config = insecure(&addresses[number]).node_id(format!("node-{number}")).cluster_name("quiet");
        Node::start(config.expected_size(3).seeds(addresses[..3].to_vec())).await.unwrap()
    };
    let first = start(0).await;
    for node in [first].into_iter().chain(join_all([1, 2].map(start)).await) {
        cluster.add(node);
    }
    join_all(cluster.live().map(|(_, node)| ready(node))).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[0].ask("alice", Deposit { amount: 5 }).await, Ok(5));
    let machine = names(&cluster, &[0, 1, 2]).await.remove(1);
    machine.apply(Put::Nonsense).await.unwrap_err();
    machine.compact().await.unwrap();
    cluster.add(start(3).await);
    ready(cluster.node(3)).await;
    assert_eq!([log.lines_with("handshake"), log.lines_with("cannot link")].concat(), [""; 0]);
    cluster.take(0).leave().await.unwrap();
    cluster.stop().await;
    assert_eq!(log.lines_with("openraft"), [""; 0]);
    assert_ne!(log.lines_with("a state machine panicked").len(), 0, "code that openraft calls keeps its log");
}
