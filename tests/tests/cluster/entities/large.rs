//! Many large replies at the same time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use casty::cluster::Kind;
use casty_tests::bulk::*;
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready, steady};
use futures_util::future::join_all;

const REPLY_BYTES: usize = 8 << 20;

const REPLIES: usize = 64;

/// The worker threads of the test, on which all nodes run.
const WORKERS: usize = 2;

/// The maximum number of replies that three leaders create for a node that receives none. A leader begins no reply once 48 MiB
/// wait. Until then it may have begun two for each worker thread, which is the limit for handlers that may block.
const CREATED_MAX: usize = 3 * ((48 << 20) / REPLY_BYTES - 1 + 2 * WORKERS);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_wait_for_a_node_that_receives_no_replies_while_other_nodes_are_served() {
    let mut cluster = Cluster::start_with(3, steady).await;
    let seed = cluster.node(0).address();
    let reader = node(steady(config(9, 3)).observer().seeds([seed]).net(cluster.network.of(3))).await;
    ready(&reader).await;
    let reader = cluster.add(reader);
    let libraries = cluster.entities::<Library>("library").await;
    let (all, others) = (libraries[reader].clone(), libraries[0].clone());
    for leader in 0..3 {
        cluster.hold(leader, reader, Kind::REPLY);
    }
    let before = made("held-");
    let ended = Arc::new(AtomicUsize::new(0));
    let fetching = (0..REPLIES).map(|n| {
        let (library, ended) = (all.entity(format!("held-{n}")), ended.clone());
        async move {
            let text = library.fetch(Fetch { bytes: REPLY_BYTES }).timeout(Duration::from_secs(60)).await;
            ended.fetch_add(1, Ordering::Relaxed);
            text
        }
    });
    let asking = tokio::spawn(join_all(fetching));
    eventually(DEADLINE, "the first replies are created", || made("held-") > before).await;
    // Each entity still answers the other nodes, however many requests of the reader wait. Continue until no new replies are
    // created, because then all remaining handlers wait.
    let mut seen = 0;
    while made("held-") > seen {
        seen = made("held-");
        for _ in 0..5 {
            let pings = (0..REPLIES).map(|n| {
                let library = others.entity(format!("held-{n}"));
                async move { library.ping(Ping).await }
            });
            assert!(join_all(pings).await.iter().all(|answer| *answer == Ok(true)));
        }
    }
    assert_eq!(ended.load(Ordering::Relaxed), 0, "the replies are held back");
    assert!(made("held-") - before <= CREATED_MAX, "{} replies were created", made("held-") - before);
    cluster.network.heal();
    let texts = asking.await.unwrap();
    assert!(texts.iter().all(|text| text.as_ref().is_ok_and(|text| text.len() == REPLY_BYTES)));
}
