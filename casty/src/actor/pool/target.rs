//! Delivery of messages to the workers of a pool.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use super::routing::{Policy, Routing};
use super::spawn::WorkerOptions;
use super::worker::{Replace, Worker};
use crate::actor::reference::target::Ended;
use crate::actor::{Actor, ActorId, Env, Local, Rejected, SpawnError, StopReason, Target};
use crate::base::{label, line};

/// The target of a [`Pool`](super::Pool).
pub struct PoolTarget<A: Actor>(Arc<Inner<A>>);

struct Inner<A: Actor> {
    /// There is at least one worker.
    workers: Vec<Worker<A>>,
    /// Tells this pool from all others: the key that its first worker had.
    key: u64,
    options: WorkerOptions<A>,
    routing: Routing<A>,
    next: AtomicUsize,
    /// Whether the program has stopped the pool, so that no worker is replaced any more.
    stopped: AtomicBool,
}

impl<A: Actor> PoolTarget<A> {
    /// Spawns the workers.
    pub(super) fn spawn(size: usize, options: WorkerOptions<A>, routing: Routing<A>) -> Result<Self, SpawnError> {
        let mut failed = None;
        let inner = Arc::new_cyclic(|pool: &Weak<Inner<A>>| {
            // If one worker cannot be spawned, the references to the earlier ones are dropped, which stops them.
            let spawn = |number| options.spawn(pool.clone(), number, 0).map_err(|error| failed = Some(error)).ok();
            let workers: Vec<_> = (0..size).map_while(spawn).map(Worker::new).collect();
            let key = workers.first().map_or(0, |first| first.with(|worker, _| worker.cell().waiting_key()));
            Inner { workers, key, options, routing, next: AtomicUsize::new(0), stopped: AtomicBool::new(false) }
        });
        failed.map_or(Ok(Self(inner)), Err)
    }

    /// Returns the current workers.
    pub(super) fn workers(&self) -> Vec<Local<A>> {
        self.0.workers.iter().map(|worker| worker.with(|worker, _| worker.clone())).collect()
    }

    /// Returns how many workers are running.
    pub(super) fn running(&self) -> usize {
        self.0.workers.iter().filter(|worker| worker.with(|worker, _| !worker.cell().is_closed())).count()
    }

    /// Stops replacing workers.
    pub(super) fn stop_replacing(&self) {
        self.0.stopped.store(true, Ordering::SeqCst);
    }

    /// Returns the worker that is tried first.
    fn select(&self, msg: &A::Msg) -> usize {
        let Inner { workers, routing, next, .. } = &*self.0;
        match &routing.0 {
            Policy::RoundRobin => next.fetch_add(1, Ordering::Relaxed) % workers.len(),
            Policy::ByKey(key) => (key(msg) % workers.len() as u64) as usize,
            // The search starts at a different worker each time, so that idle workers share the load.
            Policy::LeastLoaded => {
                let first = next.fetch_add(1, Ordering::Relaxed);
                let turns = (0..workers.len()).map(|turn| (first + turn) % workers.len());
                turns.min_by_key(|&at| workers[at].with(|worker, _| worker.cell().load())).unwrap_or(0)
            }
        }
    }

    /// Tries the workers, starting with the selected one, until one of them has not stopped. `to` gets the place of the worker,
    /// its generation, and the worker.
    fn try_workers(
        &self,
        msg: A::Msg,
        mut to: impl FnMut(usize, u32, &Local<A>, A::Msg) -> Poll<Result<(), Rejected<A::Msg>>>,
    ) -> Poll<Result<(), Rejected<A::Msg>>> {
        let (count, first) = (self.0.workers.len(), self.select(&msg));
        let mut msg = msg;
        for at in (0..count).map(|turn| (first + turn) % count) {
            match ready!(self.0.workers[at].with(|worker, generation| to(at, generation, worker, msg))) {
                Err(Rejected::Closed(Some(back))) => msg = back,
                done => return Poll::Ready(done),
            }
        }
        Poll::Ready(Err(Rejected::Closed(Some(msg))))
    }
}

impl<A: Actor> Replace for Inner<A> {
    fn replace(self: Arc<Self>, place: usize, attempt: u32) -> bool {
        if self.stopped.load(Ordering::SeqCst) {
            return true;
        }
        let pool: Weak<Self> = Arc::downgrade(&self);
        let worker = match self.options.spawn(pool, place, attempt) {
            Ok(worker) => worker,
            Err(SpawnError::ShutDown { .. } | SpawnError::NoRuntime) => return true,
            Err(error) => {
                tracing::warn!(
                    target: "casty::actor::pool::target",
                    actor = A::NAME,
                    error = %line(&error),
                    "cannot replace a worker of a pool; trying again later"
                );
                return false;
            }
        };
        tracing::info!(
            target: "casty::actor::pool::target",
            actor = %label(&worker.cell().address()),
            "replaced a worker of a pool, which had failed"
        );
        self.workers[place].replace(worker.clone());
        if self.stopped.load(Ordering::SeqCst) {
            worker.cell().mailbox.close();
        }
        true
    }
}

impl<A: Actor> Clone for PoolTarget<A> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<A: Actor> Target<A> for PoolTarget<A> {
    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        msg: &mut Option<A::Msg>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<A::Msg>>> {
        if let Some(number) = *ticket {
            let mut place = Ticket::unpack(number);
            let Some(worker) = self.worker(place) else {
                *ticket = None;
                return Poll::Ready(Err(Rejected::Closed(None)));
            };
            let mut inner = Some(place.inner);
            let sent = worker.poll_send(cx, msg, &mut inner);
            *ticket = inner.map(|inner| {
                place.inner = inner;
                place.pack()
            });
            match ready!(sent) {
                // The worker stopped before there was room. Another one may have room.
                Err(Rejected::Closed(Some(back))) => *msg = Some(back),
                done => return Poll::Ready(done),
            }
        }
        let Some(first) = msg.take() else { return Poll::Ready(Ok(())) };
        self.try_workers(first, |at, generation, worker, msg| {
            let (mut msg, mut inner) = (Some(msg), None);
            let sent = worker.poll_send(cx, &mut msg, &mut inner);
            *ticket = inner.map(|inner| Ticket::new(at, generation, inner).pack());
            sent
        })
    }

    fn try_send(&self, msg: A::Msg) -> Result<(), Rejected<A::Msg>> {
        match self.try_workers(msg, |_, _, worker, msg| Poll::Ready(worker.try_send(msg))) {
            Poll::Ready(done) => done,
            Poll::Pending => Err(Rejected::Closed(None)),
        }
    }

    fn cancel(&self, ticket: u64) -> bool {
        let ticket = Ticket::unpack(ticket);
        self.worker(ticket).is_some_and(|worker| worker.cancel(ticket.inner))
    }

    fn env(&self) -> &Env {
        self.0.options.system.env()
    }

    fn name(&self) -> Option<&str> {
        self.0.options.name.as_deref()
    }

    fn id(&self) -> ActorId {
        ActorId::scoped(A::NAME, self.name(), self.0.key)
    }

    fn ended(&self) -> Ended<'_> {
        Box::pin(async {
            let mut reason = StopReason::Stopped;
            for worker in self.workers() {
                reason = worker.ended().await;
                if reason == StopReason::StillRunning {
                    break;
                }
            }
            reason
        })
    }
}

impl<A: Actor> PoolTarget<A> {
    /// Returns the worker that has issued the ticket, unless it was replaced more than once.
    fn worker(&self, Ticket { at, generation, .. }: Ticket) -> Option<Local<A>> {
        self.0.workers.get(at)?.of(generation, GENERATIONS)
    }
}

/// The ticket of a pool: the ticket of a worker's mailbox, and the worker.
#[derive(Clone, Copy)]
struct Ticket {
    /// The place of the worker.
    at: usize,
    /// The remainder of the worker's generation. A sender continues long before there are [`GENERATIONS`] more of them, because each
    /// takes up to half a minute.
    generation: u32,
    inner: u64,
}

const INNER_BITS: u32 = 46;
const GENERATIONS: u32 = 16;

impl Ticket {
    fn new(at: usize, generation: u32, inner: u64) -> Self {
        Self { at, generation: generation % GENERATIONS, inner }
    }

    fn pack(self) -> u64 {
        (self.at as u64 * u64::from(GENERATIONS) + u64::from(self.generation)) << INNER_BITS | self.inner
    }

    fn unpack(packed: u64) -> Self {
        let (worker, generations) = (packed >> INNER_BITS, u64::from(GENERATIONS));
        let inner = packed & ((1 << INNER_BITS) - 1);
        Self { at: (worker / generations) as usize, generation: (worker % generations) as u32, inner }
    }
}
