//! A mirror gets on although its sink is weak, or its entities never rest.

use std::future::ready;

use casty::mirror::{MirrorState, SinkError};

use crate::*;

#[tokio::test]
async fn a_sink_that_fails_large_batches_gets_smaller_ones() {
    let stage = Stage::start().await;
    stage.sink.before_write(|batch| {
        ready(if batch.rows().len() > 150 { Err(SinkError::unavailable("too large")) } else { Ok(()) })
    });
    stage.accounts.entity("ann").book(1, 1_500).await.unwrap();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_map_that_outgrows_the_sink_starves_no_other_entity() {
    let stage = Stage::start().await;
    let mut caught = stage.sink.catch();
    stage.accounts.entity("zoe").book(1, 1_500).await.unwrap();
    for _ in 0..5 {
        let write = caught.await;
        stage.accounts.entity("ann").set(1).await.unwrap();
        stage.accounts.entity("zoe").book(1, 1_500).await.unwrap();
        caught = stage.sink.catch();
        write.pass();
    }
    assert_eq!(stage.sink.cents("ann"), Some(1));
    caught.await.pass();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_caller_does_not_wait_for_the_copies_of_later_moves() {
    let cluster = TestCluster::start().await;
    let ann = cluster.entities::<Account>("account").await.entity("ann");
    ann.book(1, 1).await.unwrap();
    let sink = Scripted::default();
    sink.before_write(move |batch| {
        let ann = batch.sweep().map(|_| ann.clone());
        async move {
            if let Some(ann) = ann {
                ann.swap().await.unwrap();
            }
            Ok(())
        }
    });
    let mirror = cluster.node().mirror("reports", sink).add(lines().only(|field| field != "lines"));
    caught_up(&mirror.start().await.unwrap()).await.unwrap();
}

#[tokio::test]
async fn a_refused_sweep_fails_the_wait_and_delays_no_change() {
    let stage = Stage::start().await;
    stage.sink.before_write(|batch| {
        ready(if batch.sweep().is_some() { Err(SinkError::Unswept("a foreign key".into())) } else { Ok(()) })
    });
    stage.mirror.copy().await.unwrap();
    assert!(caught_up(&stage.mirror).await.unwrap_err().to_string().contains("a foreign key"));
    stage.cluster.advance(HOUR).await;
    stage.accounts.entity("ann").set(1).await.unwrap();
    stage.cluster.advance(Duration::from_millis(100)).await;
    assert_eq!(stage.sink.cents("ann"), Some(1));
    report_with(stage.cluster.node(), |report| report.state == MirrorState::Failing).await;
    stage.sink.before_write(|_| ready(Ok(())));
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn restarts_during_a_slow_write_count_as_no_crashes() {
    let stage = Stage::start().await;
    let mut caught = stage.sink.catch();
    stage.accounts.entity("ann").set(1).await.unwrap();
    for _ in 0..5 {
        let before = stage.cluster.now();
        let _hanging = caught.await;
        assert_eq!(stage.cluster.now(), before);
        caught = stage.sink.catch();
        stage.cluster.advance(Duration::from_secs(2)).await;
        stage.cluster.restart().await;
    }
}
