//! A busy actor shares its thread with other tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use casty::prelude::*;
use casty::testkit::sim::hold_thread;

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
