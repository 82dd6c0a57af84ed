//! The cancel of programs, deadlines and deletes, at each kind of step.

use casty::durable::{CancelCause, RunState};

use super::*;

#[tokio::test]
async fn a_cancel_ends_a_run_with_its_undos_at_each_kind_of_step() {
    let steps = [
        (Do::Until, "approval"),
        (Do::Sleep(HOUR), "nap"),
        (Do::Screen, "screen"),
        (debit("broken", 2), "runs.bank::Debit"),
        (settle("broken", 2), "runs.bank::Debit"),
    ];
    for (step, name) in steps {
        let shop = Shop::open().await;
        shop.cards.failures.store(u32::MAX, Ordering::Relaxed);
        let run = shop.begin([debit("a", 1), Do::Read("a".to_owned()), note("noted"), step, settle("a", 3)]).await;
        shop.pass(HOUR / 2).await;
        let begun = Instant::now();
        shop.orders.cancel("ann", run).await.unwrap();
        let Cancelled { cause, step, left, .. } = shop.cancelled(run).await;
        assert!(begun.elapsed() < 2 * SECOND, "{name}: {:?}", begun.elapsed());
        assert_eq!((cause, step.as_deref(), left), (CancelCause::Program, Some(name), Vec::new()));
        shop.repair();
        shop.cluster.advance(HOUR).await;
        assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
        assert_eq!(shop.bank("broken").await, [""; 0]);
        assert_eq!(shop.notes().await, ["noted", "Err(Program)"]);
    }
}

#[tokio::test]
async fn a_call_that_is_being_handled_is_undone_or_binds_its_run() {
    let shop = Shop::open().await;
    let run = shop.begin([debit("slow", 1), settle("a", 2)]).await;
    shop.ann.abort(run).await.unwrap();
    assert_eq!(shop.cancelled(run).await.left, []);
    assert_eq!(shop.bank("slow").await, ["debit 1", "refund 1"]);

    let run = shop.begin([debit("a", 1), settle("slow", 2), Do::Sleep(MINUTE), settle("a", 3)]).await;
    shop.ann.abort(run).await.unwrap();
    shop.pass(30 * SECOND).await;
    let details = shop.details(run).await;
    assert_eq!((details.bound_by, details.cancel.unwrap().waits), (Some(2), true));
    assert_eq!(shop.outcome(run).await, Ok(Ok(306)));
    assert_eq!(shop.bank("a").await, ["debit 1", "debit 3"]);
}

#[tokio::test]
async fn an_attempt_that_is_under_way_gets_ten_seconds() {
    for (takes, value) in [(14, Some(7)), (16, None)] {
        let shop = Shop::open().await;
        let run = shop.begin([Do::Hold(takes * SECOND), settle("a", 1)]).await;
        shop.orders.cancel("ann", run).await.unwrap();
        assert_eq!(shop.cancelled(run).await.left, []);
        assert!(shop.cards.voids.lock().iter().map(|undo| undo.value).eq([value]));
        assert_eq!(shop.cards.attempts.lock().len(), 1);
    }
}

#[tokio::test]
async fn a_cancel_holds_through_a_restart_in_an_attempt_and_in_a_call() {
    let shop = Shop::open().await;
    let run = shop.begin([Do::Hold(29 * SECOND)]).await;
    shop.orders.cancel("ann", run).await.unwrap();
    shop.cluster.restart().await;
    shop.cancelled(run).await;
    assert_eq!((shop.cards.attempts.lock().len(), shop.cards.voids.lock().len()), (1, 1));

    let run = shop.begin([debit("broken", 1)]).await;
    shop.pass(HOUR).await;
    shop.cluster.restart().await;
    shop.orders.cancel("ann", run).await.unwrap();
    shop.cluster.advance(SECOND).await;
    assert_eq!(shop.details(run).await.state, RunState::Cancelled);
}

#[tokio::test]
async fn a_withdrawal_passes_the_failing_call_of_another_run() {
    let shop = Shop::open().await;
    shop.begin([]).await;
    let first = shop.ann.audit().await.unwrap();
    let second = shop.begin([debit("broken", 1)]).await;
    shop.pass(HOUR).await;
    shop.orders.cancel("ann", second).await.unwrap();
    shop.pass(SECOND).await;
    assert_eq!(shop.details(second).await.state, RunState::Cancelled);
    shop.repair();
    assert_eq!(shop.orders.outcome("ann", first).await, Ok(Ok(())));
    assert_eq!(shop.bank("broken").await, ["debit 9"]);
}

#[tokio::test]
async fn the_deadline_cancels_a_run_that_waits_and_one_that_is_stuck() {
    for step in [Do::Until, Do::Screen, debit("broken", 2)] {
        let shop = Shop::open().await;
        shop.cards.failures.store(u32::MAX, Ordering::Relaxed);
        let run = shop.ann.hurry(step.clone()).await.unwrap();
        shop.pass(HOUR - 2 * SECOND).await;
        assert_eq!(shop.bank("a").await, ["debit 1"]);
        shop.pass(4 * SECOND).await;
        assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"], "{step:?}");
        assert_eq!(shop.orders.outcome("ann", run).await.unwrap().unwrap_err().cause, CancelCause::Deadline);
    }
}

#[tokio::test]
async fn a_delete_cancels_open_and_queued_runs_and_the_entity_stays_away() {
    let shop = Shop::open().await;
    let open = shop.begin([debit("a", 1), Do::Sleep(MINUTE), note("written")]).await;
    let queued = shop.begin([settle("a", 3)]).await;
    shop.ann.erase().await.unwrap();
    assert_eq!(shop.cancelled(queued).await.cause, CancelCause::Deleted);
    assert_eq!(shop.cancelled(open).await.cause, CancelCause::Deleted);
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
    assert!(!shop.orders.exists("ann").await.unwrap());
}

/// Deletes an order whose run is bound, and has this step left.
async fn orphan(shop: &Shop, last: Do) -> RunId<Checkout> {
    let run = shop.begin([debit("a", 1), settle("a", 2), Do::Sleep(MINUTE), last]).await;
    shop.ann.erase().await.unwrap();
    shop.pass(HOUR).await;
    assert!(shop.details(run).await.stuck.unwrap().contains("its entity was deleted"));
    assert_eq!(shop.bank("a").await, ["debit 1", "debit 2"]);
    run
}

#[tokio::test]
async fn a_bound_run_that_needs_its_deleted_entity_can_end_without_its_undos() {
    for last in [note("written"), Do::Until] {
        let shop = Shop::open().await;
        let run = orphan(&shop, last).await;
        shop.cluster.node().monitor().skip_undo(&name(run), shop.details(run).await.skip.unwrap()).await.unwrap();
        assert_eq!(shop.cancelled(run).await.left.len(), 2);
        assert_eq!(shop.bank("a").await, ["debit 1", "debit 2"]);
    }
}

#[tokio::test]
async fn a_bound_run_that_needs_its_deleted_entity_makes_its_undos_only_by_force() {
    let shop = Shop::open().await;
    let open = orphan(&shop, note("written")).await;
    shop.cluster.node().monitor().force_cancel(&name(open)).await.unwrap();
    let cancelled = shop.cancelled(open).await;
    assert_eq!(cancelled.left[0].target, Some(("bank".to_owned(), "a".into())));
    let text = "the run was cancelled at the step `nap`: its entity was deleted; not undone: `runs.bank::Debit`";
    assert_eq!(cancelled.to_string(), text);
    assert_eq!(shop.bank("a").await, ["debit 1", "debit 2", "refund 1"]);
    assert!(!shop.orders.exists("ann").await.unwrap());
}

#[tokio::test]
async fn a_call_that_is_too_large_cancels_its_run_with_that_cause() {
    let shop = Shop::open().await;
    let run = shop.begin([debit("a", 1), Do::File(2 << 20)]).await;
    let cause = shop.cancelled(run).await.cause;
    assert!(matches!(&cause, CancelCause::Refused(why) if why.contains("bytes")), "{cause}");
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
}

#[tokio::test]
async fn a_step_can_cancel_its_own_run() {
    let shop = Shop::open().await;
    let run = shop.begin([debit("a", 1), Do::CancelItself, note("too far")]).await;
    assert_eq!(shop.cancelled(run).await.step.as_deref(), Some("cancel"));
    assert_eq!(shop.notes().await, ["Err(Program)"]);
}

#[tokio::test]
async fn an_undo_that_fails_is_rolled_back_and_repeated_before_the_earlier_ones() {
    let shop = Shop::open().await;
    shop.cards.failing_voids.store(5, Ordering::Relaxed);
    let run = shop.begin([debit("a", 1), debit("stingy", 2), Do::Hold(SECOND), Do::Fail]).await;
    shop.pass(HOUR).await;
    assert!(shop.cards.voids.lock().iter().map(|undo| undo.failures).eq(0..6));
    assert_eq!((shop.bank("a").await, shop.bank("stingy").await), (vec!["debit 1".into()], vec!["debit 2".into()]));
    assert_eq!(shop.notes().await, [""; 0]);
    let stuck = shop.orders.stuck().await.unwrap();
    assert_eq!(stuck[0].reason(), "the undo `runs.bank::Refund` keeps failing: no refunds");
    shop.repair();
    assert_eq!(shop.outcome(run).await, Ok(Err("on purpose".to_owned())));
    assert_eq!(shop.bank("stingy").await, ["debit 2", "refund 2"]);
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
}
