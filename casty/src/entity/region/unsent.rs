//! Sends the messages of a region to routers, and limits those that wait for a slow peer.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt;

use super::open::Outbox;
use super::{Region, RegionParts, Signal};
use crate::base::{CollectTree, NodeKey, SessionId};
use crate::entity::Router;
use crate::entity::protocol::{RouterMessage, encode_to_router};
use crate::net::OVERTAKEN_BYTES_MIN;
use crate::net::wire::Kind;

/// The most bytes of messages that wait for room in the queue of one connected peer. The queue itself takes as many.
const UNSENT_BYTES_MAX: usize = 64 << 20;

/// The messages that did not fit into the queue of a connected peer.
pub(super) struct Unsent {
    region: Arc<Region>,
    parts: Arc<RegionParts>,
    waiting: Outbox,
}

impl Unsent {
    pub(super) fn new(region: Arc<Region>, parts: Arc<RegionParts>) -> Self {
        Self { region, parts, waiting: Outbox::default() }
    }

    /// Returns the messages for a peer that has room again.
    pub(super) fn take(&mut self, peer: NodeKey) -> Vec<RouterMessage> {
        self.waiting.remove(&peer).unwrap_or_default()
    }

    /// Sends messages to their nodes, and returns the dropped ones. If a link is down, the router opens its sessions again when the link
    /// is back.
    pub(super) fn send(&mut self, outbox: &mut Outbox, router: &Router) -> Vec<RouterMessage> {
        let (parts, mut lost) = (&self.parts, Vec::new());
        for (to, mut messages) in outbox.drain() {
            if to == parts.me {
                router.receive(to, self.region.group(), messages);
                continue;
            }
            post(parts, to, &mut messages);
            if messages.is_empty() || !parts.transport.is_linked(to) {
                lost.append(&mut messages);
                continue;
            }
            let waiting = self.waiting.entry(to).or_default();
            if waiting.is_empty() {
                self.region.signal_after(parts.transport.room(to).map(move |()| Signal::Room(to)));
            }
            waiting.append(&mut messages);
            lost.extend(shorten(waiting));
        }
        lost
    }
}

/// Sends as many messages as the peer's queue has room for, and removes them from `messages`.
fn post(parts: &RegionParts, to: NodeKey, messages: &mut Vec<RouterMessage>) {
    while !messages.is_empty() {
        let mut bytes = 0;
        let mut fits = |message: &RouterMessage| {
            bytes += message.bytes();
            // Later frames overtake a large one, which should not take small replies with it.
            bytes <= OVERTAKEN_BYTES_MIN / 2 && !matches!(message, RouterMessage::HoldsThread { .. })
        };
        let count = messages.iter().take_while(|message| fits(message)).count().max(1);
        if !parts
            .transport
            .post(to, Kind::REPLY, &mut |out| encode_to_router(parts.group.id(), &messages[..count], out))
        {
            return;
        }
        messages.drain(..count);
    }
}

/// Limits the messages to a node: keeps the first ones, and drops and returns the others.
///
/// The sessions of dropped messages have to be opened again. The router then repeats its requests, and gets the
/// answers from the table or from another read.
fn shorten(messages: &mut Vec<RouterMessage>) -> Vec<RouterMessage> {
    let mut bytes = 0;
    let fits = |message: &&RouterMessage| {
        bytes += message.bytes();
        bytes <= UNSENT_BYTES_MAX
    };
    let kept = messages.iter().take_while(fits).count();
    let dropped = messages.split_off(kept);
    if dropped.is_empty() {
        return dropped;
    }
    // Dropped `Closed` and `Expired` messages are not replaced. A router without an answer asks again, and gets them
    // then. A feed learns of a dropped `Changed` or `Ended` when it renews its note.
    let before = messages.extract_if(.., |message| matches!(message, RouterMessage::Reopen { .. }));
    let again: BTreeMap<SessionId, u64> =
        before.chain(dropped.iter().cloned()).filter_map(|message| session_of(&message)).collect_tree();
    messages.extend(again.into_iter().map(|(session, counter)| RouterMessage::Reopen { session, counter }));
    dropped
}

/// Returns the session that a message belongs to, and the counter of its opening.
fn session_of(message: &RouterMessage) -> Option<(SessionId, u64)> {
    match message {
        RouterMessage::Answer { session, counter, .. } | RouterMessage::Reopen { session, counter } => {
            Some((*session, *counter))
        }
        RouterMessage::Closed { .. }
        | RouterMessage::Expired { .. }
        | RouterMessage::HoldsThread { .. }
        | RouterMessage::Changed { .. }
        | RouterMessage::Ended { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{NodeKey, SmallBytes};
    use crate::entity::protocol::Outcome;

    fn session(shard: u32) -> SessionId {
        SessionId { origin: NodeKey(1), entity_type: 2, shard }
    }

    /// Returns answers of one mebibyte each, to alternating sessions. They share the bytes.
    fn answers(count: u64) -> Vec<RouterMessage> {
        let value = SmallBytes::from(vec![0; 1 << 20]);
        let answer = |sequence| RouterMessage::Answer {
            session: session((sequence % 2) as u32),
            counter: 7,
            sequence,
            outcome: Outcome::Value(value.clone()),
        };
        (0..count).map(answer).collect()
    }

    #[test]
    fn messages_within_the_limit_are_kept() {
        let mut messages = answers(20);
        shorten(&mut messages);
        assert!(messages == answers(20));
    }

    #[test]
    fn sessions_of_dropped_answers_are_opened_again() {
        let (mut messages, reopen) =
            (answers(1_000), |shard| RouterMessage::Reopen { session: session(shard), counter: 7 });
        for _ in 0..3 {
            shorten(&mut messages);
            assert!(messages[..63] == answers(63));
            assert_eq!(messages[63..], [reopen(0), reopen(1)], "repeated calls do not add more");
            messages.extend(answers(1_000));
        }
    }
}
