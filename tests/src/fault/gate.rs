//! Controls which frames pass from one node to another.

use std::collections::HashSet;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use casty::cluster::Kind;

/// Controls which frames pass from one node to one address.
#[derive(Default)]
pub(super) struct Gate(Mutex<State>);

#[derive(Default)]
struct State {
    cut: bool,
    /// The number of times that all connections were broken.
    breaks: u64,
    held: HashSet<Kind>,
    /// The kinds of which a frame was held back.
    stopped: HashSet<Kind>,
    /// The tasks that wait for a change.
    waiting: Vec<Waker>,
}

impl Gate {
    /// Blocks all frames, in both directions of a connection, until the gate is opened.
    pub(super) fn cut(&self) {
        self.lock().cut = true;
    }

    /// Holds back the frames of this kind until the gate is opened.
    pub(super) fn hold(&self, kind: Kind) {
        self.lock().held.insert(kind);
    }

    /// Breaks all current connections.
    pub(super) fn sever(&self) {
        self.change(|state| state.breaks += 1);
    }

    /// Lets all frames pass again.
    pub(super) fn open(&self) {
        self.change(|state| (state.cut, state.held) = Default::default());
    }

    /// Returns how many times connections were broken. A connection that began before the last break has ended.
    pub(super) fn breaks(&self) -> u64 {
        self.lock().breaks
    }

    /// Returns whether the frames of this kind are held back.
    pub(super) fn holds(&self, kind: Kind) -> bool {
        self.lock().held.contains(&kind)
    }

    /// Returns whether a frame of this kind may pass.
    pub(super) fn passes(&self, kind: Kind) -> bool {
        let mut state = self.lock();
        let held = state.held.contains(&kind);
        if held {
            state.stopped.insert(kind);
        }
        !state.cut && !held
    }

    /// Returns whether a frame of this kind was held back.
    pub(super) fn has_stopped(&self, kind: Kind) -> bool {
        self.lock().stopped.contains(&kind)
    }

    /// Is ready when the gate is not cut. The task is woken at every change.
    pub(super) fn poll_open(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if !state.waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            state.waiting.push(cx.waker().clone());
        }
        if state.cut { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Returns an error if connections were broken after this connection began. `breaks` is the number of breaks at its start.
    pub(super) fn check(&self, breaks: u64) -> io::Result<()> {
        let is_intact = self.breaks() == breaks;
        is_intact.then_some(()).ok_or_else(|| io::ErrorKind::ConnectionReset.into())
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        for waker in std::mem::take(&mut state.waiting) {
            waker.wake();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
