//! Names of actors. The meta group assigns them, and each node looks them up in its own copy.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OnceCell, oneshot, watch};
use tokio::time::{Instant, timeout_at};

use crate::actor::remote::{Address, Addressed, Naming};
use crate::actor::{ActorRef, LookupError, SpawnError};
use crate::base::{NodeId, NodeKey, deadline, label};
use crate::codec::decode;
use crate::codec::own::encode;
use crate::entity::EntityTypes;
use crate::node::cluster::meta::Names;
use crate::node::cluster::meta::{Command, Verdict};
use crate::node::cluster::proposals::Proposals;
use crate::node::core::Core;

/// How long a node tries to report its restart. A later caller tries again.
const FREE_MAX: Duration = Duration::from_secs(60);

/// How long a node tries to release a name. After that, it continues only if it knows that the name is taken.
const RELEASE_MAX: Duration = Duration::from_secs(60);

/// The names, as the actor system uses them. It holds the service weakly, because the service holds the system, which holds this value.
pub(crate) struct NodeNaming(pub(crate) Weak<NameService>);

impl Naming for NodeNaming {
    fn claim(&self, name: Arc<str>, address: Address) -> BoxFuture<'static, Result<(), SpawnError>> {
        let Some(names) = self.0.upgrade() else {
            let system = "the node".to_owned();
            return std::future::ready(Err(SpawnError::ShutDown { system })).boxed();
        };
        let (answer, answered) = oneshot::channel();
        let claimed = name.clone();
        let after = names.core.env().ask_timeout();
        // The proposal runs in its own task, because the cluster may accept it after the caller has stopped waiting.
        names.clone().core.tasks().spawn(async move {
            let register = Command::Register { name: name.clone(), address: address.clone() };
            let deadline = deadline(after);
            // The name may belong to an actor from an earlier run of this node.
            let _ = timeout_at(deadline, names.release_earlier_runs()).await;
            let verdict = match names.proposals.agree(&register, deadline).await {
                Some(Verdict::Agreed) => Ok(()),
                Some(Verdict::Taken { node }) => {
                    Err(SpawnError::NameTakenElsewhere { name: name.to_string(), node: node.to_string() })
                }
                _ => Err(SpawnError::NameUnavailable { name: name.to_string(), after }),
            };
            let may_be_registered = !matches!(verdict, Err(SpawnError::NameTakenElsewhere { .. }));
            // Without a caller, no actor would ever release the name.
            if answer.send(verdict).is_err() && may_be_registered {
                names.release_name(&name, address.number).await;
            }
        });
        let gone = move |_| SpawnError::NameUnavailable { name: claimed.to_string(), after };
        async move { answered.await.unwrap_or_else(|error| Err(gone(error))) }.boxed()
    }

    fn release(&self, name: &Arc<str>, number: u64) {
        if let Some(names) = self.0.upgrade() {
            let name = name.clone();
            let service = names.clone();
            names.core.tasks().spawn(async move { service.release_name(&name, number).await });
        }
    }

    fn released(&self, name: Arc<str>, node: Option<NodeKey>, number: u64) -> BoxFuture<'static, ()> {
        let names = self.0.upgrade().filter(|names| !names.core.readiness().is_stopping());
        async move {
            let Some(names) = names else { return };
            // The release is under way. This node may learn of it late, but the cluster decides in order.
            let release = Command::Unregister { name, node: node.unwrap_or(names.core.me()), number };
            names.proposals.agree(&release, deadline(names.core.env().ask_timeout())).await;
        }
        .boxed()
    }
}

/// Claims and releases names for the actors of this node, and finds the actors of other nodes.
pub(crate) struct NameService {
    core: Arc<Core>,
    proposals: Arc<Proposals>,
    assigned: Arc<Names>,
    entity_types: EntityTypes,
    /// Set when the cluster has released the names and machines of the node's earlier runs.
    released: OnceCell<()>,
}

impl NameService {
    pub(crate) fn new(core: Arc<Core>, proposals: Arc<Proposals>, entity_types: EntityTypes) -> Arc<Self> {
        Arc::new(Self { core, proposals, assigned: Arc::default(), entity_types, released: OnceCell::new() })
    }

    /// Returns the assigned names, as far as this node knows.
    pub(crate) fn assigned(&self) -> &Arc<Names> {
        &self.assigned
    }

    /// Asks the cluster to release what earlier runs of this incarnation had: names of actors, and state machines that have not
    /// begun. Returns whether the cluster has done so. After the first success, this method returns at once.
    pub(crate) async fn release_earlier_runs(&self) -> bool {
        if self.core.first_number() == 0 {
            return true;
        }
        let release = async || self.release_other_processes(Instant::now() + FREE_MAX).await.ok_or(());
        self.released.get_or_try_init(release).await.is_ok()
    }

    /// Returns `None` if the cluster has not decided by the deadline.
    async fn release_other_processes(&self, deadline: Instant) -> Option<()> {
        let node = self.core.me();
        self.proposals.agree(&Command::Restarted { node, below: self.core.first_number() }, deadline).await?;

        // If the folder was reverted to an earlier copy, actors with higher numbers have ended too.
        self.core.wait_until(deadline, || self.core.has_caught_up()).await.then_some(())?;
        for (name, number) in self.assigned.of_node(node) {
            if number >= self.core.first_number() && !self.core.system().has_assigned(number) {
                self.proposals.agree(&Command::Unregister { name, node, number }, deadline).await?;
            }
        }
        Some(())
    }

    async fn release_name(&self, name: &Arc<str>, number: u64) {
        let release = Command::Unregister { name: name.clone(), node: self.core.me(), number };
        while self.proposals.agree(&release, Instant::now() + RELEASE_MAX).await.is_none() {
            // Only a name that is known to be taken keeps its task, so that failed claims don't pile up during an outage.
            let address = self.assigned.get(name);
            if address.is_none_or(|address| (address.node, address.number) != (self.core.me(), number)) {
                return;
            }
            tracing::warn!(
                target: "casty::node::services::names",
                name = %label(&name),
                "cannot release the name of a stopped actor yet; it stays taken until the cluster answers"
            );
        }
    }
}

/// A look-up by name, which runs when you await it. [`Node::lookup`](crate::node::Node::lookup) returns it.
#[must_use = "nothing is looked up until it is awaited"]
pub struct Lookup<A> {
    names: Arc<NameService>,
    name: String,
    within: Duration,
    actor: PhantomData<fn() -> A>,
}

impl<A: Addressed> Lookup<A> {
    pub(crate) fn new(names: Arc<NameService>, name: String) -> Self {
        let within = names.core.env().ask_timeout();
        Self { names, name, within, actor: PhantomData }
    }

    /// Sets how long to wait for a name that does not exist yet. With zero, the look-up checks once. Default: the node's
    /// `ask_timeout`.
    pub fn within(mut self, time: Duration) -> Self {
        self.within = time;
        self
    }

    async fn find(self) -> Result<ActorRef<A>, LookupError> {
        let deadline = deadline(self.within);
        let mut changed = self.names.assigned.subscribe();
        loop {
            changed.borrow_and_update();
            match self.look() {
                Err(LookupError::NotFound { .. }) => {}
                found => return found,
            }
            if !matches!(timeout_at(deadline, changed.changed()).await, Ok(Ok(()))) {
                return self.look().map_err(|error| self.explain(error));
            }
        }
    }

    /// Corrects the error if the name is missing only because it is that of a singleton.
    fn explain(&self, error: LookupError) -> LookupError {
        let is_singleton = self.names.entity_types.find(&self.name, A::NAME).is_ok_and(|found| found.single);
        match error {
            LookupError::NotFound { name, .. } if is_singleton => LookupError::Singleton { name },
            error => error,
        }
    }

    /// Checks once: first the actors of this node, which may have local names, then the names of the cluster.
    fn look(&self) -> Result<ActorRef<A>, LookupError> {
        let name = self.name.as_str();
        let system = self.names.core.system();
        match system.lookup(name) {
            Err(LookupError::NotFound { .. }) => {}
            found => return found,
        }
        let missing = || LookupError::NotFound { name: name.to_owned(), system: system.name().to_owned() };
        let address =
            self.names.assigned.get(name).filter(|address| address.node != self.names.core.me()).ok_or_else(missing)?;
        if *address.actor != *A::NAME {
            let found = address.actor.to_string();
            return Err(LookupError::WrongType { name: name.to_owned(), expected: A::NAME, found });
        }
        let _inside = system.env().enter();
        let reference = encode(&address).ok().and_then(|address| decode(&address).ok());
        reference.ok_or_else(missing)
    }
}

impl<A: Addressed> IntoFuture for Lookup<A> {
    type Output = Result<ActorRef<A>, LookupError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.find())
    }
}

/// Watches which actor has a name. [`Node::watch_name`](crate::node::Node::watch_name) returns it.
pub struct NameWatch {
    names: Arc<NameService>,
    name: String,
    changed: watch::Receiver<()>,
    address: Option<Address>,
}

impl NameWatch {
    pub(crate) fn new(names: Arc<NameService>, name: String) -> Self {
        let changed = names.assigned.subscribe();
        let address = names.assigned.get(&name);
        Self { names, name, changed, address }
    }

    /// Returns the node whose actor has the name, or `None` while the name is free.
    pub fn node(&self) -> Option<NodeId> {
        let address = self.address.as_ref()?;
        self.names.core.name_of(address.node)
    }

    /// Waits until the name belongs to another actor or to none, and returns the node of the new actor. A new actor on the same
    /// node counts as a change.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, no change is lost: the next call returns it.
    pub fn changed(&mut self) -> BoxFuture<'_, Option<NodeId>> {
        async move {
            loop {
                self.changed.borrow_and_update();
                let now = self.names.assigned.get(&self.name);
                if now != self.address {
                    self.address = now;
                    return self.node();
                }
                // The node keeps the sender, and `self` keeps the node.
                if self.changed.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        }
        .boxed()
    }
}

impl fmt::Debug for NameWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NameWatch").field("name", &self.name).field("node", &self.node()).finish()
    }
}
