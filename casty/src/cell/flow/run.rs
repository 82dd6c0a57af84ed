//! The handle of a `#[flow]`, and its steps that can have an undo. It is a second handle over the replay of [`Flow`].

use std::fmt;
use std::future::{Future, IntoFuture, Pending};
use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Call, Flow, HandlesFlow, IntoStep, Step, encoded};
use crate::actor::{Access, Actor, Ctx, Failure, Handles, SentTo, WireMessage};
use crate::base::{EntityId, Interruption, label, line};
use crate::codec::{Format, Shape, decode};
use crate::ledger::{Attempt, Attempted, FlowOf, GaveUp, InvocationId, Kind, Refusal, Replay, Retry, StepName};
use crate::ledger::{StoredMessage, Turn, Undo, When};

/// The first argument of a [`#[flow]`](crate::flow) function. Its methods are the steps of the flow.
///
/// The result of each step is stored. The function runs again from its start whenever the run continues, and the steps that have ended
/// return their stored values at once. So the code between the steps must depend only on the arguments and on these values. Read the
/// state, the time and random numbers inside a step. A replay skips the closures of steps, so they are `Fn`, and cannot change a variable.
///
/// The name of a step tells it from the others, and may repeat in a loop. [The guide](crate::guide::flows) has examples and limits.
pub struct Run<'a, A: Actor>(pub(crate) Flow<'a, A>);

impl<A: Actor> Run<'_, A> {
    /// Returns the id of the entity. This is no step.
    pub fn id(&self) -> EntityId {
        self.0.id()
    }

    /// Returns the name of the [caller](Ctx::caller) that has started this run, directly or through other work. It is
    /// the same in each replay, so this is not a step.
    pub fn caller(&self) -> Option<String> {
        self.0.replay.caller()
    }

    /// Returns a value that the program gives to its actors, as [`Ctx::provided`] does. This is no step, so use the value inside
    /// [`attempt`](Self::attempt).
    pub fn provided<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.0.provided()
    }

    /// Reads or changes the entity, like a handler. The change counts once, and the step returns the value of `change`.
    ///
    /// It needs no commit of its own: it is stored together with the next step that waits, or with the end of the run. If the
    /// entity has been deleted, a bound run is stuck here.
    ///
    /// The change stays if the run is cancelled later. If that is right, say so with [`undo_nothing`](Step::undo_nothing). Otherwise
    /// [use `bind` or a call with an undo](crate::guide::flows#changing-the-flows-own-entity).
    pub fn with<T>(&mut self, name: &str, change: impl Fn(&mut A, &mut Ctx<A>) -> T) -> Step<'_, T>
    where
        T: Serialize + DeserializeOwned,
    {
        self.0.with(name, change)
    }

    /// Changes the entity like [`with`](Self::with), and passes the [point of no return](crate::guide::flows#the-point-of-no-return).
    /// So no cancel and no deadline can undo the earlier steps, or keep the later ones from being made.
    ///
    /// It does so whatever `change` returns. If the flow returns an `Err` afterwards, the undos are made, and the change stays.
    ///
    /// A deploy may replace `with` by `bind`, without a new version of the flow. Runs that have made the step already stay as they are.
    pub fn bind<T>(&mut self, name: &str, change: impl Fn(&mut A, &mut Ctx<A>) -> T) -> Step<'_, T>
    where
        T: Serialize + DeserializeOwned,
    {
        self.0.change(name, Undo::None, change)
    }

    /// Waits until `condition` holds, or until the first time of `deadline`. The step returns whether the condition holds.
    ///
    /// The condition is checked now, and shortly after each change of the persistent fields, except in `on_stop`. It may miss a state that
    /// lasts only for a moment. The run takes no memory while it waits. If the entity has been deleted, a bound run is stuck here.
    pub fn until(&mut self, name: &str, deadline: When, condition: impl Fn(&A) -> bool) -> Step<'_, bool> {
        self.0.until(name, deadline, condition)
    }

    /// Waits until the first time of `when`. The run takes no memory meanwhile.
    pub fn sleep(&mut self, name: &str, when: When) -> Step<'_, ()> {
        self.0.sleep(name, when)
    }

    /// Calls another system, at least once. The step returns the `Ok` value of the future that `call` creates, or [`GaveUp`].
    ///
    /// `call` should only create the future. That starts after all earlier steps are committed, and the entity handles other messages
    /// meanwhile. An `Err`, a panic or a timeout of the future is a failure, after which `retry` decides. So return a final answer of the
    /// other system, such as a declined card, as an `Ok` value. Each attempt has the same [`key`](Attempt::key).
    ///
    /// Without [`undo_with`](AttemptStep::undo_with) or [`undo_nothing`](AttemptStep::undo_nothing), the run can be cancelled only by force
    /// once this step has begun. [`stuck`](crate::cluster::Entities::stuck) lists the run when the step has failed for a minute.
    ///
    /// If the `Ok` value [cannot be stored](crate::guide::flows#values-that-cannot-be-stored), the run waits for an
    /// operator.
    pub fn attempt<T, E, F>(&mut self, name: &str, retry: Retry, call: impl Fn(Attempt) -> F) -> AttemptStep<'_, T>
    where
        T: Serialize + DeserializeOwned,
        E: fmt::Display,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let step = StepName::new(Kind::Attempt, name);
        let format = Format::of(Shape::of_written::<T>);
        let replay = &mut *self.0.replay;
        if replay.turn(step) == Turn::Due
            && let Some(attempt) = replay.attempt(step)
        {
            try_once(replay, format, retry, encoded(format, call(attempt)));
        }
        let result = match replay.gave_up() {
            Some(gave_up) => Some(Err(gave_up)),
            None => replay.value(format, decode).map(Ok),
        };
        AttemptStep { replay, retry, result }
    }

    /// Returns the signal that asks this run's attempts to [return early](crate::guide::flows#interrupting-an-attempt).
    /// This is not a step.
    pub fn interruption(&mut self) -> Interruption {
        self.0.replay.interruption()
    }

    /// Returns whether this run makes a step that a deploy has [added](crate::guide::flows#changing-a-flow). This is no step itself.
    ///
    /// That is so unless the run had passed this place before the deploy. The step with this name has to follow at once, and no other step
    /// of the flow may have the name. A call or a child has the wire name of its message, or the last part of that:
    /// `if flow.added("Award") { flow.call(&rider, Award).await; }`.
    pub fn added(&mut self, name: &str) -> bool {
        self.0.replay.added(name)
    }

    /// Ends this round of the run, and calls the flow again with a new message: `return flow.again(Poll { page }).await`.
    ///
    /// That drops the stored steps, so a loop can go on without an end. The run keeps its id, its turn, its deadline and its parent, and
    /// is no longer bound. The message may belong to another version of this flow. A run that still has an undo is stuck here.
    pub fn again<M: WireMessage>(&mut self, msg: impl SentTo<A, Message = M>) -> Step<'_, A::Output>
    where
        A: HandlesFlow<M>,
    {
        self.0.replay.again(StoredMessage::of::<M>(msg.into()));
        Step::new(None)
    }
}

/// Encodes the undo of a call to a `B`.
pub(super) fn undo_of<B: Actor, U: WireMessage>(undo: U) -> Result<StoredMessage, Refusal> {
    let undo = StoredMessage::of(undo)?;
    // The message of a flow is answered before that flow has done anything.
    Ok(if FlowOf::has_run(B::__FLOWS, U::TAG) { undo.into_child() } else { undo })
}

/// Passes a future to the replay, with the timeout of its policy. This is not generic, so it is compiled once, with casty.
fn try_once(replay: &mut Replay, format: &'static Format, retry: Retry, future: BoxFuture<'static, Attempted>) {
    let after = retry.time_of_attempt();
    let limited = async move {
        match tokio::time::timeout(after, AssertUnwindSafe(future).catch_unwind()).await {
            Ok(Ok(attempted)) => attempted,
            Ok(Err(panic)) => {
                Err(Refusal::Other(format!("it has panicked: {}", line(&Failure::from_panic(panic).reason))))
            }
            Err(_) => Err(Refusal::Other(format!("no answer has arrived within {after:?}"))),
        }
    };
    replay.try_once(format, retry, limited.boxed());
}

/// The step of a [`Run`] that calls an entity `B` with the message `M`. Await it at once, with or without an undo.
///
/// If the flow returns an `Err` or is cancelled, the undos of its successful calls are made in the reverse order, one at a time. An undo is
/// a call of the same entity. If its handler returns an `Err` or panics, its changes are taken back, and it is made again until it succeeds
/// or an operator skips it. If it is the message of a `#[flow]`, it succeeds only with that run. A call whose handler has returned an `Err` is not undone.
#[must_use = "a flow must await each of its steps"]
pub struct CallStep<'f, B: Handles<M>, M> {
    replay: &'f mut Replay,
    reply: Option<B::Reply>,
    message: PhantomData<fn(M)>,
}

impl<'f, B: Handles<M>, M> CallStep<'f, B, M> {
    pub(crate) fn new(Call { replay, reply, .. }: Call<'f, B, B::Reply>) -> Self {
        if B::ACCESS == Access::Read {
            replay.declare_undo(Undo::Needless);
        }
        Self { replay, reply, message: PhantomData }
    }

    /// Names the message that takes this call back. It is stored with its call, so the undo needs no function later.
    pub fn undo<U: WireMessage>(self, msg: impl SentTo<B, Message = U>) -> Step<'f, <B as Handles<M>>::Reply>
    where
        B: Handles<U>,
    {
        if self.replay.is_opening() {
            self.replay.keep_undo(undo_of::<B, U>(msg.into()));
        } else if self.replay.wants_undo() {
            // An earlier program has made the call with `undo_with`.
            self.replay.post_undo(undo_of::<B, U>(msg.into()));
            return Step::new(None);
        }
        Step::new(self.reply)
    }

    /// Names a function that makes the undo from the reply, or from its `Ok` value. A replay finds it when the undo is due, so the
    /// program has to keep this version of the flow until its runs have ended.
    pub fn undo_with<U: WireMessage, S>(
        self,
        undo: impl FnOnce(<B as Handles<M>>::Ok) -> S,
    ) -> Step<'f, <B as Handles<M>>::Reply>
    where
        B: Handles<U>,
        S: SentTo<B, Message = U>,
    {
        self.replay.declare_undo(Undo::Function);
        if !self.replay.wants_undo() {
            return Step::new(self.reply);
        }
        if let Some(Ok(reply)) = self.reply.map(<B as Handles<M>>::outcome) {
            self.replay.post_undo(undo_of::<B, U>(undo(reply).into()));
        }
        Step::new(None)
    }

    /// Marks the call as harmless, so the run can still be cancelled after it. The call of a `&self` handler needs no mark.
    pub fn undo_nothing(self) -> Step<'f, B::Reply> {
        self.replay.declare_undo(Undo::Needless);
        Step::new(self.reply)
    }
}

/// The step of [`Run::attempt`]. Await it at once, with or without an undo.
#[must_use = "a flow must await each of its steps"]
pub struct AttemptStep<'f, T> {
    replay: &'f mut Replay,
    retry: Retry,
    result: Option<Result<T, GaveUp>>,
}

/// One try of the [undo](AttemptStep::undo_with) of an attempt whose value is a `T`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AttemptUndo<T> {
    /// The value of the step. It is `None` if the step is *in doubt*: its request may have taken effect, or may still arrive. The undo then
    /// has to void the [`step_key`](Self::step_key), or to repeat the request with that key and reverse it.
    pub value: Option<T>,
    /// The [key](Attempt::key) of the step.
    pub step_key: InvocationId,
    /// The idempotency key of the undo. It is the same in all its tries.
    pub key: InvocationId,
    /// How many earlier tries have failed.
    pub failures: u32,
}

impl<'f, T> AttemptStep<'f, T> {
    /// Names the call that takes this step back. It is made if the flow returns an `Err` or is cancelled. If the step has given up or was
    /// cut off, it is made whatever the flow returns.
    ///
    /// It has the timeout and the delays of the step, and is tried until it succeeds or an operator skips it. A replay finds `undo` when it
    /// is due, so the program has to keep this version of the flow until its runs have ended.
    pub fn undo_with<U, E, F>(self, undo: impl FnOnce(AttemptUndo<T>) -> F) -> Step<'f, Result<T, GaveUp>>
    where
        E: fmt::Display,
        F: Future<Output = Result<U, E>> + Send + 'static,
    {
        self.replay.declare_undo(Undo::Function);
        let Some((Attempt { key, failures, .. }, step_key)) = self.replay.attempt_undo() else {
            return Step::new(self.result);
        };
        let future = undo(AttemptUndo { value: self.result.and_then(Result::ok), step_key, key, failures });
        let format = Format::of(Shape::of_written::<()>);
        try_once(self.replay, format, self.retry.of_undo(), encoded(format, future.map(|undone| undone.map(drop))));
        Step::new(None)
    }

    /// Marks the step as harmless, so the run can still be cancelled in it and after it.
    pub fn undo_nothing(self) -> Step<'f, Result<T, GaveUp>> {
        self.replay.declare_undo(Undo::Needless);
        Step::new(self.result)
    }
}

#[diagnostic::do_not_recommend]
impl<B: Handles<M>, M> IntoStep for CallStep<'_, B, M> {
    type Value = B::Reply;

    fn into_value(self) -> Option<B::Reply> {
        self.reply
    }
}

#[diagnostic::do_not_recommend]
impl<T> IntoStep for AttemptStep<'_, T> {
    type Value = Result<T, GaveUp>;

    fn into_value(self) -> Option<Self::Value> {
        self.result
    }
}

/// Fails the build of a program that awaits a step outside of the body of its flow.
///
/// The steps implement `IntoFuture` only for the sake of errors. Without that, the compiler would advise an `async` helper to remove its
/// `.await`. With it, the only error is the one at the flow that awaits the helper, which shows the right form.
pub(super) fn awaited_elsewhere<T>() -> Pending<T> {
    const { panic!("only the body of a flow can await a step: a helper is a plain `fn` that returns one step") }
}

impl<T> IntoFuture for Step<'_, T> {
    type Output = T;
    type IntoFuture = Pending<T>;

    fn into_future(self) -> Pending<T> {
        awaited_elsewhere()
    }
}

impl<B: Handles<M>, M> IntoFuture for CallStep<'_, B, M> {
    type Output = B::Reply;
    type IntoFuture = Pending<B::Reply>;

    fn into_future(self) -> Self::IntoFuture {
        awaited_elsewhere()
    }
}

impl<T> IntoFuture for AttemptStep<'_, T> {
    type Output = Result<T, GaveUp>;
    type IntoFuture = Pending<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        awaited_elsewhere()
    }
}

impl<A: Actor> fmt::Debug for Run<'_, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("id", &format_args!("{}", label(&self.id()))).finish_non_exhaustive()
    }
}

impl<B: Handles<M>, M> fmt::Debug for CallStep<'_, B, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallStep").field("has_ended", &self.reply.is_some()).finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for AttemptStep<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AttemptStep").field("has_ended", &self.result.is_some()).finish_non_exhaustive()
    }
}
