//! Saves the votes of a replica, and knows how far that has come.

use std::io;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::base::spawn_boxed;
use crate::storage::{LogStore, Vote};

/// How long an election may take after this node has voted, as a multiple of the time in which the vote was saved.
const SETTLE_FACTOR: u32 = 3;

/// A vote that took longer to save counts as one that took this long. The process was paused meanwhile, or its disk was full.
const SLOWEST_SAVE: Duration = Duration::from_secs(1);

/// Returns how long an election may take if a voter needed so long to save its vote. The candidate has to save its vote too before it
/// can lead, so it needs a similar time.
fn election_time(took: Duration) -> Duration {
    SETTLE_FACTOR * took.min(SLOWEST_SAVE)
}

/// The saves of one replica's votes. One runs at a time. Clones share them.
#[derive(Clone, Default)]
pub(super) struct VoteSaves(watch::Sender<State>);

#[derive(Default)]
struct State {
    is_running: bool,
    /// Why a save has failed.
    failure: Option<String>,
    /// Until then, this node does not support another election.
    settles_until: Option<Instant>,
}

impl VoteSaves {
    /// Begins to save a vote. The save before must have [finished](Self::finished).
    pub(super) fn begin(&self, store: &dyn LogStore, vote: Vote) -> io::Result<()> {
        let begun = Instant::now();
        let (sender, saved) = oneshot::channel();
        store.save_vote(vote, Box::new(move |result| drop(sender.send(result))))?;
        self.0.send_modify(|state| state.is_running = true);

        let state = self.0.clone();
        spawn_boxed(async move {
            let saved = saved.await.unwrap_or_else(|_| Err(io::Error::other("the store dropped the request")));
            let settles_until = Some(Instant::now() + election_time(begun.elapsed()));
            state.send_modify(|state| {
                state.is_running = false;
                state.failure = saved.err().map(|why| why.to_string());
                state.settles_until = state.settles_until.max(settles_until);
            });
        });
        Ok(())
    }

    /// Waits until the latest vote is durable.
    pub(super) async fn finished(&self) -> io::Result<()> {
        let mut state = self.0.subscribe();
        let state = state.wait_for(|state| !state.is_running).await.map_err(io::Error::other)?;
        match &state.failure {
            Some(why) => Err(io::Error::other(format!("cannot save the vote: {why}"))),
            None => Ok(()),
        }
    }

    /// Returns whether the last election may still be going on, because votes are saved slowly.
    pub(super) fn settles(&self) -> bool {
        let state = self.0.borrow();
        state.is_running || state.settles_until.is_some_and(|until| Instant::now() < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paused_voter_does_not_prevent_elections_for_long() {
        assert_eq!(election_time(Duration::from_millis(250)), Duration::from_millis(750));
        assert_eq!(election_time(Duration::from_secs(3_600)), Duration::from_secs(3));
    }
}
