//! The configuration of a simulation, and the functions that run it.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use super::clock::SimClock;
use super::failure::{Failure, Passed};
use super::fault::Faults;
use super::log::LogToTrace;
use super::scenario::Scenario;
use super::simulation::Simulation;
use super::trace::Trace;
use super::{client::Violation, panics};
use crate::actor::Failure as Panic;
use crate::base::ThreadRng;
use crate::raft::RaftSettings;

/// The environment variable that makes [`Sim::run`] run only one seed.
const SEED_VARIABLE: &str = "CASTY_SIM_SEED";

/// The configuration of a simulated cluster and of its faults. See the [module](super).
///
/// In a simulation with faults, one third of the seeds let each node keep at most two entities in memory, and another third
/// let it keep none. Entities are then unloaded and loaded again all the time. Two of seven seeds have the limits of production for checkpoints
/// and logs, and the others have very small ones.
#[derive(Clone, Debug)]
pub struct Sim {
    pub(super) nodes: usize,
    pub(super) observers: usize,
    pub(super) replicas: usize,
    pub(super) zones: usize,
    pub(super) groups_per_node: usize,
    pub(super) faults: Faults,
    pub(super) lasting: Duration,
    pub(super) ask_timeout: Duration,
    pub(super) raft: RaftSettings,
    pub(super) durable: bool,
    pub(super) has_long_fault: bool,
    pub(super) restores: bool,
    pub(super) has_archive: bool,
    pub(super) leave_patience: Duration,
    /// The extra latency between nodes.
    pub(super) distance: Duration,
    /// The election timeout and the link timeout, if they are not the default.
    pub(super) timeouts: Option<(Duration, Duration)>,
    replay: Option<String>,
    log_also: Vec<String>,
}

/// Returns limits that are so small that a run of a few seconds compacts its logs, saves checkpoints of changed rows, and sends
/// snapshots in many chunks.
fn small_limits() -> RaftSettings {
    RaftSettings {
        snapshot_entries: 200,
        log_entries_kept: 50,
        checkpoint_bytes: 4 << 10,
        snapshot_chunk_bytes: 512,
        ..RaftSettings::default()
    }
}

impl Sim {
    /// Returns the settings of the groups in a run. Small limits hide what happens only between two checkpoints, so some seeds have none.
    pub(super) fn raft_of(&self, seed: u64) -> RaftSettings {
        let has_defaults = seed % 7 >= 5 && self.raft == small_limits();
        let raft = if has_defaults { RaftSettings::default() } else { self.raft.clone() };
        RaftSettings { snapshot_threads: false, seed, ..raft }
    }

    /// Creates the configuration of a cluster without faults. Each of its `nodes` nodes holds replicas.
    pub fn new(nodes: usize) -> Self {
        Self {
            nodes,
            observers: 0,
            replicas: 3,
            zones: 1,
            groups_per_node: 1,
            faults: Faults::none(),
            lasting: Duration::from_secs(10),
            ask_timeout: Duration::from_secs(5),
            raft: small_limits(),
            durable: false,
            has_long_fault: false,
            restores: false,
            has_archive: false,
            leave_patience: Duration::from_secs(60),
            distance: Duration::ZERO,
            timeouts: None,
            replay: None,
            log_also: Vec::new(),
        }
    }

    /// Sets the number of nodes that hold replicas.
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets the number of additional nodes, which hold no replicas. Default: 0.
    pub fn observers(mut self, observers: usize) -> Self {
        self.observers = observers;
        self
    }

    /// Sets the number of replicas of each group: 1, 3 or 5. Default: 3.
    pub fn replicas(mut self, replicas: usize) -> Self {
        self.replicas = replicas;
        self
    }

    /// Spreads the nodes over this number of [zones](crate::cluster::NodeConfig::zone). Default: 1, which means no zones.
    pub fn zones(mut self, zones: usize) -> Self {
        self.zones = zones.max(1);
        self
    }

    /// Gives each node a simulated disk, on which the same storage code runs as in production. A node that crashes restarts with
    /// its data, and no acknowledged write is lost, no matter how many nodes crash.
    pub fn durable(mut self) -> Self {
        self.durable = true;
        self
    }

    /// Sets the faults that the simulator injects. Default: none.
    pub fn faults(mut self, faults: Faults) -> Self {
        self.faults = faults;
        self
    }

    /// Adds a fault of 70 to 130 seconds after all others. A node is cut off, paused or down, or no node reaches another. In half of the
    /// runs the cluster removes such a node. In the others it waits for it, and [`FaultKind::NewName`](super::FaultKind::NewName) is left out.
    ///
    /// Clients end shortly after the fault has begun. In half of the runs, they start again shortly before it ends.
    pub fn long_fault(mut self) -> Self {
        self.has_long_fault = true;
        self
    }

    /// Takes a [backup](crate::cluster::Node::backup_cluster) at a random time among the faults. After the faults, all nodes are killed, and
    /// the cluster is [recovered](crate::admin::recover) from the backup. Clients then run for another second.
    ///
    /// **The writes after the backup are lost.** This includes [`durable`](Self::durable), and the run uses a temporary folder.
    pub fn restore(mut self) -> Self {
        self.restores = true;
        self.durable()
    }

    /// Works like [`restore`](Self::restore), with a random point of an [archive](crate::archive). Among the faults, its store fails,
    /// hangs, stores late and loses answers.
    pub fn restore_from_archive(mut self) -> Self {
        self.has_archive = true;
        self.restore()
    }

    /// Sets how long clients run and faults occur, in simulated time. Default: 10 s.
    pub fn lasting(mut self, time: Duration) -> Self {
        self.lasting = time;
        self
    }

    /// Sets the timeout of asks that have no timeout of their own. Default: 5 s.
    pub fn ask_timeout(mut self, time: Duration) -> Self {
        self.ask_timeout = time;
        self
    }

    /// Sets the command that a failure prints for repeating the run. `{seed}` in it is replaced by the seed. Default: the
    /// `cargo test` command of the current test.
    pub fn replay_with(mut self, command: impl Into<String>) -> Self {
        self.replay = Some(command.into());
        self
    }

    /// Also records log lines of other crates, if their target begins with `target`, for example `my_app`.
    pub fn log_also(mut self, target: impl Into<String>) -> Self {
        self.log_also.push(target.into());
        self
    }

    /// Runs `scenario` once for each seed, on all cores. If the environment variable `CASTY_SIM_SEED` is set, runs only that
    /// seed.
    ///
    /// # Panics
    ///
    /// Panics if a check fails. The message has the seed, the events before the failure, and the command that repeats the run.
    #[expect(clippy::panic, reason = "this method is an assertion for tests")]
    pub fn run(&self, seeds: Range<u64>, scenario: impl Fn(&mut Scenario) + Send + Sync) {
        let only = std::env::var(SEED_VARIABLE).ok().and_then(|seed| seed.parse().ok());
        let seeds = only.map_or(seeds, |seed: u64| seed..seed.saturating_add(1));
        if let Err(failure) = self.find(seeds, scenario) {
            panic!("{failure}");
        }
    }

    /// Runs `scenario` once for each seed, on all cores, until a seed fails. Returns the first failure.
    pub fn find(&self, seeds: Range<u64>, scenario: impl Fn(&mut Scenario) + Send + Sync) -> Result<(), Box<Failure>> {
        let (next, found) = (AtomicU64::new(seeds.start), Mutex::new(None::<Box<Failure>>));
        let replay = self.replay.clone().unwrap_or_else(replay_of_this_test);
        let work = || {
            while found.lock().is_none() {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= seeds.end {
                    break;
                }
                if let Err(failure) = self.run_seed(seed, &replay, &scenario) {
                    found.lock().get_or_insert(failure);
                }
            }
        };
        let cores = thread::available_parallelism().map_or(1, usize::from);
        thread::scope(|scope| {
            (0..cores).for_each(|_| drop(scope.spawn(work)));
        });
        found.into_inner().map_or(Ok(()), Err)
    }

    /// Runs `scenario` with a single seed.
    pub fn run_one(&self, seed: u64, scenario: impl Fn(&mut Scenario) + Send + Sync) -> Result<Passed, Box<Failure>> {
        let replay = self.replay.clone().unwrap_or_else(replay_of_this_test);
        self.run_seed(seed, &replay, &scenario)
    }

    /// Runs each seed in a new thread, so that thread-local state does not carry over to the next run.
    fn run_seed(
        &self,
        seed: u64,
        replay: &str,
        scenario: &(impl Fn(&mut Scenario) + Send + Sync),
    ) -> Result<Passed, Box<Failure>> {
        let run = || {
            let clock = Arc::<SimClock>::default();
            let trace = Arc::new(Trace::new(clock.clone()));
            let result = self.simulate(seed, &clock, &trace, scenario);
            let (at, fingerprint, lines) = (clock.now(), trace.fingerprint(), trace.lines());
            match result {
                Ok(()) => Ok(Passed { seed, lasted: at, fingerprint, lines }),
                Err(Violation { invariant, explanation }) => {
                    let replay = replay.replace("{seed}", &seed.to_string());
                    Err(Box::new(Failure { seed, invariant, explanation, at, fingerprint, lines, replay }))
                }
            }
        };
        thread::scope(|scope| scope.spawn(run).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }

    fn simulate(
        &self,
        seed: u64,
        clock: &Arc<SimClock>,
        trace: &Arc<Trace>,
        scenario: &impl Fn(&mut Scenario),
    ) -> Result<(), Violation> {
        if cfg!(not(tokio_unstable)) {
            let explanation = "cannot seed tokio's random choices in this build: add `--cfg tokio_unstable` to \
                 `build.rustflags` in `.cargo/config.toml`";
            return Err(Violation { invariant: "a seed determines a run".into(), explanation: explanation.into() });
        }
        ThreadRng::seed(seed);
        let _panics = panics::watch(trace.clone());
        let log = LogToTrace { trace: trace.clone(), also: self.log_also.clone() };
        tracing::subscriber::with_default(log, || {
            let run = AssertUnwindSafe(|| {
                let mut parts = Scenario::new(seed);
                scenario(&mut parts);
                let mut simulation = Simulation::new(self, seed, trace.clone(), clock.clone(), parts);
                let result = simulation.run(self);
                // Tasks log while they are dropped, in an order that depends on the other threads of the process.
                trace.muted(|| drop(simulation));
                result
            });
            catch_unwind(run).unwrap_or_else(|panic| {
                let explanation = Panic::from_panic(panic).reason;
                Err(Violation { invariant: "the simulation does not panic".to_owned(), explanation })
            })
        })?;
        panics::first_internal().map_or(Ok(()), |explanation| {
            Err(Violation { invariant: "no part of casty panics".to_owned(), explanation })
        })
    }
}

/// Returns the command that runs the current test with one seed.
fn replay_of_this_test() -> String {
    let package = std::env::var("CARGO_PKG_NAME").unwrap_or_default();
    let test = thread::current().name().unwrap_or_default().to_owned();
    format!("{SEED_VARIABLE}={{seed}} cargo test -p {package} {test}")
}
