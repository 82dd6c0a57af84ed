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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_change_writes_little_also_during_a_long_report() {
    let Some(stage) = Stage::start().await else { return };
    let report = stage.client().await;
    report.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE reports.account").await.unwrap();
    let measure = || -> Vec<u64> {
        let sizes = stage.sql("SELECT pg_current_wal_insert_lsn() - '0/0'; SELECT pg_relation_size('casty_positions')");
        sizes.iter().map(|size| size.parse().unwrap()).collect()
    };

    let mut logged = Vec::new();
    let first = measure();
    let mut last = first.clone();
    for cents in 1..=9 {
        stage.accounts.entity("ann").set(cents).await.unwrap();
        stage.caught_up().await.unwrap();
        let earlier = std::mem::replace(&mut last, measure());
        logged.push(last[0] - earlier[0]);
    }
    // The server sometimes logs work of its own.
    logged.sort_unstable();
    assert!(logged[4] <= 4_000 && last[1] - first[1] <= 8_192, "{logged:?} bytes of WAL, {first:?} and {last:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_halves_of_a_split_continue_and_no_batch_of_their_parent_arrives() {
    let Some(stage) = Stage::start().await else { return };
    let book = async |cents| {
        for id in 0..24 {
            stage.accounts.entity(id.to_string()).book(cents, 1).await.unwrap();
        }
        stage.assert_equals_export().await;
    };
    book(1).await;
    let copies = "SELECT DISTINCT copy FROM casty_entities ORDER BY 1";
    let before = stage.sql(copies);
    for (family, first) in [(1, 64), (1, 100), (2, 1)] {
        stage.cluster.split(family, first).await;
        stage.caught_up().await.unwrap();
        book(first.into()).await;
    }
    assert_eq!(stage.sql(copies), before);

    stage.mirror.stop();
    let batches = stage.tap.written.lock().clone();
    for batch in batches {
        assert!(matches!(stage.tap.sink.write(&batch).await, Err(SinkError::Conflict)), "{batch:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn positions_that_have_lost_their_first_row_stop_the_mirror_until_a_copy() {
    let Some(stage) = Stage::start().await else { return };
    stage.cluster.split(1, 64).await;
    stage.sql("DELETE FROM casty_positions WHERE part = 0");
    assert!(matches!(stage.caught_up().await, Err(MirrorError::Stopped { .. })));
    stage.mirror.copy().await.unwrap();
    stage.accounts.entity("ann").set(1).await.unwrap();
    stage.assert_equals_export().await;
}
