//! What an operator sees of runs, and does to them.

use casty::durable::{CancelCause, RunState};
use casty::monitor::{MonitorError, RunQuery};

use super::*;
use crate::stage::{self, Stage};

#[tokio::test]
async fn only_force_ends_a_bound_run_and_the_outcome_names_what_is_left() {
    let shop = Shop::open().await;
    let monitor = shop.cluster.node().monitor();
    shop.cards.failures.store(u32::MAX, Ordering::Relaxed);
    let run = shop.begin([debit("a", 1), Do::Capture]).await;
    assert!(monitor.cancel_run(&name(run)).await.unwrap().cancel.unwrap().waits);
    shop.pass(HOUR).await;
    assert_eq!(shop.bank("a").await, ["debit 1"]);
    monitor.force_cancel(&name(run)).await.unwrap();
    let Cancelled { cause, left, .. } = shop.cancelled(run).await;
    assert_eq!((cause, left.len(), &*left[0].name, left[0].is_in_doubt), (CancelCause::Operator, 1, "capture", true));
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
    let undos: Vec<_> = shop.details(run).await.steps.into_iter().map(|step| step.undo.unwrap().state).collect();
    assert_eq!(undos, ["done", "lacking"]);
    assert!(matches!(monitor.cancel_run(&name(run)).await, Err(MonitorError::Refused(_))));
}

#[tokio::test]
async fn a_skip_passes_one_undo_that_fails_and_no_other() {
    let shop = Shop::open().await;
    let monitor = shop.cluster.node().monitor();
    shop.cards.failing_voids.store(u32::MAX, Ordering::Relaxed);
    let run = shop.begin([debit("a", 1), debit("stingy", 2), Do::Hold(SECOND), Do::Until]).await;
    assert_eq!(shop.details(run).await.skip, None);
    monitor.cancel_run(&name(run)).await.unwrap();
    for states in [["pending", "pending", "under way"], ["pending", "under way", "skipped"]] {
        shop.pass(HOUR).await;
        let details = shop.details(run).await;
        assert!(details.steps[..3].iter().map(|step| step.undo.as_ref().unwrap().state).eq(states), "{details:?}");
        monitor.skip_undo(&name(run), details.skip.unwrap()).await.unwrap();
        shop.pass(5 * SECOND).await;
        assert!(matches!(monitor.skip_undo(&name(run), details.skip.unwrap()).await, Err(MonitorError::Refused(_))));
    }
    let left = shop.cancelled(run).await.left;
    assert!(left.iter().map(|step| &*step.name).eq(["runs.bank::Debit", "hold"]));
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
}

#[tokio::test]
async fn a_skip_turns_an_err_into_a_cancel_that_names_what_is_left() {
    let shop = Shop::open().await;
    let run = shop.begin([debit("a", 1), debit("stingy", 2), Do::Fail]).await;
    let skip = shop.details(run).await.skip.unwrap();
    shop.cluster.node().monitor().skip_undo(&name(run), skip).await.unwrap();
    let Cancelled { cause, left, .. } = shop.cancelled(run).await;
    assert_eq!((cause, left.len()), (CancelCause::Operator, 1));
    assert_eq!(shop.notes().await, ["Err(Operator)"]);
    assert_eq!(shop.orders.runs::<Checkout>().all().await.unwrap()[0].left, 1);
}

#[tokio::test]
async fn a_then_that_panics_keeps_its_run_undoing_until_it_is_skipped() {
    let shop = Shop::open().await;
    let monitor = shop.cluster.node().monitor();
    let clumsy = shop.orders.entity("clumsy");
    let run = clumsy.checkout(vec![settle("a", 1), note("noted")]).await.unwrap();
    shop.pass(MINUTE).await;
    let details = monitor.run(&RunName::new("order", "clumsy", run)).await.unwrap();
    assert!(details.state == RunState::Undoing && details.stuck.unwrap().contains("it is clumsy"));
    monitor.skip_undo(&details.name, details.skip.unwrap()).await.unwrap();
    assert_eq!(shop.orders.outcome("clumsy", run).await, Ok(Ok(Ok(101))));
    assert_eq!(clumsy.notes().await.unwrap(), ["noted"]);
}

#[tokio::test]
async fn the_call_of_a_run_cannot_be_discarded() {
    let shop = Shop::open().await;
    shop.begin([debit("broken", 1)]).await;
    shop.pass(HOUR).await;
    let stuck = shop.orders.stuck().await.unwrap();
    assert_eq!(stuck.len(), 2, "{stuck:?}");
    for work in stuck {
        assert!(matches!(work.discard().await, Err(AskError::Invalid { .. })), "{work}");
    }
}

#[tokio::test]
async fn the_outcomes_of_each_flow_are_counted_and_so_are_those_of_the_last_minute() {
    let shop = Shop::open().await;
    let monitor = shop.cluster.node().monitor();
    for script in [vec![], vec![], vec![Do::Fail]] {
        shop.begin(script).await;
    }
    shop.pass(MINUTE).await;
    monitor.force_cancel(&name(shop.begin([settle("a", 1), Do::Until]).await)).await.unwrap();
    shop.begin([Do::Until]).await;
    let [count] = &monitor.outcomes().await.unwrap().outcomes[..] else { panic!("one flow has ended runs") };
    assert_eq!([count.succeeded, count.failed, count.cancelled, count.with_left, count.last_minute], [2, 1, 1, 1, 1]);
}

#[tokio::test]
async fn pages_of_runs_have_each_run_once_and_names_may_be_short() {
    let shop = Shop::open().await;
    for id in ["ann", "bob", "cy"] {
        shop.orders.entity(id).deliver_many(5, false).await.unwrap();
        shop.orders.entity(id).checkout(vec![debit("slow", 1)]).await.unwrap();
    }
    shop.cluster.advance(SECOND).await;
    let monitor = shop.cluster.node().monitor();
    let mut query = RunQuery::default();
    let all = monitor.runs(&query).await.unwrap().runs;
    assert_eq!(all.len(), 18);
    query.limit = 4;
    let mut paged = Vec::new();
    while paged.len() < all.len() {
        let page = monitor.runs(&query).await.unwrap();
        query.after = page.runs.last().map(|run| run.name.clone());
        paged.extend(page.runs);
        assert_eq!(page.has_more, paged.len() < all.len());
    }
    assert_eq!(paged, all);
    let mut query = RunQuery::default();
    query.flow = Some("checkout".to_owned());
    query.step = Some("Debit".to_owned());
    assert_eq!(monitor.runs(&query).await.unwrap().runs.len(), 3);
}

#[tokio::test]
async fn an_operator_ends_a_run_of_the_released_form_with_its_undos() {
    let stage = Stage::start().await;
    let monitor = stage.cluster.node().monitor();
    let name = RunName::new("player", "ann", "play");
    stage.world.failures.store(u32::MAX, Ordering::Relaxed);
    for (step, needs_force) in
        [(stage::Do::Sleep(HOUR), false), (stage::Do::Run, true), (stage::take("broken", 2), true)]
    {
        assert!(stage.ann.play(vec![stage::take("a", 1), step]).await.unwrap());
        let _ = stage.cluster.try_advance(MINUTE).await;
        monitor.cancel_run(&name).await.unwrap();
        let _ = stage.cluster.try_advance(MINUTE).await;
        assert_eq!(stage.has_runs().await, needs_force);
        if needs_force {
            monitor.force_cancel(&name).await.unwrap();
            stage.cluster.advance(SECOND).await;
        }
        assert!(!stage.has_runs().await);
    }
    assert_eq!(stage.till("a").await, ["take 1", "give back 1"].repeat(3));
}
