//! Tests a cluster of different programs, in which some nodes do not have an entity type that another node has.

#![cfg(test)]

use std::process::Command;
use std::time::Duration;

use casty::prelude::*;
use casty::{AskError, GroupId};
use casty_launcher::Process;
use tokio::time::timeout;

/// How long it may take until a node is ready.
const DEADLINE: Duration = Duration::from_secs(60);

#[message]
struct Visit;

/// An entity type that only this program has. The other nodes run the flights program, which does not have it.
#[persistent]
struct Museum {
    visitors: u64,
}

#[actor(name = "strangers.Museum")]
impl Museum {
    fn new(_id: EntityId) -> Self {
        Self { visitors: 0 }
    }

    #[handler]
    fn visit(&mut self, _: Visit) -> u64 {
        self.visitors += 1;
        self.visitors
    }
}

/// Starts a node of the flights program.
fn start_stranger(name: &str, seed: &str) -> Process {
    let options = ["node", "--id", name, "--nodes", "3", "--replicas", "3", "--seed", seed];
    Process::start(Command::new(env!("CARGO_BIN_EXE_flights")).args(options)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_wait_for_the_node_that_has_their_type_and_are_refused_without_it() {
    // A node that founds a cluster together with others needs a seed. No node listens at this address.
    let config = |name: &str, seed: &str| {
        NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id(name).expected_size(3).seeds([seed])
    };
    let node = Node::start(config("node-1", "127.0.0.1:1")).await.unwrap();
    let _strangers = [start_stranger("node-2", &node.address()), start_stranger("node-3", &node.address())];
    timeout(DEADLINE, node.ready()).await.unwrap().unwrap();
    let observer = Node::start(config("observer", &node.address()).observer()).await.unwrap();
    timeout(DEADLINE, observer.ready()).await.unwrap().unwrap();
    let museums = observer.entities::<Museum>("museum").start().await.unwrap();

    // The other nodes lead most of the groups at first.
    for group in (1..=3).map(GroupId) {
        let id = (0..).map(|n| format!("museum-{n}")).find(|id| museums.group_of(id) == group).unwrap();
        assert_eq!(museums.ask(id.as_str(), Visit).await, Ok(1), "{group:?}");
    }

    node.shutdown().await;
    let Err(AskError::Unavailable { reason }) = museums.ask("museum-0", Visit).await else { panic!("not refused") };
    for part in ["museum", "strangers.Museum", "node", "link its crate"] {
        assert!(reason.contains(part), "{part:?} is missing in {reason:?}");
    }
    observer.shutdown().await;
}
