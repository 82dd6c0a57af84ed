//! Follows the work of a test cluster by the turns of its regions.

use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

/// The most turns at one instant. A post that waits for the one before it takes about five.
const TURNS_MAX: u64 = 50_000;

/// The work of an instant has ended if all tasks have had this many chances to run, and no region has made a turn. A commit passes
/// about ten tasks.
const CALM_ROUNDS: u32 = 32;

/// Work causes more work, and so the paused clock cannot move.
pub(super) struct Endless;

pub(super) struct Progress {
    turns: watch::Receiver<u64>,
    /// The last instant that was seen, and the number of turns when it was seen first.
    instant: (Instant, u64),
}

impl Progress {
    pub(super) fn new(mut turns: watch::Receiver<u64>) -> Self {
        let instant = (Instant::now(), *turns.borrow_and_update());
        Self { turns, instant }
    }

    /// Waits until a region has made a turn, or until the deadline.
    pub(super) async fn next_turn(&mut self, deadline: Instant) {
        // The node has the sender, so only the deadline can fail the wait.
        let _ = timeout_at(deadline, self.turns.changed()).await;
    }

    /// Waits until the clock has reached `end`.
    pub(super) async fn run_until(&mut self, end: Instant) -> Result<(), Endless> {
        while Instant::now() < end {
            self.next_turn(end).await;
            self.count()?;
        }
        Ok(())
    }

    /// Lets all work run that needs no time. A sleep would be simpler, but it would move the clock.
    pub(super) async fn finish_instant(&mut self) -> Result<(), Endless> {
        let mut last = self.count()?;
        let mut calm_rounds = 0;
        while calm_rounds < CALM_ROUNDS {
            // The new task runs after all that are ready. The yield lets timers fire, and wakes the tasks that have yielded.
            let _ = tokio::spawn(async {}).await;
            yield_now().await;
            let turns = self.count()?;
            calm_rounds = if turns == last { calm_rounds + 1 } else { 0 };
            last = turns;
        }
        Ok(())
    }

    /// Returns the number of turns, unless this instant has had too many.
    fn count(&mut self) -> Result<u64, Endless> {
        let now = Instant::now();
        let turns = *self.turns.borrow_and_update();
        if now != self.instant.0 {
            self.instant = (now, turns);
        }
        if turns - self.instant.1 > TURNS_MAX { Err(Endless) } else { Ok(turns) }
    }
}
