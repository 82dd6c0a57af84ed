//! Lets the handlers of actors on a node block their thread.
//!
//! Actors run on the worker threads of the node, as consensus and links do. If they blocked all these threads, the node would lose its
//! place in the cluster. So, while an actor type may block, its actors run inside `block_in_place`: tokio then moves all other tasks of
//! the worker to another thread. This takes some microseconds, so actor types whose last polls were all quick run without it.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::actor_type::ActorType;
use crate::base::label;

/// Code that blocks its thread for less time may run on any worker thread, because it hardly delays consensus.
pub(crate) const QUICK: Duration = Duration::from_millis(10);

/// How many runs of the same code in a row have to be quick until the next one is expected to be quick too.
pub(crate) const QUICK_RUNS: u32 = 1_000;

/// A handler that blocks its thread for this long is named in the log.
pub(crate) const LONG_BLOCK: Duration = Duration::from_millis(100);

/// How long the actors of one type on a node have blocked their threads.
pub(in crate::actor) struct Blocking {
    actor: &'static str,
    /// How many of the last polls in a row were [quick](QUICK).
    quick: AtomicU32,
    /// The messages that the log has named.
    named: Mutex<Vec<&'static str>>,
}

impl Blocking {
    pub(in crate::actor) fn new(actor: &'static str) -> Self {
        Self { actor, quick: AtomicU32::new(0), named: Mutex::default() }
    }

    /// Returns whether the actors may block their thread.
    #[inline]
    pub(in crate::actor) fn may_block(&self) -> bool {
        self.quick.load(Ordering::Relaxed) < QUICK_RUNS
    }

    /// Polls an actor.
    fn poll(&self, task: &mut BoxFuture<'static, ()>, cx: &mut Context<'_>) -> Poll<()> {
        let (quick, begun) = (self.quick.load(Ordering::Relaxed), Instant::now());
        let may_block = quick < QUICK_RUNS;
        let polled = if may_block { poll_in_place(task, cx) } else { task.poll_unpin(cx) };
        let took = begun.elapsed();
        if took >= QUICK {
            self.quick.store(0, Ordering::Relaxed);
        } else if may_block {
            self.quick.store(quick + 1, Ordering::Relaxed);
        }
        if !may_block {
            // The handlers were not measured, so it is not known which one took so long.
            self.warn_of("?", took);
        }
        polled
    }

    /// Logs that the handler of `message` has blocked its thread, if that took long. Names each message once.
    pub(in crate::actor) fn warn_of(&self, message: &'static str, blocked: Duration) {
        if blocked < LONG_BLOCK || self.named.lock().contains(&message) {
            return;
        }
        self.named.lock().push(message);
        tracing::warn!(
            target: "casty::actor::blocking",
            actor = %label(&self.actor),
            message_type = %label(&message),
            after = ?blocked,
            "a handler has blocked its thread: run long computations in `tokio::task::spawn_blocking`, and pass the result to \
             `Ctx::pipe_to_self`; this is logged once for each message"
        );
    }
}

/// Polls the task of an actor, which may block its thread.
fn poll_in_place(task: &mut BoxFuture<'static, ()>, cx: &mut Context<'_>) -> Poll<()> {
    let runtime = Handle::current();
    if runtime.runtime_flavor() != RuntimeFlavor::MultiThread {
        return task.poll_unpin(cx);
    }
    // Inside `block_on`, a handler cannot block on another future. So it fails here if it would fail on a worker thread.
    block_in_place(|| runtime.block_on(poll_fn(|_| Poll::Ready(task.poll_unpin(cx)))))
}

/// The task of an actor on a node. The actor may block its thread.
pub(in crate::actor) struct MayBlock {
    pub(in crate::actor) task: BoxFuture<'static, ()>,
    pub(in crate::actor) kind: Arc<ActorType>,
}

impl Future for MayBlock {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { task, kind } = &mut *self;
        match &kind.blocking {
            Some(blocking) => blocking.poll(task, cx),
            None => task.poll_unpin(cx),
        }
    }
}
