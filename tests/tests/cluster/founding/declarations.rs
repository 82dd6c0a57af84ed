//! All nodes must declare an entity type in the same way.

use casty::cluster::EntityTypeError;
use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE};
use casty_tests::journal::*;

#[tokio::test(start_paused = true)]
async fn another_number_of_shards_or_another_actor_is_a_conflict_on_every_node() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.node(0).entities::<Account>("account").shards(64).start().await.unwrap();
    assert_eq!(first.ask("alice", Deposit { amount: 1 }).await, Ok(1));
    for (_, node) in cluster.live() {
        let again = node.entities::<Account>("account").shards(64).start().await.unwrap();
        assert_eq!(again.ask("alice", GetBalance).await, Ok(1));
        let conflict = node.entities::<Account>("account").shards(32).start().await.err().unwrap();
        assert!(matches!(conflict, EntityTypeError::Conflict { .. }), "{conflict}");
        let text = conflict.to_string();
        assert!(text.contains("64 shards") && text.contains("32 shards"), "{text}");
        let other = node.entities::<Journal>("account").shards(64).start().await.err().unwrap();
        let text = other.to_string();
        assert!(text.contains("bank.Account") && text.contains("tests.Journal"), "{text}");
    }
    // The declaration survives the loss of the meta group's leader.
    let leader = cluster.leader_of(casty::GroupId::META, 0).await;
    let other = cluster.other_than(&[leader]);
    cluster.crash(leader);
    let conflict = cluster.node(other).entities::<Account>("account").shards(32).start();
    let conflict = tokio::time::timeout(DEADLINE, conflict).await.unwrap();
    assert!(matches!(conflict, Err(EntityTypeError::Conflict { .. })));
}

#[tokio::test(start_paused = true)]
async fn only_actor_types_without_a_unique_wire_name_are_refused() {
    #[persistent(calls)]
    struct Twin {
        calls: u64,
    }
    #[actor]
    impl Twin {
        fn new(_: EntityId) -> Self {
            Self { calls: 0 }
        }
        #[message]
        fn call(&mut self) -> u64 {
            self.calls += 1;
            self.calls
        }
    }
    // Adds a second type with the wire name `…::Twin` to the program.
    fn _another() {
        struct Twin;
        #[actor]
        impl Twin {}
    }
    let cluster = Cluster::start(1).await;
    let node = cluster.node(0);
    let refused = node.entities::<Twin>("twin").start().await.err().unwrap();
    assert!(matches!(refused, EntityTypeError::Ambiguous { .. }), "{refused}");
    assert_eq!(refused.to_string().matches("declarations.rs:").count(), 2, "{refused}");
    let unnamed = node.spawn(Twin { calls: 0 }).named("twin").await.err().unwrap();
    assert_eq!(unnamed.to_string().matches("declarations.rs:").count(), 2, "{unnamed}");
    // The type still works on this node, and the other types in the whole cluster.
    assert_eq!(node.spawn(Twin { calls: 0 }).await.unwrap().call().await, Ok(1));
    let accounts = node.entities::<Account>("account").start().await.unwrap();
    assert_eq!(accounts.ask("alice", Deposit { amount: 1 }).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn entities_of_two_types_with_one_actor_and_one_id_differ() {
    let cluster = Cluster::start(1).await;
    let accounts = cluster.entities::<Account>("account").await;
    let savings = cluster.entities::<Account>("savings").await;
    let alice = |entities: &[Entities<Account>]| entities[0].entity("alice").recipient::<Deposit>();
    assert_eq!(alice(&accounts), alice(&accounts));
    assert_ne!(alice(&accounts), alice(&savings));
}
