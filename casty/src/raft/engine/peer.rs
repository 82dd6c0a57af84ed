//! The sessions and requests between this host and one peer.

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot};

use super::heartbeats::HeartbeatBundle;
use super::types::{AppendRequest, AppendResult};
use super::wire::Response;
use crate::base::{GroupId, StableMap};

/// The largest number of appends of one session that wait for replies. The leader sends no more than this, so neither
/// the follower's queue of appends nor the leader's queue of replies can grow larger.
pub(super) const IN_FLIGHT_MAX: usize = 64;

/// The largest number of sessions that one peer may have open here. A peer needs a few for each group that it leads.
const SERVED_MAX: usize = 4_096;

/// A reply with the number of its append.
pub(super) type Reply = (u64, AppendResult);

/// The sessions and requests between this host and one peer. All of them end when the connection breaks.
#[derive(Default)]
pub(super) struct Peer {
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The sessions from this host to the peer, by id. There are at most a few for each group that this host leads.
    pub(super) sessions: StableMap<u64, mpsc::Sender<Reply>>,
    /// The requests to the peer that have no response yet. The library makes at most a few at a time for each group.
    pub(super) asks: StableMap<u64, oneshot::Sender<Response>>,
    /// The sessions from the peer to this host, at most [`SERVED_MAX`].
    pub(super) served: StableMap<u64, Served>,
    pub(super) bundle: HeartbeatBundle,
}

impl State {
    /// Passes a reply of the peer to its session.
    pub(super) fn pass_reply(&mut self, session: u64, reply: Reply) {
        // The queue has room for the replies to all appends of the session. If it is full, the peer has sent too
        // many replies, and the session ends.
        if self.sessions.get(&session).is_some_and(|replies| replies.try_send(reply).is_err()) {
            self.sessions.remove(&session);
        }
    }

    /// Adds a session from the peer. If there are too many, the oldest one ends.
    ///
    /// The frame that ends a session is dropped if its lane is full, so the oldest one has most likely ended already.
    pub(super) fn serve(&mut self, session: u64, served: Served) {
        if self.served.len() >= SERVED_MAX
            && let Some(oldest) = self.served.keys().min().copied()
        {
            self.served.remove(&oldest);
        }
        self.served.insert(session, served);
    }
}

/// The follower's end of a session.
pub(super) struct Served {
    pub(super) group: GroupId,
    /// The number of the next append.
    pub(super) next: u64,
    pub(super) input: mpsc::Sender<AppendRequest>,
}

impl Peer {
    /// Locks the open sessions and requests. The lock is never held across an `await`.
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Ends all sessions and requests. Returns the sessions that the peer had opened, so that the caller can notify the
    /// peer.
    pub(super) fn close(&self) -> Vec<(u64, GroupId)> {
        let state = std::mem::take(&mut *self.lock());
        state.served.into_iter().map(|(session, served)| (session, served.group)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_whose_ends_were_lost_keep_no_new_one_out() {
        let mut state = State::default();
        for session in 0..=SERVED_MAX as u64 {
            state.serve(session, Served { group: GroupId(1), next: 0, input: mpsc::channel(1).0 });
        }
        assert_eq!(state.served.len(), SERVED_MAX);
        assert!(state.served.contains_key(&(SERVED_MAX as u64)) && !state.served.contains_key(&0));
    }
}
