//! Keeps the attempts of flows running on this node after their group has moved or split.
//!
//! The carrier reports each attempt to whichever runner has its row now, until that row no longer has the
//! [mark](Mark) of the handover. [`handover`](super::reminders::handover) is the runner's side.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::call::Call;
use super::leftovers::KeptCalls;
use crate::base::spawn_boxed;
use crate::entity::Router;
use crate::entity::api::handle::EntityPath;
use crate::entity::orders::{Advice, CallEnd, CallReport, Mark, REPORT_CALL};
use crate::entity::table::RowName;
use crate::ledger::Number;

/// How often an attempt is reported. An interruption reaches a carried attempt within this time.
const REPORT_PERIOD: Duration = Duration::from_millis(500);

/// The first delay before the carrier asks whether a result is committed. It doubles with each question.
const REPORT_DELAY_MIN: Duration = Duration::from_millis(50);

/// How long an attempt keeps running without an answer to its reports, on top of the time for an election.
const UNANSWERED_MAX: Duration = Duration::from_secs(3);

/// How long a result is kept without an answer. Unlike a future, it cannot overlap with a retry.
const UNDELIVERED_MAX: Duration = Duration::from_secs(60);

/// How long a stopping node waits for the answers to its last reports.
const LAST_REPORTS_MAX: Duration = Duration::from_secs(1);

/// The most bytes of results that are on their way to a commit. More would delay the other calls on the same links.
const CARRIED_BYTES_MAX: usize = 8 << 20;

/// A result up to this size does not wait behind larger ones.
const SMALL_RESULT_BYTES: usize = 4 << 10;

/// The attempts that a node carries.
pub(crate) struct Carrier {
    /// The task of each attempt holds a receiver.
    stage: watch::Sender<Stage>,
    /// One permit for each byte of a result.
    window: Arc<Semaphore>,
    /// The calls of groups that this node has lost without a handover.
    pub(super) kept: KeptCalls,
}

impl Default for Carrier {
    fn default() -> Self {
        let window = Arc::new(Semaphore::new(CARRIED_BYTES_MAX));
        Self { stage: watch::Sender::default(), window, kept: KeptCalls::default() }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Carrying,
    /// The node has a deadline for its stop, so a new attempt might not get its time.
    Closing,
    /// The futures are dropped, and the runners learn of that.
    CuttingOff,
    Stopped,
}

/// An attempt that a runner passes to its node.
pub(super) struct Carried {
    pub(super) row: RowName,
    pub(super) number: Number,
    pub(super) mark: Mark,
    /// Closed when the mark is committed, or the runner has stopped. An earlier report would be advised to drop.
    pub(super) marked: oneshot::Receiver<()>,
    pub(super) progress: Progress,
}

pub(super) enum Progress {
    Running(Call),
    Ended(CallEnd),
}

/// Returns how long a carrier lets an attempt run without an answer to its reports.
pub(super) fn patience(router: &Router) -> Duration {
    router.settings.patience.saturating_add(UNANSWERED_MAX)
}

impl Carrier {
    /// Takes an attempt. `path` leads to the region of its entity.
    pub(super) fn carry(&self, path: EntityPath, carried: Carried) {
        let mut stage = self.stage.subscribe();
        let reports = carried.report(path, stage.clone(), self.window.clone());
        spawn_boxed(async move {
            tokio::select! {
                biased;
                () = reaches(&mut stage, Stage::Stopped) => {}
                () = reports => {}
            }
        });
    }

    /// Tells the regions of this node to leave new attempts to their next leaders.
    pub(crate) fn close(&self) {
        self.stage.send_modify(|stage| *stage = Stage::Closing.max(*stage));
    }

    pub(crate) fn is_closing(&self) -> bool {
        *self.stage.borrow() >= Stage::Closing
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.stage.is_closed()
    }

    /// Waits until the results of all attempts are committed, or no longer needed.
    pub(crate) async fn emptied(&self) {
        self.stage.closed().await;
    }

    /// Waits for the attempts until the deadline. Then it cuts off the rest, which their runners retry at once.
    pub(crate) async fn finish(&self, deadline: Instant) {
        if timeout_at(deadline, self.emptied()).await.is_ok() {
            return;
        }
        tracing::warn!(
            target: "casty::entity::runner::carrier",
            "attempts of flows did not finish or did not reach their leader in time, and are retried; see `NodeConfig::drain_timeout`"
        );
        self.stage.send_modify(|stage| *stage = Stage::CuttingOff.max(*stage));
        // A runner that gets no report retries its attempt later.
        let _ = timeout(LAST_REPORTS_MAX, self.emptied()).await;
    }

    /// Drops all attempts without a report.
    pub(crate) fn stop(&self) {
        self.stage.send_replace(Stage::Stopped);
        self.kept.clear();
    }
}

async fn reaches(stage: &mut watch::Receiver<Stage>, wanted: Stage) {
    // This fails if the node is gone, which is the last stage.
    let _ = stage.wait_for(|stage| *stage >= wanted).await;
}

impl Carried {
    async fn report(self, path: EntityPath, mut stage: watch::Receiver<Stage>, window: Arc<Semaphore>) {
        let _ = self.marked.await;
        let mut report = CallReport { name: self.row.name, number: self.number, mark: self.mark, end: None };

        report.end = match self.progress {
            Progress::Ended(end) => Some(end),
            Progress::Running(call) => tokio::select! {
                biased;
                end = report_running(&path, &report, call) => end,
                () = reaches(&mut stage, Stage::CuttingOff) => Some(CallEnd::CutOff),
            },
        };
        if report.end.is_some() {
            report_end(&path, &report, &window).await;
        }
    }
}

/// Reports a call until it ends. Returns `None` if no runner waits for it any more.
async fn report_running(path: &EntityPath, report: &CallReport, mut call: Call) -> Option<CallEnd> {
    // The attempts of a group are handed over together, and must not all be reported at the same moment.
    let mut delay = Duration::from_millis(report.number.count % REPORT_PERIOD.as_millis() as u64);
    loop {
        let advice = tokio::select! {
            biased;
            end = call.ended() => return Some(end),
            advice = ask_after(delay, patience(&path.router), path, report) => advice,
        };
        match advice {
            Advice::Continue => {}
            Advice::Interrupt => call.interrupt(),
            Advice::Cancel => call.cancel_in(Duration::ZERO),
            Advice::Drop => return None,
        }
        delay = REPORT_PERIOD;
    }
}

/// Reports the end of a call until it is committed, because the runner that takes it may stop before that.
async fn report_end(path: &EntityPath, with_end: &CallReport, window: &Semaphore) {
    let without_end = CallReport { end: None, ..with_end.clone() };
    let is_awaited_after = |delay| ask_after(delay, UNDELIVERED_MAX, path, &without_end).map(|it| it != Advice::Drop);
    let bytes = match &with_end.end {
        Some(CallEnd::Answered(message)) if message.body.len() > SMALL_RESULT_BYTES => message.body.len(),
        _ => 0,
    };

    loop {
        let _room = tokio::select! {
            biased;
            room = window.acquire_many(bytes.min(CARRIED_BYTES_MAX) as u32) => room,
            // Without reports, the runner would retry the attempt while its result waits here.
            () = async { while is_awaited_after(REPORT_PERIOD).await {} } => return,
        };
        if ask_after(Duration::ZERO, UNDELIVERED_MAX, path, with_end).await == Advice::Drop {
            return;
        }

        // The result is sent again only if its commit does not follow soon.
        let mut delay = REPORT_DELAY_MIN;
        while delay < 2 * REPORT_PERIOD {
            if !is_awaited_after(delay).await {
                return;
            }
            delay *= 2;
        }
    }
}

/// Sends a report after a delay, and repeats it until it is answered. Advises to drop if that takes too long.
async fn ask_after(mut delay: Duration, patience: Duration, path: &EntityPath, report: &CallReport) -> Advice {
    let answered = async {
        while !path.router.is_closed() {
            sleep(delay).await;
            if let Ok(advice) = path.order(REPORT_CALL, report).await {
                return advice;
            }
            delay = REPORT_PERIOD;
        }
        Advice::Drop
    };
    timeout(patience, answered).await.unwrap_or_else(|_| {
        tracing::warn!(
            target: "casty::entity::runner::carrier",
            group = %path.group(),
            "dropped an attempt of a flow, because its group does not answer; it is retried"
        );
        Advice::Drop
    })
}
