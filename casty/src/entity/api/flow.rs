//! The step of a flow that calls an entity. The other steps need no reference to one, and are in `cell/flow`.

use super::post::addressee;
use crate::actor::{Actor, Handles, Registered, SentTo, WireMessage, WireReply};
use crate::cell::{Call, CallStep, Flow, Run};
use crate::entity::EntityRef;

impl<A: Actor> Flow<'_, A> {
    /// Calls an entity. Its handler runs once, however long that takes, and the step returns what the handler returns.
    ///
    /// The call is a [post](crate::Ctx::post), and so is its answer. Both entities handle other messages meanwhile, so an entity can also call
    /// itself. If the handler panics, it is tried again, and the flow is [stuck](crate::entity::Entities::stuck) after a minute. The flow gets an
    /// `Err` also from a handler with `retry_on_err`. Stopping a flow never interrupts a call.
    pub fn call<B, M>(&mut self, to: &EntityRef<B>, msg: impl SentTo<B, Message = M>) -> Call<'_, B, B::Reply>
    where
        B: Registered + Handles<M, Reply: WireReply>,
        M: WireMessage,
    {
        const { assert!(!B::REPLIES_LATER, "a flow cannot call a handler that returns a `Deferred` or a `ReplyStream`") };
        self.call_entity::<B, M, B::Reply>((&to.entity_type, to.id()), &|| addressee(to), msg.into())
    }
}

impl<A: Actor> Run<'_, A> {
    /// Calls an entity. Its handler runs once, however long that takes, and the step returns what the handler returns.
    ///
    /// The call is a [post](crate::Ctx::post), and so is its answer. Both entities handle other messages meanwhile, so an entity can also
    /// call itself. If the handler panics, it is tried again, and the run is [stuck](crate::entity::Entities::stuck) after a minute. The flow
    /// gets an `Err` also from a handler with `retry_on_err`. A cancel withdraws a call that is not handled yet.
    ///
    /// Without an [undo](CallStep), the run can be cancelled only by force once this call has succeeded. A call that can never be made,
    /// such as one that is too large, cancels its run, or leaves it stuck if that would need force.
    pub fn call<B, M>(&mut self, to: &EntityRef<B>, msg: impl SentTo<B, Message = M>) -> CallStep<'_, B, M>
    where
        B: Registered + Handles<M, Reply: WireReply>,
        M: WireMessage,
    {
        CallStep::new(self.0.call::<B, M>(to, msg))
    }
}
