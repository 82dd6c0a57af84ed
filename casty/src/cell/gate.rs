//! Finds a moment at which no handler of a group runs, so that the group can move without cutting one off.
//!
//! Each handler passes the gate of its region. While the region drains, the gate stops new handlers: first all of them, for a moment. If
//! handlers still run after that, their messages count as slow. Only these wait from then on, so that other entities continue.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Progress;
use crate::base::StableMap;

/// Counts the running handlers of a region, and decides which ones may begin.
#[derive(Default)]
pub(crate) struct HandlerGate {
    state: Mutex<State>,
    /// Notified when a handler ends while the gate is not open.
    ended: Notify,
}

#[derive(Default)]
struct State {
    mode: Mode,
    /// By the address of the message's name.
    messages: StableMap<usize, Handlers>,
    /// The cells that have had to wait since the gate was last open.
    waiting: Vec<Arc<Progress>>,
}

/// The handlers of one message.
#[derive(Default)]
struct Handlers {
    running: usize,
    is_slow: bool,
}

/// Which handlers wait. Unless the gate is sealed, a handler that is [urged](Progress::is_urged) begins all the same.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Open,
    SlowOnesWait,
    AllWait,
    Sealed,
}

impl State {
    fn try_enter(&mut self, message: &'static str, is_urged: bool) -> bool {
        let handlers = self.messages.entry(message.as_ptr().addr()).or_default();
        let may_begin = match self.mode {
            Mode::Open => true,
            Mode::SlowOnesWait => is_urged || !handlers.is_slow,
            Mode::AllWait => is_urged,
            Mode::Sealed => false,
        };
        if may_begin {
            handlers.running += 1;
        }
        may_begin
    }
}

impl HandlerGate {
    /// Counts a handler as running, if it may begin at once.
    #[inline]
    pub(super) fn try_enter(&self, message: &'static str) -> bool {
        self.state.lock().try_enter(message, false)
    }

    /// Waits until a handler may begin, and counts it as running. `delivery` is the number of the next delivery of its cell.
    pub(super) async fn enter(&self, message: &'static str, cell: &Arc<Progress>, delivery: u64) {
        poll_fn(|cx| {
            cell.wake_at_change(cx);
            let mut state = self.state.lock();
            if state.try_enter(message, cell.is_urged(delivery)) {
                return Poll::Ready(());
            }
            if !cell.set_listed(true) {
                state.waiting.push(cell.clone());
            }
            Poll::Pending
        })
        .await;
    }

    /// Counts a handler as ended. The region must have its report.
    #[inline]
    pub(super) fn leave(&self, message: &'static str) {
        let mut state = self.state.lock();
        if let Some(handlers) = state.messages.get_mut(&message.as_ptr().addr()) {
            handlers.running -= 1;
        }
        let is_watched = state.mode != Mode::Open;
        drop(state);
        if is_watched {
            self.ended.notify_waiters();
        }
    }

    /// Stops new handlers. When none runs any more, this seals the gate and returns.
    pub(crate) async fn seal_when_idle(&self) {
        self.state.lock().mode = Mode::AllWait;
        self.until(|state| {
            let is_idle = state.messages.values().all(|handlers| handlers.running == 0);
            if is_idle {
                state.mode = Mode::Sealed;
            }
            is_idle
        })
        .await;
    }

    /// Lets no handler begin any more. Returns the number of those that still run.
    pub(crate) fn seal(&self) -> usize {
        let mut state = self.state.lock();
        state.mode = Mode::Sealed;
        state.messages.values().map(|handlers| handlers.running).sum()
    }

    /// Counts the messages whose handlers run now as slow, and lets the handlers of all others begin.
    pub(crate) fn stop_only_slow_ones(&self) {
        let mut state = self.state.lock();
        state.mode = Mode::SlowOnesWait;
        for handlers in state.messages.values_mut() {
            handlers.is_slow |= handlers.running > 0;
        }
        for cell in &state.waiting {
            cell.wake();
        }
    }

    /// Waits until no handler of a slow message runs.
    pub(crate) async fn slow_ones_ended(&self) {
        self.until(|state| state.messages.values().all(|handlers| !handlers.is_slow || handlers.running == 0)).await;
    }

    /// Lets the waiting cells answer the asks that they have from handlers. Their groups may drain too, and wait for this one.
    pub(crate) fn pass_asks(&self) {
        for cell in &self.state.lock().waiting {
            cell.urge_asks();
        }
    }

    /// Lets all handlers begin.
    pub(crate) fn open(&self) {
        let mut state = self.state.lock();
        state.mode = Mode::Open;
        for handlers in state.messages.values_mut() {
            handlers.is_slow = false;
        }
        for cell in std::mem::take(&mut state.waiting) {
            cell.set_listed(false);
            cell.wake();
        }
    }

    async fn until(&self, holds: fn(&mut State) -> bool) {
        loop {
            let ended = self.ended.notified();
            if holds(&mut self.state.lock()) {
                return;
            }
            ended.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    static SLOW: &str = "slow";
    static QUICK: &str = "quick";

    #[test]
    fn only_slow_messages_wait_for_a_slow_handler_and_none_begins_after_the_seal() {
        let gate = HandlerGate::default();
        assert!(gate.try_enter(SLOW));
        assert!(gate.seal_when_idle().now_or_never().is_none());
        assert!(!gate.try_enter(QUICK));
        gate.stop_only_slow_ones();
        assert!(gate.try_enter(QUICK) && !gate.try_enter(SLOW));
        assert!(gate.slow_ones_ended().now_or_never().is_none());
        gate.leave(SLOW);
        assert!(gate.slow_ones_ended().now_or_never().is_some());
        let mut sealed = pin!(gate.seal_when_idle());
        assert!((&mut sealed).now_or_never().is_none());
        gate.leave(QUICK);
        assert!(sealed.now_or_never().is_some());
        let cell = Arc::new(Progress::new(0));
        cell.note_ask(1, true);
        let mut entered = pin!(gate.enter(QUICK, &cell, 1));
        assert!((&mut entered).now_or_never().is_none());
        gate.open();
        assert!(entered.now_or_never().is_some() && gate.try_enter(SLOW));
    }

    #[test]
    fn a_cell_continues_up_to_the_last_ask_that_a_handler_waits_for() {
        let (gate, cell) = (HandlerGate::default(), Arc::new(Progress::new(0)));
        assert!(gate.try_enter(SLOW));
        gate.stop_only_slow_ones();
        let enters = |delivery| gate.enter(SLOW, &cell, delivery).now_or_never().is_some();
        cell.note_ask(2, true);
        cell.note_ask(4, false);
        assert_eq!([1, 2, 3].map(enters), [true, true, false]);
        gate.pass_asks();
        assert_eq!([3, 4, 5].map(enters), [true, true, false]);
    }
}
