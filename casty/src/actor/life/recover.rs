//! Recovery from a failure: `on_error` decides whether the actor continues, restarts, or stops.
//!
//! All of this is rare, so the code uses the actor as an [`AnyRunner`]. It is compiled once, and not for each actor type.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::{AnyRunner, Interrupt};
use crate::actor::cell::AnyCell;
use crate::actor::supervision::{Family, Halt};
use crate::actor::watch::{Signal, StopReason};
use crate::actor::{Directive, Failure, Strategy};
use crate::base::{label, line};

/// Handles what interrupted the actor. Returns `false` if the actor stops. The reason is then set.
pub(super) fn recover(runner: &mut dyn AnyRunner, interrupt: Interrupt) -> BoxFuture<'_, bool> {
    async move {
        let stops = match interrupt {
            Interrupt::Stop(reason) => Some(reason),
            Interrupt::Halt(halt) => match restart_with_siblings(runner, halt).await {
                RestartResult::Running => None,
                RestartResult::Stop(reason) => Some(reason),
                RestartResult::Failed(failure) => restart(runner, failure).await,
            },
            Interrupt::Failed(failure) => match directive(runner, &failure) {
                Directive::Resume => None,
                Directive::Restart => restart(runner, failure).await,
                Directive::Stop => Some(StopReason::Failed(failure)),
                Directive::Escalate => {
                    escalate(runner.cell(), &failure);
                    Some(StopReason::Failed(failure))
                }
            },
        };
        match stops {
            None => true,
            Some(reason) => {
                runner.set_reason(reason);
                false
            }
        }
    }
    .boxed()
}

/// Runs the last steps of an actor: drops the remaining messages, stops the children, and runs `on_stop`. If the actor has
/// drained, its children drain too.
pub(super) fn finish(runner: &mut dyn AnyRunner) -> BoxFuture<'_, ()> {
    async move {
        if !runner.has_drained() {
            runner.drop_remaining();
        }
        end_children(runner.cell(), runner.children()).await;
        runner.drop_remaining();
        stop_instance(runner).await;
        // An actor without children can spawn its first child in `on_stop`.
        end_children(runner.cell(), runner.children()).await;
    }
    .boxed()
}

/// Stops an actor whose first `on_start` failed, and the children that it has spawned so far.
pub(super) fn first_start_failed(runner: &mut dyn AnyRunner, failure: Failure) -> BoxFuture<'_, ()> {
    async move {
        let actor = runner.cell().address();
        tracing::error!(
            target: "casty::actor::life::recover",
            actor = %label(&actor),
            failure = %line(&failure),
            "on_start failed; the actor stops without having handled a message"
        );
        runner.cell().sideband().start_failed(&failure);
        runner.cell().replace_worker();
        runner.set_reason(StopReason::StartFailed(failure));
        runner.drop_remaining();
        end_children(runner.cell(), runner.children()).await;
    }
    .boxed()
}

/// Handles the waiting signals. If this panics, the remaining signals stay in the queue.
pub(super) fn handle_signals(runner: &mut dyn AnyRunner) -> BoxFuture<'_, Option<Interrupt>> {
    async move {
        loop {
            if runner.cell().mailbox().is_stopping() {
                return Some(Interrupt::Stop(StopReason::Stopped));
            }
            let Some(signal) = runner.cell().sideband().pop() else {
                // Signals that arrive from now on set the flag again.
                runner.cell().mailbox().take_signal();
                if !runner.cell().sideband().has_signal() {
                    return None;
                }
                continue;
            };
            match signal {
                Signal::Terminated(terminated) => runner.terminated(terminated).await,
                Signal::LinkEnded(terminated) => {
                    if runner.remove_link(&terminated.who) && !terminated.reason.is_normal() {
                        return Some(Interrupt::Stop(StopReason::Linked { with: terminated.who }));
                    }
                }
                Signal::Failed(failure, instance) => {
                    if runner.is_current(instance) {
                        return Some(Interrupt::Failed(failure));
                    }
                }
                Signal::Halt(halt) => return Some(Interrupt::Halt(halt)),
                // This fails if the program no longer waits.
                Signal::Started { notify, _wait } => _ = notify.send(()),
                #[cfg(feature = "testkit")]
                Signal::Look(look) => runner.look(look),
                #[cfg(feature = "testkit")]
                Signal::WhenIdle(notify) => runner.when_idle(notify),
            }
        }
    }
    .boxed()
}

/// The result of an attempt to restart an actor.
enum RestartResult {
    Running,
    Stop(StopReason),
    Failed(Failure),
}

/// Restarts the actor, unless it has reached its limit. Returns the reason if the actor stops instead.
async fn restart(runner: &mut dyn AnyRunner, mut failure: Failure) -> Option<StopReason> {
    loop {
        let Some(attempts) = runner.attempts() else {
            let actor = runner.cell().address();
            tracing::error!(
                target: "casty::actor::life::recover",
                actor = %label(&actor),
                "the actor stops: it was spawned by value, so it cannot restart; use `spawn_with`"
            );
            return Some(StopReason::Failed(failure));
        };
        let (delay, allowed) = (attempts.next(Instant::now()), attempts.restarts());
        let Some(delay) = delay else {
            let actor = runner.cell().address();
            tracing::error!(
                target: "casty::actor::life::recover",
                actor = %label(&actor),
                failure = %line(&failure),
                %allowed,
                "the actor stops: it reached its limit of restarts"
            );
            escalate(runner.cell(), &failure);
            runner.cell().replace_worker();
            return Some(StopReason::Failed(failure));
        };
        let next = match runner.cell().family().cloned().filter(|family| family.strategy() != Strategy::OneForOne) {
            None => {
                end_instance(runner).await;
                let stopped = unless_stopped(runner.cell(), sleep(delay)).await.is_none();
                if stopped { RestartResult::Stop(StopReason::Stopped) } else { start_instance(runner).await }
            }
            Some(family) => {
                family.restart_group(runner.cell().number, delay);
                let waiting = family.child_awaits_restart(runner.cell());
                let halt = next_halt(runner.cell()).await;
                drop(waiting);
                match halt {
                    Some(halt) => restart_with_siblings(runner, halt).await,
                    None => RestartResult::Stop(StopReason::Stopped),
                }
            }
        };
        match next {
            RestartResult::Running => return None,
            RestartResult::Stop(reason) => return Some(reason),
            RestartResult::Failed(again) => failure = again,
        }
    }
}

/// Ends this instance, and creates the next one when its siblings have stopped too.
async fn restart_with_siblings(runner: &mut dyn AnyRunner, mut halt: Halt) -> RestartResult {
    let family = runner.cell().family().cloned();
    if let Some(family) = &family {
        family.next_epoch(runner.cell().number);
    }
    end_instance(runner).await;
    drop(halt.halted.take());
    if runner.attempts().is_none() {
        let actor = runner.cell().address();
        tracing::error!(
            target: "casty::actor::life::recover",
            actor = %label(&actor),
            "the actor stops while its siblings restart: it was spawned by value, so it cannot restart; use `spawn_with`"
        );
        return RestartResult::Stop(StopReason::Stopped);
    }
    let waiting = family.as_ref().map(|family| family.child_awaits_restart(runner.cell()));
    // An error means that the sender was dropped, so the restart need not wait any longer.
    if unless_stopped(runner.cell(), &mut halt.go).await.is_none() {
        return RestartResult::Stop(StopReason::Stopped);
    }
    drop(waiting);
    let _awaited = family.as_ref().map(|family| family.restart_awaits(runner.cell()));
    start_instance(runner).await
}

/// Waits for the signal to halt. Other signals that arrive in the meantime are kept for the next instance, which ignores
/// those that were for the old one.
async fn next_halt(cell: &dyn AnyCell) -> Option<Halt> {
    let mut others = Vec::new();
    let halt = loop {
        poll_fn(|cx| cell.mailbox().poll_interrupted(cx)).await;
        if cell.mailbox().is_stopping() {
            return None;
        }
        cell.mailbox().take_signal();
        let halt = std::iter::from_fn(|| cell.sideband().pop()).find_map(|signal| match signal {
            Signal::Halt(halt) => Some(halt),
            other => {
                others.push(other);
                None
            }
        });
        if let Some(halt) = halt {
            break halt;
        }
    };
    for other in others {
        cell.signal(other);
    }
    // More signals may have arrived after this one.
    cell.mailbox().signal();
    Some(halt)
}

/// Ends an instance: first its children, then the instance itself.
async fn end_instance(runner: &mut dyn AnyRunner) {
    stop_children(runner.cell(), runner.children()).await;
    stop_instance(runner).await;
    // An actor without children can spawn its first child in `on_stop`.
    stop_children(runner.cell(), runner.children()).await;
    if let Err(failure) = runner.renew() {
        log_panic(runner.cell(), "a destructor", &failure);
    }
}

/// Creates an instance, and runs its `on_start`.
async fn start_instance(runner: &mut dyn AnyRunner) -> RestartResult {
    match runner.make() {
        Some(Ok(())) => {}
        Some(Err(failure)) => return restart_failed(runner.cell(), "the closure of `spawn_with` panicked", failure),
        None => return RestartResult::Stop(StopReason::Stopped),
    }
    let started = runner.started().await;
    if let Err(failure) = started {
        // The instance has not started, so its `on_stop` does not run.
        drop_instance(runner);
        end_instance(runner).await;
        return restart_failed(runner.cell(), "on_start failed", failure);
    }
    runner.cell().kind.meters.restarts.increment(1);
    tracing::info!(target: "casty::actor::life::recover", actor = %label(&runner.cell().address()), "restarted");
    RestartResult::Running
}

fn restart_failed(cell: &dyn AnyCell, what: &str, failure: Failure) -> RestartResult {
    let actor = cell.address();
    tracing::error!(
        target: "casty::actor::life::recover",
        actor = %label(&actor),
        failure = %line(&failure),
        "{what} while the actor restarted"
    );
    RestartResult::Failed(failure)
}

/// Runs `on_stop`, and drops the instance.
async fn stop_instance(runner: &mut dyn AnyRunner) {
    let stopped = runner.stopped().await;
    if let Err(failure) = stopped {
        log_panic(runner.cell(), "on_stop", &failure);
    }
    drop_instance(runner);
}

fn drop_instance(runner: &mut dyn AnyRunner) {
    if let Err(failure) = runner.drop_instance() {
        log_panic(runner.cell(), "its destructor", &failure);
    }
}

/// Stops the children and waits for them. If the actor itself was drained, its children drain too.
async fn end_children(cell: &dyn AnyCell, family: Option<Arc<Family>>) {
    let Some(family) = family else { return };
    let _waiting = family.awaited_by(cell);
    if cell.mailbox().is_stopping() || unless_stopped(cell, family.drain()).await.is_none() {
        family.stop().await;
    }
}

/// Stops the children and waits for them.
async fn stop_children(cell: &dyn AnyCell, family: Option<Arc<Family>>) {
    let Some(family) = family else { return };
    let _waiting = family.awaited_by(cell);
    family.stop().await;
}

/// Runs `on_error`.
fn directive(runner: &mut dyn AnyRunner, failure: &Failure) -> Directive {
    runner.cell().kind.meters.failures.increment(1);
    let what = if failure.child.is_some() { "a child failed" } else { "a handler or a future panicked" };
    let directive = runner.failed(failure).unwrap_or_else(|panic| {
        log_panic(runner.cell(), "on_error", &panic);
        Directive::Stop
    });
    tracing::error!(
        target: "casty::actor::life::recover",
        actor = %label(&runner.cell().address()),
        failure = %line(&failure),
        ?directive,
        "{what}"
    );
    directive
}

/// Reports the failure to the parent, whose `on_error` then decides what happens to the parent.
fn escalate(cell: &dyn AnyCell, failure: &Failure) {
    if let Some(family) = cell.family() {
        // Returns `false` if the parent is stopping.
        let _ = family.escalate(failure.clone().of_child(cell.address()));
    }
}

/// Waits for the future. Returns `None` if the actor has to stop first.
async fn unless_stopped<F: Future>(cell: &dyn AnyCell, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => cell.mailbox().poll_stopping(cx).map(|()| None),
    })
    .await
}

fn log_panic(cell: &dyn AnyCell, place: &str, failure: &Failure) {
    tracing::error!(
        target: "casty::actor::life::recover",
        actor = %label(&cell.address()),
        failure = %line(&failure),
        "{place} panicked"
    );
}
