//! `casty sim` runs the mixed workload with many seeds in parallel processes, or with one seed and a full trace.

use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};
use std::{io, iter, thread};

use casty::testkit::Program;
use casty::testkit::sim::{Failure, Faults, Passed, Scenario, Sim};
use clap::{Args, ValueEnum};
use indicatif::{ProgressBar, ProgressStyle};

use crate::output::{say, show};
use crate::times;

/// The simulations to run.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The number of seeds to run
    #[arg(long, default_value_t = 1_000, value_name = "NUMBER")]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0, value_name = "SEED")]
    from: u64,
    /// Run only this seed and print its trace
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// With --seed: also print casty's log
    #[arg(long, value_name = "CRATE", requires = "seed")]
    log: Option<String>,
    /// Run only this kind of simulation [default: the seed chooses one]
    #[arg(long, value_enum)]
    kind: Option<Kind>,
    /// Stop at the first violation
    #[arg(long)]
    first: bool,
    /// The number of parallel processes [default: the number of cores]
    #[arg(long, value_name = "NUMBER")]
    jobs: Option<u64>,
    /// The number of nodes that hold replicas
    #[arg(long, default_value_t = 3, value_name = "NUMBER")]
    nodes: usize,
    /// The number of replicas per group: 1, 3 or 5
    #[arg(long, default_value_t = 3, value_name = "NUMBER")]
    replicas: usize,
    /// How long faults occur in each run, in simulated time
    #[arg(long, default_value = "8s", value_name = "DURATION", value_parser = times::seconds)]
    lasting: u64,
    /// Give nodes disks, and include failing disks and power failures of all nodes at once
    #[arg(long)]
    durable: bool,
    /// The real time after which a run counts as hanging [default: 80 seconds for each node, and more with longer faults]
    #[arg(long, value_name = "DURATION", value_parser = times::seconds, conflicts_with = "seed")]
    timeout: Option<u64>,
    /// With --seed: print only the report of a violation, or else the simulated milliseconds
    #[arg(long, hide = true, requires = "seed")]
    worker: bool,
}

/// What happens in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Short faults that last a few seconds
    Short,
    /// Short faults, then a partition or outage that lasts minutes
    Long,
    /// Short faults, then slow links over which calls must still succeed
    Slow,
    /// A large write or a backlog over narrow links, or a reconnect while name lookups fail
    Network,
    /// Only splits, moves, rolling restarts and nodes that leave
    Orderly,
    /// A backup during short faults, then a restore; nodes have disks
    Restore,
    /// A burst of posts around a ring, during faults (even seeds) or planned operations (odd seeds)
    Rush,
    /// A deploy, rollback and redeploy, during faults or (a third of the seeds) planned operations; runs three times as
    /// long
    Deploy,
    /// Maps and indexes during short faults; odd seeds add four deploys, and a third of the others add a restore
    Data,
    /// Flows during short faults; odd seeds add a deploy and rollback, and a third of the others add a restore
    Flows,
    /// An archive with a faulty store, restored to a random point; uses the mixed workload, maps and indexes, or flows
    Archive,
    /// Only a mirror with a faulty sink: three of eleven seeds have deploys, and two have a restore
    Mirror,
    /// Short faults, then disks that lie or return to an earlier state; nodes have disks
    Damage,
    /// Short faults, then nodes that start with empty data directories and get theirs back; nodes have disks
    Empty,
}

impl Kind {
    fn of(seed: u64) -> Self {
        // The simulator makes other choices by the remainders of 2 and 3, so the period is another prime.
        match seed % 17 {
            2 | 11 => Self::Orderly,
            4 => Self::Rush,
            13 | 15 => Self::Deploy,
            5 | 10 => Self::Data,
            1 | 16 => Self::Flows,
            6 => Self::Restore,
            7 | 14 => Self::Archive,
            8 => Self::Long,
            12 => Self::Slow,
            9 => Self::Damage,
            3 => Self::Network,
            _ => Self::Short,
        }
    }
}

pub(crate) fn run(options: &Options) -> ExitCode {
    match options.seed {
        Some(seed) if options.worker => run_worker(options, seed),
        Some(seed) => run_one(options, seed),
        None => search(options),
    }
}

/// Runs one seed and prints its trace.
fn run_one(options: &Options, seed: u64) -> ExitCode {
    let result = options.simulate(seed);
    let (lines, fingerprint) = match &result {
        Ok(passed) => (&passed.lines, passed.fingerprint),
        Err(failure) => (&failure.lines, failure.fingerprint),
    };
    lines.iter().for_each(say);
    say(fingerprint);
    match result {
        Ok(_) => ExitCode::SUCCESS,
        Err(failure) => {
            say(format_args!("\n{}: {}", failure.invariant, failure.explanation));
            ExitCode::FAILURE
        }
    }
}

fn run_worker(options: &Options, seed: u64) -> ExitCode {
    match options.simulate(seed) {
        Ok(passed) => {
            show(passed.lasted.as_millis());
            ExitCode::SUCCESS
        }
        Err(failure) => {
            show(failure);
            ExitCode::FAILURE
        }
    }
}

/// Runs each seed in a process of its own. So a run that hangs or crashes is reported with its seed, and the others go on.
fn search(options: &Options) -> ExitCode {
    let cores = thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let (begun, progress) = (Instant::now(), progress(options.seeds));
    let (mut passed, mut failed, mut simulated) = (0u64, Vec::new(), Duration::ZERO);
    let started = AtomicU64::new(0);
    thread::scope(|scope| {
        let (sender, results) = channel();
        let next = || Some(started.fetch_add(1, Ordering::Relaxed)).filter(|count| *count < options.seeds);
        for _ in 0..options.jobs.unwrap_or(cores).clamp(1, options.seeds.max(1)) {
            let (sender, seeds) = (sender.clone(), iter::from_fn(next).map(|count| options.from.wrapping_add(count)));
            scope.spawn(move || seeds.map(|seed| (seed, options.run_apart(seed))).try_for_each(|it| sender.send(it)));
        }
        drop(sender);
        for (seed, result) in results {
            progress.inc(1);
            match result {
                Ok(more) => (passed, simulated) = (passed + 1, simulated + more),
                Err(report) => {
                    progress.suspend(|| say(format_args!("{report}\n")));
                    failed.push(seed);
                    progress.set_message(format!("{} violations", failed.len()));
                    if options.first {
                        break;
                    }
                }
            }
        }
    });
    progress.finish_and_clear();
    let (done, took) = (passed + failed.len() as u64, begun.elapsed());
    say(format_args!(
        "{done} seeds in {:.1} s ({:.1} a second, {:.0} simulated seconds a second): {} violations {failed:?}",
        took.as_secs_f64(),
        done as f64 / took.as_secs_f64(),
        simulated.as_secs_f64() / took.as_secs_f64(),
        failed.len(),
    ));
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl Options {
    /// Runs a seed in this process.
    fn simulate(&self, seed: u64) -> Result<Passed, Box<Failure>> {
        let sim = if self.durable { Sim::mixed_durable() } else { Sim::mixed() };
        let sim = sim.nodes(self.nodes).replicas(self.replicas).lasting(Duration::from_secs(self.lasting));
        let mut sim = sim.replay_with(self.replay(seed));
        if let Some(target) = &self.log {
            sim = sim.log_also(target);
        }
        let add_mirror = |scenario: &mut Scenario| {
            // The remainders of the smaller primes make other choices.
            if seed % 11 >= 6 {
                scenario.mirror();
            }
        };
        match self.kind_of(seed) {
            Kind::Short => sim.run_one(seed, Scenario::mixed),
            Kind::Long => sim.long_fault().run_one(seed, Scenario::mixed),
            Kind::Slow => sim.run_one(seed, |scenario| {
                scenario.mixed();
                scenario.slow_links();
            }),
            Kind::Network => sim.faults(Faults::none()).lasting(Duration::ZERO).run_one(seed, Scenario::bad_network),
            Kind::Orderly => sim.faults(Faults::orderly()).run_one(seed, Scenario::mixed),
            Kind::Restore => sim.restore().run_one(seed, |scenario| {
                scenario.mixed();
                add_mirror(scenario);
            }),
            Kind::Archive => sim.restore_from_archive().run_one(seed, |scenario| {
                match seed % 3 {
                    0 => scenario.flows(false),
                    1 => scenario.maps_and_indexes(false),
                    _ => scenario.mixed(),
                }
                add_mirror(scenario);
            }),
            Kind::Mirror => match seed % 11 {
                3 => sim.restore().run_one(seed, Scenario::mirror),
                7 => sim.restore_from_archive().run_one(seed, Scenario::mirror),
                9 => sim.faults(Faults::orderly()).run_one(seed, Scenario::mirror),
                2 | 6 | 10 => sim.run_one(seed, |scenario| {
                    // The last rollout is the undo, or the second deploy.
                    scenario.deploys(vec![Program::default(); if seed.is_multiple_of(2) { 3 } else { 4 }]);
                    scenario.mirror();
                }),
                _ => sim.run_one(seed, Scenario::mirror),
            },
            Kind::Damage => {
                // With lost writes, the checks could not tell right values from wrong ones.
                let sim = sim.durable().faults(Faults::with_disks());
                sim.lasting(Duration::from_secs(self.lasting) / 4).run_one(seed, Scenario::lying_disks)
            }
            Kind::Empty => {
                let sim = sim.durable().faults(Faults::with_disks());
                sim.lasting(Duration::from_secs(self.lasting) / 4).run_one(seed, Scenario::empty_starts)
            }
            Kind::Rush if seed.is_multiple_of(2) => sim.run_one(seed, Scenario::rush),
            Kind::Rush => sim.faults(Faults::orderly()).run_one(seed, Scenario::rush),
            Kind::Deploy => {
                let sim = sim.lasting(Duration::from_secs(self.lasting.saturating_mul(3)));
                let sim = if (seed / 3).is_multiple_of(3) { sim.faults(Faults::orderly()) } else { sim };
                sim.run_one(seed, |scenario| {
                    scenario.rollbacks();
                    add_mirror(scenario);
                })
            }
            Kind::Data => {
                let deploys = !seed.is_multiple_of(2);
                let sim = if deploys { sim.lasting(Duration::from_secs(self.lasting.saturating_mul(3))) } else { sim };
                let sim = if seed.is_multiple_of(6) { sim.restore() } else { sim };
                sim.run_one(seed, |scenario| {
                    scenario.maps_and_indexes(deploys);
                    add_mirror(scenario);
                })
            }
            Kind::Flows => {
                let deploys = !seed.is_multiple_of(2);
                let sim = if deploys { sim.lasting(Duration::from_secs(self.lasting.saturating_mul(2))) } else { sim };
                let sim = if seed.is_multiple_of(6) { sim.restore() } else { sim };
                sim.run_one(seed, |scenario| scenario.flows(deploys))
            }
        }
    }

    fn kind_of(&self, seed: u64) -> Kind {
        let survives_restarts = self.durable || self.nodes.min(self.replicas) >= 3;
        match (self.kind, Kind::of(seed)) {
            (Some(kind), _) => kind,
            // A deploy restarts each node.
            (None, Kind::Deploy | Kind::Data | Kind::Flows) if !survives_restarts => Kind::Short,
            (None, Kind::Damage) if !self.durable => Kind::Short,
            (None, kind) => kind,
        }
    }

    /// Returns the arguments that repeat the run of a seed.
    fn arguments(&self, seed: u64) -> String {
        let Self { nodes, replicas, lasting, durable, .. } = self;
        let disks = if *durable { " --durable" } else { "" };
        let kind = format!("{:?}", self.kind_of(seed)).to_lowercase();
        format!("sim --seed {seed} --kind {kind} --nodes {nodes} --replicas {replicas} --lasting {lasting}{disks}")
    }

    fn replay(&self, seed: u64) -> String {
        format!("cargo run --release -p casty --features cli --bin casty -- {}", self.arguments(seed))
    }

    /// Runs a seed in another process. Returns the simulated time, or a report.
    fn run_apart(&self, seed: u64) -> Result<Duration, String> {
        let timeout = self.timeout.unwrap_or(self.lasting.max(8).saturating_mul(10 * self.nodes as u64));
        let report = |what: String| format!("seed {seed} {what}\nto repeat this run: {}", self.replay(seed));
        match output_within(&self.arguments(seed), Duration::from_secs(timeout)) {
            Ok(Some((status, output))) => match (status.code(), output.parse()) {
                (Some(0), Ok(millis)) => Ok(Duration::from_millis(millis)),
                (Some(1), _) => Err(output),
                _ => Err(report(format!("has ended its process ({status})"))),
            },
            Ok(None) => {
                Err(report(format!("has not ended within {timeout} s: a task is in a loop, or raise --timeout")))
            }
            Err(error) => Err(report(format!("cannot run in a process: {error}"))),
        }
    }
}

/// Runs this program as a worker, and returns how it has ended and what it has printed. Kills it after the timeout.
fn output_within(arguments: &str, timeout: Duration) -> io::Result<Option<(ExitStatus, String)>> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(arguments.split(' ')).arg("--worker").stdin(Stdio::null()).stdout(Stdio::piped());
    let mut worker = command.spawn()?;
    let (pipe, (sender, read)) = (worker.stdout.take(), channel());
    thread::spawn(move || pipe.map(|pipe| sender.send(io::read_to_string(pipe))));
    let output = read.recv_timeout(timeout).ok();
    if output.is_none() {
        worker.kill()?;
    }
    let status = worker.wait()?;
    Ok(output.transpose()?.map(|output| (status, output)))
}

fn progress(seeds: u64) -> ProgressBar {
    let style =
        ProgressStyle::with_template("{elapsed_precise} {bar:40} {pos}/{len} seeds, {per_sec}, {eta} left {msg}");
    let bar = ProgressBar::new(seeds);
    style.map_or(bar.clone(), |style| bar.with_style(style))
}
