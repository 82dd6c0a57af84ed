//! Sends to an entity that is slower than its producer.

use std::time::Duration;

use casty::actor::DeadReason;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use casty_tests::gates::Gate;
use casty_tests::journal::*;

/// The deadline that sends would have if they were asks.
const ASK_TIMEOUT: Duration = Duration::from_millis(200);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sends_outlast_the_timeout_of_asks_and_a_hand_over_and_slow_their_producer() {
    let mut cluster = Cluster::start(3).await;
    let all = cluster.entities::<Journal>("journal").await;
    let id = cluster.ids_led_by(1, &all[0], "slow-consumer").next().unwrap();
    let config = casty_tests::cluster::config(9, 3).observer().seeds([cluster.node(0).address()]);
    let producer = casty_tests::cluster::node(config.window(16).ask_timeout(ASK_TIMEOUT)).await;
    casty_tests::cluster::ready(&producer).await;
    let journal = producer.entities::<Journal>("journal").start().await.unwrap().entity(id.as_str());
    let producing = tokio::spawn({
        let journal = journal.clone();
        async move {
            for n in 0..10 {
                journal.send(AppendLater { n }).await.unwrap();
            }
        }
    });
    eventually(DEADLINE, "the first send is handled", || Gate::of(&id).entered() == 1).await;
    // This ask began after the sends, so their time would be over too.
    assert!(journal.entries(Entries).timeout(2 * ASK_TIMEOUT).await.is_err());
    assert!(!producing.is_finished(), "the producer waits for the window");

    cluster.take(1).shutdown().await;
    Gate::of(&id).open(100);
    producing.await.unwrap();
    assert_eq!(journal.entries(Entries).timeout(DEADLINE).await, Ok((0..10).collect()));
    assert_eq!(producer.dead_letters().total(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_says_that_its_message_may_have_been_handled() {
    let mut cluster = Cluster::start(3).await;
    let all = cluster.entities::<Journal>("journal").await;
    let id = cluster.ids_led_by(1, &all[0], "slow-and-lost").next().unwrap();
    let mut letters = cluster.node(0).dead_letters().subscribe();
    all[0].entity(id.as_str()).send(AppendLater { n: 1 }).await.unwrap();
    eventually(DEADLINE, "the send is handled", || Gate::of(&id).entered() == 1).await;
    [1, 2].into_iter().for_each(|number| cluster.crash(number));
    let letter = tokio::time::timeout(DEADLINE, letters.recv()).await.unwrap().unwrap();
    assert_eq!((letter.reason, letter.actor), (DeadReason::Unknown, id));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_send_that_never_ends_does_not_block_the_other_entities_of_its_shard() {
    let cluster = Cluster::start_with(1, |config| config.window(8).ask_timeout(5 * ASK_TIMEOUT)).await;
    let journals = cluster.node(0).entities::<Journal>("journal").shards(1).start().await.unwrap();
    journals.entity("stuck-for-good").send(AppendLater { n: 1 }).await.unwrap();
    let mut answered = 0;
    let asking = async {
        // A session may run four windows ahead of its oldest request.
        while answered < 5 * 8 {
            match journals.entity("neighbour").entries(Entries).await {
                Ok(_) => answered += 1,
                Err(error) => assert_eq!(error, AskError::MailboxFull),
            }
        }
    };
    tokio::time::timeout(DEADLINE, asking).await.unwrap();
    assert_eq!(cluster.node(0).dead_letters().count(DeadReason::Unknown), 1);
}
