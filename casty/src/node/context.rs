//! The entity types and topics of a cluster, as a handler reaches them through its context.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::ClusterTopic;
use super::inner::Inner;
use crate::actor::registration::Outbound;
use crate::actor::remote::{Address, ExportError};
use crate::actor::remote::{ClusterTopicError, NoEntity};
use crate::actor::{Actor, ActorSystem, ByteTarget, Ctx, Env, FromId, Registered, Rejected, WireMessage};
use crate::base::EntityId;
use crate::cell::{Flow, Run};
use crate::entity::{Entities, EntityRef, Router};
use crate::state::Persistent;

/// How long a handler waits for an entity type that its node does not know.
const TYPE_WAIT_MAX: Duration = Duration::from_secs(5);

impl<A: Actor> Ctx<A> {
    /// Returns an entity type that any node has [started](super::Node::entities).
    ///
    /// The entities of a node can run before its program has started all types. So this waits up to five seconds for an unknown name.
    /// Otherwise it does not wait, and sends nothing over the network.
    ///
    /// ```no_run
    /// # use casty::prelude::*;
    /// # #[persistent] struct Stock(u64);
    /// # #[actor] impl Stock {
    /// #     fn new(_: EntityId) -> Self { Self(0) }
    /// #     #[message] fn reserve(&mut self) -> bool { true }
    /// # }
    /// # #[persistent] struct Cart(Vec<String>);
    /// #[actor]
    /// impl Cart {
    /// #   fn new(_: EntityId) -> Self { Self(Vec::new()) }
    ///     #[message]
    ///     async fn add(&mut self, item: String, ctx: &Ctx<Self>) -> Result<(), String> {
    ///         let stock = ctx.entities::<Stock>("stock").await.map_err(|error| error.to_string())?;
    ///         // After a crash, this handler runs again. The key makes it reserve once.
    ///         let reserved = stock.keyed(&*item, ctx.invocation_id()).reserve().await;
    ///         if reserved.map_err(|error| error.to_string())? {
    ///             self.0.push(item);
    ///         }
    ///         Ok(())
    ///     }
    /// }
    /// # fn main() {}
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the actor does not run on a node, if no node has started the type, or if the name belongs to another actor or to a singleton.
    pub fn entities<B: Registered + Persistent + FromId>(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Entities<B>, NoEntity>> + Send + use<A, B> {
        let found = find(self.env().node(), name.to_owned(), B::NAME, false);
        found.map(|found| {
            found.map(|(router, name, shards, is_in_database)| {
                Entities::new(router, &name, shards).in_database(is_in_database)
            })
        })
    }

    /// Returns a reference to an entity at once, for example to [post](Self::post) to it.
    ///
    /// If this node knows no entity type with this name and actor, the reference refuses all messages with
    /// [`Unavailable`](crate::AskError::Unavailable), and a handler that posts to it is undone. Both errors say why. A singleton has the
    /// name of its type as its id.
    pub fn entity<B: Registered>(&self, entity_type: &str, id: impl Into<EntityId>) -> EntityRef<B> {
        let id = id.into();
        EntityRef::new(route(self.system(), entity_type, B::NAME, &id), entity_type.into(), id)
    }

    /// Returns a singleton that any node has [started](super::Node::singleton). It waits and fails like [`entities`](Self::entities).
    pub fn singleton<B: Registered + FromId>(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<EntityRef<B>, NoEntity>> + Send + use<A, B> {
        let found = find(self.env().node(), name.to_owned(), B::NAME, true);
        found.map(|found| found.map(|(router, name, shards, _)| Entities::new(router, &name, shards).entity(name)))
    }

    /// Returns a topic of the cluster, as [`Node::topic`](super::Node::topic) does. It also fails if the actor does not run on a node.
    pub fn topic<M: WireMessage + Clone>(&self, name: &str) -> Result<ClusterTopic<M>, ClusterTopicError> {
        let node = self.env().node::<Inner>().ok_or(ClusterTopicError::NoNode)?;
        ClusterTopic::open(&node.hub, name)
    }
}

impl<A: Actor> Flow<'_, A> {
    /// Returns a reference to an entity, as [`Ctx::entity`] does. This is no step.
    pub fn entity<B: Registered>(&self, entity_type: &str, id: impl Into<EntityId>) -> EntityRef<B> {
        self.ctx().entity(entity_type, id)
    }
}

impl<A: Actor> Run<'_, A> {
    /// Returns a reference to an entity, as [`Ctx::entity`] does. This is no step.
    pub fn entity<B: Registered>(&self, entity_type: &str, id: impl Into<EntityId>) -> EntityRef<B> {
        self.0.entity(entity_type, id)
    }
}

/// The router of a node, the name and the number of shards of an entity type, and whether a database keeps its entities.
type Found = (Arc<Router>, String, u32, bool);

/// Waits until a node knows an entity type. This is not generic, so that it is compiled with casty.
fn find(
    node: Option<Arc<Inner>>,
    name: String,
    actor: &'static str,
    is_singleton: bool,
) -> BoxFuture<'static, Result<Found, NoEntity>> {
    let parts = node.map(|node| (node.core.router().clone(), node.entity_types.clone(), node.polls.clone()));
    async move {
        let (router, types, polls) = parts.ok_or(NoEntity::NoNode)?;
        let mut learned = types.learned();
        let is_unknown = || matches!(types.find(&name, actor), Err(NoEntity::Undeclared { .. }));
        if is_unknown() {
            let known_everywhere = async {
                while is_unknown() && learned.changed().await.is_ok() {}
                // The handler may pass a reference to another node at once.
                polls.wait_for_type(crate::codec::tag(&name)).await;
            };
            let _ = timeout(TYPE_WAIT_MAX, known_everywhere).await;
        }
        match types.find(&name, actor)? {
            found if found.single == is_singleton => Ok((router, name, found.shards, found.is_in_database)),
            found => Err(NoEntity::OtherKind { entity_type: name, is_singleton: found.single }),
        }
    }
    .boxed()
}

fn route(system: ActorSystem, entity_type: &str, actor: &str, id: &EntityId) -> Arc<dyn ByteTarget> {
    let routes = system.env().exchange().and_then(|exchange| exchange.entities()).ok_or(NoEntity::NoNode);
    let route = routes.and_then(|routes| routes.route(entity_type, actor, id));
    route.unwrap_or_else(|why| Arc::new(Unreachable { system, id: id.clone(), why }))
}

/// The route to an entity of a type that the node does not know.
struct Unreachable {
    system: ActorSystem,
    id: EntityId,
    why: NoEntity,
}

impl ByteTarget for Unreachable {
    fn poll_submit(
        &self,
        _: &mut Context<'_>,
        message: &mut Option<Outbound>,
        _: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>> {
        Poll::Ready(message.take().map_or(Ok(()), |message| self.try_submit(message)))
    }

    fn try_submit(&self, message: Outbound) -> Result<(), Rejected<Outbound>> {
        Err(Rejected::Unavailable { message: Some(message), reason: self.why.to_string() })
    }

    fn cancel(&self, _: u64) -> bool {
        true
    }

    fn env(&self) -> &Env {
        self.system.env()
    }

    fn name(&self) -> Option<&str> {
        Some(self.id.as_str())
    }

    fn export(&self, actor: &'static str) -> Result<Address, ExportError> {
        Err(ExportError::Unreachable { actor, why: self.why.to_string() })
    }

    fn refusal(&self) -> Option<String> {
        Some(self.why.to_string())
    }
}
