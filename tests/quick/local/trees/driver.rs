//! Takes the random steps of one run.

use std::ops::Range;
use std::time::Duration;

use casty::ShutdownReport;
use casty::actor::DeadReason;
use casty::prelude::*;
use casty_tests::log::Log;
use futures_util::FutureExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

use super::branch::{Branch, BranchPlan, HANG, Nursery, Task};
use super::journal::{History, Journal, Watcher};

const STEPS: usize = 60;

/// All work of a run is over after this time, but no ask has timed out.
const SETTLED: Duration = HANG.saturating_mul(2 * STEPS as u32);

pub(super) struct FinishedRun {
    pub(super) seed: u64,
    pub(super) history: History,
    pub(super) log: Log,
    pub(super) left_behind: u64,
    /// `None` if the run has dropped its references instead of shutting down.
    pub(super) report: Option<ShutdownReport>,
    /// The steps between the start and the end of the shutdown.
    pub(super) shutdown_steps: Range<u64>,
}

/// Returns whether a run has only drains and dropped references, and no stop, hang or failure.
pub(super) fn is_gentle(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

pub(super) fn run(seed: u64) -> FinishedRun {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let log = Log::default();
    let _recording = log.record();
    runtime.block_on(async {
        let mut driver = Driver::start(seed).await;
        for _ in 0..STEPS {
            driver.step().await;
        }
        driver.finish(log).await
    })
}

struct Driver {
    seed: u64,
    rng: StdRng,
    system: ActorSystem,
    nursery: Nursery,
    roots: Vec<ActorRef<Branch>>,
}

impl Driver {
    async fn start(seed: u64) -> Self {
        let system = ActorSystem::new("trees");
        let journal = Journal::default();
        let watcher = system.spawn(Watcher(journal.clone())).shutdown_phase(1).await.unwrap();
        let nursery = Nursery { journal, watcher };
        Self { seed, rng: StdRng::seed_from_u64(seed), system, nursery, roots: Vec::new() }
    }

    async fn step(&mut self) {
        let is_rough = !is_gentle(self.seed);
        let Some(branch) = self.choose_actor() else { return self.spawn_tree().await };
        match self.rng.random_range(0..100) {
            0..4 => self.spawn_tree().await,
            4..7 => drop(self.roots.pop()),
            7..11 => self.end(&branch, ActorRef::drain),
            11..15 if is_rough => self.end(&branch, ActorRef::stop),
            15..30 if is_rough => self.call(branch, Task::Panic),
            30..33 if is_rough => self.call(branch, Task::Hang),
            33..36 => self.call(branch, Task::DropChild),
            36..50 => self.call(branch, Task::Wait),
            50..53 => self.call(branch, Task::Error),
            53..60 => self.ask_for_later_reply(branch),
            60..70 => self.call(branch, Task::Nothing),
            _ => {
                drop(branch);
                sleep(Duration::from_millis(self.rng.random_range(1..30))).await;
            }
        }
    }

    /// Returns a reference to one of the actors that accept messages.
    fn choose_actor(&mut self) -> Option<ActorRef<Branch>> {
        let history = self.nursery.journal.lock();
        let mut open: Vec<_> = history.actors.iter().filter_map(|actor| actor.address.as_ref()?.1.upgrade()).collect();
        if open.is_empty() {
            return None;
        }
        Some(open.swap_remove(self.rng.random_range(0..open.len())))
    }

    async fn spawn_tree(&mut self) {
        let plan = BranchPlan::random(&mut self.rng, 3, !is_gentle(self.seed));
        let root = self.nursery.spawn_root(&self.system, &plan).await;
        // Some spawners drop their reference before the actor has started.
        if self.rng.random_bool(0.8) {
            self.roots.extend(root);
        }
    }

    fn end(&self, branch: &ActorRef<Branch>, end: fn(&ActorRef<Branch>)) {
        self.nursery.journal.lock().record_of(&branch.id()).asked_to_end.get_or_insert_with(Instant::now);
        end(branch);
    }

    /// Sends or asks. No other task runs between the choice of the actor and this call, so its mailbox accepts the message.
    fn call(&mut self, branch: ActorRef<Branch>, task: Task) {
        let number = self.next_number();
        if self.rng.random_bool(0.5) {
            if matches!(task, Task::Error) {
                self.nursery.journal.lock().sent_errors.push(number);
            }
            return branch.work(number, task).send().now_or_never().unwrap().unwrap();
        }

        self.start_ask(async move {
            let reply = branch.work(number, task).timeout(2 * SETTLED).await;
            matches!(reply, Ok(()) | Err(AskError::Handler(_)))
        });
    }

    fn ask_for_later_reply(&self, branch: ActorRef<Branch>) {
        let number = self.next_number();
        self.start_ask(async move { branch.work_later(number).timeout(2 * SETTLED).await.is_ok() });
    }

    fn next_number(&self) -> u64 {
        let mut history = self.nursery.journal.lock();
        history.accepted += 1;
        history.accepted
    }

    /// Queues the message of an ask, and lets a task record whether it gets a reply.
    fn start_ask(&self, ask: impl Future<Output = bool> + Send + 'static) {
        let journal = self.nursery.journal.clone();
        journal.lock().asks += 1;
        let mut ask = Box::pin(ask.map(move |has_reply| journal.lock().answers.push(has_reply)));
        assert!((&mut ask).now_or_never().is_none());
        tokio::spawn(ask);
    }

    async fn finish(mut self, log: Log) -> FinishedRun {
        let first_step = self.nursery.journal.lock().next_step();
        let shuts_down = self.rng.random_bool(0.5);
        self.nursery.journal.lock().is_shutting_down = shuts_down;
        let report = if shuts_down { Some(self.system.shutdown().await) } else { None };
        let shutdown_steps = first_step..self.nursery.journal.lock().next_step();

        self.roots.clear();
        sleep(SETTLED).await;

        let history = std::mem::take(&mut *self.nursery.journal.lock());
        let left_behind = self.system.dead_letters().count(DeadReason::LeftBehind);
        FinishedRun { seed: self.seed, history, log, left_behind, report, shutdown_steps }
    }
}
