//! A run that cannot continue strands no money: it gets past the obstacle, or a stop ends it with its undos.

use std::sync::atomic::Ordering;

use crate::stage::*;

/// A call that is never posted, and one that its target refuses for good.
fn impossible_calls() -> [Do; 2] {
    [take(&"b".repeat(1_100), 2), Do::Read(2 << 20)]
}

#[tokio::test]
async fn a_stop_or_a_delete_ends_a_run_whose_call_can_never_be_made() {
    for deletes in [false, true] {
        for call in impossible_calls() {
            // A call without an undo does no harm before the first one that has an undo.
            let stage = Stage::playing([Do::Read(1), take("till", 1), call]).await;
            assert!(stage.cluster.try_advance(HOUR).await.is_err());
            assert_eq!(stage.till("till").await, ["take 1"]);
            if deletes {
                stage.ann.vanish().await.unwrap();
            } else {
                assert!(stage.ann.cancel().await.unwrap());
            }
            stage.cluster.advance(SECOND).await;
            assert_eq!(stage.till("till").await, ["take 1", "give back 1"]);
            assert!(!stage.has_runs().await);
        }
    }
}

#[tokio::test]
async fn a_stop_undoes_nothing_behind_a_step_that_may_have_decided_the_flow() {
    for deciding in [Do::CallItself, Do::Run] {
        for call in impossible_calls() {
            let stage = Stage::playing([take("till", 1), deciding.clone(), call]).await;
            assert!(stage.cluster.try_advance(HOUR).await.is_err());
            stage.ann.cancel().await.unwrap();
            assert!(stage.cluster.try_advance(HOUR).await.is_err());
            assert_eq!(stage.till("till").await, ["take 1"]);
        }
    }
}

#[tokio::test]
async fn a_stop_does_not_withdraw_a_call_that_may_still_succeed() {
    let stage = Stage::playing([take("till", 1), take("broken", 2)]).await;
    stage.ann.cancel().await.unwrap();
    assert!(stage.cluster.try_advance(HOUR).await.is_err());
    stage.world.is_repaired.store(true, Ordering::Relaxed);
    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.notes().await, ["Ok(5)"]);
}

#[tokio::test]
async fn a_cluster_of_level_2_withdraws_no_call() {
    let stage = Stage::at_level(2).await;
    stage.ann.play(vec![take("till", 1), Do::Read(70_000)]).await.unwrap();
    assert!(stage.cluster.try_advance(SECOND).await.is_err());
    stage.ann.cancel().await.unwrap();
    assert!(stage.cluster.try_advance(HOUR).await.is_err());
    assert_eq!(stage.till("till").await, ["take 1"]);
}

#[tokio::test]
async fn an_answer_passes_a_post_that_keeps_failing() {
    let stage = Stage::playing([take("rude", 1)]).await;
    assert!(stage.cluster.try_advance(10 * SECOND).await.is_err());
    stage.world.is_repaired.store(true, Ordering::Relaxed);
    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.notes().await, ["Ok(2)", "complaint"]);
}

#[tokio::test]
async fn forget_takes_the_name_of_a_method_whose_reminder_has_another_one() {
    let stage = Stage::start().await;
    stage.ann.charge_after_14_days().await.unwrap();
    stage.cluster.settle().await;
    assert_eq!(stage.ann.list_reminders().await.unwrap(), ["charge_after14_days"]);
    assert_eq!([stage.ann.end_trial().await, stage.ann.end_trial().await], [Ok(true), Ok(false)]);
    stage.cluster.advance(15 * 24 * HOUR).await;
    assert_eq!(stage.notes().await, [""; 0]);
}
