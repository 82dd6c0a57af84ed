//! The turns of runs, their outcomes and their lists.

use casty::durable::{OutcomeError, RunState};
use futures_util::future::join_all;

use super::*;

#[tokio::test]
async fn an_outcome_is_there_for_each_caller_until_it_expires() {
    let shop = Shop::open().await;
    let run = shop.begin([debit("a", 1), Do::Sleep(MINUTE), Do::Hold(SECOND)]).await;
    assert_eq!(join_all([shop.outcome(run), shop.outcome(run)]).await, [Ok(Ok(108)), Ok(Ok(108))]);
    assert_eq!(shop.notes().await, ["Ok(Ok(108))"]);
    shop.cluster.restart().await;
    shop.ann.erase().await.unwrap();
    shop.cluster.advance(2 * HOUR - MINUTE).await;
    assert_eq!(shop.outcome(run.to_string().parse().unwrap()).await, Ok(Ok(108)));
    assert!(matches!(shop.orders.outcome("bob", run).await, Err(OutcomeError::Unknown { .. })));
    shop.cluster.advance(2 * MINUTE).await;
    assert!(matches!(shop.orders.outcome("ann", run).await, Err(OutcomeError::Unknown { .. })));
}

#[tokio::test]
async fn a_caller_learns_the_outcome_without_a_pause_and_keeps_no_entity_in_memory() {
    let shop = Shop::open().await;
    let run = shop.begin([note("stored"), Do::Until]).await;
    let waiter = tokio::spawn(shop.orders.outcome("ann", run));
    shop.cluster.advance(HOUR).await;
    assert!(shop.cluster.node().monitor().entity("order", "ann").await.unwrap().live.is_none());
    let begun = Instant::now();
    shop.ann.approve().await.unwrap();
    assert_eq!(waiter.await.unwrap(), Ok(Ok(Ok(0))));
    assert!(begun.elapsed() <= Duration::from_millis(3), "{:?}", begun.elapsed());
}

#[tokio::test]
async fn an_err_is_the_outcome_only_after_the_undos_in_their_reverse_order() {
    let shop = Shop::open().await;
    let script = vec![debit("a", 1), Do::Hold(SECOND), Do::DebitWithReceipt("a".to_owned(), 2), debit("a", 0)];
    let run = shop.ann.checkout(script).await.unwrap();
    assert_eq!(shop.outcome(run).await, Ok(Err("nothing to debit".to_owned())));
    assert_eq!(shop.bank("a").await, ["debit 1", "debit 2", "refund 102", "refund 1"]);
    let (attempts, voids) = (shop.cards.attempts.lock(), shop.cards.voids.lock());
    assert_eq!((voids.len(), voids[0].value, voids[0].step_key), (1, Some(7), attempts[0].1.key));
    assert_ne!(voids[0].key, voids[0].step_key);
}

#[tokio::test]
async fn runs_take_turns_in_their_order_and_none_is_dropped() {
    let shop = Shop::open().await;
    let mut runs = shop.ann.deliver_many(9, false).await.unwrap();
    runs.push(shop.ann.deliver(9).await.unwrap());
    assert!(runs.is_sorted());
    for ended in [0, 4, 8, 10] {
        shop.cluster.advance(SECOND).await;
        assert_eq!(shop.notes().await, (0..ended).map(|job| job.to_string()).collect::<Vec<_>>());
        shop.cluster.restart().await;
        shop.cluster.advance(MINUTE).await;
    }
    assert_eq!(shop.orders.outcome("ann", runs[9]).await, Ok(Ok(())));
}

#[tokio::test]
async fn a_key_returns_the_first_run_again_and_a_failed_handler_begins_none() {
    let shop = Shop::open().await;
    let first = shop.orders.keyed("ann", "once").deliver(1).await.unwrap();
    assert_eq!(shop.orders.keyed("ann", "once").deliver(1).await, Ok(first));
    shop.ann.deliver_many(3, true).await.unwrap_err();
    assert_eq!(shop.orders.runs::<Deliver>().all().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_periodic_reminder_skips_its_times_while_the_flow_has_a_run() {
    let shop = Shop::open().await;
    shop.ann.repeat(MINUTE, vec![Do::Sleep(150 * SECOND)]).await.unwrap();
    shop.cluster.advance(9 * MINUTE + 45 * SECOND).await;
    // The runs begin after 1, 4 and 7 minutes.
    assert_eq!(shop.notes().await.len(), 3);
    assert_eq!(shop.orders.runs::<Checkout>().all().await.unwrap().len(), 3);
}

#[tokio::test]
async fn runs_are_listed_by_flow_entity_step_and_state() {
    let shop = Shop::open().await;
    let failed = shop.begin([Do::Fail]).await;
    let waiting = shop.begin([Do::Until]).await;
    let queued = shop.begin([]).await;
    let other = shop.orders.entity("bob").checkout(vec![Do::Sleep(HOUR)]).await.unwrap();
    // These fill more than one page.
    let jobs = shop.orders.entity("cy").deliver_many(600, false).await.unwrap();
    shop.cluster.advance(SECOND).await;
    let ids = async |runs: casty::durable::Runs<Checkout>| -> Vec<_> {
        runs.all().await.unwrap().into_iter().map(|run| run.id).collect()
    };
    let all = || shop.orders.runs::<Checkout>();
    assert_eq!(ids(all()).await, [failed, waiting, queued, other]);
    assert_eq!(ids(all().of("bob")).await, [other]);
    assert_eq!(ids(all().at_step("approval")).await, [waiting]);
    assert_eq!(ids(all().in_state(RunState::Failed).in_state(RunState::Queued)).await, [failed, queued]);
    let listed = shop.orders.runs::<Deliver>().all().await.unwrap();
    assert!(listed.iter().map(|run| run.id).eq(jobs));
    assert_eq!(listed.iter().filter(|run| run.state == RunState::Open).count(), 4);
}

#[tokio::test]
async fn a_handler_counts_the_runs_that_will_get_a_turn() {
    let shop = Shop::open().await;
    assert_eq!(shop.ann.count_queued(false).await, Ok(0));
    shop.ann.deliver_many(30, false).await.unwrap();
    assert_eq!(shop.ann.count_queued(false).await, Ok(26));
    assert_eq!(shop.ann.count_queued(true).await, Ok(0));
}
