//! Topics for the whole cluster.

use std::fmt;
use std::sync::Arc;

use super::Node;
use crate::actor::remote::ClusterTopicError;
use crate::actor::{ActorRef, Handles, TopicStream, WireMessage};
use crate::remote::{Hub, SharedTopic};

/// A topic for the whole cluster: any node can publish messages of one type, and subscribers on every node get a copy.
///
/// [`Topic`](crate::Topic) is the counterpart for one node. Each [`Node::topic`] call creates a new handle of the topic.
///
/// Each copy arrives at most once, and copies from one publisher arrive in the order of publication. One frame goes to each
/// node with subscribers. If the link to a node is down or full, that node misses the message, which becomes a dead letter
/// here. A new subscriber on another node gets no messages until this node has been notified of it.
pub struct ClusterTopic<M>(Arc<SharedTopic<M>>);

/// How many subscribers and nodes a published message has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reached {
    /// The subscribers on this node that got a copy.
    pub here: usize,
    /// The other nodes with subscribers for which a copy was queued.
    pub nodes: usize,
}

impl Node {
    /// Returns the topic with this name, on which any node can publish messages of type `M`. It is independent of a topic with
    /// the same name in this node's [actor system](crate::ActorSystem::topic).
    ///
    /// ```no_run
    /// # use casty::prelude::*;
    /// # #[message] #[derive(Clone)] struct Price(u64);
    /// # struct Display;
    /// # #[actor] impl Display { #[handler] fn price(&mut self, _: Price) {} }
    /// # async fn example(node: casty::cluster::Node, display: ActorRef<Display>) -> Result<(), BoxError> {
    /// let prices = node.topic::<Price>("prices")?;
    /// prices.subscribe(&display);
    /// prices.publish(Price(7));
    /// # Ok(()) }
    /// ```
    pub fn topic<M: WireMessage + Clone>(&self, name: &str) -> Result<ClusterTopic<M>, ClusterTopicError> {
        ClusterTopic::open(&self.inner.hub, name)
    }
}

impl<M: WireMessage + Clone> ClusterTopic<M> {
    pub(super) fn open(hub: &Arc<Hub>, name: &str) -> Result<Self, ClusterTopicError> {
        Ok(Self(Arc::new(SharedTopic::open(hub, name)?)))
    }

    /// Returns the name of the topic.
    pub fn name(&self) -> &str {
        self.0.local.name()
    }

    /// Sends a copy to every subscriber in the cluster, without waiting.
    ///
    /// In an entity's handler, the message is published when the changes of the handler are committed. The result is then
    /// empty, because the subscribers are not known yet.
    pub fn publish(&self, msg: M) -> Reached {
        let topic = Arc::clone(&self.0);
        crate::actor::scope::publish(self.name(), msg, move |msg| {
            let nodes = topic.send(&msg);
            Reached { here: topic.local.publish(msg), nodes }
        })
        .unwrap_or_default()
    }

    /// Subscribes an actor to messages that are published from now on, until it stops. Returns `false` if it was already
    /// subscribed. The topic does not keep the actor alive. [`Topic::subscribe`](crate::Topic::subscribe) says how long the subscription of an
    /// entity lasts.
    pub fn subscribe<A: Handles<M>>(&self, actor: &ActorRef<A>) -> bool {
        let fresh = self.0.local.subscribe(actor);
        self.0.changed();
        fresh
    }

    /// Returns the messages that are published from now on as a stream, as [`Topic::stream`](crate::Topic::stream) does.
    pub fn stream(&self, capacity: usize) -> TopicStream<M> {
        let stream = self.0.local.stream(capacity);
        self.0.changed();
        stream
    }

    /// Unsubscribes an actor. Returns `false` if it was not subscribed.
    pub fn unsubscribe<A: Handles<M>>(&self, actor: &ActorRef<A>) -> bool {
        let known = self.0.local.unsubscribe(actor);
        self.0.changed();
        known
    }

    /// Returns the number of subscribed actors on this node. It includes actors that have stopped since the last message.
    pub fn subscribers(&self) -> usize {
        self.0.local.subscribers()
    }

    /// Returns the number of other nodes with subscribers, as far as this node knows.
    pub fn nodes(&self) -> usize {
        self.0.nodes()
    }
}

impl<M> Clone for ClusterTopic<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: WireMessage + Clone> fmt::Debug for ClusterTopic<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterTopic<{}>({:?})", std::any::type_name::<M>(), self.name())
    }
}
