//! Shutdown of an actor system.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::directory::{Admission, Directory};
use crate::actor::ActorSystem;
use crate::actor::life::cell::AnyCell;
use crate::actor::system::Shared;
use crate::base::{SmallMap, label};

/// The default time limit for the actors of a phase to handle their queued messages.
pub const DRAIN_LIMIT: Duration = Duration::from_secs(10);

/// The default time limit for late actors to stop after their current message, and then for their tasks to be dropped.
const GRACE: Duration = Duration::from_secs(1);

/// How often a shutdown checks for new actors.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How a system shuts down: phase by phase, with a time limit for each phase.
///
/// Actors stop in the order of their [phases](crate::actor::Spawn::shutdown_phase), the lowest first. The actors of a phase drain:
/// they handle their queued messages, then their children drain in the order that [`Ctx::spawn`](crate::actor::Ctx::spawn) describes, and
/// then `on_stop` runs, first for the children. An actor that is not finished at the time limit is stopped after its current
/// message, and its queued messages go to dead letters. If the actor does not stop even then, its task is dropped at its next
/// `.await`, without `on_stop`. Then the next phase begins.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "give it to `SystemBuilder::shutdown` or `ActorSystem::shutdown_with`"]
pub struct Shutdown {
    reject: bool,
    drain: Duration,
    drain_of: SmallMap<u8, Duration>,
    stop: Duration,
    abort: Duration,
}

impl Shutdown {
    /// Creates a shutdown that drains each phase for at most 10 seconds. Late actors then have one second to stop, and one
    /// more second until their tasks are dropped.
    pub const fn new() -> Self {
        Self { reject: false, drain: DRAIN_LIMIT, drain_of: SmallMap::new(), stop: GRACE, abort: GRACE }
    }

    /// Handles only the current messages. Queued messages go to dead letters, and their callers get an error. The limits on
    /// draining then have no effect.
    pub const fn reject(mut self) -> Self {
        self.reject = true;
        self
    }

    /// Sets how long the actors of a phase may take to handle their queued messages.
    pub const fn drain_within(mut self, limit: Duration) -> Self {
        self.drain = limit;
        self
    }

    /// Sets the limit for one phase, instead of [`drain_within`](Self::drain_within).
    pub fn drain_phase_within(mut self, phase: u8, limit: Duration) -> Self {
        self.drain_of.insert(phase, limit);
        self
    }

    /// Sets how long late actors may take to stop after their current message, including `on_stop`.
    pub const fn stop_within(mut self, limit: Duration) -> Self {
        self.stop = limit;
        self
    }

    /// Sets how long to wait for actors whose tasks are dropped. An actor that blocks its thread stops only when the thread
    /// continues.
    pub const fn abort_within(mut self, limit: Duration) -> Self {
        self.abort = limit;
        self
    }

    /// Returns whether the actors may not even finish their current messages.
    #[cfg(feature = "cluster")]
    pub(crate) fn is_immediate(&self) -> bool {
        self.reject && self.stop.is_zero()
    }

    /// Stops the actors of the system.
    pub(in crate::actor) async fn run(&self, shared: &Shared) -> ShutdownReport {
        let directory = shared.directory();
        let before = shared.env().dead_letters().total();
        directory.admit(Admission::Children);
        let (mut next, mut report) = (Some(0), ShutdownReport::default());
        while let Some(phase) = next.and_then(|from| next_phase(directory, from)) {
            self.end_phase(phase, shared, &mut report).await;
            next = phase.checked_add(1);
        }
        directory.admit(Admission::Closed);
        report.dead_letters = shared.env().dead_letters().total() - before;
        report
    }

    async fn end_phase(&self, phase: u8, shared: &Shared, report: &mut ShutdownReport) {
        let (directory, system) = (shared.directory(), shared.env().system());
        if !self.reject {
            let limit = self.drain_of.get(&phase).copied().unwrap_or(self.drain);
            let Some((actors, first)) = drain_phase(shared, phase, limit).await else { return };
            report.late += actors;
            tracing::warn!(
                target: "casty::actor::shutdown",
                system = %label(&system),
                phase,
                actors,
                first = %label(&first.as_deref().unwrap_or_default()),
                after = ?limit,
                "actors did not finish in time; stopping them after their current message"
            );
        }
        let Some((actors, first)) = wait_for_actors(directory, phase, self.stop, stop_in_order).await else { return };
        report.aborted += actors;
        tracing::warn!(
            target: "casty::actor::shutdown",
            system = %label(&system),
            phase,
            actors,
            first = %label(&first.as_deref().unwrap_or_default()),
            after = ?self.stop,
            "actors did not stop in time; dropping their tasks"
        );
        let Some((actors, first)) = wait_for_actors(directory, phase, self.abort, |cell| cell.abort()).await else {
            return;
        };
        report.stuck += actors;
        tracing::error!(
            target: "casty::actor::shutdown",
            system = %label(&system),
            phase,
            actors,
            first = %label(&first.as_deref().unwrap_or_default()),
            "handlers block their threads; the shutdown continues without waiting for them"
        );
    }
}

impl Default for Shutdown {
    fn default() -> Self {
        Self::new()
    }
}

/// The result of a shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShutdownReport {
    /// How many messages went to dead letters during the shutdown, including messages to actors that had already stopped.
    pub dead_letters: u64,
    /// How many actors did not handle their queued messages in time.
    pub late: usize,
    /// How many actors also did not stop in time. Their tasks were dropped without `on_stop`.
    pub aborted: usize,
    /// How many actors still block their threads. The shutdown did not wait for them.
    pub stuck: usize,
    /// How often an actor failed during the shutdown, for example because a handler or `on_stop` panicked, because its start failed, because it
    /// outlasted its own [`stop_within`](crate::actor::Spawn::stop_within), or because it stopped while it owed a [`Deferred`](crate::Deferred) reply.
    pub failed: usize,
}

impl ShutdownReport {
    /// Returns whether every actor stopped by itself, in time and without a failure, and no message went to dead letters.
    /// Futures that an actor runs with `pipe_to_self` stop with the actor and are not counted.
    pub fn is_clean(&self) -> bool {
        *self == Self::default()
    }
}

impl ActorSystem {
    /// Waits for Ctrl-C or SIGTERM, and then shuts the system down. A second signal drops all actors that are still running.
    /// The report then covers only the part after the second signal.
    ///
    /// From this call on, these signals no longer end the process, so let `main` return after it. If the report counts stuck
    /// actors, dropping the runtime waits for their threads, but `std::process::exit` does not.
    ///
    /// ```no_run
    /// # use casty::prelude::*;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), BoxError> {
    /// let system = ActorSystem::new("bank");
    /// // Spawn the actors of the program here.
    /// let report = system.shutdown_on_ctrl_c().await?;
    /// println!("{report:?}");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns an error if the operating system does not let the process listen for signals. The system is then not shut
    /// down.
    pub fn shutdown_on_ctrl_c(&self) -> BoxFuture<'_, io::Result<ShutdownReport>> {
        async move {
            on_shutdown_signal(
                self.name(),
                self.shutdown(),
                |immediate| async move { self.shutdown_with(&immediate).await },
            )
            .await
        }
        .boxed()
    }
}

/// Waits for a signal to stop, and runs the shutdown `graceful`. If a second signal arrives, runs `immediate` instead.
pub(crate) async fn on_shutdown_signal<F: Future<Output = ShutdownReport>>(
    system: &str,
    graceful: impl Future<Output = ShutdownReport>,
    immediate: impl FnOnce(Shutdown) -> F,
) -> io::Result<ShutdownReport> {
    let mut signals = StopSignals::listen()?;
    signals.recv().await;
    tracing::info!(
        target: "casty::actor::shutdown",
        system = %label(&system),
        "shutting down; signal again to stop at once"
    );
    tokio::select! {
        report = graceful => return Ok(report),
        () = signals.recv() => {}
    }
    Ok(immediate(Shutdown::new().reject().stop_within(Duration::ZERO)).await)
}

/// The signals by which the operating system asks the process to stop.
struct StopSignals {
    #[cfg(unix)]
    interrupt: tokio::signal::unix::Signal,
    #[cfg(unix)]
    terminate: tokio::signal::unix::Signal,
    #[cfg(windows)]
    interrupt: tokio::signal::windows::CtrlC,
    #[cfg(windows)]
    terminate: tokio::signal::windows::CtrlShutdown,
}

impl StopSignals {
    #[cfg(unix)]
    fn listen() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    #[cfg(windows)]
    fn listen() -> io::Result<Self> {
        use tokio::signal::windows::{ctrl_c, ctrl_shutdown};
        Ok(Self { interrupt: ctrl_c()?, terminate: ctrl_shutdown()? })
    }

    async fn recv(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Returns the lowest phase, starting with `from`, that has running actors.
fn next_phase(directory: &Directory, from: u8) -> Option<u8> {
    directory.all().iter().map(|cell| cell.phase()).filter(|phase| *phase >= from).min()
}

fn actors_in_phase(directory: &Directory, phase: u8) -> Vec<Arc<dyn AnyCell>> {
    directory.all().into_iter().filter(|cell| cell.phase() == phase).collect()
}

/// Drains the actors of a phase. Returns the late ones like [`wait_for_actors`].
async fn drain_phase(shared: &Shared, phase: u8, limit: Duration) -> Option<(usize, Option<String>)> {
    let directory = shared.directory();
    actors_in_phase(directory, phase).iter().filter(|cell| !cell.is_child()).for_each(|cell| cell.drain());

    // The wait for owed replies ends before the limit, so that it makes no actor late.
    let reserve = GRACE.min(limit / 2);
    wait_for_actors(directory, phase, limit - reserve, |_| ()).await?;
    shared.is_short_of_time.send_replace(true);
    let late = wait_for_actors(directory, phase, reserve, |_| ()).await;
    shared.is_short_of_time.send_replace(false);
    late
}

/// Stops an actor after its current message. Parents stop their children, in an order on which these can rely.
fn stop_in_order(cell: &dyn AnyCell) {
    match cell.family() {
        None => cell.stop(),
        Some(family) => family.stop_for_late_parent(),
    }
}

/// Applies `each` to every actor of the phase, including new ones, and waits until they have stopped. If some are still
/// running after the limit, returns their number and the id of one of them.
async fn wait_for_actors(
    directory: &Directory,
    phase: u8,
    limit: Duration,
    each: impl Fn(&dyn AnyCell),
) -> Option<(usize, Option<String>)> {
    let ended = async {
        loop {
            let living = actors_in_phase(directory, phase);
            if living.is_empty() {
                return;
            }
            living.iter().for_each(|cell| each(&**cell));
            let all = async {
                for cell in &living {
                    cell.sideband().ended().await;
                }
            };
            // The result does not matter: there may be new actors in any case.
            let _ = timeout(CHECK_INTERVAL, all).await;
        }
    };
    if timeout(limit, ended).await.is_ok() {
        return None;
    }
    let remaining = actors_in_phase(directory, phase);
    Some((remaining.len(), remaining.first().map(|cell| cell.id().to_string())))
}
