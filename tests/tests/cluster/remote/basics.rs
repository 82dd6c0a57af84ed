//! Tests what works with a reference to an actor on another node.

use casty::actor::Registered;
use casty::codec::{DecodeError, decode, encode};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};

use super::support::{Echo, Note, Odd, echo, transferred};

#[tokio::test(start_paused = true)]
async fn asks_and_sends_reach_an_actor_of_another_node() {
    let cluster = Cluster::start(2).await;
    let (_near, far) = echo(&cluster).await;
    assert_eq!(far.say("hello".to_owned()).await.unwrap(), "hello");
    assert_eq!(far.half(4).await, Ok(2));
    assert_eq!(far.half(5).await, Err(AskError::Handler(Odd(5))));
    far.send(Note(1)).await.unwrap();
    far.try_send(Note(2)).unwrap();
    assert_eq!(far.noted().await.unwrap(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_reference_sent_to_another_node_and_back_is_local_again() {
    let cluster = Cluster::start(2).await;
    let (_there, far) = echo(&cluster).await;
    let here = cluster.node(1).spawn(Echo::default()).await.unwrap();
    let (back, itself) = far.pass(here.clone()).await.unwrap();
    assert_eq!(back.id(), here.id(), "the reference is local again");
    assert_eq!(itself.id(), far.id(), "both references have the same id");
    assert_ne!(itself.id(), here.id());
    back.send(Note(3)).await.unwrap();
    assert_eq!(here.noted().await.unwrap(), [3]);
}

#[tokio::test(start_paused = true)]
async fn a_recipient_can_be_sent_to_another_node_and_back() {
    let cluster = Cluster::start(2).await;
    let (there, far) = echo(&cluster).await;
    let here = cluster.node(1).spawn(Echo::default()).await.unwrap();
    assert_eq!(far.tell(here.recipient(), 5).await, Ok(true));
    assert_eq!(here.noted().await.unwrap(), [5]);
    // This recipient belongs to the actor itself, and was sent to the other node and back.
    assert_eq!(far.tell(far.recipient(), 6).await, Ok(true));
    assert_eq!(there.noted().await.unwrap(), [6]);
}

#[tokio::test(start_paused = true)]
async fn a_handler_on_another_node_can_reply_to_the_sender() {
    let cluster = Cluster::start(2).await;
    let (_there, far) = echo(&cluster).await;
    let here = cluster.node(1).spawn(Echo::default()).await.unwrap();
    assert_eq!(far.who().await, Ok(false));
    assert_eq!(far.who().from(&here).await, Ok(true));
    eventually(DEADLINE, "no note was lost", || cluster.node(1).dead_letters().total() == 0).await;
    assert_eq!(here.noted().await.unwrap(), [7]);
}

#[tokio::test(start_paused = true)]
async fn a_reference_can_be_passed_on_to_a_third_node() {
    let cluster = Cluster::start(3).await;
    let first = cluster.node(0).spawn(Echo::default()).named("first").await.unwrap();
    let second = transferred(&cluster, 0, 1, &first);
    let third = transferred(&cluster, 1, 2, &second);
    assert_eq!(third.half(8).await, Ok(4));
    assert_eq!(third.name(), Some("first"));
    assert!(third.id().to_string().contains("`first` of node"), "{}", third.id());
}

#[tokio::test(start_paused = true)]
async fn an_exported_actor_keeps_running_without_local_references() {
    let cluster = Cluster::start(2).await;
    let (near, far) = echo(&cluster).await;
    drop(near);
    assert_eq!(far.half(2).await, Ok(1));
    drop(far.clone());
    assert_eq!(far.half(4).await, Ok(2));
}

#[tokio::test]
async fn references_cannot_be_encoded_or_decoded_outside_a_node() {
    let system = ActorSystem::new("alone");
    let echo = system.spawn(Echo::default()).await.unwrap();
    let error = encode(&echo).unwrap_err().to_string();
    assert!(error.contains("`alone` is not a running node of a cluster"), "{error}");
    let address = encode(&(7_u64, 8_u64, Echo::NAME, None::<String>)).unwrap();
    let error = decode::<ActorRef<Echo>>(&address).map(drop).unwrap_err();
    assert!(matches!(&error, DecodeError::Malformed { why, .. } if why.contains("can resolve its address")), "{error}");
    assert!(Echo::encode(<Echo as Handles<Note>>::wrap(Note(1), casty::actor::Port::none())).is_ok());
}
