//! The clients of a test, which run on the nodes of a simulation.

use std::future::Future;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::clock::{SimClock, start_of_run};
use super::host::{Incarnation, Process};
use super::pace::paced;
use super::trace::Trace;
use crate::actor::Failure as Panic;
use crate::client::ConnectError;
use crate::node::Node;

/// The handle that a client or a final check gets. It gives access to the node on which the client runs.
///
/// A client stops with its node: if the node crashes, the client's future is dropped at its current await point. A client that
/// never waits is slowed down, because the simulated time could not advance otherwise.
pub struct Client {
    process: Arc<Process>,
    node: Arc<Node>,
    number: u64,
    rng: StdRng,
    shared: Arc<Shared>,
}

/// The state that all clients of a run share.
pub(super) struct Shared {
    pub(super) clock: Arc<SimClock>,
    pub(super) trace: Arc<Trace>,
    seed: u64,
    over: AtomicBool,
    /// Whether entities may lack answered writes, after a loss that the guarantees allow.
    pub(super) may_miss_writes: AtomicBool,
    /// Whether a fault has occurred that is no orderly event.
    pub(super) has_failures: AtomicBool,
    /// Whether the clocks of the machines differ from the start.
    pub(super) clocks_differ: AtomicBool,
    pub(super) restore: OnceLock<Restore>,
    next: AtomicU64,
    running: AtomicUsize,
    violation: Mutex<Option<Violation>>,
}

/// The restore of the cluster from a backup.
#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "sim"), expect(dead_code, reason = "only the checks of the mixed workload read it"))]
pub(crate) struct Restore {
    /// The backup has the state of one moment in this time.
    pub(crate) moment: Range<Duration>,
    /// The time at which the nodes of the first cluster were killed.
    pub(crate) at: Duration,
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Violation {
    pub(super) invariant: String,
    pub(super) explanation: String,
}

/// The future of a client or a check.
pub(super) type Task = Pin<Box<dyn Future<Output = Result<(), Violation>> + Send>>;

impl Client {
    /// Returns the node on which the client runs.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns a shared handle of the node on which the client runs.
    pub(super) fn shared_node(&self) -> Arc<Node> {
        self.node.clone()
    }

    pub(super) fn process(&self) -> Arc<Process> {
        self.process.clone()
    }

    /// Returns the value that a [setup](super::Scenario::setup) has returned on this node.
    ///
    /// # Panics
    ///
    /// Panics if no setup of the scenario has returned a `T`. That fails the run.
    #[expect(clippy::panic, reason = "it is a mistake in the test")]
    pub fn program<T: Send + Sync + 'static>(&self) -> Arc<T> {
        self.process.program().unwrap_or_else(|| panic!("no setup has returned a `{}`", std::any::type_name::<T>()))
    }

    /// Connects to the cluster as an external client, through any node that answers. Use it to test requests that do not go
    /// through the router of this client's node.
    ///
    /// # Errors
    ///
    /// Returns an error if the client cannot connect to the cluster.
    pub async fn connect(&self) -> Result<crate::client::Client, ConnectError> {
        self.process.connect(self.number).await
    }

    /// Returns the number of the client, which is unique in the run.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Whether faults still occur and the client's node still accepts requests. When this is `false`, the client should return
    /// soon, because the run waits for it.
    pub fn goes_on(&self) -> bool {
        !self.node.is_closed() && !self.shared.is_over()
    }

    /// Whether entities may lack answered writes, after a fault of the kind [`LostWrites`](super::FaultKind::LostWrites).
    pub fn may_miss_writes(&self) -> bool {
        self.shared.may_miss_writes.load(Ordering::Relaxed)
    }

    /// Whether a fault has occurred that is no orderly event.
    #[cfg(feature = "sim")]
    pub(in crate::testkit) fn has_seen_failures(&self) -> bool {
        self.shared.has_failures.load(Ordering::Relaxed)
    }

    /// Whether the clocks of the machines differ from the start, so that the time of the cluster jumps when a node joins.
    #[cfg(feature = "sim")]
    pub(in crate::testkit) fn clocks_differ(&self) -> bool {
        self.shared.clocks_differ.load(Ordering::Relaxed)
    }

    /// Returns the restore of the cluster, if there was one.
    #[cfg(feature = "sim")]
    pub(in crate::testkit) fn restore(&self) -> Option<&Restore> {
        self.shared.restore.get()
    }

    /// Keeps a value until the process of the client's node ends.
    #[cfg(feature = "sim")]
    pub(in crate::testkit) fn keep<T: Send + Sync + 'static>(&self, value: T) {
        self.process.keep_for_client(value);
    }

    /// Returns the value that a client of this process has kept.
    #[cfg(feature = "sim")]
    pub(in crate::testkit) fn kept<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.process.program()
    }

    /// Returns the simulated time since the start of the run. All nodes share this clock, so use it for histories.
    pub fn now(&self) -> Duration {
        self.shared.clock.now()
    }

    /// Returns the simulated time as a time of day. A run begins on 1 January 2030, at 00:00 UTC. [`Ctx::now`](crate::Ctx::now) is the
    /// same, unless a fault has changed the clock of its node.
    pub fn time_of_day(&self) -> SystemTime {
        start_of_run() + self.now()
    }

    /// Returns how long the client's process has been running. Unlike [`now`](Self::now), this clock stops while the process is
    /// paused.
    pub fn ran(&self) -> Duration {
        self.process.ran()
    }

    /// Returns a random number from `range`, which is determined by the seed of the run.
    pub fn random(&mut self, range: Range<u64>) -> u64 {
        self.rng.random_range(range)
    }

    /// Adds a line to the trace of the run.
    pub fn note(&self, text: impl Into<String>) {
        self.shared.trace.record(text.into());
    }

    /// Reports a violated invariant, which ends the run with a failure.
    pub fn violates(&self, invariant: &str, explanation: impl Into<String>) {
        self.shared.violates(Violation { invariant: invariant.to_owned(), explanation: explanation.into() });
    }
}

impl Shared {
    pub(super) fn new(clock: Arc<SimClock>, trace: Arc<Trace>, seed: u64) -> Arc<Self> {
        Arc::new(Self {
            clock,
            trace,
            seed,
            over: AtomicBool::new(false),
            may_miss_writes: AtomicBool::new(false),
            has_failures: AtomicBool::new(false),
            clocks_differ: AtomicBool::new(false),
            restore: OnceLock::new(),
            next: AtomicU64::new(1),
            running: AtomicUsize::new(0),
            violation: Mutex::default(),
        })
    }

    /// Creates a client for a node, if the node has started.
    pub(super) fn client(self: &Arc<Self>, incarnation: &Incarnation) -> Option<Client> {
        let (process, node) = (incarnation.process.clone(), incarnation.process.node()?);
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let rng = StdRng::seed_from_u64(self.seed ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        Some(Client { process, node, number, rng, shared: self.clone() })
    }

    /// Runs the task of a client on its node. A panic of the task is a violation.
    pub(super) fn spawn(self: &Arc<Self>, incarnation: &Incarnation, task: Task) {
        self.running.fetch_add(1, Ordering::Relaxed);
        let (running, shared) = (Running(self.clone()), self.clone());
        incarnation.spawn(async move {
            let _running = running;
            let violation = match AssertUnwindSafe(paced(task)).catch_unwind().await {
                Ok(Ok(())) => return,
                Ok(Err(violation)) => violation,
                Err(panic) => {
                    Violation { invariant: "no client panics".to_owned(), explanation: Panic::from_panic(panic).reason }
                }
            };
            shared.violates(violation);
        });
    }

    /// Records a violation, unless there already is one.
    pub(super) fn violates(&self, violation: Violation) {
        self.violation.lock().get_or_insert(violation);
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        self.violation.lock().clone()
    }

    /// Whether clients should stop.
    pub(super) fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// Asks clients to stop.
    pub(super) fn end(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    /// Lets clients go on again.
    pub(super) fn resume(&self) {
        self.over.store(false, Ordering::Relaxed);
    }

    /// Returns the number of running clients.
    pub(super) fn running(&self) -> usize {
        self.running.load(Ordering::Relaxed)
    }
}

/// A guard that counts a client as running until it is dropped.
struct Running(Arc<Shared>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
    }
}
