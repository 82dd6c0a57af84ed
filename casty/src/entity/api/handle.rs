//! The handles that a program holds: an entity type, and references to its entities.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use super::futures::{AskEntity, SendEntity};
use super::keyed::{Key, Keyed};
use super::listing::{Ids, ScanError, Scanner};
use super::stuck::{Stuck, stuck};
use super::subscribe::Subscription;
use crate::actor::registration::Outbound;
use crate::actor::remote::{Address, ExportError};
use crate::actor::{
    Actor, ByteTarget, Env, Handles, Message, Recipient, Registered, Rejected, Request, Routed, SendRequest, SentTo,
    WireMessage, WireReply, scope,
};
use crate::base::{self, CallContext, EntityId, GroupId, Home, Lineage, bucket_of};
use crate::codec::tag;
use crate::entity::LookUp;
use crate::entity::router::{NewRequest, Router, Submit};
use crate::entity::scan::shard_for;
use crate::entity::shard::{home_of, shard_of};
use crate::entity::tracer::Subject;
use crate::ledger::EFFECT_BYTES_MAX;
use crate::ledger::{Payload, Refusal};
use crate::state::SortKey;
use crate::state::index::Index;

/// A started entity type: `N` shards of entities of the actor `A`, spread over the cluster.
///
/// It is cheap to clone. See [`entity`](Self::entity).
pub struct Entities<A: Actor> {
    router: Arc<Router>,
    name: Arc<str>,
    shards: u32,
    is_in_database: bool,
    actor: PhantomData<fn() -> A>,
}

/// A reference to one entity, on whichever node it runs.
///
/// It has the typed methods of the actor's handlers. The first message to an entity creates it. Calls are
/// linearizable: when a write is answered, a quorum has committed it, and a read sees every write that was answered
/// before the read began. This does not hold for types with [`Acknowledge::Leader`](crate::entity::Acknowledge::Leader).
///
/// A reference can be a field of a message or of an actor's persistent state. It is encoded as the name of its entity
/// type and the id of the entity, and leads to the same entity from every node, for as long as the cluster exists.
/// Only a node that knows the entity type can decode a reference. Elsewhere decoding fails with the reason
/// ([`NoEntity`](crate::actor::remote::NoEntity)).
pub struct EntityRef<A: Registered> {
    pub(in crate::entity) handle: A::Handle<Routed<A>>,
    /// There is no getter for this field, because a handler may have the same name.
    pub(in crate::entity) entity_type: Arc<str>,
    id: EntityId,
}

impl<A: Actor> Entities<A> {
    pub(crate) fn new(router: Arc<Router>, name: &str, shards: u32) -> Self {
        router.register_type(name);
        Self { router, name: name.into(), shards, is_in_database: false, actor: PhantomData }
    }

    pub(crate) fn in_database(self, is_in_database: bool) -> Self {
        Self { is_in_database, ..self }
    }
}

impl<A: Registered> Entities<A> {
    /// Returns a reference to the entity with this id.
    ///
    /// Each write stores the id again, so keep ids below 4 KiB. Above 3 MiB every call ends with
    /// [`TooLarge`](crate::AskError::TooLarge).
    ///
    /// A call borrows the reference, so await `entity(id).method()` in the same statement. To keep the future, use [`ask`](Self::ask).
    pub fn entity(&self, id: impl Into<EntityId>) -> EntityRef<A> {
        let id = id.into();
        EntityRef::new(Arc::new(self.path(id.clone())), self.name.clone(), id)
    }

    /// Returns a reference to the entity with this id, whose writes have a key. Use it for one write, and for its repetitions.
    ///
    /// While the key is kept, the write changes the entity once, and each repetition from any process gets the first reply, also if that
    /// was an `Err`. So after any other error it is safe to repeat the write. After a panic or a refusal, nothing is kept, and a repetition
    /// runs. An error of a repetition says nothing about earlier attempts. Reads ignore the key, and an encoded reference loses it.
    ///
    /// [The guide](crate::guide::durable#idempotency-keys) has an example and the limits.
    pub fn keyed(&self, id: impl Into<EntityId>, key: impl Into<Key>) -> EntityRef<A> {
        let id = id.into();
        EntityRef::new(Keyed::route(self.path(id.clone()), key.into()), self.name.clone(), id)
    }

    /// Returns a stream of the entity's replies to a message for a `&self` handler: the present one, and then each one that differs.
    ///
    /// The reply for the latest state always arrives, also through failovers. States in between may be skipped. After an error, the stream
    /// tries again by itself. It ends when its node or client stops. [The guide](crate::guide::durable#subscriptions) has an example.
    pub fn subscribe<M: WireMessage>(
        &self,
        id: impl Into<EntityId>,
        msg: impl SentTo<A, Message = M>,
    ) -> Subscription<A, M>
    where
        A: Handles<M, Reply: WireReply>,
    {
        Subscription::new(self.path(id.into()), msg.into())
    }

    /// Returns the reminders and posts of these entities that have failed, or are more than a minute late. It has the first 256 of each kind
    /// from each group, and of the posts from one entity to another only the first. It starts no entity.
    ///
    /// # Errors
    ///
    /// Fails like [`exists`](Self::exists).
    pub fn stuck(&self) -> impl Future<Output = Result<Vec<Stuck>, ScanError>> + Send + use<A> {
        stuck(self.scanner())
    }

    pub(super) fn path(&self, id: EntityId) -> EntityPath {
        EntityPath::new(self.router.clone(), &self.name, self.shards, id)
    }

    /// Asks the entity with this id. Short for `entity(id).ask(msg)`, for a single call.
    ///
    /// The future borrows nothing, so a closure can return it: `ids.map(|id| accounts.ask(id, Balance))`.
    pub fn ask<M: Message>(&self, id: impl Into<EntityId>, msg: impl SentTo<A, Message = M>) -> AskEntity<A, M>
    where
        A: Handles<M>,
    {
        let (entity, msg) = (self.entity(id), msg.into());
        AskEntity::new(async move { Request::new(entity.handle.as_ref(), msg).await })
    }

    /// Sends a message to the entity with this id. Short for `entity(id).send(msg)`.
    pub fn send<M: Message>(&self, id: impl Into<EntityId>, msg: impl SentTo<A, Message = M>) -> SendEntity<M>
    where
        A: Handles<M>,
    {
        let (entity, msg) = (self.entity(id), msg.into());
        SendEntity::new(async move { Request::new(entity.handle.as_ref(), msg).send().await })
    }

    /// Lists the ids that begin with `prefix`, of the entities that have stored state, in the order of their bytes. It starts no entity.
    ///
    /// An entity that has state during the whole listing is in it once. One that is created or deleted meanwhile may be in it or not. The
    /// stream holds one page of each group, however many ids there are. [The guide](crate::guide::entities#deleting-and-listing) has an
    /// example.
    pub fn ids(&self, prefix: impl Into<String>) -> Ids {
        Ids::new(self.scanner(), prefix.into())
    }

    /// Returns whether the entity with this id has stored state. It starts no entity, and sees every write that was answered before. With
    /// [`Acknowledge::Leader`](crate::entity::Acknowledge::Leader), it sees a write only after its commit.
    ///
    /// # Errors
    ///
    /// Fails if a database keeps the entities, or if their group does not answer within the timeout of asks.
    pub fn exists<I: Into<EntityId>>(&self, id: I) -> impl Future<Output = Result<bool, ScanError>> + Send + use<A, I> {
        self.scanner().exists(id.into())
    }

    /// Begins a look-up of the entities by the values in an index. [The guide](crate::guide::data#secondary-indexes) has examples.
    pub fn index<T: SortKey>(&self, index: Index<A, T>) -> LookUp<A, T> {
        LookUp::new(self.scanner(), index.of())
    }

    pub(super) fn scanner(&self) -> Scanner {
        Scanner::new(self.router.clone(), self.name.clone(), self.shards)
    }

    /// Returns the name of the entity type.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of shards.
    pub fn shards(&self) -> u32 {
        self.shards
    }

    /// Returns whether the entities are [stored in a database](crate::cluster::StartEntities::stored_in). Such entities have no keys,
    /// reminders or posts, and cannot be listed.
    pub fn is_in_database(&self) -> bool {
        self.is_in_database
    }

    /// Returns the consensus group that holds the entity with this id, as far as this node knows. It changes when the group splits.
    pub fn group_of(&self, id: &str) -> GroupId {
        self.path(id.into()).group()
    }
}

impl<A: Actor> Clone for Entities<A> {
    fn clone(&self) -> Self {
        Self { router: self.router.clone(), name: self.name.clone(), ..*self }
    }
}

impl<A: Actor> fmt::Debug for Entities<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entities").field("name", &self.name).field("shards", &self.shards).finish_non_exhaustive()
    }
}

impl<A: Registered> EntityRef<A> {
    pub(crate) fn new(route: Arc<dyn ByteTarget>, entity_type: Arc<str>, id: EntityId) -> Self {
        Self { handle: Routed::new(route).into(), entity_type, id }
    }

    /// Asks the entity: returns a future that ends with the reply.
    pub fn ask<M: Message>(&self, msg: impl SentTo<A, Message = M>) -> Request<'_, A, Routed<A>, M>
    where
        A: Handles<M>,
    {
        Request::new(self.handle.as_ref(), msg.into())
    }

    /// Sends a message without waiting for a reply.
    ///
    /// `Ok` means that this node has accepted the message. The entity then handles it exactly once, however long that takes, with two
    /// exceptions. If this node fails first, the message may be lost. If the entity refuses the message, or if its group stays without a
    /// leader, the message goes to dead letters. With [`DeadReason::Unknown`](crate::actor::DeadReason::Unknown), it may have been handled.
    pub fn send<M: Message>(&self, msg: impl SentTo<A, Message = M>) -> SendRequest<'_, A, Routed<A>, M>
    where
        A: Handles<M>,
    {
        Request::new(self.handle.as_ref(), msg.into()).send()
    }

    /// Returns a reference that hides the type of the entity, and takes only messages of type `M`.
    pub fn recipient<M: Message>(&self) -> Recipient<M>
    where
        A: Handles<M>,
    {
        Recipient::new(self.handle.as_ref().clone())
    }

    /// Returns the id of the entity.
    pub fn id(&self) -> &EntityId {
        &self.id
    }
}

impl<A: Registered> Deref for EntityRef<A> {
    type Target = A::Handle<Routed<A>>;

    fn deref(&self) -> &Self::Target {
        &self.handle
    }
}

impl<A: Registered> Clone for EntityRef<A> {
    fn clone(&self) -> Self {
        let (handle, entity_type) = (self.handle.as_ref().clone().into(), self.entity_type.clone());
        Self { handle, entity_type, id: self.id.clone() }
    }
}

impl<A: Registered> fmt::Debug for EntityRef<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EntityRef").field("entity_type", &self.entity_type).field("id", &self.id).finish()
    }
}

/// The largest message to an entity, in bytes.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The longest id of an entity, in bytes. A longer id leaves no room for state.
const ID_BYTES_MAX: usize = EFFECT_BYTES_MAX;

/// The untyped address of an entity.
#[derive(Clone)]
pub(in crate::entity) struct EntityPath {
    pub(in crate::entity) router: Arc<Router>,
    pub(in crate::entity) home: Home,
    pub(in crate::entity) entity_type: u32,
    shard: u32,
    pub(in crate::entity) id: EntityId,
    /// Whether its requests pass those that wait for the window, as the requests of handlers do.
    pub(in crate::entity) is_urgent: bool,
    /// Whether it was decoded from an [`Address`]. That proves the level of the cluster, even if this node has not learned it yet.
    pub(in crate::entity) is_from_address: bool,
}

impl EntityPath {
    /// Creates the address of an entity whose type has `shards` shards.
    pub(in crate::entity) fn new(router: Arc<Router>, entity_type: &str, shards: u32, id: EntityId) -> Self {
        let shard = shard_of(id.as_str(), shards);
        let home = home_of(entity_type, shard, id.as_str(), router.families().unwrap_or(1));
        Self { router, home, entity_type: tag(entity_type), shard, id, is_urgent: false, is_from_address: false }
    }

    /// Creates the address of an entity whose family and shard are already known.
    pub(in crate::entity) fn of(
        router: Arc<Router>,
        family: GroupId,
        entity_type: u32,
        shard: u32,
        id: EntityId,
    ) -> Self {
        let home = Home { family, bucket: bucket_of(entity_type, id.as_str()) };
        Self { router, home, entity_type, shard, id, is_urgent: false, is_from_address: false }
    }

    /// Returns the group of the entity, as far as this node knows.
    pub(in crate::entity) fn group(&self) -> GroupId {
        self.router.group_of(self.home)
    }

    /// Returns the address for [orders](crate::entity::orders) about the entity.
    pub(in crate::entity) fn of_region(&self) -> Self {
        Self { router: self.router.clone(), shard: shard_for(self.home.family), id: self.id.clone(), ..*self }
    }

    /// Refuses a message that is too large, or that goes to an entity whose id is too long.
    fn check(&self, message: Outbound) -> Result<Outbound, Rejected<Outbound>> {
        let (id, bytes) = (self.id.as_str().len(), message.body.len());
        if id <= ID_BYTES_MAX && bytes <= MESSAGE_BYTES_MAX {
            return Ok(message);
        }
        let refusal = match id > ID_BYTES_MAX {
            true => Refusal::too_large(Payload::EntityId, id, ID_BYTES_MAX),
            false => Refusal::too_large(Payload::Message, bytes, MESSAGE_BYTES_MAX),
        };
        Err(Rejected::Refused { message: Some(message), failure: Box::new(refusal.into()) })
    }

    fn request(&self, outbound: Outbound) -> NewRequest {
        let Outbound { tag, access, body, reply, .. } = outbound;
        let deadline = reply.as_ref().and_then(|reply| reply.deadline());
        let deadline = deadline.unwrap_or_else(|| base::deadline(self.router.settings.ask_timeout));
        let lineage = match &self.router.settings.tracer {
            None => Lineage::new(scope::callers(), CallContext::current().untraced(), None),
            Some(tracer) => tracer
                .ask(scope::callers(), &Subject { entity_type: self.entity_type, entity: &self.id, tag, body: &body }),
        };
        let lineage = lineage.sent(reply.is_none());
        NewRequest {
            entity_type: self.entity_type,
            shard: self.shard,
            entity: self.id.clone(),
            tag,
            access,
            body: body.into(),
            open: reply.is_none().then(|| self.router.open_sends().open()),
            reply,
            deadline,
            timeout: to_ms(deadline.duration_since(Instant::now())),
            nested: self.is_urgent || scope::is_nested(),
            is_suspect: false,
            lineage,
        }
    }
}

/// Rounds a duration to milliseconds. The deadline was set a moment ago, and errors should name the time that the caller has set.
fn to_ms(time: Duration) -> Duration {
    const HALF: Duration = Duration::from_micros(500);
    Duration::from_millis(u64::try_from(time.saturating_add(HALF).as_millis()).unwrap_or(u64::MAX))
}

fn outbound(request: NewRequest) -> Outbound {
    let NewRequest { tag, access, body, reply, .. } = request;
    Outbound { tag, access, body: body.into(), reply, sender: None }
}

impl ByteTarget for EntityPath {
    fn poll_submit(
        &self,
        cx: &mut Context<'_>,
        message: &mut Option<Outbound>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>> {
        if let Some(waiting) = *ticket {
            if !self.router.poll_ticket(self.home, waiting, cx.waker()) {
                return Poll::Pending;
            }
            *ticket = None;
            return Poll::Ready(Ok(()));
        }
        let Some(message) = message.take() else { return Poll::Ready(Ok(())) };
        let message = self.check(message)?;
        match self.router.submit(self.home, self.request(message), Some(cx.waker())) {
            Submit::Taken => Poll::Ready(Ok(())),
            Submit::Waiting(waiting) => {
                *ticket = Some(waiting);
                Poll::Pending
            }
            other => Poll::Ready(Err(rejected(other))),
        }
    }

    fn try_submit(&self, message: Outbound) -> Result<(), Rejected<Outbound>> {
        let message = self.check(message)?;
        match self.router.submit(self.home, self.request(message), None) {
            Submit::Taken | Submit::Waiting(_) => Ok(()),
            other => Err(rejected(other)),
        }
    }

    fn cancel(&self, ticket: u64) -> bool {
        self.router.cancel(self.home, ticket, &self.id)
    }

    fn env(&self) -> &Env {
        self.router.env()
    }

    fn name(&self) -> Option<&str> {
        Some(self.id.as_str())
    }

    fn ask_timeout(&self) -> Duration {
        self.router.settings.ask_timeout
    }

    fn export(&self, actor: &'static str) -> Result<Address, ExportError> {
        if !self.is_from_address && self.router.reached_level() < base::Level::ENTITY_ADDRESSES {
            return Err(ExportError::EntityBeforeUpgrade { actor });
        }
        Ok(Address::of_entity(self.entity_type, actor, &self.id))
    }

    fn entity_type(&self) -> Option<u32> {
        Some(self.entity_type)
    }
}

fn rejected(submit: Submit) -> Rejected<Outbound> {
    match submit {
        Submit::Full(request) => Rejected::Full(outbound(request)),
        Submit::Unavailable(request, reason) => Rejected::Unavailable { message: Some(outbound(request)), reason },
        Submit::Taken | Submit::Waiting(_) => Rejected::Closed(None),
    }
}
