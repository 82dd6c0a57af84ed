//! The actor of which the trees consist.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use casty::Deferred;
use casty::actor::Spawn;
use casty::prelude::*;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::journal::{ActorRecord, InstanceRecord, Journal, Watcher};

pub(super) const RESTARTS: u32 = 3;

pub(super) const STOP_LIMIT: Duration = Duration::from_secs(30);

/// A handler that waits for this long outlasts all steps, and the limits of a shutdown.
pub(super) const HANG: Duration = Duration::from_secs(100);

/// Decides how an actor and its descendants behave.
#[derive(Debug)]
pub(super) struct BranchPlan {
    children: Vec<Arc<BranchPlan>>,
    strategy: Strategy,
    directive: Directive,
    can_restart: bool,
    /// Whether the spawn sets a limit of [`RESTARTS`].
    pub(super) has_restart_policy: bool,
    /// Whether the spawn sets a limit of [`STOP_LIMIT`].
    pub(super) has_stop_limit: bool,
    /// For each of the first instances, whether its `on_start` fails.
    failing_starts: Vec<bool>,
    pub(super) panics_in_on_stop: bool,
}

impl BranchPlan {
    /// Returns the plan of a tree with at most `depth` levels below its root. Only an actor that `may_fail` has failing hooks.
    pub(super) fn random(rng: &mut StdRng, depth: u32, may_fail: bool) -> Arc<Self> {
        const STRATEGIES: [Strategy; 3] = [Strategy::OneForOne, Strategy::OneForAll, Strategy::RestForOne];
        const DIRECTIVES: [Directive; 5] =
            [Directive::Restart, Directive::Restart, Directive::Resume, Directive::Stop, Directive::Escalate];

        let children = if depth == 0 { 0 } else { rng.random_range(0..=3) };
        let can_restart = rng.random_bool(0.8);
        let failure_rate = if may_fail && rng.random_bool(0.2) { 0.7 } else { 0.0 };
        Arc::new(Self {
            children: (0..children).map(|_| Self::random(rng, depth - 1, may_fail)).collect(),
            strategy: STRATEGIES[rng.random_range(0..STRATEGIES.len())],
            directive: DIRECTIVES[rng.random_range(0..DIRECTIVES.len())],
            can_restart,
            has_restart_policy: can_restart && rng.random_bool(0.5),
            has_stop_limit: rng.random_bool(0.2),
            failing_starts: (0..6).map(|_| rng.random_bool(failure_rate)).collect(),
            panics_in_on_stop: may_fail && rng.random_bool(0.1),
        })
    }
}

/// Spawns the actors of one run.
#[derive(Clone)]
pub(super) struct Nursery {
    pub(super) journal: Journal,
    pub(super) watcher: ActorRef<Watcher>,
}

impl Nursery {
    pub(super) async fn spawn_root(&self, system: &ActorSystem, plan: &Arc<BranchPlan>) -> Option<ActorRef<Branch>> {
        let (actor, make) = self.register(plan, None);
        let spawn = if plan.can_restart { system.spawn_with(make) } else { system.spawn(make()) };
        self.spawn(actor, plan, spawn).await
    }

    async fn spawn_child(
        &self,
        ctx: &mut Ctx<Branch>,
        parent: usize,
        plan: &Arc<BranchPlan>,
    ) -> Option<ActorRef<Branch>> {
        let (actor, make) = self.register(plan, Some(parent));
        let spawn = if plan.can_restart { ctx.spawn_with(make) } else { ctx.spawn(make()) };
        self.spawn(actor, plan, spawn).await
    }

    /// Records a new actor. Returns its position, and the closure that creates its instances.
    fn register(&self, plan: &Arc<BranchPlan>, parent: Option<usize>) -> (usize, impl Fn() -> Branch + use<>) {
        let mut history = self.journal.lock();
        let actor = history.actors.len();
        history.actors.push(ActorRecord::new(Arc::clone(plan), parent));

        let nursery = self.clone();
        (actor, move || Branch::new(&nursery, actor))
    }

    async fn spawn(&self, actor: usize, plan: &BranchPlan, mut spawn: Spawn<Branch>) -> Option<ActorRef<Branch>> {
        if plan.has_restart_policy {
            spawn = spawn.restarts(Restarts::at_most(RESTARTS, Duration::from_secs(60)));
        }
        if plan.has_stop_limit {
            spawn = spawn.stop_within(STOP_LIMIT);
        }
        // This fails if a shutdown has already given up on the parent.
        let branch = spawn.await.ok()?;

        self.journal.lock().actors[actor].address = Some((branch.id(), ActorRef::downgrade(&branch)));
        self.watcher.watch(branch.clone()).send().await.unwrap();
        Some(branch)
    }
}

/// An order for the handler of a message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Task {
    Nothing,
    Wait,
    Hang,
    DropChild,
    Error,
    Panic,
}

pub(super) struct Branch {
    nursery: Nursery,
    plan: Arc<BranchPlan>,
    instance: usize,
    fails_to_start: bool,
    children: Vec<ActorRef<Branch>>,
}

impl Branch {
    fn new(nursery: &Nursery, actor: usize) -> Self {
        let mut history = nursery.journal.lock();
        let plan = Arc::clone(&history.actors[actor].plan);
        let fails_to_start = plan.failing_starts.get(history.instances_of(actor).count()) == Some(&true);
        let instance = history.instances.len();
        history.instances.push(InstanceRecord { actor, ..InstanceRecord::default() });
        Self { nursery: nursery.clone(), plan, instance, fails_to_start, children: Vec::new() }
    }
}

#[actor(local)]
impl Branch {
    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.supervise(self.plan.strategy);
        for plan in &self.plan.children {
            self.children.extend(self.nursery.spawn_child(ctx, self.instance, plan).await);
        }
        sleep(Duration::from_millis(5)).await;
        if self.fails_to_start {
            return Err("the start fails".into());
        }

        let myself = ctx.myself();
        let is_open = ActorRef::downgrade(&myself).upgrade().is_some();
        let mut history = self.nursery.journal.lock();
        history.instances[self.instance].has_started = true;
        history.instances[self.instance].was_open_at_start = is_open;
        Ok(())
    }

    #[message]
    async fn work(&mut self, number: u64, task: Task, ctx: &mut Ctx<Self>) -> Result<(), String> {
        self.nursery.journal.lock().handled.push(number);
        match task {
            Task::Nothing => {}
            Task::Wait => sleep(Duration::from_millis(20)).await,
            Task::Hang => {
                self.nursery.journal.lock().record_of(&ctx.myself().id()).has_hung = true;
                sleep(HANG).await;
            }
            Task::DropChild => drop(self.children.pop()),
            Task::Error => return Err("the handler fails".to_owned()),
            Task::Panic => resume_unwind(Box::new("the handler panics")),
        }
        Ok(())
    }

    #[message]
    fn work_later(&mut self, number: u64, ctx: &mut Ctx<Self>) -> Deferred<()> {
        self.nursery.journal.lock().handled.push(number);
        ctx.reply_later(sleep(Duration::from_millis(200)))
    }

    fn on_error(&mut self, _failure: &Failure) -> Directive {
        self.plan.directive
    }

    fn on_stop(&mut self) {
        let mut history = self.nursery.journal.lock();
        let step = history.next_step();
        history.instances[self.instance].stops.push(step);
        drop(history);

        if self.plan.panics_in_on_stop {
            resume_unwind(Box::new("on_stop panics"));
        }
    }
}

impl Drop for Branch {
    fn drop(&mut self) {
        let mut history = self.nursery.journal.lock();
        history.instances[self.instance].dropped = Some(history.next_step());
    }
}
