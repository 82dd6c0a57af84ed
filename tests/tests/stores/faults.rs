//! Tests failing stores.

use casty::AskError;
use casty_tests::bank::*;
use casty_tests::cluster::{DEADLINE, eventually};
use casty_tests::rows::Way;
use futures_util::future::join;

use super::support::Setup;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_the_store_is_down_requests_fail_with_its_name_and_succeed_afterwards() {
    let setup = Setup::in_memory().await;
    let accounts = setup.entities::<Account>("account", 0).await;
    let (live, cold) = (accounts.entity("live"), accounts.entity("cold"));
    assert_eq!(live.deposit(Deposit { amount: 1 }).await, Ok(1));
    setup.go(Way::Down);
    let (saved, loaded) = join(live.deposit(Deposit { amount: 10 }), cold.deposit(Deposit { amount: 10 })).await;
    for answer in [saved, loaded] {
        let Err(AskError::Unavailable { reason }) = answer else { panic!("{answer:?}") };
        assert!(reason.contains("the store `ledger`") && reason.contains("the test has taken it down"), "{reason}");
    }
    setup.go(Way::Open);
    assert_eq!(live.balance(GetBalance).await, Ok(1), "the write that was not saved is rolled back");
    assert_eq!(live.deposit(Deposit { amount: 1 }).await, Ok(2));
    assert_eq!(cold.deposit(Deposit { amount: 1 }).await, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_outage_of_the_store_fails_no_request() {
    let setup = Setup::in_memory().await;
    let accounts = setup.entities::<Account>("account", 0).await;
    let account = accounts.entity("user");
    assert_eq!(account.deposit(Deposit { amount: 1 }).await, Ok(1));
    for way in [Way::Down, Way::LosesSaves, Way::LosesAnswers] {
        let before = account.balance(GetBalance).await.unwrap();
        setup.go(way);
        let tried = setup.tried();
        let deposit = tokio::spawn({
            let account = account.clone();
            async move { account.deposit(Deposit { amount: 1 }).await }
        });
        eventually(DEADLINE, "the save is retried", || setup.tried() >= tried + 2).await;
        setup.go(Way::Open);
        assert_eq!(deposit.await.unwrap(), Ok(before + 1), "{way:?}");
        assert_eq!(account.balance(GetBalance).await, Ok(before + 1), "{way:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_save_with_an_unknown_outcome_returns_unknown_and_the_outcome_is_visible_later() {
    let setup = Setup::in_memory().await;
    let accounts = setup.entities::<Account>("account", 0).await;
    for (way, then) in [(Way::LosesSaves, 1), (Way::Mute, 11)] {
        let account = accounts.entity(format!("{way:?}"));
        assert_eq!(account.deposit(Deposit { amount: 1 }).await, Ok(1));
        setup.go(way);
        let answer = account.deposit(Deposit { amount: 10 }).await;
        assert!(matches!(&answer, Err(AskError::Unknown { reason }) if reason.contains("`ledger`")), "{answer:?}");
        setup.go(Way::Open);
        assert_eq!(account.balance(GetBalance).await, Ok(then));
        assert_eq!(account.deposit(Deposit { amount: 1 }).await, Ok(then + 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_answer_reveals_a_write_before_it_is_saved() {
    let setup = Setup::in_memory().await;
    let accounts = setup.entities::<Account>("account", 0).await;
    let account = accounts.entity("user");
    assert_eq!(account.deposit(Deposit { amount: 1 }).await, Ok(1));
    // This entity belongs to the same group, so its reads are confirmed together with those of the first.
    let neighbor = (0..).map(|n| format!("neighbor-{n}")).find(|id| accounts.group_of(id) == accounts.group_of("user"));
    let neighbor = accounts.entity(neighbor.unwrap());
    assert_eq!(neighbor.balance(GetBalance).await, Ok(0));
    setup.go(Way::HoldsSaves);
    let started = setup.begun();
    let writing = tokio::spawn({
        let account = account.clone();
        async move { account.deposit(Deposit { amount: 1 }).await }
    });
    eventually(DEADLINE, "the save has started", || setup.begun() > started).await;
    let reading = tokio::spawn(async move { account.balance(GetBalance).await });
    for _ in 0..30 {
        assert_eq!(neighbor.balance(GetBalance).await, Ok(0));
        assert!(!writing.is_finished() && !reading.is_finished(), "nothing is answered before the save completes");
    }
    setup.go(Way::Open);
    assert_eq!((writing.await.unwrap(), reading.await.unwrap()), (Ok(2), Ok(2)));
}
