//! A sink fails, hangs, refuses rows and goes back.

use casty::mirror::{Batch, Change, MirrorState, SinkError, SinkFuture};
use casty::monitor::{FindingKind, Status};
use casty_tests::health::finding_about;

use crate::*;

#[tokio::test]
async fn an_entity_that_is_created_again_during_its_batch_keeps_its_mark() {
    let stage = Stage::start().await;
    let ann = stage.accounts.entity("ann");
    let caught = stage.sink.catch();
    ann.set(1).await.unwrap();
    let caught = caught.await;
    ann.erase().await.unwrap();
    ann.set(2).await.unwrap();
    caught.pass();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_late_batch_is_known_if_it_comes_first_and_changes_nothing_otherwise() {
    let stage = Stage::start().await;
    let ann = stage.accounts.entity("ann");
    let caught = stage.sink.catch();
    ann.set(1).await.unwrap();
    let first = caught.await.fail();
    let second = stage.sink.catch().await.fail();
    stage.sink.rows.write(&first).await.unwrap();
    stage.cluster.restart().await;
    ann.set(2).await.unwrap();
    stage.assert_catches_up().await;
    assert!(matches!(stage.sink.rows.write(&second).await, Err(SinkError::Conflict)));
}

#[tokio::test]
async fn a_sink_that_has_lost_its_last_batch_is_left_alone_until_an_operator_copies() {
    let stage = Stage::start().await;
    let backup = stage.sink.rows.backup();
    stage.accounts.entity("ann").set(1).await.unwrap();
    stage.assert_catches_up().await;
    stage.sink.rows.restore(&backup);
    assert!(matches!(caught_up(&stage.mirror).await, Err(MirrorError::Stopped { .. })));
    stage.accounts.entity("bob").set(1).await.unwrap();
    stage.cluster.advance(HOUR).await;
    let stopped =
        finding_about(stage.cluster.node(), Status::Degraded, FindingKind::MirrorStopped, &["back in time"]).await;
    assert!(stopped.remedy.contains("casty mirror copy reports"));
    assert_eq!(stage.sink.rows.rows(), 0);
    stage.mirror.copy().await.unwrap();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_sink_that_is_emptied_during_a_copy_gets_a_whole_one() {
    let stage = Stage::start().await;
    stage.accounts.entity("ann").book(1, 2_500).await.unwrap();
    stage.assert_catches_up().await;
    let caught = stage.sink.catch();
    stage.mirror.copy().await.unwrap();
    caught.await.pass();
    stage.sink.catch().await.pass();
    let caught = stage.sink.catch().await;
    stage.sink.rows.restore(&MemorySink::new());
    caught.pass();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn the_next_leader_continues_a_copy() {
    let stage = Stage::start().await;
    stage.accounts.entity("ann").book(1, 2_500).await.unwrap();
    stage.assert_catches_up().await;
    let caught = stage.sink.catch();
    stage.mirror.copy().await.unwrap();
    caught.await.pass();
    stage.sink.catch().await.pass();
    let _hanging = stage.sink.catch().await;
    stage.sink.take_written();
    stage.cluster.restart().await;
    stage.assert_catches_up().await;
    assert_eq!(stage.sink.take_written().iter().map(|batch| batch.rows().len()).collect::<Vec<_>>(), [1_001, 501, 0]);
}

#[tokio::test]
async fn the_drop_of_a_map_precedes_the_entries_of_a_later_map_with_its_id() {
    let stage = Stage::start().await;
    let ann = stage.accounts.entity("ann");
    let caught = stage.sink.catch();
    ann.book(1, 2_500).await.unwrap();
    caught.await.pass();
    // The round now stands in the middle of the entries, behind the place of the drop.
    stage.sink.set_down(true);
    ann.clear().await.unwrap();
    stage.cluster.advance(HOUR).await;
    ann.book(2, 2_500).await.unwrap();
    stage.sink.set_down(false);
    stage.assert_catches_up().await;
    let batches = stage.sink.take_written();
    let mut rows = batches.iter().flat_map(Batch::rows);
    assert!(!rows.any(|row| matches!(row.change, Change::Entry { map: 2.., .. })), "the id is not used again");
}

#[tokio::test]
async fn the_entries_of_a_dropped_map_are_not_sent_while_they_are_swept() {
    let stage = Stage::start().await;
    let ann = stage.accounts.entity("ann");
    let caught = stage.sink.catch();
    ann.book(1, 5_000).await.unwrap();
    let caught = caught.await;
    ann.clear().await.unwrap();
    caught.pass();
    let next = stage.sink.catch().await;
    assert!(!next.batch.rows().iter().any(|row| matches!(row.change, Change::Entry { .. })));
    next.pass();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_dead_sink_fills_only_the_backlog_and_then_gets_a_copy() {
    let stage = Stage::with_backlog(2_000).await;
    let node = stage.cluster.node();
    stage.accounts.entity("gone").book(1, 2).await.unwrap();
    stage.assert_catches_up().await;
    stage.sink.set_down(true);
    for id in 0..100 {
        stage.accounts.entity(id.to_string()).set(1).await.unwrap();
    }
    stage.accounts.entity("gone").erase().await.unwrap();
    stage.cluster.advance(2 * HOUR).await;
    stage.cluster.restart().await;
    finding_about(node, Status::Degraded, FindingKind::MirrorBehind, &["2 hours", "it is down"]).await;
    let report = report_with(node, |report| report.state == MirrorState::Failing).await;
    assert!((20..30).contains(&report.waiting) && !report.is_complete, "{report:?}");
    stage.sink.set_down(false);
    stage.assert_catches_up().await;
    report_with(node, |report| report.state == MirrorState::Following && report.lag_ms == 0).await;
}

#[tokio::test]
async fn an_empty_sink_that_takes_no_write_fills_only_the_backlog() {
    let stage = Stage::with_backlog(500).await;
    stage.sink.rows.restore(&MemorySink::new());
    let mut caught = stage.sink.catch();
    for id in 0..8 {
        stage.accounts.entity(id.to_string()).book(1, 9).await.unwrap();
        caught.await.fail();
        caught = stage.sink.catch();
    }
    assert_eq!(report_with(stage.cluster.node(), |_| true).await.waiting, 10);
    caught.await.pass();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_hanging_write_delays_no_call_and_the_next_one_gets_more_time() {
    let stage = Stage::start().await;
    let begun = stage.cluster.now();
    let caught = stage.sink.catch();
    stage.accounts.entity("ann").set(1).await.unwrap();
    let _hanging = caught.await;
    stage.accounts.entity("ann").set(2).await.unwrap();
    assert_eq!(stage.cluster.now(), begun);
    let slow = stage.sink.catch();
    stage.cluster.advance(Duration::from_secs(80)).await;
    slow.await.pass();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_sink_that_panics_is_a_finding() {
    struct Panics;

    impl Sink for Panics {
        fn write<'a>(&'a self, _: &'a Batch) -> SinkFuture<'a, ()> {
            panic!("a fault in the sink")
        }
    }

    let cluster = TestCluster::start().await;
    start(cluster.node(), Panics).await;
    cluster.advance(Duration::from_secs(61)).await;
    finding_about(cluster.node(), Status::Degraded, FindingKind::MirrorWaiting, &["panicked"]).await;
}

#[tokio::test]
async fn a_batch_that_ends_each_leader_is_delayed() {
    let stage = Stage::start().await;
    let mut caught = stage.sink.catch();
    stage.accounts.entity("ann").set(1).await.unwrap();
    for _ in 0..3 {
        let _hanging = caught.await;
        caught = stage.sink.catch();
        stage.cluster.restart().await;
    }
    finding_about(stage.cluster.node(), Status::Ok, FindingKind::MirrorWaiting, &["several leaders"]).await;
    caught.await.pass();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_refused_row_is_named_holds_no_other_back_and_is_tried_again() {
    let stage = Stage::start().await;
    stage.sink.refuse(|row| matches!(&row.change, Change::Entry { key, .. } if key == "1"));
    stage.accounts.entity("ann").book(5, 3).await.unwrap();
    assert!(matches!(caught_up(&stage.mirror).await, Err(MirrorError::Refused { rows: 1, .. })));
    assert_eq!(stage.sink.rows.rows(), 3);
    let row = stage.mirror.refused().await.unwrap().remove(0);
    assert_eq!((row.id.as_str(), row.entry.as_deref(), &*row.cause), ("ann", Some("lines[1]"), r"a constraint\nfails"));
    finding_about(stage.cluster.node(), Status::Degraded, FindingKind::MirrorRefusedRows, &["1 refused"]).await;
    stage.sink.refuse(|_| false);
    stage.cluster.advance(HOUR).await;
    assert_equal(stage.cluster.node(), lines(), &stage.sink.rows).await;
}

#[tokio::test]
async fn a_refused_drop_takes_no_later_entries_with_it() {
    let stage = Stage::start().await;
    let ann = stage.accounts.entity("ann");
    ann.book(1, 3).await.unwrap();
    stage.assert_catches_up().await;
    stage.sink.refuse(|row| matches!(row.change, Change::MapDropped { .. }));
    ann.clear().await.unwrap();
    stage.cluster.advance(HOUR).await;
    ann.book(2, 2).await.unwrap();
    assert!(matches!(caught_up(&stage.mirror).await, Err(MirrorError::Refused { .. })));
    stage.sink.refuse(|_| false);
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn refused_rows_beyond_their_space_arrive_with_a_copy() {
    let stage = Stage::with_backlog(2_000).await;
    stage.sink.refuse(|_| true);
    for id in 0..60 {
        stage.accounts.entity(id.to_string()).set(1).await.unwrap();
        stage.cluster.settle().await;
    }
    assert!(matches!(caught_up(&stage.mirror).await, Err(MirrorError::Refused { rows: 20..30, .. })));
    stage.sink.refuse(|_| false);
    stage.assert_catches_up().await;
}
