//! Starts singletons: entity types with one entity, which runs without being called.

use std::marker::PhantomData;
use std::sync::Arc;

use super::Node;
use super::services::entity_types::{Declarations, StartType};
use crate::actor::{FromId, Registered};
use crate::base::NodeId;
use crate::entity::{Acknowledge, Entities, EntityRef, EntityTypeError, home_of};

impl Node {
    /// Returns the node that runs the [singleton](Self::singleton) with this name, as far as this node knows.
    ///
    /// Returns `None` if this node knows no such singleton, or no leader of its group. The singleton can move at any time, so the
    /// result may be outdated. Calls find the singleton without it.
    pub fn singleton_node(&self, name: &str) -> Option<NodeId> {
        self.inner.entity_types.named(name).filter(|declaration| declaration.single)?;
        let router = self.inner.core.router();
        self.inner.core.name_of(router.leader_at(home_of(name, 0, name, router.families()?))?.leader.node)
    }
}

/// Starts a singleton. [`Node::singleton`](super::Node::singleton) returns it.
#[must_use = "nothing is started until `.start()` is awaited"]
pub struct StartSingleton<A> {
    start: Box<StartType>,
    actor: PhantomData<fn() -> A>,
}

// As with `StartEntities`, only `Node::singleton` has the full bounds on `A`.
impl<A: Registered + FromId> StartSingleton<A> {
    pub(super) fn new(declarations: Arc<Declarations>, name: String) -> Self {
        Self { start: StartType::new(declarations, name, 1), actor: PhantomData }
    }

    /// Sets when requests that change the singleton are acknowledged, as
    /// [`StartEntities::acknowledge`](super::StartEntities::acknowledge) does.
    pub fn acknowledge(mut self, acknowledge: Acknowledge) -> Self {
        self.start.options.acknowledge = Some(acknowledge);
        self
    }

    /// Stores the state in a store outside the cluster, as [`StartEntities::stored_in`](super::StartEntities::stored_in) does.
    pub fn stored_in(mut self, store: impl Into<String>) -> Self {
        self.start.store = Some(store.into());
        self
    }

    /// Runs the singleton only on nodes that have a value of this type, as [`StartEntities::needs`](super::StartEntities::needs) does.
    pub fn needs<T: Send + Sync + 'static>(mut self) -> Self {
        self.start.needs.push(std::any::type_name::<T>().to_owned());
        self
    }

    /// Declares the singleton in the whole cluster, waits until the cluster has agreed, and returns a reference to it.
    ///
    /// Every node may start the singleton, and the cluster still has only one instance. The instance runs on the node that
    /// leads its group, even if nobody calls it. When that node stops or leaves, another node takes over.
    pub async fn start(self) -> Result<EntityRef<A>, EntityTypeError> {
        let (router, name) = self.start.run(A::NAME, true).await?;
        Ok(Entities::<A>::new(router, &name, 1).entity(name))
    }
}
