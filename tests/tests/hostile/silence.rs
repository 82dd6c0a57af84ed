//! Strangers that connect and send nothing.

use casty::testkit::stranger::Stranger;
use futures_util::future::{join_all, try_join_all};

use crate::siege::Siege;

/// The number of simultaneous connections. It is much larger than the limit for connections in the handshake.
const STRANGERS: usize = 1_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_silent_connections_do_not_keep_other_nodes_from_joining() {
    let mut siege = Siege::begin().await;
    let address = siege.address();
    let mut strangers = siege.during(try_join_all((0..STRANGERS).map(|_| Stranger::connect(&address)))).await.unwrap();
    siege.join_node().await;
    siege.during(join_all(strangers.iter_mut().map(Stranger::closed))).await;
    siege.end().await;
}

/// A number of connections that is larger than the limit for connections in the handshake.
#[cfg(target_os = "linux")]
const FLOOD: usize = 500;

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_from_one_address_does_not_close_a_slow_connection_from_another() {
    let mut siege = Siege::begin().await;
    let address = siege.address();
    // On Linux, all addresses of 127.0.0.0/8 belong to this machine.
    let mut slow = Stranger::connect_from([127, 0, 0, 2].into(), &address).await.unwrap();
    let mut flood = siege.during(try_join_all((0..2 * FLOOD).map(|_| Stranger::connect(&address)))).await.unwrap();
    siege.during(join_all(flood.iter_mut().take(FLOOD).map(Stranger::closed))).await;
    slow.say(&Stranger::hello(crate::siege::CLUSTER, "slow").unwrap())
        .await
        .expect("the slow connection is still open");
    siege.end().await;
}
