//! Reminders and posts. An entity stores them with its state. Other actors get timers and sends instead.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::SystemTime;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::firings::{AnyMessage, Current, Firings};
use super::{Ctx, Home};
use crate::actor::life::cell::AnyCell;
use crate::actor::life::watch::Signal;
use crate::actor::registration::Outbound;
use crate::actor::{Access, Actor, ByteTarget, DeadReason, Env, Failure, Handles, Port, SentTo, WireMessage};
use crate::base::{EntityId, label, line, saturating_add};
use crate::codec::tag_of_version;
use crate::ledger::{Action, Address, FlowOf, Ledger, Refusal, StoredMessage, When, millis, time_of};

/// A reminder of an entity, as [`Ctx::reminders`] lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reminder {
    /// Its name.
    pub name: String,
    /// When it fires next, or is tried again after a failure.
    pub next: SystemTime,
}

/// The entity that gets a post.
pub(crate) struct Addressee {
    pub(crate) entity_type: Arc<str>,
    pub(crate) id: EntityId,
    pub(crate) route: Arc<dyn ByteTarget>,
}

impl Addressee {
    /// Returns the parts of a post to this entity, unless the node has no route to it.
    pub(crate) fn with(&self, message: StoredMessage) -> Result<(Address, StoredMessage), Refusal> {
        if let Some(why) = self.route.refusal() {
            return Err(Refusal::Other(why));
        }
        Ok((Address { entity_type: self.entity_type.to_string(), entity: self.id.clone() }, message))
    }

    /// Sends the message of an actor that is no entity.
    fn send(&self, StoredMessage { name, version, body, .. }: &StoredMessage) {
        let message = Outbound {
            tag: tag_of_version(name, *version),
            access: Access::Write,
            body: body.to_vec(),
            reply: None,
            sender: None,
        };
        if self.route.try_submit(message).is_err() {
            self.route.env().dead_letters().record(DeadReason::Unavailable, "a post", || self.id.to_string());
        }
    }
}

impl<A: Actor> Ctx<A> {
    /// Sets a reminder: the entity gets `msg` at the times of `when`, also after it has left memory, has moved, or all nodes have restarted.
    ///
    /// The reminder is stored with the changes of the current handler. Each firing changes the entity once, and not before its time. An
    /// `Err` of its handler is logged, and ends the firing too. After a panic, or an `Err` with `retry_on_err`, it is tried again, and
    /// [`stuck`](crate::cluster::Entities::stuck) lists it. Reminders with the same time fire in the order in which they were set.
    ///
    /// A reminder replaces the one with the same name. It keeps the time of that one if both have the same `every` or `cron`, and in
    /// `on_start` if both have the same `when`. A firing that [`complete_later`](Self::complete_later) has left open ends before the new
    /// setting applies, and so does one that is due when `on_start` runs. So `on_start` can set reminders each time. In an entity without
    /// state, they are stored with the first write that stores state.
    ///
    /// The message of a [flow](crate::guide::flows) begins a run. That of a `#[message(flow)]` has this name, and a new setting stops it.
    ///
    /// If the reminder cannot be stored, the handler is undone, and its caller gets an error. A `&self` handler that calls this fails as if
    /// it had panicked. An actor that is no entity gets a timer. [The guide](crate::guide::durable#reminders) has examples and limits.
    pub fn remind<M: WireMessage>(&mut self, name: impl AsRef<str>, when: When, msg: impl SentTo<A, Message = M>)
    where
        A: Handles<M>,
    {
        let message = StoredMessage::of::<M>(msg.into());
        if FlowOf::has_released(A::__FLOWS, M::TAG)
            && let Some(ledger) = self.ledger()
        {
            ledger.attempt(|ledger| ledger.allow_flows());
        }
        let body = message.as_ref().map(|message| message.body.clone()).unwrap_or_default();
        let fire = move || M::decode(&body).ok().map(|msg| A::wrap(msg, Port::none()));
        self.set_reminder(name.as_ref(), when, message.map(Action::Handle), Box::new(fire));
    }

    /// Sets a [reminder](Self::remind) that [deletes](Self::delete) the entity. With [`When::after`], each call starts the time again.
    pub fn delete_later(&mut self, name: impl AsRef<str>, when: When) {
        let cell = if let Home::Local(cell) = &self.home { Some(Arc::downgrade(cell)) } else { None };
        let fire = move || {
            cell.as_ref()?.upgrade()?.mailbox.stop();
            None
        };
        self.set_reminder(name.as_ref(), when, Ok(Action::Delete), Box::new(fire));
    }

    /// Removes a reminder, and cancels the future of its [`complete_later`](Self::complete_later). Returns whether it was set.
    ///
    /// If the reminder has begun a `#[message(flow)]`, that flow stops at its next wait, and posts its undos. The name
    /// of a flow's method also stands for the reminder that its message has set.
    ///
    /// If the disk of the node has failed, this may return `false` for a reminder that is set. The handler is then undone.
    pub fn forget(&mut self, name: impl AsRef<str>) -> bool {
        let now = self.now();
        match self.ledger() {
            Some(ledger) => forget(ledger, name.as_ref(), now),
            None => self.extras().deferred().timers.forget(name.as_ref()),
        }
    }

    /// Returns the reminders of the entity, in the order of their names. The handler of a reminder sees it with its next time, or not at all.
    ///
    /// # Panics
    ///
    /// Panics if the node cannot read them, for example because its disk has failed. The handler is then undone.
    pub fn reminders(&self) -> Vec<Reminder> {
        match &self.home {
            Home::Entity(entity) => list(&entity.ledger),
            Home::Local(_) => self.extras.as_ref().map_or_else(Vec::new, |extras| extras.reminders()),
        }
    }

    /// Leaves the current firing of a reminder open until `future` has ended, for a slow call to another system.
    ///
    /// The future starts after the current handler is committed, and the entity handles other messages meanwhile. It then gets the message
    /// that `then` creates, and this ends the firing. If the node fails before, or if the future panics, the reminder fires again. So the
    /// call is made at least once, and its result is handled once. Give the other system [`invocation_id`](Self::invocation_id) as its key.
    ///
    /// Only the handler of a reminder may call this, and only once. Any other handler is undone, and so is one that also sets its own reminder
    /// again. `docs/reference/older.md` in the repository has an example.
    ///
    /// An actor that is no entity fails if the future panics. Where an entity would be undone, it logs a warning, and this is
    /// [`pipe_to_self`](Self::pipe_to_self). In a `TestKit`, a second call for one firing panics instead, also in the handler of the result.
    pub fn complete_later<F, M>(&mut self, future: F, then: impl FnOnce(F::Output) -> M + Send + 'static)
    where
        F: Future + Send + 'static,
        M: WireMessage,
        A: Handles<M>,
    {
        let now = self.now();
        let Some(ledger) = self.ledger() else { return self.complete_locally(future, then) };
        let completing = future.map(|output| StoredMessage::of(then(output))).boxed();
        ledger.attempt(|ledger| ledger.complete_later(completing, now));
    }

    fn complete_locally<F, M>(&mut self, future: F, then: impl FnOnce(F::Output) -> M + Send + 'static)
    where
        F: Future + Send + 'static,
        M: WireMessage,
        A: Handles<M>,
    {
        let Home::Local(cell) = &self.home else { return };
        let cell = cell.clone();
        let firings = self.extras().deferred().timers.firings();
        let Some(name) = reminder_to_leave_open(firings.as_deref(), cell.shared().env(), A::NAME) else {
            return self.pipe_to_self(future, then);
        };
        let message = future.map(|output| Box::new(A::wrap(then(output), Port::none())) as AnyMessage).boxed();
        let (sender, receiver) = oneshot::channel();
        let instance = self.extras().instance;
        let task = self.extras().run(complete(message, sender, cell, instance));
        let timers = &mut self.extras().deferred().timers;
        if let Some(firings) = timers.firings() {
            firings.leave_open(task, receiver);
        }
        timers.reschedule(&name);
    }

    /// Posts now, or else sets a reminder with this name and time that posts.
    pub(crate) fn post_stored(
        &mut self,
        later: Option<(&str, When)>,
        to: Addressee,
        message: Result<StoredMessage, Refusal>,
    ) {
        let now = self.now();
        let post = message.clone().and_then(|message| to.with(message));
        match (later, self.ledger()) {
            (later, Some(ledger)) => add_post(ledger, later, post, now),
            (Some((name, when)), None) => {
                let fire = move || {
                    to.send(message.as_ref().ok()?);
                    None
                };
                self.set_timer(name, post.and_then(|_| Plan::new(when, now)), Box::new(fire));
            }
            (None, None) => {
                if let Err(why) = &post {
                    warn_of_refusal(A::NAME, why);
                }
                // A post without a route goes to dead letters.
                if let Ok(message) = &message {
                    to.send(message);
                }
            }
        }
    }

    /// `fire` does the action in an actor that is no entity.
    fn set_reminder(
        &mut self,
        name: &str,
        when: When,
        action: Result<Action, Refusal>,
        fire: Box<dyn FnMut() -> Option<A::Msg> + Send>,
    ) {
        let now = self.now();
        if let Some(ledger) = self.ledger() {
            ledger.attempt(|ledger| ledger.remind(name, when, action?, now));
            return;
        }
        self.set_timer(name, action.and_then(|_| Plan::new(when, now)), fire);
    }

    /// Sets the timer that stands for a reminder in an actor that is no entity.
    fn set_timer(&mut self, name: &str, plan: Result<Plan, Refusal>, fire: Box<dyn FnMut() -> Option<A::Msg> + Send>) {
        match plan {
            Ok(plan) => self.extras().deferred().timers.remind(name, plan, fire),
            Err(why) => warn_of_refusal(A::NAME, &why),
        }
    }
}

/// Returns the reminder whose firing the running handler of an actor that is no entity may leave open.
fn reminder_to_leave_open(firings: Option<&Firings>, env: &Env, actor: &'static str) -> Option<String> {
    let current = firings.map_or(&Current::None, |firings| &firings.current);
    if let Current::Reminder(reminder) = current {
        return Some(reminder.name.clone());
    }
    // Outside of tests, programs may rely on the call being a `pipe_to_self`.
    assert!(
        !(env.is_test_kit() && matches!(current, Current::Spent)),
        "cannot call `complete_later` again for one firing: an entity would undo this handler, and repeat the first call; set a reminder \
         with `When::now()` for the next call"
    );
    if env.is_first_warning(actor, "complete_later") {
        tracing::warn!(
            target: "casty::actor::context::reminders",
            actor = %label(&actor),
            "an entity would undo this handler: only the handler of a reminder may call `complete_later`, and only once"
        );
    }
    None
}

/// Sends the message of a firing's future to the timers of its actor. If the future panics, this instance of the actor fails.
fn complete(
    message: BoxFuture<'static, AnyMessage>,
    sender: oneshot::Sender<AnyMessage>,
    cell: Arc<dyn AnyCell>,
    instance: u64,
) -> BoxFuture<'static, ()> {
    async move {
        match AssertUnwindSafe(message).catch_unwind().await {
            // This fails if the firing was cancelled.
            Ok(message) => drop(sender.send(message)),
            Err(panic) => _ = cell.signal(Signal::Failed(Failure::from_panic(panic), instance)),
        }
    }
    .boxed()
}

/// Posts now, or else sets a reminder with this name and time that posts.
fn add_post(
    ledger: &mut Ledger,
    later: Option<(&str, When)>,
    post: Result<(Address, StoredMessage), Refusal>,
    now: SystemTime,
) {
    ledger.attempt(|ledger| {
        let (to, message) = post?;
        match later {
            Some((name, when)) => ledger.post_later(name, when, to, message, now),
            None => ledger.post(to, message, now),
        }
    });
}

fn forget(ledger: &mut Ledger, name: &str, now: SystemTime) -> bool {
    ledger.attempt(|ledger| ledger.forget(name, now)).unwrap_or(false)
}

#[expect(clippy::panic, reason = "a handler cannot go on without its reminders, and a panic undoes it")]
fn list(ledger: &Ledger) -> Vec<Reminder> {
    let reminders = ledger.reminders().unwrap_or_else(|why| panic!("cannot list the reminders of an entity: {why}"));
    reminders.into_iter().map(|(name, due)| Reminder { name, next: time_of(due) }).collect()
}

#[cold]
fn warn_of_refusal(actor: &'static str, why: &Refusal) {
    tracing::error!(
        target: "casty::actor::context::reminders",
        actor = %label(&actor),
        why = %line(&why),
        "dropped a reminder or a post; an entity would undo its handler"
    );
}

/// The times of a reminder on tokio's clock.
pub(in crate::actor) struct Plan {
    when: When,
    planned: u64,
    /// A time of day, and its instant.
    clock: (SystemTime, Instant),
}

impl Plan {
    fn new(when: When, now: SystemTime) -> Result<Self, Refusal> {
        Ok(Self { planned: when.first(now)?, when, clock: (now, Instant::now()) })
    }

    pub(in crate::actor) fn time(&self) -> SystemTime {
        time_of(self.planned)
    }

    pub(in crate::actor) fn due(&self) -> Instant {
        saturating_add(self.clock.1, self.time().duration_since(self.clock.0).unwrap_or_default())
    }

    /// Returns whether a reminder with this plan keeps its time when it is replaced by one with the other.
    pub(in crate::actor) fn outlasts(&self, other: &Self) -> bool {
        self.when.repeats() && self.when == other.when
    }

    /// Returns the plan without the times of a repetition that have passed during an open firing.
    pub(in crate::actor) fn without_missed_times(self) -> Option<Self> {
        if self.when.repeats() && self.due() < Instant::now() { self.next() } else { Some(self) }
    }

    /// Returns the plan after a firing.
    pub(in crate::actor) fn next(self) -> Option<Self> {
        let planned = self.when.next(self.planned, millis(self.clock.0 + self.clock.1.elapsed())).ok()??;
        Some(Self { planned, ..self })
    }
}
