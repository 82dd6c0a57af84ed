//! A node that is slow to open its replicas.

use std::io;
use std::sync::{Arc, Condvar, Mutex};

use casty::GroupId;
use casty::storage::{LogStore, MemoryStores, StateStore, Stores};
use casty_tests::cluster::{DEADLINE, config, eventually, node, ready};

/// Stores in memory that open no table before the gate is open.
#[derive(Clone, Default)]
struct Slow(Arc<(Mutex<bool>, Condvar)>);

impl Slow {
    fn open_gate(&self) {
        *self.0.0.lock().unwrap() = true;
        self.0.1.notify_all();
    }
}

impl Stores for Slow {
    fn log(&self, group: GroupId) -> io::Result<Arc<dyn LogStore>> {
        MemoryStores.log(group)
    }

    fn state(&self, group: GroupId) -> io::Result<Box<dyn StateStore>> {
        let (gate, opened) = &*self.0;
        // A worker that simply blocks would keep the tasks that have yielded on it. A test that fails never opens the gate.
        let wait = || drop(opened.wait_timeout_while(gate.lock().unwrap(), DEADLINE, |is_open| !*is_open).unwrap());
        tokio::task::block_in_place(wait);
        MemoryStores.state(group)
    }
}

/// The others need only two replicas, so they elect leaders without this node. If it restarted now, it would have no votes and no entries,
/// and would start as a new node.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_not_ready_before_its_replicas_are_open() {
    let slow = Slow::default();
    let late = node(config(1, 3).stores(Arc::new(slow.clone()))).await;
    let seed = [late.address()];
    let others = [node(config(2, 3).seeds(seed.clone())).await, node(config(3, 3).seeds(seed)).await];
    eventually(DEADLINE, "the late node knows a leader of each group", || {
        let leaders = late.leaders();
        leaders.len() > 1 && leaders.iter().all(|(_, leader)| leader.is_some())
    })
    .await;
    let was_serving = late.is_serving();
    slow.open_gate();
    assert!(!was_serving, "its replicas were not open");
    for node in others.iter().chain([&late]) {
        ready(node).await;
    }
    assert!(late.is_serving());
}
