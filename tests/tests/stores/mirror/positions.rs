//! Batches that are late, compete, are dropped, or come from another cluster.

use futures_util::future::join_all;

use super::*;

/// Writes twice, stops the mirror, and returns all batches of the group that has the entity.
async fn history(stage: &Stage) -> Vec<Batch> {
    for _ in 0..2 {
        stage.accounts.entity("ann").book(1, 1).await.unwrap();
        stage.caught_up().await.unwrap();
    }
    stage.mirror.retire().await.unwrap();
    stage.mirror.stop();
    let written = stage.tap.written.lock();
    let parts = written.iter().find(|batch| !batch.rows().is_empty()).unwrap().parts();
    written.iter().filter(|batch| batch.parts() == parts).cloned().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_batch_changes_nothing() {
    let Some(stage) = Stage::start().await else { return };
    for batch in history(&stage).await {
        assert!(matches!(stage.tap.sink.write(&batch).await, Err(SinkError::Conflict)));
        assert_eq!(stage.sql("SELECT cents FROM account"), ["2"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_competing_batches_wins_also_without_a_schema_or_a_position() {
    let Some(stage) = Stage::start().await else { return };
    let batches = history(&stage).await;
    for emptying in ["DROP SCHEMA reports CASCADE", "DELETE FROM casty_positions"].repeat(3) {
        stage.sql(emptying);
        for batch in &batches {
            let mut outcomes = join_all((0..6).map(|_| stage.tap.sink.write(batch))).await;
            outcomes.retain(|outcome| !matches!(outcome, Err(SinkError::Conflict)));
            assert!(matches!(outcomes[..], [Ok(())]), "{outcomes:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_or_frozen_call_frees_its_locks_and_changes_nothing() {
    let Some(stage) = Stage::start().await else { return };
    let batch = history(&stage).await.remove(0);
    let sink = &stage.tap.sink;
    let client = stage.client().await;
    for is_dropped in [true, false] {
        sink.reset(batch.source(), batch.parts()).await.unwrap();
        // The call stops at this lock, after it has written its positions.
        client.batch_execute("BEGIN; LOCK reports.casty_entries IN SHARE MODE").await.unwrap();
        let mut call = sink.write(&batch);
        let waits =
            async { while client.query("SELECT FROM pg_locks WHERE NOT granted", &[]).await.unwrap().is_empty() {} };
        tokio::select! {
            outcome = &mut call => panic!("{outcome:?}"),
            () = waits => {}
        }
        if is_dropped {
            drop(call);
        }
        client.batch_execute("COMMIT").await.unwrap();
        sink.write(&batch).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_with_another_name_can_neither_read_nor_reset_nor_write() {
    let Some(stage) = Stage::start().await else { return };
    let batch = history(&stage).await.remove(0);
    let sink = &stage.tap.sink;
    sink.reset(batch.source(), 0..i32::MAX).await.unwrap();
    let mut other = stage.source();
    other.cluster = "staging".to_owned();
    for outcome in [sink.positions(&other, 0..1).await.map(drop), sink.reset(&other, 0..1).await] {
        assert!(matches!(outcome, Err(SinkError::OtherCluster(owner)) if owner == batch.source().cluster));
    }
    stage.sql("UPDATE casty_cluster SET name = 'staging'");
    assert!(matches!(sink.write(&batch).await, Err(SinkError::OtherCluster(owner)) if owner == "staging"));
    assert_eq!(sink.positions(&other, 0..i32::MAX).await.unwrap(), Some(Vec::new()));
}
