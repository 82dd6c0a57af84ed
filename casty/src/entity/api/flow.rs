//! The steps of a flow that call entities. The other steps need no reference to one, and are in `cell/flow`.

use super::post::addressee;
use crate::actor::{Actor, Handles, Registered, SentTo, WireMessage, WireReply};
use crate::cell::{Call, CallStep, ChildStep, Children, FanOutStep, Flow, FlowOutput, HandlesFlow, Run, Targets};
use crate::entity::EntityRef;
use crate::ledger::Kind;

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

    /// Begins a run of a `#[flow]` in an entity, and waits for its [outcome](crate::durable::Outcome), however long that takes.
    ///
    /// A cancel of this run is passed on to the child, and this run waits for the outcome all the same. Without an [undo](ChildStep), this
    /// run can be cancelled only by force once the child has succeeded. A child of the same flow in the same entity can never be made.
    pub fn child<B, M>(&mut self, to: &EntityRef<B>, msg: impl SentTo<B, Message = M>) -> ChildStep<'_, B, M>
    where
        B: Registered + HandlesFlow<M, Output: FlowOutput>,
        M: WireMessage,
    {
        let to = Targets { name: M::NAME, window: 1, all: vec![addressee(to)] };
        ChildStep::new(self.begin_all(Kind::Child, to, vec![msg.into()]))
    }

    /// Makes up to 10,000 [calls](Self::call) as one step, and returns their replies in the order of the items.
    ///
    /// Up to `window` calls are under way at a time: at least one, and at most 1,000. Each item is made once, also if others return an
    /// `Err`. Without an [undo](FanOutStep), the run can be cancelled only by force once this step has begun. If one of the calls can
    /// never be made, none is.
    pub fn calls<B, M>(
        &mut self,
        name: &str,
        window: usize,
        items: Vec<(EntityRef<B>, M)>,
    ) -> FanOutStep<'_, B, M, B::Reply, B::Ok>
    where
        B: Registered + Handles<M, Reply: WireReply>,
        M: WireMessage,
    {
        const { assert!(!B::REPLIES_LATER, "a flow cannot call a handler that returns a `Deferred` or a `ReplyStream`") };
        let (all, messages) = items.into_iter().map(|(to, msg)| (addressee(&to), msg)).unzip();
        self.call_all(Targets { name, window, all }, messages)
    }

    /// Begins up to 10,000 [children](Self::child) as one step, and returns their outcomes in the order of the items. It works like
    /// [`calls`](Self::calls).
    pub fn children<B, M>(&mut self, name: &str, window: usize, items: Vec<(EntityRef<B>, M)>) -> Children<'_, B, M>
    where
        B: Registered + HandlesFlow<M, Output: FlowOutput>,
        M: WireMessage,
    {
        let (all, messages) = items.into_iter().map(|(to, msg)| (addressee(&to), msg)).unzip();
        self.begin_all(Kind::Children, Targets { name, window, all }, messages)
    }
}
