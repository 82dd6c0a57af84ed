//! An instance of an entity's actor, behind a trait that hides the actor's type.

use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::inbox::Inbox;
use super::{Cause, Keep, Undelivered};
use crate::actor::mailbox::Received;
use crate::actor::{
    Access, ActorRef, ActorSystem, ByteTarget, Ctx, Existence, Failure, FromId, Registered, Routed, StopReason, handle,
};
use crate::base::{BoxError, Callers, EntityId, Lineage, RequestId};
use crate::codec::EncodeError;
use crate::ledger::{Guard, Ledger};
use crate::state::{Declared, Emitted, IndexValues, RawMap, Saver};

/// Creates an instance from the entity's ledger, the route to the entity and the actor system of the node.
pub(super) type CreateInstance<'a> =
    &'a mut dyn FnMut(Ledger, Arc<dyn ByteTarget>, ActorSystem) -> Result<Box<dyn AnyInstance>, BoxError>;

/// A message in the mailbox of a cell.
pub(super) struct Item<A: Registered> {
    pub(super) request: RequestId,
    pub(super) lineage: Lineage,
    pub(super) content: Content<A::Msg>,
}

pub(super) enum Content<M> {
    Message(M),
    /// Its message is decoded only if the guard holds.
    Guard(Box<Guard>),
}

/// A request whose guard is not judged yet.
pub(super) struct Guarded {
    pub(super) request: RequestId,
    pub(super) lineage: Lineage,
    pub(super) guard: Box<Guard>,
}

/// A message of the mailbox or of a timer, and its handler, which has not started yet.
pub(super) struct Next<'a> {
    pub(super) cause: Cause,
    pub(super) lineage: Lineage,
    pub(super) access: Access,
    pub(super) is_transient: bool,
    /// The name of the message.
    pub(super) message: &'static str,
    pub(super) handler: BoxFuture<'a, ()>,
}

/// The actor, its context and its messages, as the [`CellTask`](super::task::CellTask) uses them. Because the type is
/// erased, the loop of an entity is compiled only once, and not for each type of actor.
pub(super) trait AnyInstance: Send {
    /// Returns the wire name of the actor.
    fn name(&self) -> &'static str;
    /// Fetches the waiting messages. [`next`](Self::next) returns them one by one.
    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received>;
    /// Clears the signal of the mailbox, before the cell reacts to it.
    fn take_signal(&self);
    /// Ready when a timer is due.
    fn poll_timers(&mut self, cx: &mut Context<'_>) -> Poll<()>;
    /// Returns the next message with its handler. Timers that are due and fetched messages take turns. It stops at a guard.
    fn next(&mut self, with_timers: bool) -> Option<Next<'_>>;
    /// Returns whether a fetched message is left, or the actor may have timers.
    fn may_have_next(&self) -> bool;
    /// Returns the request at which [`next`](Self::next) has stopped.
    fn next_guarded(&mut self) -> Option<Guarded>;
    /// Decodes a message, and puts it before all fetched ones.
    fn push(&mut self, request: RequestId, lineage: Lineage, tag: u32, body: &[u8]) -> Result<(), Undelivered>;
    /// Puts a request with a guard before all fetched ones.
    fn push_guarded(&mut self, guarded: Guarded);
    /// Returns the entities that wait for the next fetched message, if there is one and it has no guard.
    fn peek(&self) -> Option<Callers>;
    /// Closes the mailbox. Returns the requests that will not be handled.
    fn take_remaining(&mut self) -> Vec<RequestId>;

    /// Runs `on_start`; `None` if the actor has none.
    fn on_start(&mut self) -> Option<BoxFuture<'_, Result<(), BoxError>>>;
    /// Runs `on_stop`; `None` if the actor has none.
    fn on_stop(&mut self) -> Option<BoxFuture<'_, ()>>;
    /// Runs the `on_error` of the actor after a handler failed.
    fn on_error(&mut self, failure: &Failure);
    /// Replaces the actor by a new one with this state, and applies the events of `records`.
    fn restart(&mut self, state: Option<&Bytes>, records: &[Bytes]) -> Result<(), BoxError>;

    /// Passes the persistent fields of the actor to `saver`.
    fn save(&self, saver: &mut Saver<'_>) -> Result<(), EncodeError>;
    /// Restores the persistent fields and applies the events of `records`. Returns whether the state was stored in the
    /// current version.
    fn restore(&mut self, state: &Bytes, records: &[Bytes]) -> Result<bool, BoxError>;
    /// Returns the maps and the indexes of the actor.
    fn declared(&self) -> &'static Declared;
    /// Calls `visit` with each map.
    fn maps(&mut self, visit: &mut dyn FnMut(&mut RawMap));
    /// Adds the values of each index.
    fn index(&self, values: &mut IndexValues);
    /// Returns the events of the running handler, if the actor has events.
    fn emitted(&mut self) -> Option<&mut Emitted>;
    /// Returns whether the last handler has to be undone.
    fn take_undo(&mut self) -> bool;
    /// Returns what the context knows about the entity's state.
    fn existence(&mut self) -> &mut Existence;
    fn ledger(&mut self) -> &mut Ledger;
    /// Returns whether a timer or a future of the actor is running.
    fn is_busy(&mut self) -> bool;
    fn has_on_stop(&self) -> bool;
    fn has_transient_handlers(&self) -> bool;
    /// Returns whether the actor has asked to be stopped.
    fn stop_requested(&self) -> bool;
}

/// An instance of the actor `A`. `K` defines its persistent state.
pub(super) struct Instance<A: Registered, K> {
    actor: A,
    ctx: Ctx<A>,
    keep: PhantomData<fn() -> K>,
    inbox: Arc<Inbox<A>>,
    batch: Vec<Item<A>>,
}

impl<A: Registered + FromId, K: Keep<A>> Instance<A, K> {
    /// Creates the actor from its id, without its stored state.
    pub(super) fn new(
        ledger: Ledger,
        route: Arc<dyn ByteTarget>,
        system: ActorSystem,
        inbox: Arc<Inbox<A>>,
    ) -> Result<Self, BoxError> {
        let myself = ActorRef::remote(Arc::new(Routed::<A>::new(route)));
        let actor = create(ledger.id())?;
        let ctx = Ctx::for_entity(ledger, myself, system);
        Ok(Self { actor, ctx, keep: PhantomData, inbox, batch: Vec::new() })
    }
}

impl<A: Registered + FromId, K: Keep<A>> AnyInstance for Instance<A, K> {
    fn name(&self) -> &'static str {
        A::NAME
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received> {
        self.inbox.mailbox.poll_recv(cx, &mut self.batch)
    }

    fn take_signal(&self) {
        self.inbox.mailbox.take_signal();
    }

    fn poll_timers(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.ctx.poll_timers(cx)
    }

    fn next(&mut self, with_timers: bool) -> Option<Next<'_>> {
        let (cause, lineage, msg) = match if with_timers { self.ctx.next(&mut Vec::new()) } else { None } {
            Some(tick) => (Cause::Timer, Lineage::default(), tick),
            None => match self.batch.pop_if(|item| matches!(item.content, Content::Message(_)))? {
                Item { request, lineage, content: Content::Message(msg) } => (Cause::Request(request), lineage, msg),
                Item { content: Content::Guard(_), .. } => return None,
            },
        };
        self.ctx.set_handles_send(lineage.is_send());
        let (access, message) = (A::access(&msg), A::message_name(&msg));
        let is_transient = A::__IS_TRANSIENT.is_some_and(|is_transient| is_transient(&msg));
        // The handler must not run before its first poll, because its sent messages are held back only from then on.
        let handler = handle(&mut self.actor, msg, &mut self.ctx).boxed();
        Some(Next { cause, lineage, access, is_transient, message, handler })
    }

    fn may_have_next(&self) -> bool {
        !self.batch.is_empty() || self.ctx.has_extras()
    }

    fn next_guarded(&mut self) -> Option<Guarded> {
        match self.batch.pop_if(|item| matches!(item.content, Content::Guard(_)))? {
            Item { request, lineage, content: Content::Guard(guard) } => Some(Guarded { request, lineage, guard }),
            Item { content: Content::Message(_), .. } => None,
        }
    }

    fn push(&mut self, request: RequestId, lineage: Lineage, tag: u32, body: &[u8]) -> Result<(), Undelivered> {
        self.batch.push(Item { request, lineage, content: Content::Message(self.inbox.decode(tag, body)?) });
        Ok(())
    }

    fn push_guarded(&mut self, Guarded { request, lineage, guard }: Guarded) {
        self.batch.push(Item { request, lineage, content: Content::Guard(guard) });
    }

    fn peek(&self) -> Option<Callers> {
        self.batch
            .last()
            .filter(|item| matches!(item.content, Content::Message(_)))
            .map(|item| item.lineage.to_callers())
    }

    fn take_remaining(&mut self) -> Vec<RequestId> {
        let left = self.inbox.mailbox.take_remaining(&mut self.batch);
        left.iter().map(|item| item.request).collect()
    }

    fn on_start(&mut self) -> Option<BoxFuture<'_, Result<(), BoxError>>> {
        A::HAS_START.then(|| self.actor.started(&mut self.ctx).boxed())
    }

    fn on_stop(&mut self) -> Option<BoxFuture<'_, ()>> {
        if !A::HAS_STOP {
            return None;
        }
        self.ctx.set_stop_reason(StopReason::Stopped);
        Some(self.actor.stopped(&mut self.ctx).boxed())
    }

    fn on_error(&mut self, failure: &Failure) {
        // The returned directive has no effect on an entity, but the actor may want to know about the failure.
        self.actor.failed(failure);
    }

    fn restart(&mut self, state: Option<&Bytes>, records: &[Bytes]) -> Result<(), BoxError> {
        let mut actor = create(self.ledger().id())?;
        let inside = self.inbox.shared.env.enter();
        if let Some(state) = state {
            K::restore(&mut actor, state, records)?;
        }
        drop(inside);
        self.actor = actor;
        self.ctx.renew();
        Ok(())
    }

    fn save(&self, saver: &mut Saver<'_>) -> Result<(), EncodeError> {
        K::save(&self.actor, saver)
    }

    fn restore(&mut self, state: &Bytes, records: &[Bytes]) -> Result<bool, BoxError> {
        Ok(K::restore(&mut self.actor, state, records)?)
    }

    fn declared(&self) -> &'static Declared {
        K::DECLARED
    }

    fn maps(&mut self, visit: &mut dyn FnMut(&mut RawMap)) {
        K::maps(&mut self.actor, visit);
    }

    fn index(&self, values: &mut IndexValues) {
        K::index(&self.actor, values);
    }

    fn emitted(&mut self) -> Option<&mut Emitted> {
        self.ctx.emitted()
    }

    fn take_undo(&mut self) -> bool {
        self.ctx.take_undo()
    }

    fn existence(&mut self) -> &mut Existence {
        self.ctx.existence().unwrap_or_else(|| no_entity())
    }

    fn ledger(&mut self) -> &mut Ledger {
        self.ctx.ledger().unwrap_or_else(|| no_entity())
    }

    fn is_busy(&mut self) -> bool {
        self.ctx.is_busy()
    }

    fn has_on_stop(&self) -> bool {
        A::HAS_STOP
    }

    fn has_transient_handlers(&self) -> bool {
        A::__IS_TRANSIENT.is_some()
    }

    fn stop_requested(&self) -> bool {
        self.ctx.stop_requested()
    }
}

fn create<A: FromId>(id: &EntityId) -> Result<A, BoxError> {
    A::create(id).ok_or_else(|| format!("cannot create an entity: `{}` has no `new(EntityId)`", A::NAME).into())
}

#[cold]
fn no_entity() -> ! {
    unreachable!("the context of an instance is that of an entity")
}
