//! Busy actors and callers share their thread with other tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use casty::prelude::*;
use casty::testkit::sim::{Client, Faults, Sim, hold_thread};
use futures_util::FutureExt;

const MESSAGES: usize = 1_000;

#[message(local)]
struct Compute;

struct Busy {
    handled: Arc<AtomicUsize>,
}

#[actor(local)]
impl Busy {
    #[handler]
    fn compute(&mut self, _: Compute) {
        hold_thread(Duration::from_micros(10));
        self.handled.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns the most messages that a busy actor handles between two turns of this task.
async fn longest_turn() -> usize {
    let (system, handled) = (ActorSystem::new("fairness"), Arc::new(AtomicUsize::new(0)));
    let busy = system.spawn(Busy { handled: handled.clone() }).await.unwrap();
    for _ in 0..MESSAGES {
        assert!(busy.try_send(Compute).is_ok());
    }
    let (mut seen, mut longest) = (0, 0);
    while seen < MESSAGES {
        tokio::task::yield_now().await;
        let now = handled.load(Ordering::Relaxed);
        (seen, longest) = (now, longest.max(now - seen));
    }
    longest
}

#[tokio::test]
async fn a_busy_actor_yields_as_often_as_a_task_with_a_channel() {
    assert_eq!(longest_turn().await, 128);
}

#[tokio::test(start_paused = true)]
async fn a_busy_actor_also_yields_while_the_clock_is_paused() {
    assert_eq!(longest_turn().await, 128);
}

/// Returns an actor that refuses every message at once.
async fn stopped() -> ActorRef<Busy> {
    let system = ActorSystem::new("fairness");
    let busy = system.spawn(Busy { handled: Arc::default() }).await.unwrap();
    system.shutdown().await;
    busy
}

#[tokio::test]
async fn a_loop_of_refused_asks_or_sends_yields() {
    let stopped = stopped().await;
    for asks in [true, false] {
        tokio::task::yield_now().await;
        let mut refused = 0;
        let retry = async {
            while refused < MESSAGES {
                assert!(if asks { stopped.ask(Compute).await.is_err() } else { stopped.send(Compute).await.is_err() });
                refused += 1;
            }
        };
        assert_eq!((retry.now_or_never(), refused), (None, 128));
    }
}

#[tokio::test]
async fn a_loop_of_sends_that_never_wait_yields() {
    let (system, handled) = (ActorSystem::new("fairness"), Arc::<AtomicUsize>::default());
    let busy = system.spawn(Busy { handled: handled.clone() }).unbounded().await.unwrap();
    let mut sent = 0;
    while handled.load(Ordering::Relaxed) == 0 {
        assert!(sent < 5 * MESSAGES, "the actor has had no turn");
        busy.send(Compute).await.unwrap();
        sent += 1;
    }
    system.shutdown().await;
    assert_eq!(handled.load(Ordering::Relaxed), sent);
}

#[tokio::test]
async fn a_refused_send_returns_its_message_also_after_it_has_yielded() {
    let stopped = stopped().await;
    for _ in 0..MESSAGES {
        assert!(matches!(stopped.send(Compute).await, Err(SendError::Stopped(Compute))));
        assert!(matches!(stopped.ask(Compute).await, Err(AskError::Stopped)));
    }
}

#[test]
fn a_timeout_ends_a_loop_of_refused_asks_in_a_simulation() {
    let has_fired = Arc::new(AtomicUsize::new(0));
    let counter = has_fired.clone();
    let retry = move |_: Client| {
        let counter = counter.clone();
        async move {
            let stopped = stopped().await;
            let retry = async {
                for _ in 0..10 * MESSAGES {
                    assert!(stopped.ask(Compute).await.is_err());
                }
            };
            let ended = tokio::time::timeout(Duration::from_millis(10), retry).await;
            counter.fetch_add(usize::from(ended.is_err()), Ordering::Relaxed);
        }
    };
    let sim = Sim::new(1).faults(Faults::none()).lasting(Duration::from_secs(1));
    sim.run_one(0, |run| run.client(retry.clone())).unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(has_fired.load(Ordering::Relaxed), 1);
}
