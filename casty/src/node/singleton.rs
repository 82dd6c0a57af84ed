//! Starts singletons: entity types with one entity, which runs without being called.

use std::marker::PhantomData;
use std::sync::Arc;

use super::inner::Inner;
use crate::actor::{FromId, Registered};
use crate::entity::{Acknowledge, Declaration, Entities, EntityOptions, EntityRef, EntityTypeError};

/// Starts a singleton. [`Node::singleton`](super::Node::singleton) returns it.
#[must_use = "nothing is started until `.start()` is awaited"]
pub struct StartSingleton<A> {
    inner: Arc<Inner>,
    name: String,
    options: EntityOptions,
    needs: Vec<String>,
    store: Option<String>,
    actor: PhantomData<fn() -> A>,
}

// As with `StartEntities`, only `Node::singleton` has the full bounds on `A`.
impl<A: Registered + FromId> StartSingleton<A> {
    pub(super) fn new(inner: Arc<Inner>, name: String) -> Self {
        Self { inner, name, options: EntityOptions::default(), needs: Vec::new(), store: None, actor: PhantomData }
    }

    /// Sets when requests that change the singleton are acknowledged, as
    /// [`StartEntities::acknowledge`](super::StartEntities::acknowledge) does.
    pub fn acknowledge(mut self, acknowledge: Acknowledge) -> Self {
        self.options.acknowledge = Some(acknowledge);
        self
    }

    /// Stores the state in a store outside the cluster, as [`StartEntities::stored_in`](super::StartEntities::stored_in) does.
    pub fn stored_in(mut self, store: impl Into<String>) -> Self {
        self.store = Some(store.into());
        self
    }

    /// Runs the singleton only on nodes that have a value of this type, as [`StartEntities::needs`](super::StartEntities::needs) does.
    pub fn needs<T: Send + Sync + 'static>(mut self) -> Self {
        self.needs.push(std::any::type_name::<T>().to_owned());
        self
    }

    /// Declares the singleton in the whole cluster, waits until the cluster has agreed, and returns a reference to it.
    ///
    /// Every node may start the singleton, and the cluster still has only one instance. The instance runs on the node that
    /// leads its group, even if nobody calls it. When that node stops or leaves, another node takes over.
    pub async fn start(self) -> Result<EntityRef<A>, EntityTypeError> {
        let Self { inner, name, options, needs, store, .. } = self;
        let (actor, state) = (A::NAME.to_owned(), Vec::new());
        let declaration = Declaration { name, actor, shards: 1, single: true, store, state };
        let name = inner.start_type(declaration, options, needs).await?;
        Ok(Entities::<A>::new(inner.router.clone(), &name, 1).entity(name))
    }
}
