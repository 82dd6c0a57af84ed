//! The stages of a node's run: it becomes ready, and then leaves, stops, or ends by itself.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::NotReady;

/// The stage of a node's run.
#[derive(Default)]
pub(crate) struct Readiness {
    has_been_ready: AtomicBool,
    /// Set while the program says that it is not ready itself.
    program_is_unready: AtomicBool,
    /// Set while the node takes over the events and charts of the others.
    awaits_past: AtomicBool,
    /// Set until the meta group has had its chance to record the mark of this start.
    awaits_mark: AtomicBool,
    /// Set while the node has not reached the serving part of its cluster for some seconds.
    is_cut_off: AtomicBool,
    is_leaving: AtomicBool,
    /// Notified when the cluster has removed this node after it asked to leave.
    pub(crate) has_left: Notify,
    is_handing_over: AtomicBool,
    is_stopping: CancellationToken,
    /// Why the node stopped by itself. `None` while it runs, and after a shutdown.
    ended: watch::Sender<Option<NotReady>>,
}

impl Readiness {
    /// Returns whether the node has been ready at an earlier check, or `is_ready` now.
    pub(crate) fn has_been_ready(&self, is_ready: impl FnOnce() -> bool) -> bool {
        if !self.has_been_ready.load(Ordering::Acquire) && is_ready() {
            self.has_been_ready.store(true, Ordering::Release);
        }
        self.has_been_ready.load(Ordering::Acquire)
    }

    /// Returns whether the program is ready, as far as it has said.
    pub(crate) fn program_is_ready(&self) -> bool {
        !self.program_is_unready.load(Ordering::Acquire)
    }

    pub(crate) fn set_program_ready(&self, is_ready: bool) {
        self.program_is_unready.store(!is_ready, Ordering::Release);
    }

    pub(crate) fn awaits_past(&self) -> bool {
        self.awaits_past.load(Ordering::Acquire)
    }

    pub(crate) fn set_awaits_past(&self, awaits: bool) {
        self.awaits_past.store(awaits, Ordering::Release);
    }

    pub(crate) fn awaits_mark(&self) -> bool {
        self.awaits_mark.load(Ordering::Acquire)
    }

    pub(crate) fn set_awaits_mark(&self, awaits: bool) {
        self.awaits_mark.store(awaits, Ordering::Release);
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Acquire)
    }

    /// Records whether the node is cut off. Returns whether it was before.
    pub(crate) fn set_cut_off(&self, is_cut_off: bool) -> bool {
        self.is_cut_off.swap(is_cut_off, Ordering::AcqRel)
    }

    /// Returns whether the node has asked to leave the cluster.
    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }

    /// Records whether the node asks to leave. Returns whether it did before.
    pub(crate) fn set_leaving(&self, is_leaving: bool) -> bool {
        self.is_leaving.swap(is_leaving, Ordering::AcqRel)
    }

    /// Records that the node gives up its leaderships ahead of its stop.
    pub(crate) fn begin_to_hand_over(&self) {
        self.is_handing_over.store(true, Ordering::Release);
    }

    /// Returns whether the node takes no leaderships, because it stops now or soon.
    pub(crate) fn declines_to_lead(&self) -> bool {
        self.is_stopping() || self.is_handing_over.load(Ordering::Acquire)
    }

    /// Records that the node begins to shut down. It then takes no leaderships.
    pub(crate) fn begin_to_stop(&self) {
        self.is_stopping.cancel();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.is_cancelled()
    }

    /// Returns whether the node has begun to shut down, or has [ended](Self::end).
    pub(crate) fn stops(&self) -> bool {
        self.is_stopping() || self.why_ended().is_some()
    }

    /// Waits until the node [stops](Self::stops).
    pub(crate) async fn stopping(&self) {
        tokio::select! {
            biased;
            () = self.is_stopping.cancelled() => {}
            _ = self.ended() => {}
        }
    }

    /// Records that the node stops its part in the cluster by itself. Returns `false` if it has already done so.
    pub(crate) fn end(&self, why: NotReady) -> bool {
        self.ended.send_if_modified(|ended| {
            let is_first = ended.is_none();
            ended.get_or_insert(why);
            is_first
        })
    }

    pub(crate) fn why_ended(&self) -> Option<NotReady> {
        *self.ended.borrow()
    }

    /// Waits for [`end`](Self::end), and returns its reason.
    pub(crate) async fn ended(&self) -> NotReady {
        let mut ended = self.ended.subscribe();
        // `self` keeps the sender, so the wait cannot fail.
        let why = ended.wait_for(Option::is_some).await.ok().and_then(|why| *why);
        why.unwrap_or(NotReady::ShutDown)
    }
}
