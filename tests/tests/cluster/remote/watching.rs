//! Tests watching actors on other nodes: a watcher is notified exactly once.

use std::sync::{Arc, Mutex};

use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use tokio::time::timeout;

use super::support::{Echo, Watcher, echo, transferred};

type Notifications = Arc<Mutex<Vec<Terminated>>>;

async fn watching(cluster: &Cluster, whom: &ActorRef<Echo>) -> (ActorRef<Watcher>, Notifications) {
    let notified = Notifications::default();
    let watcher = cluster.node(1).spawn(Watcher(Arc::clone(&notified))).await.unwrap();
    watcher.watch(whom.clone()).await.unwrap();
    (watcher, notified)
}

fn count(notified: &Notifications) -> usize {
    notified.lock().unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn a_watcher_is_notified_once_with_the_reason_of_the_stop() {
    let cluster = Cluster::start(2).await;
    let (near, far) = echo(&cluster).await;
    let (watcher, notified) = watching(&cluster, &far).await;
    // When this ask is answered, the watch has arrived too.
    assert_eq!(far.half(2).await, Ok(1));
    near.stop();
    eventually(DEADLINE, "the watcher is notified", || count(&notified) == 1).await;
    {
        let notified = notified.lock().unwrap();
        assert_eq!((&notified[0].who, &notified[0].reason), (&far.id(), &StopReason::Stopped));
    }
    // The watcher gets one notification per actor. A watcher of a stopped actor is notified immediately.
    let near = cluster.node(0).spawn(Echo::default()).await.unwrap();
    let failing = transferred(&cluster, 0, 1, &near);
    watcher.watch(failing.clone()).await.unwrap();
    assert_eq!(failing.explode().await, Err(AskError::Failed));
    eventually(DEADLINE, "the watcher is notified of the other actor", || count(&notified) == 2).await;
    assert!(
        matches!(&notified.lock().unwrap()[1].reason, StopReason::Failed(failure) if failure.reason == "it explodes")
    );
    let (_late, late) = watching(&cluster, &far).await;
    eventually(DEADLINE, "a late watcher is notified", || count(&late) == 1).await;
    assert_eq!(late.lock().unwrap()[0].reason, StopReason::Stopped);
    assert_eq!(count(&notified), 2);
}

#[tokio::test(start_paused = true)]
async fn a_watcher_is_notified_once_when_the_node_crashes() {
    let mut cluster = Cluster::start(3).await;
    let (_near, far) = echo(&cluster).await;
    let (_watcher, notified) = watching(&cluster, &far).await;
    assert_eq!(far.half(2).await, Ok(1));
    cluster.crash(0);
    eventually(DEADLINE, "the watcher is notified", || count(&notified) == 1).await;
    timeout(DEADLINE, far.stopped()).await.unwrap();
    // The crash can be reported in several ways, depending on what is noticed first. There is only one notification.
    assert!(matches!(
        notified.lock().unwrap()[0].reason,
        StopReason::NodeLost | StopReason::Aborted | StopReason::Stopped
    ));
    let (_late, late) = watching(&cluster, &far).await;
    eventually(DEADLINE, "a late watcher is notified", || count(&late) == 1).await;
    assert_eq!(count(&notified), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stop_during_a_broken_link_is_reported_after_reconnecting() {
    let cluster = Cluster::start(2).await;
    let (near, far) = echo(&cluster).await;
    let (_watcher, notified) = watching(&cluster, &far).await;
    assert_eq!(far.half(2).await, Ok(1));
    let address = cluster.node(1).address();
    // From now on, nothing from node 0 arrives, so the notification is lost with the connection.
    cluster.network.cut(0, &address);
    near.stop();
    near.stopped().await;
    assert_eq!(count(&notified), 0);
    cluster.network.sever(0, &address);
    cluster.network.heal();
    eventually(DEADLINE, "the watcher is notified", || count(&notified) == 1).await;
    let reason = notified.lock().unwrap()[0].reason.clone();
    assert!(matches!(reason, StopReason::Stopped | StopReason::NodeLost), "{reason}");
}
