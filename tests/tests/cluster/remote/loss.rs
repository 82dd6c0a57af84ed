//! Tests failures of nodes and links.

use std::time::{Duration, Instant};

use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};

use super::support::{Echo, Note, echo, gated, reached, transferred};

#[tokio::test(start_paused = true)]
async fn a_pending_ask_fails_immediately_when_the_node_crashes() {
    let mut cluster = Cluster::start(2).await;
    let (gate, near, far) = gated(&cluster).await;
    let caller = far.clone();
    let asking = tokio::spawn(async move { caller.wait(1).timeout(DEADLINE).await });
    eventually(DEADLINE, "the handler waits", || gate.entered() == 1).await;
    drop(near);
    let started = Instant::now();
    cluster.crash(0);
    let end = asking.await.unwrap();
    assert!(matches!(end, Err(AskError::Unknown { .. } | AskError::Unavailable { .. } | AskError::Stopped)), "{end:?}");
    assert!(started.elapsed() < DEADLINE / 4, "notified after {:?}", started.elapsed());
    // From now on, messages are refused before they are sent.
    eventually(DEADLINE, "the link is gone", || far.try_send(Note(2)).is_err()).await;
    assert!(matches!(far.half(2).await, Err(AskError::Unavailable { .. })));
    assert!(matches!(far.send(Note(3)).await, Err(SendError::Unavailable { message: Note(3), .. })));
}

#[tokio::test(start_paused = true)]
async fn a_pending_ask_fails_immediately_when_the_link_breaks() {
    for (from, to) in [(1, 0), (0, 1)] {
        let cluster = Cluster::start(2).await;
        let (gate, _near, far) = gated(&cluster).await;
        let caller = far.clone();
        let asking = tokio::spawn(async move { caller.wait(1).timeout(DEADLINE).await });
        eventually(DEADLINE, "the handler waits", || gate.entered() == 1).await;
        let started = Instant::now();
        cluster.network.sever(from, &cluster.node(to).address());
        let end = asking.await.unwrap();
        assert!(matches!(end, Err(AskError::Unknown { .. })), "{end:?}");
        assert!(started.elapsed() < Duration::from_secs(5), "notified after {:?}", started.elapsed());
        gate.open(10);
        reached(&far).await;
    }
}

#[tokio::test(start_paused = true)]
async fn references_to_a_crashed_node_do_not_reach_its_replacement() {
    let mut cluster = Cluster::start(2).await;
    let (_near, far) = echo(&cluster).await;
    assert_eq!(far.half(2).await, Ok(1));
    cluster.crash(0);
    let seed = cluster.node(1).address();
    let config = casty_tests::cluster::config(1, 2).seeds([seed]);
    let again = casty_tests::cluster::node(config).await;
    let number = cluster.add(again);
    let near = cluster.node(number).spawn(Echo::default()).await.unwrap();
    let new = transferred(&cluster, number, 1, &near);
    reached(&new).await;
    assert!(
        matches!(far.half(2).await, Err(AskError::Unavailable { .. })),
        "the reference must not reach the new node"
    );
}
