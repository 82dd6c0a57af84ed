//! Tests topics across the cluster.

use std::sync::{Arc, Mutex};

use casty::actor::remote::ClusterTopicError;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};

#[message]
#[derive(Clone)]
struct Price(u64);

#[derive(Default)]
struct Display(Arc<Mutex<Vec<u64>>>);

#[actor]
impl Display {
    #[handler]
    fn price(&mut self, Price(price): Price) {
        self.0.lock().unwrap().push(price);
    }
}

async fn display(cluster: &Cluster, node: usize) -> (ActorRef<Display>, Arc<Mutex<Vec<u64>>>) {
    let display = Display::default();
    let shown = Arc::clone(&display.0);
    (cluster.node(node).spawn(display).await.unwrap(), shown)
}

#[tokio::test(start_paused = true)]
async fn a_topic_delivers_to_subscribers_on_all_nodes_in_order() {
    let cluster = Cluster::start(3).await;
    let (mut displays, mut shown) = (Vec::new(), Vec::new());
    for node in 0..3 {
        let (display, prices) = display(&cluster, node).await;
        assert!(cluster.node(node).topic::<Price>("prices").unwrap().subscribe(&display));
        displays.push(display);
        shown.push(prices);
    }
    let prices = cluster.node(1).topic::<Price>("prices").unwrap();
    eventually(DEADLINE, "the other nodes have announced their subscribers", || prices.nodes() == 2).await;
    for n in 0..500 {
        let reached = prices.publish(Price(n));
        assert_eq!((reached.here, reached.nodes), (1, 2));
    }
    let all: Vec<_> = (0..500).collect();
    eventually(DEADLINE, "all subscribers received all prices in order", || {
        shown.iter().all(|shown| *shown.lock().unwrap() == all)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn messages_are_not_sent_to_nodes_without_subscribers() {
    let cluster = Cluster::start(2).await;
    let (first, _) = display(&cluster, 0).await;
    let (there, here) = (cluster.node(0).topic::<Price>("p").unwrap(), cluster.node(1).topic::<Price>("p").unwrap());
    assert_eq!(here.publish(Price(1)).nodes, 0);
    there.subscribe(&first);
    eventually(DEADLINE, "the subscriber is announced", || here.nodes() == 1).await;
    assert!(there.unsubscribe(&first));
    eventually(DEADLINE, "the unsubscription is announced", || here.nodes() == 0).await;
    // The node notices that a subscriber has stopped when it publishes to it.
    there.subscribe(&first);
    eventually(DEADLINE, "the subscriber is announced again", || here.nodes() == 1).await;
    first.stop();
    first.stopped().await;
    here.publish(Price(2));
    eventually(DEADLINE, "the stopped subscriber is removed", || here.nodes() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn subscriptions_survive_a_broken_link_and_end_when_their_node_crashes() {
    let mut cluster = Cluster::start(3).await;
    let (far, shown) = display(&cluster, 0).await;
    cluster.node(0).topic::<Price>("p").unwrap().subscribe(&far);
    let here = cluster.node(1).topic::<Price>("p").unwrap();
    eventually(DEADLINE, "the subscriber is announced", || here.nodes() == 1).await;
    cluster.network.sever(1, &cluster.node(0).address());
    eventually(DEADLINE, "the subscriber receives prices again", || {
        here.publish(Price(1));
        !shown.lock().unwrap().is_empty()
    })
    .await;
    cluster.crash(0);
    eventually(DEADLINE, "the crashed node's subscriber is removed", || here.nodes() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_stopped_subscriber_on_another_node_is_removed() {
    let cluster = Cluster::start(2).await;
    let shown = Arc::<Mutex<Vec<u64>>>::default();
    let display = cluster.node(0).spawn(Display(Arc::clone(&shown))).named("display").await.unwrap();
    let far = cluster.node(1).lookup::<Display>("display").await.unwrap();
    let (there, here) = (cluster.node(1).topic::<Price>("p").unwrap(), cluster.node(0).topic::<Price>("p").unwrap());
    assert!(there.subscribe(&far) && !there.subscribe(&far));
    eventually(DEADLINE, "the subscriber is announced", || here.nodes() == 1).await;
    assert_eq!(there.publish(Price(1)).here, 1);
    eventually(DEADLINE, "the subscriber receives the price", || *shown.lock().unwrap() == [1]).await;
    display.stop();
    display.stopped().await;
    // The actor's node reports the stop to every node that sends to it.
    eventually(DEADLINE, "the stopped subscriber is removed", || {
        here.publish(Price(2));
        here.nodes() == 0
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_through_an_old_handle_is_announced_although_the_node_has_opened_many_other_topics() {
    let cluster = Cluster::start(2).await;
    let (far, shown) = display(&cluster, 0).await;
    let there = cluster.node(0).topic::<Price>("prices").unwrap();
    let others: Vec<_> = (0..5_000).map(|n| cluster.node(0).topic::<Price>(&format!("other-{n}")).unwrap()).collect();
    assert!(there.subscribe(&far));
    let here = cluster.node(1).topic::<Price>("prices").unwrap();
    eventually(DEADLINE, "the subscriber is announced", || here.nodes() == 1).await;
    assert_eq!(cluster.node(0).topic::<Price>("prices").unwrap().publish(Price(1)).here, 1);
    here.publish(Price(2));
    eventually(DEADLINE, "the subscriber receives both prices", || *shown.lock().unwrap() == [1, 2]).await;
    drop(others);
}

#[tokio::test(start_paused = true)]
async fn topics_whose_subscribers_have_stopped_do_not_count() {
    let cluster = Cluster::start(1).await;
    let node = cluster.node(0);
    let ((first, _), (second, _)) = (display(&cluster, 0).await, display(&cluster, 0).await);
    for n in 0..4_096 {
        node.topic::<Price>(&format!("room-{n}")).unwrap().subscribe(if n == 0 { &first } else { &second });
    }
    assert!(matches!(node.topic::<Price>("one more"), Err(ClusterTopicError::TooMany { max: 4_096 })));
    second.stop();
    second.stopped().await;
    assert!(node.topic::<Price>("one more").unwrap().subscribe(&first));
}

#[tokio::test(start_paused = true)]
async fn a_stream_gets_the_messages_of_other_nodes() {
    let cluster = Cluster::start(2).await;
    let [there, here] = [0, 1].map(|node| cluster.node(node).topic::<Price>("prices").unwrap());
    let mut stream = there.stream(1);
    eventually(DEADLINE, "the stream is announced", || here.nodes() == 1).await;
    here.publish(Price(7));
    let received = tokio::time::timeout(DEADLINE, stream.next()).await.unwrap();
    assert_eq!(received.map(|Price(price)| price), Some(7));
}

/// Subscribes to a new topic on node 1, and expects a message from node 0.
async fn assert_a_new_topic_delivers(cluster: &Cluster) {
    let mut stream = cluster.node(1).topic::<Price>("news").unwrap().stream(1);
    let here = cluster.node(0).topic::<Price>("news").unwrap();
    eventually(DEADLINE, "the stream is announced", || here.nodes() == 1).await;
    here.publish(Price(7));
    assert!(tokio::time::timeout(DEADLINE, stream.next()).await.unwrap().is_some());
}

/// Subscribes to 2,100 topics on a node, and waits until node 0 knows of the last one. Keeps the streams if they `stay`.
async fn visit_topics(cluster: &Cluster, node: usize, stay: bool) -> Vec<impl Sized + use<>> {
    let mut streams = Vec::new();
    for n in 0..2_100 {
        if !stay {
            streams.clear();
        }
        streams.push(cluster.node(node).topic::<Price>(&format!("order-{node}-{n}")).unwrap().stream(1));
    }

    let last = cluster.node(0).topic::<Price>(&format!("order-{node}-2099")).unwrap();
    eventually(DEADLINE, "the last stream is announced", || last.nodes() == 1).await;
    streams
}

#[tokio::test(start_paused = true)]
async fn subscriptions_that_have_ended_take_no_place_on_other_nodes() {
    let cluster = Cluster::start(3).await;
    for node in [1, 2] {
        visit_topics(&cluster, node, false).await;
    }
    assert_a_new_topic_delivers(&cluster).await;
    assert_eq!(cluster.node(0).topic::<Price>("order-1-0").unwrap().nodes(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_limit_of_topics_is_that_of_one_node() {
    let cluster = Cluster::start(3).await;
    let _streams = [visit_topics(&cluster, 1, true).await, visit_topics(&cluster, 2, true).await];
    assert_a_new_topic_delivers(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn an_old_handle_gets_the_place_of_a_subscription_that_has_ended() {
    let cluster = Cluster::start(2).await;
    let _handle = cluster.node(1).topic::<Price>("news").unwrap();
    let stream = |n| cluster.node(1).topic::<Price>(&format!("room-{n}")).unwrap().stream(1);
    drop((0..4_096).map(stream).collect::<Vec<_>>());
    assert_a_new_topic_delivers(&cluster).await;
}
