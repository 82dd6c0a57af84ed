//! Spawning a pool.

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use super::worker::{Place, Replace};
use super::{Pool, PoolTarget, Routing};
use crate::actor::{Actor, ActorSystem, Local, Overflow, Restarts, SpawnError};
use crate::base::label;

/// The maximum number of workers in a pool.
const WORKERS_MAX: usize = 1 << 14;

/// A pool that is ready to be spawned. Await it to spawn the workers and get a reference.
#[must_use = "nothing is spawned until it is awaited"]
pub struct SpawnPool<A: Actor> {
    size: usize,
    routing: Routing<A>,
    options: WorkerOptions<A>,
}

/// How the workers of a pool are spawned.
pub(super) struct WorkerOptions<A> {
    pub(super) system: ActorSystem,
    make: Arc<dyn Fn() -> A + Send + Sync>,
    /// The name of the pool.
    pub(super) name: Option<Arc<str>>,
    restarts: Restarts,
    capacity: Option<usize>,
    overflow: Overflow,
    phase: u8,
}

impl<A: Actor> WorkerOptions<A> {
    /// Spawns the worker with this number.
    pub(super) fn spawn(&self, pool: Weak<dyn Replace>, number: usize, attempt: u32) -> Result<Local<A>, SpawnError> {
        let make = Arc::clone(&self.make);
        let spawn = self.system.spawn_with(move || make()).restarts(self.restarts).overflow(self.overflow);
        let mut spawn = spawn.shutdown_phase(self.phase).in_pool(Place::new(pool, number, attempt));
        if let Some(capacity) = self.capacity {
            spawn = spawn.mailbox(capacity);
        }
        if let Some(name) = &self.name {
            spawn = spawn.named(format!("{name}-{number}"));
        }
        spawn.spawn_local()
    }
}

impl<A: Actor> SpawnPool<A> {
    pub(in crate::actor) fn new(system: ActorSystem, size: usize, make: Arc<dyn Fn() -> A + Send + Sync>) -> Self {
        let (restarts, overflow) = (Restarts::default(), Overflow::default());
        let options = WorkerOptions { system, make, name: None, restarts, capacity: None, overflow, phase: 0 };
        Self { size, routing: Routing::default(), options }
    }

    /// Sets how a worker is selected for a message. By default, the workers are selected in turn.
    pub fn routing(mut self, routing: Routing<A>) -> Self {
        self.routing = routing;
        self
    }

    /// Gives the pool a name. Each worker gets this name with a number. The first one is `name-0`. On a node of a cluster, the
    /// workers can be looked up on that node only.
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.options.name = Some(name.into().into());
        self
    }

    /// Sets how many messages the mailbox of each worker holds. The default is the system's mailbox capacity.
    pub fn mailbox(mut self, capacity: usize) -> Self {
        self.options.capacity = Some(capacity);
        self
    }

    /// Sets what happens to a message when the mailbox of its worker is full. By default the sender waits.
    pub fn overflow(mut self, overflow: Overflow) -> Self {
        self.options.overflow = overflow;
        self
    }

    /// Sets the phase in which the workers stop when the system shuts down. See
    /// [`Spawn::shutdown_phase`](crate::actor::Spawn::shutdown_phase).
    pub fn shutdown_phase(mut self, phase: u8) -> Self {
        self.options.phase = phase;
        self
    }

    /// Limits how often and how fast each worker restarts after failures. A worker that has reached the limit, or whose first
    /// `on_start` fails, stops. After a pause, another worker replaces it. The pause grows from one second to 30 seconds while
    /// workers fail soon.
    pub fn restarts(mut self, restarts: Restarts) -> Self {
        self.options.restarts = restarts;
        self
    }

    fn spawn(self) -> Result<Pool<A>, SpawnError> {
        PoolTarget::spawn(allowed_size(A::NAME, self.size), self.options, self.routing).map(Pool::new)
    }
}

/// Returns the number of workers for a pool of this size, and logs it if it differs.
fn allowed_size(actor: &str, size: usize) -> usize {
    let allowed = size.clamp(1, WORKERS_MAX);
    if allowed != size {
        tracing::warn!(
            target: "casty::actor::pool::spawn",
            actor = %label(&actor),
            actors = size,
            allowed,
            "the size of a pool is out of range, so it starts with the nearest allowed size"
        );
    }
    allowed
}

impl<A: Actor> IntoFuture for SpawnPool<A> {
    type Output = Result<Pool<A>, SpawnError>;
    type IntoFuture = SpawningPool<A>;

    fn into_future(self) -> SpawningPool<A> {
        SpawningPool(Some(self))
    }
}

/// The future of [`SpawnPool`].
#[must_use = "nothing is spawned until it is awaited"]
pub struct SpawningPool<A: Actor>(Option<SpawnPool<A>>);

impl<A: Actor> Future for SpawningPool<A> {
    type Output = Result<Pool<A>, SpawnError>;

    fn poll(mut self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.take().map_or(Poll::Pending, |spawn| Poll::Ready(spawn.spawn()))
    }
}

impl<A: Actor> Unpin for SpawningPool<A> {}
