//! Calls of another system, with their policies.

use super::*;

/// Returns the seconds from each attempt to the next one.
fn pauses(shop: &Shop) -> Vec<u64> {
    shop.cards.attempts.lock().windows(2).map(|pair| (pair[1].0 - pair[0].0).as_secs_f64().round() as u64).collect()
}

#[tokio::test]
async fn an_attempt_repeats_with_one_key_after_doubling_delays() {
    let shop = Shop::open().await;
    shop.cards.failures.store(4, Ordering::Relaxed);
    let run = shop.begin([Do::Capture, Do::Capture]).await;
    assert_eq!(shop.outcome(run).await, Ok(Ok(14)));
    // Each attempt takes a second.
    assert_eq!(pauses(&shop), [2, 3, 5, 9, 1]);
    let attempts: Vec<_> = shop.cards.attempts.lock().iter().map(|(_, attempt)| *attempt).collect();
    assert!(attempts.iter().map(|it| it.failures).eq([0, 1, 2, 3, 4, 0]));
    assert!(attempts[..5].iter().all(|it| it.key == attempts[0].key) && attempts[5].key != attempts[0].key);
    let step = shop.details(run).await.steps.remove(0);
    assert_eq!((step.failures, step.error.as_deref()), (4, Some("the provider is down")));
    assert_eq!((step.ended_ms.unwrap() - step.began_ms.unwrap()) / 1_000, 20);
}

#[tokio::test]
async fn a_restart_neither_hurries_nor_counts_an_attempt() {
    let shop = Shop::open().await;
    shop.cards.failures.store(9, Ordering::Relaxed);
    let run = shop.begin([Do::Capture]).await;
    for _ in 0..20 {
        shop.pass(30 * SECOND).await;
        shop.cluster.restart().await;
    }
    assert_eq!(shop.outcome(run).await, Ok(Ok(7)));
    assert_eq!(pauses(&shop), [2, 3, 5, 9, 17, 33, 65, 129, 257]);
}

#[tokio::test]
async fn a_step_that_has_given_up_is_undone_without_a_value_also_in_a_success() {
    let shop = Shop::open().await;
    let run = shop.begin([Do::Hold(MINUTE)]).await;
    let why = "the step `hold` has given up after attempt 3: no answer has arrived within 30s";
    assert_eq!(shop.outcome(run).await, Ok(Err(why.to_owned())));
    shop.cards.failures.store(3, Ordering::Relaxed);
    let run = shop.begin([Do::TryHold, Do::TryHold]).await;
    assert_eq!(shop.outcome(run).await, Ok(Ok(7)));
    let (attempts, voids) = (shop.cards.attempts.lock(), shop.cards.voids.lock());
    assert!(voids.iter().map(|it| (it.value, it.step_key)).eq([0, 3].map(|at| (None, attempts[at].1.key))));
}

#[tokio::test]
async fn a_panic_is_a_failure_and_a_value_that_cannot_be_stored_is_not_fetched_again() {
    let shop = Shop::open().await;
    let error = shop.outcome(shop.begin([Do::Panic]).await).await.unwrap().unwrap_err();
    assert!(error.contains("after attempt 2: it has panicked: the client has a bug"), "{error}");
    shop.begin([Do::Fetch(2 << 20)]).await;
    shop.pass(HOUR).await;
    let stuck = shop.orders.stuck().await.unwrap().remove(0);
    assert!(stuck.reason().contains("bytes"), "{stuck}");
    assert_eq!(shop.cards.attempts.lock().len(), 1);
}

#[tokio::test]
async fn a_step_is_stuck_after_a_minute_of_failures_and_an_operator_can_hurry_it() {
    let shop = Shop::open().await;
    shop.cards.failures.store(9, Ordering::Relaxed);
    let run = shop.ann.checkout(vec![Do::Capture]).await.unwrap();
    shop.cluster.advance(MINUTE).await;
    assert!(shop.orders.stuck().await.unwrap().is_empty());
    shop.pass(4 * MINUTE).await;
    shop.cluster.restart().await;
    let stuck = shop.orders.stuck().await.unwrap().remove(0);
    assert_eq!(stuck.reason(), "the step `capture` keeps failing: the provider is down");
    assert!(matches!(stuck.discard().await, Err(AskError::Invalid { reason }) if reason.contains("cancel")));
    stuck.retry().await.unwrap();
    shop.cluster.advance(2 * SECOND).await;
    assert_eq!(shop.details(run).await.state, casty::durable::RunState::Succeeded);
    assert!(shop.orders.stuck().await.unwrap().is_empty());
}

#[tokio::test]
async fn nothing_is_stuck_beside_a_provider_that_fails_one_call_in_seven() {
    let shop = Shop::open().await;
    for number in 0..140 {
        shop.cards.failures.store(u32::from(number % 7 == 0), Ordering::Relaxed);
        shop.orders.entity(number.to_string()).checkout(vec![Do::Capture]).await.unwrap();
        shop.cluster.advance(1_500 * SECOND / 1_000).await;
        assert_eq!(shop.cluster.node().monitor().stuck().await.unwrap().stuck.len(), 0);
    }
    assert!(shop.cards.attempts.lock().len() > 150);
}
