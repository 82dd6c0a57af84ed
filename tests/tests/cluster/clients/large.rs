//! Large replies to clients.

use casty_tests::bulk::*;
use casty_tests::cluster::{Cluster, DEADLINE, steady};
use futures_util::future::join_all;

use super::support::{client, gateway};

const REPLY_BYTES: usize = 12 << 20;

const REPLIES: usize = 50;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_calls_are_answered_while_many_large_replies_arrive() {
    let cluster = Cluster::start_with(3, steady).await;
    cluster.entities::<Library>("library").await;
    let client = client(&cluster).await;
    let libraries = client.entities::<Library>("library").await.unwrap();
    let served_by = gateway(&cluster, &client);
    let fetching = (0..REPLIES).map(|n| {
        let library = libraries.entity(format!("library-{n}"));
        async move { library.fetch(Fetch { bytes: REPLY_BYTES }).timeout(3 * DEADLINE).await.map(|text| text.len()) }
    });
    let fetching = tokio::spawn(join_all(fetching));
    let mut pings = 0;
    while !fetching.is_finished() {
        assert_eq!(libraries.entity(format!("other-{pings}")).ping(Ping).await, Ok(true));
        pings += 1;
    }
    assert_eq!(fetching.await.unwrap(), vec![Ok(REPLY_BYTES); REPLIES]);
    println!("{pings} small calls were answered during {REPLIES} large ones");
    assert_eq!(gateway(&cluster, &client), served_by, "the client kept its gateway");
}
