//! Dead letters: messages that were not handled. They are counted by reason, and published to subscribers.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::broadcast;

use super::meters;
use crate::actor::{Message, Topic};
use crate::base::meters::Counter;
use crate::base::{LogThrottle, label, line};

/// How many dead letters are kept for a slow subscriber. After that the subscriber misses the oldest ones, and learns how
/// many it missed.
const BACKLOG: usize = 256;

/// A message that was not handled.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The actor that the message was for: its type, and its name if it has one.
    pub actor: String,
    /// The type of the message.
    pub message: &'static str,
    /// Why the message was not handled.
    pub reason: DeadReason,
}

/// Marks this thread as publishing a dead letter on the topic. Further dead letters that this causes are not published
/// there. Otherwise a subscriber with a full mailbox would cause an endless loop.
struct Publishing;

thread_local! {
    static PUBLISHING: Cell<bool> = const { Cell::new(false) };
}

impl Publishing {
    fn begin() -> Option<Self> {
        let before = PUBLISHING.try_with(|publishing| publishing.replace(true));
        matches!(before, Ok(false)).then(|| Self)
    }
}

impl Drop for Publishing {
    fn drop(&mut self) {
        let _ = PUBLISHING.try_with(|publishing| publishing.set(false));
    }
}

impl Message for DeadLetter {}

/// Why a message was not handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeadReason {
    /// The message was sent to an actor that had stopped.
    Stopped,
    /// The message was in the mailbox of an actor when the actor stopped.
    LeftBehind,
    /// The message was accepted, but later there was no room for it.
    NoRoom,
    /// The message was accepted, but could not be delivered to its actor.
    Unavailable,
    /// The message was removed because the mailbox was full. [`Overflow`](crate::actor::Overflow) sets when this happens.
    Displaced,
    /// The message was sent to an entity, and no answer arrived. Unlike with all other reasons, it may have been handled.
    Unknown,
}

impl DeadReason {
    const ALL: [Self; 6] =
        [Self::Stopped, Self::LeftBehind, Self::NoRoom, Self::Unavailable, Self::Displaced, Self::Unknown];

    /// Returns the value of the `reason` label in metrics.
    const fn name(self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::LeftBehind => "left_behind",
            Self::NoRoom => "no_room",
            Self::Unavailable => "unavailable",
            Self::Displaced => "displaced",
            Self::Unknown => "unknown",
        }
    }
}

/// The counters and the subscriptions for messages that were not handled.
///
/// If an accepted message finds no room, cannot be delivered or gets no answer, the log also has a warning: at most one
/// in ten seconds for each reason. Messages to an actor that stops or has stopped are only counted.
pub struct DeadLetters {
    counts: [AtomicU64; DeadReason::ALL.len()],
    meters: [Counter; DeadReason::ALL.len()],
    receivers: broadcast::Sender<DeadLetter>,
    topic: Topic<DeadLetter>,
    warnings: [Mutex<LogThrottle>; DeadReason::ALL.len()],
}

impl DeadLetters {
    pub(crate) fn new(system: &str) -> Self {
        let (receivers, topic) = (broadcast::Sender::new(BACKLOG), Topic::new("dead letters".into()));
        let meters = DeadReason::ALL.map(|reason| meters::dead_letters(system, reason.name()));
        Self { counts: Default::default(), meters, receivers, topic, warnings: Default::default() }
    }

    /// Returns the number of dead letters with this reason.
    pub fn count(&self, reason: DeadReason) -> u64 {
        self.counts[reason as usize].load(Ordering::Relaxed)
    }

    /// Returns the number of dead letters.
    pub fn total(&self) -> u64 {
        self.counts.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Subscribes to all dead letters from now on. This is for code outside actors. Actors use [`topic`](Self::topic).
    pub fn subscribe(&self) -> broadcast::Receiver<DeadLetter> {
        self.receivers.subscribe()
    }

    /// Returns the topic on which dead letters are published. If a subscriber misses one because its mailbox is full, this
    /// causes another dead letter, which is not published on the topic.
    pub fn topic(&self) -> &Topic<DeadLetter> {
        &self.topic
    }

    /// Counts a dead letter, and publishes it. `actor` is only called for subscribers and for the log.
    #[cold]
    pub(crate) fn record(&self, reason: DeadReason, message: &'static str, actor: impl Fn() -> String) {
        self.record_because(reason, message, &actor, None);
    }

    /// Like [`record`](Self::record), with a cause for the log.
    #[cold]
    pub(crate) fn record_because(
        &self,
        reason: DeadReason,
        message: &'static str,
        actor: &dyn Fn() -> String,
        why: Option<&str>,
    ) {
        // The other reasons follow from what the program chose: it stopped an actor, or set its `Overflow`.
        if matches!(reason, DeadReason::NoRoom | DeadReason::Unavailable | DeadReason::Unknown) {
            self.warn(reason, message, actor, why);
        }
        if self.count_one(reason) {
            self.publish(DeadLetter { actor: actor(), message, reason });
        }
    }

    /// Logs a dead letter, unless another one with this reason was logged recently.
    #[cold]
    pub(in crate::actor) fn warn(
        &self,
        reason: DeadReason,
        message: &'static str,
        actor: &dyn Fn() -> String,
        why: Option<&str>,
    ) {
        let Some(not_logged) = self.warnings[reason as usize].lock().admit(1) else { return };
        tracing::warn!(
            target: "casty::actor::dead_letters",
            actor = %label(&actor()),
            message_type = %label(&message),
            reason = %label(&reason.name()),
            why = %line(&why.unwrap_or_default()),
            not_logged,
            "an accepted message went to dead letters; `ActorSystem::dead_letters` reports all of them"
        );
    }

    /// Counts a dead letter. Returns whether there are subscribers.
    fn count_one(&self, reason: DeadReason) -> bool {
        self.counts[reason as usize].fetch_add(1, Ordering::Relaxed);
        self.meters[reason as usize].increment(1);
        self.receivers.receiver_count() > 0 || self.topic.subscribers() > 0
    }

    fn publish(&self, letter: DeadLetter) {
        if self.topic.subscribers() > 0
            && let Some(_publishing) = Publishing::begin()
        {
            self.topic.publish(letter.clone());
        }
        // This fails if there is no receiver.
        let _ = self.receivers.send(letter);
    }
}
