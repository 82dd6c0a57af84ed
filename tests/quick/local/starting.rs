//! Tests that a program learns whether an actor has started, and why not.

use std::time::Duration;

use casty::prelude::*;
use casty::{SpawnError, StopReason};

use crate::support::{Diary, Worker, diary, soon};

#[tokio::test(start_paused = true)]
async fn started_waits_for_on_start() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let worker = soon(system.spawn(Worker::new("w", &notes)).started()).await.unwrap();
    assert_eq!(read.rest(), ["w made", "w starts"]);
    assert_eq!(soon(worker.work(1)).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_failed_start_is_reported_to_the_program_and_to_callers() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let lame = || {
        let mut worker = Worker::new("w", &notes);
        worker.fails_to_start = true;
        worker
    };
    let reason = "it is lame".to_owned();
    let spawned = soon(system.spawn(lame()).named("w").started()).await;
    assert_eq!(spawned.unwrap_err(), SpawnError::StartFailed { reason: reason.clone() });
    // The name is free, and the caller is not too early or too late for the reason.
    let worker = soon(system.spawn(lame()).named("w").into_future()).await.unwrap();
    assert_eq!(soon(worker.work(1)).await, Err(AskError::StartFailed { reason: reason.clone() }));
    assert!(matches!(soon(ActorRef::end(&worker)).await, StopReason::StartFailed(failure) if failure.reason == reason));
    assert_eq!(soon(worker.work(2)).await, Err(AskError::StartFailed { reason }));
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_is_stopped_at_once_has_started() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let spawned = system.spawn(Worker::new("w", &notes)).unique().into_future();
    let (worker, ()) = tokio::join!(spawned, async {});
    worker.unwrap().stop();
    let started = system.spawn(Worker::new("x", &notes)).started();
    let (started, report) = tokio::join!(soon(started), soon(system.shutdown()));
    assert!(started.is_ok() && report.is_clean(), "{started:?} {report:?}");
}

/// Returns a closure whose first `failures` workers fail to start.
fn lame_at_first(failures: u32, diary: Diary) -> impl FnMut() -> Worker {
    let mut made = 0;
    move || {
        made += 1;
        let mut worker = Worker::new("w", &diary);
        worker.fails_to_start = made <= failures;
        worker
    }
}

const TWICE: Restarts = Restarts::at_most(2, Duration::from_secs(60));

#[tokio::test(start_paused = true)]
async fn messages_wait_while_the_first_start_is_retried() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let worker = system.spawn_with(lame_at_first(1, notes)).restarts(TWICE).await.unwrap();

    assert_eq!(worker.work(1).await, Ok(0));
    assert_eq!(read.rest(), ["w made", "w starts", "w dropped", "w made", "w starts", "w works 1"]);
}

#[tokio::test(start_paused = true)]
async fn retries_of_the_first_start_end_even_if_each_delay_outlasts_the_window() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let restarts = Restarts::at_most(2, Duration::from_secs(1)).backoff(Duration::from_secs(5), Duration::from_secs(5));
    let worker = system.spawn_with(lame_at_first(u32::MAX, notes)).restarts(restarts).await.unwrap();

    assert!(matches!(soon(ActorRef::end(&worker)).await, StopReason::StartFailed(_)));
    assert_eq!(read.rest().iter().filter(|line| *line == "w starts").count(), 3);
}

#[tokio::test(start_paused = true)]
async fn started_returns_the_first_error_despite_a_restart_policy() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let spawned = soon(system.spawn_with(lame_at_first(1, notes)).restarts(TWICE).started()).await;
    assert_eq!(spawned.unwrap_err(), SpawnError::StartFailed { reason: "it is lame".to_owned() });
}
