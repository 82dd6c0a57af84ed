//! What happens to a client when its gateway is lost. The gateway is the node to which the client is connected.

use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use casty::cluster::{Client, GroupId, Net};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::support::{CLIENT, Counter, Next, Room, client, gateway, settings_for};

#[tokio::test(start_paused = true)]
async fn each_request_counts_once_when_the_gateway_crashes() {
    let mut cluster = Cluster::start_paused(5, |config| config).await;
    cluster.entities::<Counter>("counter").await;
    let client = client(&cluster).await;
    let counters = client.entities::<Counter>("counter").await.unwrap();
    let first = gateway(&cluster, &client).unwrap();
    let mut callers = Vec::new();
    for number in 0..16 {
        let counter = counters.entity(format!("c-{number}"));
        callers.push(tokio::spawn(async move {
            for expected in 1..=400 {
                assert_eq!(counter.next().await, Ok(expected));
            }
            counter
        }));
    }
    let some = counters.entity("c-0");
    while some.last().await.unwrap() < 40 {}
    assert!(callers.iter().all(|caller| !caller.is_finished()));
    cluster.crash(first);
    for caller in callers {
        assert_eq!(caller.await.unwrap().last().await, Ok(400));
    }
    assert!(gateway(&cluster, &client).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_switches_to_another_gateway_if_its_own_is_partitioned_from_the_cluster() {
    let cluster = Cluster::start(3).await;
    cluster.entities::<Counter>("counter").await;
    let client = client(&cluster).await;
    let counter = client.entities::<Counter>("counter").await.unwrap().entity("c");
    assert_eq!(counter.next().await, Ok(1));
    let first = gateway(&cluster, &client).unwrap();
    cluster.tear_off(first);
    let served_by_another = || gateway(&cluster, &client).is_some_and(|now| now != first);
    eventually(DEADLINE, "a node with a majority serves the client", served_by_another).await;
    assert_eq!(counter.next().await, Ok(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_cannot_reach_its_gateway_switches_to_another() {
    let cluster = Cluster::start(3).await;
    cluster.entities::<Counter>("counter").await;
    let client = client(&cluster).await;
    let counter = client.entities::<Counter>("counter").await.unwrap().entity("c");
    let first = gateway(&cluster, &client).unwrap();
    let address = cluster.node(first).address();
    cluster.network.cut(CLIENT, &address);
    let calls = async {
        for expected in 1..=100 {
            assert_eq!(counter.next().timeout(DEADLINE).await, Ok(expected));
        }
    };
    timeout(DEADLINE, calls).await.unwrap();
    assert_ne!(gateway(&cluster, &client), Some(first));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ask_to_an_actor_is_unknown_when_the_gateway_crashes_and_the_next_ask_succeeds() {
    let mut cluster = Cluster::start(3).await;
    let client = client(&cluster).await;
    let first = gateway(&cluster, &client).unwrap();
    let there = cluster.other_than(&[first]);
    let room = Room::default();
    let ponders: Arc<Notify> = room.ponders.clone();
    let _rooms = (
        cluster.node(there).spawn(room).named("slow").await.unwrap(),
        cluster.node(there).spawn(Room::default()).named("fast").await.unwrap(),
    );
    let (slow, fast) = (client.lookup::<Room>("slow").await.unwrap(), client.lookup::<Room>("fast").await.unwrap());
    assert_eq!(fast.half(2).await, Ok(1));
    let pondering = tokio::spawn({
        let slow = slow.clone();
        async move { slow.ponder().await }
    });
    // The request has reached the actor, which never answers it.
    timeout(DEADLINE, ponders.notified()).await.unwrap();
    cluster.crash(first);
    let lost = timeout(DEADLINE, pondering).await.unwrap().unwrap();
    assert!(matches!(lost, Err(AskError::Unknown { .. })), "{lost:?}");
    let again = async { while fast.half(2).await != Ok(1) {} };
    timeout(DEADLINE, again).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_lookup_is_repeated_when_the_gateway_crashes() {
    let mut cluster = Cluster::start(3).await;
    let client = client(&cluster).await;
    let first = gateway(&cluster, &client).unwrap();
    let waiting = tokio::spawn(client.lookup::<Room>("later").within(DEADLINE).into_future());
    let also = tokio::spawn(client.entities::<Counter>("later too").within(DEADLINE).into_future());
    cluster.crash(first);
    eventually(DEADLINE, "another node serves the client", || gateway(&cluster, &client).is_some()).await;
    let there = cluster.other_than(&[first]);
    let _room = cluster.node(there).spawn(Room::default()).named("later").await.unwrap();
    assert_eq!(waiting.await.unwrap().unwrap().half(2).await, Ok(1));
    cluster.entities::<Counter>("later too").await;
    assert_eq!(also.await.unwrap().unwrap().entity("c").next().await, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_to_an_entity_fails_when_the_gateway_leaves_the_cluster() {
    let mut cluster = Cluster::start(4).await;
    cluster.entities::<Counter>("counter").await;
    let client = client(&cluster).await;
    let counters = client.entities::<Counter>("counter").await.unwrap();
    let first = gateway(&cluster, &client).unwrap();
    let counter = counters.entity("c");
    let calls = tokio::spawn(async move {
        for expected in 1..=1_000 {
            assert_eq!(counter.next().timeout(DEADLINE).await, Ok(expected));
        }
    });
    let node = cluster.take(first);
    timeout(DEADLINE, node.leave()).await.unwrap().unwrap();
    drop(node);
    calls.await.unwrap();
    eventually(DEADLINE, "another node serves the client", || gateway(&cluster, &client).is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_waits_for_an_election_as_long_as_its_gateway() {
    let election = std::time::Duration::from_secs(8);
    let mut cluster = Cluster::start_paused(3, |config| config.election_timeout(election)).await;
    let of_node = cluster.entities::<Counter>("counter").await.remove(0);
    let leader = cluster.leader_of(casty::GroupId::META, 0).await;
    let first = cluster.other_than(&[leader]);
    let id = cluster.ids_led_by(leader, &of_node, "counter").next().unwrap();
    let client = Client::connect(settings_for(&cluster, [cluster.node(first).address()])).await.unwrap();
    let counter = client.entities::<Counter>("counter").await.unwrap().entity(id);
    let _room = cluster.node(first).spawn(Room::default()).named("room").await.unwrap();
    let room = client.lookup::<Room>("room").await.unwrap();
    cluster.crash(leader);
    let calls = async {
        let asked = counter.next();
        let send_later = async {
            tokio::time::sleep(election / 3).await;
            counter.send(Next).await.unwrap();
        };
        assert_eq!(tokio::join!(asked, send_later).0, Ok(1));
        assert_eq!(counter.last().await, Ok(2));
    };
    tokio::select! {
        () = calls => {}
        ended = room.ponder() => unreachable!("the client has left its gateway: {ended:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_with_one_seed_finds_the_nodes_that_its_seed_has_lost() {
    let cluster = Cluster::start_paused(3, |config| config).await;
    cluster.entities::<Counter>("counter").await;
    let client = Client::connect(settings_for(&cluster, [cluster.node(0).address()])).await.unwrap();
    let counter = client.entities::<Counter>("counter").await.unwrap().entity("c");
    assert_eq!(counter.next().await, Ok(1));

    // The client can leave only after its node has reported the others as down.
    let others = [1, 2].map(|number| cluster.node(number).address());
    for address in &others {
        cluster.network.cut(CLIENT, address);
    }
    cluster.tear_off(0);
    eventually(DEADLINE, "the seed is alone", || client.members().len() == 1).await;

    cluster.network.heal();
    cluster.tear_off(0);
    let served_by_another = || gateway(&cluster, &client).is_some_and(|now| now != 0);
    eventually(DEADLINE, "a node with a majority serves the client", served_by_another).await;
    assert_eq!(counter.next().await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_client_leaves_a_node_that_cannot_reach_the_leader_of_its_entity() {
    let cluster = Cluster::start_paused(5, |config| config).await;
    let on_nodes = cluster.entities::<Counter>("counter").await;
    cluster.quiet().await;

    // The client's node keeps the leader of the meta group, and cannot depose that of the entity.
    let meta_leader = cluster.leader_of(GroupId::META, 0).await;
    let leader = cluster.other_than(&[meta_leader]);
    let first = cluster.other_than(&[leader, meta_leader]);
    let id = cluster.ids_led_by(leader, &on_nodes[0], "c").next().unwrap();
    let group = on_nodes[0].group_of(&id);
    let client = Client::connect(settings_for(&cluster, [cluster.node(first).address()])).await.unwrap();
    let counter = client.entities::<Counter>("counter").await.unwrap().entity(id);
    assert_eq!(counter.last().await, Ok(0));

    for (from, to) in [(first, leader), (leader, first)] {
        cluster.network.cut(from, &cluster.node(to).address());
    }
    eventually(DEADLINE, "the node has lost the leader", || cluster.leader_now(group, first).is_none()).await;
    let mut retries = tokio::time::interval(Duration::from_millis(100));
    let served = async {
        while counter.last().await.is_err() {
            retries.tick().await;
        }
    };
    timeout(Duration::from_secs(5), served).await.unwrap();
    assert_ne!(gateway(&cluster, &client), Some(first));
}

#[tokio::test(start_paused = true)]
async fn a_calling_client_notices_a_silent_host_as_quickly_as_the_nodes() {
    let cluster = Cluster::start_paused(3, |config| config).await;
    cluster.entities::<Counter>("counter").await;
    // The network of the test holds frames only on their way to an address.
    let _listener = cluster.network.of(CLIENT).bind("client:7000").await.unwrap();
    let client = client(&cluster).await;
    let counter = client.entities::<Counter>("counter").await.unwrap().entity("c");
    assert_eq!(counter.next().await, Ok(1));

    let first = gateway(&cluster, &client).unwrap();
    cluster.isolate(first);
    cluster.network.cut(first, "client:7000");
    cluster.network.cut(CLIENT, &cluster.node(first).address());
    assert_eq!(timeout(Duration::from_millis(2_500), counter.next()).await, Ok(Ok(2)));
}
