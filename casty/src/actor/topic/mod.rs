//! Topics: publish and subscribe by name and message type.

pub(super) mod stream;

use std::any::{Any, type_name};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use self::stream::TopicStream;
use super::error::TopicError;
use super::life::cell::Cell;
use super::scope::{self, Held, Lifetime};
use super::system::dead_letters::DeadReason;
use super::{ActorId, ActorRef, ActorTarget, Handles, Message, Port, Rejected, RemoteTarget, Target};
use crate::base::StableMap;

/// A named topic for messages of one type. Every subscriber gets a copy of each published message.
///
/// A subscriber gets the messages of one publisher in the order in which they were published. Publishing never waits. If the
/// mailbox of a subscriber is full, its [`Overflow`](super::Overflow) setting decides what happens. By default the
/// subscriber misses the message, which goes to dead letters with a warning in the log.
pub struct Topic<M>(Arc<Inner<M>>);

struct Inner<M> {
    name: Arc<str>,
    /// In the order in which they subscribed. The whole list is replaced on each change, so no lock is held while messages
    /// are delivered.
    subscribers: Mutex<Arc<Vec<Entry<M>>>>,
}

type Entry<M> = (ActorId, Box<dyn Subscriber<M>>);

impl<M: Message + Clone> Topic<M> {
    pub(crate) fn new(name: Arc<str>) -> Self {
        Self(Arc::new(Inner { name, subscribers: Mutex::default() }))
    }

    /// Returns the name of the topic.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Sends a copy to every subscriber. Returns how many subscribers accepted it.
    ///
    /// In an entity's handler, the message is published after the handler's changes are committed. The returned number is
    /// then the number of subscribers, or 0 if the handler has sent too many messages.
    pub fn publish(&self, msg: M) -> usize {
        if !scope::is_nested() {
            return self.deliver(msg);
        }
        let later = |(topic, msg): (Self, M)| -> Held {
            Box::new(move || {
                topic.deliver(msg);
                Box::pin(std::future::ready(()))
            })
        };
        if scope::hold((self.clone(), msg), later).is_err() {
            scope::warn_of_unpublished(self.name());
            return 0;
        }
        self.subscribers()
    }

    fn deliver(&self, msg: M) -> usize {
        let subscribers = Arc::clone(&self.0.subscribers.lock());
        let (mut taken, mut any_stopped) = (0, false);
        for (_, subscriber) in subscribers.iter() {
            match subscriber.deliver(msg.clone()) {
                Delivered::Taken => taken += 1,
                Delivered::Missed => {}
                Delivered::Stopped => any_stopped = true,
            }
        }
        if any_stopped {
            update_subscribers(self.0.subscribers.lock(), |(_, subscriber)| !subscriber.has_stopped(), None);
        }
        taken
    }

    /// Subscribes the actor to the messages that are published from now on, until it stops. Returns `false` if it is already
    /// subscribed.
    ///
    /// The topic does not keep the actor running. If an entity subscribes itself, the subscription ends when the entity leaves memory or
    /// moves to another node, so do that in `on_start`. A subscription that others make for an entity stays, and its messages start the entity.
    pub fn subscribe<A: Handles<M>>(&self, actor: &ActorRef<A>) -> bool {
        let id = actor.id();
        let new: Box<dyn Subscriber<M>> = match actor.target() {
            ActorTarget::Local(local) => Box::new(Arc::downgrade(local.cell())),
            ActorTarget::Remote(remote) => Box::new(Arc::clone(remote)),
        };
        self.add(id.clone(), new, scope::current().and_then(|scope| scope.lifetime_of(A::NAME, &id)))
    }

    /// Adds a subscriber. With a `lifetime`, the subscription ends with an instance of an entity.
    fn add(&self, id: ActorId, subscriber: Box<dyn Subscriber<M>>, lifetime: Option<Lifetime>) -> bool {
        let subscribers = self.0.subscribers.lock();
        let old = subscribers.iter().find(|(other, subscriber)| *other == id && !subscriber.has_stopped());
        let is_new = old.is_none();
        if old.is_none_or(|(_, old)| old.is_of_instance() && lifetime.is_none()) {
            let new = match lifetime {
                Some(has_ended) => Box::new(OfInstance { subscriber, has_ended }),
                None => subscriber,
            };
            let stays = |(other, subscriber): &Entry<M>| *other != id && !subscriber.has_stopped();
            update_subscribers(subscribers, stays, Some((id.clone(), new)));
        }
        is_new
    }

    /// Returns the messages that are published from now on as a stream. It holds up to `capacity` messages that were not read yet. When it
    /// is full, it [misses](TopicStream::missed) messages, because publishing never waits.
    ///
    /// ```
    /// # use casty::prelude::*;
    /// #[message]
    /// #[derive(Clone, Debug, PartialEq)]
    /// struct Price(u64);
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), BoxError> {
    /// let system = ActorSystem::new("prices");
    /// let prices = system.topic::<Price>("prices")?;
    /// let mut stream = prices.stream(100);
    /// prices.publish(Price(7));
    /// assert_eq!(stream.next().await, Some(Price(7)));
    /// # Ok(())
    /// # }
    /// ```
    pub fn stream(&self, capacity: usize) -> TopicStream<M> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let (subscriber, stream) = TopicStream::new(capacity);
        // No system has this id, so no actor has the id of a stream.
        let id = ActorId::local("a stream", None, u64::MAX, NEXT.fetch_add(1, Ordering::Relaxed));
        let subscribers = self.0.subscribers.lock();
        update_subscribers(subscribers, |(_, subscriber)| !subscriber.has_stopped(), Some((id, Box::new(subscriber))));
        stream
    }

    /// Unsubscribes the actor. Returns `false` if it was not subscribed.
    pub fn unsubscribe<A: Handles<M>>(&self, actor: &ActorRef<A>) -> bool {
        let id = actor.id();
        let subscribers = self.0.subscribers.lock();
        let known = subscribers.iter().any(|(other, _)| *other == id);
        if known {
            update_subscribers(subscribers, |(other, _)| *other != id, None);
        }
        known
    }

    /// Returns the number of subscribers that are still running.
    pub(crate) fn living(&self) -> usize {
        self.0.subscribers.lock().iter().filter(|(_, subscriber)| !subscriber.has_stopped()).count()
    }

    /// Returns whether the topic has no running subscribers, and no reference to it exists except this one.
    pub(crate) fn is_idle(&self) -> bool {
        Arc::strong_count(&self.0) == 1 && self.living() == 0
    }

    /// Returns the number of subscribers. This includes actors that have stopped since the last message.
    pub fn subscribers(&self) -> usize {
        self.0.subscribers.lock().len()
    }
}

/// Removes the subscribers that `keep` rejects, and adds a new one. The old list is dropped after the lock is released.
fn update_subscribers<M>(
    mut list: MutexGuard<'_, Arc<Vec<Entry<M>>>>,
    keep: impl Fn(&Entry<M>) -> bool,
    new: Option<Entry<M>>,
) {
    let kept = list.iter().filter(|one| keep(one)).map(|(id, subscriber)| (id.clone(), subscriber.clone_box()));
    let next = Arc::new(kept.chain(new).collect());
    let old = std::mem::replace(&mut *list, next);
    drop(list);
    drop(old);
}

impl<M> Clone for Topic<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M> fmt::Debug for Topic<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topic<{}>({:?})", type_name::<M>(), self.0.name)
    }
}

/// An actor that gets the published messages.
pub(super) trait Subscriber<M>: Send + Sync {
    fn deliver(&self, msg: M) -> Delivered;
    fn has_stopped(&self) -> bool;
    fn clone_box(&self) -> Box<dyn Subscriber<M>>;
    fn is_of_instance(&self) -> bool {
        false
    }
}

/// A subscription that an instance of an entity has made for itself.
struct OfInstance<M> {
    subscriber: Box<dyn Subscriber<M>>,
    has_ended: Lifetime,
}

impl<M: Message> Subscriber<M> for OfInstance<M> {
    fn deliver(&self, msg: M) -> Delivered {
        if self.has_stopped() { Delivered::Stopped } else { self.subscriber.deliver(msg) }
    }

    fn has_stopped(&self) -> bool {
        (self.has_ended)()
    }

    fn clone_box(&self) -> Box<dyn Subscriber<M>> {
        Box::new(Self { subscriber: self.subscriber.clone_box(), has_ended: self.has_ended.clone() })
    }

    fn is_of_instance(&self) -> bool {
        true
    }
}

pub(super) enum Delivered {
    Taken,
    Missed,
    Stopped,
}

impl<M: Message, A: Handles<M>> Subscriber<M> for Weak<Cell<A>> {
    fn deliver(&self, msg: M) -> Delivered {
        let Some(actor) = self.upgrade().and_then(|cell| cell.try_reference()) else { return Delivered::Stopped };
        match Target::try_send(&actor, A::wrap(msg, Port::none())) {
            Ok(()) => Delivered::Taken,
            Err(Rejected::Closed(_)) => Delivered::Stopped,
            Err(Rejected::Full(_) | Rejected::Unavailable { .. } | Rejected::Refused { .. }) => {
                let address = || actor.cell().address();
                actor.env().dead_letters().record(DeadReason::NoRoom, type_name::<M>(), address);
                Delivered::Missed
            }
        }
    }

    fn has_stopped(&self) -> bool {
        self.upgrade().is_none_or(|cell| cell.is_closed())
    }

    fn clone_box(&self) -> Box<dyn Subscriber<M>> {
        Box::new(self.clone())
    }
}

impl<M: Message, A: Handles<M>> Subscriber<M> for Arc<dyn RemoteTarget<A>> {
    fn deliver(&self, msg: M) -> Delivered {
        match self.try_send(A::wrap(msg, Port::none())) {
            Ok(()) => Delivered::Taken,
            Err(_) if self.is_over() => Delivered::Stopped,
            Err(rejected) => {
                let reason = match rejected {
                    Rejected::Full(_) => DeadReason::NoRoom,
                    Rejected::Closed(_) | Rejected::Unavailable { .. } | Rejected::Refused { .. } => {
                        DeadReason::Unavailable
                    }
                };
                let address = || self.id().to_string();
                self.env().dead_letters().record(reason, type_name::<M>(), address);
                Delivered::Missed
            }
        }
    }

    fn has_stopped(&self) -> bool {
        self.is_over()
    }

    fn clone_box(&self) -> Box<dyn Subscriber<M>> {
        Box::new(Arc::clone(self))
    }
}

/// The topics of one system.
#[derive(Default)]
pub(super) struct Topics {
    topics: StableMap<Arc<str>, TopicEntry>,
    /// When there are this many topics, those without references and subscribers are removed.
    sweep_at: usize,
}

struct TopicEntry {
    topic: Box<dyn Any + Send + Sync>,
    messages: &'static str,
    is_idle: fn(&(dyn Any + Send + Sync)) -> bool,
}

impl Topics {
    /// Returns the topic with this name. Creates it if it does not exist.
    pub(super) fn get<M: Message + Clone>(&mut self, name: &str) -> Result<Topic<M>, TopicError> {
        if let Some(entry) = self.topics.get(name) {
            let (expected, found) = (type_name::<M>(), entry.messages);
            let wrong = || TopicError::WrongType { name: name.to_owned(), expected, found };
            return entry.topic.downcast_ref::<Topic<M>>().cloned().ok_or_else(wrong);
        }
        if self.topics.len() >= self.sweep_at {
            self.topics.retain(|_, entry| !(entry.is_idle)(&*entry.topic));
            self.sweep_at = (2 * self.topics.len()).max(64);
        }
        let name: Arc<str> = name.into();
        let topic = Topic::<M>::new(Arc::clone(&name));
        let entry = TopicEntry { topic: Box::new(topic.clone()), messages: type_name::<M>(), is_idle: is_idle::<M> };
        self.topics.insert(name, entry);
        Ok(topic)
    }
}

fn is_idle<M: Message + Clone>(topic: &(dyn Any + Send + Sync)) -> bool {
    topic.downcast_ref::<Topic<M>>().is_some_and(Topic::is_idle)
}
