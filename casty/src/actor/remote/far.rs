//! The target of a [`Recipient`](crate::actor::Recipient) that came in a message. Only its route and one message type
//! are known.

use std::any::type_name;
use std::future::poll_fn;
use std::sync::Arc;

use super::{Address, ExportError};
use crate::actor::error::SendError;
use crate::actor::reference::recipient::{Deliver, Delivery};
use crate::actor::reference::route::rejection_of;
use crate::actor::reference::send::record_rejected;
use crate::actor::reference::target::Ended;
use crate::actor::registration::{Outbound, Registry};
use crate::actor::scope::{self, Held};
use crate::actor::system::dead_letters::DeadReason;
use crate::actor::{Access, ActorId, AskFailure, ByteTarget, Rejected, WireMessage};
use crate::codec::{buffer, stack};

/// The target of a [`Recipient`](crate::actor::Recipient) that came in a message.
pub(in crate::actor) struct Far {
    route: Arc<dyn ByteTarget>,
    address: Address,
}

impl Far {
    pub(in crate::actor) fn new(route: Arc<dyn ByteTarget>, address: Address) -> Self {
        Self { route, address }
    }

    /// Encodes a message. Returns `None` if an entity's handler sends it: the message is then held back until the
    /// effects of the handler are committed.
    fn begin<M: WireMessage>(&self, msg: M) -> Result<Option<(M, Outbound)>, SendError<M>> {
        let mut body = buffer();
        let inside = self.route.env().enter();
        let encoded = msg.encode(&mut body);
        drop(inside);
        if let Err(error) = encoded {
            let failure = AskFailure::to_encode(&error);
            return Err(stack::handle(|| SendError::refused(Some(msg), failure)));
        }
        let message = Outbound { tag: M::TAG, access: Access::Write, body, reply: None, sender: None };
        if !scope::is_nested() {
            return Ok(Some((msg, message)));
        }
        // The handler would otherwise never learn that the actor is gone.
        if let Some(rejected) = rejection_of(&*self.route) {
            return Err(error(&*self.route, rejected.of(message), msg));
        }
        match scope::hold((Arc::clone(&self.route), message), send_later::<M>) {
            Ok(()) => Ok(None),
            Err(_too_many) => Err(SendError::Full(msg)),
        }
    }
}

impl<M: WireMessage> Deliver<M> for Far {
    fn try_deliver(&self, msg: M) -> Result<(), SendError<M>> {
        let Some((msg, message)) = self.begin(msg)? else { return Ok(()) };
        self.route.try_submit(message).map_err(|rejected| error(&*self.route, rejected, msg))
    }

    fn deliver(&self, msg: M) -> Delivery<'_, M> {
        Box::pin(async move {
            let Some((msg, message)) = self.begin(msg)? else { return Ok(()) };
            submit(Arc::clone(&self.route), message).await.map_err(|rejected| error(&*self.route, rejected, msg))
        })
    }

    fn id(&self) -> ActorId {
        id_of(&self.address)
    }

    fn ended(&self) -> Ended<'_> {
        self.route.ended()
    }

    fn address(&self) -> Result<Address, ExportError> {
        Ok(self.address.clone())
    }
}

fn id_of(address: &Address) -> ActorId {
    let actor = Registry::get_or_load().get(&address.actor).map_or("an actor", |known| known.name);
    match address.entity() {
        Some((entity_type, id)) => ActorId::scoped(actor, Some(id), entity_type.into()),
        None => ActorId::remote(actor, address.clone()),
    }
}

/// Submits a message to the route. Withdraws it from the queue of the route if the future is dropped.
async fn submit(route: Arc<dyn ByteTarget>, message: Outbound) -> Result<(), Rejected<Outbound>> {
    let (mut message, mut queued) = (Some(message), QueueTicket { route, ticket: None });
    poll_fn(|cx| {
        let QueueTicket { route, ticket } = &mut queued;
        route.poll_submit(cx, &mut message, ticket)
    })
    .await
}

/// Sends a message that was held back for an entity's handler. The handler no longer waits for the result, so a
/// rejected message becomes a dead letter.
fn send_later<M: WireMessage>((route, message): (Arc<dyn ByteTarget>, Outbound)) -> Held {
    Box::new(move || {
        Box::pin(async move {
            let Err(rejected) = submit(Arc::clone(&route), message).await else { return };
            record_rejected(route.env(), rejected.into_parts().1, type_name::<M>(), &|| name(&*route));
        })
    })
}

fn error<M>(route: &dyn ByteTarget, rejected: Rejected<Outbound>, msg: M) -> SendError<M> {
    match rejected {
        Rejected::Full(_) => SendError::Full(msg),
        Rejected::Closed(_) => {
            route.env().dead_letters().record(DeadReason::Stopped, type_name::<M>(), || name(route));
            SendError::Stopped(msg)
        }
        refused => SendError::refused(Some(msg), refused.into_failure()),
    }
}

fn name(route: &dyn ByteTarget) -> String {
    route.address().map_or_else(|| route.name().unwrap_or("an actor").to_owned(), |address| address.to_string())
}

/// A ticket in the queue of a route.
struct QueueTicket {
    route: Arc<dyn ByteTarget>,
    ticket: Option<u64>,
}

impl Drop for QueueTicket {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.route.cancel(ticket);
        }
    }
}
