//! Handles the message of a flow. Generated code calls this.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::SystemTime;

use super::Flow;
use super::replay::Replay;
use crate::actor::entity::Ledger;
use crate::actor::stored::{Action, StoredMessage, When};
use crate::actor::{Actor, Ctx, WireMessage};

/// A flow of an actor.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FlowOf {
    pub(crate) tag: u32,
    /// The wire name of its message.
    pub(crate) name: &'static str,
    /// Its steps and undos in the order of its source, such as `call Hold`.
    pub(crate) steps: &'static [&'static str],
}

impl FlowOf {
    /// Describes the flow of the message `M`.
    pub const fn new<M: WireMessage>(steps: &'static [&'static str]) -> Self {
        Self { tag: M::TAG, name: M::NAME, steps }
    }

    /// Returns whether one of these flows has the message with this tag.
    pub(crate) const fn has(flows: &[Self], tag: u32) -> bool {
        match flows {
            [first, others @ ..] => first.tag == tag || Self::has(others, tag),
            [] => false,
        }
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
    let Some(resumed) = ctx.flow_ledger().take_resumed() else {
        return begin(ctx.flow_ledger(), StoredMessage::of(msg), now);
    };
    let mut replay = Replay::new(resumed, now);
    let polled = if replay.has_halted() {
        Poll::Pending
    } else {
        // A stored value may have references to entities.
        let _inside = ctx.env().enter();
        poll(&mut Flow { actor, ctx, replay: &mut replay }, msg)
    };
    let (undoes, result) = match polled {
        Poll::Ready((undoes, result)) => (Some(undoes), Some(result)),
        Poll::Pending => (None, None),
    };
    if let Some(ended) = replay.finish(ctx.flow_ledger(), undoes)
        && let Some(result) = result
    {
        then(actor, result, ctx);
        let is_deleted = ctx.existence().is_some_and(|existence| existence.is_deleted);
        ended.after_then(ctx.flow_ledger(), is_deleted);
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
fn begin(ledger: &mut Ledger, message: Result<StoredMessage, String>, now: SystemTime) -> bool {
    let set = |ledger: &mut Ledger| {
        ledger.check_flows()?;
        let message = message?;
        let name = reminder_name(&message.name);
        if ledger.is_set(&name)? {
            // So the log shows a post that is dropped, and a flow does not undo a call that has begun nothing.
            ledger.note_err(false, &|| format!("the flow has not begun, because its reminder `{name}` is set"));
            return Ok(false);
        }
        ledger.remind(&name, When::now(), Action::Handle(message), now).map(|()| true)
    };
    ledger.attempt(set).unwrap_or(false)
}

/// Returns the last part of a wire name in the form of a method: `top_up` for `shop::TopUp`. So all versions of a flow have one name.
fn reminder_name(wire_name: &str) -> String {
    let last = wire_name.rsplit([':', '.']).next().unwrap_or(wire_name);
    let mut name = String::with_capacity(last.len() + 4);
    for letter in last.chars() {
        if letter.is_uppercase() && !name.is_empty() && !name.ends_with('_') {
            name.push('_');
        }
        name.extend(letter.to_lowercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_has_the_name_of_its_method() {
        let names = ["shop.order::Checkout", "shop::customer::TopUp", "shop.TopUp", "pay_out", "a::SendA"];
        assert_eq!(names.map(reminder_name), ["checkout", "top_up", "top_up", "pay_out", "send_a"]);
    }
}
