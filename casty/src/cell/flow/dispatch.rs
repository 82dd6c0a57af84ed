//! Handles the message of a flow, which generated code passes here, and lets other handlers begin and cancel runs.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Flow, Run, RunId, encode_value};
use crate::actor::{Actor, Ctx, Handles, Message, SentTo, WireMessage};
use crate::codec::{DecodeError, EncodeError, Format, Shape, decode, decode_reply, stack, tag};
use crate::ledger::{Cancel, CancelCause, END_RUN, END_RUN_NAME, FlowOf, History, Ledger, Outcome, Polled, Refusal};
use crate::ledger::{Replay, Returned, RunKey, RunRules, StepTypes, StoredMessage};
use crate::state::ShowFields;

impl FlowOf {
    /// Describes the flow of the message `M`.
    pub const fn new<M: WireMessage>(steps: &'static [&'static str]) -> Self {
        Self {
            tag: M::TAG,
            name: M::NAME,
            version: M::VERSION,
            family: tag(M::NAME),
            rules: None,
            method: "",
            steps,
            types: no_types,
            outcome: None,
        }
    }

    /// Adds the name of the flow's method.
    pub const fn method(self, method: &'static str) -> Self {
        Self { method, ..self }
    }

    /// Makes it a `#[flow]`.
    pub const fn rules(self, rules: RunRules, types: fn(&mut StepTypes)) -> Self {
        Self { rules: Some(rules), types, ..self }
    }

    /// Adds the type that a `#[flow]` returns.
    pub const fn outcome<A: HandlesFlow<M>, M>(self) -> Self {
        Self { outcome: Some(Shape::of_written::<A::Output>), ..self }
    }
}

fn no_types(_: &mut StepTypes) {}

/// An actor that has a [`#[flow]`](crate::flow) whose message is `M`. Only that attribute implements this trait.
#[diagnostic::on_unimplemented(
    message = "`{M}` is not the message of a `#[flow]` of `{Self}`",
    label = "this message begins no run",
    note = "only the runs of `#[flow] async fn name(flow: &mut Run<'_, Self>, ..)` have ids and outcomes"
)]
pub trait HandlesFlow<M>: Handles<M> {
    /// The return type of the flow.
    type Output: Serialize + DeserializeOwned;

    /// The wire name of the flow. With it, generic code of users needs no hidden trait as a bound.
    #[doc(hidden)]
    const __FLOW: &'static str;

    /// Whether the flow has a `then`.
    #[doc(hidden)]
    const __HAS_THEN: bool = false;

    /// Calls that function.
    #[doc(hidden)]
    fn __then(&mut self, _outcome: Outcome<Self::Output>, _ctx: &mut Ctx<Self>) {}
}

/// The message whose handler passes the outcome of a run to `then`. With it, a run also ends if the version of its own message is gone.
#[derive(Debug)]
pub struct EndRun;

impl Message for EndRun {}

impl WireMessage for EndRun {
    const NAME: &'static str = END_RUN_NAME;
    const VERSION: u32 = 1;
    const TAG: u32 = END_RUN;

    fn shape() -> Shape {
        Shape::of_written::<()>()
    }

    fn encode(&self, _: &mut Vec<u8>) -> Result<(), EncodeError> {
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(bytes).map(|()| Self)
    }
}

/// The return type of a flow.
#[diagnostic::on_unimplemented(
    message = "a flow cannot return a `{Self}`",
    label = "this is neither `()` nor a `Result`",
    note = "return `Ok(value)`, or store the value with `flow.with(..)`; an `Err` undoes the calls of the flow"
)]
pub trait FlowOutput {
    /// The value of a success.
    type Ok;

    /// Returns whether the calls of the flow are undone.
    fn undoes(&self) -> bool;

    /// Returns the value of a success.
    fn into_ok(self) -> Option<Self::Ok>;
}

#[diagnostic::do_not_recommend]
impl FlowOutput for () {
    type Ok = ();

    fn undoes(&self) -> bool {
        false
    }

    fn into_ok(self) -> Option<()> {
        Some(())
    }
}

#[diagnostic::do_not_recommend]
impl<T, E> FlowOutput for Result<T, E> {
    type Ok = T;

    fn undoes(&self) -> bool {
        self.is_err()
    }

    fn into_ok(self) -> Option<T> {
        self.ok()
    }
}

/// The function that gets the result `R` of a flow. `HAS_CTX` says whether it takes the context.
#[diagnostic::on_unimplemented(
    message = "this function cannot get the result of the flow",
    label = "`then` needs a `fn(&mut self, result: {R})`, which may also take `ctx: &mut Ctx<Self>`"
)]
pub trait Then<A: Actor, R, const HAS_CTX: bool> {
    /// Calls the function. It is the last argument, so that the compiler knows `R` when it checks the function.
    fn call(actor: &mut A, result: R, ctx: &mut Ctx<A>, then: Self);
}

#[diagnostic::do_not_recommend]
impl<A: Actor, R, F: FnOnce(&mut A, R)> Then<A, R, false> for F {
    fn call(actor: &mut A, result: R, _: &mut Ctx<A>, then: F) {
        then(actor, result);
    }
}

#[diagnostic::do_not_recommend]
impl<A: Actor, R, F: FnOnce(&mut A, R, &mut Ctx<A>)> Then<A, R, true> for F {
    fn call(actor: &mut A, result: R, ctx: &mut Ctx<A>, then: F) {
        then(actor, result, ctx);
    }
}

/// Polls the function of a flow once. If it returns, this also says whether its calls are undone.
#[inline]
pub fn poll_flow<R: FlowOutput>(function: impl Future<Output = R>) -> Poll<(bool, R)> {
    pin!(function).poll(&mut Context::from_waker(Waker::noop())).map(|result| (result.undoes(), result))
}

/// Continues a flow if its reminder has fired, and otherwise sets that reminder. Returns whether the message has begun a run.
pub fn handle_flow<A: Actor, M: WireMessage, R>(
    actor: &mut A,
    ctx: &mut Ctx<A>,
    msg: M,
    poll: impl FnOnce(&mut Flow<'_, A>, M) -> Poll<(bool, R)>,
    then: impl FnOnce(&mut A, R, &mut Ctx<A>),
) -> bool {
    check_entity(ctx.ledger().is_some(), A::NAME);
    let now = ctx.now();
    let Some(mut replay) = ctx.flow_ledger().take_replay(M::TAG, now) else {
        return begin(ctx.flow_ledger(), StoredMessage::of(msg), now);
    };
    let polled = if replay.has_halted() {
        Poll::Pending
    } else {
        // A stored value may have references to entities.
        let _inside = ctx.env().enter();
        poll(&mut Flow { actor, ctx, replay: &mut replay }, msg)
    };
    let (polled, result) = match polled {
        Poll::Ready((false, result)) => (Polled::Returned, Some(result)),
        Poll::Ready((true, result)) => (Polled::Failed, Some(result)),
        Poll::Pending => (Polled::Suspended, None),
    };
    if let Some(ended) = replay.finish(ctx.flow_ledger(), polled)
        && let Some(result) = result
    {
        then(actor, result, ctx);
        let fate = ctx.fate();
        ended.after_then(ctx.flow_ledger(), fate);
    }
    if ctx.flow_ledger().take_restart() {
        ctx.stop();
    }
    true
}

/// Continues a run of a `#[flow]` if one has fired. Otherwise it begins one, which takes its first step at once if it may.
pub fn handle_run<A: HandlesFlow<M>, M: WireMessage>(
    actor: &mut A,
    ctx: &mut Ctx<A>,
    msg: M,
    poll: impl FnOnce(&mut Run<'_, A>, M) -> Poll<(bool, A::Output)>,
) -> RunId<M> {
    check_entity(ctx.ledger().is_some(), A::NAME);
    let now = ctx.now();
    let mut replay = match ctx.flow_ledger().take_replay(M::TAG, now) {
        Some(replay) => replay,
        None => match begin_own_run(ctx.flow_ledger(), StoredMessage::of_ref(&msg), now) {
            (_, Some(replay)) => replay,
            (key, None) => {
                stack::discard(msg);
                return RunId::new(key);
            }
        },
    };
    let run = RunId::new(replay.key());
    // A stored value may have references to entities.
    let _inside = ctx.env().enter();
    let mut returned = None;
    if !replay.has_halted()
        && let Poll::Ready((is_err, value)) = poll(&mut Run(Flow { actor, ctx, replay: &mut replay }), msg)
    {
        let format = Format::of(Shape::of_written::<A::Output>);
        returned = Some(Returned { is_err, format, value: encode_value(format, &value) });
    }
    let ended = replay.finish_run(ctx.flow_ledger(), returned);
    call_then::<A, M>(actor, ended, ctx);
    run
}

/// Ends a run of the flow of `M`, if that is why the actor has got an [`EndRun`].
pub fn end_run<A: HandlesFlow<M>, M: WireMessage>(actor: &mut A, ctx: &mut Ctx<A>) {
    let now = ctx.now();
    if let Some(replay) = ctx.ledger().and_then(|ledger| ledger.take_replay(M::TAG, now)) {
        let _inside = ctx.env().enter();
        let ended = replay.finish_run(ctx.flow_ledger(), None);
        call_then::<A, M>(actor, ended, ctx);
    }
}

fn call_then<A: HandlesFlow<M>, M>(actor: &mut A, ended: Option<History>, ctx: &mut Ctx<A>) {
    if A::__HAS_THEN
        && let Some(ended) = ended
        && let Some(outcome) = ctx.flow_ledger().attempt(|_| outcome_of(&ended).map_err(Refusal::other))
    {
        actor.__then(outcome, ctx);
    }
}

/// Decodes a value that the flow of `M` has returned, and passes it to `show`. Returns whether it could.
pub fn show_result<A: HandlesFlow<M>, M>(bytes: &[u8], show: &mut impl ShowFields) -> bool {
    decode_reply::<A::Output>(bytes).map(|result| show.field(A::__FLOW, &result)).is_ok()
}

/// Decodes the outcome of an ended run.
pub(crate) fn outcome_of<R: Serialize + DeserializeOwned>(ended: &History) -> Result<Outcome<R>, DecodeError> {
    match ended.outcome(Format::of(Shape::of_written::<R>))? {
        Ok(value) => decode_reply(value).map(Ok),
        Err(cancelled) => Ok(Err(cancelled)),
    }
}

impl<A: Actor> Ctx<A> {
    /// Begins a run of one of this entity's [`#[flow]`](crate::flow)s, and returns its id. The run is stored with the changes of the current
    /// handler, and makes its first step after their commit.
    ///
    /// If the run cannot be stored, the handler is undone, and its caller gets an error. A `&self` handler that calls this fails as if it
    /// had panicked. `on_start` cannot begin or cancel a run, because it runs whenever the entity is loaded.
    ///
    /// # Panics
    ///
    /// Panics if the actor is no entity.
    pub fn begin<M: WireMessage>(&mut self, msg: impl SentTo<A, Message = M>) -> RunId<M>
    where
        A: HandlesFlow<M>,
    {
        check_entity(self.ledger().is_some(), A::NAME);
        let now = self.now();
        RunId::new(begin_run(self.flow_ledger(), StoredMessage::of::<M>(msg.into()), now))
    }

    /// Returns how many runs of the flow of `M` wait for their turn in this entity. Such a run will see the changes of this handler, so a
    /// flow that works through the state needs no further run.
    pub fn queued_runs<M: WireMessage>(&mut self) -> usize
    where
        A: HandlesFlow<M>,
    {
        self.ledger().map_or(0, |ledger| queued_runs(ledger, M::NAME))
    }

    /// [Cancels](crate::guide::flows#cancelling) a run of this entity. That is a request, and only the outcome says whether it has come in
    /// time. It is stored like [`begin`](Self::begin), and does nothing if the run has ended.
    pub fn cancel_run<M>(&mut self, run: RunId<M>)
    where
        A: HandlesFlow<M>,
    {
        let now = self.now();
        if let Some(ledger) = self.ledger() {
            cancel_run(ledger, run.key, now);
        }
    }

    /// [Cancels](Self::cancel_run) all queued and open runs that the flow of `M` has in this entity, in all its versions.
    pub fn cancel_flow<M: WireMessage>(&mut self)
    where
        A: HandlesFlow<M>,
    {
        let now = self.now();
        if let Some(ledger) = self.ledger() {
            cancel_flow(ledger, M::NAME, now);
        }
    }

    /// [Interrupts](crate::guide::flows#interrupting-an-attempt) a running or queued run of this entity, so that its
    /// attempts can return what they have so far. Unlike a cancel, this lets the flow continue, and undoes nothing.
    ///
    /// The interruption is stored like [`begin`](Self::begin), and does nothing if the run has finished.
    pub fn interrupt_run<M>(&mut self, run: RunId<M>)
    where
        A: HandlesFlow<M>,
    {
        if let Some(ledger) = self.ledger() {
            interrupt_run(ledger, run.key);
        }
    }

    /// [Interrupts](Self::interrupt_run) this entity's running runs of the flow of `M`, in all its versions. Queued runs
    /// are not affected.
    pub fn interrupt_flow<M: WireMessage>(&mut self)
    where
        A: HandlesFlow<M>,
    {
        if let Some(ledger) = self.ledger() {
            interrupt_flow(ledger, M::NAME);
        }
    }

    /// Returns whether the current run is [interrupted](Self::interrupt_run). Call it in a [`with`](Run::with) step to
    /// skip later steps, or in the flow's `then`. In other handlers, it returns `false`.
    pub fn is_interrupted(&mut self) -> bool {
        self.ledger().is_some_and(|ledger| ledger.fires_interrupted_run())
    }
}

/// Returns the key of the new run. After a refusal, the handler is undone, and so nobody gets the key.
fn begin_run(ledger: &mut Ledger, message: Result<StoredMessage, Refusal>, now: SystemTime) -> RunKey {
    ledger.attempt(|ledger| ledger.begin_run(&message?, now)).unwrap_or_default()
}

/// Works like [`begin_run`] for the message that is being handled. Also returns the replay of the first firing, if that
/// shares the record.
fn begin_own_run(
    ledger: &mut Ledger,
    message: Result<StoredMessage, Refusal>,
    now: SystemTime,
) -> (RunKey, Option<Replay>) {
    let begun = ledger.attempt(|ledger| {
        let message = message?;
        let key = ledger.begin_run(&message, now)?;
        Ok((key, ledger.first_replay(key, message, now)))
    });
    begun.unwrap_or_default()
}

/// After a refusal, the handler is undone, and so the number has no effect.
fn queued_runs(ledger: &mut Ledger, flow: &str) -> usize {
    ledger.attempt(|ledger| ledger.queued_runs(tag(flow))).unwrap_or_default() as usize
}

fn cancel_run(ledger: &mut Ledger, run: RunKey, now: SystemTime) {
    ledger.attempt(|ledger| ledger.cancel_run(run, &Cancel::by(CancelCause::Program), now));
}

fn cancel_flow(ledger: &mut Ledger, flow: &str, now: SystemTime) {
    ledger.attempt(|ledger| ledger.cancel_flow(tag(flow), now));
}

fn interrupt_run(ledger: &mut Ledger, run: RunKey) {
    ledger.attempt(|ledger| ledger.interrupt_run(run));
}

fn interrupt_flow(ledger: &mut Ledger, flow: &str) {
    ledger.attempt(|ledger| ledger.interrupt_flow(tag(flow)));
}

fn check_entity(is_entity: bool, actor: &str) {
    assert!(
        is_entity,
        "cannot run a flow of `{actor}`: only an entity can store its steps; test it in a `TestCluster`"
    );
}

/// Sets the reminder of a flow, unless it is set.
fn begin(ledger: &mut Ledger, message: Result<StoredMessage, Refusal>, now: SystemTime) -> bool {
    ledger.attempt(|ledger| ledger.begin_flow(message?, now)).unwrap_or(false)
}
