//! Posts, as a handler makes them.

use crate::actor::reminders::Addressee;
use crate::actor::{Actor, Ctx, Handles, Registered, SentTo, WireMessage};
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
    /// if it had panicked. An actor that is no entity sends the message. [The guide](crate::guide::durable#posts-transactional-outbox) has examples and limits.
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

pub(super) fn addressee<B: Registered>(to: &EntityRef<B>) -> Addressee {
    Addressee { entity_type: to.entity_type.clone(), id: to.id().clone(), route: to.handle.as_ref().route.clone() }
}
