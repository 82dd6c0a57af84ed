//! Access to actors for the test kit.

use std::any::Any;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::cell::{AnyCell, Cell, Local};
use super::watch::Signal;
use crate::actor::{Actor, ActorRef, ActorSystem, ActorTarget, Spawn};

/// Inspects an actor between two messages.
pub(in crate::actor) type Look = Box<dyn FnOnce(&mut dyn Any) + Send>;

/// Prepares an actor whose messages go to `inbox`.
pub(crate) fn stand_in<A: Actor>(system: &ActorSystem, inbox: mpsc::UnboundedSender<A::Msg>) -> Spawn<A> {
    system.spawn_stand_in(inbox).unbounded()
}

/// Runs `see` on the actor between two messages, before the waiting ones. Returns `None` if the actor stops first.
pub(crate) async fn look<A: Actor, S: Send + 'static>(
    actor: &ActorRef<A>,
    see: impl FnOnce(&mut A) -> S + Send + 'static,
) -> Option<S> {
    let (sender, receiver) = oneshot::channel();
    let look: Look = Box::new(move |actor| {
        if let Some(actor) = actor.downcast_mut::<A>() {
            // This fails if the test no longer waits.
            drop(sender.send(see(actor)));
        }
    });
    cell(actor)?.signal(Signal::Look(look));
    receiver.await.ok()
}

/// Waits until the actor has nothing to do. Returns `None` if the actor stops first.
pub(crate) async fn idle<A: Actor>(actor: &ActorRef<A>) -> Option<()> {
    let (sender, receiver) = oneshot::channel();
    cell(actor)?.signal(Signal::WhenIdle(sender));
    receiver.await.ok()
}

/// Returns the types of the messages in the mailbox, from the oldest to the newest. Messages that the actor has already
/// taken out are not included.
pub(crate) fn queued<A: Actor>(actor: &ActorRef<A>) -> Vec<&'static str> {
    cell(actor).map(|cell| cell.mailbox.queued(A::message_name)).unwrap_or_default()
}

fn cell<A: Actor>(actor: &ActorRef<A>) -> Option<&Arc<Cell<A>>> {
    match actor.target() {
        ActorTarget::Local(local) => Some(Local::cell(local)),
        ActorTarget::Remote(_) => None,
    }
}
