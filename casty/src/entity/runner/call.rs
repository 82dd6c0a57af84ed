//! A call to another system: the future of a `complete_later` or of a flow's step, which runs in a task of its own.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use crate::actor::Failure;
use crate::base::{Interruption, deadline};
use crate::entity::orders::CallEnd;
use crate::ledger::Completing;

/// How long an attempt may continue after its run is cancelled. If it returns a value, the step is not in doubt.
const CUT_AFTER: Duration = Duration::from_secs(10);

/// The handle of a call. Dropping it drops the future.
pub(super) struct Call {
    /// The time until the run is cancelled, counted from when it is sent.
    cancel: watch::Sender<Duration>,
    interruption: Option<Interruption>,
    end: oneshot::Receiver<CallEnd>,
}

/// The other half of a [`Call`].
pub(super) struct CallTask {
    work: CallWork,
    end: oneshot::Sender<CallEnd>,
}

enum CallWork {
    Run {
        completing: Completing,
        cancel: watch::Receiver<Duration>,
    },
    /// An earlier task runs the future.
    Await(oneshot::Receiver<CallEnd>),
}

impl Call {
    pub(super) fn new(completing: Completing) -> (Self, CallTask) {
        let (cancel, cancelled) = watch::channel(Duration::MAX);
        let (end, ended) = oneshot::channel();
        let call = Self { cancel, interruption: completing.interruption.clone(), end: ended };
        (call, CallTask { work: CallWork::Run { completing, cancel: cancelled }, end })
    }

    /// Returns another task that ends with this call, for a runner that has not started the first one.
    pub(super) fn follow(&mut self) -> CallTask {
        let (end, ended) = oneshot::channel();
        CallTask { work: CallWork::Await(std::mem::replace(&mut self.end, ended)), end }
    }

    /// Asks the future to return early.
    pub(super) fn interrupt(&self) {
        if let Some(interruption) = &self.interruption {
            interruption.request();
        }
    }

    /// Interrupts the future after `delay`, and drops it [a little later](CUT_AFTER). The earliest cancel counts.
    pub(super) fn cancel_in(&self, delay: Duration) {
        self.cancel.send_replace(delay);
    }

    /// Waits for the end of the call. This is cancel safe, but must not be called again after it has returned.
    pub(super) async fn ended(&mut self) -> CallEnd {
        (&mut self.end).await.unwrap_or(CallEnd::CutOff)
    }
}

impl CallTask {
    /// Runs the future. Returns `None` if the handle was dropped.
    pub(super) async fn run(mut self) -> Option<CallEnd> {
        let end = tokio::select! {
            biased;
            () = self.end.closed() => return None,
            end = self.work.run() => end,
        };
        self.end.send(end.clone()).ok()?;
        Some(end)
    }
}

impl CallWork {
    async fn run(self) -> CallEnd {
        match self {
            Self::Await(end) => end.await.unwrap_or(CallEnd::CutOff),
            Self::Run { completing: Completing { future, interruption, .. }, cancel } => tokio::select! {
                biased;
                ended = AssertUnwindSafe(future).catch_unwind() => match ended {
                    Ok(Ok(message)) => CallEnd::Answered(message),
                    Ok(Err(why)) if why.is_unstorable_value() => CallEnd::Unstorable(why.to_string()),
                    Ok(Err(why)) => CallEnd::Failed(why.to_string()),
                    Err(panic) => {
                        CallEnd::Failed(format!("its future has panicked: {}", Failure::from_panic(panic).reason))
                    }
                },
                Some(()) = cut_off(cancel, interruption) => CallEnd::CutOff,
            },
        }
    }
}

/// Waits for the cancel, interrupts the future, and gives it time to return. Returns `None` if the handle was dropped.
async fn cut_off(mut cancel: watch::Receiver<Duration>, interruption: Option<Interruption>) -> Option<()> {
    cancel.changed().await.ok()?;
    let mut cancelled_at = deadline(*cancel.borrow_and_update());
    while Instant::now() < cancelled_at
        && let Ok(changed) = timeout_at(cancelled_at, cancel.changed()).await
    {
        changed.ok()?;
        cancelled_at = cancelled_at.min(deadline(*cancel.borrow_and_update()));
    }

    if let Some(interruption) = interruption {
        interruption.request();
    }
    tokio::time::sleep(CUT_AFTER).await;
    Some(())
}
