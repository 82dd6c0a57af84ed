//! Limits the messages that wait for a slow peer.

use std::collections::BTreeMap;

use crate::base::{CollectTree, SessionId};
use crate::entity::protocol::RouterMessage;

/// The most bytes of messages that wait for room in the queue of one connected peer. The queue itself takes as many.
const UNSENT_BYTES_MAX: usize = 64 << 20;

/// Limits the messages to a node: keeps the first ones, and drops and returns the others.
///
/// The sessions of dropped messages have to be opened again. The router then repeats its requests, and gets the
/// answers from the table or from another read.
pub(super) fn shorten(messages: &mut Vec<RouterMessage>) -> Vec<RouterMessage> {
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
    // then.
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
        RouterMessage::Closed { .. } | RouterMessage::Expired { .. } | RouterMessage::HoldsThread { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::base::NodeKey;
    use crate::entity::protocol::Outcome;

    fn session(shard: u32) -> SessionId {
        SessionId { origin: NodeKey(1), entity_type: 2, shard }
    }

    /// Returns answers of one mebibyte each, to alternating sessions. They share the bytes.
    fn answers(count: u64) -> Vec<RouterMessage> {
        let value = Bytes::from(vec![0; 1 << 20]);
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
