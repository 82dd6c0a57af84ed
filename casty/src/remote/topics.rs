//! Topics of the whole cluster: which nodes have subscribers, and how published messages reach them.

use std::any::{Any, type_name};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::hub::Hub;
use super::protocol::{Published, RemoteMessage};
use crate::actor::remote::ClusterTopicError;
use crate::actor::{DeadReason, Failure, Topic, WireMessage};
use crate::base::{NodeKey, StableMap, label, line};
use crate::net::wire::Kind;

/// The largest number of topics for which one node can have subscribers. A node also remembers this many for each other node.
const TOPICS_MAX: usize = 1 << 12;

/// The number of announced topics from which a node looks for those whose subscribers have all stopped.
const FIRST_WITHDRAWAL_AT: usize = 64;

/// The longest name of a topic, in bytes.
const TOPIC_NAME_BYTES_MAX: usize = 255;

/// The cluster topics, as one node knows them.
#[derive(Default)]
pub(super) struct Topics {
    state: Mutex<State>,
    /// Held from a change until its message is queued, so that other nodes get the changes in order.
    announcing: Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The topics of this node, by name: those with subscribers, and those that the program has a handle of.
    ours: BTreeMap<Arc<str>, LocalTopic>,
    /// When there are this many topics, those without handles and subscribers are removed.
    sweep_at: usize,
    /// The number of topics that are announced to the other nodes.
    announced: usize,
    /// When this many are announced, those whose subscribers have all stopped are withdrawn.
    withdraw_at: usize,
    /// The other nodes that have subscribers, by topic.
    subscribed_nodes: BTreeMap<Arc<str>, BTreeSet<NodeKey>>,
    /// The number of these topics for each node.
    topic_counts: StableMap<NodeKey, usize>,
}

struct LocalTopic {
    deliver: Arc<dyn Deliver>,
    /// Whether the other nodes were notified that this node has subscribers.
    announced: bool,
}

/// A topic of this node, without its message type.
trait Deliver: Send + Sync {
    /// Decodes a message and publishes it to the subscribers of this node. The error is a text for the log.
    fn deliver(&self, tag: u32, body: &[u8]) -> Result<(), String>;
    fn subscribers(&self) -> usize;
    /// Returns whether the topic has neither subscribers nor handles.
    fn is_idle(&self) -> bool;
    fn message_type(&self) -> &'static str;
    fn topic(&self) -> &(dyn Any + Send + Sync);
}

impl<M: WireMessage + Clone> Deliver for Topic<M> {
    fn deliver(&self, tag: u32, body: &[u8]) -> Result<(), String> {
        if tag != M::TAG {
            return Err(format!("the message is not a `{}`", type_name::<M>()));
        }
        // `Deserialize` is the user's code.
        match catch_unwind(AssertUnwindSafe(|| M::decode(body))) {
            Ok(Ok(msg)) => {
                self.publish(msg);
                Ok(())
            }
            Ok(Err(error)) => Err(error.to_string()),
            Err(panic) => Err(format!("decoding the message panicked: {}", Failure::from_panic(panic).reason)),
        }
    }

    fn subscribers(&self) -> usize {
        self.living()
    }

    fn is_idle(&self) -> bool {
        Topic::is_idle(self)
    }

    fn message_type(&self) -> &'static str {
        type_name::<M>()
    }

    fn topic(&self) -> &(dyn Any + Send + Sync) {
        self
    }
}

impl Topics {
    /// Returns the topic with this name on this node, and creates it if it does not exist.
    fn open<M: WireMessage + Clone>(&self, name: &str) -> Result<Topic<M>, ClusterTopicError> {
        if name.len() > TOPIC_NAME_BYTES_MAX {
            return Err(ClusterTopicError::Name { bytes: name.len(), max: TOPIC_NAME_BYTES_MAX });
        }
        let mut state = self.state.lock();
        if let Some(ours) = state.ours.get(name) {
            let (expected, found) = (type_name::<M>(), ours.deliver.message_type());
            let wrong = || ClusterTopicError::WrongType { name: name.to_owned(), expected, found };
            return ours.deliver.topic().downcast_ref::<Topic<M>>().cloned().ok_or_else(wrong);
        }
        if state.announced >= TOPICS_MAX {
            return Err(ClusterTopicError::TooMany { max: TOPICS_MAX });
        }
        if state.ours.len() >= state.sweep_at {
            state.ours.retain(|_, ours| ours.announced || !ours.deliver.is_idle());
            state.sweep_at = (2 * state.ours.len()).max(TOPICS_MAX);
        }
        let topic = Topic::<M>::new(name.into());
        state.ours.insert(name.into(), LocalTopic { deliver: Arc::new(topic.clone()), announced: false });
        Ok(topic)
    }

    /// Returns the other nodes that have subscribers.
    fn subscribed_nodes(&self, name: &str) -> Vec<NodeKey> {
        self.state.lock().subscribed_nodes.get(name).map(|nodes| nodes.iter().copied().collect()).unwrap_or_default()
    }

    /// Sends all topics of this node that have subscribers to a node whose link came up.
    pub(super) fn announce_all(&self, hub: &Hub, to: NodeKey) {
        let _in_order = self.announcing.lock();
        let state = self.state.lock();
        let all = state.ours.iter().filter(|(_, ours)| ours.announced).map(|(name, _)| name.to_string()).collect();
        drop(state);
        hub.send_message(to, &RemoteMessage::Topics { all });
    }

    /// Replaces the topics for which a node has subscribers.
    pub(super) fn announced(&self, node: NodeKey, all: Vec<String>) {
        self.forget(node);
        all.iter().for_each(|topic| self.add_node(node, topic));
    }

    /// Records that a node has subscribers of a topic.
    pub(super) fn add_node(&self, node: NodeKey, topic: &str) {
        let State { subscribed_nodes, topic_counts, .. } = &mut *self.state.lock();
        if subscribed_nodes.get(topic).is_some_and(|nodes| nodes.contains(&node)) {
            return;
        }

        let count = topic_counts.entry(node).or_default();
        if topic.len() > TOPIC_NAME_BYTES_MAX || *count >= TOPICS_MAX {
            return tracing::warn!(
                target: "casty::remote::topics",
                node = %label(&node),
                "ignored the subscribers of another node: the topic name is too long, or there are too many topics"
            );
        }
        *count += 1;
        subscribed_nodes.entry(topic.into()).or_default().insert(node);
    }

    /// Records that a node no longer has subscribers of a topic.
    pub(super) fn remove_node(&self, node: NodeKey, topic: &str) {
        let State { subscribed_nodes, topic_counts, .. } = &mut *self.state.lock();
        let Some(nodes) = subscribed_nodes.get_mut(topic) else { return };
        if nodes.remove(&node) {
            topic_counts.entry(node).and_modify(|count| *count -= 1);
        }
        if nodes.is_empty() {
            subscribed_nodes.remove(topic);
        }
    }

    /// Removes a node from all topics, because it is lost or announces its topics again.
    pub(super) fn forget(&self, node: NodeKey) {
        let mut state = self.state.lock();
        state.topic_counts.remove(&node);
        state.subscribed_nodes.retain(|_, nodes| {
            nodes.remove(&node);
            !nodes.is_empty()
        });
    }
}

impl State {
    /// Checks whether this node has subscribers of a topic. Returns the messages for the other nodes if this has changed.
    fn subscription_change(&mut self, name: &str) -> Vec<RemoteMessage> {
        let Some(topic) = self.ours.get_mut(name) else { return Vec::new() };
        let has_subscribers = topic.deliver.subscribers() > 0;
        if topic.announced == has_subscribers {
            return Vec::new();
        }
        if !has_subscribers {
            topic.announced = false;
            self.announced -= 1;
            return vec![RemoteMessage::Deaf { topic: name.to_owned() }];
        }

        let mut messages = if self.announced >= self.withdraw_at { self.withdraw_abandoned() } else { Vec::new() };
        if self.announced >= TOPICS_MAX {
            tracing::warn!(
                target: "casty::remote::topics",
                topic = %label(&name),
                "the subscribers of a topic get no messages from other nodes: this node has subscribers of too many topics"
            );
        } else if let Some(topic) = self.ours.get_mut(name) {
            topic.announced = true;
            self.announced += 1;
            messages.push(RemoteMessage::Hears { topic: name.to_owned() });
        }
        messages
    }

    /// Withdraws the topics whose subscribers have all stopped, and returns the messages for the other nodes. Otherwise a node
    /// notices that only at the next message of the topic, which may never come.
    fn withdraw_abandoned(&mut self) -> Vec<RemoteMessage> {
        let mut messages = Vec::new();
        for (name, topic) in &mut self.ours {
            if topic.announced && topic.deliver.subscribers() == 0 {
                topic.announced = false;
                messages.push(RemoteMessage::Deaf { topic: name.to_string() });
            }
        }

        self.announced -= messages.len();
        self.withdraw_at = (2 * self.announced).clamp(FIRST_WITHDRAWAL_AT, TOPICS_MAX);
        messages
    }
}

/// A cluster topic on one node.
pub(crate) struct Shared<M> {
    pub(crate) local: Topic<M>,
    pub(crate) hub: Arc<Hub>,
}

impl<M: WireMessage + Clone> Shared<M> {
    /// Opens the topic with this name.
    pub(crate) fn open(hub: &Arc<Hub>, name: &str) -> Result<Self, ClusterTopicError> {
        let mut opened = hub.topics.open(name);
        if let Err(ClusterTopicError::TooMany { .. }) = opened {
            announce(hub, State::withdraw_abandoned);
            opened = hub.topics.open(name);
        }
        Ok(Self { local: opened?, hub: Arc::clone(hub) })
    }

    /// Returns how many other nodes have subscribers, as far as this node knows.
    pub(crate) fn nodes(&self) -> usize {
        self.hub.topics.subscribed_nodes(self.local.name()).len()
    }

    /// Updates the other nodes after subscribers were added or removed.
    pub(crate) fn changed(&self) {
        announce_change(&self.hub, self.local.name());
    }

    /// Sends a message to every other node with subscribers. Returns to how many nodes it was sent.
    pub(crate) fn send(&self, msg: &M) -> usize {
        let nodes = self.hub.topics.subscribed_nodes(self.local.name());
        if nodes.is_empty() {
            return 0;
        }
        let mut body = Vec::new();
        if let Err(error) = msg.encode(&mut body) {
            tracing::error!(
                target: "casty::remote::topics",
                topic = %label(&self.local.name()),
                error = %line(&error),
                "cannot encode a published message for other nodes"
            );
            return 0;
        }
        let published = Published { topic: self.local.name(), tag: M::TAG };
        let sent = nodes.into_iter().filter(|node| {
            let sent = self.hub.links().send(*node, Kind::TOPIC, &mut |out| published.encode(&body, out));
            if let Err(error) = &sent {
                let letters = self.hub.env().dead_letters();
                letters.record(DeadReason::Unavailable, type_name::<M>(), || format!("topic on {node}: {error}"));
            }
            sent.is_ok()
        });
        sent.count()
    }
}

/// Notifies the other nodes if this node has got its first subscriber or lost its last one.
fn announce_change(hub: &Hub, name: &str) {
    announce(hub, |state| state.subscription_change(name));
}

/// Makes a change, and sends its messages to the other nodes.
fn announce(hub: &Hub, change: impl FnOnce(&mut State) -> Vec<RemoteMessage>) {
    let _in_order = hub.topics.announcing.lock();
    let messages = change(&mut hub.topics.state.lock());
    for message in messages {
        for node in hub.links().members() {
            hub.send_message(node, &message);
        }
    }
}

/// Handles a message that was published on another node.
pub(super) fn published(hub: &Hub, from: NodeKey, published: &Published<'_>, body: &Bytes) {
    let Published { topic, tag } = published;
    let ours = hub.topics.state.lock().ours.get(*topic).map(|ours| Arc::clone(&ours.deliver));
    let Some(deliver) = ours else {
        return tracing::debug!(
            target: "casty::remote::topics",
            from = %label(&from),
            topic = %label(&topic),
            "dropped a published message: this node does not know the topic"
        );
    };
    let inside = hub.env().enter();
    let delivered = deliver.deliver(*tag, body);
    drop(inside);
    if let Err(why) = delivered {
        tracing::warn!(
            target: "casty::remote::topics",
            from = %label(&from),
            topic = %label(&topic),
            why = %line(&why),
            "dropped a published message: cannot decode it"
        );
    }
    if deliver.subscribers() == 0 {
        announce_change(hub, topic);
    }
}
