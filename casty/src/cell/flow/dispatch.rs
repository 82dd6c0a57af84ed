//! Handles the message of a flow. Generated code calls this.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::SystemTime;

use super::Flow;
use crate::actor::{Actor, Ctx, WireMessage};
use crate::ledger::{FlowOf, Ledger, Polled, Refusal, StoredMessage};

impl FlowOf {
    /// Describes the flow of the message `M`.
    pub const fn new<M: WireMessage>(steps: &'static [&'static str]) -> Self {
        Self { tag: M::TAG, name: M::NAME, method: "", steps }
    }

    /// Adds the name of the flow's method.
    pub const fn method(self, method: &'static str) -> Self {
        Self { method, ..self }
    }
}

/// The return type of a flow.
#[diagnostic::on_unimplemented(
    message = "a flow cannot return a `{Self}`",
    label = "this is neither `()` nor a `Result`",
    note = "return `Ok(value)`, or store the value with `flow.with(..)`; an `Err` undoes the calls of the flow"
)]
pub trait FlowOutput {
    /// Returns whether the calls of the flow are undone.
    fn undoes(&self) -> bool;
}

#[diagnostic::do_not_recommend]
impl FlowOutput for () {
    fn undoes(&self) -> bool {
        false
    }
}

#[diagnostic::do_not_recommend]
impl<T, E> FlowOutput for Result<T, E> {
    fn undoes(&self) -> bool {
        self.is_err()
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
    let Some(mut replay) = ctx.flow_ledger().take_replay(now) else {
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
