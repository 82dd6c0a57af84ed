//! Posts, as a handler makes them, and the calls of flows.

use crate::actor::reminders::Addressee;
use crate::actor::{Actor, Ctx, Handles, Registered, SentTo, WireMessage, WireReply};
use crate::cell::{Call, Flow};
use crate::entity::EntityRef;
use crate::ledger::{StoredMessage, When};

impl<A: Actor> Ctx<A> {
    /// Posts a message to an entity. The post is stored with the changes of the current handler, and changes its target once, however long
    /// that takes.
    ///
    /// The posts of one entity to another are handled in their order. Asks and sends may overtake them. The reply is dropped, and an `Err`
    /// is logged, so post a message back if the sender has to know. If the handler of a post panics, or has `retry_on_err` and returns an
    /// `Err`, the post is tried again, later ones to the same target wait, and [`stuck`](crate::entity::Entities::stuck) lists it.
    ///
    /// If the post cannot be stored, the current handler is undone, and its caller gets an error. A `&self` handler that calls this fails as
    /// if it had panicked. An actor that is no entity sends the message. [The guide](crate::guide::durable#posts) has examples and limits.
    pub fn post<B, M>(&mut self, to: &EntityRef<B>, msg: impl SentTo<B, Message = M>)
    where
        B: Registered + Handles<M>,
        M: WireMessage,
    {
        self.post_stored(None, addressee(to), StoredMessage::of::<M>(msg.into()));
    }

    /// Sets a [reminder](Self::remind) that [posts](Self::post) a message.
    pub fn post_later<B, M>(
        &mut self,
        name: impl AsRef<str>,
        when: When,
        to: &EntityRef<B>,
        msg: impl SentTo<B, Message = M>,
    ) where
        B: Registered + Handles<M>,
        M: WireMessage,
    {
        self.post_stored(Some((name.as_ref(), when)), addressee(to), StoredMessage::of::<M>(msg.into()));
    }
}

impl<A: Actor> Flow<'_, A> {
    /// Calls an entity. Its handler runs once, however long that takes, and the step returns what the handler returns.
    ///
    /// The call is a [post](Ctx::post), and so is its answer. Both entities handle other messages meanwhile, so an entity can also call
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

fn addressee<B: Registered>(to: &EntityRef<B>) -> Addressee {
    Addressee { entity_type: to.entity_type.clone(), id: to.id().clone(), route: to.handle.as_ref().route.clone() }
}
