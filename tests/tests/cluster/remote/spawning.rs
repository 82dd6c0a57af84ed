//! Tests spawning actors on another node.

use casty::cluster::SpawnOnError;
use casty::prelude::*;
use casty_tests::cluster::Cluster;

struct Worker {
    base: u64,
}

#[actor]
impl Worker {
    fn new(name: String, base: u64) -> Self {
        assert!(base < 100, "the base of {name} is too large");
        Self { base }
    }

    #[message]
    fn add(&mut self, n: u64) -> u64 {
        self.base += n;
        self.base
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_is_spawned_on_the_given_node() {
    let cluster = Cluster::start(2).await;
    for (on, other) in [(0, 1), (1, 0)] {
        let node = cluster.node(on).id();
        let worker = cluster.node(other).spawn_on::<Worker>(node, ("far".to_owned(), 5)).await.unwrap();
        assert_eq!(worker.add(2).await, Ok(7));
        assert_eq!(worker.add(2).await, Ok(9), "the actor keeps its state");
        worker.stop();
        worker.stopped().await;
    }
    let here = cluster.node(0).spawn_on::<Worker>(cluster.node(0).id(), ("near".to_owned(), 1)).await.unwrap();
    assert_eq!(here.add(1).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn failed_remote_spawns_return_specific_errors() {
    let cluster = Cluster::start(2).await;
    let (here, there) = (cluster.node(1), cluster.node(0).id());
    let nobody = here.spawn_on::<Worker>("nobody", (String::new(), 1)).await;
    assert!(matches!(nobody, Err(SpawnOnError::UnknownNode { node }) if node.as_str() == "nobody"));
    let panicked = here.spawn_on::<Worker>(there.clone(), ("three".to_owned(), 100)).await;
    assert!(
        matches!(panicked, Err(SpawnOnError::Panicked { reason, .. }) if reason == "the base of three is too large")
    );
    let large = here.spawn_on::<Worker>(there, ("x".repeat(2 << 20), 1)).await;
    assert!(matches!(large, Err(SpawnOnError::Refused { reason, .. }) if reason.contains("1048576 are allowed")));
}
