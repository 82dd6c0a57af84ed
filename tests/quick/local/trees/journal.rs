//! Records what the actors of one run do.

use std::sync::{Arc, Mutex, MutexGuard};

use casty::prelude::*;
use casty::{ActorId, WeakActorRef};
use tokio::time::Instant;

use super::branch::{Branch, BranchPlan};

/// The history of a run, which its actors share.
#[derive(Clone, Default)]
pub(super) struct Journal(Arc<Mutex<History>>);

impl Journal {
    pub(super) fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap()
    }
}

/// Actors and instances are known by their positions in these lists.
#[derive(Default)]
pub(super) struct History {
    pub(super) actors: Vec<ActorRecord>,
    pub(super) instances: Vec<InstanceRecord>,
    /// The number of messages that mailboxes have accepted.
    pub(super) accepted: u64,
    /// The numbers of the messages whose handlers have started.
    pub(super) handled: Vec<u64>,
    /// The numbers of the sent messages whose handlers return an error.
    pub(super) sent_errors: Vec<u64>,
    pub(super) asks: usize,
    /// For each ask that has ended, whether it got a reply.
    pub(super) answers: Vec<bool>,
    pub(super) is_shutting_down: bool,
    steps: u64,
}

impl History {
    /// Returns a number that orders the events of one instant.
    pub(super) fn next_step(&mut self) -> u64 {
        self.steps += 1;
        self.steps
    }

    pub(super) fn record_of(&mut self, wanted: &ActorId) -> &mut ActorRecord {
        self.actors.iter_mut().find(|actor| actor.address.as_ref().is_some_and(|(id, _)| id == wanted)).unwrap()
    }

    pub(super) fn instances_of(&self, actor: usize) -> impl Iterator<Item = &InstanceRecord> {
        self.instances.iter().filter(move |instance| instance.actor == actor)
    }
}

#[derive(Debug)]
pub(super) struct ActorRecord {
    pub(super) plan: Arc<BranchPlan>,
    /// The instance that has spawned the actor.
    pub(super) parent: Option<usize>,
    /// Set once the spawn has finished.
    pub(super) address: Option<(ActorId, WeakActorRef<Branch>)>,
    /// When the run first stopped or drained the actor.
    pub(super) asked_to_end: Option<Instant>,
    /// The reasons that its watcher has heard.
    pub(super) ends: Vec<StopReason>,
    pub(super) ended_at: Option<Instant>,
    /// Whether the run, its parent or its system had asked it to end before it did.
    pub(super) was_told_to_end: bool,
    /// Whether one of its own handlers has hung.
    pub(super) has_hung: bool,
}

impl ActorRecord {
    pub(super) fn new(plan: Arc<BranchPlan>, parent: Option<usize>) -> Self {
        Self {
            plan,
            parent,
            address: None,
            asked_to_end: None,
            ends: Vec::new(),
            ended_at: None,
            was_told_to_end: false,
            has_hung: false,
        }
    }

    fn is_open(&self) -> bool {
        self.address.as_ref().is_some_and(|(_, weak)| weak.upgrade().is_some())
    }

    /// Returns whether the task was dropped.
    pub(super) fn was_aborted(&self) -> bool {
        matches!(self.ends[..], [StopReason::Aborted])
    }
}

#[derive(Debug, Default)]
pub(super) struct InstanceRecord {
    pub(super) actor: usize,
    pub(super) has_started: bool,
    /// Whether a reference from `ctx.myself()` accepted messages at the end of `on_start`.
    pub(super) was_open_at_start: bool,
    /// The step of each call of `on_stop`.
    pub(super) stops: Vec<u64>,
    /// The step of its destructor.
    pub(super) dropped: Option<u64>,
}

/// Watches all other actors.
pub(super) struct Watcher(pub(super) Journal);

#[actor(local)]
impl Watcher {
    #[message]
    fn watch(&mut self, branch: ActorRef<Branch>, ctx: &mut Ctx<Self>) {
        ctx.watch(&branch).unwrap();
    }

    fn on_terminated(&mut self, terminated: Terminated) {
        let mut history = self.0.lock();
        let parent = history.record_of(&terminated.who).parent.map(|instance| history.instances[instance].actor);
        let is_parent_ending = parent.is_some_and(|parent| !history.actors[parent].is_open());
        let was_told_to_end = history.is_shutting_down || is_parent_ending;

        let actor = history.record_of(&terminated.who);
        actor.was_told_to_end = was_told_to_end || actor.asked_to_end.is_some();
        actor.ends.push(terminated.reason);
        actor.ended_at = Some(Instant::now());
    }
}
