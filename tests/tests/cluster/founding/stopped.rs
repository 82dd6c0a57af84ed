//! Nodes that are shut down while they start, or at once.

use std::time::Duration;

use casty::Shutdown;
use casty::cluster::{Node, NotReady};
use casty_tests::cluster::{config, ready};
use casty_tests::log::Log;
use futures_util::FutureExt;

fn at_once() -> Shutdown {
    Shutdown::new().reject().stop_within(Duration::ZERO)
}

#[tokio::test]
async fn a_shutdown_while_the_groups_open_is_no_failure() {
    let (log, folder) = (Log::default(), tempfile::tempdir().unwrap());
    let _recording = log.record();
    let start = async || Node::start(config(1, 1).data_dir(folder.path())).await.unwrap();
    let first = start().await;
    ready(&first).await;
    first.shutdown().await;
    for how in [Shutdown::new(), at_once()] {
        let node = start().await;
        node.shutdown_with(&how).await;
        assert_eq!(node.ready().await, Err(NotReady::ShutDown));
        assert_eq!(node.ended().now_or_never(), None);
    }
    ready(&start().await).await;
    assert_eq!(log.lines_with("ERROR"), [""; 0]);
}

#[tokio::test]
async fn a_node_that_was_stopped_at_once_does_not_serve() {
    let node = Node::start(config(1, 1)).await.unwrap();
    ready(&node).await;
    node.shutdown_with(&at_once()).await;
    assert!(!node.is_serving());
}
