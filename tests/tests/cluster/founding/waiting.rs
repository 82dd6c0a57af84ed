//! The warnings of a node that starts.

use std::time::Duration;

use casty::cluster::Node;
use casty_tests::cluster::{DEADLINE, config, eventually, ready};
use casty_tests::log::Log;
use tokio::time::timeout;

const WARNING: &str = "still waits for its cluster";

/// How long a test checks that there is no warning. It would come after ten seconds.
const WATCHED: Duration = Duration::from_secs(12);

#[tokio::test]
async fn one_warning_tells_which_node_expects_what() {
    let log = Log::default();
    let _recording = log.record();
    let first = Node::start(config(1, 3)).await.unwrap();
    let second = Node::start(config(2, 4).seeds([first.address()])).await.unwrap();
    let waits = || log.lines_with(WARNING);
    eventually(DEADLINE, "both nodes warn", || waits().len() == 2).await;
    for warning in waits() {
        assert!(warning.contains("node-1 expects 3 nodes") && warning.contains("node-2 expects 4 nodes"), "{warning}");
    }
    first.shutdown().await;
    second.shutdown().await;
}

#[tokio::test]
async fn a_node_that_has_been_ready_does_not_warn_when_another_one_fails() {
    let log = Log::default();
    let _recording = log.record();
    let first = Node::start(config(1, 2)).await.unwrap();
    let second = Node::start(config(2, 2).seeds([first.address()])).await.unwrap();
    ready(&first).await;
    ready(&second).await;
    drop(second);
    assert!(timeout(WATCHED, first.ended()).await.is_err(), "the node continues to run");
    assert_eq!(log.lines_with(WARNING), [""; 0]);
}

#[tokio::test]
async fn a_node_warns_if_nodes_of_any_other_cluster_could_join_it() {
    for (config, warnings) in [(config(1, 1), 1), (config(1, 1).cluster_name("shop"), 0)] {
        let log = Log::default();
        let _recording = log.record();
        let _node = Node::start(config).await.unwrap();
        assert_eq!(log.lines_with("has the default name").len(), warnings);
    }
}
