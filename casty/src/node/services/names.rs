//! Names of actors. The meta group assigns them, and each node looks them up in its own copy.

use std::collections::BTreeMap;
use std::fmt;
use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use crate::actor::remote::{Address, Addressed, Naming};
use crate::actor::{ActorRef, LookupError, SpawnError};
use crate::base::{CollectTree, NodeId, NodeKey, deadline, label};
use crate::codec::{decode, encode};
use crate::node::cluster::meta::{Command, Verdict};
use crate::node::inner::Inner;

/// How long a node tries to release a name. After that, the name is free when the node leaves the cluster or starts again.
const RELEASE_MAX: Duration = Duration::from_secs(60);

/// The assigned names, as far as this node knows.
pub(crate) struct Names {
    assigned: RwLock<BTreeMap<Arc<str>, Address>>,
    changed: watch::Sender<()>,
}

impl Default for Names {
    fn default() -> Self {
        Self { assigned: RwLock::default(), changed: watch::Sender::new(()) }
    }
}

impl Names {
    /// Records that an actor has a name, or with `None` that the name is free.
    pub(crate) fn set(&self, name: Arc<str>, address: Option<Address>) {
        let mut assigned = self.assigned.write();
        match address {
            Some(address) => assigned.insert(name, address),
            None => assigned.remove(&name),
        };
        drop(assigned);
        self.changed.send_replace(());
    }

    /// Replaces all names.
    pub(crate) fn replace(&self, names: impl IntoIterator<Item = (Arc<str>, Address)>) {
        *self.assigned.write() = names.into_iter().collect_tree();
        self.changed.send_replace(());
    }

    /// Returns a receiver that is notified when a name is assigned or released.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Returns the address of the actor that has a name.
    pub(crate) fn get(&self, name: &str) -> Option<Address> {
        self.assigned.read().get(name).cloned()
    }
}

/// Claims and releases names for the actors of this node. It holds the node weakly, because the node holds its actor
/// system, which holds this value.
pub(crate) struct NodeNaming(pub(crate) Weak<Inner>);

impl Naming for NodeNaming {
    fn claim(&self, name: Arc<str>, address: Address) -> BoxFuture<'static, Result<(), SpawnError>> {
        let Some(inner) = self.0.upgrade() else {
            let system = "the node".to_owned();
            return std::future::ready(Err(SpawnError::ShutDown { system })).boxed();
        };
        let (answer, answered) = oneshot::channel();
        let (claimed, after) = (name.clone(), inner.core.env().ask_timeout());
        // The proposal runs in its own task, because the cluster may accept it after the caller has stopped waiting.
        inner.clone().core.tasks().spawn(async move {
            let register = Command::Register { name: name.clone(), address: address.clone() };
            let deadline = deadline(after);
            // The name may belong to an actor from an earlier run of this node.
            let _ = timeout_at(deadline, inner.release_earlier_runs()).await;
            let verdict = match inner.proposals.agree(&register, deadline).await {
                Some(Verdict::Agreed) => Ok(()),
                Some(Verdict::Taken { node }) => {
                    Err(SpawnError::NameTakenElsewhere { name: name.to_string(), node: node.to_string() })
                }
                _ => Err(SpawnError::NameUnavailable { name: name.to_string(), after }),
            };
            let may_be_registered = !matches!(verdict, Err(SpawnError::NameTakenElsewhere { .. }));
            if answer.send(verdict).is_err() && may_be_registered {
                inner.release_name(&name, address.number).await;
            }
        });
        let gone = move |_| SpawnError::NameUnavailable { name: claimed.to_string(), after };
        async move { answered.await.unwrap_or_else(|error| Err(gone(error))) }.boxed()
    }

    fn release(&self, name: &Arc<str>, number: u64) {
        if let Some(inner) = self.0.upgrade() {
            let name = name.clone();
            let node = inner.clone();
            inner.core.tasks().spawn(async move { node.release_name(&name, number).await });
        }
    }

    fn released(&self, name: Arc<str>, node: Option<NodeKey>, number: u64) -> BoxFuture<'static, ()> {
        let inner = self.0.upgrade().filter(|inner| !inner.core.readiness().is_stopping());
        async move {
            let Some(inner) = inner else { return };
            // The release is under way. This node may learn of it late, but the cluster decides in order.
            let release = Command::Unregister { name, node: node.unwrap_or(inner.core.me()), number };
            inner.proposals.agree(&release, deadline(inner.core.env().ask_timeout())).await;
        }
        .boxed()
    }
}

impl Inner {
    async fn release_name(&self, name: &Arc<str>, number: u64) {
        let release = Command::Unregister { name: name.clone(), node: self.core.me(), number };
        if self.proposals.agree(&release, Instant::now() + RELEASE_MAX).await.is_none() {
            tracing::warn!(name = %label(&name), "cannot release the name of a stopped actor; it stays taken until this node leaves or restarts");
        }
    }
}

/// A look-up by name, which runs when you await it. [`Node::lookup`](crate::node::Node::lookup) returns it.
#[must_use = "nothing is looked up until it is awaited"]
pub struct Lookup<A> {
    inner: Arc<Inner>,
    name: String,
    within: Duration,
    actor: PhantomData<fn() -> A>,
}

impl<A: Addressed> Lookup<A> {
    pub(crate) fn new(inner: Arc<Inner>, name: String) -> Self {
        let within = inner.core.env().ask_timeout();
        Self { inner, name, within, actor: PhantomData }
    }

    /// Sets how long to wait for a name that does not exist yet. With zero, the look-up checks once. Default: the node's
    /// `ask_timeout`.
    pub fn within(mut self, time: Duration) -> Self {
        self.within = time;
        self
    }

    async fn find(self) -> Result<ActorRef<A>, LookupError> {
        let deadline = deadline(self.within);
        let mut changed = self.inner.names.subscribe();
        loop {
            changed.borrow_and_update();
            match self.look() {
                Err(LookupError::NotFound { .. }) => {}
                found => return found,
            }
            if !matches!(timeout_at(deadline, changed.changed()).await, Ok(Ok(()))) {
                return self.look();
            }
        }
    }

    /// Checks once: first the actors of this node, which may have local names, then the names of the cluster.
    fn look(&self) -> Result<ActorRef<A>, LookupError> {
        let (name, system) = (self.name.as_str(), self.inner.core.system());
        match system.lookup(name) {
            Err(LookupError::NotFound { .. }) => {}
            found => return found,
        }
        let missing = || LookupError::NotFound { name: name.to_owned(), system: system.name().to_owned() };
        let address =
            self.inner.names.get(name).filter(|address| address.node != self.inner.core.me()).ok_or_else(missing)?;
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
    inner: Arc<Inner>,
    name: String,
    changed: watch::Receiver<()>,
    address: Option<Address>,
}

impl NameWatch {
    pub(crate) fn new(inner: Arc<Inner>, name: String) -> Self {
        let changed = inner.names.subscribe();
        let address = inner.names.get(&name);
        Self { inner, name, changed, address }
    }

    /// Returns the node whose actor has the name, or `None` while the name is free.
    pub fn node(&self) -> Option<NodeId> {
        let address = self.address.as_ref()?;
        self.inner.core.topology()?.nodes().get(&address.node).map(|entry| entry.id.clone())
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
                let now = self.inner.names.get(&self.name);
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
